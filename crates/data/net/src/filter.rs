//! A socket filter for a listener: the system drops attempts to connect from some networks, before their handshake.
//!
//! ```text
//!   segment --> SYN? --no--> keep
//!                '--> source address --> in network 1? --> in network 2? --> ... --> keep
//!                                           '--> drop         '--> drop
//! ```
//!
//! The program is classic BPF, which needs no privilege. It relies on this in the source of Linux:
//! - The filter of a TCP socket sees a segment from its TCP header on (`tcp_filter`), and the IP header at `SKF_NET_OFF`.
//! - What it drops is counted in `sk_drops` (`tcp_v4_rcv`), like attempts that find the listener's queue full.
//! - An accepted socket inherits the filter (`sk_clone_lock`).
//!
//! This module has `unsafe` because no library offers `SO_MEMINFO`, which reads that count.

use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd as _;

use base::Network;
use libc::{
    BPF_ABS, BPF_ALU, BPF_AND, BPF_B, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_MEM, BPF_RET, BPF_ST,
    BPF_W, SKF_NET_OFF,
};
use socket2::{SockFilter, Socket};

/// Networks in one filter. Two such filters, the old and the new one, fit into the 20 KiB that a socket may use before Linux 6.9
/// (`net.core.optmem_max`).
pub(crate) const NETWORKS_MAX: usize = 64;

/// Offsets in the headers of TCP, IPv4 and IPv6 (bytes).
const FLAGS_AT: u32 = 13;
const V4_SOURCE_AT: i32 = 12;
const V6_SOURCE_AT: i32 = 8;
const SYN: u32 = 0x02;

/// A filter returns how many bytes of the segment are kept.
const KEEP: SockFilter = statement(BPF_RET, u32::MAX);
const DROP: SockFilter = statement(BPF_RET, 0);

/// Has the listener drop attempts from these networks, instead of those before. Networks of the other IP version are left out.
pub(crate) fn attach(listener: &Socket, networks: &[Network]) -> io::Result<()> {
    let is_v4 = listener.local_addr()?.is_ipv4();
    let (source_at, words) = if is_v4 { (V4_SOURCE_AT, 1) } else { (V6_SOURCE_AT, 4) };
    let mut program =
        vec![statement(BPF_LD | BPF_B | BPF_ABS, FLAGS_AT), jump(BPF_JSET, SYN, 1, 0), KEEP];
    // Linux expands a load from the segment into many instructions, so each word is loaded once.
    for word in 0..words {
        let at = SKF_NET_OFF + source_at + 4 * word;
        program.push(statement(BPF_LD | BPF_W | BPF_ABS, at.cast_unsigned()));
        program.push(statement(BPF_ST, word.cast_unsigned()));
    }
    for network in networks.iter().filter(|network| network.first().is_ipv4() == is_v4) {
        drop_from(*network, &mut program);
    }
    program.push(KEEP);
    listener.attach_filter(&program)
}

/// Appends the instructions for one network. They compare it word by word, and skip their own rest at the first difference.
fn drop_from(network: Network, program: &mut Vec<SockFilter>) {
    let first = match network.first() {
        IpAddr::V4(first) => u128::from(first.to_bits()) << 96,
        IpAddr::V6(first) => first.to_bits(),
    };
    let mask = u128::MAX.checked_shl(128 - u32::from(network.prefix())).unwrap_or(0);
    let words = network.prefix().div_ceil(32);
    for word in 0..words {
        let part = |bits: u128| (bits >> (96 - 32 * word)) as u32;
        let rest = 3 * (words - word - 1) + 1;
        program.push(statement(BPF_LD | BPF_MEM, word.into()));
        program.push(statement(BPF_ALU | BPF_AND, part(mask)));
        program.push(jump(BPF_JEQ, part(first), 0, rest));
    }
    program.push(DROP);
}

const fn statement(code: u32, operand: u32) -> SockFilter {
    SockFilter::new(code as u16, 0, 0, operand)
}

/// Skips `yes` or `no` instructions.
const fn jump(test: u32, operand: u32, yes: u8, no: u8) -> SockFilter {
    SockFilter::new((BPF_JMP | test) as u16, yes, no, operand)
}

/// How many segments the socket has dropped so far. The count wraps.
pub(crate) fn drops(socket: &Socket) -> io::Result<u32> {
    const DROPS: usize = libc::SK_MEMINFO_DROPS as usize;
    let mut figures = [0_u32; DROPS + 1];
    let mut length = size_of_val(&figures) as libc::socklen_t;
    // SAFETY: the call writes at most `length` bytes to `figures`, and their number to `length`; both outlive it.
    let done = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_MEMINFO,
            figures.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    if done == 0 { Ok(figures[DROPS]) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener};

    use socket2::{Domain, SockRef, Type};
    use testkit::wait::until;

    use super::*;

    /// Whether a filter for the networks drops an attempt from `source`, which is an address of the loopback interface.
    fn is_dropped(networks: &[&str], source: &str) -> bool {
        let source = SocketAddr::new(source.parse().unwrap(), 0);
        let own = if source.is_ipv4() { "127.0.0.1:0" } else { "[::1]:0" };
        let listener = TcpListener::bind(own).unwrap();
        listener.set_nonblocking(true).unwrap();
        let networks: Vec<Network> = networks.iter().map(|text| text.parse().unwrap()).collect();
        attach(&SockRef::from(&listener), &networks).unwrap();
        let client = Socket::new(Domain::for_address(source), Type::STREAM, None).unwrap();
        client.set_nonblocking(true).unwrap();
        client.bind(&source.into()).unwrap();
        // It is in progress.
        let _ = client.connect(&listener.local_addr().unwrap().into());
        let has_dropped = || drops(&SockRef::from(&listener)).unwrap() > 0;
        until("the attempt is dropped or accepted", || has_dropped() || listener.accept().is_ok());
        has_dropped()
    }

    #[test]
    fn only_attempts_from_the_networks_are_dropped() {
        let networks = ["127.0.0.2", "::/0", "127.1.0.0/23", "127.128.0.0/9"];
        for source in ["127.0.0.2", "127.1.0.0", "127.1.1.255", "127.200.3.4"] {
            assert!(is_dropped(&networks, source), "{source}");
        }
        for source in ["127.0.0.1", "127.0.0.3", "127.0.255.255", "127.1.2.0", "127.127.0.1"] {
            assert!(!is_dropped(&networks, source), "{source}");
        }
        assert!(is_dropped(&["0.0.0.0/0"], "127.0.0.1"));
        assert!(!is_dropped(&[], "127.0.0.1"));
    }

    #[test]
    fn each_word_of_an_ipv6_address_counts() {
        // Some machines have IPv6 switched off.
        if testkit::needs::needs("IPv6", TcpListener::bind("[::1]:0")).is_none() {
            return;
        }
        let others = ["0.0.0.0/0", "1::1", "0:0:1::1", "::1:0:0:1", "::2/127", "0:0:0:1::/64"];
        assert!(!is_dropped(&others, "::1"));
        for network in ["::1", "::/127", "::/64", "::/33", "::/0"] {
            assert!(is_dropped(&[&others[..], &[network]].concat(), "::1"), "{network}");
        }
    }

    #[test]
    fn the_longest_filter_can_replace_another() {
        let Some(listener) = testkit::needs::needs("IPv6", TcpListener::bind("[::1]:0")) else {
            return;
        };
        let address = |number| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, number]).into();
        let networks: Vec<Network> = (0..).map(address).take(NETWORKS_MAX).collect();
        for _ in 0..2 {
            attach(&SockRef::from(&listener), &networks).unwrap();
        }
    }
}
