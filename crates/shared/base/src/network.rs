//! Networks of IP addresses, as allow-lists name them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// Bits of an IPv6 address before the IPv4 address that it stands for (`::ffff:10.0.0.1`).
const MAPPED_BITS: u8 = 96;

/// Text form: `10.0.0.0/8`, `2001:db8::/32`, or one address alone. IPv4 addresses in the form of IPv6 are IPv4.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Network {
    /// Bits after the prefix are 0.
    first: IpAddr,
    prefix: u8,
}

/// Text that is no network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ParseNetworkError {
    Address,
    /// `bits`: the length of an address, and so of the longest prefix.
    Prefix {
        bits: u8,
    },
}

impl Network {
    /// The network that the address is in. `None`: the address has fewer bits than the prefix.
    pub fn new(address: IpAddr, prefix: u8) -> Option<Network> {
        match address {
            IpAddr::V4(address) if prefix <= 32 => {
                let mask = u32::MAX.checked_shl(32 - u32::from(prefix)).unwrap_or(0);
                Some(Network {
                    first: Ipv4Addr::from_bits(address.to_bits() & mask).into(),
                    prefix,
                })
            }
            IpAddr::V6(address) if prefix <= 128 => {
                let mask = u128::MAX.checked_shl(128 - u32::from(prefix)).unwrap_or(0);
                let first = Ipv6Addr::from_bits(address.to_bits() & mask);
                match (first.to_ipv4_mapped(), prefix.checked_sub(MAPPED_BITS)) {
                    (Some(first), Some(prefix)) => Some(Network { first: first.into(), prefix }),
                    _ => Some(Network { first: first.into(), prefix }),
                }
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }

    /// The lowest address.
    pub fn first(&self) -> IpAddr {
        self.first
    }

    /// Bits that all addresses have in common.
    pub fn prefix(&self) -> u8 {
        self.prefix
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        Network::new(address.to_canonical(), self.prefix) == Some(*self)
    }

    /// Whether all addresses of the other one are in this one.
    pub fn covers(&self, other: &Network) -> bool {
        self.prefix <= other.prefix && self.contains(other.first)
    }

    /// Whether it has every address of IPv4, or of IPv6.
    pub fn is_everybody(&self) -> bool {
        self.prefix == 0
    }

    fn is_address(&self) -> bool {
        let bits = if self.first.is_ipv4() { 32 } else { 128 };
        self.prefix == bits
    }
}

impl From<IpAddr> for Network {
    fn from(address: IpAddr) -> Network {
        let address = address.to_canonical();
        Network { first: address, prefix: if address.is_ipv4() { 32 } else { 128 } }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_address() {
            true => write!(f, "{}", self.first),
            false => write!(f, "{}/{}", self.first, self.prefix),
        }
    }
}

impl FromStr for Network {
    type Err = ParseNetworkError;

    fn from_str(text: &str) -> Result<Network, ParseNetworkError> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| ParseNetworkError::Address)?;
        let Some(prefix) = prefix else { return Ok(address.into()) };
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let is_number = prefix.bytes().all(|byte| byte.is_ascii_digit());
        let prefix = prefix.parse().ok().filter(|_| is_number);
        let network = prefix.and_then(|prefix| Network::new(address, prefix));
        network.ok_or(ParseNetworkError::Prefix { bits })
    }
}

impl fmt::Display for ParseNetworkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParseNetworkError::Address => {
                f.write_str("a network is written 10.0.0.0/8 or 2001:db8::/32, an address 10.0.0.1")
            }
            ParseNetworkError::Prefix { bits } => {
                write!(f, "a number from 0 to {bits} follows the /")
            }
        }
    }
}

impl std::error::Error for ParseNetworkError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_have_one_text_form() {
        for (text, expect) in [
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("10.1.2.3", "10.1.2.3"),
            ("10.1.2.3/32", "10.1.2.3"),
            ("0.0.0.0/0", "0.0.0.0/0"),
            ("2001:DB8:0::1/32", "2001:db8::/32"),
            ("::1", "::1"),
            ("::/0", "::/0"),
            ("::ffff:10.1.2.3", "10.1.2.3"),
            ("::ffff:10.0.0.0/104", "10.0.0.0/8"),
            ("::ffff:0:0/96", "0.0.0.0/0"),
        ] {
            let network: Network = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(network.to_string(), expect, "{text}");
            assert_eq!(expect.parse(), Ok(network));
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        let prefix = |bits| ParseNetworkError::Prefix { bits };
        for (text, expect) in [
            ("", ParseNetworkError::Address),
            ("office", ParseNetworkError::Address),
            ("10.0.0", ParseNetworkError::Address),
            ("10.0.0.256", ParseNetworkError::Address),
            (" 10.0.0.1", ParseNetworkError::Address),
            ("10.0.0.1:6379", ParseNetworkError::Address),
            ("10.0.0.0/", prefix(32)),
            ("10.0.0.0/33", prefix(32)),
            ("10.0.0.0/+8", prefix(32)),
            ("10.0.0.0/255.0.0.0", prefix(32)),
            ("::/129", prefix(128)),
        ] {
            assert_eq!(text.parse::<Network>(), Err(expect), "{text}");
        }
    }

    #[test]
    fn a_network_knows_its_addresses() {
        let check = |network: &str, address: &str, expect: bool| {
            let network: Network = network.parse().unwrap();
            assert_eq!(network.contains(address.parse().unwrap()), expect, "{network} {address}");
        };
        check("10.0.0.0/8", "10.255.0.1", true);
        check("10.0.0.0/8", "::ffff:10.0.0.1", true);
        check("10.0.0.0/8", "11.0.0.0", false);
        check("0.0.0.0/0", "::1", false);
        check("::/0", "10.0.0.1", false);
        check("2001:db8::/32", "2001:db8:ffff::1", true);
        check("2001:db8::/32", "2001:db9::", false);
        let covers = |a: &str, b: &str| a.parse::<Network>().unwrap().covers(&b.parse().unwrap());
        assert!(covers("10.0.0.0/8", "10.1.0.0/16") && covers("10.1.0.1", "10.1.0.1"));
        assert!(!covers("10.1.0.0/16", "10.0.0.0/8") && !covers("0.0.0.0/0", "::1"));
    }
}
