//! Which votes a round needs, given how far the servers are [trusted](super::trust).
//!
//! Normally a quorum of trusted servers decides. But a rolling restart soon leaves too few of them, and waiting for
//! their quarantines would stop locking for a minute. So young servers may then vote, and the round makes up for what
//! they may have forgotten by needing more votes.

use crate::config::{Config, RestartGuard};
use crate::nodes::mask::NodeMask;

/// The votes that win a round. It is chosen when the round begins, and does not change with the servers' ages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoundRule {
    /// A quorum of trusted servers. Young servers are not asked.
    Normal,
    /// One server more than a quorum, including a quorum of the `elders`, which have outlasted the call's TTL.
    ///
    /// Such a round shares two servers with the quorum of any held lock, so one of them still has the key after a
    /// single restart. And the elders have forgotten no valid lock with the same TTL, however many servers have
    /// restarted. A longer lock may be left on a single server, so the round also fails if any server refuses it.
    Wide { elders: NodeMask },
    /// All servers, which have started at about the same time.
    ///
    /// None of them can remember a lock from before, so waiting would only help a holder that has missed the reclaim
    /// period. A later lock is safe unless every server that has it has restarted again.
    FullRestart,
}

impl RoundRule {
    /// How many nodes must grant each key.
    pub(crate) fn votes_needed(self, config: &Config) -> usize {
        match self {
            Self::Normal => config.quorum,
            Self::Wide { .. } => config.quorum + 1,
            Self::FullRestart => config.node_count,
        }
    }
}

/// The servers that could vote at one instant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Electorate {
    pub(crate) trusted: NodeMask,
    pub(crate) young: NodeMask,
    /// The servers of all nodes have started at about the same time.
    pub(crate) have_started_together: bool,
}

impl Electorate {
    /// The rule by which a round can win, or `None` if none can. Of the young servers, only those in `old_enough` have
    /// outlasted the round's TTL.
    pub(crate) fn choose_rule(&self, config: &Config, old_enough: NodeMask) -> Option<RoundRule> {
        if self.trusted.len() >= config.quorum {
            return Some(RoundRule::Normal);
        }
        if config.restart_guard != RestartGuard::Observed {
            return None;
        }

        let voter_count = (self.trusted | self.young).len();
        let elders = self.trusted | (self.young & old_enough);
        if voter_count > config.quorum && elders.len() >= config.quorum {
            return Some(RoundRule::Wide { elders });
        }
        (self.have_started_together && voter_count == config.node_count).then_some(RoundRule::FullRestart)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is one node: `T` is trusted, `o` young but older than the TTL, `y` younger, and `-` cannot vote.
    fn votes_needed(config: &Config, nodes: &str, have_started_together: bool) -> Option<usize> {
        let mask = |symbols: &str| nodes.char_indices().filter(|(_, c)| symbols.contains(*c)).map(|(i, _)| i).collect();
        let electorate = Electorate { trusted: mask("T"), young: mask("oy"), have_started_together };
        electorate.choose_rule(config, mask("o")).map(|rule| rule.votes_needed(config))
    }

    #[test]
    fn young_servers_vote_only_with_an_extra_vote_and_a_quorum_that_has_outlasted_the_ttl() {
        for (nodes, expected) in [
            ("TTy", Some(2)),
            ("Toy", Some(3)),
            ("ooy", Some(3)),
            ("To-", None),
            ("Tyy", None),
            ("TToy-", Some(4)),
            ("TTo--", None),
            ("TTyyy", None),
        ] {
            assert_eq!(votes_needed(&Config::new(nodes.len()), nodes, false), expected, "{nodes}");
        }
    }

    #[test]
    fn servers_that_have_started_together_must_all_vote() {
        assert_eq!(votes_needed(&Config::new(5), "yyyyy", true), Some(5));
        assert_eq!(votes_needed(&Config::new(5), "yyyy-", true), None);
    }

    #[test]
    fn there_is_no_wide_round_if_the_quorum_is_all_nodes_or_the_guard_is_strict() {
        assert_eq!(votes_needed(&Config { quorum: 3, ..Config::new(3) }, "TTo", false), None);
        assert_eq!(votes_needed(&Config { restart_guard: RestartGuard::Strict, ..Config::new(3) }, "ooo", true), None);
    }
}
