//! How often a process syncs its membership record. A process without locks causes almost no traffic.

use core::assert_matches;
use std::time::Duration;

use super::fixture::{Fixture, config, ms, params};
use crate::{ClientEventKind, Command, Config, EngineInput, NodeErrorKind, NodeStatus, ServerIdentity};

const SECOND: Duration = Duration::from_secs(1);

impl Fixture {
    fn with_membership() -> Self {
        let mut fixture = Self::unconnected(Config { tracks_membership: true, ..config(3) });
        for node in 0..3 {
            let run_id = Some(format!("{:08x}", node + 1).into());
            let identity = ServerIdentity { run_id, uptime: Some(100 * SECOND), ..ServerIdentity::default() };
            fixture.step(EngineInput::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
        }
        fixture.settle();
        fixture
    }

    /// Runs for this many seconds, and returns how many requests node 0 received.
    fn count_requests_for(&mut self, seconds: u32) -> usize {
        let mut count = 0;
        for _ in 0..seconds {
            self.advance(SECOND);
            for request in self.take_requests(0) {
                count += 1;
                self.execute(0, &request);
            }
            self.settle();
        }
        count
    }

    fn lock_once(&mut self) {
        let slot = self.hold_lock(params("k", ms(5000)));
        self.step(EngineInput::Release { slot });
        self.settle();
        self.drain_events();
    }
}

#[test]
fn an_idle_process_syncs_its_membership_every_ten_minutes() {
    let mut fixture = Fixture::with_membership();
    fixture.lock_once();
    fixture.count_requests_for(60);
    assert_eq!(fixture.count_requests_for(3000), 5);
}

#[test]
fn a_process_that_uses_locks_syncs_its_membership_every_20_seconds() {
    let mut fixture = Fixture::with_membership();

    let syncs: usize = (0..40)
        .map(|_| {
            fixture.lock_once();
            fixture.count_requests_for(15)
        })
        .sum();
    assert!((18..=40).contains(&syncs), "{syncs} syncs in 600 s");

    let slot = fixture.hold_lock(params("k", ms(50_000_000)));
    assert!(fixture.count_requests_for(600) >= 29, "a held lock also counts as use");

    fixture.step(EngineInput::Release { slot });
}

#[test]
fn the_first_acquire_after_a_long_idle_period_waits_for_a_membership_sync() {
    let mut fixture = Fixture::with_membership();
    fixture.lock_once();
    fixture.count_requests_for(120);

    fixture.acquire(params("k", ms(5000)));
    (0..3).for_each(|node| fixture.deliver(node));
    assert_eq!(fixture.count_nodes_with("k"), 0);

    let commands = fixture.take_commands(0);
    assert_matches!(commands[..], [Command::SyncMembership(_)]);
}

#[test]
fn a_thawed_process_does_not_record_a_server_that_has_restarted_meanwhile() {
    let mut fixture = Fixture::with_membership();
    fixture.lock_once();

    fixture.now = fixture.now + 30 * SECOND;
    let slot = fixture.acquire(params("k", ms(5000)));
    (1..3).for_each(|node| fixture.deliver(node));
    fixture.report_down(0);
    fixture.fail_requests(0, NodeErrorKind::Timeout);

    let identity = ServerIdentity { run_id: Some("0000000a".into()), uptime: Some(29 * SECOND), ..Default::default() };
    fixture.step(EngineInput::NodeStatusChanged { node: 0, status: NodeStatus::Up(identity) });
    assert_eq!(fixture.run_until_event(slot, SECOND), ClientEventKind::Granted);
    assert!(!fixture.engine.has_membership_conflict());
}

mod lagging_node {
    use super::*;
    use crate::SlotIndex;

    /// A call arrives after a long idle period. These nodes reply to whatever they get, and node 0 then lags.
    fn call_after_idle_period(replying: &[usize]) -> (Fixture, SlotIndex) {
        let mut fixture = Fixture::with_membership();
        fixture.lock_once();
        fixture.count_requests_for(120);

        let slot = fixture.acquire(params("k", ms(5000)));
        replying.iter().for_each(|node| fixture.deliver(*node));
        fixture.step(EngineInput::Lag { node: 0, is_lagging: true });
        replying.iter().cycle().take(3 * replying.len()).for_each(|node| fixture.deliver(*node));
        (fixture, slot)
    }

    fn is_up(fixture: &Fixture) -> bool {
        fixture.engine.context.nodes().error(0).is_none()
    }

    #[test]
    fn a_call_does_not_wait_for_it_beside_a_quorum_and_it_votes_again_once_it_has_caught_up() {
        let (mut fixture, slot) = call_after_idle_period(&[1, 2]);
        assert_eq!(fixture.drain_events().last(), Some(&(slot, ClientEventKind::Granted)));
        assert!(!is_up(&fixture));

        fixture.deliver(0);
        fixture.step(EngineInput::Lag { node: 0, is_lagging: false });
        assert!(is_up(&fixture));
    }

    #[test]
    fn it_stays_up_if_the_quorum_may_need_it() {
        assert!(is_up(&call_after_idle_period(&[1]).0));
    }

    #[test]
    fn it_stays_up_if_the_process_has_not_been_idle() {
        let mut fixture = Fixture::with_membership();
        fixture.lock_once();
        fixture.step(EngineInput::Lag { node: 0, is_lagging: true });
        assert!(is_up(&fixture));
    }
}
