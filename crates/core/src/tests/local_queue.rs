//! The order of waiting calls. Which ones may ask is compared with the plain rule, for calls of all kinds. And a crowd of any kind costs
//! as much for each call as a few calls do.

use std::collections::BTreeSet;

use super::fixture::{Seeded, call, ms};
use crate::queue::local::{LocalQueues, QueueHandle, WAITERS_VISITED};
use crate::slab::SlotKey;
use crate::{AcquireParams, LockMode, Platform};

#[derive(Debug)]
struct Caller {
    key: SlotKey,
    call: AcquireParams,
    spot: QueueHandle,
}

/// Calls of one line, and what the rule is about.
#[derive(Default)]
struct Crowd {
    lines: LocalQueues,
    slots: u32,
    waiting: Vec<Caller>,
    holding: Vec<Caller>,
    /// The calls that were told that they may ask, and do not hold the key yet.
    told: BTreeSet<SlotKey>,
}

impl Crowd {
    fn join(&mut self, call: AcquireParams) {
        self.slots += 1;
        let (key, spot) = (SlotKey { slot: self.slots, generation: 0 }, self.lines.add_ref(&call));
        if self.lines.push_back(key, &spot) {
            self.told.insert(key);
        }
        self.waiting.push(Caller { key, call, spot });
    }

    fn leave(&mut self, index: usize) {
        let caller = self.waiting.remove(index);
        let mut next = Vec::new();
        self.lines.remove(caller.key, &caller.spot, None, &mut next);
        self.told.extend(next);
    }

    /// The nodes grant a call a place that is free.
    fn hold(&mut self, index: usize, place: usize) {
        let mut caller = self.waiting.remove(index);
        caller.spot.permit = place;
        let mut next = Vec::new();
        self.lines.on_acquired(caller.key, &caller.spot, &mut next, |_| {});
        self.told.extend(next);
        self.holding.push(caller);
    }

    fn end(&mut self, index: usize) {
        let caller = self.holding.remove(index);
        let mut next = Vec::new();
        self.lines.on_released(caller.key, &caller.spot, None, &mut next);
        self.told.extend(next);
    }

    fn is_free(&self, place: usize, call: &AcquireParams) -> bool {
        let excludes =
            |holder: &Caller| holder.spot.permit == place && !(holder.call.mode.is_shared() && call.mode.is_shared());
        !self.holding.iter().any(excludes)
    }

    /// The waiting calls that may ask: the first ones that share the key, if nobody holds it alone. Behind them one for each place that
    /// is free, and that the call knows of.
    fn may_ask(&self, places: usize) -> Vec<SlotKey> {
        let shared = call("k", ms(1));
        let shared = AcquireParams { mode: LockMode::Shared, ..shared };
        let mut joins = self.is_free(0, &shared);
        let mut asking = Vec::new();
        for Caller { key, call, .. } in &self.waiting {
            joins &= call.mode.is_shared();
            let room = (0..call.mode.permit_count().min(places))
                .filter(|place| self.is_free(*place, &AcquireParams { mode: LockMode::Exclusive, ..call.clone() }));
            if joins || !call.mode.is_shared() && asking.len() < room.count() {
                asking.push(*key);
            }
        }
        asking
    }
}

#[test]
fn the_calls_that_may_ask_are_those_of_the_rule_and_have_been_told() {
    for seed in 0..300 {
        let (mut random, mut crowd, mut places) = (Seeded::new(seed), Crowd::default(), 1);
        let mut below = |limit: usize| (random.random_u64() % limit.max(1) as u64) as usize;
        for _ in 0..200 {
            match below(5) {
                0 | 1 => {
                    let mode =
                        if below(2) == 0 { LockMode::Shared } else { LockMode::with_limit([1, 1, 2, 5][below(4)]) };
                    places = places.max(mode.permit_count());
                    crowd.join(AcquireParams { mode, ..call("k", ms(1)) });
                }
                2 if !crowd.waiting.is_empty() => crowd.leave(below(crowd.waiting.len())),
                3 if !crowd.holding.is_empty() => crowd.end(below(crowd.holding.len())),
                _ => {
                    let asking = crowd.may_ask(places);
                    let Some(key) = asking.get(below(asking.len())) else { continue };
                    let index = crowd.waiting.iter().position(|caller| caller.key == *key).unwrap();
                    let call = crowd.waiting[index].call.clone();
                    let free = (0..call.mode.permit_count()).find(|place| crowd.is_free(*place, &call));
                    crowd.hold(index, free.unwrap());
                }
            }
            if crowd.waiting.is_empty() && crowd.holding.is_empty() {
                places = 1;
            }
            let asking = crowd.may_ask(places);
            for Caller { key, spot, .. } in &crowd.waiting {
                assert_eq!(crowd.lines.is_eligible(*key, spot), asking.contains(key), "seed {seed}: {key:?}");
            }
            assert!(asking.iter().all(|key| crowd.told.contains(key)), "seed {seed}: a call waits for ever");
            crowd.told.retain(|key| asking.contains(key));
        }
    }
}

type Kind = fn(usize) -> AcquireParams;

/// Many calls come and wait for the key. Then each holds it as soon as it may, or all give up. Returns how many calls were looked at, or
/// told that they may ask.
fn crowd(count: usize, kind: Kind, gives_up: bool) -> usize {
    let (mut random, mut lines, mut steps) = (Seeded::new(1), LocalQueues::default(), 0);
    WAITERS_VISITED.set(0);
    let first = SlotKey { slot: count as u32, generation: 0 };
    let holder = lines.add_ref(&call("k", ms(1)));
    let mut told = Vec::new();
    lines.on_acquired(first, &holder, &mut told, |_| {});
    let mut waiting: Vec<Option<QueueHandle>> = Vec::new();
    for slot in 0..count {
        let (key, call) = (SlotKey { slot: slot as u32, generation: 0 }, kind(slot));
        let spot = lines.add_ref(&call);
        if lines.push_back(key, &spot) {
            told.push(key);
        }
        waiting.push(Some(spot));
    }
    let mut leaving: Vec<SlotKey> = (0..count as u32).map(|slot| SlotKey { slot, generation: 0 }).collect();
    if gives_up {
        while !leaving.is_empty() {
            let key = leaving.swap_remove(random.random_u64() as usize % leaving.len());
            let spot = waiting[key.slot as usize].take().unwrap();
            lines.remove(key, &spot, None, &mut told);
        }
    }
    let (mut holding, mut sharers, mut free) = (vec![(first, holder)], 0, (1..100).collect::<BTreeSet<usize>>());
    while !holding.is_empty() || !told.is_empty() {
        if let Some(key) = told.pop() {
            steps += 1;
            let Some(mut spot) = waiting[key.slot as usize].take_if(|spot| lines.is_eligible(key, spot)) else {
                continue;
            };
            let limit = kind(key.slot as usize).mode.permit_count();
            let place = if spot.mode.is_shared() { 0 } else { *free.range(..limit).next().unwrap() };
            spot.permit = place;
            lines.on_acquired(key, &spot, &mut told, |_| {});
            free.remove(&place);
            sharers += usize::from(spot.mode.is_shared());
            holding.push((key, spot));
        } else {
            let (key, spot) = holding.swap_remove(random.random_u64() as usize % holding.len());
            lines.on_released(key, &spot, None, &mut told);
            sharers -= usize::from(spot.mode.is_shared());
            if sharers == 0 || !spot.mode.is_shared() {
                free.insert(spot.permit);
            }
        }
    }
    assert_eq!((lines.len(), waiting.iter().flatten().count()), (0, 0));
    steps + WAITERS_VISITED.get()
}

#[test]
fn a_crowd_costs_as_much_for_each_call_as_a_few_calls_do() {
    const FEW: usize = 1000;
    const TIMES: usize = 16;
    let kinds: [(&str, Kind); 5] = [
        ("alone", |_| call("k", ms(1))),
        ("shared", |_| AcquireParams { mode: LockMode::Shared, ..call("k", ms(1)) }),
        ("mixed", |number| AcquireParams {
            mode: if number % 2 == 0 { LockMode::Shared } else { LockMode::Exclusive },
            ..call("k", ms(1))
        }),
        ("limited", |_| AcquireParams { mode: LockMode::Semaphore(100), ..call("k", ms(1)) }),
        ("different limits", |number| AcquireParams {
            mode: if number % 100 == 0 { LockMode::Semaphore(100) } else { LockMode::Exclusive },
            ..call("k", ms(1))
        }),
    ];
    for (name, kind) in kinds {
        for gives_up in [false, true] {
            let (few, many) = (crowd(FEW, kind, gives_up), crowd(FEW * TIMES, kind, gives_up));
            // If each call looked at all others, it would be TIMES² as much.
            assert!(many <= few * TIMES * 4, "{name}, gives up: {gives_up}: {few} and {many} steps");
        }
    }
}
