//! Where the master of an instance serves its clients, as both planes write it.

use std::fmt;
use std::net::{AddrParseError, SocketAddr};
use std::str::FromStr;

/// Stands in front of an address that goes with the master from host to host.
pub const VIP: &str = "vip:";

/// Text form: `10.0.0.1:6379`, or `vip:10.0.0.100:6379`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Endpoint {
    pub address: SocketAddr,
    /// The host gets the address when the endpoint is open there, and loses it when that is closed: clients never find the one
    /// without the other.
    pub is_vip: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_vip { VIP } else { "" }, self.address)
    }
}

impl FromStr for Endpoint {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Endpoint, AddrParseError> {
        let address = text.strip_prefix(VIP);
        Ok(Endpoint { address: address.unwrap_or(text).parse()?, is_vip: address.is_some() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_round_trip_as_text() {
        for (text, is_vip) in
            [("10.0.0.1:6379", false), ("[::1]:6379", false), ("vip:10.0.0.100:6379", true)]
        {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!((endpoint.is_vip, endpoint.to_string().as_str()), (is_vip, text));
        }
        assert!("vip:10.0.0.100".parse::<Endpoint>().is_err());
        assert!("host:6379".parse::<Endpoint>().is_err());
    }
}
