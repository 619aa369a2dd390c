//! The calls of the users, and the locks that they hold.

use std::collections::BTreeMap;

use quorlock_core::{Instant, Keys, LockId, Slot};

use crate::clock::Time;
use crate::plan::Op;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallState {
    Idle,
    Waiting,
    /// The call was cancelled, and the core has not yet confirmed it.
    Leaving,
    Held,
    Releasing,
    Over,
}

/// The lock that a call holds.
#[derive(Clone, Debug)]
pub(crate) struct Hold {
    pub(crate) id: LockId,
    pub(crate) permit: usize,
    pub(crate) since: Time,
    /// When the client began the latest extension.
    pub(crate) extended_at: Time,
    /// The holder has been told that the lock is lost.
    pub(crate) is_lost: bool,
    /// The round of the latest extension. `gone` has a bit for each node that no longer has the lock.
    pub(crate) round: u32,
    pub(crate) gone: u16,
}

pub(crate) struct Call {
    pub(crate) op: Op,
    pub(crate) keys: Keys,
    pub(crate) stage: CallState,
    pub(crate) slot: Slot,
    pub(crate) since: Instant,
    pub(crate) began: Time,
    /// Grows with each call that begins.
    pub(crate) order: u64,
    pub(crate) first_step: u32,
    pub(crate) hold: Option<Hold>,
    /// The call must be granted.
    pub(crate) is_probe: bool,
}

#[derive(Default)]
pub(crate) struct Calls {
    pub(crate) list: Vec<Call>,
    /// The calls that have begun and not ended.
    pub(crate) open: Vec<usize>,
    order: u64,
    /// The call that holds the lock with this id.
    by_id: BTreeMap<[u8; 16], usize>,
    has_many: bool,
}

pub(crate) const KEYS: [&str; 3] = ["a", "b", "c"];

pub(crate) fn keys(mask: u8) -> Keys {
    Keys::many((0..KEYS.len()).filter(|key| mask >> key & 1 == 1).map(|key| KEYS[key].into()).collect())
}

/// The name of the key of a place, as documented.
pub(crate) fn place_key(key: usize, place: usize) -> String {
    let base = KEYS[key];
    if place == 0 { base.to_owned() } else { format!("{base}:quorlock:permit:{place}") }
}

/// A number for each place of each key.
pub(crate) fn permit_index(key: usize, place: usize) -> usize {
    key + KEYS.len() * place
}

impl Calls {
    pub(crate) fn new(ops: &[Op]) -> Self {
        let mut calls = Self::default();
        ops.iter().for_each(|op| {
            calls.add(op.clone(), false);
        });
        calls
    }

    pub(crate) fn add(&mut self, op: Op, is_probe: bool) -> usize {
        self.has_many |= op.keys.count_ones() > 1;
        self.list.push(Call {
            keys: keys(op.keys),
            op,
            stage: CallState::Idle,
            slot: 0,
            since: Instant::ZERO,
            began: 0,
            order: 0,
            first_step: 0,
            hold: None,
            is_probe,
        });
        self.list.len() - 1
    }

    pub(crate) fn process(&self, call: usize) -> usize {
        self.list[call].op.process
    }

    /// Whether any call is for several keys.
    pub(crate) fn have_many(&self) -> bool {
        self.has_many
    }

    pub(crate) fn open(&mut self, call: usize) -> u64 {
        self.open.push(call);
        self.order += 1;
        self.order
    }

    pub(crate) fn close(&mut self, call: usize) {
        self.list[call].stage = CallState::Over;
        self.open.retain(|other| *other != call);
        self.forget(call);
    }

    /// The call no longer holds a lock.
    pub(crate) fn forget(&mut self, call: usize) {
        if let Some(hold) = self.list[call].hold.take() {
            let owner = self.by_id.get(hold.id.as_bytes());
            if owner == Some(&call) {
                self.by_id.remove(hold.id.as_bytes());
            }
        }
    }

    pub(crate) fn hold(&mut self, call: usize, hold: Hold) {
        self.by_id.insert(*hold.id.as_bytes(), call);
        self.list[call].hold = Some(hold);
    }

    pub(crate) fn holder(&mut self, id: LockId) -> Option<(usize, &mut Hold)> {
        let call = *self.by_id.get(id.as_bytes())?;
        self.list[call].hold.as_mut().map(|hold| (call, hold))
    }

    pub(crate) fn note_extension(&mut self, now: Time, id: LockId, round: u32) {
        if let Some((_, hold)) = self.holder(id)
            && hold.round != round
        {
            (hold.round, hold.extended_at, hold.gone) = (round, now, 0);
        }
    }

    pub(crate) fn held(&self) -> impl Iterator<Item = (usize, &Call, &Hold)> {
        self.open.iter().filter_map(|index| {
            let call = &self.list[*index];
            let hold = call.hold.as_ref().filter(|_| call.stage == CallState::Held)?;
            Some((*index, call, hold))
        })
    }
}
