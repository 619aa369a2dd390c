//! Lets our own tests cause a panic. Release builds do not have this.

use napi_derive::napi;

use quorlock_client::set_fail_point;

/// The next thread that reaches this place panics: `the timer`, `a supervisor` or `a call`.
#[napi]
pub fn panic_in(place: String) {
    set_fail_point(place);
}
