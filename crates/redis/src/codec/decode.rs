//! Reads what a server answers to a group, for each of its requests.

use quorlock_core::{Command, KeyMask, Reply, ReplyEnvelope, Request};
use redis::Value;

use super::coalesce::{is_single_eval, key_count, replies_with_array, share_of};
use crate::codec::script::SendMode;
use crate::codec::{command, membership};

/// Reads the values of one group. A value that does not fit the command never counts as a vote. If the group must be
/// sent again, returns the mode for that.
pub(crate) fn read(
    group: &[Request],
    mode: SendMode,
    values: &[Value],
    answers: &mut Vec<ReplyEnvelope>,
) -> Option<SendMode> {
    if let [request] = group
        && membership::is_about_records(request)
    {
        answers.push(ReplyEnvelope { request_id: request.request_id, reply: membership::read(request, values) });
        return None;
    }
    let errors = || values.iter().filter_map(server_error);
    // Whatever has succeeded beside an error must not be taken for lost when it is repeated. The script for shared locks may also fail
    // after it has removed a holder.
    let has_run_in_part =
        errors().count() < values.len() || share_of(group).is_some_and(|_| !errors().all(is_refused_unrun));
    let repeat = SendMode { is_resend: mode.is_resend || has_run_in_part, ..mode };
    // A server cannot lack a script that was sent as text.
    if !mode.send_source && errors().any(|error| error.code() == "NOSCRIPT") {
        return Some(SendMode { send_source: true, ..repeat });
    }
    // A server may refuse the queue. Then the lock ends without it.
    if group.iter().any(|request| !command::effective_queue_action(request, mode).is_none())
        && errors().next().is_some()
    {
        return Some(SendMode { unbatched: true, ..repeat });
    }
    let is_release = matches!(group, [first, ..] if first.command == Command::Release);
    let single: Vec<Value>;
    let mut rest = values;
    if is_single_eval(group, mode) {
        if errors().next().is_some() {
            return Some(SendMode { unbatched: true, ..repeat });
        }
        rest = match values {
            [Value::Array(answers)] if answers.len() == key_count(group) => answers,
            // The script for releases says so if each id held its lock.
            [all @ Value::Int(1)] if is_release => {
                single = vec![all.clone(); key_count(group)];
                &single
            }
            _ => &[],
        };
    } else if replies_with_array(group) {
        // The script was called once for each key, and returns a list of one value each time.
        single = values.iter().map(only).collect();
        rest = &single;
    }
    for request in group {
        let count = if request.command == Command::GetHolder { rest.len() } else { request.keys.len() };
        let (own, others) = rest.split_at(count.min(rest.len()));
        rest = others;
        let mut reply = command::decode(request, own);
        if let (true, Reply::Voted { refused, .. } | Reply::Notified { refused, .. }) =
            (mode.is_resend && request.command.is_release(), &mut reply)
        {
            *refused = KeyMask::NONE;
        }
        answers.push(ReplyEnvelope { request_id: request.request_id, reply });
    }
    None
}

/// The only entry of a script's list, or the script's error. Anything else becomes an empty list, which fits no
/// command.
fn only(value: &Value) -> Value {
    match value {
        Value::Array(list) if list.len() == 1 => list[0].clone(),
        Value::ServerError(error) => Value::ServerError(error.clone()),
        _ => Value::Array(Vec::new()),
    }
}

/// Whether the server has refused a script before running any of it.
fn is_refused_unrun(error: &redis::ServerError) -> bool {
    matches!(error.code(), "NOSCRIPT" | "NOPERM")
}

fn server_error(value: &Value) -> Option<&redis::ServerError> {
    match value {
        Value::ServerError(error) => Some(error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::codec::coalesce::tests::{ACQUIRE, HASH, PROLONG, WAITER, request};

    const NUMBER: Command = Command::RecordTokens { ttl_ms: 5000 };
    use super::*;
    use quorlock_core::{Keys, NodeErrorKind, QueueAction, QueueStatus};
    use std::time::Duration;

    fn read_all(group: &[Request], mode: SendMode, values: &[Value]) -> Result<Vec<Reply>, SendMode> {
        let mut answers = Vec::new();
        match read(group, mode, values, &mut answers) {
            Some(mode) => Err(mode),
            None => Ok(answers.into_iter().map(|answer| answer.reply).collect()),
        }
    }

    fn error(line: &str) -> Value {
        redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap()
    }

    const YES: Reply = Reply::Voted { granted: KeyMask::FIRST, refused: KeyMask::NONE, error: None };
    const NO: Reply = Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::FIRST, error: None };

    #[test]
    fn requests_with_separate_calls_have_one_value_each() {
        let group = ["k", "l"].map(|key| request(Command::Release, Keys::one(key)));
        assert_eq!(read_all(&group, HASH, &[Value::Int(1), Value::Int(0)]), Ok(vec![YES, NO]));
    }

    #[test]
    fn a_release_that_was_sent_before_does_not_tell_that_the_key_was_gone() {
        let again = SendMode { is_resend: true, ..HASH };
        let group = ["k", "l"].map(|key| request(Command::Release, Keys::one(key)));
        let nothing = Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: None };
        assert_eq!(read_all(&group, again, &[Value::Int(1), Value::Int(0)]), Ok(vec![YES, nothing]));
        let extension = [request(PROLONG, Keys::one("k"))];
        assert_eq!(read_all(&extension, again, &[Value::Int(0)]), Ok(vec![NO]));
    }

    #[test]
    fn every_key_has_its_own_bit() {
        let keys = Keys::many(vec!["a".into(), "b".into(), "c".into()]);
        let replies = read_all(&[request(ACQUIRE, keys)], HASH, &[Value::Okay, Value::Nil, Value::Okay]);
        assert_eq!(
            replies,
            Ok(vec![Reply::Voted {
                granted: KeyMask::from_bits(0b101),
                refused: KeyMask::from_bits(0b010),
                error: None
            }])
        );
    }

    #[test]
    fn each_request_of_a_shared_call_gets_its_own_reply() {
        let pair = Keys::many(vec!["a".into(), "b".into()]);
        let group = [request(PROLONG, Keys::one("k")), request(PROLONG, pair), request(PROLONG, Keys::one("l"))];
        let values = [Value::Array([1, 0, 1, 0].map(Value::Int).to_vec())];
        let two = Reply::Voted { granted: KeyMask::from_bits(0b10), refused: KeyMask::FIRST, error: None };
        assert_eq!(read_all(&group, HASH, &values), Ok(vec![YES, two, NO]));
    }

    #[test]
    fn an_extension_says_that_an_operator_has_taken_the_lock_away() {
        let revoked = Reply::Revoked { granted: KeyMask::NONE, refused: KeyMask::FIRST };
        assert_eq!(read_all(&[request(PROLONG, Keys::one("k"))], HASH, &[Value::Int(-1)]), Ok(vec![revoked.clone()]));
        let numbered =
            Request { tokens: Some(quorlock_core::TokenRange::starting_at(1000)), ..request(NUMBER, Keys::one("k")) };
        assert_eq!(read_all(&[numbered], HASH, &[Value::Array(vec![Value::Int(-1)])]), Ok(vec![revoked]));
        let pair = [request(PROLONG, Keys::many(vec!["a".into(), "b".into()]))];
        let fault = read_all(&pair, HASH, &[Value::Int(-1), error("NOPERM no")]).unwrap();
        assert!(
            matches!(fault[..], [Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::FIRST, error: Some(_) }]),
            "{fault:?}"
        );
    }

    #[test]
    fn one_number_says_that_each_id_held_its_lock() {
        let group = ["k", "l", "m"].map(|key| request(Command::Release, Keys::one(key)));
        assert_eq!(read_all(&group, HASH, &[Value::Int(1)]), Ok(vec![YES, YES, YES]));
    }

    #[test]
    fn a_release_says_whether_the_next_one_was_called() {
        let [text, called] = [Value::BulkString(WAITER.to_string().into()), Value::Int(1)];
        let reply = Reply::Notified { granted: KeyMask::FIRST, refused: KeyMask::NONE, waiters: vec![(0, WAITER)] };
        let group = ["k", "l", "m"]
            .map(|key| Request { queue_action: QueueAction::NotifyNext, ..request(Command::Release, Keys::one(key)) });
        assert_eq!(read_all(&group[..1], HASH, std::slice::from_ref(&text)), Ok(vec![reply.clone()]));
        let values = [Value::Array(vec![called, text.clone(), Value::Int(0)])];
        assert_eq!(read_all(&group, HASH, &values), Ok(vec![YES, reply, NO]));
        let plain = [request(Command::Release, Keys::one("k"))];
        assert!(matches!(read_all(&plain, HASH, &[text]).as_deref(), Ok([Reply::Voted { error: Some(_), .. }])));
    }

    #[test]
    fn a_release_is_repeated_without_the_queue_if_the_server_refuses_that() {
        let group = [Request { queue_action: QueueAction::NotifyNext, ..request(Command::Release, Keys::one("k")) }];
        let alone = SendMode { unbatched: true, ..HASH };
        assert_eq!(read_all(&group, HASH, &[error("NOPERM No permissions to access a key")]), Err(alone));
        assert_eq!(read_all(&group, alone, &[Value::Int(1)]), Ok(vec![YES]));
    }

    #[test]
    fn a_release_that_has_succeeded_for_one_of_its_keys_does_not_report_that_key_as_gone_when_it_is_repeated() {
        let keys = Keys::many(vec!["a".into(), "b".into()]);
        let group = [Request { queue_action: QueueAction::NotifyNext, ..request(Command::Release, keys) }];
        let repeat = read_all(&group, HASH, &[Value::Int(1), error("NOPERM no")]).unwrap_err();
        let reply = Reply::Voted { granted: KeyMask::from_bits(0b10), refused: KeyMask::NONE, error: None };
        assert_eq!(read_all(&group, repeat, &[Value::Int(0), Value::Int(1)]), Ok(vec![reply]));
    }

    #[test]
    fn a_node_tells_who_stands_before_a_call_and_which_place_is_free() {
        let places = Keys::many(vec!["k".into(), "k:quorlock:permit:1".into()]);
        let group = [request(Command::Enqueue { waiter: WAITER, waited_us: 0, shared: false }, places)];
        let read = |numbers: &[i64]| {
            let values = [Value::Array(numbers.iter().copied().map(Value::Int).collect())];
            read_all(&group, HASH, &values).unwrap().remove(0)
        };
        let entered = |free, remaining| Reply::Enqueued(QueueStatus { ahead: 3, free_permit: free, remaining });
        assert_eq!(read(&[3, 2, 0]), entered(Some(1), Duration::ZERO));
        assert_eq!(read(&[3, 0, 70]), entered(None, Duration::from_millis(70)));
        assert_eq!(read(&[3, 0, -1]), entered(None, Duration::MAX));
        for wrong in [&[-1, 0, 0][..], &[3, 3, 0], &[3, -1, 0], &[3, 0]] {
            assert!(
                matches!(read(wrong), Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_) }),
                "{wrong:?}"
            );
        }
    }

    #[test]
    fn a_shared_call_that_fails_is_repeated_for_each_key() {
        let group = ["k", "l", "m"].map(|key| request(Command::Release, Keys::one(key)));
        let alone = SendMode { unbatched: true, ..HASH };
        assert_eq!(read_all(&group, HASH, &[error("NOPERM no")]), Err(alone));
        let unknown = [error("NOSCRIPT no")];
        assert_eq!(read_all(&group, HASH, &unknown), Err(SendMode { send_source: true, ..HASH }));
        assert_eq!(read_all(&group[..1], alone, &unknown), Err(SendMode { send_source: true, ..alone }));
        // The call is not repeated a third time, whatever the server answers.
        let last = read_all(&group[..1], SendMode { send_source: true, ..alone }, &unknown);
        assert!(matches!(
            last.as_deref(),
            Ok([Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_) }])
        ));
    }

    #[test]
    fn a_list_of_the_wrong_length_is_a_fault_of_every_request() {
        let group = ["k", "l", "m"].map(|key| request(Command::Release, Keys::one(key)));
        for values in [&[Value::Array(vec![Value::Int(1)])][..], &[Value::Int(0)], &[]] {
            for reply in read_all(&group, HASH, values).unwrap() {
                assert!(
                    matches!(reply, Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_) }),
                    "{reply:?}"
                );
            }
        }
    }

    #[test]
    fn a_value_that_fits_another_command_is_a_fault() {
        let fenced = |command| {
            let tokens = Some(quorlock_core::TokenRange::starting_at(1000));
            [Request { tokens, ..request(command, Keys::one("k")) }]
        };
        let list = |value: Value| [Value::Array(vec![value])];
        let alone = SendMode { unbatched: true, ..HASH };
        let is_fault = |group: &[Request], mode, values: &[Value]| {
            let replies = read_all(group, mode, values).unwrap();
            matches!(&replies[..], [Reply::Voted { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(fault) }] if fault.kind == NodeErrorKind::Protocol)
        };
        for mode in [HASH, alone] {
            assert_eq!(read_all(&fenced(ACQUIRE), mode, &list(Value::Int(1))), Ok(vec![YES]));
            assert_eq!(read_all(&fenced(ACQUIRE), mode, &list(Value::Int(0))), Ok(vec![NO]));
            for wrong in
                [Value::Okay, Value::Nil, Value::Int(2), Value::Boolean(true), Value::Array(vec![Value::Int(1)])]
            {
                assert!(is_fault(&fenced(ACQUIRE), mode, &list(wrong.clone())), "{wrong:?}");
            }
            for wrong in [Value::Okay, Value::Nil, Value::Int(1), Value::Array(vec![Value::Int(1), Value::Int(1)])] {
                assert!(is_fault(&fenced(ACQUIRE), mode, std::slice::from_ref(&wrong)), "{wrong:?}");
                assert!(is_fault(&fenced(NUMBER), mode, std::slice::from_ref(&wrong)), "{wrong:?}");
            }
        }
        for wrong in [Value::Int(1), Value::BulkString(b"OK".to_vec()), Value::SimpleString("ok".into())] {
            assert!(is_fault(&[request(ACQUIRE, Keys::one("k"))], HASH, &[wrong]));
        }
    }

    #[test]
    fn a_value_that_does_not_fit_is_a_fault_and_never_a_vote() {
        let fit = |command, value: &Value| matches!(command, Command::Release) && matches!(value, Value::Int(0 | 1));
        let values = [Value::Int(7), Value::SimpleString("yes".into()), Value::Array(vec![]), Value::Double(1.0)];
        for command in [ACQUIRE, PROLONG, Command::Release] {
            for value in &values {
                assert!(!fit(command.clone(), value));
                let group = [request(command.clone(), Keys::one("k"))];
                let replies = read_all(&group, HASH, std::slice::from_ref(value)).unwrap();
                let [Reply::Voted { granted, refused, error }] = &replies[..] else { panic!("a vote was expected") };
                assert_eq!(
                    (*granted, *refused, error.as_ref().map(|error| error.kind)),
                    (KeyMask::NONE, KeyMask::NONE, Some(NodeErrorKind::Protocol))
                );
            }
        }
    }
}
