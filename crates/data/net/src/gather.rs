//! Lets bytes gather in a TCP socket, so that one wake serves many small messages.
//!
//! This relies on two options of Linux:
//! - `SO_RCVLOWAT`: poll reports a socket only when that many bytes are there, or the stream has ended (socket(7)).
//! - `TCP_DELACK_MAX_US` (Linux 6.15, `do_tcp_setsockopt`) bounds the delay of an acknowledgement, which is 40 ms otherwise.
//!   The sender's congestion window waits for that acknowledgement while nobody reads.
//!
//! This module has `unsafe` because no library offers these options.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use libc::c_int;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// From `include/uapi/linux/tcp.h`.
const TCP_DELACK_MAX_US: c_int = 46;
/// Linux refuses less than two ticks of its clock, which has 1,000, 250 or 100 ticks a second.
const ACK_DELAYS_US: [c_int; 3] = [2_000, 8_000, 20_000];

/// Shortens the delay of acknowledgements as far as the system allows.
pub(crate) fn acknowledge_soon(socket: &TcpStream) {
    for delay_us in ACK_DELAYS_US {
        if set_option(socket, libc::IPPROTO_TCP, TCP_DELACK_MAX_US, delay_us).is_ok() {
            return;
        }
    }
}

/// Waits until the socket holds `bytes`, the stream ends, or `patience` is over.
pub(crate) fn wait(socket: &TcpStream, bytes: usize, patience: Duration) -> io::Result<()> {
    let timeout = Timespec::try_from(patience).map_err(io::Error::other)?;
    let bytes = c_int::try_from(bytes).unwrap_or(c_int::MAX);
    set_option(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, bytes)?;
    let polled = poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&timeout));
    set_option(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, 1)?;
    match polled {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn set_option(socket: &TcpStream, level: c_int, name: c_int, value: c_int) -> io::Result<()> {
    let (value, length) = ((&raw const value).cast(), size_of::<c_int>() as libc::socklen_t);
    // SAFETY: the call reads `length` bytes of a number that outlives the call.
    let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, value, length) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Shutdown, TcpListener};
    use std::time::Instant;

    use super::*;

    #[test]
    fn only_enough_bytes_or_the_end_of_the_stream_end_a_wait_early() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut own, _) = listener.accept().unwrap();
        let lasts = |socket: &TcpStream, ms| {
            let (begun, patience) = (Instant::now(), Duration::from_millis(ms));
            wait(socket, 100, patience).unwrap();
            begun.elapsed() >= patience
        };
        peer.write_all(&[0; 99]).unwrap();
        assert!(lasts(&own, 10));
        peer.write_all(&[0]).unwrap();
        assert!(!lasts(&own, 60_000));
        own.read_exact(&mut [0; 100]).unwrap();
        own.shutdown(Shutdown::Read).unwrap();
        assert!(!lasts(&own, 60_000));
    }
}
