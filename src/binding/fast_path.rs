//! The calls that every lock makes. They are plain functions that take the client's id: as methods, finding and
//! borrowing the native object behind `this` would cost more than the rest of the call.

use napi::Result;
use napi_derive::napi;
use quorlock_core::Event;

use super::detail::ms;
use super::environment::client_of;
use super::key::KeyText;
use super::settings::RetryConfig;

/// Asks for one key with the client's own retry settings. Returns the slot of the call.
#[napi]
pub fn acquire(client: u32, #[napi(ts_arg_type = "string")] key: KeyText, ttl: f64, flags: u32) -> Result<u32> {
    let client = client_of(client)?;
    Ok(client.acquire(client.key(key.as_str()), ttl, flags, client.retry(), None))
}

/// As `acquire`, with the retry settings of this call, in milliseconds.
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
    let client = client_of(client)?;
    let retry = RetryConfig { wait, outage_wait: None, retry_count: None, retry_delay, retry_delay_max };
    Ok(client.acquire(client.key(key.as_str()), ttl, flags, retry.into(), None))
}

#[napi]
pub fn release(client: u32, slot: u32) -> Result<()> {
    client_of(client)?.send_event(Event::Release { slot });
    Ok(())
}

/// As `release`. But if the call asked for that, no other call gets the lock before its ttl has passed since the grant.
#[napi]
pub fn finish(client: u32, slot: u32) -> Result<()> {
    client_of(client)?.send_event(Event::Finish { slot });
    Ok(())
}

/// How long the lock in this slot is still valid, in milliseconds.
#[napi]
pub fn remaining(client: u32, slot: u32) -> Result<f64> {
    Ok(ms(client_of(client)?.remaining(slot)))
}

/// Ends the locks whose time is over. The I/O thread does so, too, but perhaps later.
#[napi]
pub fn tick(client: u32) -> Result<()> {
    client_of(client)?.expire();
    Ok(())
}

/// Sends the requests that are queued since the last flush. Returns true if records wait to be taken.
#[napi]
pub fn flush(client: u32) -> Result<bool> {
    Ok(client_of(client)?.flush())
}
