//! The calls that every lock makes.
//!
//! They are plain functions that take a client's id. As methods of `NativeClient`, unwrapping and borrowing the native
//! object behind `this` would cost more than the rest of the call.

use napi::Result;
use napi_derive::napi;
use quorlock_core::{EngineInput, RetryPolicy};

use super::detail::to_ms;
use super::environment::find_client;
use super::key::KeyText;
use super::settings::duration_from_ms;

/// Starts to acquire one key, and returns the call's slot. `flags` combines values of `AcquireFlag`. Without a `wait`,
/// the call has the client's retry policy, and with one, only its delays. Durations are in milliseconds.
#[napi]
pub fn acquire(
    client: u32,
    #[napi(ts_arg_type = "string")] key: KeyText,
    ttl: f64,
    flags: u32,
    wait: Option<f64>,
) -> Result<u32> {
    let client = find_client(client)?;
    let default = client.retry();
    let retry = wait.map_or(default, |wait| RetryPolicy::new(duration_from_ms(wait), default.delay, default.delay_max));
    Ok(client.acquire(client.to_acquire_params(client.prefixed_key(key.as_str()), ttl, flags, retry)))
}

/// Releases the lock in this slot.
#[napi]
pub fn release(client: u32, slot: u32) -> Result<()> {
    find_client(client)?.send_event(EngineInput::Release { slot });
    Ok(())
}

/// Like `release`, unless the lock was acquired with the flag `HoldForTtl`. Such a lock is kept until its ttl has
/// passed since the grant.
#[napi]
pub fn hold_for_ttl(client: u32, slot: u32) -> Result<()> {
    find_client(client)?.send_event(EngineInput::HoldForTtl { slot });
    Ok(())
}

/// The remaining validity of the lock in this slot, in milliseconds.
#[napi]
pub fn remaining(client: u32, slot: u32) -> Result<f64> {
    Ok(to_ms(find_client(client)?.remaining(slot)))
}

/// Expires overdue locks now, instead of waiting for the I/O thread to do so. Take the records afterwards.
#[napi]
pub fn tick(client: u32) -> Result<()> {
    find_client(client)?.tick();
    Ok(())
}

/// Sends the requests that were queued since the last flush. Returns true if records are ready, which the caller must
/// then take, because it will not be woken for them.
#[napi]
pub fn flush(client: u32) -> Result<bool> {
    Ok(find_client(client)?.flush())
}
