//! Sockets of other programs that listen on this host. Where one is, no master or proxy of this host can serve.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};

use api::NodeReport;
use base::Tick;

/// Between two looks, ms.
const LOOK_EVERY_MS: u64 = 250;
/// A socket that has been open for this long, ms, and that none of ours says it has, is another program's. Ours answer ten times a
/// second, and may keep an endpoint for 100 ms after they were master.
const SETTLED_MS: u64 = 400;
/// Sockets that are told, at most.
const COUNT_MAX: usize = 1024;
/// State of a socket in these files (`TCP_LISTEN` of Linux' `include/net/tcp_states.h`).
const LISTEN: &str = "0A";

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
        let open: Vec<SocketAddr> =
            ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(listening).collect();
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

/// The sockets that listen, of a file that names them first (`tcp_seq_start` in Linux' `net/ipv4/tcp_ipv4.c`): the connections after them
/// are not read.
fn listening(path: &str) -> Vec<SocketAddr> {
    // Without IPv6 there is no such file.
    let Ok(file) = File::open(path) else { return Vec::new() };
    let lines = BufReader::new(file).lines().map_while(Result::ok);
    lines.skip(1).map_while(|line| address(&line)).collect()
}

/// Where the socket of this line listens, if it does.
fn address(line: &str) -> Option<SocketAddr> {
    let mut words = line.split_ascii_whitespace().skip(1);
    let (local, _, state) = (words.next()?, words.next()?, words.next()?);
    let (ip, port) = local.rsplit_once(':').filter(|_| state == LISTEN)?;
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
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_system_names_a_socket_that_listens() {
        for (ip, file) in [("127.0.0.1", "/proc/net/tcp"), ("::1", "/proc/net/tcp6")] {
            let ip: IpAddr = ip.parse().unwrap();
            let Ok(listener) = TcpListener::bind((ip, 0)) else { continue };
            assert!(listening(file).contains(&listener.local_addr().unwrap()), "{ip}");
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
