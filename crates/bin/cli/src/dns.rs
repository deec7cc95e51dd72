//! The zone in which a config server answers for the names of instances, as it is said and kept: `db.example.org` or `db.example.org:5353`.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use control::DnsOptions;
use serde::{Deserialize, Serialize};

const PORT: u16 = 53;
/// Longest name that DNS knows.
const BYTES_MAX: usize = 253;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Zone {
    name: String,
    port: u16,
}

impl Zone {
    pub(crate) fn options(&self, ip: IpAddr) -> DnsOptions {
        DnsOptions { listen: SocketAddr::new(ip, self.port), zone: self.name.clone() }
    }
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Zone, String> {
        let (name, port) = match text.split_once(':') {
            Some((name, port)) => {
                (name, port.parse().map_err(|_| "a port is a number, such as 5353")?)
            }
            None => (text, PORT),
        };
        let is_label = |label: &str| {
            let legal = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
            (1..=63).contains(&label.len()) && label.bytes().all(legal)
        };
        match name.len() <= BYTES_MAX && name.split('.').all(is_label) && port > 0 {
            true => Ok(Zone { name: name.to_owned(), port }),
            false => {
                Err("a zone is written db.example.org, with another port db.example.org:5353"
                    .into())
            }
        }
    }
}

impl TryFrom<String> for Zone {
    type Error = String;

    fn try_from(text: String) -> Result<Zone, String> {
        text.parse()
    }
}

impl From<Zone> for String {
    fn from(zone: Zone) -> String {
        match zone.port {
            PORT => zone.name,
            port => format!("{}:{port}", zone.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_kept_as_it_was_said() {
        for text in ["db.example.org", "db:5353", "a-1.b"] {
            assert_eq!(String::from(text.parse::<Zone>().unwrap()), text);
        }
        for wrong in ["", ".", "db.", "Db", "a b", "db:", "db:0", "db:70000"] {
            assert!(wrong.parse::<Zone>().is_err(), "{wrong}");
        }
    }
}
