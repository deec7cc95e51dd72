//! Ports for servers that are started a moment later.

use std::net::{SocketAddr, TcpListener};
use std::os::fd::IntoRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// Below those that the system gives to whoever wants any, and so is what lies 20,000 above: the usual place of a Sentinel port.
const FIRST: u32 = 10_000;
const COUNT: u32 = 2_700;

/// Between two test processes that begin one after the other.
const DISTANCE: u32 = 31;

/// A free address of this machine, which no connection and no other listener gets by chance before it is used.
pub fn free_address() -> SocketAddr {
    static CHOSEN: AtomicU32 = AtomicU32::new(0);
    let start = std::process::id().wrapping_mul(DISTANCE);
    let next = || {
        let port = FIRST + start.wrapping_add(CHOSEN.fetch_add(1, Ordering::Relaxed)) % COUNT;
        u16::try_from(port).expect("it is below 12,700")
    };
    (0..COUNT).find_map(|_| reserve(next())).expect("a free port")
}

/// The first of `count` free ports that are `distance` apart.
pub fn free_row(count: u16, distance: u16) -> u16 {
    let is_free = |first: &u16| (1..count).all(|at| reserve(first + at * distance).is_some());
    std::iter::repeat_with(|| free_address().port()).find(is_free).expect("an endless iterator")
}

/// Keeps other test processes off `port` until this process ends, by an abstract socket that is named after the port.
fn reserve(port: u16) -> Option<SocketAddr> {
    let name = unix::SocketAddr::from_abstract_name(format!("pollux-test-port-{port}")).ok()?;
    let reservation = UnixListener::bind_addr(&name).ok()?;
    let address = TcpListener::bind(("127.0.0.1", port)).ok()?.local_addr().ok()?;
    let _open_until_exit = reservation.into_raw_fd();
    Some(address)
}
