//! The events of a history.

use quorlock_core::{Notification, ReplyEnvelope, Request, ServerIdentity};

use crate::clock::Time;
use crate::plan::DataLoss;

#[derive(Clone, Debug)]
pub(crate) enum SimEvent {
    /// A user calls.
    Op(usize),
    /// The timer of a process' core, which was set to `at`.
    Timer {
        process: usize,
        life: u32,
        at: Time,
    },
    /// The JavaScript thread of a process takes its notices.
    Collect {
        process: usize,
        life: u32,
    },
    /// The holder of a lock has done its work.
    Finish(usize),
    Extend(usize),
    Cancel(usize),
    Fault(usize),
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
    Answer {
        process: usize,
        node: usize,
        epoch: u32,
        answer: ReplyEnvelope,
    },
    /// A process notices that its connection is broken.
    Broken {
        process: usize,
        node: usize,
        epoch: u32,
    },
    Connect {
        process: usize,
        node: usize,
        life: u32,
    },
    Connected {
        process: usize,
        node: usize,
        epoch: u32,
        life: u32,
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
    Started {
        server: usize,
        forgets: DataLoss,
    },
    /// All faults end, but some servers may go away.
    Heal,
    /// These servers are back.
    RestoreServers,
}

impl SimEvent {
    /// The process that gets the event, and whether its JavaScript thread must run for that.
    pub(crate) fn process(&self) -> Option<(usize, bool)> {
        match self {
            Self::Collect { process, .. } => Some((*process, true)),
            Self::Timer { process, .. }
            | Self::Answer { process, .. }
            | Self::Broken { process, .. }
            | Self::Connect { process, .. }
            | Self::Connected { process, .. }
            | Self::CheckTimeout { process, .. }
            | Self::Notification { process, .. } => Some((*process, false)),
            _ => None,
        }
    }
}
