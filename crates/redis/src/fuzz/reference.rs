//! A small RESP parser that is independent of redis-rs, and serves as the fuzzer's oracle for what a server has sent.
//!
//! Each parser returns `None` for invalid or incomplete input, and otherwise its result with the remaining bytes.

/// A RESP value, in only as much detail as is needed to recognise a vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RespValue {
    Okay,
    Nil,
    Int(i64),
    Error(String),
    Array(Vec<RespValue>),
    Other,
}

/// Values that are nested more deeply end a connection, so they count as invalid.
const MAX_DEPTH: usize = 100;

/// Parses the replies in a server's bytes, up to the first invalid one. Skips pushes that are no reply to a command.
pub(super) fn parse_replies(mut bytes: &[u8]) -> Vec<RespValue> {
    let mut replies = Vec::new();
    while let Some((value, is_push, rest)) = parse_value(bytes, 1) {
        bytes = rest;
        if !is_push {
            replies.push(value);
        }
    }
    replies
}

/// Parses one command of the client into its name and arguments.
pub(super) fn parse_command(bytes: &[u8]) -> Option<(Vec<Vec<u8>>, &[u8])> {
    let (count, mut bytes) = parse_line(bytes.strip_prefix(b"*")?)?;
    let mut args = Vec::new();
    for _ in 0..count.parse::<usize>().ok()? {
        let (length, rest) = parse_line(bytes.strip_prefix(b"$")?)?;
        let (arg, rest) = rest.split_at_checked(length.parse().ok()?)?;
        args.push(arg.to_vec());
        bytes = rest.strip_prefix(b"\r\n")?;
    }
    Some((args, bytes))
}

fn parse_line(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    Some((str::from_utf8(&bytes[..end]).ok()?, &bytes[end + 2..]))
}

/// Parses one value. The flag is true for a push that is no reply to a command.
fn parse_value(bytes: &[u8], depth: usize) -> Option<(RespValue, bool, &[u8])> {
    let (kind, bytes) = bytes.split_first()?;
    if depth > MAX_DEPTH {
        return None;
    }

    let (text, rest) = parse_line(bytes)?;
    let integer = || text.trim().parse::<i64>().ok();

    let (value, rest) = match kind {
        b'+' if text == "OK" => (RespValue::Okay, rest),
        b'+' | b'(' => (RespValue::Other, rest),
        b'-' => (RespValue::Error(text.to_owned()), rest),
        b':' => (RespValue::Int(integer()?), rest),
        b'_' => (RespValue::Nil, rest),
        b',' => (text.trim().parse::<f64>().ok().map(|_| RespValue::Other)?, rest),
        b'#' if matches!(text, "t" | "f") => (RespValue::Other, rest),
        b'$' if integer()? < 0 => (RespValue::Nil, rest),
        b'$' | b'=' | b'!' => {
            let (body, rest) = rest.split_at_checked(usize::try_from(integer()?).ok()?)?;
            let value =
                if *kind == b'!' { RespValue::Error(String::from_utf8_lossy(body).into()) } else { RespValue::Other };
            if *kind == b'=' && !body.contains(&b':') {
                return None;
            }
            (value, rest.strip_prefix(b"\r\n")?)
        }
        b'*' | b'~' if integer()? < 0 => (RespValue::Nil, rest),
        b'>' if integer()? <= 0 => return Some((RespValue::Other, true, rest)),
        b'*' | b'~' | b'>' | b'%' | b'|' => {
            let count = usize::try_from(integer()?).ok()?;
            let count = match kind {
                b'%' => count.checked_mul(2)?,
                b'|' => count.checked_mul(2)? + 1,
                _ => count,
            };
            let (elements, rest) = parse_elements(rest, count, depth)?;
            match kind {
                b'*' => (RespValue::Array(elements), rest),
                b'>' => return parse_push(bytes, rest),
                _ => (RespValue::Other, rest),
            }
        }
        _ => return None,
    };
    Some((value, false, rest))
}

fn parse_elements(mut bytes: &[u8], count: usize, depth: usize) -> Option<(Vec<RespValue>, &[u8])> {
    let mut elements = Vec::new();
    for _ in 0..count {
        let (value, _, rest) = parse_value(bytes, depth + 1)?;
        elements.push(value);
        bytes = rest;
    }
    Some((elements, bytes))
}

/// Classifies a push by its first element, because the confirmation of a subscription is also the reply to a command.
/// `bytes` begins after the push's type byte, and `rest` after the whole push.
fn parse_push<'a>(bytes: &'a [u8], rest: &'a [u8]) -> Option<(RespValue, bool, &'a [u8])> {
    let (_, body) = parse_line(bytes)?;
    let push_kind = match body.split_first()? {
        (b'+', text) => parse_line(text)?.0.as_bytes(),
        (b'$', text) => {
            let (length, text) = parse_line(text)?;
            text.get(..length.trim().parse().ok()?)?
        }
        _ => return None,
    };

    str::from_utf8(push_kind).ok()?;
    Some((RespValue::Other, !push_kind.ends_with(b"subscribe"), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_replies_up_to_the_first_invalid_one() {
        let bytes = b"+OK\r\n:7\r\n$2\r\nOK\r\n*2\r\n:1\r\n-E x\r\n>1\r\n+message\r\n$-1\r\n+ok\r\nx+OK\r\n";
        let array = RespValue::Array(vec![RespValue::Int(1), RespValue::Error("E x".into())]);
        assert_eq!(
            parse_replies(bytes),
            [RespValue::Okay, RespValue::Int(7), RespValue::Other, array, RespValue::Nil, RespValue::Other]
        );
        assert_eq!(parse_replies(b"+O"), []);
        assert_eq!(parse_replies(b"$5\r\nab\r\n"), []);
    }

    #[test]
    fn parses_only_complete_commands() {
        let args = vec![b"SET".to_vec(), b"k".to_vec()];
        assert_eq!(parse_command(b"*2\r\n$3\r\nSET\r\n$1\r\nk\r\n*1"), Some((args, &b"*1"[..])));
        assert_eq!(parse_command(b"*2\r\n$3\r\nSET\r\n$1\r\n"), None);
    }
}
