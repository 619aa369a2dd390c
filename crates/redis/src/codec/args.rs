//! The value of a lock's keys, as in `0197a3…d4 orders@pod-7f9c:17`: the id, and the process that holds the lock.

use std::io::Write;

use quorlock_core::{LOCK_ID_HEX_LEN, LockId, SHARED_VALUE_SUFFIX, WaiterId};
use redis::{RedisWrite, ToRedisArgs};

/// No value of a lock has more bytes.
pub(crate) const VALUE_MAX: usize = 128;

/// A value as an argument, without a string of its own.
#[derive(Clone, Copy)]
pub(crate) struct LockValue<'a> {
    pub(crate) id: LockId,
    pub(crate) process: &'a str,
    pub(crate) shared: bool,
}

impl ToRedisArgs for LockValue<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let mut buffer = [0; LOCK_ID_HEX_LEN];
        let id = self.id.hex(&mut buffer).as_bytes();
        if self.process.is_empty() && !self.shared {
            return out.write_arg(id);
        }
        let mut argument = out.writer_for_next_arg();
        let space = if self.process.is_empty() { "" } else { " " };
        let end = if self.shared { SHARED_VALUE_SUFFIX } else { "" };
        for part in [id, space.as_bytes(), self.process.as_bytes(), end.as_bytes()] {
            // The bytes go to memory, which cannot fail.
            let _ = argument.write_all(part);
        }
    }
}

/// A key that belongs to a lock: the lock's key, and a suffix.
pub(crate) struct SuffixedKey<'a>(pub(crate) &'a str, pub(crate) &'static str);

impl ToRedisArgs for SuffixedKey<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let mut argument = out.writer_for_next_arg();
        // The bytes go to memory, which cannot fail.
        let _ = argument.write_all(self.0.as_bytes()).and_then(|()| argument.write_all(self.1.as_bytes()));
    }
}

/// A waiter id as an argument, without a string of its own.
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
        let words = |process| LockValue { id: LockId::NIL, process, shared: false }.to_redis_args();
        let id = "0".repeat(LOCK_ID_HEX_LEN);
        assert_eq!(words("orders@pod:17"), [format!("{id} orders@pod:17").into_bytes()]);
        assert_eq!(words("orders@pod:17"), [LockId::NIL.to_redis_value(Some("orders@pod:17")).into_bytes()]);
        assert_eq!(words(""), [id.into_bytes()]);
        let shared = LockValue { id: LockId::NIL, process: "a@b:1", shared: true }.to_redis_args();
        assert_eq!(shared, [format!("{} a@b:1 shared", "0".repeat(LOCK_ID_HEX_LEN)).into_bytes()]);
    }
}
