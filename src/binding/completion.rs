//! Encodes a completion as a record of 32-bit words, which JavaScript reads without any allocation.
//!
//! The enums of this file reach `lib/` through the generated `binding.d.ts`, from which the compiler inlines their
//! values.

use napi_derive::napi;
use quorlock_core::{AcquireFailure, ClientEventKind, LossReason, ReleaseResult};

use quorlock_client::{Completion, CompletionKind};

/// The offsets of a record's fields, in words.
#[napi]
pub enum Field {
    Client = 0,
    Slot = 1,
    /// A `RecordKind`.
    Kind = 2,
    /// The attempts of a grant, a `ReleaseCode` or a `LossCode`.
    Code = 3,
    /// Four words, the most significant first.
    Id = 4,
    Ttl = 8,
    /// Two words, the least significant first. They are 0 without fencing.
    Token = 9,
    /// Which permit of a semaphore was granted, counted from 0.
    Permit = 11,
    /// Where the next record begins.
    End = 12,
}

pub(super) const WORDS: usize = Field::End as usize;

/// What a record reports.
#[napi]
pub enum RecordKind {
    Granted,
    Contended,
    Unavailable,
    TimedOut,
    Undecided,
    Cancelled,
    Extended,
    ExtendFailed,
    Released,
    /// Too few nodes have confirmed a transfer.
    Unconfirmed,
    Lost,
    Connected,
    ConnectFailed,
    Inspected,
    /// `takeReport` has something to return.
    Reports,
}

/// How a release has ended.
#[napi]
pub enum ReleaseCode {
    Released,
    Expired,
    Unknown,
    HeldForTtl,
    Transferred,
}

/// Why a lock was lost.
#[napi]
pub enum LossCode {
    Expired,
    Gone,
    MaxHold,
    Stalled,
    Revoked,
}

/// Overwrites `record` with a completion of the given client.
pub(super) fn encode_completion(record: &mut [i32; WORDS], client_id: u32, completion: &Completion) {
    *record = [0; WORDS];
    record[Field::Client as usize] = client_id.cast_signed();
    record[Field::Slot as usize] = completion.slot.cast_signed();

    let (kind, code) = match &completion.kind {
        CompletionKind::Granted(grant) => {
            for (word, bytes) in record[Field::Id as usize..].iter_mut().zip(grant.id.as_bytes().as_chunks().0) {
                *word = i32::from_be_bytes(*bytes);
            }
            record[Field::Ttl as usize] = grant.ttl_ms.cast_signed();
            record[Field::Token as usize] = (grant.token as u32).cast_signed();
            record[Field::Token as usize + 1] = ((grant.token >> 32) as u32).cast_signed();
            record[Field::Permit as usize] = grant.permit as i32;
            (RecordKind::Granted, grant.rounds.cast_signed())
        }
        CompletionKind::Event(ClientEventKind::Extended { ttl_ms }) => {
            record[Field::Ttl as usize] = ttl_ms.cast_signed();
            (RecordKind::Extended, 0)
        }
        CompletionKind::Event(kind) => encode_kind(*kind),
        CompletionKind::Reports => (RecordKind::Reports, 0),
    };
    record[Field::Kind as usize] = kind as i32;
    record[Field::Code as usize] = code;
}

/// Returns the values of [`Field::Kind`] and [`Field::Code`] for an event.
fn encode_kind(kind: ClientEventKind) -> (RecordKind, i32) {
    let released = |code: ReleaseCode| (RecordKind::Released, code as i32);
    let lost = |code: LossCode| (RecordKind::Lost, code as i32);

    match kind {
        ClientEventKind::Granted => (RecordKind::Granted, 0),
        ClientEventKind::Failed(AcquireFailure::Contended) => (RecordKind::Contended, 0),
        ClientEventKind::Failed(AcquireFailure::Unavailable) => (RecordKind::Unavailable, 0),
        ClientEventKind::Failed(AcquireFailure::TimedOut) => (RecordKind::TimedOut, 0),
        ClientEventKind::Failed(AcquireFailure::Undecided) => (RecordKind::Undecided, 0),
        ClientEventKind::Cancelled => (RecordKind::Cancelled, 0),
        ClientEventKind::Extended { .. } => (RecordKind::Extended, 0),
        ClientEventKind::ExtendFailed => (RecordKind::ExtendFailed, 0),
        ClientEventKind::Released(ReleaseResult::Valid) => released(ReleaseCode::Released),
        ClientEventKind::Released(ReleaseResult::Expired) => released(ReleaseCode::Expired),
        ClientEventKind::Released(ReleaseResult::Unknown) => released(ReleaseCode::Unknown),
        ClientEventKind::Released(ReleaseResult::HeldForTtl) => released(ReleaseCode::HeldForTtl),
        ClientEventKind::Released(ReleaseResult::Transferred) => released(ReleaseCode::Transferred),
        ClientEventKind::Released(ReleaseResult::Unconfirmed) => (RecordKind::Unconfirmed, 0),
        ClientEventKind::Lost(LossReason::Expired) => lost(LossCode::Expired),
        ClientEventKind::Lost(LossReason::QuorumLost) => lost(LossCode::Gone),
        ClientEventKind::Lost(LossReason::MaxHold) => lost(LossCode::MaxHold),
        ClientEventKind::Lost(LossReason::Stalled) => lost(LossCode::Stalled),
        ClientEventKind::Lost(LossReason::Revoked) => lost(LossCode::Revoked),
        ClientEventKind::Connected => (RecordKind::Connected, 0),
        ClientEventKind::ConnectFailed => (RecordKind::ConnectFailed, 0),
        ClientEventKind::Inspected => (RecordKind::Inspected, 0),
    }
}
