//! What a host does for the clients of instances, besides running nodes and proxies: it relays ports, and keeps certificates.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The value of `tls-port` in a request that leaves the choice to the config servers. An instance keeps the TLS port that it has.
pub const ANY_TLS_PORT: &str = "auto";

/// A part of [`HostOrders`](crate::HostOrders).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EndpointOrders {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<RelayOrder>,
    /// By instance. An instance whose parameters name files has no entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub certificates: BTreeMap<String, CertificateOrder>,
}

/// The host accepts clients at `listen`, and passes each client on to one of the targets.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RelayOrder {
    pub listen: SocketAddr,
    pub to: Vec<RelayTarget>,
}

/// A host with the master, or with proxies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RelayTarget {
    /// The port of its agent.
    pub agent: SocketAddr,
    /// Where the master or the proxies listen.
    pub endpoint: SocketAddr,
}

/// The certificate that the nodes and proxies of an instance show to clients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CertificateOrder {
    /// Changes when the host needs another certificate.
    pub version: String,
    /// The user's certificates and key. `None`: the host makes a key, and asks for its certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pem: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceCertificateRequest {
    pub instance: String,
    /// A point of P-256, in hexadecimal.
    pub public_key: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceCertificate {
    /// The [`CertificateOrder::version`] that this certificate fulfils.
    pub version: String,
    /// PEM.
    pub certificate: String,
}

/// The CA that signs the certificates of instances and of Sentinel ports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClientCa {
    /// The file that clients need. During a rotation it has two certificates. Empty: no instance has used this CA yet.
    pub pem: String,
    /// SHA-256 of each certificate. The first CA signs.
    pub fingerprints: Vec<String>,
}

/// Replaces the CA for clients, in two steps. Clients get the new file between the steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "step", rename_all = "lowercase")]
pub enum RotateClientCa {
    /// Adds a new CA to the file. The old CA still signs.
    Begin,
    /// Drops the old CA, and renews all certificates.
    Finish,
}
