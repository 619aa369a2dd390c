//! One client of an environment, with its key prefix and its retry settings.

#![forbid(unsafe_code)]

use std::ops::Deref;
use std::rc::Rc;

use quorlock_core::{AcquireParams, Event, Keys, LockMode, RetryPolicy};

use super::settings::{CallConfig, duration_from_ms};
use super::table::{KEEP, NO_WAIT, RENEW, SHARED};
use quorlock_client::Client;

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

    pub(super) fn key(&self, key: &str) -> Keys {
        if self.prefix.is_empty() { Keys::one(key) } else { Keys::one(&[self.prefix.as_str(), key].concat()) }
    }

    /// Queues an acquire, and returns its slot. The next flush sends the requests.
    pub(super) fn acquire(
        &self,
        keys: Keys,
        ttl: f64,
        flags: u32,
        retry: RetryPolicy,
        config: Option<CallConfig>,
    ) -> u32 {
        let has = |flag: usize| flags & flag as u32 != 0;
        let retry = if has(NO_WAIT) { RetryPolicy::NO_WAIT } else { retry };
        let mut call = AcquireParams::new(keys, duration_from_ms(ttl), has(RENEW), retry);
        call.keep_until_ttl = has(KEEP);
        if let Some(CallConfig { limit, max_hold }) = config {
            call.mode = LockMode::with_limit(limit.map_or(1, |limit| limit as usize));
            call.max_hold = max_hold.map(duration_from_ms);
        }
        // JavaScript rejects a shared call that has a limit.
        if has(SHARED) {
            call.mode = LockMode::Shared;
        }
        self.client.submit(|slot| Event::Acquire { slot, params: call })
    }
}
