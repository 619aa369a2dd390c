//! Embeds the Lua scripts from `scripts/`, and starts the commands that run them.
//!
//! The handshake loads every script, so a request normally names its script by hash, with `EVALSHA`. The source is sent
//! as it is, with its comments, on every new connection, which is a reason to keep the comments in scripts short.

use std::sync::LazyLock;

use redis::{Cmd, Script};

/// How a batch of requests is encoded and decoded.
///
/// Requests are first sent in the default mode. The flags are set when they have to be resent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SendMode {
    /// Use `EVAL` instead of `EVALSHA`, because the server lacks the script. This also loads the script.
    pub(crate) send_source: bool,
    /// Use a separate eval for each key, normally without the queue action. An earlier eval has failed, perhaps only
    /// because of one of its keys, or because of the queue.
    pub(crate) unbatched: bool,
    /// The server may have executed these requests before: on a connection that has since closed, or in an attempt that
    /// failed in part. If a release then finds its key missing, that does not mean that the lock was lost.
    pub(crate) is_resend: bool,
}

pub(crate) struct LuaScript {
    pub(crate) source: &'static str,
    hash: LazyLock<String>,
}

impl LuaScript {
    /// The SHA-1 of the source in hex, by which the server knows the script.
    pub(crate) fn hash(&self) -> &str {
        &self.hash
    }

    /// Starts an `EVALSHA` or `EVAL` command with room for `capacity` bytes of arguments. The caller must append
    /// exactly `key_count` keys, and then the script's arguments.
    pub(crate) fn eval(&self, mode: SendMode, key_count: usize, capacity: usize) -> Cmd {
        let mut cmd = Cmd::with_capacity(2 * key_count + 4, capacity);
        if mode.send_source {
            cmd.arg("EVAL").arg(self.source);
        } else {
            cmd.arg("EVALSHA").arg(self.hash());
        }
        cmd.arg(key_count);
        cmd
    }
}

/// Concatenates files into one script. Redis scripts cannot import each other, so common functions are prepended.
macro_rules! lua_script {
    ($($file:literal),+) => {{
        const SOURCE: &str = concat!($(include_str!(concat!("../scripts/", $file))),+);
        LuaScript { source: SOURCE, hash: LazyLock::new(|| Script::new(SOURCE).get_hash().to_owned()) }
    }};
}

pub(crate) static EXTEND: LuaScript = lua_script!("read_locks.lua", "extend.lua");
pub(crate) static RELEASE: LuaScript = lua_script!("read_locks.lua", "notify_head.lua", "release.lua");

pub(crate) static ACQUIRE_KEYS: LuaScript = lua_script!("acquire_keys.lua");

pub(crate) static ACQUIRE_FENCED: LuaScript = lua_script!("acquire_fenced.lua");
pub(crate) static RECORD_TOKENS: LuaScript = lua_script!("record_tokens.lua");

pub(crate) static SWAP: LuaScript = lua_script!("swap.lua", "acquire_fenced.lua");
pub(crate) static STORE_TICKET: LuaScript = lua_script!("store_ticket.lua");

pub(crate) static REPAIR: LuaScript = lua_script!("repair.lua");

pub(crate) static SHARED_LOCK: LuaScript = lua_script!("is_shared.lua", "notify_head.lua", "shared_lock.lua");

pub(crate) static ENQUEUE: LuaScript = lua_script!("is_shared.lua", "enqueue.lua");
pub(crate) static NOTIFY_NEXT: LuaScript = lua_script!("is_shared.lua", "notify_head.lua", "notify_next.lua");

/// The scripts that the handshake loads.
pub(crate) static SCRIPTS: [&LuaScript; 11] = [
    &EXTEND,
    &RELEASE,
    &ACQUIRE_KEYS,
    &ACQUIRE_FENCED,
    &RECORD_TOKENS,
    &SWAP,
    &STORE_TICKET,
    &REPAIR,
    &SHARED_LOCK,
    &ENQUEUE,
    &NOTIFY_NEXT,
];
