//! Failpoints, with which the tests in `__test__/cargo/panics.test.js` trigger a panic at a chosen point. They do
//! nothing in release builds.

use std::sync::Mutex;

use quorlock_redis::IgnorePoison;

/// The name of the armed failpoint, or an empty string.
static ARMED: Mutex<String> = Mutex::new(String::new());

/// Arms a failpoint, so that the next thread to reach it panics.
#[cfg(debug_assertions)]
pub fn set_fail_point(name: String) {
    *ARMED.lock().ignore_poison() = name;
}

/// Panics if the failpoint with this name is armed, and disarms it.
pub(super) fn fail_point(name: &str) {
    if !cfg!(debug_assertions) {
        return;
    }

    let mut armed = ARMED.lock().ignore_poison();
    if *armed == name {
        armed.clear();
        drop(armed);
        panic!("on purpose, in {name}");
    }
}
