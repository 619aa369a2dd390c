//! The pub/sub subscriptions of one connection: one channel for each key prefix that uses it.
//!
//! A release drops a waiter from its queue if nobody listens on the waiter's channel, so the subscription must reach the server
//! first. It does, because it is sent on the same connection as the requests: before any request of a client that joins, and
//! before all requests on a new connection. Nothing has to wait for the confirmation.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorlock_core::{ChannelId, NodeError};
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};

use crate::codec::pubsub::{channel, is_sharded};
use crate::error;
use crate::pending_replies::PendingReplies;

/// The server does not notify the waiters with this key prefix. Other prefixes on the connection are not affected.
#[derive(Debug)]
pub struct Refusal {
    pub key_prefix: Arc<str>,
    pub error: NodeError,
}

pub(super) struct Subscriptions {
    /// The name of the connection. `None` if the server cannot send notifications on it.
    name: Option<ChannelId>,
    /// The commands that the server has not answered yet, oldest first. Those that subscribe have their prefix.
    unconfirmed: VecDeque<(Option<Arc<str>>, PendingReplies)>,
    /// Prefixes whose subscription has failed for a passing reason, such as a script that kept the server busy.
    to_retry: BTreeSet<Arc<str>>,
}

impl Subscriptions {
    pub(super) fn new(name: Option<ChannelId>) -> Self {
        Self { name, unconfirmed: VecDeque::new(), to_retry: BTreeSet::new() }
    }

    pub(super) fn subscribe(&mut self, connection: &MultiplexedConnection, key_prefix: Arc<str>) {
        let Some(name) = self.name else { return };
        let channel = channel(name, &key_prefix);
        let (subscribe, publish) = if is_sharded(name) { ("SSUBSCRIBE", "SPUBLISH") } else { ("SUBSCRIBE", "PUBLISH") };

        let mut pipeline = Pipeline::new();
        pipeline.cmd(subscribe).arg(&channel);
        // An empty notification means nothing. It shows whether this user may notify others.
        pipeline.cmd(publish).arg(&channel).arg("");
        self.unconfirmed.push_back((Some(key_prefix), PendingReplies::send(connection, pipeline, 2)));
    }

    /// Ends the subscription of a prefix that no client uses any more.
    ///
    /// A sharded subscription stays until the connection ends. The server confirms `SUNSUBSCRIBE` with the same message that
    /// announces a moved slot, so the two could not be told apart, and a reply might be matched with the wrong request.
    pub(super) fn unsubscribe(&mut self, connection: &MultiplexedConnection, key_prefix: &Arc<str>) {
        self.to_retry.remove(key_prefix);
        if let Some(name) = self.name.filter(|name| !is_sharded(*name)) {
            let mut pipeline = Pipeline::new();
            pipeline.cmd("UNSUBSCRIBE").arg(channel(name, key_prefix));
            self.unconfirmed.push_back((None, PendingReplies::send(connection, pipeline, 1)));
        }
    }

    /// Must be called before requests are sent, since they may enter a queue.
    pub(super) fn retry(&mut self, connection: &MultiplexedConnection) {
        while let Some(key_prefix) = self.to_retry.pop_first() {
            self.subscribe(connection, key_prefix);
        }
    }

    /// Reads the answers that have arrived, and adds the subscriptions that the server will never accept to `refusals`.
    pub(super) fn read_answers(&mut self, refusals: &mut Vec<Refusal>) {
        while let Some(answer) = self.unconfirmed.front_mut().and_then(|(_, replies)| replies.poll()) {
            let Some((Some(key_prefix), _)) = self.unconfirmed.pop_front() else { continue };
            // If the connection has ended, the next one subscribes again.
            let fault = answer.unwrap_or_default().iter().find_map(|value| match value {
                Value::ServerError(error) => Some(error::from_server(error)),
                _ => None,
            });

            match fault {
                Some(fault) if fault.is_permanent() => refusals.push(Refusal { key_prefix, error: fault }),
                Some(_) => _ = self.to_retry.insert(key_prefix),
                None => {}
            }
        }
    }
}
