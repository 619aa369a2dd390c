//! The local queue on its own, without an engine.
//!
//! One test compares the queue with a naive reference model of which waiters may start a round, over random mixes of
//! lock modes. The other checks that the work per call does not grow with the length of the queue.

use std::collections::BTreeSet;

use super::fixture::{SeededPlatform, ms, params};
use crate::queue::local::{LocalQueues, QueueHandle, WAITERS_VISITED};
use crate::slab::SlotId;
use crate::{AcquireParams, LockMode, Platform};

#[derive(Debug)]
struct Call {
    key: SlotId,
    params: AcquireParams,
    handle: QueueHandle,
}

/// The queue of one key, beside a naive model of its waiters and holders.
#[derive(Default)]
struct Model {
    queues: LocalQueues,
    slot_count: u32,
    waiting: Vec<Call>,
    holding: Vec<Call>,
    /// The waiters that the queue has woken, and that do not hold the key yet.
    woken: BTreeSet<SlotId>,
}

impl Model {
    fn enqueue(&mut self, params: AcquireParams) {
        self.slot_count += 1;
        let key = SlotId { slot: self.slot_count, generation: 0 };
        let handle = self.queues.add_ref(&params);
        if self.queues.push_back(key, &handle) {
            self.woken.insert(key);
        }
        self.waiting.push(Call { key, params, handle });
    }

    fn dequeue(&mut self, index: usize) {
        let entry = self.waiting.remove(index);
        let mut next = Vec::new();
        self.queues.remove(entry.key, &entry.handle, None, &mut next);
        self.queues.drop_refs(&entry.handle);
        self.woken.extend(next);
    }

    /// Makes the waiter at `index` the holder of a free permit, as if the nodes had granted it.
    fn acquire(&mut self, index: usize, permit: usize) {
        let mut entry = self.waiting.remove(index);
        entry.handle.permit = permit;
        let mut next = Vec::new();
        self.queues.on_acquired(entry.key, &entry.handle, &mut next, |_| {});
        self.woken.extend(next);
        self.holding.push(entry);
    }

    fn release(&mut self, index: usize) {
        let entry = self.holding.remove(index);
        let mut next = Vec::new();
        self.queues.on_released(entry.key, &entry.handle, &mut next);
        self.woken.extend(next);
    }

    /// Whether no holder excludes this call from the permit.
    fn is_free(&self, permit: usize, params: &AcquireParams) -> bool {
        let excludes = |holder: &Call| {
            holder.handle.permit == permit && !(holder.params.mode.is_shared() && params.mode.is_shared())
        };
        !self.holding.iter().any(excludes)
    }

    /// The reference rule for which waiters may start a round. The shared waiters at the head may, unless the key has
    /// an exclusive holder. Any other waiter that is not shared may if its limit covers more free permits than there
    /// are eligible waiters ahead of it.
    fn eligible_waiters(&self, permits: usize) -> Vec<SlotId> {
        let shared = params("k", ms(1));
        let shared = AcquireParams { mode: LockMode::Shared, ..shared };
        let mut may_share = self.is_free(0, &shared);

        let mut eligible = Vec::new();
        for Call { key, params, .. } in &self.waiting {
            may_share &= params.mode.is_shared();
            let free_permits = (0..params.mode.permit_count().min(permits))
                .filter(|permit| self.is_free(*permit, &AcquireParams { mode: LockMode::Exclusive, ..params.clone() }));
            if may_share || !params.mode.is_shared() && eligible.len() < free_permits.count() {
                eligible.push(*key);
            }
        }
        eligible
    }
}

#[test]
fn the_queue_admits_exactly_the_waiters_of_the_reference_model_and_wakes_them() {
    for seed in 0..300 {
        let mut random = SeededPlatform::new(seed);
        let mut model = Model::default();
        let mut permits = 1;
        let mut draw_below = |limit: usize| (random.random_u64() % limit.max(1) as u64) as usize;

        for _ in 0..200 {
            match draw_below(5) {
                0 | 1 => {
                    let mode = if draw_below(2) == 0 {
                        LockMode::Shared
                    } else {
                        LockMode::from_limit([1, 1, 2, 5][draw_below(4)])
                    };
                    permits = permits.max(mode.permit_count());
                    model.enqueue(AcquireParams { mode, ..params("k", ms(1)) });
                }
                2 if !model.waiting.is_empty() => model.dequeue(draw_below(model.waiting.len())),
                3 if !model.holding.is_empty() => model.release(draw_below(model.holding.len())),
                _ => {
                    let eligible = model.eligible_waiters(permits);
                    let Some(key) = eligible.get(draw_below(eligible.len())) else { continue };
                    let index = model.waiting.iter().position(|entry| entry.key == *key).unwrap();
                    let params = model.waiting[index].params.clone();
                    let free = (0..params.mode.permit_count()).find(|permit| model.is_free(*permit, &params));
                    model.acquire(index, free.unwrap());
                }
            }

            if model.waiting.is_empty() && model.holding.is_empty() {
                permits = 1;
            }

            let eligible = model.eligible_waiters(permits);
            for Call { key, handle, .. } in &model.waiting {
                assert_eq!(model.queues.is_eligible(*key, handle), eligible.contains(key), "seed {seed}: {key:?}");
            }
            assert!(
                eligible.iter().all(|key| model.woken.contains(key)),
                "seed {seed}: an eligible waiter was not woken"
            );
            model.woken.retain(|key| eligible.contains(key));
        }
    }
}

/// Makes the parameters of the call with this index.
type MakeParams = fn(usize) -> AcquireParams;

/// Enqueues `count` waiters behind a holder. Then either each acquires as soon as it may, or all give up. Returns the
/// work done: how often a waiter was visited or woken.
fn measure_work(count: usize, make_params: MakeParams, gives_up: bool) -> usize {
    let mut random = SeededPlatform::new(1);
    let mut queues = LocalQueues::default();
    let mut steps = 0;
    WAITERS_VISITED.set(0);

    let first = SlotId { slot: count as u32, generation: 0 };
    let holder = queues.add_ref(&params("k", ms(1)));
    let mut woken = Vec::new();
    queues.on_acquired(first, &holder, &mut woken, |_| {});

    let mut waiting: Vec<Option<QueueHandle>> = Vec::new();
    for slot in 0..count {
        let key = SlotId { slot: slot as u32, generation: 0 };
        let params = make_params(slot);
        let handle = queues.add_ref(&params);
        if queues.push_back(key, &handle) {
            woken.push(key);
        }
        waiting.push(Some(handle));
    }

    let mut leaving: Vec<SlotId> = (0..count as u32).map(|slot| SlotId { slot, generation: 0 }).collect();
    if gives_up {
        while !leaving.is_empty() {
            let key = leaving.swap_remove(random.random_u64() as usize % leaving.len());
            let handle = waiting[key.slot as usize].take().unwrap();
            queues.remove(key, &handle, None, &mut woken);
            queues.drop_refs(&handle);
        }
    }

    let mut holding = vec![(first, holder)];
    let mut shared_holders = 0;
    let mut free: BTreeSet<usize> = (1..100).collect();
    while !holding.is_empty() || !woken.is_empty() {
        if let Some(key) = woken.pop() {
            steps += 1;
            let Some(mut handle) = waiting[key.slot as usize].take_if(|handle| queues.is_eligible(key, handle)) else {
                continue;
            };
            let limit = make_params(key.slot as usize).mode.permit_count();
            let permit = if handle.mode.is_shared() { 0 } else { *free.range(..limit).next().unwrap() };
            handle.permit = permit;
            queues.on_acquired(key, &handle, &mut woken, |_| {});
            free.remove(&permit);
            shared_holders += usize::from(handle.mode.is_shared());
            holding.push((key, handle));
        } else {
            let (key, handle) = holding.swap_remove(random.random_u64() as usize % holding.len());
            queues.on_released(key, &handle, &mut woken);
            shared_holders -= usize::from(handle.mode.is_shared());
            if shared_holders == 0 || !handle.mode.is_shared() {
                free.insert(handle.permit);
            }
        }
    }

    assert_eq!((queues.len(), waiting.iter().flatten().count()), (0, 0));
    steps + WAITERS_VISITED.get()
}

#[test]
fn the_work_per_call_does_not_grow_with_the_length_of_the_queue() {
    const FEW: usize = 1000;
    const TIMES: usize = 16;
    let workloads: [(&str, MakeParams); 5] = [
        ("exclusive", |_| params("k", ms(1))),
        ("shared", |_| AcquireParams { mode: LockMode::Shared, ..params("k", ms(1)) }),
        ("mixed", |index| AcquireParams {
            mode: if index % 2 == 0 { LockMode::Shared } else { LockMode::Exclusive },
            ..params("k", ms(1))
        }),
        ("semaphore", |_| AcquireParams { mode: LockMode::Semaphore(100), ..params("k", ms(1)) }),
        ("different limits", |index| AcquireParams {
            mode: if index % 100 == 0 { LockMode::Semaphore(100) } else { LockMode::Exclusive },
            ..params("k", ms(1))
        }),
    ];

    for (name, make_params) in workloads {
        for gives_up in [false, true] {
            let few = measure_work(FEW, make_params, gives_up);
            let many = measure_work(FEW * TIMES, make_params, gives_up);

            // If each call visited all the others, the work would grow by a factor of TIMES².
            assert!(many <= few * TIMES * 4, "{name}, gives up: {gives_up}: {few} and {many} steps");
        }
    }
}

#[test]
fn calls_that_return_to_the_front_do_not_follow_a_delegate_that_waits_behind_them() {
    let permit = AcquireParams { mode: LockMode::Semaphore(2), ..params("k", ms(1)) };
    let mut queues = LocalQueues::default();
    let [delegate, first, second] = [0, 1, 2].map(|slot| (SlotId { slot, generation: 0 }, queues.add_ref(&permit)));

    queues.push_back(delegate.0, &delegate.1);
    queues.offer_delegate(delegate.0, &delegate.1);
    queues.push_front(second.0, &second.1);
    queues.push_front(first.0, &first.1);

    assert!(!queues.follow_delegate(first.0, &first.1, ms(1000)));
    assert!(queues.follow_delegate(second.0, &second.1, ms(1000)));
    assert_eq!(queues.delegate(&first.1), Some(first.0));
}
