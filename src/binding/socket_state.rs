//! Queries the kernel for the state of a socket that Node.js owns. After its event loop was blocked, Node.js may not
//! know yet that the peer has closed the connection.

use napi_derive::napi;

/// Whether the peer has closed the connection, even if Node.js has not noticed yet. Never blocks. Always false on
/// Windows, where the sockets of Node.js have no descriptor.
#[napi]
pub fn is_peer_closed(descriptor: i32) -> bool {
    descriptor >= 0 && has_hung_up(descriptor)
}

#[cfg(unix)]
#[expect(unsafe_code, reason = "Node.js passes the file descriptor as a plain number")]
fn has_hung_up(descriptor: i32) -> bool {
    use std::os::fd::BorrowedFd;

    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    #[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
    const PEER_CLOSED: PollFlags = PollFlags::RDHUP;
    /// Other systems have no `POLLRDHUP`, but report `POLLHUP` once the peer has closed the connection.
    #[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd")))]
    const PEER_CLOSED: PollFlags = PollFlags::HUP;

    // SAFETY: the caller has checked that the descriptor is not -1. It is borrowed only during this call, which runs on
    // the thread that would close it. `poll` does not change the socket.
    let socket = unsafe { BorrowedFd::borrow_raw(descriptor) };
    let mut polled = [PollFd::from_borrowed_fd(socket, PEER_CLOSED)];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|count| count > 0)
}

#[cfg(not(unix))]
fn has_hung_up(_descriptor: i32) -> bool {
    false
}
