//! The events of a history.

use quorlock_core::{Notification, ReplyEnvelope, Request, ServerIdentity};

use crate::clock::Time;
use crate::plan::DataLoss;

#[derive(Clone, Debug)]
pub(crate) enum SimEvent {
    /// A user calls.
    StartCall(usize),
    /// The timer of a process' core, which was set to `at`.
    Timer {
        process: usize,
        incarnation: u32,
        at: Time,
    },
    /// The JavaScript thread of a process takes its notices.
    DrainEvents {
        process: usize,
        incarnation: u32,
    },
    /// The holder of a lock has done its work.
    FinishCall(usize),
    ExtendCall(usize),
    CancelCall(usize),
    StartFault(usize),
    /// A fault ends.
    EndFault(usize),
    Request {
        process: usize,
        node: usize,
        epoch: u32,
        run: u32,
        sent: Time,
        request: Request,
    },
    /// A request arrives, but nobody will get the reply.
    OrphanRequest {
        node: usize,
        run: u32,
        request: Request,
    },
    Reply {
        process: usize,
        node: usize,
        epoch: u32,
        answer: ReplyEnvelope,
    },
    /// A process notices that its connection is broken.
    Disconnected {
        process: usize,
        node: usize,
        epoch: u32,
    },
    Connect {
        process: usize,
        node: usize,
        incarnation: u32,
    },
    Connected {
        process: usize,
        node: usize,
        epoch: u32,
        incarnation: u32,
        identity: ServerIdentity,
    },
    /// A process checks whether a node has stopped answering.
    CheckTimeout {
        process: usize,
        node: usize,
        epoch: u32,
    },
    Notification {
        process: usize,
        node: usize,
        epoch: u32,
        called: Notification,
    },
    StartServer {
        server: usize,
        data_loss: DataLoss,
    },
    /// All faults end, but some servers may go away.
    Heal,
    /// These servers are back.
    RestoreServers,
}

impl SimEvent {
    /// The process that gets the event, and whether its JavaScript thread must run for that.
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
