//! Distributes the values of a group among its requests, or decides that the group must be resent.
//!
//! Two kinds of error are worth another try in a different [`SendMode`]: the server lacks the script, or it has refused
//! an eval that did more than one key strictly needs. Each resend sets a flag of the mode that is never cleared, so a
//! request is resent at most twice on one connection.

use quorlock_core::{KeyMask, Reply, ReplyEnvelope, Request};
use redis::{ServerError, Value};

use super::coalesce::Operation;
use super::script::SendMode;
use super::{command, membership};

/// Stands in for a vote that the server's value lacks. No decoder accepts it.
static MISSING_VOTE: Value = Value::Array(Vec::new());

/// Decodes the values of one group, and appends a reply for each of its requests to `replies`.
///
/// If the group must be resent instead, appends nothing and returns the mode in which to resend it.
pub(crate) fn decode_group(
    group: &[Request],
    mode: SendMode,
    values: &[Value],
    replies: &mut Vec<ReplyEnvelope>,
) -> Option<SendMode> {
    if let [request] = group
        && membership::is_membership_request(request)
    {
        replies.push(ReplyEnvelope { request_id: request.request_id, reply: membership::decode(request, values) });
        return None;
    }

    let operation = Operation::of(&group[0], mode);

    // If part of a release has taken effect, the resend will find those keys missing, and must not report them as lost.
    // `shared_lock.lua` can fail after it has removed a holder, so even its error does not prove that nothing happened.
    let errors = || values.iter().filter_map(as_server_error);
    let may_have_run = errors().count() < values.len()
        || (matches!(operation, Some(Operation::Shared(_))) && !errors().all(is_rejected_before_running));
    let resend = SendMode { is_resend: mode.is_resend || may_have_run, ..mode };

    // `NOSCRIPT` makes no sense once the source has been sent, so it then counts as an ordinary error.
    if !mode.send_source && errors().any(|error| error.code() == "NOSCRIPT") {
        return Some(SendMode { send_source: true, ..resend });
    }

    // The server may have refused only the queue action, without which the lock still works.
    if group.iter().any(|request| !command::effective_queue_action(request, mode).is_none())
        && errors().next().is_some()
    {
        return Some(SendMode { unbatched: true, ..resend });
    }

    let Some(operation) = operation else {
        replies.push(ReplyEnvelope { request_id: group[0].request_id, reply: command::decode(&group[0], values) });
        return None;
    };

    // A single key may have caused the error, and must not fail the other keys.
    let keys_per_eval = operation.keys_per_eval(group, mode);
    if keys_per_eval > 1 && errors().next().is_some() {
        return Some(SendMode { unbatched: true, ..resend });
    }

    let mut votes = values.iter().flat_map(|value| split_votes(operation, value, keys_per_eval));
    for request in group {
        let decode_next_vote = |_key| command::decode_key_reply(request, votes.next().unwrap_or(&MISSING_VOTE));
        let mut reply: Reply = request.keys.iter().map(decode_next_vote).collect();

        // A resent release may find keys missing because it has deleted them itself, so it casts no vote on those.
        if mode.is_resend
            && request.command.is_release()
            && let Reply::Vote(vote) = &mut reply
        {
            vote.refused = KeyMask::NONE;
        }
        replies.push(ReplyEnvelope { request_id: request.request_id, reply });
    }
    None
}

/// Splits the value of one eval into the votes on its keys.
fn split_votes(operation: Operation, value: &Value, key_count: usize) -> impl Iterator<Item = &Value> {
    (0..key_count).map(move |index| match value {
        Value::Array(votes) if votes.len() == key_count => &votes[index],
        Value::Int(1) if operation.abbreviates_grants() => value,
        Value::ServerError(_) => value,
        _ => &MISSING_VOTE,
    })
}

/// Whether the server has rejected a script without running any of it.
fn is_rejected_before_running(error: &ServerError) -> bool {
    matches!(error.code(), "NOSCRIPT" | "NOPERM")
}

fn as_server_error(value: &Value) -> Option<&ServerError> {
    match value {
        Value::ServerError(error) => Some(error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use quorlock_core::{Command, Keys, NodeErrorKind, QueueAction, QueueStatus, Vote};

    use super::*;
    use crate::codec::coalesce::tests::{ACQUIRE, BY_HASH, EXTEND, WAITER, request};

    const RECORD_TOKENS: Command = Command::RecordTokens { ttl_ms: 5000 };

    fn decode_replies(group: &[Request], mode: SendMode, values: &[Value]) -> Result<Vec<Reply>, SendMode> {
        let mut envelopes = Vec::new();
        match decode_group(group, mode, values, &mut envelopes) {
            Some(mode) => Err(mode),
            None => Ok(envelopes.into_iter().map(|envelope| envelope.reply).collect()),
        }
    }

    fn error(line: &str) -> Value {
        redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap()
    }

    /// The value of an eval with these votes.
    fn votes<const N: usize>(votes: [i64; N]) -> Value {
        Value::Array(votes.map(Value::Int).to_vec())
    }

    const UNBATCHED: SendMode = SendMode { unbatched: true, ..BY_HASH };
    const GRANTED: Reply = Reply::Vote(Vote::new(KeyMask::FIRST, KeyMask::NONE));
    const REFUSED: Reply = Reply::Vote(Vote::new(KeyMask::NONE, KeyMask::FIRST));

    #[test]
    fn keys_with_separate_evals_have_one_value_each() {
        let pair = [request(Command::Release, Keys::many(vec!["a".into(), "b".into()]))];
        let reply = Reply::Vote(Vote::new(KeyMask::FIRST, KeyMask::from_bits(0b10)));
        assert_eq!(decode_replies(&pair, UNBATCHED, &[Value::Int(1), votes([0])]), Ok(vec![reply]));
    }

    #[test]
    fn a_resent_release_does_not_report_that_the_key_was_gone() {
        let resend = SendMode { is_resend: true, ..BY_HASH };
        let group = ["k", "l"].map(|key| request(Command::Release, Keys::one(key)));
        let no_vote = Reply::Vote(Vote::new(KeyMask::NONE, KeyMask::NONE));
        assert_eq!(decode_replies(&group, resend, &[votes([1, 0])]), Ok(vec![GRANTED, no_vote]));

        let extension = [request(EXTEND, Keys::one("k"))];
        assert_eq!(decode_replies(&extension, resend, &[votes([0])]), Ok(vec![REFUSED]));
    }

    #[test]
    fn every_key_has_its_own_bit() {
        let keys = Keys::many(vec!["a".into(), "b".into(), "c".into()]);
        let replies = decode_replies(&[request(ACQUIRE, keys)], BY_HASH, &[Value::Okay, Value::Nil, Value::Okay]);
        assert_eq!(replies, Ok(vec![Reply::Vote(Vote::new(KeyMask::from_bits(0b101), KeyMask::from_bits(0b010)))]));
    }

    #[test]
    fn each_request_of_a_coalesced_eval_gets_its_own_reply() {
        let pair = Keys::many(vec!["a".into(), "b".into()]);
        let group = [request(EXTEND, Keys::one("k")), request(EXTEND, pair), request(EXTEND, Keys::one("l"))];
        let values = [Value::Array([1, 0, 1, 0].map(Value::Int).to_vec())];
        let two = Reply::Vote(Vote::new(KeyMask::from_bits(0b10), KeyMask::FIRST));
        assert_eq!(decode_replies(&group, BY_HASH, &values), Ok(vec![GRANTED, two, REFUSED]));
    }

    #[test]
    fn an_extension_reports_that_an_operator_has_revoked_the_lock() {
        let revoked = Reply::Vote(Vote { is_revoked: true, ..Vote::new(KeyMask::NONE, KeyMask::FIRST) });
        assert_eq!(
            decode_replies(&[request(EXTEND, Keys::one("k"))], BY_HASH, &[votes([-1])]),
            Ok(vec![revoked.clone()])
        );

        let fenced = Request {
            tokens: Some(quorlock_core::TokenRange::starting_at(1000)),
            ..request(RECORD_TOKENS, Keys::one("k"))
        };
        assert_eq!(decode_replies(&[fenced], BY_HASH, &[Value::Array(vec![Value::Int(-1)])]), Ok(vec![revoked]));

        let pair = [request(EXTEND, Keys::many(vec!["a".into(), "b".into()]))];
        let replies = decode_replies(&pair, UNBATCHED, &[votes([-1]), error("NOPERM no")]).unwrap();
        assert_matches!(
            replies[..],
            [Reply::Vote(Vote { granted: KeyMask::NONE, refused: KeyMask::FIRST, error: Some(_), .. })]
        );
    }

    #[test]
    fn a_revoked_lock_refuses_to_be_shortened() {
        let group = [request(Command::Shorten { ttl_ms: 70 }, Keys::one("k"))];
        assert_eq!(decode_replies(&group, BY_HASH, &[votes([-1])]), Ok(vec![REFUSED]));
    }

    #[test]
    fn a_single_1_means_that_every_lock_was_released_extended_or_shortened() {
        for command in [Command::Release, EXTEND, Command::Shorten { ttl_ms: 70 }] {
            let group = ["k", "l", "m"].map(|key| request(command.clone(), Keys::one(key)));
            assert_eq!(decode_replies(&group, BY_HASH, &[Value::Int(1)]), Ok(vec![GRANTED, GRANTED, GRANTED]));
        }
    }

    #[test]
    fn a_release_reports_which_waiter_was_notified() {
        let waiter_id = Value::BulkString(WAITER.to_string().into());
        let reply = Reply::Vote(Vote { notified: vec![(0, WAITER)], ..Vote::new(KeyMask::FIRST, KeyMask::NONE) });
        let group = ["k", "l", "m"]
            .map(|key| Request { queue_action: QueueAction::NotifyNext, ..request(Command::Release, Keys::one(key)) });
        let notified = [Value::Array(vec![waiter_id.clone()])];
        assert_eq!(decode_replies(&group[..1], BY_HASH, &notified), Ok(vec![reply.clone()]));

        let values = [Value::Array(vec![Value::Int(1), waiter_id, Value::Int(0)])];
        assert_eq!(decode_replies(&group, BY_HASH, &values), Ok(vec![GRANTED, reply, REFUSED]));

        let plain = [request(Command::Release, Keys::one("k"))];
        assert_matches!(
            decode_replies(&plain, BY_HASH, &notified).as_deref(),
            Ok([Reply::Vote(Vote { error: Some(_), .. })])
        );
    }

    #[test]
    fn a_release_is_resent_without_the_queue_if_the_server_refuses_that() {
        let group = [Request { queue_action: QueueAction::NotifyNext, ..request(Command::Release, Keys::one("k")) }];
        assert_eq!(decode_replies(&group, BY_HASH, &[error("NOPERM No permissions to access a key")]), Err(UNBATCHED));
        assert_eq!(decode_replies(&group, UNBATCHED, &[Value::Int(1)]), Ok(vec![GRANTED]));
    }

    #[test]
    fn a_release_that_has_succeeded_for_one_of_its_keys_does_not_report_that_key_as_gone_when_it_is_resent() {
        let keys = Keys::many(vec!["a".into(), "b".into()]);
        let group = [request(Command::Release, keys)];
        let resend = decode_replies(&group, UNBATCHED, &[Value::Int(1), error("NOSCRIPT no")]).unwrap_err();
        let reply = Reply::Vote(Vote::new(KeyMask::from_bits(0b10), KeyMask::NONE));
        assert_eq!(decode_replies(&group, resend, &[votes([0]), Value::Int(1)]), Ok(vec![reply]));
    }

    #[test]
    fn an_enqueue_reports_the_waiters_ahead_and_the_free_permits() {
        let permits = Keys::many(vec!["k".into(), "k:quorlock:permit:1".into()]);
        let group = [request(Command::Enqueue { waiter: WAITER, waited_us: 0, shared: false }, permits)];
        let decode_status = |numbers: &[i64]| {
            let values = [Value::Array(numbers.iter().copied().map(Value::Int).collect())];
            decode_replies(&group, BY_HASH, &values).unwrap().remove(0)
        };
        let enqueued = |free_permits: &[usize], remaining| {
            Reply::Enqueued(QueueStatus {
                ahead: 3,
                free_permits: free_permits.iter().copied().collect(),
                remaining,
                will_notify: free_permits.is_empty(),
            })
        };
        assert_eq!(decode_status(&[3, -1, 0, 0, 1]), enqueued(&[0, 1], Duration::MAX));
        assert_eq!(decode_status(&[3, 70, 0, 1]), enqueued(&[1], Duration::from_millis(70)));
        assert_eq!(decode_status(&[3, 70, 1]), enqueued(&[], Duration::from_millis(70)));

        for invalid in [&[-1, 0, 0][..], &[3, 0, 0, 2], &[3, 0, 0, -1], &[3, 0]] {
            assert_matches!(
                decode_status(invalid),
                Reply::Vote(Vote { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_), .. }),
                "{invalid:?}"
            );
        }
    }

    #[test]
    fn a_coalesced_eval_that_fails_is_resent_for_each_key() {
        let group = ["k", "l", "m"].map(|key| request(Command::Release, Keys::one(key)));
        assert_eq!(decode_replies(&group, BY_HASH, &[error("NOPERM no")]), Err(UNBATCHED));

        let no_script = [error("NOSCRIPT no")];
        assert_eq!(decode_replies(&group, BY_HASH, &no_script), Err(SendMode { send_source: true, ..BY_HASH }));
        assert_eq!(
            decode_replies(&group[..1], UNBATCHED, &no_script),
            Err(SendMode { send_source: true, ..UNBATCHED })
        );

        // The request is not resent a third time, whatever the server replies.
        let last = decode_replies(&group[..1], SendMode { send_source: true, ..UNBATCHED }, &no_script);
        assert_matches!(
            last.as_deref(),
            Ok([Reply::Vote(Vote { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_), .. })])
        );
    }

    #[test]
    fn an_eval_for_one_key_that_fails_is_not_resent() {
        let replies = decode_replies(&[request(EXTEND, Keys::one("k"))], BY_HASH, &[error("NOPERM no")]);
        assert_matches!(replies.as_deref(), Ok([Reply::Vote(Vote { error: Some(_), .. })]));
    }

    #[test]
    fn an_array_of_the_wrong_length_is_an_error_for_every_request() {
        let group = ["k", "l", "m"].map(|key| request(Command::Release, Keys::one(key)));
        for values in [&[Value::Array(vec![Value::Int(1)])][..], &[Value::Int(0)], &[]] {
            for reply in decode_replies(&group, BY_HASH, values).unwrap() {
                assert_matches!(
                    reply,
                    Reply::Vote(Vote { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(_), .. })
                );
            }
        }
    }

    #[test]
    fn a_value_that_fits_another_command_is_an_error() {
        let fenced = |command| {
            let tokens = Some(quorlock_core::TokenRange::starting_at(1000));
            [Request { tokens, ..request(command, Keys::one("k")) }]
        };
        let array = |value: Value| [Value::Array(vec![value])];
        let is_error = |group: &[Request], mode, values: &[Value]| {
            let replies = decode_replies(group, mode, values).unwrap();
            matches!(
                &replies[..],
                [Reply::Vote(Vote { granted: KeyMask::NONE, refused: KeyMask::NONE, error: Some(error), .. })]
                    if error.kind == NodeErrorKind::Protocol
            )
        };
        for mode in [BY_HASH, UNBATCHED] {
            assert_eq!(decode_replies(&fenced(ACQUIRE), mode, &array(Value::Int(1))), Ok(vec![GRANTED]));
            assert_eq!(decode_replies(&fenced(ACQUIRE), mode, &array(Value::Int(0))), Ok(vec![REFUSED]));
            for invalid in
                [Value::Okay, Value::Nil, Value::Int(2), Value::Boolean(true), Value::Array(vec![Value::Int(1)])]
            {
                assert!(is_error(&fenced(ACQUIRE), mode, &array(invalid.clone())), "{invalid:?}");
            }
            for invalid in [Value::Okay, Value::Nil, Value::Int(1), Value::Array(vec![Value::Int(1), Value::Int(1)])] {
                assert!(is_error(&fenced(ACQUIRE), mode, std::slice::from_ref(&invalid)), "{invalid:?}");
                assert!(is_error(&fenced(RECORD_TOKENS), mode, std::slice::from_ref(&invalid)), "{invalid:?}");
            }
        }

        for invalid in [Value::Int(1), Value::BulkString(b"OK".to_vec()), Value::SimpleString("ok".into())] {
            assert!(is_error(&[request(ACQUIRE, Keys::one("k"))], BY_HASH, &[invalid]));
        }
    }

    #[test]
    fn a_value_that_does_not_fit_is_an_error_and_never_a_vote() {
        let fit = |command, value: &Value| matches!(command, Command::Release) && matches!(value, Value::Int(0 | 1));
        let values = [Value::Int(7), Value::SimpleString("yes".into()), Value::Array(vec![]), Value::Double(1.0)];
        for command in [ACQUIRE, EXTEND, Command::Release] {
            for value in &values {
                assert!(!fit(command.clone(), value));
                let group = [request(command.clone(), Keys::one("k"))];
                let replies = decode_replies(&group, BY_HASH, std::slice::from_ref(value)).unwrap();
                let [Reply::Vote(Vote { granted, refused, error, .. })] = &replies[..] else {
                    panic!("a vote was expected")
                };
                assert_eq!(
                    (*granted, *refused, error.as_ref().map(|error| error.kind)),
                    (KeyMask::NONE, KeyMask::NONE, Some(NodeErrorKind::Protocol))
                );
            }
        }
    }
}
