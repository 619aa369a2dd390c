//! What has become of the one ticket of a history, as an observer of all processes sees it.

use crate::rules::{NOBODY_IN_BETWEEN, REDEEMED_ONCE};

/// A ticket is `overtaken` once a call without it has been granted the key. That alone breaks no rule, because a ticket
/// may expire or be lost. But such a ticket must not be redeemed any more.
#[derive(Clone, Copy, Hash, PartialEq, Eq)]
pub(crate) enum TicketState {
    /// No transfer has begun.
    Unused,
    /// The sender waits for the result of its transfer.
    Pending {
        is_overtaken: bool,
    },
    /// The transfer has failed, so no receiver ever gets the ticket.
    Withdrawn,
    /// The transfer has succeeded, and every receiver has a copy of the ticket.
    Issued {
        is_overtaken: bool,
    },
    Redeemed,
}

impl TicketState {
    /// Whether the receivers have the ticket, even if it is no longer good.
    pub(crate) fn is_issued(self) -> bool {
        matches!(self, Self::Issued { .. } | Self::Redeemed)
    }

    /// Whether the servers have a reason to keep the ticket.
    pub(crate) fn is_in_transit(self) -> bool {
        matches!(self, Self::Pending { .. } | Self::Issued { .. })
    }

    pub(crate) fn on_transfer_ended(&mut self, has_succeeded: bool) {
        *self = match *self {
            Self::Pending { is_overtaken } if has_succeeded => Self::Issued { is_overtaken },
            _ => Self::Withdrawn,
        };
    }

    pub(crate) fn on_granted_to_stranger(&mut self) {
        if let Self::Pending { is_overtaken } | Self::Issued { is_overtaken } = self {
            *is_overtaken = true;
        }
    }

    /// Returns the rule that this redemption violates, if any.
    pub(crate) fn redeem(&mut self) -> Option<&'static str> {
        match std::mem::replace(self, Self::Redeemed) {
            Self::Issued { is_overtaken } => is_overtaken.then_some(NOBODY_IN_BETWEEN),
            _ => Some(REDEEMED_ONCE),
        }
    }
}
