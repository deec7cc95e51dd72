//! Names of processes, as their certificates carry them: `pollux://<cluster>/<role>/<id>`.

use std::fmt;
use std::str::FromStr;

use base::{ClusterId, NodeId, ProxyId};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use webpki::EndEntityCert;

const SCHEME: &str = "pollux://";
/// Longest id of a process, bytes: that of a host.
const ID_BYTES_MAX: usize = 64;

/// What a process is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    /// A config server; its id is its number.
    Config,
    /// The agent of a host; its id is the name of the host.
    Agent,
    /// A data node; its id is its number.
    Node,
    /// A proxy; its id is its number.
    Proxy,
}

impl Role {
    fn text(self) -> &'static str {
        match self {
            Role::Config => "config",
            Role::Agent => "agent",
            Role::Node => "node",
            Role::Proxy => "proxy",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// Who a process is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Name {
    pub cluster: ClusterId,
    pub role: Role,
    /// 1 to 64 of `[a-z0-9.-]`.
    pub id: String,
}

/// A text or a certificate that names no process of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    #[error("it is not of the form pollux://<cluster>/<role>/<id>")]
    Form,
    #[error("the certificate names no process of a cluster")]
    Certificate,
}

impl Name {
    pub fn config(cluster: ClusterId, server: u64) -> Name {
        Name { cluster, role: Role::Config, id: server.to_string() }
    }

    pub fn agent(cluster: ClusterId, host: &str) -> Name {
        Name { cluster, role: Role::Agent, id: host.to_owned() }
    }

    pub fn node(cluster: ClusterId, node: NodeId) -> Name {
        Name { cluster, role: Role::Node, id: node.0.to_string() }
    }

    pub fn proxy(cluster: ClusterId, proxy: ProxyId) -> Name {
        Name { cluster, role: Role::Proxy, id: proxy.0.to_string() }
    }

    /// The name in a certificate. Whether it is true is for whoever vouches for the certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Name, NameError> {
        let certificate =
            EndEntityCert::try_from(certificate).map_err(|_| NameError::Certificate)?;
        let mut names = certificate.valid_uri_names().filter(|name| name.starts_with(SCHEME));
        match (names.next(), names.next()) {
            (Some(name), None) => name.parse(),
            _ => Err(NameError::Certificate),
        }
    }

    /// Role and id in one word: `node-3`.
    pub fn label(&self) -> String {
        format!("{}-{}", self.role, self.id)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}/{}", self.cluster, self.role, self.id)
    }
}

impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Name, NameError> {
        let parts: Vec<&str> =
            text.strip_prefix(SCHEME).ok_or(NameError::Form)?.split('/').collect();
        let [cluster, role, id] = parts[..] else { return Err(NameError::Form) };
        let legal =
            |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'-');
        if !(1..=ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(legal) {
            return Err(NameError::Form);
        }
        let roles = [Role::Config, Role::Agent, Role::Node, Role::Proxy];
        Ok(Name {
            cluster: cluster.parse().map_err(|_| NameError::Form)?,
            role: roles.into_iter().find(|known| known.text() == role).ok_or(NameError::Form)?,
            id: id.to_owned(),
        })
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Name, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl schemars::JsonSchema for Name {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "ProcessName".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"type": "string"})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_others_are_refused() {
        let cluster = ClusterId(0xc1);
        let names = [
            Name::config(cluster, 1),
            Name::agent(cluster, "db-1.a"),
            Name::node(cluster, NodeId(3)),
            Name::proxy(cluster, ProxyId(3)),
        ];
        for name in names {
            assert_eq!(name.to_string().parse(), Ok(name));
        }
        let node = Name::node(cluster, NodeId(3)).to_string();
        assert_eq!(node, "pollux://000000000000000000000000000000c1/node/3");
        let long = "x".repeat(ID_BYTES_MAX + 1);
        for (from, to) in [
            ("pollux", "http"),
            ("/3", ""),
            ("/3", "/"),
            ("/3", "/3/4"),
            ("/3", "/A"),
            ("node", "king"),
            ("c1", "c"),
            ("3", &long),
        ] {
            assert_eq!(node.replacen(from, to, 1).parse::<Name>(), Err(NameError::Form), "{to}");
        }
    }
}
