//! The scripts that servers run for the client, and how it calls them.

use std::sync::LazyLock;

use redis::{Cmd, Script};

/// How scripts are called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SendMode {
    /// Send the script's text, since the server does not know its hash. Afterwards the server knows it.
    pub(crate) send_source: bool,
    /// Call the script once for each key. A shared call has failed, perhaps because of a single key.
    pub(crate) unbatched: bool,
    /// The server may have carried out these requests before, on a connection that has ended. Then it has deleted the keys
    /// of a release already.
    pub(crate) is_resend: bool,
}

pub(crate) struct LuaScript {
    pub(crate) source: &'static str,
    hash: LazyLock<String>,
}

macro_rules! lua_script {
    ($($file:literal),+) => {{
        const SOURCE: &str = concat!($(include_str!(concat!("../scripts/", $file))),+);
        LuaScript { source: SOURCE, hash: LazyLock::new(|| Script::new(SOURCE).get_hash().to_owned()) }
    }};
}

pub(crate) static EXTEND: LuaScript = lua_script!("extend.lua");
pub(crate) static EXTEND_MANY: LuaScript = lua_script!("extend_many.lua");
pub(crate) static SHORTEN: LuaScript = lua_script!("shorten.lua");
pub(crate) static RELEASE: LuaScript = lua_script!("notify_head.lua", "release.lua");
pub(crate) static RELEASE_MANY: LuaScript = lua_script!("notify_head.lua", "release_many.lua");

pub(crate) static ACQUIRE_FENCED: LuaScript = lua_script!("acquire_fenced.lua");
pub(crate) static RECORD_TOKENS: LuaScript = lua_script!("record_tokens.lua");

pub(crate) static REPAIR: LuaScript = lua_script!("repair.lua");

pub(crate) static SHARED_LOCK: LuaScript = lua_script!("notify_head.lua", "shared_lock.lua");

pub(crate) static ENQUEUE: LuaScript = lua_script!("enqueue.lua");
pub(crate) static NOTIFY_NEXT: LuaScript = lua_script!("notify_head.lua", "notify_next.lua");

pub(crate) static SCRIPTS: [&LuaScript; 11] = [
    &EXTEND,
    &EXTEND_MANY,
    &SHORTEN,
    &RELEASE,
    &RELEASE_MANY,
    &ACQUIRE_FENCED,
    &RECORD_TOKENS,
    &REPAIR,
    &SHARED_LOCK,
    &ENQUEUE,
    &NOTIFY_NEXT,
];

impl LuaScript {
    pub(crate) fn hash(&self) -> &str {
        &self.hash
    }

    /// Starts a call. The caller then adds this many keys, and the arguments.
    pub(crate) fn eval(&self, mode: SendMode, keys: usize, bytes: usize) -> Cmd {
        let mut cmd = Cmd::with_capacity(2 * keys + 4, bytes);
        if mode.send_source {
            cmd.arg("EVAL").arg(self.source);
        } else {
            cmd.arg("EVALSHA").arg(self.hash());
        }
        cmd.arg(keys);
        cmd
    }
}
