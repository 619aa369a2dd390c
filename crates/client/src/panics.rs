//! Contains panics, so that a bug stops one engine instead of the whole process.
//!
//! A panic poisons its engine for good, because the engine's state may be inconsistent afterwards. That is also the
//! justification for `AssertUnwindSafe` here.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::FutureExt;

use crate::shared_engine::SharedEngine;

/// Runs one of the engine's tasks, and poisons the engine if the task panics.
pub(super) async fn catch_task_panic(engine: Arc<SharedEngine>, task: impl Future<Output = ()>) {
    if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
        engine.poison(panic_message(&*panic));
    }
}

/// Runs `work` on a JavaScript thread, where an uncaught panic would abort the process. If it panics, this poisons the
/// engine and returns `None`.
pub(super) fn catch_panic<T>(engine: &SharedEngine, work: impl FnOnce() -> T) -> Option<T> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => Some(result),
        Err(panic) => {
            engine.poison(panic_message(&*panic));
            None
        }
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("it has no message").to_owned()
}
