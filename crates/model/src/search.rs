//! Visits each state once. If a history breaks a rule, the search ends there.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;

use crate::scope::Scope;
use crate::world::{Action, ActionKind, BUDGETED_ACTIONS, World};

/// The last step on the way to a state, and those before it.
pub(crate) struct Step {
    action: Action,
    before: History,
}

type History = Option<Rc<Step>>;

/// Up to so many states wait for their turn, the nearest come first. So small scopes give the shortest history. Above that, the latest
/// come first, which needs little memory.
const MAX_BFS_FRONTIER: usize = 100_000;

#[derive(Default)]
pub(crate) struct Search<'a> {
    /// What may still happen in each state.
    pub(crate) seen: HashMap<u64, [u8; BUDGETED_ACTIONS], BuildHasherDefault<FoldHasher>>,
    waiting: VecDeque<(World<'a>, History)>,
    pub(crate) events: u64,
    /// The rule that a history breaks, and its steps.
    pub(crate) broken: Option<(&'static str, Vec<Action>)>,
}

impl<'a> Search<'a> {
    pub(crate) fn run(scope: &'a Scope) -> Self {
        let mut search = Self::default();
        let world = World::new(scope);
        let first = world.prompt().unwrap_or(Action(ActionKind::Wait, 0));
        search.go_on(world, None, first);
        while let Some((world, history)) = search.next() {
            world.choices().for_each(|action| search.go_on(world.clone(), history.clone(), action));
        }
        search
    }

    fn next(&mut self) -> Option<(World<'a>, History)> {
        match self.waiting.len() {
            _ if self.broken.is_some() => None,
            ..MAX_BFS_FRONTIER => self.waiting.pop_front(),
            _ => self.waiting.pop_back(),
        }
    }

    /// Does this, and then all that happens by itself at this time. Each message may also be late.
    fn go_on(&mut self, mut world: World<'a>, mut history: History, action: Action) {
        let mut next = Some(action);
        while let Some(action) = next.filter(|_| self.broken.is_none()) {
            world.act(action);
            self.events += 1;
            history = Some(Rc::new(Step { action, before: history }));
            next = world.prompt();
            if let Some(rule) = world.check(next.is_none()) {
                let steps = std::iter::successors(history.as_deref(), |step| step.before.as_deref());
                let mut steps: Vec<Action> = steps.map(|step| step.action).collect();
                steps.reverse();
                self.broken = Some((rule, steps));
            } else if let Some(late) = next.and_then(|next| world.delay(next)) {
                self.go_on(world.clone(), history.clone(), late);
            }
        }
        let (hash, left) = (world.hash(), world.left);
        let has_more = |known: &[u8; BUDGETED_ACTIONS]| known.iter().zip(left).any(|(known, left)| *known < left);
        if self.broken.is_none() && self.seen.get(&hash).is_none_or(has_more) {
            self.seen.insert(hash, left);
            self.waiting.push_back((world, history));
        }
    }
}

/// Multiplies into 128 bits and folds them. The standard hasher takes three times as long.
#[derive(Default)]
pub(crate) struct FoldHasher(u64);

impl Hasher for FoldHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let value = chunk.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte));
            let product = u128::from(self.0.rotate_left(23) ^ value ^ 0x243f_6a88_85a3_08d3) * 0xa076_1d64_78bd_642f;
            self.0 = product as u64 ^ (product >> 64) as u64 ^ value.rotate_left(32);
        }
    }
}
