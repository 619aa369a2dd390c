//! Converts the errors of the server, of redis-rs and of the operating system into [`NodeError`]s.
//!
//! An error is classified here, when it is parsed, so that other code can decide by its [`NodeErrorKind`] and treat the
//! message as text for people. Messages must never contain a part of a password, so [`from_login`] does not repeat
//! the reply to a command that had one. As a second defence, code that knows the password calls [`NodeError::redact`].

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;

use quorlock_core::{NodeError, NodeErrorKind, Symptom};
use redis::{ErrorKind, RedisError, ServerError, Value};

use crate::options::Options;

/// Phrases by which a server reports that a script has called a forbidden command. The first is from Redis up to 7.0,
/// and the second from Redis 7.2 and later and from Valkey. Managed services use the third for commands that they allow
/// only outside of scripts.
const DENIED_IN_SCRIPT: [&str; 3] =
    ["user executing the script can't", "ACL failure in script", "not allowed from script"];

/// The only words that are shown of a reply to a command with a password. The first match wins, so a phrase precedes
/// its shorter forms.
const KNOWN_LOGIN_REFUSALS: &[&str] = &[
    "WRONGPASS invalid username-password pair or user is disabled",
    "WRONGPASS invalid username-password pair",
    "WRONGPASS",
    "NOAUTH Authentication required",
    "NOAUTH",
    "NOPERM",
    "NOPROTO unsupported protocol version",
    "NOPROTO",
    "DENIED Redis is running in protected mode",
    "DENIED Running in protected mode",
    "DENIED",
    "LOADING",
    "BUSY",
    "ERR max number of clients reached",
    "ERR max number of clients",
    "ERR invalid password",
    "ERR Client sent AUTH, but no password is set",
    "ERR unknown command 'HELLO'",
    "ERR unknown command 'PROXY'",
    "ERR unknown command",
];

/// Converts the server's error reply to a command.
pub(super) fn from_server(error: &ServerError) -> NodeError {
    let (code, details) = split_code_and_details(error);
    let message = match code {
        "ASK" | "TRYAGAIN" => "the cluster is moving the slot of the locks to another server".to_owned(),
        code => format!("{code} {}{}", hide_user_name(details), hint(code, details)),
    };
    NodeError::new(classify_reply(code, details), message.trim_end()).with_symptom(find_symptom(code, details))
}

/// Converts the server's refusal of `HELLO` or `AUTH`.
///
/// A proxy may quote the refused command, cut short or escaped, and no search for the password would find every such
/// form. So if a password was sent, the message is built only from [`KNOWN_LOGIN_REFUSALS`], never from the reply.
pub(super) fn from_login(error: &RedisError, password: Option<&str>) -> NodeError {
    if error.kind() == ErrorKind::RESP3NotSupported {
        return NodeError::new(NodeErrorKind::Protocol, "it does not know the command");
    }

    let (code, details) = (error.code().unwrap_or_default(), sanitize(error.detail().unwrap_or_default()));
    let reply = format!("{code} {details}");
    let shown = if password.is_some() { describe_login_refusal(&reply) } else { reply.trim_end().to_owned() };
    NodeError::new(classify(code, details), shown + hint(code, details)).with_symptom(find_symptom(code, details))
}

/// Returns the known phrase with which the reply begins, and says so if that leaves something out.
fn describe_login_refusal(reply: &str) -> String {
    let reply = reply.trim_end_matches(['.', ' ']);
    let begins_with =
        |phrase: &str| reply.strip_prefix(phrase).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));

    match KNOWN_LOGIN_REFUSALS.iter().find(|phrase| begins_with(phrase)) {
        Some(&phrase) if phrase == reply => phrase.to_owned(),
        Some(phrase) => format!("{phrase}. The rest of the reply is not shown, because it may quote the password."),
        None => "the reply to the login is not shown, because it may quote the password".to_owned(),
    }
}

/// Converts an error that concerns the whole connection, during the handshake or later.
pub(super) fn from_connection(error: &RedisError) -> NodeError {
    let kind = match error.kind() {
        ErrorKind::AuthenticationFailed => NodeErrorKind::Auth,
        ErrorKind::Parse | ErrorKind::UnexpectedReturnType | ErrorKind::RESP3NotSupported => NodeErrorKind::Protocol,
        _ if error.is_timeout() => NodeErrorKind::Timeout,
        _ => error.code().map_or(NodeErrorKind::Connect, |code| classify(code, error.detail().unwrap_or_default())),
    };

    if error.is_connection_dropped() {
        return NodeError::new(kind, "the connection was closed").with_symptom(Symptom::Closed);
    }
    if error.kind() == ErrorKind::Parse {
        // The parser's own message quotes bytes of the reply, so it is not shown.
        return NodeError::new(kind, "the server's answer is not valid RESP");
    }
    let symptom = error.code().and_then(|code| find_symptom(code, error.detail().unwrap_or_default()));
    NodeError::new(kind, hide_user_name(sanitize(&error.to_string()))).with_symptom(symptom)
}

/// Converts an error of the operating system. `operation` says what has failed, as in `connect to 10.0.0.1:6379`.
pub(super) fn from_io(error: &io::Error, operation: &str) -> NodeError {
    let kind = if error.kind() == io::ErrorKind::TimedOut { NodeErrorKind::Timeout } else { NodeErrorKind::Connect };
    let symptom = match error.kind() {
        io::ErrorKind::ConnectionRefused => Some(Symptom::Refused),
        io::ErrorKind::PermissionDenied => Some(Symptom::NotAllowed),
        _ => None,
    };
    NodeError::new(kind, format!("{operation}: {error}")).with_symptom(symptom)
}

/// The value of [`NodeError::loopback_port`] for a failure to connect to `address`.
pub(super) fn loopback_port(address: SocketAddr) -> Option<u16> {
    address.ip().is_loopback().then_some(address.port())
}

/// Returns an error if this reply says that the hash slot of the locks is on another server, or that the cluster is
/// down as far as this server can tell.
pub(super) fn from_cluster(value: &Value) -> Option<NodeError> {
    let Value::ServerError(error) = value else { return None };
    matches!(error.code(), "MOVED" | "CLUSTERDOWN").then(|| from_server(error))
}

pub(super) fn cluster_down_error() -> NodeError {
    NodeError::new(NodeErrorKind::ClusterDown, "the server is running, but says that its cluster is down")
}

/// The error for a sharded subscription that the cluster has ended.
pub(super) fn hash_slot_moved_error() -> NodeError {
    NodeError::new(NodeErrorKind::NotMaster, "the slot of the locks has moved to another server")
}

/// The error with which a connection ends after a reply for which [`is_demotion`] holds.
pub(super) fn demotion_error() -> NodeError {
    NodeError::new(NodeErrorKind::ReadOnly, "the server has become a replica")
}

/// Whether this reply shows that the server has become a replica since the handshake. Redis 6.2 embeds the `READONLY`
/// code in the text of a script's error.
pub(super) fn is_demotion(value: &Value) -> bool {
    let Value::ServerError(error) = value else { return false };
    matches!(error.code(), "READONLY" | "MASTERDOWN")
        || error.details().is_some_and(|details| details.contains("-READONLY "))
}

/// Whether the server has refused a command only because of its keys: either an ACL denies them, or this server of a
/// cluster cannot serve their hash slots.
pub(super) fn is_key_refusal(error: &ServerError) -> bool {
    let is_about_hash_slots = matches!(error.code(), "MOVED" | "ASK" | "TRYAGAIN" | "CROSSSLOT" | "CLUSTERDOWN");
    is_about_hash_slots || from_server(error).kind == NodeErrorKind::KeyDenied
}

/// Whether an ACL denies a pub/sub channel, as opposed to the command.
pub(super) fn is_channel_refusal(error: &ServerError) -> bool {
    error.code() == "NOPERM" && error.details().is_some_and(|details| details.contains("channel"))
}

/// Prefixes the message with where or in which step the attempt to connect has failed.
pub(super) fn with_context(context: impl Display, error: NodeError) -> NodeError {
    // These two kinds stand for the reply to a single command, whereas the result describes the whole attempt.
    let is_reply = matches!(error.kind, NodeErrorKind::CommandFailed | NodeErrorKind::Demoted);
    let kind = if is_reply { error.kind.general_kind() } else { error.kind };
    NodeError { kind, message: format!("{context}: {}", error.message).into(), ..error }
}

/// Adds that the error concerns the Sentinels at these addresses, and not the server that stores the locks.
pub(super) fn add_sentinel_context(addresses: &str, error: NodeError) -> NodeError {
    NodeError { loopback_port: None, ..with_context(format!("Sentinel {addresses}"), error) }
}

/// Adds that the failing address came from the Sentinels or the cluster. Such an address may be reachable only within
/// their network, in which case the user needs `natMap`.
pub(super) fn add_discovery_context(options: &Options, error: NodeError) -> NodeError {
    let source = if options.has_sentinels() { "The Sentinels name" } else { "The cluster names" };
    let nat_note = if options.nat_map.is_empty() { "" } else { ", or one that natMap translates to it" };
    let message = format!("{}. {source} this address{nat_note}", error.message).into();
    NodeError { loopback_port: None, message, ..error }
}

/// Refines [`classify`] with the cases that apply only to the reply to a command.
fn classify_reply(code: &str, details: &str) -> NodeErrorKind {
    if DENIED_IN_SCRIPT.iter().any(|phrase| details.contains(phrase)) {
        return if is_key_denial(details) { NodeErrorKind::KeyDenied } else { NodeErrorKind::NoPerm };
    }

    match (code, classify(code, details)) {
        ("ERR", NodeErrorKind::Protocol) => NodeErrorKind::CommandFailed,
        ("READONLY", _) => NodeErrorKind::Demoted,
        (_, kind) => kind,
    }
}

/// Maps a Redis error code, which is the first word of an error reply, and the text after it to an error kind.
fn classify(code: &str, details: &str) -> NodeErrorKind {
    match code {
        // The server closes the connection after this error.
        "ERR" if details.starts_with("max number of clients") => NodeErrorKind::TooManyClients,
        // Proxies and some managed services report failed authentication with the generic code.
        "ERR" if details.starts_with("invalid password") || details.starts_with("Client sent AUTH") => {
            NodeErrorKind::Auth
        }
        // DENIED comes from protected mode, in which a server without a password refuses remote clients.
        "NOAUTH" | "WRONGPASS" | "DENIED" => NodeErrorKind::Auth,
        "NOPERM" if is_key_denial(details) => NodeErrorKind::KeyDenied,
        "NOPERM" => NodeErrorKind::NoPerm,
        "OOM" => NodeErrorKind::Oom,
        // The server accepts no writes because it is a replica, a snapshot has failed, or it has too few replicas.
        "READONLY" | "MISCONF" | "NOREPLICAS" => NodeErrorKind::ReadOnly,
        // These conditions are transient.
        "LOADING" | "BUSY" | "TRYAGAIN" | "ASK" => NodeErrorKind::Loading,
        "CLUSTERDOWN" => NodeErrorKind::ClusterDown,
        // MASTERDOWN comes from a replica that has lost its primary.
        "MOVED" | "MASTERDOWN" => NodeErrorKind::NotMaster,
        _ => NodeErrorKind::Protocol,
    }
}

/// Recognizes the error replies whose cause the public error code does not reveal.
fn find_symptom(code: &str, details: &str) -> Option<Symptom> {
    match classify_reply(code, details) {
        NodeErrorKind::TooManyClients => Some(Symptom::TooManyClients),
        NodeErrorKind::KeyDenied => Some(Symptom::KeyDenied),
        _ => None,
    }
}

/// Whether the text of an ACL error is about a key. Redis 6.2 says "one of the keys used as arguments", and later
/// servers say "a key".
fn is_key_denial(details: &str) -> bool {
    details.contains("to access a key") || details.contains("to access one of the keys")
}

/// Advice to append to errors whose remedy follows neither from the server's text nor from the error kind.
fn hint(code: &str, details: &str) -> &'static str {
    match code {
        // "All its clients" includes local ones, which have worked without a password so far.
        "DENIED" if details.contains("protected mode") => {
            " Set requirepass in its configuration, and give all its clients that password."
        }
        "ERR" if details.starts_with("max number of clients") => ": end some connections, then raise maxclients",
        _ => "",
    }
}

/// Returns an error's code and sanitized text. Redis 6.2 wraps the error of a command within a script in a generic
/// error, so in that case the inner error is returned.
fn split_code_and_details(error: &ServerError) -> (&str, &str) {
    let details = sanitize(error.details().unwrap_or_default());
    let inner = details.strip_prefix("Error running script").and_then(|text| text.split_once(": -")?.1.split_once(' '));
    inner.unwrap_or((error.code(), details))
}

/// From Redis 7.2 on, a refusal by an ACL names the user. This restores the wording of earlier versions.
fn hide_user_name(text: &str) -> String {
    let parts =
        text.split_once("User ").and_then(|(before, rest)| Some((before, rest.split_once(" has no permissions")?.1)));
    parts.map_or_else(|| text.to_owned(), |(before, after)| format!("{before}this user has no permissions{after}"))
}

/// Cuts off the parts of a server's error text that users should not see.
fn sanitize(text: &str) -> &str {
    // Servers quote the arguments of an unknown command, and those of AUTH and HELLO may include the password.
    let text = text.split(", with args beginning with").next().unwrap_or_default();

    // The long advice about protected mode is replaced by our own hint.
    let text = text.split(" If you want to connect from external").next().unwrap_or_default();

    // A location within one of our scripts means nothing to users.
    let location_start = if text.contains(" on @user_script") { text.rfind(" script: ") } else { None };
    &text[..location_start.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_denied_within_a_script_is_no_perm_on_every_server() {
        let code = |line: &str| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => from_server(&error).kind,
            other => panic!("{other:?}"),
        };
        let denied = [
            "ERR Error running script (call to f_1): @user_script:1: The user executing the script can't run this command",
            "ERR The user executing the script can't run this command or subcommand script: 1, on @user_script:1.",
            "ERR ACL failure in script: User u has no permissions to run the 'time' command script: 1, on @user_script:1.",
            "NOPERM User u has no permissions to run the 'time' command",
        ];
        for line in denied {
            assert_eq!(code(line), NodeErrorKind::NoPerm, "{line}");
        }
        assert_eq!(code("ERR unknown command 'TIME'"), NodeErrorKind::CommandFailed);
        let out_of_memory =
            "ERR Error running script (call to f_1): @user_script:1: @user_script: 1: -OOM command not allowed";
        assert_eq!(code(out_of_memory), NodeErrorKind::Oom);
        for line in [
            "NOPERM this user has no permissions to access one of the keys used as arguments",
            "NOPERM No permissions to access a key",
            "ERR ACL failure in script: No permissions to access a key script: 1, on @user_script:1.",
        ] {
            assert_eq!(code(line), NodeErrorKind::KeyDenied, "{line}");
        }
    }

    #[test]
    fn hints_are_added_only_where_the_remedy_is_not_obvious() {
        let convert = |line: &str| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => from_server(&error),
            other => panic!("{other:?}"),
        };
        let denied = "DENIED Redis is running in protected mode because protected mode is enabled and no password is set for \
            the default user. In this mode connections are only accepted from the loopback interface. If you want to connect \
            from external computers to Redis you may adopt one of the following solutions: 1) Just disable protected mode";
        for (line, code, advice) in [
            (
                denied,
                NodeErrorKind::Auth,
                " Set requirepass in its configuration, and give all its clients that password.",
            ),
            ("DENIED by a proxy", NodeErrorKind::Auth, ""),
            (
                "ERR max number of clients reached",
                NodeErrorKind::TooManyClients,
                ": end some connections, then raise maxclients",
            ),
            ("ERR max number of databases reached", NodeErrorKind::CommandFailed, ""),
            ("ERR invalid password", NodeErrorKind::Auth, ""),
            ("ERR Client sent AUTH, but no password is set", NodeErrorKind::Auth, ""),
            ("NOREPLICAS Not enough good replicas to write.", NodeErrorKind::ReadOnly, ""),
            ("READONLY You can't write against a read only replica.", NodeErrorKind::Demoted, ""),
            ("MASTERDOWN Link with MASTER is down", NodeErrorKind::NotMaster, ""),
        ] {
            let server_text = line.split(" If you want").next().unwrap();
            let error = convert(line);
            assert_eq!((error.kind, &*error.message), (code, format!("{server_text}{advice}").as_str()));
        }
    }

    #[test]
    fn the_location_within_a_script_is_cut_off_on_redis_and_on_valkey() {
        for location in ["script: 4c3f, on @user_script:138.", "script: on @user_script:138."] {
            assert_eq!(sanitize(&format!("ERR ACL failure in script: no {location}")), "ERR ACL failure in script: no");
        }
    }

    #[test]
    fn a_hash_slot_migration_is_a_transient_error() {
        for line in ["-ASK 1236 10.0.0.1:6379\r\n", "-TRYAGAIN Multiple keys request during rehashing of slot\r\n"] {
            let Ok(Value::ServerError(error)) = redis::parse_redis_value(line.as_bytes()) else { panic!("{line}") };
            let NodeError { kind: code, message, .. } = from_server(&error);
            assert!(code == NodeErrorKind::Loading && message.contains("moving the slot"), "{message}");
        }
    }

    #[test]
    fn quoted_arguments_are_removed_from_errors() {
        let line = "-ERR unknown command 'HELLO', with args beginning with: '3' 'AUTH' 'default' 'secret' \r\n";
        let Ok(Value::ServerError(error)) = redis::parse_redis_value(line.as_bytes()) else { panic!("{line}") };
        assert_eq!(&*from_server(&error).message, "ERR unknown command 'HELLO'");
        let text = &*from_connection(&RedisError::from(error)).message;
        assert!(text.contains("unknown command 'HELLO'") && !text.contains("secret"), "{text}");
        let line = "-ERR ACL failure in script: No permissions to access a key script: 1, on @user_script:1.\r\n";
        let Ok(Value::ServerError(error)) = redis::parse_redis_value(line.as_bytes()) else { panic!("{line}") };
        assert_eq!(&*from_server(&error).message, "ERR ACL failure in script: No permissions to access a key");
        let quoted = NodeError::new(NodeErrorKind::Protocol, "no such option: secret").redact(Some("secret"));
        assert!(quoted.kind == NodeErrorKind::Protocol && !quoted.message.contains("secret"));
    }

    #[test]
    fn a_refused_login_shows_the_same_message_whatever_it_quotes() {
        let convert = |line: &str, password| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap()
        {
            Value::ServerError(error) => from_login(&error.into(), password).message,
            other => panic!("{other:?}"),
        };

        let command = "HELLO 3 AUTH default s3cr3t";
        for start in KNOWN_LOGIN_REFUSALS.iter().map(|phrase| format!("{phrase} ")).chain([String::new()]) {
            let expected = convert(&format!("{start}?"), Some("s3cr3t"));
            for first in 0..command.len() {
                for end in first + 1..=command.len() {
                    let quote = command[first..end].trim();
                    if !quote.is_empty() {
                        assert_eq!(convert(&format!("{start}{quote}"), Some("s3cr3t")), expected, "{start}{quote}");
                    }
                }
            }
        }

        assert_eq!(&*convert("ERR quota exceeded", None), "ERR quota exceeded");
        assert_eq!(&*convert("ERR invalid password", Some("s3cr3t")), "ERR invalid password");
    }

    #[test]
    fn the_symptom_of_a_reply_survives_added_context() {
        for (line, symptom) in [
            ("ERR max number of clients reached", Some(Symptom::TooManyClients)),
            ("NOPERM No permissions to access a key", Some(Symptom::KeyDenied)),
            ("NOPERM User u has no permissions to run the 'time' command", None),
        ] {
            let reply = redis::parse_redis_value(format!("-{line}\r\n").as_bytes());
            let Ok(Value::ServerError(error)) = reply else { panic!("{line}") };

            let error = add_sentinel_context("a:26379", from_server(&error));
            assert_eq!(error.symptom, symptom, "{line}");
        }
    }

    #[test]
    fn neither_a_sentinel_nor_an_announced_address_counts_as_a_missing_local_server() {
        let options = Options::new(crate::Address::Tcp { hosts: Vec::new() });
        let refused = || NodeError { loopback_port: Some(7000), ..NodeError::new(NodeErrorKind::Connect, "refused") };

        assert_eq!(add_sentinel_context("a:26379", refused()).loopback_port, None);
        assert_eq!(add_discovery_context(&options, refused()).loopback_port, None);
    }

    #[test]
    fn a_reply_is_shown_without_the_user_name_and_cannot_forge_lines_or_fill_a_log() {
        let show = |line: &str| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => from_server(&error).message,
            other => panic!("{other:?}"),
        };

        let denial = show("NOPERM User orders has no permissions to run the 'time' command");
        assert_eq!(&*denial, "NOPERM this user has no permissions to run the 'time' command");
        assert_eq!(&*show("ERR \x1b[2J\n\u{202e}größer"), r"ERR \u{1b}[2J\n\u{202e}größer");
        assert!(show(&"x".repeat(1_000_000)).len() < 1100);
    }

    #[test]
    fn only_read_only_errors_count_as_a_demotion() {
        let is_demotion_line =
            |line: &str| is_demotion(&redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap());
        assert!(is_demotion_line("READONLY You can't write against a read only replica."));
        assert!(is_demotion_line(
            "ERR Error running script (call to f_1): @user_script:1: -READONLY You can't write against"
        ));
        assert!(!is_demotion_line("MISCONF Redis is configured to save RDB snapshots"));
        assert!(!is_demotion_line("NOREPLICAS Not enough good replicas to write."));
        assert!(!is_demotion(&Value::Okay));
    }
}
