//! The events that the simulation schedules.
//!
//! A scheduled event is never removed from the queue. Instead, it carries counters by which its handler recognizes that
//! it has become stale:
//!
//! - `incarnation` counts the restarts of a process.
//! - `epoch` counts the closed connections between a process and a node.
//! - `run` counts the restarts and promotions of a server.

use quorlock_core::{Notification, ReplyEnvelope, Request, ServerIdentity};

use crate::clock::Time;
use crate::plan::DataLoss;

/// Something that happens at one point in virtual time. Calls and faults are identified by their index.
#[derive(Clone, Debug)]
pub(crate) enum SimEvent {
    /// The application starts to acquire a lock.
    StartCall(usize),
    /// The holder has finished its work.
    FinishCall(usize),
    /// The holder extends its lock.
    ExtendCall(usize),
    /// The application cancels a call, if that call is still waiting.
    CancelCall(usize),
    /// The engine's timer fires. It was set for `at`, and may be late.
    Timer { process: usize, incarnation: u32, at: Time },
    /// The JavaScript thread handles the events that the engine has emitted.
    DrainEvents { process: usize, incarnation: u32 },
    /// A fault of the plan begins.
    StartFault(usize),
    /// A fault of the plan ends.
    EndFault(usize),
    /// A request arrives at a server.
    Request { process: usize, node: usize, epoch: u32, run: u32, sent: Time, request: Request },
    /// A request arrives whose reply nobody will receive, because it is a duplicate or its connection has closed.
    OrphanRequest { node: usize, run: u32, request: Request },
    /// A reply arrives at a process.
    Reply { process: usize, node: usize, epoch: u32, envelope: ReplyEnvelope },
    /// A pub/sub notification arrives at a process.
    Notification { process: usize, node: usize, epoch: u32, notification: Notification },
    /// A process tries to connect to a node.
    Connect { process: usize, node: usize, incarnation: u32 },
    /// The handshake of a new connection completes.
    Connected { process: usize, node: usize, epoch: u32, incarnation: u32, identity: ServerIdentity },
    /// A process notices that its connection has closed.
    Disconnected { process: usize, node: usize, epoch: u32 },
    /// A process checks whether its oldest request to a node has timed out.
    CheckTimeout { process: usize, node: usize, epoch: u32 },
    /// A killed server starts again.
    StartServer { server: usize, data_loss: DataLoss },
    /// All faults end, and the plan's minority outage begins if it has one.
    Heal,
    /// The minority outage ends.
    RestoreServers,
}

impl SimEvent {
    /// Returns the process that receives the event, and whether its JavaScript thread handles it. The events of calls
    /// do not name their process, so [`Simulation::dispatch`](crate::simulation::Simulation::dispatch) looks it up.
    pub(crate) fn recipient(&self) -> Option<(usize, bool)> {
        match self {
            Self::DrainEvents { process, .. } => Some((*process, true)),
            Self::Timer { process, .. }
            | Self::Reply { process, .. }
            | Self::Disconnected { process, .. }
            | Self::Connect { process, .. }
            | Self::Connected { process, .. }
            | Self::CheckTimeout { process, .. }
            | Self::Notification { process, .. } => Some((*process, false)),
            _ => None,
        }
    }
}
