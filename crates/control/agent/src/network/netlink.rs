//! Requests to the kernel over netlink(7). All numbers are in the byte order of this machine.

use std::io;

use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, recv, sendto,
    socket_with,
};

/// Flags of a request. A request needs one of them, or its answer has no end.
pub(crate) const NLM_F_ACK: u16 = 0x4;
pub(crate) const NLM_F_DUMP: u16 = 0x300;
const NLM_F_REQUEST: u16 = 0x1;
/// The two kinds of message that end an answer. Both begin with an error number, which is 0 for success.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
/// The length of `struct nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// Linux sends a dump in datagrams of at most 8 KiB, unless the reader offers more (`NLMSG_GOODSIZE` in `include/linux/netlink.h`).
const DATAGRAM_BYTES: usize = 8192;

/// Sends a request, and calls `visit` with the body of each message of the answer. No `protocol` means NETLINK_ROUTE.
pub(crate) fn request(
    protocol: Option<Protocol>,
    (kind, flags): (u16, u16),
    body: &[u8],
    mut visit: impl FnMut(&[u8]),
) -> io::Result<()> {
    let length = u32::try_from(HEADER_BYTES + body.len()).map_err(io::Error::other)?;
    let flags = flags | NLM_F_REQUEST;
    // Sequence number and port are 0: each request has its own socket.
    let parts: [&[u8]; 5] =
        [&length.to_ne_bytes(), &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], body];
    let socket =
        socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    sendto(&socket, &parts.concat(), SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    let malformed = || io::Error::other("the answer of the kernel is malformed");
    let mut datagram = [0; DATAGRAM_BYTES];
    loop {
        let (length, _) = recv(&socket, &mut datagram[..], RecvFlags::empty())?;
        let mut rest = &datagram[..length];
        while !rest.is_empty() {
            let (kind, body) = take_message(&mut rest).ok_or_else(malformed)?;
            if matches!(kind, NLMSG_ERROR | NLMSG_DONE) {
                return match i32::from_ne_bytes(*body.first_chunk().ok_or_else(malformed)?) {
                    0 => Ok(()),
                    error => Err(io::Error::from_raw_os_error(error.wrapping_neg())),
                };
            }
            visit(body);
        }
    }
}

/// The kind and the body of the first message.
fn take_message<'a>(bytes: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (length, header) = bytes.split_first_chunk()?;
    let length = u32::from_ne_bytes(*length) as usize;
    let message = (u16::from_ne_bytes(*header.first_chunk()?), bytes.get(HEADER_BYTES..length)?);
    *bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some(message)
}
