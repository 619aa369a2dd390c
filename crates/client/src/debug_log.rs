//! The logger behind `NODE_DEBUG=quorlock`. It writes the lines of the core's debug log to stderr, in the format of
//! Node's `util.debuglog`.
//!
//! Lines are written at once, by whichever thread steps the engine, so they also appear while the event loop is
//! blocked. That thread holds the engine's mutex, and a write that blocks would stop all renewals. So if stderr is full
//! or closed, the logger drops lines, and reports their number once it can write again.

use std::io::{Write, stderr};
use std::process;
use std::sync::Mutex;

use quorlock_redis::IgnorePoison;

use log::{LevelFilter, Log, Metadata, Record};

/// Longer messages are cut, so that a write fits into the 4,096 bytes that a writable pipe on Linux is sure to take.
const MAX_MESSAGE_BYTES: usize = 3900;

static LOGGER: StderrLogger = StderrLogger { dropped_lines: Mutex::new(0) };

/// Switches the debug log on for the whole process. Further calls do nothing.
pub fn enable_debug_log() {
    if log::set_logger(&LOGGER).is_ok() {
        log::set_max_level(LevelFilter::Debug);
    }
}

/// Adds a line to the debug log, if it is on.
pub fn write_debug_log(message: &str) {
    log::debug!("{message}");
}

struct StderrLogger {
    /// How many lines were dropped since the last successful write.
    dropped_lines: Mutex<u64>,
}

impl Log for StderrLogger {
    /// Ignores other crates, because they might log credentials or traffic.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("quorlock")
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }

        let mut dropped_lines = self.dropped_lines.lock().ignore_poison();
        let mut text = format_line(&record.args().to_string());
        if *dropped_lines > 0 {
            text.insert_str(0, &format_line(&format!("dropped {dropped_lines} lines, because stderr was full")));
        }

        // Only the first line that finds stderr full waits for the reader. `eprintln!` would panic on an error.
        let is_written = is_stderr_writable(*dropped_lines == 0) && stderr().write_all(text.as_bytes()).is_ok();
        *dropped_lines = if is_written { 0 } else { *dropped_lines + 1 };
    }

    fn flush(&self) {}
}

/// Escapes control characters, so that a server's error text can neither forge a line nor control a terminal.
fn format_line(message: &str) -> String {
    let mut line = format!("QUORLOCK {}: ", process::id());

    for character in message.chars() {
        if line.len() >= MAX_MESSAGE_BYTES {
            line.push('…');
            break;
        }
        if character.is_control() {
            line.extend(character.escape_debug());
        } else {
            line.push(character);
        }
    }

    line.push('\n');
    line
}

/// Whether a write would return without blocking. It is also true if the write would fail at once.
#[cfg(unix)]
fn is_stderr_writable(may_wait: bool) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    /// Long enough for a healthy reader to catch up with a burst of lines.
    const READER_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };

    let timeout = if may_wait { READER_TIMEOUT } else { Timespec::default() };
    poll(&mut [PollFd::new(&stderr(), PollFlags::OUT)], Some(&timeout)).is_ok_and(|ready| ready > 0)
}

/// Windows cannot poll a pipe, so writes may block there.
#[cfg(not(unix))]
fn is_stderr_writable(_may_wait: bool) -> bool {
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_always_one_line_without_control_characters() {
        assert_eq!(format_line("a\r\nb\u{1b}[2J é"), format!("QUORLOCK {}: a\\r\\nb\\u{{1b}}[2J é\n", process::id()));
    }

    #[test]
    fn a_long_message_is_cut() {
        let line = format_line(&"é".repeat(5000));
        assert!(line.ends_with("é…\n") && line.len() < 4000);
    }
}
