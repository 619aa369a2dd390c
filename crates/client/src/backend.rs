//! The nodes of one engine: stores in memory, or Redis servers. Some of them ask the user's functions for credentials.

use std::sync::{Arc, Mutex, PoisonError};

use quorlock_core::{Instant, NodeError, ReplyEnvelope, Request};
use quorlock_redis::{Options, RedisNode};
use tokio::sync::oneshot;

use crate::credentials::{Credentials, ProvidedCredentials};
use crate::memory::{MemoryNode, MemorySubscription};

#[derive(Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "there are few, and they live shortly")]
pub enum NodeSettings {
    Memory { name: String },
    Redis { options: Options, credentials: Credentials },
}

enum Backend {
    Memory(MemoryNode),
    Redis(Arc<RedisNode>),
}

type CredentialsRequest = oneshot::Sender<Result<ProvidedCredentials, NodeError>>;

pub(super) struct Backends {
    nodes: Vec<Backend>,
    /// For each node, the connects that wait for credentials.
    requests: Vec<Mutex<Vec<CredentialsRequest>>>,
}

impl Backends {
    pub(super) fn new(settings: &[NodeSettings]) -> Self {
        let node = |settings: &NodeSettings| match settings {
            NodeSettings::Memory { name } => Backend::Memory(MemoryNode::named(name)),
            NodeSettings::Redis { options, .. } => Backend::Redis(Arc::new(RedisNode::new(options))),
        };
        Self::of(settings.iter().map(node).collect())
    }

    /// A set of these nodes, which other engines may use too.
    pub(super) fn memory(nodes: &[MemoryNode]) -> Self {
        Self::of(nodes.iter().cloned().map(Backend::Memory).collect())
    }

    fn of(nodes: Vec<Backend>) -> Self {
        Self { requests: nodes.iter().map(|_| Mutex::default()).collect(), nodes }
    }

    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Sends the requests that `take` yields to a node, and adds the replies that have arrived to `replies`.
    pub(super) fn pump(
        &self,
        node: usize,
        now: &dyn Fn() -> Instant,
        take: &mut dyn FnMut(&mut Vec<Request>),
        replies: &mut Vec<ReplyEnvelope>,
    ) {
        match &self.nodes[node] {
            Backend::Memory(memory) => memory.pump(now(), take, replies),
            Backend::Redis(redis) => redis.pump(now, take, replies),
        }
    }

    /// The connection of a node that is a server.
    pub(super) fn redis(&self, node: usize) -> Option<&Arc<RedisNode>> {
        match &self.nodes[node] {
            Backend::Memory(_) => None,
            Backend::Redis(redis) => Some(redis),
        }
    }

    /// Those of all nodes that are servers, with their numbers.
    pub(super) fn servers(&self) -> impl Iterator<Item = (usize, &Arc<RedisNode>)> {
        (0..self.len()).filter_map(|node| Some((node, self.redis(node)?)))
    }

    pub(super) fn listen_to_memory(&self, node: usize) -> Option<MemorySubscription> {
        match &self.nodes[node] {
            Backend::Memory(memory) => Some(memory.listen()),
            Backend::Redis(_) => None,
        }
    }

    /// Returns the channel for the answer of the user's functions.
    pub(super) fn ask_credentials(&self, node: usize) -> oneshot::Receiver<Result<ProvidedCredentials, NodeError>> {
        let (sender, receiver) = oneshot::channel();
        let mut requests = self.requests[node].lock().unwrap_or_else(PoisonError::into_inner);
        // Drop earlier requests whose connect has timed out.
        requests.retain(|request| !request.is_closed());
        requests.push(sender);
        receiver
    }

    /// Answers every connect that waits for this node's credentials.
    pub(super) fn answer_credentials(&self, node: usize, answer: &Result<ProvidedCredentials, NodeError>) {
        let Some(requests) = self.requests.get(node) else { return };
        for request in requests.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            // The connect may have timed out meanwhile.
            let _ = request.send(answer.clone());
        }
    }
}
