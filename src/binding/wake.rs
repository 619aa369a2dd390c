//! Wakes the event loop of a JavaScript environment from any thread, through an N-API thread-safe function.
//!
//! This uses the raw N-API calls, because Jest reports the thread-safe functions of napi-rs as open handles.

#![expect(unsafe_code, reason = "the safe wrapper of napi-rs looks like an open handle to Jest")]

use std::ffi::{CStr, c_void};
use std::ptr;
use std::sync::{Arc, RwLock};

use quorlock_redis::IgnorePoison;

use napi::{Error, Result, Status, sys};

/// The type under which async hooks see the thread-safe function.
const RESOURCE_NAME: &CStr = c"quorlock";
/// Zero means no limit, so a wake-up is never refused.
const MAX_QUEUE_SIZE: usize = 0;
/// The one reference is never released, so the function lives as long as its environment.
const INITIAL_THREAD_COUNT: usize = 1;

struct FunctionHandle(sys::napi_threadsafe_function);

// SAFETY: Node.js allows any thread to call a thread-safe function. The operations that are tied to the environment's
// thread (ref and unref) are `unsafe` methods that require the caller to be on it.
unsafe impl Send for FunctionHandle {}
// SAFETY: as for `Send`. Node.js also synchronizes concurrent calls of a thread-safe function.
unsafe impl Sync for FunctionHandle {}

/// Schedules a JavaScript callback from any thread. It keeps the event loop alive only between [`Self::ref_event_loop`]
/// and [`Self::unref_event_loop`].
///
/// Node.js frees the thread-safe function when the environment ends, but an engine may hold on to the waker for longer.
/// So every use of the handle holds the read lock, and [`finalize`] clears the handle under the write lock before it is
/// freed.
pub(super) struct EventLoopWaker(RwLock<Option<FunctionHandle>>);

impl EventLoopWaker {
    /// Creates a waker that calls `callback`. Tools that look for open handles see `resource`, and call its method
    /// `hasRef`.
    ///
    /// # Safety
    ///
    /// Must be called on the thread of `env`, and `callback` and `resource` must be valid values of that environment.
    pub(super) unsafe fn new(
        env: sys::napi_env,
        callback: sys::napi_value,
        resource: sys::napi_value,
    ) -> Result<Arc<Self>> {
        let waker = Arc::new(Self(RwLock::new(None)));
        let mut name = ptr::null_mut();
        let mut raw = ptr::null_mut();

        // SAFETY: the caller guarantees that this is the thread of `env`, and that the values belong to it.
        // `finalize_data` owns one reference to the waker, which `finalize` takes back.
        unsafe {
            check_status(sys::napi_create_string_utf8(
                env,
                RESOURCE_NAME.as_ptr(),
                RESOURCE_NAME.count_bytes() as isize,
                &raw mut name,
            ))?;
            let finalize_data = Arc::into_raw(waker.clone()).cast_mut().cast();
            check_status(sys::napi_create_threadsafe_function(
                env,
                callback,
                resource,
                name,
                MAX_QUEUE_SIZE,
                INITIAL_THREAD_COUNT,
                finalize_data,
                Some(finalize),
                ptr::null_mut(),
                None,
                &raw mut raw,
            ))?;
            check_status(sys::napi_unref_threadsafe_function(env, raw))?;
        }

        *waker.0.write().ignore_poison() = Some(FunctionHandle(raw));
        Ok(waker)
    }

    /// Schedules the callback without blocking. Does nothing once the environment has ended.
    pub(super) fn wake(&self) {
        self.with_handle(|raw| {
            // SAFETY: any thread may make this call. The handle is valid, because we hold the read lock, for which
            // `finalize` waits before Node.js frees the function.
            unsafe {
                sys::napi_call_threadsafe_function(raw, ptr::null_mut(), sys::ThreadsafeFunctionCallMode::nonblocking)
            }
        });
    }

    /// Makes the waker keep the event loop alive.
    ///
    /// # Safety
    ///
    /// `env` must be the environment for which the waker was created, and this must be its thread.
    pub(super) unsafe fn ref_event_loop(&self, env: sys::napi_env) {
        // SAFETY: the caller guarantees the environment and the thread, and the read lock keeps the handle valid.
        self.with_handle(|raw| unsafe { sys::napi_ref_threadsafe_function(env, raw) });
    }

    /// Lets the event loop exit although the waker exists.
    ///
    /// # Safety
    ///
    /// `env` must be the environment for which the waker was created, and this must be its thread.
    pub(super) unsafe fn unref_event_loop(&self, env: sys::napi_env) {
        // SAFETY: the caller guarantees the environment and the thread, and the read lock keeps the handle valid.
        self.with_handle(|raw| unsafe { sys::napi_unref_threadsafe_function(env, raw) });
    }

    /// Runs `action` with the handle under the read lock, unless the environment has ended.
    fn with_handle(&self, action: impl FnOnce(sys::napi_threadsafe_function) -> sys::napi_status) {
        if let Some(FunctionHandle(raw)) = &*self.0.read().ignore_poison() {
            action(*raw);
        }
    }
}

fn check_status(status: sys::napi_status) -> Result<()> {
    match status {
        sys::Status::napi_ok => Ok(()),
        status => Err(Error::new(Status::from(status), "the environment does not let other threads wake it")),
    }
}

/// Called by Node.js when the environment ends, just before it frees the thread-safe function.
///
/// # Safety
///
/// `finalize_data` must be the pointer that [`EventLoopWaker::new`] has registered, and must not be used again.
unsafe extern "C" fn finalize(_env: sys::napi_env, finalize_data: *mut c_void, _hint: *mut c_void) {
    // SAFETY: `new` has created this pointer with `Arc::into_raw`, and Node.js calls the finalizer only once.
    let waker = unsafe { Arc::from_raw(finalize_data.cast::<EventLoopWaker>().cast_const()) };
    *waker.0.write().ignore_poison() = None;
}
