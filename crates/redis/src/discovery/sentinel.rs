//! Asks Sentinels which server is the primary of a group, and hears from them when that changes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quorlock_core::{NodeError, NodeErrorKind};
use redis::{Pipeline, Value};
use tokio::time::{sleep, timeout};

use crate::codec::pubsub::check_resp3;
use crate::diagnosis;
use crate::diagnosis::ConnectProgress;
use crate::error;
use crate::options::{Address, Host, Options, Sentinels};
use crate::transport::dns::{discovered_peers, map_nat, resolve_host, set_discovered_peers};
use crate::transport::session;
use crate::transport::session::Session;
use crate::transport::tcp::{CONNECTION_ATTEMPT_DELAY, dial, open, race_staggered, wrap_tls};

/// How long a Sentinel has for its answer.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the others have after each answer.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);

/// The Sentinel that leads a failover publishes the first two of these events, and every Sentinel publishes the last one.
const FAILOVER_CHANNELS: [&str; 3] = ["+selected-slave", "+promoted-slave", "+switch-master"];
/// The states of a failover between the selection of a replica and the moment when Sentinel names it as the primary.
const PROMOTING: [&str; 2] = ["send_slaveof_noone", "wait_promotion"];
/// How often a Sentinel is asked that refuses to publish changes to this user, or whose failover may still be aborted.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// How long the client waits before it connects to a Sentinel again. The delay doubles after each failure.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
const RECONNECT_DELAY_MAX: Duration = Duration::from_secs(10);
/// How often the client starts to listen again, to the Sentinels that it knows by then.
const RESUBSCRIBE_INTERVAL: Duration = Duration::from_secs(60);

/// What a Sentinel says: how often the group has changed its primary, whether that server says that it is one, and where it is.
type PrimaryInfo = (u64, bool, Host);

/// Connections to the Sentinels that have answered. A client that waits for the next primary asks them several times a second.
#[derive(Default)]
pub struct SentinelPool(BTreeMap<Host, Session>);

/// Asks all Sentinels at once.
pub(crate) async fn find_primary(
    options: &Options,
    sentinels: &Sentinels,
    group: &str,
    SentinelPool(known): &mut SentinelPool,
) -> Result<Host, NodeError> {
    let progress = ConnectProgress::default();
    let Address::Tcp { hosts: named } = &sentinels.options.address else {
        return Err(silence(sentinels, &[], &progress));
    };
    let hosts = [&named[..], &discovered_peers(named)].concat();
    let mut asked: FuturesUnordered<_> =
        hosts.iter().map(|host| query_sentinel(sentinels, host, group, known.remove(host), &progress)).collect();
    let mut answers = Vec::new();
    let mut told = Vec::new();
    let mut fault: Option<NodeError> = None;
    while let Ok(Some(answer)) =
        timeout(if answers.is_empty() { SENTINEL_TIMEOUT } else { STRAGGLER_TIMEOUT }, asked.next()).await
    {
        match answer {
            Ok(SentinelReply { answer, reachable, host, asked }) => {
                answers.push(answer);
                told.extend(reachable.into_iter().map(|host| map_nat(options, host)));
                known.insert(host, asked);
            }
            // A refusal says more than a Sentinel that is away.
            Err(other) if !fault.as_ref().is_some_and(NodeError::is_permanent) => fault = Some(other),
            Err(_) => {}
        }
    }
    if !told.is_empty() {
        set_discovered_peers(named, &told);
    }
    let failure = || fault.unwrap_or_else(|| silence(sentinels, &hosts, &progress));
    select_primary(&answers).map(|primary| map_nat(options, primary)).ok_or_else(failure)
}

/// After a restart of all, each Sentinel may name another server. One that says it is a primary goes first. A Sentinel that was cut off
/// may name an earlier primary, so the latest change counts, and then the server that most of them name. All clients must choose the
/// same one, whichever Sentinel answers first.
fn select_primary(answers: &[PrimaryInfo]) -> Option<Host> {
    let votes = |host: &Host| answers.iter().filter(|other| other.2 == *host).count();
    let best = answers.iter().max_by_key(|(epoch, is_primary, host)| (*is_primary, *epoch, votes(host), host));
    best.map(|(_, _, primary)| primary.clone())
}

/// What a Sentinel reports about the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentinelEvent {
    /// It has selected a replica, which is about to stop replicating.
    ReplicaSelected,
    /// It has given that failover up, and the primary stays.
    FailoverAborted,
    /// It names another primary than before.
    PrimaryChanged,
}

type OnEvent<'a> = &'a (dyn Fn(SentinelEvent) + Sync);

/// Passes on what the Sentinels report while `present` is the primary. Never returns.
pub async fn watch_failovers(options: &Options, present: SocketAddr, on_event: OnEvent<'_>) {
    let Address::Sentinels { sentinels, group } = &options.address else { return std::future::pending().await };
    let Address::Tcp { hosts: named } = &sentinels.options.address else { return std::future::pending().await };
    let present = (present.ip().to_string(), present.port());
    loop {
        let hosts = [&named[..], &discovered_peers(named)].concat();
        let listeners = hosts.iter().map(|host| async {
            let mut delay = RECONNECT_DELAY;
            loop {
                if listen_to(sentinels, host, group, &present, on_event).await.is_some() {
                    delay = RECONNECT_DELAY;
                }
                sleep(delay).await;
                delay = (delay * 2).min(RECONNECT_DELAY_MAX);
            }
        });
        // Others may have taken their place since.
        let _: Result<Vec<()>, _> = timeout(RESUBSCRIBE_INTERVAL, join_all(listeners)).await;
    }
}

/// Returns when the connection has ended. `None` if there was none.
async fn listen_to(
    sentinels: &Sentinels,
    host: &Host,
    group: &str,
    present: &Host,
    on_event: OnEvent<'_>,
) -> Option<()> {
    let Sentinels { options, password } = sentinels;
    let mut subscribe = Pipeline::new();
    for channel in FAILOVER_CHANNELS {
        subscribe.cmd("SUBSCRIBE").arg(channel);
    }
    let subscribing = async {
        let (stream, _) = open(options, &resolve_host(host, options).await?).await?;
        let ping = |_: &Options, mut pipeline: Pipeline| {
            pipeline.cmd("PING");
            pipeline
        };
        let asked = session::open_session(options, password.as_deref(), stream, &ping).await?;
        let closed = || NodeError::new(NodeErrorKind::ClosedInHandshake, session::CLOSED_IN_HANDSHAKE);
        let asked = asked.query(Pipeline::new().cmd("HELLO").arg(3)).await.ok_or_else(closed)?;
        check_resp3(asked.answers.first())?;
        asked.query(&subscribe).await.ok_or_else(closed)
    };
    let Session { mut connection, driver, answers, mut pushed } =
        timeout(SENTINEL_TIMEOUT, subscribing).await.ok()?.ok()?;
    // This task ends with the connection.
    tokio::spawn(driver);
    let is_refused = answers.iter().any(|answer| matches!(answer, Value::ServerError(_)));

    // Events only prompt the next question. The answer also shows a failover that began before the subscription.
    let mut questions = Pipeline::new();
    questions.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(group);
    questions.cmd("SENTINEL").arg("MASTER").arg(group);
    let mut last = present.clone();
    let mut was_promoting = false;
    while let Ok(Ok(answers)) = timeout(SENTINEL_TIMEOUT, connection.send_packed_commands(&questions, 0, 2)).await {
        let changed = answers.first().and_then(read_primary).filter(|primary| *primary != last);
        let state = answers.get(1).and_then(|primary| field(primary, "failover-state"));
        let is_promoting = state.is_some_and(|state| PROMOTING.contains(&state));

        if is_promoting && !was_promoting {
            on_event(SentinelEvent::ReplicaSelected);
        } else if was_promoting && !is_promoting && changed.is_none() {
            on_event(SentinelEvent::FailoverAborted);
        }
        if let Some(primary) = changed {
            on_event(SentinelEvent::PrimaryChanged);
            last = primary;
        }

        was_promoting = is_promoting;
        let _ = timeout(if is_refused || is_promoting { POLL_INTERVAL } else { Duration::MAX }, pushed.recv()).await;
    }
    Some(())
}

fn silence(sentinels: &Sentinels, hosts: &[Host], progress: &ConnectProgress) -> NodeError {
    let names: Vec<_> = hosts.iter().map(|(host, port)| format!("{host}:{port}")).collect();
    let fault = diagnosis::connect_timeout_error(
        &sentinels.options,
        &[],
        progress,
        &format!("within {} ms", SENTINEL_TIMEOUT.as_millis()),
    );
    error::with_address(&format!("Sentinel {}", names.join(", ")), fault)
}

/// What one Sentinel says, which Sentinels can reach each other (none if it is alone), and the connection to it.
struct SentinelReply {
    answer: PrimaryInfo,
    reachable: Vec<Host>,
    host: Host,
    asked: Session,
}

/// Uses the `earlier` connection if that still works.
async fn query_sentinel(
    sentinels: &Sentinels,
    host: &Host,
    group: &str,
    earlier: Option<Session>,
    progress: &ConnectProgress,
) -> Result<SentinelReply, NodeError> {
    let Sentinels { options, password } = sentinels;
    let questions = |mut pipeline: Pipeline| {
        pipeline.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(group);
        pipeline.cmd("SENTINEL").arg("MASTER").arg(group);
        pipeline.cmd("SENTINEL").arg("SENTINELS").arg(group);
        pipeline
    };
    let work = async {
        let again = match earlier {
            Some(earlier) => earlier.query(&questions(Pipeline::new())).await,
            None => None,
        };
        let asked = match again {
            Some(asked) => asked,
            None => {
                let places = resolve_host(host, options).await?;
                let ask_from = async |first: usize| {
                    let (stream, place) = dial(&places[first..]).await?;
                    progress.note_accepted();
                    let stream = wrap_tls(options, place, stream).await?;
                    session::open_session(options, password.as_deref(), stream, &|_, pipeline| questions(pipeline))
                        .await
                };
                // A name may lead to several Sentinels, and the first one may hang.
                let tries = (0..places.len()).map(|first| ask_from(first).boxed()).collect();
                match progress.observe(options, &places, race_staggered(tries, CONNECTION_ATTEMPT_DELAY)).await {
                    Ok(asked) => asked,
                    Err(fault) => return Err(diagnosis::diagnose_tls_mismatch(options, &places, fault).await),
                }
            }
        };
        let mut reachable = read_others(asked.answers.get(2));
        if !reachable.is_empty() {
            reachable.push(host.clone());
        }
        Ok(SentinelReply { answer: read(&asked.answers, group)?, reachable, host: host.clone(), asked })
    };
    work.await.map_err(|fault| error::with_address(&format!("Sentinel {}:{}", host.0, host.1), fault))
}

fn read(answers: &[Value], group: &str) -> Result<PrimaryInfo, NodeError> {
    let unexpected = || NodeError::new(NodeErrorKind::Protocol, "it does not answer as a Sentinel does");
    let host = match answers.first() {
        Some(Value::Nil) => {
            let text = format!("it knows no group {group:?}: SENTINEL MASTERS lists those that it knows");
            return Err(NodeError::new(NodeErrorKind::Protocol, text));
        }
        Some(Value::ServerError(error)) if error.details().is_some_and(|text| text.starts_with("unknown command")) => {
            return Err(NodeError::new(
                NodeErrorKind::Protocol,
                "it is no Sentinel: it does not know the command SENTINEL",
            ));
        }
        Some(Value::ServerError(error)) => return Err(error::from_server(error)),
        answer => answer.and_then(read_primary),
    };
    // A user may have no right to this question. Then all answers count alike.
    let told = |name| answers.get(1).and_then(|fields| field(fields, name));
    let epoch = told("config-epoch").and_then(|number| number.parse().ok()).unwrap_or(0);
    Ok((epoch, told("role-reported") != Some("slave"), host.ok_or_else(unexpected)?))
}

fn read_primary(answer: &Value) -> Option<Host> {
    let Value::Array(words) = answer else { return None };
    let [host, port] = &words[..] else { return None };
    Some((text(host)?.to_owned(), text(port)?.parse().ok()?))
}

/// The Sentinels in an answer to `SENTINEL SENTINELS`, without those that are down. None if the user may not ask this.
fn read_others(answer: Option<&Value>) -> Vec<Host> {
    let Some(Value::Array(others)) = answer else { return Vec::new() };
    let is_up = |other: &&Value| field(other, "flags").is_some_and(|flags| !flags.contains("s_down"));
    let host = |other| Some((field(other, "ip")?.to_owned(), field(other, "port")?.parse().ok()?));
    others.iter().filter(is_up).filter_map(host).collect()
}

/// One field of an instance that a Sentinel describes.
fn field<'a>(instance: &'a Value, name: &str) -> Option<&'a str> {
    let mut fields = instance.as_map_iter()?;
    fields.find(|(field, _)| text(field) == Some(name)).and_then(|(_, value)| text(value))
}

pub(crate) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::BulkString(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(text: &str) -> Result<PrimaryInfo, NodeError> {
        let Ok(Value::Array(answers)) = redis::parse_redis_value(text.as_bytes()) else { panic!("{text}") };
        read(&answers, "main")
    }

    #[test]
    fn an_answer_has_the_address_and_how_often_it_has_changed() {
        let address = "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n6379\r\n";
        let found = |epoch| Ok((epoch, true, ("127.0.0.1".to_owned(), 6379)));
        let fields = "*4\r\n$4\r\nname\r\n$4\r\nmain\r\n$12\r\nconfig-epoch\r\n$1\r\n7\r\n";
        assert_eq!(answers(&format!("*2\r\n{address}{fields}")), found(7));
        assert_eq!(answers(&format!("*2\r\n{address}-NOPERM no\r\n")), found(0));
    }

    #[test]
    fn other_sentinels_are_known_until_they_are_down() {
        let one = |port: &str, flags: &str| {
            let words = ["ip", "10.0.0.1", "port", port, "flags", flags];
            format!("*6\r\n{}", words.map(|word| format!("${}\r\n{word}\r\n", word.len())).concat())
        };
        let list = ["1", "2"].map(|port| one(port, "sentinel")).concat() + &one("3", "s_down,sentinel,disconnected");
        let others = |text: &str| read_others(redis::parse_redis_value(text.as_bytes()).ok().as_ref());
        assert_eq!(others(&format!("*3\r\n{list}")), [("10.0.0.1".to_owned(), 1), ("10.0.0.1".to_owned(), 2)]);
        assert_eq!(others("-NOPERM no\r\n"), []);
    }

    #[test]
    fn the_latest_change_counts_and_then_what_most_sentinels_say() {
        let at = |epoch, host: &str| (epoch, host != "replica", (host.to_owned(), 6379));
        let chosen = |answers: &[PrimaryInfo]| select_primary(answers).map(|(host, _)| host);
        assert_eq!(chosen(&[at(1, "old"), at(1, "old"), at(2, "new")]).as_deref(), Some("new"));
        assert_eq!(chosen(&[at(2, "stale"), at(2, "new"), at(2, "new")]).as_deref(), Some("new"));
        assert_eq!(chosen(&[at(2, "new"), at(2, "new"), at(2, "stale")]).as_deref(), Some("new"));
        assert_eq!(chosen(&[at(2, "replica"), at(1, "new"), at(2, "replica")]).as_deref(), Some("new"));
        assert_eq!(chosen(&[at(0, "a"), at(0, "b")]), chosen(&[at(0, "b"), at(0, "a")]));
        assert_eq!(chosen(&[]), None);
    }

    #[test]
    fn other_answers_are_faults_that_say_why() {
        let fault = |text| answers(text).unwrap_err();
        assert!(fault("*2\r\n*-1\r\n-ERR No such master\r\n").message.starts_with("it knows no group \"main\": "));
        assert_eq!(fault("*2\r\n-NOAUTH Authentication required.\r\n+OK\r\n").code, NodeErrorKind::Auth);
        for text in ["*1\r\n+OK\r\n", "*0\r\n", "*1\r\n*1\r\n$1\r\na\r\n", "*1\r\n*2\r\n$1\r\na\r\n$1\r\na\r\n"] {
            assert_eq!(fault(text).code, NodeErrorKind::Protocol, "{text}");
        }
    }
}
