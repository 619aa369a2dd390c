//! Starts the tasks of an engine on the I/O thread.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorlock_core::{Event, NodeStatus, ServerIdentity};
use quorlock_redis::Options;
use tokio::runtime::Handle;

use crate::backend::NodeSettings;
use crate::memory::MemorySubscription;
use crate::panics::catch_task_panic;
use crate::registry::EngineKey;
use crate::shared_engine::{SharedEngine, ThreadKind};
use crate::{supervisor, timer};

/// Starts the engine's tasks, which connect to the nodes. The first client must have joined before, to get their
/// reports. `key_prefix` is that client's.
pub(super) fn start(engine: &Arc<SharedEngine>, key: &EngineKey, key_prefix: &str, handle: &Handle) {
    let (connect_timeout, node_timeout) = (key.config.connect_timeout, key.config.node_timeout);
    let mut tasks = engine.tasks();
    tasks.push(handle.spawn(catch_task_panic(engine.clone(), timer::run(engine.clone()))).abort_handle());
    for (node, settings) in key.nodes.iter().cloned().enumerate() {
        match settings {
            NodeSettings::Memory { .. } => {
                // Memory never restarts, so it needs no quarantine.
                let identity = ServerIdentity { uptime: Some(Duration::MAX), ..ServerIdentity::default() };
                engine.step(Event::NodeStatusChanged { node, status: NodeStatus::Up(identity) });
                let Some(listener) = engine.nodes.listen_to_memory(node) else { continue };
                let task = pass_calls_on(engine.clone(), node, listener);
                tasks.push(handle.spawn(catch_task_panic(engine.clone(), task)).abort_handle());
            }
            NodeSettings::Redis { options, credentials } => {
                let task = supervisor::Supervisor {
                    engine: engine.clone(),
                    node,
                    options: Options { key_prefix: key_prefix.to_owned(), ..options },
                    credentials,
                    connect_timeout,
                    node_timeout,
                    cached_credentials: Mutex::default(),
                };
                tasks.push(handle.spawn(catch_task_panic(engine.clone(), task.run())).abort_handle());
            }
        }
    }
}

/// Passes the calls of a node in memory on to the core. Servers call on the connection for requests.
async fn pass_calls_on(engine: Arc<SharedEngine>, node: usize, mut listener: MemorySubscription) {
    engine.step(Event::Subscribed { node, channel: Some(listener.name) });
    while let Some(called) = listener.next().await {
        engine.step(Event::Notified { node, notification: called });
        engine.flush(ThreadKind::IoThread);
        engine.wake_clients();
    }
}
