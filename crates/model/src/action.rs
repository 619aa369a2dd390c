//! The transitions of the model. [`World`](crate::world::World) decides which are enabled, and applies them.

/// One transition.
#[derive(Clone, Copy)]
pub(crate) struct Action {
    pub(crate) kind: ActionKind,
    /// The index of the link, server or process that the action affects, depending on its kind.
    pub(crate) target: usize,
}

impl Action {
    pub(crate) const ADVANCE_TIME: Self = Self { kind: ActionKind::AdvanceTime, target: 0 };
}

/// The kinds up to [`Self::Extend`] have a [`Budget`]. They must stay first, and in the order of the first parameters
/// of a [scope](crate::scope).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActionKind {
    /// A link holds back its next request, and all requests behind it, until [`Self::EndDelay`].
    DelayRequests,
    /// A link holds back its replies and its changes of connection, until [`Self::EndDelay`].
    DelayReplies,
    /// The connection of a link closes, and the process reconnects at once.
    ResetConnection,
    /// The connection of a link closes, and the process considers the node down until [`Self::EndDelay`].
    Partition,
    /// A server restarts without its data.
    RestartServer,
    /// A process dies, and is not replaced.
    Crash,
    /// A process is suspended until [`Self::Resume`].
    Pause,
    /// A process extends its newest lock.
    Extend,

    /// A process that starts late begins to run.
    StartProcess,
    /// A process makes its next call.
    Acquire,
    /// A process releases its oldest lock.
    Release,
    /// A process exchanges its oldest lock for the ticket.
    Transfer,
    /// A suspended process continues.
    Resume,
    /// The timer of a process fires.
    Tick,
    /// The server executes the next request on a link.
    DeliverRequest,
    /// The process receives the next reply on a link, or learns that the connection has closed or opened.
    DeliverInbound,
    /// A link stops holding back messages, and the orphaned requests of its earlier connections arrive.
    EndDelay,
    /// Time advances to the next instant at which something changes. This action has no target.
    AdvanceTime,
}

impl ActionKind {
    pub(crate) fn has_budget(self) -> bool {
        (self as usize) < BUDGETED_ACTIONS
    }
}

pub(crate) const BUDGETED_ACTIONS: usize = ActionKind::Extend as usize + 1;

/// How often each budgeted kind of action may occur, indexed by [`ActionKind`].
pub(crate) type Budget = [u8; BUDGETED_ACTIONS];
