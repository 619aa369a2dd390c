//! Command arguments that are composed of several parts.
//!
//! Each type writes its parts straight into the command's buffer, so that acquiring and releasing allocate no temporary
//! strings. That buffer is in memory, so the writes cannot fail and their results are ignored.

use std::io::Write;

use quorlock_core::{LOCK_ID_HEX_LEN, LockId, Request, SHARED_VALUE_SUFFIX, TICKET_VALUE_SUFFIX, WaiterId};
use redis::{RedisWrite, ToRedisArgs};

/// One key of a request.
#[derive(Clone, Copy)]
pub(super) struct RequestKey<'a> {
    pub(super) request: &'a Request,
    pub(super) key: &'a str,
}

/// The maximum length of a [`LockValue`], in bytes.
pub(crate) const MAX_LOCK_VALUE_LEN: usize = 128;

/// The value stored under a lock's keys, such as `0197a3…d4 orders@pod-7f9c:17`.
///
/// It consists of the lock id, the name of the holder's process unless that is empty, and the word `shared` for a
/// shared lock. The value of a ticket consists of its id and the word `ticket`.
#[derive(Clone, Copy)]
pub(crate) struct LockValue<'a> {
    pub(crate) id: LockId,
    pub(crate) process_name: &'a str,
    pub(crate) shared: bool,
}

impl ToRedisArgs for LockValue<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let id = self.id.hex(&mut buffer).as_bytes();
        if self.id.is_ticket() {
            return out.write_arg(&[id, TICKET_VALUE_SUFFIX.as_bytes()].concat());
        }
        if self.process_name.is_empty() && !self.shared {
            return out.write_arg(id);
        }

        let mut argument = out.writer_for_next_arg();
        let separator = if self.process_name.is_empty() { "" } else { " " };
        let suffix = if self.shared { SHARED_VALUE_SUFFIX } else { "" };
        for part in [id, separator.as_bytes(), self.process_name.as_bytes(), suffix.as_bytes()] {
            let _ = argument.write_all(part);
        }
    }
}

/// A lock's key followed by a suffix, which names an auxiliary key such as the lock's queue or fence.
pub(crate) struct SuffixedKey<'a>(pub(crate) &'a str, pub(crate) &'static str);

impl ToRedisArgs for SuffixedKey<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let Self(key, suffix) = self;
        let mut argument = out.writer_for_next_arg();
        let _ = argument.write_all(key.as_bytes()).and_then(|()| argument.write_all(suffix.as_bytes()));
    }
}

/// A waiter id, written as 32 hex digits.
pub(crate) struct WaiterIdArg(pub(crate) WaiterId);

impl ToRedisArgs for WaiterIdArg {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        out.write_arg(self.0.hex(&mut [0; LOCK_ID_HEX_LEN]).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_names_the_process_if_it_has_a_name() {
        let args = |process_name| LockValue { id: LockId::NIL, process_name, shared: false }.to_redis_args();
        let id = "0".repeat(LOCK_ID_HEX_LEN);
        assert_eq!(args("orders@pod:17"), [format!("{id} orders@pod:17").into_bytes()]);
        assert_eq!(args("orders@pod:17"), [LockId::NIL.to_redis_value(Some("orders@pod:17")).into_bytes()]);
        assert_eq!(args(""), [id.into_bytes()]);

        let shared = LockValue { id: LockId::NIL, process_name: "a@b:1", shared: true }.to_redis_args();
        assert_eq!(shared, [format!("{} a@b:1 shared", "0".repeat(LOCK_ID_HEX_LEN)).into_bytes()]);
    }
}
