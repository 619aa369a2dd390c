//! Turns a tally into the per-node reports that errors show: who holds the keys, or why a node has not voted.

use core::time::Duration;

use crate::api::VoteReport;
use crate::keys::KeyMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::redlock::tally::{Tally, TallyEntry};
use crate::time::Instant;

/// One report for each node, in the order of the configuration.
pub(crate) fn report_votes(tally: &Tally, now: Instant) -> Vec<VoteReport> {
    tally.votes().iter().map(|vote| report_vote(vote, tally.all_keys, now)).collect()
}

fn report_vote(vote: &TallyEntry, all_keys: KeyMask, now: Instant) -> VoteReport {
    if let Some(error) = &vote.error {
        return VoteReport::Error(error.clone());
    }
    if !vote.replied {
        return VoteReport::Pending;
    }
    if vote.granted == all_keys {
        return VoteReport::Granted;
    }

    // A refusal may concern several keys. The report names the first holder and the latest expiry. It points to the
    // first held key, unless a key contains something that is not a lock.
    let mut holder = None;
    let mut key = None;
    let mut remaining: Option<Duration> = None;
    let mut not_a_lock = None;
    if let Some((read_at, states)) = vote.holders.as_deref() {
        for (index, state) in states.iter().enumerate() {
            match state {
                KeyState::Held { value, remaining: remaining_when_read } => {
                    key = key.or(Some(index));
                    if holder.is_none() && !value.is_empty() {
                        holder = Some(value.clone());
                    }
                    let expiry = *read_at + *remaining_when_read;
                    remaining = remaining.max(Some(expiry.saturating_duration_since(now)));
                }
                KeyState::NotALock(reason) => {
                    key = Some(index);
                    not_a_lock = Some(*reason);
                }
                KeyState::Free | KeyState::Error(_) => {}
            }
        }
    }

    VoteReport::Refused { holder, key, remaining, not_a_lock }
}
