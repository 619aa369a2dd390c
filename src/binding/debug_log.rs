//! Lets `lib/engine-client/debug-log.ts` switch the debug log on, and add lines of its own.

use napi_derive::napi;

/// Switches the debug log on for the whole process. Further calls do nothing.
#[napi]
pub fn enable_debug_log() {
    quorlock_client::enable_debug_log();
}

/// Adds a line to the debug log, if it is on.
#[napi]
pub fn write_debug_log(message: String) {
    quorlock_client::write_debug_log(&message);
}
