//! Encodes a completion as a record of 32-bit words, which JavaScript reads without any allocation.
//!
//! `lib/engine/completion.ts` defines the offsets of the fields and the kinds. The codes of releases and losses are
//! indices into `RELEASE_OUTCOMES` in `lib/engine/native-lease.ts` and `LOST_REASONS` in `lib/errors/lost-reasons.ts`,
//! and must match their order.

#![forbid(unsafe_code)]

use quorlock_core::{AcquireFailure, ClientEventKind, LossReason, ReleaseResult};

use super::table::*;
use quorlock_client::{Completion, CompletionKind};

/// Overwrites `record` with a completion of the given client.
pub(super) fn encode_completion(record: &mut [i32; WORDS], client_id: u32, completion: &Completion) {
    *record = [0; WORDS];
    record[CLIENT] = client_id.cast_signed();
    record[SLOT] = completion.slot.cast_signed();

    let (kind, code) = match &completion.kind {
        CompletionKind::Granted(grant) => {
            for (word, bytes) in record[ID..].iter_mut().zip(grant.id.as_bytes().as_chunks().0) {
                *word = i32::from_be_bytes(*bytes);
            }
            record[TTL] = grant.ttl_ms.cast_signed();
            record[TOKEN] = (grant.token as u32).cast_signed();
            record[TOKEN + 1] = ((grant.token >> 32) as u32).cast_signed();
            record[PERMIT] = grant.permit as i32;
            (GRANTED, grant.rounds.cast_signed())
        }
        CompletionKind::Event(ClientEventKind::Extended { ttl_ms }) => {
            record[TTL] = ttl_ms.cast_signed();
            (EXTENDED, 0)
        }
        CompletionKind::Event(kind) => encode_kind(*kind),
        CompletionKind::Reports => (REPORTS, 0),
    };
    record[KIND] = kind as i32;
    record[CODE] = code;
}

/// Returns the values of the fields `KIND` and `CODE` for an event.
fn encode_kind(kind: ClientEventKind) -> (usize, i32) {
    match kind {
        ClientEventKind::Granted => (GRANTED, 0),
        ClientEventKind::Failed(AcquireFailure::Contended) => (CONTENDED, 0),
        ClientEventKind::Failed(AcquireFailure::Unavailable) => (UNAVAILABLE, 0),
        ClientEventKind::Failed(AcquireFailure::TimedOut) => (TIMED_OUT, 0),
        ClientEventKind::Failed(AcquireFailure::Undecided) => (UNDECIDED, 0),
        ClientEventKind::Cancelled => (CANCELLED, 0),
        ClientEventKind::Extended { .. } => (EXTENDED, 0),
        ClientEventKind::ExtendFailed => (EXTEND_FAILED, 0),
        ClientEventKind::Released(ReleaseResult::Valid) => (RELEASED, 0),
        ClientEventKind::Released(ReleaseResult::Expired) => (RELEASED, 1),
        ClientEventKind::Released(ReleaseResult::Unknown) => (RELEASED, UNKNOWN as i32),
        ClientEventKind::Released(ReleaseResult::HeldForTtl) => (RELEASED, 3),
        ClientEventKind::Released(ReleaseResult::Transferred) => (RELEASED, 4),
        ClientEventKind::Released(ReleaseResult::Unconfirmed) => (UNCONFIRMED, 0),
        ClientEventKind::Lost(LossReason::Expired) => (LOST, 0),
        ClientEventKind::Lost(LossReason::QuorumLost) => (LOST, 1),
        ClientEventKind::Lost(LossReason::MaxHold) => (LOST, 2),
        ClientEventKind::Lost(LossReason::Stalled) => (LOST, 3),
        ClientEventKind::Lost(LossReason::Revoked) => (LOST, 4),
        ClientEventKind::Connected => (CONNECTED, 0),
        ClientEventKind::ConnectFailed => (CONNECT_FAILED, 0),
        ClientEventKind::Inspected => (INSPECTED, 0),
    }
}
