//! The bid: what a process has under way for a key.

use super::backfill::Backfill;
use super::fencing::TokenNegotiation;
use super::holders::HolderRead;
use super::intent::{IntentBypass, IntentLock};
use super::permit::PermitSearch;
use super::remote_wait::RemoteWait;
use super::split_vote::SplitWait;
use crate::api::AcquireParams;
use crate::id::ClientId;
use crate::keys::Keys;
use crate::redlock::round::Round;
use crate::redlock::tally::FailedRound;
use crate::time::Instant;

/// The part of an [`Acquisition`](super::Acquisition) that the nodes know of, or have taught it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Bid {
    /// The keys that the round requests. For a semaphore, this is the key of the chosen permit.
    pub(crate) keys: Keys,
    /// The current round, or the last one.
    pub(super) round: Round,
    /// The round is a wide one, or a membership conflict was seen during it, so one refusal defeats it. This stays set
    /// even if a node fails meanwhile, because that node's vote may still count.
    pub(super) needs_all_nodes: bool,
    /// The last failed round, which may be that of an earlier waiter in the local queue.
    pub(super) last_failed_round: Option<FailedRound>,
    /// `None` until the holders are read for the current round, or the last one.
    pub(super) holder_read: Option<HolderRead>,
    pub(super) split_wait: SplitWait,
    pub(super) remote: RemoteWait,

    // Only the variations need the rest. `withLock` on a plain mutex can do without it.
    pub(super) permits: PermitSearch,
    pub(super) tokens: TokenNegotiation,
    pub(super) intent_lock: IntentLock,
    pub(super) intent_bypass: IntentBypass,
    /// `None` unless the call may wait for several keys.
    pub(super) backfill: Option<Backfill>,
}

impl Bid {
    pub(super) fn new(params: &AcquireParams, client: ClientId, now: Instant) -> Self {
        Self {
            keys: params.keys.clone(),
            round: Round::default(),
            needs_all_nodes: false,
            last_failed_round: None,
            holder_read: None,
            split_wait: SplitWait::default(),
            remote: RemoteWait::new(client, now),
            permits: PermitSearch::default(),
            tokens: TokenNegotiation::default(),
            intent_lock: IntentLock::default(),
            intent_bypass: IntentBypass::default(),
            backfill: Backfill::new(params, now),
        }
    }
}
