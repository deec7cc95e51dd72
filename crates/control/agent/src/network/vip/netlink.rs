//! Adds and removes addresses of interfaces: two messages of rtnetlink(7), each answered with an error number.

use std::io;
use std::net::Ipv4Addr;

use crate::network::netlink::{NLM_F_ACK, request};

const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const NLM_F_REPLACE: u16 = 0x100;
const NLM_F_CREATE: u16 = 0x400;
const AF_INET: u8 = 2;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_LABEL: u16 = 3;
const IFA_CACHEINFO: u16 = 6;
/// In every network namespace the first interface.
const LOOPBACK: u32 = 1;
/// The address stands for itself: what network it is in is known by the host's own one.
const PREFIX_BITS: u8 = 32;

/// Gives the interface an address for `seconds`, which begin again with each call.
pub(super) fn add(interface: u32, label: &str, address: Ipv4Addr, seconds: u32) -> io::Result<()> {
    let flags = NLM_F_CREATE | NLM_F_REPLACE;
    change(RTM_NEWADDR, flags, interface, (label, address), Some(seconds))
}

/// Only one with this label. One that is not there is no error.
pub(super) fn remove(interface: u32, label: &str, address: Ipv4Addr) -> io::Result<()> {
    match change(RTM_DELADDR, 0, interface, (label, address), None) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => Ok(()),
        done => done,
    }
}

/// Whether this process has the right to do so: the kernel looks at that first, and no interface has this address.
pub(super) fn may_change() -> io::Result<()> {
    remove(LOOPBACK, "none", Ipv4Addr::UNSPECIFIED)
}

fn change(
    kind: u16,
    flags: u16,
    interface: u32,
    (label, address): (&str, Ipv4Addr),
    seconds: Option<u32>,
) -> io::Result<()> {
    let mut body = vec![AF_INET, PREFIX_BITS, 0, 0];
    body.extend(interface.to_ne_bytes());
    attribute(&mut body, IFA_LOCAL, &address.octets());
    attribute(&mut body, IFA_ADDRESS, &address.octets());
    attribute(&mut body, IFA_LABEL, &[label.as_bytes(), &[0]].concat());
    if let Some(seconds) = seconds {
        // How long it is preferred, and how long it is valid. The kernel fills in when it was made and changed.
        let times = [seconds, seconds, 0, 0].map(u32::to_ne_bytes).concat();
        attribute(&mut body, IFA_CACHEINFO, &times);
    }
    request(None, (kind, flags | NLM_F_ACK), &body, |_| {})
}

/// Filled up to a multiple of four bytes, which do not count.
fn attribute(body: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    body.extend(length.to_ne_bytes());
    body.extend(kind.to_ne_bytes());
    body.extend(value);
    body.resize(body.len().next_multiple_of(4), 0);
}
