//! The I/O thread, which runs a single-threaded tokio runtime. All engines and worker threads of a process share it.

use std::io;
use std::sync::Mutex;

use quorlock_redis::IgnorePoison;

use tokio::runtime::{Builder, Handle};

static HANDLE: Mutex<Option<Handle>> = Mutex::new(None);

/// Returns a handle for spawning tasks on the I/O thread, and starts the thread on first use.
pub(super) fn handle() -> io::Result<Handle> {
    let mut handle = HANDLE.lock().ignore_poison();
    if let Some(handle) = &*handle {
        return Ok(handle.clone());
    }

    Ok(handle.insert(start()?).clone())
}

/// Starts the thread. It is never stopped, but it sleeps while idle and does not keep the process alive.
fn start() -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_io().enable_time().build()?;
    let handle = runtime.handle().clone();

    let thread = std::thread::Builder::new().name("quorlock-io".into());
    thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}
