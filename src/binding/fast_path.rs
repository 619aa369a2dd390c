//! The calls that every lock makes.
//!
//! They are plain functions that take a client's id. As methods of `NativeClient`, unwrapping and borrowing the native
//! object behind `this` would cost more than the rest of the call.

use napi::Result;
use napi_derive::napi;
use quorlock_core::EngineInput;

use super::detail::to_ms;
use super::environment::find_client;
use super::key::KeyText;
use super::scoped_client::to_acquire_params;
use super::settings::RetryConfig;

/// Starts to acquire one key with the client's default retry settings, and returns the call's slot. `ttl` is in
/// milliseconds, and `flags` combines the bit flags of `lib/engine/completion.ts`.
#[napi]
pub fn acquire(client: u32, #[napi(ts_arg_type = "string")] key: KeyText, ttl: f64, flags: u32) -> Result<u32> {
    let client = find_client(client)?;
    Ok(client.acquire(to_acquire_params(client.prefixed_key(key.as_str()), ttl, flags, client.retry())))
}

/// Like `acquire`, but with retry settings for this call, in milliseconds.
#[napi]
pub fn acquire_with_retry(
    client: u32,
    #[napi(ts_arg_type = "string")] key: KeyText,
    ttl: f64,
    flags: u32,
    wait: f64,
    retry_delay: f64,
    retry_delay_max: f64,
) -> Result<u32> {
    let client = find_client(client)?;
    let retry = RetryConfig { wait, outage_wait: None, retry_count: None, retry_delay, retry_delay_max };
    Ok(client.acquire(to_acquire_params(client.prefixed_key(key.as_str()), ttl, flags, retry.into())))
}

/// Releases the lock in this slot.
#[napi]
pub fn release(client: u32, slot: u32) -> Result<()> {
    find_client(client)?.send_event(EngineInput::Release { slot });
    Ok(())
}

/// Like `release`, unless the lock was acquired with the flag `HOLD_FOR_TTL`. Such a lock is kept until its ttl has passed
/// since the grant.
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
