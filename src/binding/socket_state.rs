//! Asks the kernel about a socket that Node.js watches. A blocked event loop hears nothing of it.

#![expect(unsafe_code, reason = "Node.js gives a descriptor as a number")]

use std::os::fd::BorrowedFd;

use napi_derive::napi;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
const ENDED: PollFlags = PollFlags::RDHUP;
/// Other systems always report this one, once the other side has closed the connection.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd")))]
const ENDED: PollFlags = PollFlags::HUP;

/// Whether the other side has closed the connection, even if Node.js has not read that yet.
#[napi]
pub fn is_peer_closed(descriptor: i32) -> bool {
    if descriptor < 0 {
        return false;
    }
    // SAFETY: the descriptor is used only during this call, on the thread that would close it. `poll` changes nothing.
    let socket = unsafe { BorrowedFd::borrow_raw(descriptor) };
    let mut polled = [PollFd::from_borrowed_fd(socket, ENDED)];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|count| count > 0)
}
