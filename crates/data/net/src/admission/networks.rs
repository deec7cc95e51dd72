//! A set of networks in which an address is found in constant time.
//!
//! ```text
//!   top      every 64th of `middle`              at most 64 for 262,144 networks
//!   middle   every 64th of `starts`
//!   starts   lowest address of each range, in order     ends     the highest, at the same place
//! ```
//!
//! A look-up reads one block of 64 in each of the three, whatever the set holds.
//!
//! Invariant: ranges are apart. Of two networks that meet one is inside of the other.

use std::net::IpAddr;

use base::Network;

const BLOCK: usize = 64;

#[derive(Debug)]
pub(super) struct NetworkSet {
    v4: Ranges<u32>,
    v6: Ranges<u128>,
}

#[derive(Debug)]
struct Ranges<K> {
    top: Vec<K>,
    middle: Vec<K>,
    starts: Vec<K>,
    ends: Vec<K>,
}

impl NetworkSet {
    pub(super) fn new(networks: &[Network]) -> NetworkSet {
        let (mut v4, mut v6) = (Vec::new(), Vec::new());
        for network in networks {
            match network.first() {
                IpAddr::V4(first) => {
                    let (first, rest) = (first.to_bits(), u32::MAX);
                    v4.push((
                        first,
                        first | rest.checked_shr(network.prefix().into()).unwrap_or(0),
                    ));
                }
                IpAddr::V6(first) => {
                    let (first, rest) = (first.to_bits(), u128::MAX);
                    v6.push((
                        first,
                        first | rest.checked_shr(network.prefix().into()).unwrap_or(0),
                    ));
                }
            }
        }
        NetworkSet { v4: Ranges::new(v4), v6: Ranges::new(v6) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.v4.starts.is_empty() && self.v6.starts.is_empty()
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        match address.to_canonical() {
            IpAddr::V4(address) => self.v4.contains(address.to_bits()),
            IpAddr::V6(address) => self.v6.contains(address.to_bits()),
        }
    }

    /// The widest network around an address that has no address of the set. `None`: the address is in the set.
    pub(super) fn outside_around(&self, address: IpAddr) -> Option<Network> {
        let address = address.to_canonical();
        let shared_bits = match address {
            IpAddr::V4(address) => {
                let (key, near) = (address.to_bits(), self.v4.neighbours(address.to_bits())?);
                near.map(|near| (near ^ key).leading_zeros()).max()
            }
            IpAddr::V6(address) => {
                let (key, near) = (address.to_bits(), self.v6.neighbours(address.to_bits())?);
                near.map(|near| (near ^ key).leading_zeros()).max()
            }
        };
        Network::new(address, u8::try_from(shared_bits.map_or(0, |bits| bits + 1)).ok()?)
    }

    /// Whether it has one network with all addresses of this kind.
    pub(super) fn has_all_like(&self, address: IpAddr) -> bool {
        match address.to_canonical() {
            IpAddr::V4(_) => self.v4.ends.first() == Some(&u32::MAX) && self.v4.starts[0] == 0,
            IpAddr::V6(_) => self.v6.ends.first() == Some(&u128::MAX) && self.v6.starts[0] == 0,
        }
    }
}

impl<K: Copy + Ord> Ranges<K> {
    fn new(mut ranges: Vec<(K, K)>) -> Ranges<K> {
        ranges.sort_unstable();
        let mut starts = Vec::with_capacity(ranges.len());
        let mut ends: Vec<K> = Vec::with_capacity(ranges.len());
        for (start, end) in ranges {
            match ends.last_mut() {
                Some(last) if start <= *last => *last = end.max(*last),
                Some(_) | None => {
                    starts.push(start);
                    ends.push(end);
                }
            }
        }
        let middle: Vec<K> = starts.iter().step_by(BLOCK).copied().collect();
        let top = middle.iter().step_by(BLOCK).copied().collect();
        Ranges { top, middle, starts, ends }
    }

    fn contains(&self, key: K) -> bool {
        self.find(key).is_some_and(|at| key <= self.ends[at])
    }

    /// The nearest keys of ranges below and above `key`. `None`: it is in a range.
    fn neighbours(&self, key: K) -> Option<impl Iterator<Item = K>> {
        let at = self.find(key);
        let below = at.map(|at| self.ends[at]);
        let above = self.starts.get(at.map_or(0, |at| at + 1)).copied();
        below.is_none_or(|end| end < key).then(|| below.into_iter().chain(above))
    }

    /// Place of the last range that begins at `key` or before.
    fn find(&self, key: K) -> Option<usize> {
        let at = last_up_to(&self.top, key)?;
        let at = at * BLOCK + last_up_to(block(&self.middle, at), key)?;
        Some(at * BLOCK + last_up_to(block(&self.starts, at), key)?)
    }
}

fn block<K>(keys: &[K], number: usize) -> &[K] {
    let first = number * BLOCK;
    &keys[first..keys.len().min(first + BLOCK)]
}

fn last_up_to<K: Copy + Ord>(keys: &[K], key: K) -> Option<usize> {
    keys.partition_point(|other| *other <= key).checked_sub(1)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use testkit::random::Random;

    use super::*;

    /// Few bits differ, so that networks often meet, and addresses are often in one of them.
    fn random_address(random: &mut Random) -> IpAddr {
        let bits = u32::try_from(random.between(0, 1 << 14)).expect("32 bits");
        let bits = if random.chance(50) { bits } else { !bits };
        match random.chance(50) {
            true => Ipv4Addr::from_bits(bits).into(),
            false => Ipv6Addr::from_bits(u128::from(bits) << 64 | u128::from(bits)).into(),
        }
    }

    /// With so many bits after the prefix at most.
    fn random_network(random: &mut Random, rest_max: usize) -> Network {
        let address = random_address(random);
        let bits: usize = if address.is_ipv4() { 32 } else { 128 };
        let prefix = bits.saturating_sub(random.between(0, rest_max));
        Network::new(address, u8::try_from(prefix).expect("at most 128")).expect("not too long")
    }

    #[test]
    fn the_set_says_the_same_as_a_list() {
        let mut random = Random::new(23);
        for round in 0..48 {
            let count = [0, 1, 2, 63, 64, 65, 300, 5000][round % 8];
            let rest_max = if round < 8 { 128 } else { 9 };
            let networks: Vec<Network> =
                (0..count).map(|_| random_network(&mut random, rest_max)).collect();
            let set = NetworkSet::new(&networks);
            assert_eq!(set.is_empty(), networks.is_empty());
            for _ in 0..200 {
                let address = random_address(&mut random);
                let expect = networks.iter().any(|network| network.contains(address));
                assert_eq!(set.contains(address), expect, "round {round}: {address}");
                let is_outside = |around: &Network| {
                    !networks.iter().any(|one| one.covers(around) || around.covers(one))
                };
                let mut around = (0..=128).map_while(|prefix| Network::new(address, prefix));
                if count <= 300 {
                    assert_eq!(set.outside_around(address), around.find(is_outside), "{address}");
                }
            }
        }
    }

    #[test]
    fn ends_of_networks_are_in_them() {
        let set = NetworkSet::new(
            &["10.0.0.0/8", "0.0.0.0/32", "255.255.255.255", "::/0"]
                .map(|text| text.parse().unwrap()),
        );
        for (address, expect) in [
            ("9.255.255.255", false),
            ("10.0.0.0", true),
            ("10.255.255.255", true),
            ("11.0.0.0", false),
            ("0.0.0.0", true),
            ("0.0.0.1", false),
            ("255.255.255.255", true),
            ("::", true),
            ("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", true),
        ] {
            assert_eq!(set.contains(address.parse().unwrap()), expect, "{address}");
        }
        let like = |address: &str| set.has_all_like(address.parse().unwrap());
        assert!(like("::1") && !like("10.0.0.1") && !like("::ffff:10.0.0.1"));
    }

    #[test]
    fn three_levels_are_enough_for_the_largest_list() {
        let networks: Vec<Network> = (0..200_000_u32)
            .map(|number| IpAddr::from(Ipv4Addr::from_bits(number * 2)).into())
            .collect();
        let set = NetworkSet::new(&networks);
        assert_eq!(set.v4.starts.len(), networks.len());
        assert!(set.v4.top.len() <= BLOCK);
        let contains = |number: u32| set.contains(Ipv4Addr::from_bits(number).into());
        assert!(contains(0) && !contains(1) && contains(399_998) && !contains(399_999));
    }
}
