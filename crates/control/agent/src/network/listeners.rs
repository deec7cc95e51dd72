//! Sockets of other programs that listen on this host. Where one is, no master or proxy of this host can serve.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};

use api::NodeReport;
use base::Tick;
use rustix::net::netlink::SOCK_DIAG;

use crate::network::netlink::{self, NLM_F_DUMP};

/// Between two looks, ms.
const LOOK_EVERY_MS: u64 = 250;
/// A socket that has been open for this long, ms, and that none of ours says it has, is another program's. Ours answer ten times a
/// second, and may keep an endpoint for 100 ms after they were master.
const SETTLED_MS: u64 = 400;
/// Sockets that are told, at most.
const COUNT_MAX: usize = 1024;
/// The state of a listening socket, from Linux' `include/net/tcp_states.h`.
const TCP_LISTEN: u8 = 10;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const IPPROTO_TCP: u8 = 6;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// The families of addresses, each with the file that lists its sockets.
const FAMILIES: [(u8, &str); 2] = [(AF_INET, "/proc/net/tcp"), (AF_INET6, "/proc/net/tcp6")];

#[derive(Debug, Default)]
pub(crate) struct Listeners {
    looked: Option<Tick>,
    /// Since when each was seen.
    foreign: BTreeMap<SocketAddr, Tick>,
}

impl Listeners {
    /// Looks again if it is time. `own`: where the nodes and proxies of this host listen, as they say.
    pub(crate) fn look(&mut self, own: impl Iterator<Item = SocketAddr>, now: Tick) {
        if self.looked.is_some_and(|looked| now.ms_since(looked) < LOOK_EVERY_MS) {
            return;
        }
        self.looked = Some(now);
        // The files are for kernels without sock_diag. Reading one walks the kernel's whole table of connections, for milliseconds.
        let list = |(family, file)| from_sock_diag(family).unwrap_or_else(|_| from_file(file));
        let open: Vec<SocketAddr> = FAMILIES.into_iter().flat_map(list).collect();
        self.note(&open, &own.collect(), now);
    }

    fn note(&mut self, open: &[SocketAddr], own: &BTreeSet<SocketAddr>, now: Tick) {
        let foreign = open.iter().filter(|at| !own.contains(at)).take(COUNT_MAX);
        let since = |at: &SocketAddr| self.foreign.get(at).copied().unwrap_or(now);
        self.foreign = foreign.map(|at| (*at, since(at))).collect();
    }

    /// For the report of the host.
    pub(crate) fn told(&self, now: Tick) -> Vec<SocketAddr> {
        let settled = self.foreign.iter().filter(|(_, since)| now.ms_since(**since) >= SETTLED_MS);
        settled.map(|(at, _)| *at).collect()
    }
}

/// Where a node listens.
pub(crate) fn sockets(node: &NodeReport) -> Vec<SocketAddr> {
    let state = node.state.as_ref();
    let readable = state.and_then(|state| state.readable.as_ref());
    let written = node.address.iter().chain(readable).filter_map(|at| at.parse().ok());
    written.chain(state.and_then(|state| state.endpoint)).collect()
}

/// The listening sockets of a family, by sock_diag(7).
fn from_sock_diag(family: u8) -> io::Result<Vec<SocketAddr>> {
    // `struct inet_diag_req_v2`: family, protocol, extensions, padding, the wanted states, and an empty `inet_diag_sockid`.
    let states = (1_u32 << TCP_LISTEN).to_ne_bytes();
    let request = [&[family, IPPROTO_TCP, 0, 0][..], &states, &[0; 48]].concat();
    let mut found = Vec::new();
    netlink::request(Some(SOCK_DIAG), (SOCK_DIAG_BY_FAMILY, NLM_F_DUMP), &request, |message| {
        found.extend(local_address(message));
    })?;
    Ok(found)
}

/// Reads a `struct inet_diag_msg`: the family at byte 0, the local port at 4, and the local address at 8.
fn local_address(message: &[u8]) -> Option<SocketAddr> {
    let (&[family, _, _, _, high, low, _, _], address) = message.split_first_chunk()?;
    let ip = match family {
        AF_INET => IpAddr::from(*address.first_chunk::<4>()?),
        _ => IpAddr::from(*address.first_chunk::<16>()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_be_bytes([high, low])))
}

/// The sockets that listen, of a file that names them first (`tcp_seq_start` in Linux' `net/ipv4/tcp_ipv4.c`): the connections after them
/// are not read.
fn from_file(path: &str) -> Vec<SocketAddr> {
    // Without IPv6 there is no such file.
    let Ok(file) = File::open(path) else { return Vec::new() };
    let lines = BufReader::new(file).lines().map_while(Result::ok);
    lines.skip(1).map_while(|line| address(&line)).collect()
}

/// Where the socket of this line listens, if it does.
fn address(line: &str) -> Option<SocketAddr> {
    let mut words = line.split_ascii_whitespace().skip(1);
    let (local, _, state) = (words.next()?, words.next()?, words.next()?);
    let (ip, port) =
        local.rsplit_once(':').filter(|_| u8::from_str_radix(state, 16) == Ok(TCP_LISTEN))?;
    // Each four bytes are written as one number of this machine.
    let number = |at: usize| u32::from_str_radix(ip.get(at..at + 8)?, 16).ok();
    let numbers: Option<Vec<u32>> = (0..ip.len()).step_by(8).map(number).collect();
    let bytes: Vec<u8> = numbers?.into_iter().flat_map(u32::to_ne_bytes).collect();
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_system_names_a_socket_that_listens() {
        for (ip, (family, file)) in ["127.0.0.1", "::1"].into_iter().zip(FAMILIES) {
            // More sockets than one datagram of netlink holds.
            let listeners: Vec<_> =
                (0..200).filter_map(|_| TcpListener::bind((ip, 0)).ok()).collect();
            let Some(last) = listeners.last().map(|it| it.local_addr().unwrap()) else { continue };
            let client = TcpStream::connect(last).unwrap();
            let by_netlink = match from_sock_diag(family) {
                // The kernel lacks the module tcp_diag.
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                found => Some(found.unwrap()),
            };
            for found in by_netlink.into_iter().chain([from_file(file)]) {
                // The list is no snapshot: sockets that other programs close meanwhile can hide a few.
                let named = listeners.iter().filter(|it| found.contains(&it.local_addr().unwrap()));
                assert!(named.count() > 190, "{ip}");
                assert!(!found.contains(&client.local_addr().unwrap()), "{ip}");
            }
        }
        assert_eq!(address("   1: 0100007F:1F90 0100007F:8000 01 00000000:00000000"), None);
    }

    #[test]
    fn a_socket_that_stays_without_a_node_is_of_another_program() {
        let [foreign, node] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let at = |ms: u64| Tick(0).plus_ms(ms);
        let mut listeners = Listeners::default();
        // The node has opened its socket, and is yet to say so.
        listeners.note(&[foreign, node], &BTreeSet::new(), at(0));
        assert!(listeners.told(at(0)).is_empty());
        listeners.note(&[foreign, node], &BTreeSet::from([node]), at(250));
        assert_eq!(listeners.told(at(SETTLED_MS)), [foreign]);
        listeners.note(&[node], &BTreeSet::from([node]), at(500));
        assert!(listeners.told(at(1000)).is_empty());
    }
}
