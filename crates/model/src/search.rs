//! Explores all states of a scope, and stops at the first violation of a rule.
//!
//! Two things keep the search small. First, it does not try all orders of simultaneous messages and timers. They happen
//! in a fixed order, and the only way to reorder them is a delay, of which the scope allows just a few. This is known
//! as delay-bounded scheduling (Emmi, Qadeer and Rakamarić, 2011). Second, only *quiescent* states are recorded, in
//! which no message or timer is due, and only by their 64-bit fingerprint, as in the TLA+ model checker TLC.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use foldhash::quality::FixedState;

use crate::action::{Action, Budget};
use crate::scope::Scope;
use crate::ticket::TicketState;
use crate::world::World;

/// While the frontier is smaller than this, the search is breadth-first, so a small scope yields a shortest
/// counterexample. Beyond that it is depth-first, which needs little memory.
const MAX_BFS_FRONTIER: usize = 100_000;

/// The actions that have led to a state, as a linked list from the latest to the first. Histories with a common
/// beginning share its steps.
type History = Option<Rc<Step>>;

struct Step {
    action: Action,
    previous: History,
}

/// A violated rule, and the actions that lead to it from the initial state.
pub(crate) struct Violation {
    pub(crate) rule: &'static str,
    pub(crate) actions: Vec<Action>,
}

#[derive(Default)]
pub(crate) struct Search<'a> {
    /// The fingerprint of each visited state, and the budget that remained at its latest visit.
    pub(crate) visited: HashMap<u64, Budget, FixedState>,
    /// The quiescent states whose successors have yet to be explored.
    frontier: VecDeque<(World<'a>, History)>,
    /// How many actions have been applied, in all histories together.
    pub(crate) action_count: u64,
    /// In how many of the visited states the ticket has been redeemed.
    pub(crate) redeemed_count: u64,
    pub(crate) violation: Option<Violation>,
}

impl<'a> Search<'a> {
    pub(crate) fn run(scope: &'a Scope) -> Self {
        let mut search = Self::default();

        let world = World::new(scope);
        let first_action = world.next_due_action().unwrap_or(Action::ADVANCE_TIME);
        search.explore(world, None, first_action);

        while let Some((world, history)) = search.pop_frontier() {
            for action in world.choices() {
                search.explore(world.clone(), history.clone(), action);
            }
        }
        search
    }

    fn pop_frontier(&mut self) -> Option<(World<'a>, History)> {
        if self.violation.is_some() {
            None
        } else if self.frontier.len() < MAX_BFS_FRONTIER {
            self.frontier.pop_front()
        } else {
            self.frontier.pop_back()
        }
    }

    /// Applies an action and then all actions that are due, until the world is quiescent. Before each message, the
    /// search branches into the history in which that message is delayed.
    fn explore(&mut self, mut world: World<'a>, mut history: History, action: Action) {
        let mut next = Some(action);
        while self.violation.is_none()
            && let Some(action) = next
        {
            world.apply(action);
            self.action_count += 1;
            history = Some(Rc::new(Step { action, previous: history }));

            next = world.next_due_action();
            if let Some(rule) = world.check_rules(next.is_none()) {
                self.violation = Some(Violation { rule, actions: collect_actions(&history) });
            } else if let Some(delay) = next.and_then(|delivery| world.delay_instead_of(delivery)) {
                self.explore(world.clone(), history.clone(), delay);
            }
        }

        if self.violation.is_none() {
            self.visit(world, history);
        }
    }

    /// Adds a quiescent state to the frontier if it is new. A known state is explored again if it now has more budget
    /// for some kind of action, because it may then have further successors.
    fn visit(&mut self, world: World<'a>, history: History) {
        let fingerprint = world.fingerprint();
        let has_more_budget = |earlier: &Budget| earlier.iter().zip(world.budget).any(|(earlier, now)| *earlier < now);

        if self.visited.get(&fingerprint).is_none_or(has_more_budget) {
            let is_new = self.visited.insert(fingerprint, world.budget).is_none();
            self.redeemed_count += u64::from(is_new && world.ticket == TicketState::Redeemed);
            self.frontier.push_back((world, history));
        }
    }
}

/// Returns the actions of a history in chronological order.
fn collect_actions(history: &History) -> Vec<Action> {
    let steps = std::iter::successors(history.as_deref(), |step| step.previous.as_deref());
    let mut actions: Vec<Action> = steps.map(|step| step.action).collect();
    actions.reverse();
    actions
}
