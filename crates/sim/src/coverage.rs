//! Checks that enough histories reach each part of the protocol.
//!
//! No invariant can fail in code that no history runs, so a change to the plans could blind the simulator without
//! anybody noticing. A search therefore fails if one of these shares is too low.

use crate::simulation::Stats;

/// In a shorter search, the shares depend too much on chance.
const MIN_HISTORIES: u64 = 2000;

struct Goal {
    /// Completes "… % of the histories".
    description: &'static str,
    min_percent: f64,
    is_reached: fn(&Stats) -> bool,
}

const GOALS: [Goal; 8] = [
    Goal { description: "win a normal round", min_percent: 80.0, is_reached: |stats| stats.normal_grants > 0 },
    Goal { description: "win a wide round", min_percent: 3.0, is_reached: |stats| stats.wide_grants > 0 },
    Goal {
        description: "win a round after a full restart",
        min_percent: 0.5,
        is_reached: |stats| stats.full_restart_grants > 0,
    },
    Goal { description: "have five nodes", min_percent: 10.0, is_reached: |stats| stats.histories_with_five_nodes > 0 },
    Goal { description: "extend a lock", min_percent: 30.0, is_reached: |stats| stats.extensions > 0 },
    Goal { description: "redeem a ticket", min_percent: 10.0, is_reached: |stats| stats.redemptions > 0 },
    Goal { description: "exit under a holder", min_percent: 1.0, is_reached: |stats| stats.exits_of_holders > 0 },
    Goal {
        description: "use the membership records",
        min_percent: 80.0,
        is_reached: |stats| stats.histories_with_records > 0,
    },
];

/// How many histories have reached each of the [`GOALS`].
#[derive(Default)]
pub(crate) struct Coverage([u64; GOALS.len()]);

impl Coverage {
    pub(crate) fn of_history(stats: &Stats) -> Self {
        Self(GOALS.map(|goal| (goal.is_reached)(stats).into()))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(count, more)| *count += more);
    }

    /// Prints the shares, and returns whether they are large enough.
    pub(crate) fn report(&self, histories: u64) -> bool {
        let mut is_enough = true;
        for (Goal { description, min_percent, .. }, count) in GOALS.iter().zip(self.0) {
            let percent = 100.0 * count as f64 / histories.max(1) as f64;
            println!("{percent:5.1} % of the histories {description}");

            if percent < *min_percent && histories >= MIN_HISTORIES {
                println!("        That is too few: at least {min_percent} % are required");
                is_enough = false;
            }
        }
        is_enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_search_fails_if_it_misses_any_goal() {
        assert!(Coverage([MIN_HISTORIES; GOALS.len()]).report(MIN_HISTORIES));

        for missed in 0..GOALS.len() {
            let counts = std::array::from_fn(|goal| if goal == missed { 1 } else { MIN_HISTORIES });
            assert!(!Coverage(counts).report(MIN_HISTORIES));
        }
    }
}
