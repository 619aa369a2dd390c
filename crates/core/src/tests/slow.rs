//! Nodes that are slow or silent, but not down: their votes count, and yet a call does not wait for them without need.

use std::collections::VecDeque;
use std::time::Duration;

use super::fixture::{Fixture, OTHER_LOCK, config, long_wait, ms};
use crate::queue::remote::queue_node;
use crate::{ChannelId, Command, Config, EngineInput, Instant, NodeStatus, ReplyEnvelope, ServerIdentity};

/// The delay of a node that never replies.
const FROZEN: u64 = 3_600_000;

/// A fixture whose nodes execute each request at once, but reply after a delay. Like a supervisor, it reports the nodes
/// that lag. It reports none as down, which shows what the engine does until then.
struct SlowNodes {
    fixture: Fixture,
    delays_ms: Vec<u64>,
    /// For each node, the replies on their way, and when their requests were sent.
    in_flight: Vec<VecDeque<(Instant, ReplyEnvelope)>>,
    is_lagging: Vec<bool>,
    /// The commands that each node has received.
    commands: Vec<Vec<Command>>,
}

impl SlowNodes {
    fn new(delays_ms: &[u64]) -> Self {
        let node_count = delays_ms.len();
        let mut fixture = Fixture::with_config(Config { node_timeout: ms(1000), ..config(node_count) });
        for node in 0..node_count {
            fixture.nodes[node].subscribe(ChannelId::new(1));
            fixture.step(EngineInput::Subscribed { node, channel: Some(ChannelId::new(1)) });
        }

        Self {
            fixture,
            delays_ms: delays_ms.to_vec(),
            in_flight: vec![VecDeque::new(); node_count],
            is_lagging: vec![false; node_count],
            commands: vec![Vec::new(); node_count],
        }
    }

    /// Lets time pass in steps of one millisecond. Client events go to the fixture's `event_log`.
    fn run_for(&mut self, span: Duration) {
        for _ in 0..span.as_millis() {
            (0..self.delays_ms.len()).for_each(|node| self.send_requests(node));
            self.fixture.advance(ms(1));
            (0..self.delays_ms.len()).for_each(|node| self.receive_replies(node));
            self.fixture.drain_events();
        }
    }

    fn send_requests(&mut self, node: usize) {
        let now = self.fixture.now;
        for request in self.fixture.take_requests(node) {
            self.in_flight[node].push_back((now, self.fixture.nodes[node].execute(now, &request)));
            self.commands[node].push(request.command);
        }
    }

    fn receive_replies(&mut self, node: usize) {
        let now = self.fixture.now;
        let delay = ms(self.delays_ms[node]);
        while let Some((_, envelope)) = self.in_flight[node].pop_front_if(|(sent_at, _)| now >= *sent_at + delay) {
            self.fixture.step(EngineInput::Reply { node, envelope });
        }

        let is_lagging = self.in_flight[node].front().is_some_and(|(sent_at, _)| now >= *sent_at + ms(250));
        if std::mem::replace(&mut self.is_lagging[node], is_lagging) != is_lagging {
            self.fixture.step(EngineInput::Lag { node, is_lagging });
        }
    }
}

mod remote_queue {
    use super::*;

    /// A call sleeps behind the holder of another process. Also returns the node with its queue.
    fn with_waiter(delays_ms: &[u64]) -> (SlowNodes, usize) {
        let mut nodes = SlowNodes::new(delays_ms);
        nodes.fixture.nodes.iter_mut().for_each(|node| node.set_forever("k", OTHER_LOCK));
        nodes.fixture.acquire(long_wait("k"));
        nodes.run_for(ms(1500));

        let host = queue_node(nodes.fixture.engine.context.nodes(), "k").expect("a node with the queue");
        (nodes, host)
    }

    impl SlowNodes {
        /// The nodes on which a waiter enqueues itself during this time.
        fn watch_enqueues(&mut self, span: Duration) -> Vec<usize> {
            self.commands.iter_mut().for_each(Vec::clear);
            self.run_for(span);

            let is_enqueue = |command: &Command| matches!(command, Command::Enqueue { .. });
            (0..self.commands.len()).filter(|node| self.commands[*node].iter().any(is_enqueue)).collect()
        }
    }

    #[test]
    fn a_waiter_leaves_the_queue_of_a_node_that_has_been_silent_for_250_ms_and_returns_when_it_has_caught_up() {
        let (mut nodes, host) = with_waiter(&[1, 1, 1]);
        nodes.delays_ms[host] = FROZEN;
        while nodes.in_flight[host].is_empty() {
            nodes.run_for(ms(1));
        }
        assert!(nodes.watch_enqueues(ms(249)).iter().all(|node| *node == host));
        assert!(matches!(nodes.watch_enqueues(ms(1))[..], [other] if other != host));

        nodes.delays_ms[host] = 1;
        nodes.run_for(ms(1));
        assert_eq!(nodes.watch_enqueues(ms(1000)), [host]);
    }

    #[test]
    fn a_new_connection_ends_the_lag() {
        let (mut nodes, host) = with_waiter(&[1, 1, 1]);
        nodes.fixture.step(EngineInput::Lag { node: host, is_lagging: true });

        let status = NodeStatus::Up(ServerIdentity::default());
        nodes.fixture.step(EngineInput::NodeStatusChanged { node: host, status });
        assert_eq!(queue_node(nodes.fixture.engine.context.nodes(), "k"), Some(host));
    }

    #[test]
    fn the_queue_stays_on_its_node_if_all_nodes_are_slow() {
        let (mut nodes, host) = with_waiter(&[600, 600, 600]);
        assert_eq!(nodes.watch_enqueues(ms(10_000)), [host]);
    }
}
