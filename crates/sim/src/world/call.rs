//! The application's calls and the locks that they hold, as the application sees them.
//!
//! This record is independent of the engine's own state, so the invariants can compare the two. [`super::workload`]
//! updates it.

use std::collections::{BTreeMap, BTreeSet};

use quorlock_core::{Instant, Keys, LockId, SlotIndex};

use crate::clock::Time;
use crate::plan::Op;

/// The keys that calls can lock. In a *key mask*, bit `n` stands for `KEYS[n]`.
pub(crate) const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// How many key masks there are, including the empty one.
pub(crate) const KEY_MASK_COUNT: usize = 1 << KEYS.len();

/// Returns the Redis key of a semaphore's permit. Permit 0 uses the key itself, as an exclusive lock does.
///
/// The documented format is repeated here, so the checks do not depend on the code that they check.
pub(crate) fn permit_key(key: usize, permit: usize) -> String {
    let name = KEYS[key];
    if permit == 0 { name.to_owned() } else { format!("{name}:quorlock:permit:{permit}") }
}

/// Returns an index that is unique to this permit of this key.
pub(crate) fn permit_index(key: usize, permit: usize) -> usize {
    key + KEYS.len() * permit
}

fn keys_from_mask(key_mask: u8) -> Keys {
    Keys::many((0..KEYS.len()).filter(|key| key_mask >> key & 1 == 1).map(|key| KEYS[key].into()).collect())
}

/// The mask of the keys that a request is about, whichever of their permits or other companions it names.
pub(crate) fn mask_from_keys(keys: &Keys) -> u8 {
    let index_of = |name: &str| KEYS.iter().position(|key| name.split(':').next() == Some(key));
    keys.iter().filter_map(index_of).fold(0, |key_mask, key| key_mask | 1 << key)
}

/// The stages of a call. A successful call passes through all of them in order, except `Cancelling`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallState {
    NotStarted,
    Waiting,
    /// The application has cancelled the call, and the engine has not confirmed that yet.
    Cancelling,
    /// The application has accepted the lock and has not released it. The lock may have been lost since.
    Held,
    /// The application has released or transferred the lock, and the engine has not confirmed that yet.
    Releasing,
    /// The call has failed, was cancelled, has released its lock, or has died with its process.
    Ended,
}

/// The execution of one [`Op`].
pub(crate) struct Call {
    pub(crate) op: Op,
    pub(crate) keys: Keys,
    pub(crate) state: CallState,
    /// The call's slot in the engine of its process.
    pub(crate) slot: SlotIndex,
    /// When the call started, in true time.
    pub(crate) started_at: Time,
    /// When the call started, by the monotonic clock of its process.
    pub(crate) local_started_at: Instant,
    /// When the call ended, or `Time::MAX` if it has not.
    pub(crate) ended_at: Time,
    pub(crate) cancelled_at: Option<Time>,
    /// Whether the engine knew that it could grant no locks when the call started.
    pub(crate) was_outage_known: bool,
    /// Whether the call has left the queues, and has tried on for lack of a verdict.
    pub(crate) has_had_overtime: bool,
    /// How long the call has waited for its lock, or `None` if it has got none.
    pub(crate) waited: Option<Time>,
    /// The order in which calls have started, from 1. It also distinguishes calls that start at the same time.
    pub(crate) order: u64,
    /// How many steps the engine had made when the call started.
    pub(crate) first_step: u32,
    pub(crate) hold: Option<Hold>,
    /// Whether the call has asked for an extension, and has had no answer yet.
    pub(crate) is_extending: bool,
    /// Whether this is one of the [final calls](super::heal) that must succeed.
    pub(crate) is_probe: bool,
    /// For a receiver, the index of its [ticket](super::transfer::TicketRecord).
    pub(crate) ticket: Option<usize>,
}

impl Call {
    /// Whether the call can acquire its keys once they are free. A receiver cannot, because it needs its ticket.
    pub(crate) fn waits_for_key(&self) -> bool {
        self.state == CallState::Waiting && self.ticket.is_none()
    }
}

/// The lock that a call holds.
#[derive(Clone, Debug)]
pub(crate) struct Hold {
    pub(crate) id: LockId,
    pub(crate) permit: usize,
    /// When the application accepted the lock.
    pub(crate) granted_at: Time,
    /// Whether the holder has received the event that the lock is lost.
    pub(crate) is_lost: bool,
    /// Whether the client has then left the lock to expire, so that its call may end without a release.
    pub(crate) is_left_to_expire: bool,
    /// When the engine sent the first request of the latest extension, or 0 if there has been none.
    pub(crate) extended_at: Time,
    /// The sequence number of the latest extension.
    pub(crate) extension_seq: u32,
    /// A bit for each node that has refused the latest extension, because it no longer has the key.
    pub(crate) refused_by: u16,
    /// When the validity would have ended without the latest extension. From then on, a refusal may be a mere expiry.
    pub(crate) unextended_until: Time,
}

/// All calls of a history. A call is identified by its index in [`Self::all`], and is never removed.
#[derive(Default)]
pub(crate) struct Calls {
    pub(crate) all: Vec<Call>,
    /// The calls that have started and not ended, oldest first.
    pub(crate) open: Vec<usize>,
    started_count: u64,
    /// The latest call that holds each lock id. A handover passes the id on from call to call.
    holder_by_id: BTreeMap<[u8; 16], usize>,
    /// The sets of keys that calls lock.
    pub(crate) key_masks: BTreeSet<u8>,
}

impl Calls {
    pub(crate) fn new(ops: &[Op]) -> Self {
        let mut calls = Self::default();
        for op in ops {
            calls.add(op.clone(), false);
        }
        calls
    }

    /// Adds a call that has not started yet, and returns its index.
    pub(crate) fn add(&mut self, op: Op, is_probe: bool) -> usize {
        self.key_masks.insert(op.keys);

        self.all.push(Call {
            keys: keys_from_mask(op.keys),
            op,
            state: CallState::NotStarted,
            slot: 0,
            started_at: 0,
            local_started_at: Instant::ZERO,
            ended_at: Time::MAX,
            cancelled_at: None,
            was_outage_known: false,
            has_had_overtime: false,
            waited: None,
            order: 0,
            first_step: 0,
            hold: None,
            is_extending: false,
            is_probe,
            ticket: None,
        });
        self.all.len() - 1
    }

    /// Returns the process that makes a call.
    pub(crate) fn process(&self, call: usize) -> usize {
        self.all[call].op.process
    }

    /// Whether any call locks several keys at once.
    pub(crate) fn has_multi_key_call(&self) -> bool {
        self.key_masks.iter().any(|mask| mask.count_ones() > 1)
    }

    /// Records that a call has started, and returns its [`Call::order`].
    pub(crate) fn open(&mut self, call: usize) -> u64 {
        self.open.push(call);
        self.started_count += 1;
        self.started_count
    }

    /// Records that a call has ended.
    pub(crate) fn close(&mut self, call: usize, now: Time) {
        self.all[call].state = CallState::Ended;
        self.all[call].ended_at = now;
        self.open.retain(|other| *other != call);
        self.clear_hold(call);
    }

    pub(crate) fn set_hold(&mut self, call: usize, hold: Hold) {
        self.holder_by_id.insert(*hold.id.as_bytes(), call);
        self.all[call].hold = Some(hold);
    }

    pub(crate) fn clear_hold(&mut self, call: usize) {
        let Some(hold) = self.all[call].hold.take() else { return };

        // Another call may have been granted the same id since.
        if self.holder_by_id.get(hold.id.as_bytes()) == Some(&call) {
            self.holder_by_id.remove(hold.id.as_bytes());
        }
    }

    /// Returns the call that holds the lock with this id.
    pub(crate) fn holder(&mut self, id: LockId) -> Option<(usize, &mut Hold)> {
        let call = *self.holder_by_id.get(id.as_bytes())?;
        self.all[call].hold.as_mut().map(|hold| (call, hold))
    }

    /// Records that the engine sends an extension request. The requests of one extension share their `seq`, and only
    /// the first of them counts.
    pub(crate) fn note_extension(&mut self, now: Time, id: LockId, seq: u32, valid_until: Time) {
        if let Some((_, hold)) = self.holder(id)
            && hold.extension_seq != seq
        {
            hold.extension_seq = seq;
            hold.extended_at = now;
            hold.refused_by = 0;
            hold.unextended_until = valid_until;
        }
    }

    /// Returns the calls in the state [`CallState::Held`], each with its index and its lock.
    pub(crate) fn held(&self) -> impl Iterator<Item = (usize, &Call, &Hold)> {
        self.open.iter().filter_map(|index| {
            let call = &self.all[*index];
            if call.state != CallState::Held {
                return None;
            }
            Some((*index, call, call.hold.as_ref()?))
        })
    }
}
