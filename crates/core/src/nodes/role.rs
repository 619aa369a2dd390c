//! What a node is used for at the moment, and how far the connections to all nodes have come.

/// What a node is used for. The [node table](super::table) assigns the roles each time that it is refreshed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// The node gets all requests, and its vote counts in full.
    Voter,
    /// The node's server is young, and votes because too few servers are trusted. It only counts in rounds whose
    /// [rule](super::round_rule) allows that, and clients see it as quarantined.
    YoungVoter,
    /// The node gets no acquires, but still repairs, extends and releases held locks. The cause is the
    /// [trust](super::trust) in its server, or a veto.
    Quarantined,
    /// The node is the same server as an earlier node, so it gets no requests, and only the earlier one counts.
    Duplicate,
    /// The node is down, or has never been connected.
    Down,
}

impl Role {
    /// Whether the node is reachable, but does not vote in a normal round.
    pub(super) fn is_restricted(self) -> bool {
        matches!(self, Self::YoungVoter | Self::Quarantined)
    }
}

/// What calls would be waiting for if they waited for the attempts to connect that are in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectWait {
    /// Nothing: all attempts have ended, or so many have failed that the rest cannot make up a quorum.
    Over,
    /// A quorum, from the first attempts to reach the nodes.
    FirstQuorum,
    /// A quorum, from attempts of which at least one is a reconnect.
    Reconnect,
    /// The remaining nodes, although a quorum votes already.
    LastNodes,
}
