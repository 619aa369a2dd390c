//! Queries the kernel for the state of a socket that Node.js owns. After its event loop was blocked, Node.js may not
//! know yet that the peer has closed the connection.

#![expect(unsafe_code, reason = "Node.js passes the file descriptor as a plain number")]

use std::os::fd::BorrowedFd;

use napi_derive::napi;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
const PEER_CLOSED: PollFlags = PollFlags::RDHUP;
/// Other systems have no `POLLRDHUP`, but report `POLLHUP` once the peer has closed the connection.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd")))]
const PEER_CLOSED: PollFlags = PollFlags::HUP;

/// Whether the peer has closed the connection, even if Node.js has not noticed yet. Never blocks.
#[napi]
pub fn is_peer_closed(descriptor: i32) -> bool {
    if descriptor < 0 {
        return false;
    }

    // SAFETY: the descriptor is not -1, and is borrowed only during this call, which runs on the thread that would
    // close it. `poll` does not change the socket.
    let socket = unsafe { BorrowedFd::borrow_raw(descriptor) };
    let mut polled = [PollFd::from_borrowed_fd(socket, PEER_CLOSED)];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|count| count > 0)
}
