//! Addresses that go with a master from host to host, as the agent of one host sees them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The prefix of a `bind` whose address routers learn from the hosts that serve it: `routed:10.99.0.100`.
pub const ROUTED: &str = "routed:";

/// The address of an instance that moves between hosts, and where it is now.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VipStatus {
    pub address: Ipv4Addr,
    /// Routing software on the hosts announces the address. Pollux does not know whether routers have learned it.
    pub routed: bool,
    /// The hosts that have the address now.
    pub hosts: Vec<String>,
}

/// What a host can have, has, and why not.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Vips {
    /// The host's own addresses, each with its network.
    #[serde(default)]
    pub networks: Vec<Network>,
    /// The host's own addresses on its loopback interface, except 127.0.0.0/8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loopback: Vec<Ipv4Addr>,
    /// Why its agent can bring no address here at all.
    #[serde(default)]
    pub obstacle: Option<String>,
    /// Those that the host has for its masters and proxies now.
    #[serde(default)]
    pub held: Vec<Ipv4Addr>,
    /// Those that it should have, and why it has not.
    #[serde(default)]
    pub troubles: BTreeMap<Ipv4Addr, String>,
}

/// An address of a host, and how many bits of it are those of its network.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Network {
    pub address: Ipv4Addr,
    pub bits: u8,
}

impl Vips {
    /// Why the host can never have `address`, as things stand.
    pub fn obstacle_to(&self, address: Ipv4Addr) -> Option<String> {
        if let Some(obstacle) = self.obstacle_to_any(address) {
            return Some(obstacle);
        }
        if self.networks.iter().any(|network| network.covers(address)) {
            return None;
        }
        let networks: Vec<String> = self.networks.iter().map(Network::to_string).collect();
        Some(match networks.as_slice() {
            [] => "the host is in no network".to_owned(),
            _ => format!("it is in no network of the host ({})", networks.join(", ")),
        })
    }

    /// The same for a routed address. Neighbours would look for an address of their own network by ARP, and ignore its route.
    pub fn obstacle_to_routed(&self, address: Ipv4Addr) -> Option<String> {
        self.obstacle_to_any(address).or_else(|| {
            let network = self.networks.iter().find(|network| network.covers(address))?;
            Some(format!(
                "it is in a network of the host ({network}), whose machines would not ask a router for it"
            ))
        })
    }

    fn obstacle_to_any(&self, address: Ipv4Addr) -> Option<String> {
        let mut own = self.networks.iter().map(|own| &own.address).chain(&self.loopback);
        match own.any(|own| *own == address) {
            true => Some("it is an own address of the host".to_owned()),
            false => self.obstacle.clone(),
        }
    }
}

impl Network {
    /// Whether a host of this network may have `address`.
    pub fn covers(&self, address: Ipv4Addr) -> bool {
        let mask = u32::MAX.checked_shl(32_u32.saturating_sub(self.bits.into())).unwrap_or(0);
        let (own, other) = (u32::from(self.address), u32::from(address));
        // The first address stands for the network, the last one for everybody in it.
        let is_of_a_host = self.bits >= 31 || (other & !mask != 0 && other | mask != u32::MAX);
        own & mask == other & mask && is_of_a_host
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.address, self.bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_covers_the_addresses_of_its_hosts() {
        let rows = [
            ([10, 0, 0, 1], 24, [10, 0, 0, 100], true),
            ([10, 0, 0, 1], 24, [10, 0, 1, 100], false),
            ([10, 0, 0, 1], 24, [10, 0, 0, 0], false),
            ([10, 0, 0, 1], 24, [10, 0, 0, 255], false),
            ([10, 0, 0, 1], 23, [10, 0, 0, 255], true),
            ([10, 0, 0, 1], 31, [10, 0, 0, 0], true),
            ([10, 0, 0, 1], 32, [10, 0, 0, 2], false),
            ([10, 0, 0, 1], 0, [192, 168, 0, 1], true),
        ];
        for (own, bits, other, want) in rows {
            let network = Network { address: own.into(), bits };
            assert_eq!(network.covers(other.into()), want, "{network} {other:?}");
        }
    }

    #[test]
    fn it_is_told_why_a_host_cannot_have_an_address() {
        let network = Network { address: [10, 0, 0, 1].into(), bits: 24 };
        let mut vips = Vips { networks: vec![network], ..Vips::default() };
        let why = |vips: &Vips, last| vips.obstacle_to([10, 0, last, 1].into());
        assert_eq!(why(&vips, 0).unwrap(), "it is an own address of the host");
        assert_eq!(why(&vips, 1).unwrap(), "it is in no network of the host (10.0.0.1/24)");
        assert_eq!(vips.obstacle_to([10, 0, 0, 2].into()), None);
        vips.obstacle = Some("its agent may not".to_owned());
        assert_eq!(vips.obstacle_to([10, 0, 0, 2].into()).unwrap(), "its agent may not");
        assert_eq!(why(&Vips::default(), 1).unwrap(), "the host is in no network");
    }

    #[test]
    fn a_routed_address_must_be_outside_the_networks_of_the_host() {
        let networks = vec![Network { address: [10, 0, 0, 1].into(), bits: 24 }];
        let mut vips = Vips { networks, loopback: vec![[10, 9, 0, 1].into()], ..Vips::default() };
        let why = |vips: &Vips, address: [u8; 4]| vips.obstacle_to_routed(address.into());
        assert_eq!(why(&vips, [10, 9, 0, 2]), None);
        assert_eq!(why(&vips, [10, 9, 0, 1]).unwrap(), "it is an own address of the host");
        assert!(why(&vips, [10, 0, 0, 2]).unwrap().contains("network of the host (10.0.0.1/24)"));
        vips.obstacle = Some("its agent may not".to_owned());
        assert_eq!(why(&vips, [10, 9, 0, 2]).unwrap(), "its agent may not");
    }
}
