//! The rules of a cut, in the language of nft(8). Pure.
//!
//! Each chain begins with a look-up in the set `timer`, whose elements have a timeout. When they have expired, that first rule
//! accepts every packet. `accept` ends only this chain: the host's own firewall still sees the packet.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api::NetworkCut;

use crate::basics::drill::MS_MAX;

const DROP: &str = "counter name dropped drop";

/// The first letter of the address and port fields of one end of a packet: `saddr` and `sport`, or `daddr` and `dport`.
type End = char;

/// Deletes the table. It is declared first, because deleting a missing table is an error.
pub(super) fn removal(name: &str) -> String {
    format!("table inet {name} {{}}\ndelete table inet {name}\n")
}

pub(super) fn table(name: &str, cut: &NetworkCut) -> String {
    // A timeout of 0 would never expire.
    let seconds = cut.ms.min(MS_MAX).div_ceil(1000).max(1);
    // The numbers of TCP and UDP: their names would need /etc/protocols.
    let elements = format!("6 timeout {seconds}s, 17 timeout {seconds}s");
    let mut lines = vec![
        format!("table inet {name} {{"),
        "counter dropped {}".to_owned(),
        format!("set timer {{ type inet_proto; flags timeout; elements = {{ {elements} }}; }}"),
    ];
    let hooks = [("input", "iif", 'd', 's'), ("output", "oif", 's', 'd')];
    for (hook, interface, local, remote) in hooks {
        lines.push(format!("chain {hook} {{"));
        lines.push(format!("type filter hook {hook} priority -10; policy accept;"));
        lines.push("meta l4proto != @timer accept".to_owned());
        lines.push(format!("{interface} lo accept"));
        lines.extend(
            cut.inside.iter().map(|ip| format!("{} {remote}addr {ip} accept", family(*ip))),
        );
        lines.extend(drops("tcp", local, &cut.own_tcp));
        lines.extend(drops("udp", local, &cut.own_udp));
        lines.extend(drops("tcp", remote, &cut.peers));
        lines.push("}".to_owned());
    }
    lines.join("\n") + "\n}\n"
}

fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "ip" } else { "ip6" }
}

/// The rules that drop a packet if one of `sockets` is at its `end`.
fn drops(protocol: &str, end: End, sockets: &BTreeSet<SocketAddr>) -> Vec<String> {
    let port = format!("{protocol} {end}port");
    let mut rules = Vec::new();
    for wanted in ["ip", "ip6"] {
        let (anywhere, bound): (Vec<SocketAddr>, Vec<SocketAddr>) = sockets
            .iter()
            .filter(|at| family(at.ip()) == wanted)
            .partition(|at| at.ip().is_unspecified());
        let pairs: Vec<String> =
            bound.iter().map(|at| format!("{} . {}", at.ip(), at.port())).collect();
        if !pairs.is_empty() {
            rules.push(format!("{wanted} {end}addr . {port} {{ {} }} {DROP}", pairs.join(", ")));
        }
        // A socket at `[::]` accepts IPv4 as well.
        let version = if wanted == "ip" { "meta nfproto ipv4 " } else { "" };
        rules.extend(anywhere.iter().map(|at| format!("{version}{port} {} {DROP}", at.port())));
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timer_always_expires_and_within_ten_minutes() {
        for (ms, timeout) in [(0, "1s"), (20_000, "20s"), (20_001, "21s"), (u64::MAX, "600s")] {
            let table = table("t", &NetworkCut { ms, ..NetworkCut::default() });
            assert!(
                table.contains(&format!("6 timeout {timeout}, 17 timeout {timeout} ")),
                "{table}"
            );
            assert!(!table.contains(DROP), "no socket is named: {table}");
        }
    }
}
