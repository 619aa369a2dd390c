//! Opens connections to one node: fetches the credentials, resolves the address, and watches it for changes.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorlock_core::{EngineInput, NodeError, NodeErrorKind, ServerIdentity, Symptom};
use quorlock_redis::{
    ConnectProgress, Endpoint, IgnorePoison, Options, ReadyConnection, SentinelEvent, SentinelPool, address_changed,
    connect, connect_timeout_error, resolve_with, watch_failovers,
};
use tokio::sync::Notify;
use tokio::time::{Instant as TokioInstant, sleep, timeout, timeout_at};

use super::machine::{Opened, PERMANENT_ERROR_BACKOFF_MAX, RECONNECT_BACKOFF};
use super::report;
use crate::credentials::Credentials;
use crate::shared_engine::SharedEngine;
use crate::warnings::WarningTopic;

/// How often a connected node's address is resolved again. Sentinels also announce a new primary immediately. The same
/// interval limits the age of cached credentials.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long to keep waiting beyond `connectTimeout` for a TLS server that has accepted the connection. If many clients
/// connect at once, starting over would only make the server repeat its expensive handshakes.
const TLS_HANDSHAKE_GRACE: Duration = Duration::from_secs(8);

/// The pause before a server is asked once more for what it has withheld. Holders may be waiting to restore their
/// locks.
const ASK_AGAIN_DELAY: Duration = Duration::from_millis(100);

/// The options and the password for one connection attempt.
type ConnectParams = (Options, Option<String>);

/// Connections to the Sentinels. An attempt takes them out only while it queries, and not while it waits for a server.
pub(super) type SharedSentinels = Mutex<SentinelPool>;

/// What it takes to connect to one node. Each attempt has its own clone, so several can run at once.
#[derive(Clone)]
pub(super) struct Connector {
    engine: Arc<SharedEngine>,
    node: usize,
    options: Options,
    credentials: Credentials,
    connect_timeout: Duration,
    /// The latest result of the user's callbacks and its time, until a server accepts or rejects it. Without this
    /// cache, a long outage would run the callbacks several times a second. All clones share it.
    cached_credentials: Arc<Mutex<Option<(TokioInstant, ConnectParams)>>>,
    /// Locked while the callbacks run, so that concurrent attempts wait for the same result.
    fetching_credentials: Arc<tokio::sync::Mutex<()>>,
    /// Whether the fixed credentials have been refused, and may have been replaced. See
    /// [`Credentials::is_provider_lazy`].
    was_refused: Arc<AtomicBool>,
    /// Whether the node's latest connection has shown a `run_id`.
    expects_run_id: bool,
    /// Whether the node's latest connection could receive notifications. The first one is expected to.
    expects_resp3: bool,
}

impl Connector {
    pub(super) fn new(
        engine: Arc<SharedEngine>,
        node: usize,
        options: Options,
        credentials: Credentials,
        connect_timeout: Duration,
    ) -> Self {
        Self {
            engine,
            node,
            options,
            credentials,
            connect_timeout,
            cached_credentials: Arc::default(),
            fetching_credentials: Arc::default(),
            was_refused: Arc::default(),
            expects_run_id: false,
            expects_resp3: true,
        }
    }

    /// Notes what the connection that is being installed offers. See also [`Options::mark_connected`].
    pub(super) fn mark_connected(&mut self, connection: &ReadyConnection) {
        self.options.mark_connected();
        self.expects_run_id = connection.info.identity.run_id.is_some();
        self.expects_resp3 = connection.channel.is_ok();
    }

    /// Accepts a cached DNS result. Its age may grow with the length of the outage, so that lookups become rarer, but
    /// stays low while there is no quorum. Held locks then depend on this node, and cannot wait for the cache at all.
    pub(super) fn allow_cached_dns(&mut self, outage: Duration) {
        let state = self.engine.state();
        let max_age = match (state.engine.is_unavailable(), state.holds_locks()) {
            (true, true) => Duration::ZERO,
            (true, false) => PERMANENT_ERROR_BACKOFF_MAX,
            (false, _) => RESOLVE_INTERVAL,
        };
        self.options.set_dns_max_age(max_age.min(outage / 2));
    }

    /// Resolves the node's address and connects to it.
    ///
    /// A lookup or a TLS handshake may continue beyond `connect_timeout`. `on_overdue` then gets a timeout error, so
    /// that calls can fail with the reason in the meantime.
    pub(super) async fn connect(
        &self,
        sentinels: &SharedSentinels,
        progress: &ConnectProgress,
        on_overdue: &(dyn Fn(NodeError) + Sync),
    ) -> Result<Opened<ReadyConnection>, NodeError> {
        let options = self.discovery_options().await?;
        let endpoints = {
            let mut resolving = pin!(self.resolve(&options, sentinels));
            match timeout(self.connect_timeout, &mut resolving).await {
                Ok(resolved) => resolved,
                Err(_) => {
                    on_overdue(
                        NodeError::new(NodeErrorKind::Timeout, "look up its name: no answer yet")
                            .with_symptom(Symptom::Unresolved),
                    );
                    resolving.await
                }
            }
        };

        let opened = self.connect_to(&endpoints?, sentinels, progress, on_overdue).await;
        if opened.is_err()
            && let Some(shard) = progress.shard().filter(|_| self.is_partition())
        {
            self.engine.state().set_shard(self.node, &shard);
            self.engine.wake_event_loops();
        }
        opened
    }

    /// Sends the engine's write probes on a connection that is not installed, and fails unless one of them is granted.
    ///
    /// It also passes if the ACL denies the keys of all probes. The server has then at least accepted the login,
    /// whereas it fails the probes of the installed connection for another reason.
    pub(super) async fn check_writes(
        &self,
        mut opened: Opened<ReadyConnection>,
    ) -> Result<Opened<ReadyConnection>, NodeError> {
        let probes = self.engine.state().engine.write_probes(self.node);
        let timeout_error = |_| NodeError::new(NodeErrorKind::Timeout, format!("no answer {}", self.timeout_text()));

        let mut failure = None;
        for probe in probes {
            let exchange = timeout(self.connect_timeout, opened.connection.connection.exchange(probe));
            match exchange.await.map_err(timeout_error)?? {
                None => return Ok(opened),
                Some(error) if error.kind == NodeErrorKind::KeyDenied => {}
                error => failure = error,
            }
        }
        failure.map_or(Ok(opened), Err)
    }

    /// See [`Options::is_partition`].
    pub(super) fn is_partition(&self) -> bool {
        self.options.is_partition
    }

    /// Returns the options for resolving the node's address. Only Sentinels need credentials for that.
    async fn discovery_options(&self) -> Result<Options, NodeError> {
        let deadline = TokioInstant::now() + self.connect_timeout;
        if self.options.has_sentinels() { Ok(self.credentials(deadline).await?.0) } else { Ok(self.options.clone()) }
    }

    /// Resolves the node's address. If the Sentinels reject the client, the cached credentials are discarded.
    async fn resolve(&self, options: &Options, sentinels: &SharedSentinels) -> Result<Vec<Endpoint>, NodeError> {
        let mut pool = std::mem::take(&mut *lock(sentinels));
        let resolved = resolve_with(options, &mut pool).await;
        *lock(sentinels) = pool;

        resolved.inspect_err(|error| self.on_attempt_failed(error))
    }

    /// Discards the cached credentials if they may be the reason for this error.
    fn on_attempt_failed(&self, error: &NodeError) {
        if error.is_permanent() {
            lock(&self.cached_credentials).take();
        }

        // Some TLS servers refuse a client's certificate by closing the connection, without an alert.
        let has_certificate = self.options.tls.as_ref().is_some_and(|tls| tls.cert.is_some());
        let may_concern_certificate = has_certificate && error.symptom == Some(Symptom::Closed);
        if matches!(error.kind, NodeErrorKind::Auth | NodeErrorKind::Tls) || may_concern_certificate {
            self.was_refused.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the options and the password for one connection attempt, from the cache if they are recent.
    async fn credentials(&self, deadline: TokioInstant) -> Result<ConnectParams, NodeError> {
        let fetched = timeout_at(deadline, self.fetch_credentials()).await;
        let message = || format!("the password or tls function has not answered {}", self.timeout_text());
        fetched.unwrap_or_else(|_| Err(NodeError::new(NodeErrorKind::Timeout, message())))
    }

    async fn fetch_credentials(&self) -> Result<ConnectParams, NodeError> {
        if self.credentials.is_provider_lazy && !self.was_refused.load(Ordering::Relaxed) {
            return Ok(self.fixed_params());
        }

        let _fetching = self.fetching_credentials.lock().await;
        if let Some((since, (options, password))) = &mut *lock(&self.cached_credentials)
            && since.elapsed() < RESOLVE_INTERVAL
        {
            options.set_dns_max_age(self.options.dns_max_age);
            return Ok((options.clone(), password.clone()));
        }

        let params = self.engine.fetch_credentials(self.node, &self.credentials, &self.options).await?;
        if self.credentials.is_provider_lazy && params == self.fixed_params() {
            self.was_refused.store(false, Ordering::Relaxed);
        } else {
            *lock(&self.cached_credentials) = Some((TokioInstant::now(), params.clone()));
        }
        Ok(params)
    }

    fn fixed_params(&self) -> ConnectParams {
        (self.options.clone(), self.credentials.password.clone())
    }

    /// Connects to one of the endpoints within `connect_timeout`.
    ///
    /// A TLS handshake gets up to [`TLS_HANDSHAKE_GRACE`] longer, provided that the node's address stays the same.
    /// `on_overdue` is called with a timeout error each time the wait is extended.
    async fn connect_to(
        &self,
        endpoints: &[Endpoint],
        sentinels: &SharedSentinels,
        progress: &ConnectProgress,
        on_overdue: &(dyn Fn(NodeError) + Sync),
    ) -> Result<Opened<ReadyConnection>, NodeError> {
        let deadline = TokioInstant::now() + self.connect_timeout;
        let (options, password) = self.credentials(deadline).await?;
        let mut connecting = pin!(connect(&options, password.as_deref(), endpoints, progress));
        let timeout_error = || connect_timeout_error(&options, endpoints, progress, &self.timeout_text());

        let mut connected = timeout_at(deadline, &mut connecting).await;
        while connected.is_err()
            && options.tls.is_some()
            && progress.is_worth_waiting()
            && deadline.elapsed() < TLS_HANDSHAKE_GRACE
            && self
                .resolve(&options, sentinels)
                .await
                .map_or_else(|error| !error.is_permanent(), |resolved| resolved == endpoints)
        {
            on_overdue(timeout_error());
            connected = timeout(self.connect_timeout, &mut connecting).await;
            if let Ok(Ok(connected)) = &mut connected {
                // The server's clock reading may be seconds old by now, and would look like clock skew.
                connected.info.clock_us = None;
            }
        }

        let connected = connected.unwrap_or_else(|_| Err(timeout_error()));
        let mut connection = connected.inspect_err(|error| self.on_attempt_failed(error))?;
        lock(&self.cached_credentials).take();

        // The handshake tolerates a refusal of `INFO` or RESP3, because some servers always refuse them. But the
        // connection then lacks the restart guard or its notifications for as long as it lasts, which one passing error
        // must not cause.
        if !self.is_as_expected(&connection) {
            let ask_again = async {
                sleep(ASK_AGAIN_DELAY).await;
                connect(&options, password.as_deref(), endpoints, &ConnectProgress::default()).await
            };
            // If the second connection hangs, the first must still be in time for the calls that wait for it.
            let time_left = deadline.saturating_duration_since(TokioInstant::now());
            if let Ok(Ok(second)) = timeout(time_left / 2, ask_again).await
                && self.is_as_expected(&second)
            {
                connection = second;
            }
        }

        let is_fallback = connection.peer.is_some_and(|peer| address_changed(endpoints, peer));
        Ok(Opened { server: connection.info.identity.clone(), is_fallback, connection })
    }

    fn is_as_expected(&self, connection: &ReadyConnection) -> bool {
        let lacks_run_id = self.expects_run_id && connection.info.identity.run_id.is_none();
        let lacks_resp3 = self.expects_resp3 && connection.is_resp3_refusal_in_doubt;
        !lacks_run_id && !lacks_resp3
    }

    fn timeout_text(&self) -> String {
        format!("within {} ms (connectTimeout)", self.connect_timeout.as_millis())
    }

    /// Waits until DNS or the Sentinels point to a different server, and returns a connection to that server. Never
    /// returns if the current connection has no IP address, as with a Unix socket.
    pub(super) async fn await_failover(
        &self,
        peer: Option<SocketAddr>,
        identity: &ServerIdentity,
    ) -> Opened<ReadyConnection> {
        let Some(mut current_peer) = peer else { return std::future::pending().await };

        let primary_changed = Notify::new();
        let on_event = |event| match event {
            SentinelEvent::ReplicaSelected => self.report_failover(true),
            SentinelEvent::FailoverAborted => self.report_failover(false),
            SentinelEvent::PrimaryChanged => primary_changed.notify_one(),
        };
        let mut retry_backoff: Option<Duration> = None;
        let grow_backoff = |retry_backoff: Option<Duration>| {
            retry_backoff.map_or(RECONNECT_BACKOFF, |backoff| (backoff * 2).min(RESOLVE_INTERVAL))
        };

        loop {
            let options = self.discovery_options().await.unwrap_or_else(|_| self.options.clone());
            let watching = watch_failovers(&options, current_peer, &on_event);
            tokio::pin!(watching);

            loop {
                tokio::select! {
                    () = primary_changed.notified() => {}
                    () = sleep(retry_backoff.unwrap_or(RESOLVE_INTERVAL)) => {}
                    () = &mut watching => {}
                }

                let resolved = self.resolve(&options, &SharedSentinels::default()).await;
                if let Err(error) = &resolved
                    && error.is_permanent()
                {
                    // Start over with fresh credentials, since the user's callback may return a new password. If the
                    // retry fails too, warn now, before the primary dies and the Sentinels are needed.
                    if retry_backoff.is_some() {
                        self.warn_of_sentinels(error);
                    }
                    retry_backoff = Some(grow_backoff(retry_backoff));
                    break;
                }
                if resolved.is_ok() {
                    self.engine.state().warnings.forget(self.node, WarningTopic::Sentinels);
                }

                let endpoints = resolved.unwrap_or_default();
                if !address_changed(&endpoints, current_peer) {
                    retry_backoff = None;
                    continue;
                }

                // The current connection stays in use until the new one works, so a wrong DNS result does no harm.
                let (sentinels, progress) = Default::default();
                let Ok(opened) = self.connect_to(&endpoints, &sentinels, &progress, &|_| ()).await else {
                    retry_backoff = Some(grow_backoff(retry_backoff));
                    continue;
                };
                let Some(peer) = opened.connection.peer.filter(|peer| *peer != current_peer) else { continue };
                if !opened.server.is_known_same_as(identity) {
                    return opened;
                }
                // Both addresses belong to the same server, so the current connection stays.
                current_peer = peer;
            }
        }
    }

    fn warn_of_sentinels(&self, error: &NodeError) {
        let message =
            format!("the client will not find the next primary, since the Sentinels refuse it: {}", error.message);
        self.engine.state().warn(self.node, WarningTopic::Sentinels, message);
        self.engine.wake_event_loops();
    }

    fn report_failover(&self, is_pending: bool) {
        report(&self.engine, EngineInput::Failover { node: self.node, is_pending });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}
