//! Copies a key from JavaScript into a buffer on the stack, which saves each acquire the allocation of a `String`.

#![expect(unsafe_code, reason = "copying a string into our own buffer needs a raw N-API call")]

use napi::bindgen_prelude::{FromNapiValue, TypeName, ValidateNapiValue, ValueType};
use napi::{Error, Result, Status, sys};
use quorlock_core::MAX_KEY_BYTES;

/// A key in UTF-8, whose length `lib/` has checked. The buffer has one extra byte for the NUL that Node.js appends.
pub struct KeyText {
    bytes: [u8; MAX_KEY_BYTES + 1],
    length: usize,
}

impl KeyText {
    pub(super) fn as_str(&self) -> &str {
        // Node.js writes only whole characters, so the bytes are always valid UTF-8.
        std::str::from_utf8(&self.bytes[..self.length]).unwrap_or_default()
    }
}

impl TypeName for KeyText {
    fn type_name() -> &'static str {
        "String"
    }

    fn value_type() -> ValueType {
        ValueType::String
    }
}

impl ValidateNapiValue for KeyText {}

impl FromNapiValue for KeyText {
    unsafe fn from_napi_value(env: sys::napi_env, value: sys::napi_value) -> Result<Self> {
        let mut key = Self { bytes: [0; MAX_KEY_BYTES + 1], length: 0 };
        let buffer = key.bytes.as_mut_ptr().cast();

        // SAFETY: the caller guarantees that `env` and `value` are valid. `buffer` points to `key.bytes`, and Node.js
        // writes at most `key.bytes.len()` bytes to it, including the final NUL.
        let status =
            unsafe { sys::napi_get_value_string_utf8(env, value, buffer, key.bytes.len(), &raw mut key.length) };
        if status != sys::Status::napi_ok {
            return Err(Error::new(Status::from(status), "key must be a string"));
        }
        Ok(key)
    }
}
