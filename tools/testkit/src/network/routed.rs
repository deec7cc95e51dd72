//! Sites with networks of their own, and a router between them.
//!
//! ```text
//!   host 0  10.0.1.2 --- 10.0.1.1 --+
//!   host 1  10.0.2.2 --- 10.0.2.1 --+-- router
//!   ...                             |
//! ```
//!
//! All links are between namespaces, so nothing else on the machine is reached or changed.

use std::io;

use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, recv, sendto, socket};

use super::{Network, ip};

/// A card that nobody has: what is sent to it is lost silently.
const NOBODY: &str = "lladdr 02:00:00:ff:ff:ff nud permanent";

pub(super) fn address(host: usize) -> String {
    format!("10.0.{}.2", host + 1)
}

fn gateway(host: usize) -> String {
    format!("10.0.{}.1", host + 1)
}

impl Network {
    /// So many hosts, each in a site of its own, and [a router](Network::router) that knows the networks of the sites.
    pub fn routed(hosts: usize) -> Result<Network, String> {
        let (network, _) = Network::guarded(hosts + 1, true)?;
        let add: Vec<String> = network.spaces.iter().map(|it| format!("netns add {it}")).collect();
        ip(&[], &add).map_err(|why| format!("cannot make network namespaces: {why}"))?;
        let router = network.router();
        for (host, space) in network.spaces[..hosts].iter().enumerate() {
            let (port, gateway) = (format!("site{host}"), gateway(host));
            let of_router = [
                format!("link add {port} type veth peer name eth0 netns {space}"),
                format!("addr add {gateway}/24 dev {port}"),
                format!("link set {port} up"),
            ];
            network.ip_in(router, &of_router)?;
            let forwarded = network.on(router, || forward(&port));
            forwarded.map_err(|error| format!("{port} does not forward: {error}"))?;
            let of_host = [
                "link set lo up".to_owned(),
                format!("addr add {}/24 dev eth0", address(host)),
                "link set eth0 up".to_owned(),
                format!("route add default via {gateway}"),
            ];
            network.ip_in(host, &of_host)?;
        }
        Ok(network)
    }

    /// The number of the router, for [`Network::on`].
    pub fn router(&self) -> usize {
        assert!(self.is_routed, "hosts on one bridge have no router");
        self.count() - 1
    }

    /// While `is_cut` is set, all packets between the site and the router are dropped. The link stays up.
    pub fn set_site_cut(&self, host: usize, is_cut: bool) {
        let (here, there) =
            (format!("{} dev eth0", gateway(host)), format!("{} dev site{host}", address(host)));
        for (at, neighbour) in [(host, here), (self.router(), there)] {
            let line = match is_cut {
                true => format!("neigh replace {neighbour} {NOBODY}"),
                false => format!("neigh del {neighbour}"),
            };
            self.ip_in(at, &[line]).expect("a namespace of ours");
        }
    }

    /// Loses everything between two sites, or stops doing so. Both still reach the router and all others.
    pub fn set_sites_apart(&self, one: usize, other: usize, is_apart: bool) {
        for (from, to) in [(one, other), (other, one)] {
            let (nowhere, to) = (format!("10.0.{}.254", from + 1), address(to));
            let verb = if is_apart { "add" } else { "del" };
            let lines = [
                format!("neigh replace {nowhere} dev eth0 {NOBODY}"),
                format!("route {verb} {to} via {nowhere}"),
            ];
            self.ip_in(from, &lines).expect("a namespace of ours");
        }
    }
}

/// Makes an interface of this thread's namespace forward IPv4. rtnetlink(7) needs no writable /proc/sys, which containers lack.
fn forward(interface: &str) -> io::Result<()> {
    const RTM_SETLINK: u16 = 19;
    const REQUEST_WITH_ACK: u16 = 0x5;
    const IFLA_IFNAME: u16 = 3;
    const IFLA_AF_SPEC: u16 = 26;
    const AF_INET: u16 = 2;
    const IFLA_INET_CONF: u16 = 1;
    const IPV4_DEVCONF_FORWARDING: u16 = 1;
    let attribute = |kind: u16, value: &[u8]| {
        let length = u16::try_from(4 + value.len()).expect("a few bytes");
        let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    };
    let nested = [IPV4_DEVCONF_FORWARDING, IFLA_INET_CONF, AF_INET, IFLA_AF_SPEC];
    let setting =
        nested.iter().fold(1_u32.to_ne_bytes().to_vec(), |inner, kind| attribute(*kind, &inner));
    // Sequence, port and `struct ifinfomsg` are zero: the name selects the interface.
    let name = attribute(IFLA_IFNAME, format!("{interface}\0").as_bytes());
    let rest = [
        &RTM_SETLINK.to_ne_bytes()[..],
        &REQUEST_WITH_ACK.to_ne_bytes(),
        &[0; 24],
        &name,
        &setting,
    ]
    .concat();
    let length = u32::try_from(4 + rest.len()).expect("a few bytes");
    let socket = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    let message = [&length.to_ne_bytes()[..], &rest].concat();
    sendto(&socket, &message, SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    let mut answer = [0_u8; 256];
    recv(&socket, &mut answer[..], RecvFlags::empty())?;
    match i32::from_ne_bytes([answer[16], answer[17], answer[18], answer[19]]) {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(-error)),
    }
}
