//! Lets `__test__/panics` choose a place that panics. Release builds ignore it.

use std::sync::{Mutex, PoisonError};

static SET: Mutex<String> = Mutex::new(String::new());

/// The next thread that reaches this place panics.
#[cfg(debug_assertions)]
pub fn set_fail_point(place: String) {
    *SET.lock().unwrap_or_else(PoisonError::into_inner) = place;
}

pub(super) fn fail_point(place: &str) {
    if !cfg!(debug_assertions) {
        return;
    }
    let mut set = SET.lock().unwrap_or_else(PoisonError::into_inner);
    if *set == place {
        set.clear();
        drop(set);
        panic!("on purpose, in {place}");
    }
}
