//! Wakes the JavaScript thread of one environment from any thread.

#![expect(unsafe_code, reason = "with napi-rs, Jest takes such a function for an open handle")]

use std::ffi::{CStr, c_void};
use std::ptr;
use std::sync::{Arc, PoisonError, RwLock};

use napi::{Error, Result, Status, sys};

const NAME: &CStr = c"quorlock";

struct Raw(sys::napi_threadsafe_function);

// SAFETY: Node.js lets every thread call such a function. The other calls say on which thread they are.
unsafe impl Send for Raw {}
// SAFETY: as above.
unsafe impl Sync for Raw {}

/// It keeps the event loop alive only between `ref_event_loop` and `unref_event_loop`.
pub(super) struct EventLoopWaker(RwLock<Option<Raw>>);

impl EventLoopWaker {
    /// Tools that look for open handles see `resource`, and ask its method `hasRef`.
    ///
    /// # Safety
    /// Must be called on the thread of `env`, with values that belong to it.
    pub(super) unsafe fn new(
        env: sys::napi_env,
        wake: sys::napi_value,
        resource: sys::napi_value,
    ) -> Result<Arc<Self>> {
        let this = Arc::new(Self(RwLock::new(None)));
        let (mut name, mut raw) = (ptr::null_mut(), ptr::null_mut());
        // SAFETY: as promised by the caller. `ended` takes the pointer back.
        unsafe {
            check(sys::napi_create_string_utf8(env, NAME.as_ptr(), NAME.count_bytes() as isize, &raw mut name))?;
            let own = Arc::into_raw(this.clone()).cast_mut().cast();
            check(sys::napi_create_threadsafe_function(
                env,
                wake,
                resource,
                name,
                0,
                1,
                own,
                Some(ended),
                ptr::null_mut(),
                None,
                &raw mut raw,
            ))?;
            check(sys::napi_unref_threadsafe_function(env, raw))?;
        }
        *this.0.write().unwrap_or_else(PoisonError::into_inner) = Some(Raw(raw));
        Ok(this)
    }

    /// Does nothing after the environment has ended. Its JavaScript thread needs no wake-up then.
    pub(super) fn call(&self) {
        self.with(|raw| {
            // SAFETY: `ended` waits for this call before Node.js frees the function.
            unsafe {
                sys::napi_call_threadsafe_function(raw, ptr::null_mut(), sys::ThreadsafeFunctionCallMode::nonblocking)
            }
        });
    }

    /// # Safety
    /// Must be called on the thread of `env`, for which this was made.
    pub(super) unsafe fn ref_event_loop(&self, env: sys::napi_env) {
        // SAFETY: as promised by the caller.
        self.with(|raw| unsafe { sys::napi_ref_threadsafe_function(env, raw) });
    }

    /// # Safety
    /// As `ref_event_loop`.
    pub(super) unsafe fn unref_event_loop(&self, env: sys::napi_env) {
        // SAFETY: as promised by the caller.
        self.with(|raw| unsafe { sys::napi_unref_threadsafe_function(env, raw) });
    }

    fn with(&self, call: impl FnOnce(sys::napi_threadsafe_function) -> sys::napi_status) {
        if let Some(Raw(raw)) = &*self.0.read().unwrap_or_else(PoisonError::into_inner) {
            call(*raw);
        }
    }
}

fn check(status: sys::napi_status) -> Result<()> {
    match status {
        sys::Status::napi_ok => Ok(()),
        status => Err(Error::new(Status::from(status), "the environment does not let other threads wake it")),
    }
}

/// The environment ends. Node.js frees the function after this call.
unsafe extern "C" fn ended(_env: sys::napi_env, own: *mut c_void, _hint: *mut c_void) {
    // SAFETY: `new` has given this pointer, and Node.js calls this once.
    let own = unsafe { Arc::from_raw(own.cast::<EventLoopWaker>().cast_const()) };
    *own.0.write().unwrap_or_else(PoisonError::into_inner) = None;
}
