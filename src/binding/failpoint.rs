//! Lets the project's own tests trigger a panic. Release builds do not include this module.

use napi_derive::napi;

use quorlock_client::set_fail_point;

/// Makes the next thread that reaches the named failpoint panic. The names are `the timer`, `a supervisor` and
/// `a call`.
#[napi]
pub fn panic_in(name: String) {
    set_fail_point(name);
}
