//! A [`Client`] together with the settings that belong to one `Redlock` instance, and not to its shared engine.

#![forbid(unsafe_code)]

use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use quorlock_core::{AcquireParams, CallKind, EngineInput, Keys, LockMode, Overtime, RetryPolicy};

use super::settings::{AcquireFlag, ClientConfig, duration_from_ms};
use quorlock_client::Client;

/// The key prefix of an instance, and the defaults of its calls.
pub(super) struct Scope {
    prefix: String,
    retry: RetryPolicy,
    try_period: Duration,
}

impl Scope {
    pub(super) fn new(config: &ClientConfig) -> Self {
        let try_period = duration_from_ms(config.try_period).max(Overtime::MIN_DURATION);
        Self { prefix: config.key_prefix.clone(), retry: config.retry.into(), try_period }
    }
}

pub(super) struct ScopedClient {
    client: Client,
    scope: Scope,
}

impl Deref for ScopedClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl ScopedClient {
    pub(super) fn new(client: Client, scope: Scope) -> Rc<Self> {
        Rc::new(Self { client, scope })
    }

    pub(super) fn prefix(&self) -> &str {
        &self.scope.prefix
    }

    pub(super) fn retry(&self) -> RetryPolicy {
        self.scope.retry
    }

    /// Prepends the client's prefix to a key.
    pub(super) fn prefixed_key(&self, key: &str) -> Keys {
        if self.prefix().is_empty() { Keys::one(key) } else { Keys::one(&[self.prefix(), key].concat()) }
    }

    /// Submits an acquire, and returns its slot. The next flush sends the requests.
    pub(super) fn acquire(&self, params: AcquireParams) -> u32 {
        self.client.submit(|slot| EngineInput::Acquire { slot, params })
    }

    /// The arguments that every acquire has. `flags` combines values of `AcquireFlag`.
    pub(super) fn to_acquire_params(&self, keys: Keys, ttl_ms: f64, flags: u32, retry: RetryPolicy) -> AcquireParams {
        let has_flag = |flag: AcquireFlag| flags & flag as u32 != 0;
        let retry = if has_flag(AcquireFlag::NoWait) { RetryPolicy::NO_WAIT } else { retry };

        let kind = if has_flag(AcquireFlag::TryWithLock) {
            CallKind::TryWithLock
        } else if has_flag(AcquireFlag::TryAcquire) {
            CallKind::TryAcquire
        } else {
            CallKind::Acquire
        };
        let overtime = if kind == CallKind::Acquire || has_flag(AcquireFlag::OwnWait) {
            Overtime::after_wait(kind)
        } else {
            Overtime::without_wait(kind, self.scope.try_period)
        };

        AcquireParams {
            hold_for_ttl: has_flag(AcquireFlag::HoldForTtl),
            mode: if has_flag(AcquireFlag::Shared) { LockMode::Shared } else { LockMode::Exclusive },
            overtime: (!has_flag(AcquireFlag::SingleAttempt)).then_some(overtime),
            ..AcquireParams::new(keys, duration_from_ms(ttl_ms), has_flag(AcquireFlag::Renew), retry)
        }
    }
}
