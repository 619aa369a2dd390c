//! Decides whether the quorums of another process's membership must intersect with those of this process.
//!
//! Two quorums can be disjoint if their sizes add up to no more than the union of both sets of servers. The difficulty
//! is that a restart changes a server's `run_id`, so that one server can look like two.

use alloc::collections::BTreeSet;

use super::record::Membership;
use super::{MISSED_SYNC_AFTER, UPTIME_SLACK_S};
use crate::nodes::table::Voter;

/// The result of a comparison, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Compatibility {
    /// Any two quorums intersect.
    Compatible,
    /// A trusted server has either replaced one in the record or runs beside it, and only the second is a conflict. The
    /// next report of the record's process tells which. With the default `maxTtl`, that report comes before the
    /// server's quarantine ends.
    Unknown,
    /// Two quorums may be disjoint.
    Conflict,
}

/// What this process knows about its own servers.
#[derive(Clone, Copy)]
pub(super) struct OwnServers<'a> {
    pub(super) quorum: u8,
    pub(super) voters: &'a [Voter],
    pub(super) has_all_nodes: bool,
    /// A server that is taken for a restarted one has no full vote until its quarantine is over.
    pub(super) has_quarantine: bool,
    /// The earlier results of [`find_foreign_servers`].
    pub(super) known_foreign: &'a BTreeSet<u32>,
}

/// A membership as its process has reported it, `age_s` seconds ago.
#[derive(Clone, Copy)]
pub(super) struct Report<'a> {
    pub(super) membership: &'a Membership,
    pub(super) age_s: u64,
}

pub(super) fn compare(own: OwnServers<'_>, report: Report<'_>) -> Compatibility {
    let both_quorums = usize::from(own.quorum) + usize::from(report.membership.quorum);

    // A restarted voter and the unknown server that it may have been count as one.
    let replaceable = only_in_report(own, report).filter(|run| !own.known_foreign.contains(run)).count();
    let counted_twice = count_restarted(own, report).min(replaceable);
    if both_quorums <= own.voters.len() + only_in_report(own, report).count() - counted_twice {
        return Compatibility::Conflict;
    }

    // If the earlier server is in fact still up, the other process will say so in its next report. Until then, it may
    // lock there without having read this process's record.
    let may_lock_without_reading = report.age_s <= MISSED_SYNC_AFTER.as_secs() + UPTIME_SLACK_S;
    let new_trusted = only_in_own(own, report).filter(|voter| voter.is_trusted).count();
    if own.has_quarantine && may_lock_without_reading && both_quorums <= report.membership.servers().len() + new_trusted
    {
        return Compatibility::Unknown;
    }

    Compatibility::Compatible
}

/// The servers in the report that cannot be earlier runs of this process's servers. That is proven once all nodes vote
/// and none has restarted since the report, and stays true afterwards.
pub(super) fn find_foreign_servers(own: OwnServers<'_>, report: Report<'_>) -> impl Iterator<Item = u32> {
    let are_all_foreign = own.has_all_nodes && count_restarted(own, report) == 0;
    only_in_report(own, report).filter(move |run| are_all_foreign || own.known_foreign.contains(run))
}

/// Counts the voters that the report may know under the `run_id` of an earlier run.
fn count_restarted(own: OwnServers<'_>, report: Report<'_>) -> usize {
    only_in_own(own, report).filter(|voter| voter.uptime.as_secs() < report.age_s + UPTIME_SLACK_S).count()
}

fn only_in_own<'a>(own: OwnServers<'a>, report: Report<'_>) -> impl Iterator<Item = &'a Voter> {
    own.voters.iter().filter(move |voter| !report.membership.servers().contains(&voter.run_id_prefix))
}

fn only_in_report(own: OwnServers<'_>, report: Report<'_>) -> impl Iterator<Item = u32> {
    let is_voter = move |run: u32| own.voters.iter().any(|voter| voter.run_id_prefix == run);
    report.membership.servers().iter().copied().filter(move |run| !is_voter(*run))
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::Compatibility::{Compatible, Conflict, Unknown};
    use super::*;

    const fn trusted(run: u32, uptime_s: u64) -> Voter {
        Voter { run_id_prefix: run, uptime: Duration::from_secs(uptime_s), is_trusted: true }
    }

    const fn old(run: u32) -> Voter {
        trusted(run, 1000)
    }

    const fn quarantined(run: u32, uptime_s: u64) -> Voter {
        Voter { is_trusted: false, ..trusted(run, uptime_s) }
    }

    /// A process with three nodes and the default options.
    fn own(voters: &[Voter]) -> OwnServers<'_> {
        static NONE: BTreeSet<u32> = BTreeSet::new();
        OwnServers { quorum: 2, voters, has_all_nodes: voters.len() == 3, has_quarantine: true, known_foreign: &NONE }
    }

    fn membership(quorum: u8, servers: &[u32]) -> Membership {
        Membership { quorum, ..Membership::default() }.with_servers(servers.iter().copied())
    }

    #[test]
    fn memberships_conflict_if_their_quorums_may_not_intersect() {
        let voters = [old(1), old(2), old(3)];
        for (voter_count, quorum, servers, expected) in [
            (3, 2, &[1, 2, 3][..], Compatible),
            (3, 2, &[1, 2], Compatible),
            (3, 2, &[1, 2, 4], Conflict),
            (3, 2, &[1, 4], Conflict),
            (3, 3, &[1, 2, 4], Compatible),
            (3, u8::MAX, &[1, 2, 3], Compatible), // a corrupt record
            (3, 1, &[1], Conflict),
            (3, 3, &[1, 2, 3], Compatible),
            (3, 3, &[1, 2, 3, 4, 5], Conflict),
            (2, 2, &[1, 2, 4], Compatible), // the third node has no vote yet
        ] {
            let report = Report { membership: &membership(quorum, servers), age_s: 10 };
            assert_eq!(compare(own(&voters[..voter_count]), report), expected, "{quorum} of {servers:?}");
        }
    }

    #[test]
    fn a_server_that_has_started_since_the_report_may_be_one_of_those_in_it() {
        for (second, third, age_s, expected, reason) in [
            (old(2), quarantined(4, 5), 10, Compatible, "a quarantined server is in no quorum"),
            (old(2), quarantined(4, 12), 10, Compatible, "uptimes are not exact"),
            (old(2), quarantined(4, 13), 10, Conflict, "both servers were up at once"),
            (quarantined(5, 5), quarantined(4, 5), 10, Compatible, "two have restarted"),
            (old(2), trusted(4, 5), 28, Unknown, "the other process may still use the earlier server"),
            (old(2), trusted(4, 5), 29, Compatible, "the other process must read the records before it locks"),
        ] {
            let report = Report { membership: &membership(2, &[1, 2, 3]), age_s };
            assert_eq!(compare(own(&[old(1), second, third]), report), expected, "{reason}");
        }

        let report = Report { membership: &membership(1, &[1]), age_s: 10 };
        assert_eq!(compare(own(&[old(1), quarantined(5, 5), quarantined(4, 5)]), report), Conflict, "two are new");
    }

    #[test]
    fn a_server_is_foreign_if_it_has_run_beside_all_own_servers() {
        let report = Report { membership: &membership(2, &[1, 2, 4]), age_s: 10 };
        for (voters, expected) in [
            (&[old(1), old(2), old(3)][..], &[4][..]),
            (&[old(1), old(2)], &[]),
            (&[old(1), old(2), trusted(3, 5)], &[]),
        ] {
            assert!(find_foreign_servers(own(voters), report).eq(expected.iter().copied()), "{voters:?}");
        }
    }
}
