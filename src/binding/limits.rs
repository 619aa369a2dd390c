//! The limits and tolerances that `lib/` needs too, to check arguments and to judge nodes as the engine would.

use napi_derive::napi;

/// The most UTF-8 bytes in a key, and in a key prefix.
#[napi]
pub const MAX_KEY_BYTES: u32 = quorlock_core::MAX_KEY_BYTES as u32;

/// The most keys in one call.
#[napi]
pub const MAX_KEYS: u32 = quorlock_core::MAX_KEYS as u32;

/// The most nodes of one instance.
#[napi]
pub const MAX_NODES: u32 = quorlock_core::MAX_NODES as u32;

/// The most permits of a semaphore.
#[napi]
pub const MAX_PERMITS: u32 = quorlock_core::MAX_PERMITS as u32;

/// Servers whose uptimes differ by no more than this are taken for a cold start.
#[napi]
pub const COLD_START_WINDOW_MS: u32 = quorlock_core::COLD_START_WINDOW.as_millis() as u32;

/// Clocks that differ by no more than this count as equal.
#[napi]
pub const CLOCK_TOLERANCE_MS: u32 = (quorlock_client::CLOCK_TOLERANCE_US / 1000) as u32;

/// A try-lock that knows of no holder keeps trying for at least this long.
#[napi]
pub const MIN_OVERTIME_MS: u32 = quorlock_core::Overtime::MIN_DURATION.as_millis() as u32;
