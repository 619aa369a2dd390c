//! A panic ends its engine for good, since the engine's state may be inconsistent afterwards.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::FutureExt;

use crate::shared_engine::SharedEngine;

/// Runs one of the engine's tasks. A panic in it breaks the engine.
pub(super) async fn catch_task_panic(engine: Arc<SharedEngine>, task: impl Future<Output = ()>) {
    if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
        engine.poison(panic_message(&*panic));
    }
}

/// Runs `work` for a JavaScript thread. A panic breaks the engine and is caught here, since it would end the process.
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
