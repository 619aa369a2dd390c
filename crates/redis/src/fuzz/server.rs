//! The right replies of a server whose keys are in any state.

use super::rng::Source;
use crate::codec::script::{
    ACQUIRE_FENCED, ENQUEUE, EXTEND, EXTEND_MANY, LuaScript, NOTIFY_NEXT, RECORD_TOKENS, RELEASE, RELEASE_MANY, REPAIR,
};

/// The purpose of a script call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Extend,
    Release,
    AcquireFenced,
    RecordTokens,
    Fill,
    Enter,
    Next,
}

pub(super) fn call_of(script: &[u8]) -> Option<Call> {
    let is = |own: &LuaScript| script == own.hash().as_bytes() || script == own.source.as_bytes();
    let calls: [(&LuaScript, Call); 9] = [
        (&EXTEND, Call::Extend),
        (&EXTEND_MANY, Call::Extend),
        (&RELEASE, Call::Release),
        (&RELEASE_MANY, Call::Release),
        (&ACQUIRE_FENCED, Call::AcquireFenced),
        (&RECORD_TOKENS, Call::RecordTokens),
        (&REPAIR, Call::Fill),
        (&ENQUEUE, Call::Enter),
        (&NOTIFY_NEXT, Call::Next),
    ];
    calls.into_iter().find(|(own, _)| is(own)).map(|(_, call)| call)
}

/// True if the script returns a list, however many keys it gets.
pub(super) fn answers_in_a_list(script: &[u8]) -> bool {
    [&EXTEND, &RELEASE, &NOTIFY_NEXT]
        .into_iter()
        .all(|own| script != own.hash().as_bytes() && script != own.source.as_bytes())
}

/// The locks in a script call, and their fences. The queues are left out.
pub(super) fn keys_of(words: &[Vec<u8>]) -> Vec<&[u8]> {
    let count = str::from_utf8(&words[2]).ok().and_then(|count| count.parse::<usize>().ok()).unwrap_or(0);
    let keys = words[3..3 + count].iter().map(Vec::as_slice);
    keys.filter(|key| !key.ends_with(b":quorlock:queue")).collect()
}

pub(super) fn answer(source: &mut Source, words: &[Vec<u8>]) -> Vec<u8> {
    let word = |index: usize| words.get(index).map(|word| String::from_utf8_lossy(word)).unwrap_or_default();
    let error = |text: &str| format!("-{text}\r\n");
    let text = match &*word(0).to_uppercase() {
        "HELLO" => "%2\r\n+server\r\n+redis\r\n+proto\r\n:3\r\n".to_owned(),
        "INFO" => info(source, &word(1)),
        "SCRIPT" => bulk(&"0".repeat(40)),
        "SET" if source.percent(5) => error(source.pick(&["OOM command not allowed", "READONLY no", "NOPERM no"])),
        "SET" => (*source.pick(&["+OK\r\n", "$-1\r\n"])).to_owned(),
        "GETRANGE" => bulk(source.pick(&["", "0123456789abcdef0123456789abcdef"])),
        "PTTL" => format!(":{}\r\n", source.pick(&["-2", "-1", "5000"])),
        "EVAL" if word(1).contains("'INFO'") && source.percent(20) => error("ERR not allowed from script"),
        "EVAL" if word(1).contains("'INFO'") => bulk("\nrun_id:abc\nrole:master\nmaxmemory:0"),
        // The handshake asks whether the server runs scripts.
        "EVAL" if word(1) == "return 0" => ":0\r\n".to_owned(),
        "EVALSHA" | "EVAL" => script(source, words),
        // AUTH, SELECT, CLIENT
        _ => "+OK\r\n".to_owned(),
    };
    text.into_bytes()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

fn info(source: &mut Source, section: &str) -> String {
    match section {
        "server" => bulk("# Server\r\nrun_id:abc\r\nuptime_in_seconds:7\r\n"),
        "replication" => bulk("role:master\r\nmaster_replid:ab\r\nmaster_replid2:00\r\n"),
        _ if source.percent(10) => "-NOPERM no\r\n".to_owned(),
        _ => bulk("maxmemory:0\r\nmaxmemory_policy:noeviction\r\n"),
    }
}

fn script(source: &mut Source, words: &[Vec<u8>]) -> String {
    if words[0] == b"EVALSHA" && source.percent(5) {
        return "-NOSCRIPT No matching script. Please use EVAL.\r\n".to_owned();
    }
    let keys = keys_of(words).len();
    let has_queues = words.iter().any(|word| word.ends_with(b":quorlock:queue"));
    let call = call_of(&words[1]).expect("we call our own scripts only");
    let is_fenced = !matches!(call, Call::Extend | Call::Release);
    if call == Call::Enter {
        return format!("*3\r\n:{}\r\n:{}\r\n:{}\r\n", source.below(3), source.below(3), source.below(3));
    }
    if call == Call::Release && source.percent(20) {
        return ":1\r\n".to_owned();
    }
    let mut one = || match call {
        Call::AcquireFenced if source.percent(20) => format!("*2\r\n{}{}", bulk("0"), bulk("1750000000000000")),
        Call::RecordTokens if source.percent(20) => bulk("1750000000000000"),
        Call::Extend | Call::RecordTokens if source.percent(10) => ":-1\r\n".to_owned(),
        Call::Release if has_queues && source.percent(20) => ":2\r\n".to_owned(),
        _ => format!(":{}\r\n", source.below(2)),
    };
    if !answers_in_a_list(&words[1]) {
        return one();
    }
    let count = if is_fenced { keys / 2 } else { keys };
    (0..count).fold(format!("*{count}\r\n"), |list, _| list + &one())
}
