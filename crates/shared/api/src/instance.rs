//! What people ask for: instances, failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use base::endpoint::VIP;
use base::{Durability, NodeId, ShardId};
use protocol::message::ChangeUser;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::event::Event;
use super::vip::ROUTED;
use super::zone::ZonePair;

/// Body of `POST /v1/instances`. Names and endpoints are unique: one that is taken is refused (409).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateInstance {
    /// 1..=48 of `[a-z0-9-]`, starting with a letter.
    pub name: String,
    #[serde(default)]
    pub edition: Edition,
    /// Replicas a shard; default 0 for `single`, else 1.
    #[serde(default)]
    pub replicas: Option<u8>,
    /// Of the cluster edition: 1 to 1024; default 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<u16>,
    /// Of the cluster edition: 1 to 1024; default 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxies: Option<u16>,
    /// Port of the endpoint. In the cluster edition the nodes get ports as well, from 16400 on.
    pub port: u16,
    /// Address of the endpoint; `host` (the default): that of whichever host has the master; `vip:10.0.0.100`: this one, which agents
    /// bring to the host that has the master; `routed:10.99.0.100`: this one, which agents put on the hosts that serve, for routing
    /// software to announce.
    #[serde(default = "of_the_host")]
    pub bind: String,
    /// `redis.conf` parameters.
    #[serde(default)]
    pub params: BTreeMap<String, String>,
    /// What an acknowledged write has survived: `async`, `sync` or `strict`.
    #[serde(default)]
    pub durability: Durability,
    /// Nodes may share a host where there are fewer hosts than nodes. Not asked for where everything runs on one machine that
    /// no other reaches.
    #[serde(default)]
    pub share_hosts: bool,
    /// Two zones: the first has the masters, the second a full copy. Empty: any zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// The specification that says its edition and how many replicas, shards and proxies it has, and bounds what it takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<String>,
}

/// Body of `PATCH /v1/instances/{name}`: changes an instance while it serves. What is not named stays.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeInstance {
    /// In effect when all of its shards are `durable`.
    #[serde(default)]
    pub durability: Option<Durability>,
    /// Address of its endpoint, as in [`CreateInstance::bind`]. The port stays. Clients lose their connections.
    /// Config servers that are older know no such field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bind: Option<String>,
    /// Its masters should be in this zone; empty: wherever.
    #[serde(default)]
    pub prefer_zone: Option<String>,
    /// As in [`CreateInstance::zones`]. Nodes and proxies move there while clients work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<Vec<String>>,
    /// Of its nodes: among equals the smaller number becomes master; 0: never. 100 unless something else is said.
    #[serde(default)]
    pub priorities: BTreeMap<NodeId, u32>,
    /// Port of its endpoint. Clients lose their connections. This field and those below are known to config servers that know
    /// the settings of instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Parameters of redis.conf that are to have these values, on all nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// Parameters that are to have their defaults again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unset: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<ChangeUser>,
    /// Labels that are to have these values; `null` removes a label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, Option<String>>,
    /// Who asks for other settings, for their history.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub by: String,
    /// `cluster`: it gets proxies at its endpoint; `standard` or `single`: it does without them again, if it has one shard. Clients
    /// lose their connections. It is done when the status shows the new edition; until then `becomes` does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edition: Option<Edition>,
    /// How many proxies it gets with the cluster edition; default 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxies: Option<u16>,
    /// The new specification, of the same edition; empty: no limits. The instance gets its size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<String>,
    /// Only check the request. The answer has the `effects` that it would have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Assign the specification although memory, disks or clocks speak against it. Keys may be evicted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// The endpoint is at the address of the host that has the master.
pub const HOST_BIND: &str = "host";

fn of_the_host() -> String {
    HOST_BIND.into()
}

/// Why a request to create an instance is refused; the text is for the person who made it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ValidationError {
    #[error("name {0:?}: 1 to 48 lowercase letters, digits and hyphens, starting with a letter")]
    Name(String),
    #[error("replicas: {found} is not possible in the {edition} edition ({allowed})")]
    Replicas { edition: Edition, found: u8, allowed: &'static str },
    #[error("port must not be 0")]
    Port,
    #[error("bind {0:?} is neither an IP address nor `host`")]
    Bind(String),
    #[error("{0} cannot go with a master from host to host: it is not the address of a host")]
    Vip(String),
    #[error("{0} cannot go with a master from host to host: only addresses of IPv4 can")]
    VipV6(String),
    #[error("durability strict needs a second node, which the single edition does not have")]
    Strict,
    #[error("durability strict needs a replica: without one nothing is written")]
    StrictAlone,
    #[error("{what}: {from} to {to}")]
    Size { what: &'static str, from: u16, to: u16 },
    #[error("the {0} edition has one shard and no proxies: only the cluster edition has more")]
    OneShard(Edition),
    #[error(
        "the specification says the edition and how many replicas, shards and proxies there are: leave these out"
    )]
    Shaped,
    #[error("params: at most {PARAMS_COUNT_MAX} of them, {PARAM_BYTES_MAX} bytes each")]
    Params,
    #[error("zones: two different zones, the zone of the masters first")]
    Zones,
}

/// How many shards and proxies an instance of the cluster edition can have.
pub const SHARDS: RangeInclusive<u16> = 1..=1024;
pub const PROXIES: RangeInclusive<u16> = 1..=1024;
const SHARDS_DEFAULT: u16 = 3;
pub const PROXIES_DEFAULT: u16 = 2;

/// Parameters of an instance: enough for every one that `redis.conf` knows.
const PARAMS_COUNT_MAX: usize = 512;
/// Longest name or value of a parameter.
const PARAM_BYTES_MAX: usize = 16 << 10;

impl CreateInstance {
    /// Checks what can be checked without knowing the cluster. Returns the number of replicas a shard.
    pub fn validate(&self) -> Result<u8, ValidationError> {
        if !is_instance_name(&self.name) {
            return Err(ValidationError::Name(self.name.clone()));
        }
        if self.port == 0 {
            return Err(ValidationError::Port);
        }
        check_bind(&self.bind)?;
        let too_long = |text: &String| text.len() > PARAM_BYTES_MAX;
        if self.params.len() > PARAMS_COUNT_MAX
            || self.params.iter().any(|(name, value)| too_long(name) || too_long(value))
        {
            return Err(ValidationError::Params);
        }
        self.edition.check(self.durability)?;
        self.check_size()?;
        ZonePair::parse(&self.zones)?;
        let replicas = self.edition.replicas(self.replicas)?;
        if self.durability == Durability::Strict && replicas == 0 {
            return Err(ValidationError::StrictAlone);
        }
        Ok(replicas)
    }

    fn check_size(&self) -> Result<(), ValidationError> {
        if self.edition != Edition::Cluster {
            let is_one = matches!(self.shards, None | Some(1)) && self.proxies.is_none();
            return if is_one { Ok(()) } else { Err(ValidationError::OneShard(self.edition)) };
        }
        let (shards, proxies) = self.size();
        for (what, range, found) in [("shards", SHARDS, shards), ("proxies", PROXIES, proxies)] {
            if !range.contains(&found) {
                let (from, to) = range.into_inner();
                return Err(ValidationError::Size { what, from, to });
            }
        }
        Ok(())
    }

    /// Shards and proxies of an instance of the cluster edition.
    pub fn size(&self) -> (u16, u16) {
        (self.shards.unwrap_or(SHARDS_DEFAULT), self.proxies.unwrap_or(PROXIES_DEFAULT))
    }

    /// See [`endpoint`].
    pub fn endpoint(&self) -> String {
        endpoint(&self.bind, self.port)
    }
}

/// Whether an instance, or a specification, can have this name.
pub fn is_instance_name(name: &str) -> bool {
    let legal = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let starts_well = name.bytes().next().is_some_and(|b| b.is_ascii_lowercase());
    starts_well && name.len() <= 48 && name.bytes().all(legal)
}

/// Whether an endpoint can be at `bind`: an address, `host`, or `vip:` or `routed:` with an address.
pub fn check_bind(bind: &str) -> Result<(), ValidationError> {
    if let Some(address) = bind.strip_prefix(VIP).or_else(|| bind.strip_prefix(ROUTED)) {
        let is_of_a_host = |ip: Ipv4Addr| {
            !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast())
        };
        match address.parse::<IpAddr>() {
            Ok(IpAddr::V4(ip)) if is_of_a_host(ip) => Ok(()),
            Ok(IpAddr::V6(_)) => Err(ValidationError::VipV6(address.to_owned())),
            Ok(IpAddr::V4(_)) | Err(_) => Err(ValidationError::Vip(address.to_owned())),
        }
    } else if bind == HOST_BIND || bind.parse::<IpAddr>().is_ok() {
        Ok(())
    } else {
        Err(ValidationError::Bind(bind.to_owned()))
    }
}

/// `ip:port`, with brackets around an IPv6 address, `host:port`, `vip:ip:port` or `routed:ip:port`.
pub fn endpoint(bind: &str, port: u16) -> String {
    match bind.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port).to_string(),
        Err(_) => format!("{bind}:{port}"),
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Edition {
    /// One node.
    Single,
    /// A master and 1 to 5 replicas.
    #[default]
    Standard,
    /// Shards, each a master and 0 to 5 replicas, behind proxies.
    Cluster,
}

impl Edition {
    /// Whether an instance of this shape can keep such a promise.
    pub fn check(self, durability: Durability) -> Result<(), ValidationError> {
        match (self, durability) {
            (Edition::Single, Durability::Strict) => Err(ValidationError::Strict),
            (Edition::Single | Edition::Standard | Edition::Cluster, _) => Ok(()),
        }
    }

    /// How many replicas a shard gets; `None`: as many as is usual.
    pub fn replicas(self, asked: Option<u8>) -> Result<u8, ValidationError> {
        let (default, range, allowed) = match self {
            Edition::Single => (0, 0..=0, "it has none"),
            Edition::Standard => (1, 1..=5, "1 to 5"),
            Edition::Cluster => (1, 0..=5, "0 to 5"),
        };
        let replicas = asked.unwrap_or(default);
        if range.contains(&replicas) {
            Ok(replicas)
        } else {
            Err(ValidationError::Replicas { edition: self, found: replicas, allowed })
        }
    }
}

/// `1 shard`, `2 shards`.
pub fn shards_text(shards: usize) -> String {
    format!("{shards} shard{}", if shards == 1 { "" } else { "s" })
}

/// `1 shard, 2 proxies`.
pub fn size_text(shards: usize, proxies: usize) -> String {
    let proxy = if proxies == 1 { "proxy" } else { "proxies" };
    format!("{}, {proxies} {proxy}", shards_text(shards))
}

impl std::fmt::Display for Edition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Edition::Single => "single",
            Edition::Standard => "standard",
            Edition::Cluster => "cluster",
        })
    }
}

/// Answer of `POST /v1/instances` (201): what was allotted. The nodes start when their agents have heard of it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceSummary {
    pub name: String,
    pub edition: Edition,
    pub endpoint: String,
    pub shards: Vec<ShardId>,
    pub nodes: Vec<NodeId>,
    /// Only in the answer to an import: the ID of its operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
    /// The consequences of the new instance, such as a host with too little memory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Body of `POST /v1/instances/{name}/failover`: moves the master without loss. Answered when it is done, or given up: then the old master goes on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailoverRequest {
    /// The node that should become master; default: the best replica. Needed where there are several shards.
    #[serde(default)]
    pub target: Option<NodeId>,
    /// How long the target may take to catch up before the old master goes on (default 10,000).
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// With no member of the in-sync set alive: all shards without a master get one that is not known to hold all acknowledged writes. What
    /// only those members have is lost. Asked for by a person who does not want to wait for one of them.
    /// A shard of which no node has any data is replaced by an empty one.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// Answer of `POST /v1/instances/{name}/verify` (202): replicas are compared with their masters, slot by slot.
/// The status has the outcome when [`NodeStatus::scrub`](super::NodeStatus) of the nodes shows this order, or a later one: `mismatch` says it in
/// words.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VerifyOrdered {
    pub instance: String,
    pub shard: ShardId,
    pub order: u64,
    /// All shards with their orders; the one above is the first of them.
    #[serde(default)]
    pub orders: BTreeMap<ShardId, u64>,
}

/// Answer of a failover request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FailoverOutcome {
    pub instance: String,
    pub shard: ShardId,
    /// Master after the request.
    pub master: Option<NodeId>,
    pub epoch: u64,
    /// The record of what was done, or of why it was not.
    pub event: Event,
}
