//! Turns a tally into the per-node reports that errors show: who holds the keys, or why a node has not voted.

use core::time::Duration;

use crate::api::VoteReport;
use crate::keys::KeyMask;
use crate::prelude::*;
use crate::protocol::KeyState;
use crate::redlock::tally::{Tally, Vote};
use crate::time::Instant;

/// One report for each node, in the order of the configuration.
pub(crate) fn report_votes(tally: &Tally, now: Instant) -> Vec<VoteReport> {
    tally.votes().iter().map(|vote| report_vote(vote, tally.all_keys, now)).collect()
}

fn report_vote(vote: &Vote, all_keys: KeyMask, now: Instant) -> VoteReport {
    if let Some(fault) = &vote.error {
        return VoteReport::Error(fault.clone());
    }
    if !vote.replied {
        return VoteReport::Pending;
    }
    if vote.granted == all_keys {
        return VoteReport::Granted;
    }
    let (mut holder, mut key, mut remaining, mut foreign) = (None, None, None::<Duration>, None);
    if let Some((read, found)) = vote.holders.as_deref() {
        for (index, holding) in found.iter().enumerate() {
            match holding {
                KeyState::Held { value, remaining: left } => {
                    key = key.or(Some(index));
                    holder = holder.or_else(|| (!value.is_empty()).then(|| value.clone()));
                    remaining = remaining.max(Some((*read + *left).saturating_duration_since(now)));
                }
                KeyState::NotALock(found) => (key, foreign) = (Some(index), Some(*found)),
                KeyState::Free | KeyState::Error(_) => {}
            }
        }
    }
    VoteReport::Refused { holder, key, remaining, not_a_lock: foreign }
}
