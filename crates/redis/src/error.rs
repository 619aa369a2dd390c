//! Turns errors of the server and of the connection into the faults of a vote. Their texts never contain a password.

use std::fmt::Display;
use std::io;

use quorlock_core::{NodeError, NodeErrorKind};
use redis::{ErrorKind, RedisError, ServerError, Value};

fn code_of(code: &str, details: &str) -> NodeErrorKind {
    match code {
        // The server closes the connection after this error.
        "ERR" if details.starts_with("max number of clients") => NodeErrorKind::TooManyClients,
        // Proxies, and some managed services.
        "ERR" if details.starts_with("invalid password") || details.starts_with("Client sent AUTH") => {
            NodeErrorKind::Auth
        }
        // In protected mode, a server without a password refuses clients on other machines.
        "NOAUTH" | "WRONGPASS" | "DENIED" => NodeErrorKind::Auth,
        "NOPERM" if is_about_key(details) => NodeErrorKind::KeyDenied,
        "NOPERM" => NodeErrorKind::NoPerm,
        "OOM" => NodeErrorKind::Oom,
        // The server accepts no writes: it is a replica, a snapshot has failed, or it has too few replicas.
        "READONLY" | "MISCONF" | "NOREPLICAS" => NodeErrorKind::ReadOnly,
        // The server will accept commands in a while.
        "LOADING" | "BUSY" | "TRYAGAIN" | "CLUSTERDOWN" | "ASK" => NodeErrorKind::Loading,
        // A replica that has lost its primary says MASTERDOWN.
        "MOVED" | "MASTERDOWN" => NodeErrorKind::NotMaster,
        _ => NodeErrorKind::Protocol,
    }
}

/// What to do, if neither the server's text nor the code says so.
fn hint(code: &str, details: &str) -> &'static str {
    match code {
        // Clients that have connected from the same machine need the password the next time.
        "DENIED" if details.contains("protected mode") => {
            " Set requirepass in its configuration, and give all its clients that password."
        }
        "ERR" if details.starts_with("max number of clients") => ": end some connections, then raise maxclients",
        _ => "",
    }
}

/// The error when a script calls a command that the ACL denies: first Redis up to 7.0, then Redis from 7.2 on and
/// Valkey. Managed services use the last one for commands that they allow only outside of scripts.
const DENIED_IN_SCRIPT: [&str; 3] =
    ["user executing the script can't", "ACL failure in script", "not allowed from script"];

/// Whether the ACL denies a key. Redis 6.2 says "one of the keys used as arguments", later servers say "a key".
fn is_about_key(details: &str) -> bool {
    details.contains("to access a key") || details.contains("to access one of the keys")
}

/// Whether the server has refused a command only because of its keys: an ACL denies them, or a cluster does not have them here.
pub(super) fn is_about_keys(error: &ServerError) -> bool {
    let is_about_slots = matches!(error.code(), "MOVED" | "ASK" | "TRYAGAIN" | "CROSSSLOT" | "CLUSTERDOWN");
    is_about_slots || from_server(error).code == NodeErrorKind::KeyDenied
}

/// Whether the ACL denies a channel, as opposed to the command.
pub(super) fn is_about_channel(error: &ServerError) -> bool {
    error.code() == "NOPERM" && error.details().is_some_and(|details| details.contains("channel"))
}

/// Removes the arguments that servers quote of an unknown command, since those of `AUTH` and `HELLO` contain the
/// password. Also removes the place in a script, which tells users nothing, and the long advice of the protected mode.
fn sanitize(text: &str) -> &str {
    let text = text.split(", with args beginning with").next().unwrap_or_default();
    let text = text.split(" If you want to connect from external").next().unwrap_or_default();
    let place = if text.contains(", on @user_script") { text.rfind(" script: ") } else { None };
    &text[..place.unwrap_or(text.len())]
}

/// The code and the text of an error. Redis 6.2 reports the error of a command in a script within the text of another one.
fn parts(error: &ServerError) -> (&str, &str) {
    let details = sanitize(error.details().unwrap_or_default());
    let inner = details.strip_prefix("Error running script").and_then(|text| text.split_once(": -")?.1.split_once(' '));
    inner.unwrap_or((error.code(), details))
}

pub(super) fn from_server(error: &ServerError) -> NodeError {
    let (code, details) = parts(error);
    let text = match code {
        "ASK" | "TRYAGAIN" => "the cluster is moving the slot of the locks to another server".to_owned(),
        code => format!("{code} {details}{}", hint(code, details)),
    };
    let is_denied = DENIED_IN_SCRIPT.iter().any(|words| details.contains(words));
    let code = if is_denied && is_about_key(details) {
        NodeErrorKind::KeyDenied
    } else if is_denied {
        NodeErrorKind::NoPerm
    } else {
        match (code, code_of(code, details)) {
            ("ERR", NodeErrorKind::Protocol) => NodeErrorKind::CommandFailed,
            ("READONLY", _) => NodeErrorKind::Demoted,
            (_, kind) => kind,
        }
    };
    NodeError::new(code, text.trim_end())
}

/// True if the server has become a replica since the handshake. Redis 6.2 reports it within the text of a script's
/// error.
pub(super) fn is_demotion(value: &Value) -> bool {
    let Value::ServerError(error) = value else { return false };
    matches!(error.code(), "READONLY" | "MASTERDOWN")
        || error.details().is_some_and(|details| details.contains("-READONLY "))
}

/// The fault of a server whose cluster has the locks on another one, or has lost this one.
pub(super) fn from_cluster(value: &Value) -> Option<NodeError> {
    let Value::ServerError(error) = value else { return None };
    matches!(error.code(), "MOVED" | "CLUSTERDOWN").then(|| from_server(error))
}

/// A cluster has ended a sharded subscription.
pub(super) fn hash_slot_moved() -> NodeError {
    NodeError::new(NodeErrorKind::NotMaster, "the slot of the locks has moved to another server")
}

pub(super) fn demotion() -> NodeError {
    NodeError::new(NodeErrorKind::ReadOnly, "the server has become a replica")
}

/// Converts an error of the connection, in the handshake or later.
pub(super) fn from_connection(error: &RedisError) -> NodeError {
    let code = match error.kind() {
        ErrorKind::AuthenticationFailed => NodeErrorKind::Auth,
        ErrorKind::Parse | ErrorKind::UnexpectedReturnType | ErrorKind::RESP3NotSupported => NodeErrorKind::Protocol,
        _ if error.is_timeout() => NodeErrorKind::Timeout,
        _ => error.code().map_or(NodeErrorKind::Connect, |code| code_of(code, error.detail().unwrap_or_default())),
    };
    if error.is_connection_dropped() {
        return NodeError::new(code, "the connection was closed");
    }
    if error.kind() == ErrorKind::Parse {
        // The parser's text has bytes of the answer.
        return NodeError::new(code, "the server's answer is not valid RESP");
    }
    NodeError::new(code, sanitize(&error.to_string()))
}

pub(super) fn from_io(error: &io::Error, doing: &str) -> NodeError {
    let code = if error.kind() == io::ErrorKind::TimedOut { NodeErrorKind::Timeout } else { NodeErrorKind::Connect };
    NodeError::new(code, format!("{doing}: {error}"))
}

/// Names the address where it happened.
pub(super) fn with_address(address: &impl Display, NodeError { code, message }: NodeError) -> NodeError {
    let code =
        if matches!(code, NodeErrorKind::CommandFailed | NodeErrorKind::Demoted) { code.general() } else { code };
    NodeError::new(code, format!("{address}: {message}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_denied_within_a_script_is_no_perm_on_every_server() {
        let code = |line: &str| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => from_server(&error).code,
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
        let full = "ERR Error running script (call to f_1): @user_script:1: @user_script: 1: -OOM command not allowed";
        assert_eq!(code(full), NodeErrorKind::Oom);
        for line in [
            "NOPERM this user has no permissions to access one of the keys used as arguments",
            "NOPERM No permissions to access a key",
            "ERR ACL failure in script: No permissions to access a key script: 1, on @user_script:1.",
        ] {
            assert_eq!(code(line), NodeErrorKind::KeyDenied, "{line}");
        }
    }

    #[test]
    fn only_an_error_whose_code_is_no_help_says_what_to_do() {
        let fault = |line: &str| match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap() {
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
            ("MASTERDOWN Link with MASTER is down", NodeErrorKind::NotMaster, ""),
        ] {
            let said = line.split(" If you want").next().unwrap();
            assert_eq!(fault(line), NodeError::new(code, format!("{said}{advice}")));
        }
    }

    #[test]
    fn a_server_from_which_the_locks_move_away_says_so() {
        for line in ["-ASK 1236 10.0.0.1:6379\r\n", "-TRYAGAIN Multiple keys request during rehashing of slot\r\n"] {
            let Ok(Value::ServerError(error)) = redis::parse_redis_value(line.as_bytes()) else { panic!("{line}") };
            let NodeError { code, message } = from_server(&error);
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
        assert!(quoted.code == NodeErrorKind::Protocol && !quoted.message.contains("secret"));
    }

    #[test]
    fn only_read_only_errors_count_as_a_demotion() {
        let says = |line: &str| is_demotion(&redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap());
        assert!(says("READONLY You can't write against a read only replica."));
        assert!(says("ERR Error running script (call to f_1): @user_script:1: -READONLY You can't write against"));
        assert!(!says("MISCONF Redis is configured to save RDB snapshots"));
        assert!(!says("NOREPLICAS Not enough good replicas to write."));
        assert!(!is_demotion(&Value::Okay));
    }
}
