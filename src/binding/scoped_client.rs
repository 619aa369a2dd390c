//! A [`Client`] together with the settings that belong to one `Redlock` instance, and not to its shared engine.

#![forbid(unsafe_code)]

use std::ops::Deref;
use std::rc::Rc;

use quorlock_core::{AcquireParams, EngineInput, Keys, LockMode, RetryPolicy};

use super::settings::{AcquireFlag, duration_from_ms};
use quorlock_client::Client;

/// A client with its key prefix and its default retry policy.
pub(super) struct ScopedClient {
    client: Client,
    prefix: String,
    retry: RetryPolicy,
}

impl Deref for ScopedClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl ScopedClient {
    pub(super) fn new(client: Client, prefix: String, retry: RetryPolicy) -> Rc<Self> {
        Rc::new(Self { client, prefix, retry })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(super) fn retry(&self) -> RetryPolicy {
        self.retry
    }

    /// Prepends the client's prefix to a key.
    pub(super) fn prefixed_key(&self, key: &str) -> Keys {
        if self.prefix.is_empty() { Keys::one(key) } else { Keys::one(&[self.prefix.as_str(), key].concat()) }
    }

    /// Submits an acquire, and returns its slot. The next flush sends the requests.
    pub(super) fn acquire(&self, params: AcquireParams) -> u32 {
        self.client.submit(|slot| EngineInput::Acquire { slot, params })
    }
}

/// The arguments that every acquire has. `flags` combines values of `AcquireFlag`.
pub(super) fn to_acquire_params(keys: Keys, ttl_ms: f64, flags: u32, retry: RetryPolicy) -> AcquireParams {
    let has_flag = |flag: AcquireFlag| flags & flag as u32 != 0;
    let retry = if has_flag(AcquireFlag::NoWait) { RetryPolicy::NO_WAIT } else { retry };

    AcquireParams {
        hold_for_ttl: has_flag(AcquireFlag::HoldForTtl),
        mode: if has_flag(AcquireFlag::Shared) { LockMode::Shared } else { LockMode::Exclusive },
        ..AcquireParams::new(keys, duration_from_ms(ttl_ms), has_flag(AcquireFlag::Renew), retry)
    }
}
