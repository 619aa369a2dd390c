//! Chooses the fake server's reply to each command.
//!
//! The server stores nothing. It picks at random among replies of the right shape, as if the keys were in an arbitrary
//! state, and sometimes returns an error.

use super::rng::Rng;
use crate::codec::script::{
    ACQUIRE_FENCED, ENQUEUE, EXTEND, LuaScript, NOTIFY_NEXT, RECORD_TOKENS, RELEASE, REPAIR, STORE_TICKET, SWAP,
};

/// What a script does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScriptKind {
    Extend,
    Release,
    AcquireFenced,
    Swap,
    RecordTokens,
    Repair,
    Enqueue,
    NotifyNext,
}

/// Identifies a script by its hash or its source.
pub(super) fn identify_script(script: &[u8]) -> Option<ScriptKind> {
    let is_same = |known: &LuaScript| script == known.hash().as_bytes() || script == known.source.as_bytes();
    let kinds: [(&LuaScript, ScriptKind); 9] = [
        (&EXTEND, ScriptKind::Extend),
        (&RELEASE, ScriptKind::Release),
        (&ACQUIRE_FENCED, ScriptKind::AcquireFenced),
        (&SWAP, ScriptKind::Swap),
        (&STORE_TICKET, ScriptKind::Swap),
        (&RECORD_TOKENS, ScriptKind::RecordTokens),
        (&REPAIR, ScriptKind::Repair),
        (&ENQUEUE, ScriptKind::Enqueue),
        (&NOTIFY_NEXT, ScriptKind::NotifyNext),
    ];
    kinds.into_iter().find(|(known, _)| is_same(known)).map(|(_, kind)| kind)
}

/// The keys of an `EVAL` or `EVALSHA` command, without those of queues.
pub(super) fn script_keys(args: &[Vec<u8>]) -> Vec<&[u8]> {
    let count = str::from_utf8(&args[2]).ok().and_then(|count| count.parse::<usize>().ok()).unwrap_or(0);
    let keys = args[3..3 + count].iter().map(Vec::as_slice);
    keys.filter(|key| !key.ends_with(b":quorlock:queue")).collect()
}

pub(super) fn random_reply(rng: &mut Rng, args: &[Vec<u8>]) -> Vec<u8> {
    let arg = |index: usize| args.get(index).map(|arg| String::from_utf8_lossy(arg)).unwrap_or_default();
    let error = |text: &str| format!("-{text}\r\n");

    let text = match &*arg(0).to_uppercase() {
        "HELLO" => "%2\r\n+server\r\n+redis\r\n+proto\r\n:3\r\n".to_owned(),
        "INFO" => info_reply(rng, &arg(1)),
        "SCRIPT" => bulk(&"0".repeat(40)),
        "SET" if rng.percent(5) => error(rng.pick(&["OOM command not allowed", "READONLY no", "NOPERM no"])),
        "SET" => (*rng.pick(&["+OK\r\n", "$-1\r\n"])).to_owned(),
        "GETRANGE" => bulk(rng.pick(&["", "0123456789abcdef0123456789abcdef"])),
        "PTTL" => format!(":{}\r\n", rng.pick(&["-2", "-1", "5000"])),
        "EVAL" if arg(1).contains("'INFO'") && rng.percent(20) => error("ERR not allowed from script"),
        "EVAL" if arg(1).contains("'INFO'") => bulk("\nrun_id:abc\nrole:master\nmaxmemory:0"),
        // The handshake tests whether the server runs scripts.
        "EVAL" if arg(1) == "return 0" => ":0\r\n".to_owned(),
        "EVALSHA" | "EVAL" => script_reply(rng, args),
        // AUTH, SELECT, CLIENT
        _ => "+OK\r\n".to_owned(),
    };
    text.into_bytes()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

fn info_reply(rng: &mut Rng, section: &str) -> String {
    match section {
        "server" => bulk("# Server\r\nrun_id:abc\r\nuptime_in_seconds:7\r\n"),
        "replication" => bulk("role:master\r\nmaster_replid:ab\r\nmaster_replid2:00\r\n"),
        _ if rng.percent(10) => "-NOPERM no\r\n".to_owned(),
        _ => bulk("maxmemory:0\r\nmaxmemory_policy:noeviction\r\n"),
    }
}

fn script_reply(rng: &mut Rng, args: &[Vec<u8>]) -> String {
    if args[0] == b"EVALSHA" && rng.percent(5) {
        return "-NOSCRIPT No matching script. Please use EVAL.\r\n".to_owned();
    }

    let key_count = script_keys(args).len();
    let has_queues = args.iter().any(|arg| arg.ends_with(b":quorlock:queue"));
    let kind = identify_script(&args[1]).expect("the client evaluates only its own scripts");
    let is_fenced = !matches!(kind, ScriptKind::Extend | ScriptKind::Release);

    if kind == ScriptKind::Enqueue {
        return (0..4).fold("*4\r\n".to_owned(), |array, _| format!("{array}:{}\r\n", rng.below(3)));
    }
    if !is_fenced && rng.percent(20) {
        return ":1\r\n".to_owned();
    }

    let mut key_reply = || match kind {
        ScriptKind::AcquireFenced | ScriptKind::Swap if key_count > 1 && rng.percent(20) => {
            format!("*2\r\n{}{}", bulk("0"), bulk("1750000000000000"))
        }
        ScriptKind::RecordTokens if rng.percent(20) => bulk("1750000000000000"),
        ScriptKind::Extend | ScriptKind::RecordTokens if rng.percent(10) => ":-1\r\n".to_owned(),
        ScriptKind::Release if has_queues && rng.percent(20) => ":2\r\n".to_owned(),
        _ => format!(":{}\r\n", rng.below(2)),
    };
    let count = match kind {
        ScriptKind::NotifyNext => args.iter().filter(|arg| arg.ends_with(b":quorlock:queue")).count(),
        _ if is_fenced => key_count.div_ceil(2),
        _ => key_count,
    };
    (0..count).fold(format!("*{count}\r\n"), |array, _| array + &key_reply())
}
