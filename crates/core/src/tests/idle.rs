//! A process without locks leaves the nodes alone.

use std::time::Duration;

use super::fixture::{Fixture, call, config, ms};
use crate::{Command, Config, Event, NodeStatus, ServerIdentity};

const SECOND: Duration = Duration::from_secs(1);

impl Fixture {
    fn connected_with_records() -> Self {
        let mut script = Self::unconnected(Config { tracks_membership: true, ..config(3) });
        for node in 0..3 {
            let run = Some(format!("{:08x}", node + 1).into());
            let identity = ServerIdentity { run_id: run, uptime: Some(100 * SECOND), ..ServerIdentity::default() };
            script.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        }
        script.settle();
        script
    }

    /// Lets so many seconds pass. Returns how many requests the first node got.
    fn requests_in(&mut self, seconds: u32) -> usize {
        let mut count = 0;
        for _ in 0..seconds {
            self.advance(SECOND);
            for request in self.take(0) {
                count += 1;
                self.execute(0, &request);
            }
            self.settle();
        }
        count
    }

    fn lock_once(&mut self) {
        let slot = self.grant(call("k", ms(5000)));
        self.step(Event::Release { slot });
        self.settle();
        self.drain();
    }
}

#[test]
fn a_process_without_locks_reports_its_nodes_every_ten_minutes() {
    let mut script = Fixture::connected_with_records();
    script.lock_once();
    script.requests_in(60);
    assert_eq!(script.requests_in(3000), 5);
}

#[test]
fn a_process_that_locks_now_and_then_reports_its_nodes_every_20_seconds() {
    let mut script = Fixture::connected_with_records();
    let reports: usize = (0..40)
        .map(|_| {
            script.lock_once();
            script.requests_in(15)
        })
        .sum();
    assert!((18..=40).contains(&reports), "{reports} reports in 600 s");
    let slot = script.grant(call("k", ms(50_000_000)));
    assert!(script.requests_in(600) >= 29, "while a lock is held");
    script.step(Event::Release { slot });
}

#[test]
fn the_first_lock_after_a_long_time_waits_for_the_records() {
    let mut script = Fixture::connected_with_records();
    script.lock_once();
    script.requests_in(120);
    script.acquire(call("k", ms(5000)));
    let commands = script.commands(0);
    assert!(matches!(commands[..], [Command::SyncMembership(_)]), "{commands:?}");
}
