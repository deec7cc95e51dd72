//! Specifications: under a name, how large an instance is and how much its clients may take.

use base::text::size;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::{
    CreateInstance, Edition, PROXIES, SHARDS, ValidationError, is_instance_name,
};

/// Least memory of a shard, and least bandwidth, bytes: with less nothing works.
const SHARD_MEMORY_MIN: u64 = 1 << 20;
const BANDWIDTH_MIN: u64 = 64 << 10;
/// Of each shard, unless something else is said.
const CONNECTIONS_DEFAULT: u32 = 10_000;

/// An entry of the table: `GET /v1/specs`. Raft's messages hold it in a form without names, so it gets no further fields.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Spec {
    pub name: String,
    /// Data of all shards together, bytes.
    pub memory: u64,
    pub shards: u16,
    /// Of each shard.
    pub replicas: u8,
    /// 0: the master has the endpoint.
    pub proxies: u16,
    /// Clients at the same time; 0: `maxclients` alone counts.
    pub connections: u32,
    /// Bytes that all clients send and get in a second; 0: there is no bound.
    pub bandwidth: u64,
}

/// Body of `PATCH /v1/specs/{name}`: adds a specification, or changes one. Sizes are bytes. What is not named stays; a new one needs `memory`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeSpec {
    #[serde(default)]
    pub memory: Option<u64>,
    #[serde(default)]
    pub shards: Option<u16>,
    #[serde(default)]
    pub replicas: Option<u8>,
    #[serde(default)]
    pub proxies: Option<u16>,
    #[serde(default)]
    pub connections: Option<u32>,
    #[serde(default)]
    pub bandwidth: Option<u64>,
}

impl Spec {
    /// What the table holds before anybody has changed it.
    pub fn builtin() -> Vec<Spec> {
        const MB: u64 = 1 << 20;
        let standard = [1, 2, 4, 8, 16, 32, 64].map(|gigabytes| (gigabytes, 1));
        let cluster = [(8, 2), (16, 4), (32, 4), (64, 8), (128, 16), (256, 32), (512, 64)];
        let spec = |(gigabytes, shards): (u64, u16)| Spec {
            name: match shards {
                1 => format!("standard-{gigabytes}g"),
                _ => format!("cluster-{gigabytes}g-{shards}"),
            },
            memory: gigabytes << 30,
            shards,
            replicas: 1,
            proxies: if shards == 1 { 0 } else { shards.div_ceil(2).max(2) },
            connections: CONNECTIONS_DEFAULT * u32::from(shards),
            bandwidth: 100 * MB * u64::from(shards),
        };
        standard.into_iter().chain(cluster).map(spec).collect()
    }

    pub fn edition(&self) -> Edition {
        match (self.proxies, self.replicas) {
            (0, 0) => Edition::Single,
            (0, _) => Edition::Standard,
            _ => Edition::Cluster,
        }
    }

    /// Why there cannot be such a specification, for the person who wants it.
    pub fn check(&self) -> Result<(), String> {
        let Spec { name, memory, shards, proxies, bandwidth, .. } = self;
        if !is_instance_name(name) {
            return Err(format!(
                "name {name:?}: 1 to 48 lowercase letters, digits and hyphens, starting with a letter"
            ));
        }
        for (what, range, found) in [("shards", SHARDS, *shards), ("proxies", PROXIES, *proxies)] {
            let is_none = what == "proxies" && found == 0;
            if !is_none && !range.contains(&found) {
                return Err(format!("{what}: {} to {}", range.start(), range.end()));
            }
        }
        if *proxies == 0 && *shards > 1 {
            return Err("several shards need proxies".to_owned());
        }
        self.edition().replicas(Some(self.replicas)).map_err(|error| error.to_string())?;
        let least = SHARD_MEMORY_MIN * u64::from(*shards);
        if *memory < least {
            return Err(format!("memory: at least {}", size(least as f64)));
        }
        if (1..BANDWIDTH_MIN).contains(bandwidth) {
            return Err(format!("bandwidth: at least {}, or 0", size(BANDWIDTH_MIN as f64)));
        }
        Ok(())
    }

    /// The request for an instance of this size. It must not name a size itself.
    pub fn shape(&self, request: CreateInstance) -> Result<CreateInstance, ValidationError> {
        let is_shaped = request.shards.is_some() || request.proxies.is_some();
        if is_shaped || request.replicas.is_some() || request.edition != Edition::default() {
            return Err(ValidationError::Shaped);
        }
        let edition = self.edition();
        let is_cluster = edition == Edition::Cluster;
        Ok(CreateInstance {
            edition,
            replicas: Some(self.replicas),
            shards: is_cluster.then_some(self.shards),
            proxies: is_cluster.then_some(self.proxies),
            ..request
        })
    }

    /// The limits in words.
    pub fn limits(&self) -> String {
        let mut limits = vec![format!("{} of data", size(self.memory as f64))];
        if self.connections > 0 {
            limits.push(format!("{} connections", self.connections));
        }
        if self.bandwidth > 0 {
            limits.push(format!("{} a second", size(self.bandwidth as f64)));
        }
        limits.join(", ")
    }
}

impl ChangeSpec {
    /// The specification `name` after this change. `before`: there is one already.
    pub fn applied(&self, name: &str, before: Option<Spec>) -> Result<Spec, String> {
        let shards = self.shards.or(before.as_ref().map(|spec| spec.shards)).unwrap_or(1);
        let before = match (before, self.memory) {
            (Some(before), _) => before,
            (None, None) => {
                return Err(format!("there is no specification {name:?}; a new one needs memory"));
            }
            (None, Some(memory)) => Spec {
                name: name.to_owned(),
                memory,
                shards,
                replicas: 1,
                proxies: if shards > 1 { 2 } else { 0 },
                connections: CONNECTIONS_DEFAULT.saturating_mul(shards.into()),
                bandwidth: 0,
            },
        };
        let spec = Spec {
            memory: self.memory.unwrap_or(before.memory),
            shards,
            replicas: self.replicas.unwrap_or(before.replicas),
            proxies: self.proxies.unwrap_or(before.proxies),
            connections: self.connections.unwrap_or(before.connections),
            bandwidth: self.bandwidth.unwrap_or(before.bandwidth),
            name: before.name,
        };
        spec.check().map(|()| spec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_holds_good_specifications_with_names_that_say_their_size() {
        let specs = Spec::builtin();
        for spec in &specs {
            assert_eq!(spec.check(), Ok(()), "{spec:?}");
        }
        let find = |name: &str| specs.iter().find(|spec| spec.name == name).expect(name);
        let (small, large) = (find("standard-4g"), find("cluster-64g-8"));
        assert_eq!((small.memory, small.edition()), (4 << 30, Edition::Standard));
        assert_eq!((large.shards, large.proxies, large.edition()), (8, 4, Edition::Cluster));
        assert_eq!(small.limits(), "4 GiB of data, 10000 connections, 100 MiB a second");
    }

    #[test]
    fn what_is_not_named_stays() {
        let change = |text: &str| serde_json::from_str::<ChangeSpec>(text).expect("good JSON");
        let small = change(r#"{"memory":1073741824}"#).applied("small", None).expect("good");
        assert_eq!((small.shards, small.proxies, small.connections), (1, 0, 10_000));
        let more = change(r#"{"connections":5,"bandwidth":1048576}"#);
        let more = more.applied("small", Some(small.clone())).expect("good");
        assert_eq!(more, Spec { connections: 5, bandwidth: 1 << 20, ..small.clone() });
        for (text, before, why) in [
            ("{}", None, "needs memory"),
            (r#"{"memory":5}"#, None, "at least 1 MiB"),
            (r#"{"shards":2}"#, Some(small.clone()), "need proxies"),
            (r#"{"shards":2000,"proxies":2}"#, Some(small.clone()), "1 to 1024"),
            (r#"{"replicas":6}"#, Some(small.clone()), "1 to 5"),
            (r#"{"bandwidth":1}"#, Some(small.clone()), "at least 64 KiB"),
        ] {
            let refused = change(text).applied("small", before).expect_err("refused");
            assert!(refused.contains(why), "{text}: {refused}");
        }
        assert!(change(r#"{"memory":1073741824}"#).applied("Small", None).is_err());
    }

    #[test]
    fn a_request_names_a_specification_or_a_size() {
        let request = |text: &str| serde_json::from_str::<CreateInstance>(text).expect("good JSON");
        let large = Spec::builtin().into_iter().find(|spec| spec.name == "cluster-64g-8");
        let large = large.expect("it is in the table");
        let plain = request(r#"{"name":"shop","port":1,"spec":"cluster-64g-8"}"#);
        let shaped = large.shape(plain).expect("no size");
        assert_eq!((shaped.size(), shaped.validate()), ((8, 4), Ok(1)));
        for size in [r#""replicas":2"#, r#""edition":"cluster""#, r#""shards":3"#] {
            let said = request(&format!(r#"{{"name":"shop","port":1,{size}}}"#));
            assert_eq!(large.shape(said), Err(ValidationError::Shaped), "{size}");
        }
    }
}
