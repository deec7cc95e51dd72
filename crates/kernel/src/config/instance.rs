//! Parameters of a node of a cluster: they belong to its instance, whose config servers keep them for all nodes.

use std::collections::BTreeMap;

use super::kind::Kind;
use super::others::WITHOUT_EFFECT;
use super::{Change, Config, PARAMETERS, index_of};

/// Parameters that a node of a cluster has from somewhere else, and what changes that. They are taken at the start, so that files
/// made for Redis work, and have no effect.
const ELSEWHERE: &[(&str, &str)] = &[
    ("bind", "the address of an instance is changed with `pollux instance set NAME --vip IP`"),
    ("dir", "the data of an instance is where its agents keep it"),
    ("port", "the port of an instance is changed with `pollux instance set NAME --port N`"),
    ("replicaof", "`pollux instance failover NAME` moves the master"),
    (
        "tls-port",
        "it is set when an instance is created; with proxies also by `pollux instance set NAME tls-port=N`",
    ),
];

/// The name that a parameter has in the table; by name or older name, in any case.
pub fn known_name(name: &str) -> Option<&'static str> {
    index_of(name.as_bytes()).map(|index| PARAMETERS[index].name)
}

/// The value of an instance's parameter as it is to be kept, if it is one. `current`: what the instance has, if that is not the
/// default.
pub fn check_value(name: &str, value: &str, current: Option<&str>) -> Result<String, String> {
    let row = &PARAMETERS[index_of(name.as_bytes()).ok_or("there is no such parameter")?];
    let value = row.kind.portable(value);
    let kept = row.kind.normalize(&value, current.unwrap_or(row.default));
    let kept = kept.map_err(|problem| match row.kind {
        Kind::Memory { .. } if base::size::parse(&value).is_none() => {
            format!("{problem}, such as 512mb or 1.5GiB")
        }
        _ => problem,
    })?;
    if row.change == Change::Fixed && kept != row.default {
        return Err("not available in this edition".to_owned());
    }
    // Units stay as the user wrote them, if Redis knows them. Of classes that are not named the limits stay as they are.
    Ok(if name == "client-output-buffer-limit" { kept } else { value })
}

/// Whether an instance can get another value of the parameter while its nodes run.
pub fn check_change(name: &str) -> Result<(), String> {
    if let Some(why) = elsewhere(name) {
        return Err(why.to_owned());
    }
    let row = &PARAMETERS[index_of(name.as_bytes()).ok_or("there is no such parameter")?];
    match row.change {
        // What is in the file is taken over when it is unset.
        _ if name == "aclfile" => Ok(()),
        Change::AtStart => Err("it can be set only when an instance is created".to_owned()),
        Change::Always | Change::Protected | Change::Fixed | Change::Pinned => Ok(()),
    }
}

/// Whether an instance keeps the parameter, and its nodes do nothing by it: `docs/settings.md` says why.
pub fn is_without_effect(name: &str) -> bool {
    index_of(name.as_bytes()).is_some_and(|index| {
        let row = &PARAMETERS[index];
        WITHOUT_EFFECT.contains(&row.name) || matches!(row.change, Change::Pinned | Change::Fixed)
    })
}

/// What changes a parameter that a node does not have from its instance.
pub(crate) fn elsewhere(name: &str) -> Option<&'static str> {
    ELSEWHERE.iter().find(|(known, _)| *known == name).map(|(_, why)| *why)
}

impl Config {
    /// This configuration with the parameters of its instance: those that are not named have their defaults, and those that can
    /// be set only at the start stay. What cannot be obeyed is left out and told. `tls-port` changes only while proxies listen there:
    /// the next master without proxies opens it together with the endpoint.
    pub(crate) fn with_instance(&self, params: &BTreeMap<String, String>) -> (Config, Vec<String>) {
        let mut next: Vec<String> = PARAMETERS.iter().map(|row| row.default.to_owned()).collect();
        let mut problems = Vec::new();
        for (name, value) in params {
            let Some(index) = index_of(name.as_bytes()) else {
                problems.push(format!("unknown parameter '{name}'"));
                continue;
            };
            match PARAMETERS[index].kind.normalize(value, &next[index]) {
                Ok(value) => next[index] = value,
                Err(problem) => problems.push(format!("'{name}': {problem}")),
            }
        }
        for ((row, next), held) in PARAMETERS.iter().zip(&mut next).zip(&self.values) {
            let is_live = matches!(row.change, Change::Always | Change::Protected);
            if !is_live || elsewhere(row.name).is_some() && row.name != "tls-port" {
                next.clone_from(held);
            }
        }
        let mut config = self.clone();
        config.take(next);
        (config, problems)
    }

    /// Names of parameters that have another value in `other`.
    pub(crate) fn differing(&self, other: &Config) -> Vec<&'static str> {
        let pairs = self.values.iter().zip(&other.values).zip(PARAMETERS);
        pairs.filter(|((a, b), _)| a != b).map(|(_, row)| row.name).collect()
    }

    /// Takes over the named parameters of `other`.
    pub(crate) fn take_from(&mut self, other: &Config, names: &[&str]) {
        let mut next = self.values.clone();
        for (at, _) in PARAMETERS.iter().enumerate().filter(|(_, row)| names.contains(&row.name)) {
            next[at].clone_from(&other.values[at]);
        }
        self.take(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn values_are_checked_and_kept_as_written() {
        for (name, value, want) in [
            ("maxmemory", "2gb", Ok("2gb")),
            ("maxmemory", "2G ", Ok("2G")),
            ("maxmemory", "2GiB", Ok("2gb")),
            ("maxmemory", "1.5 GB", Ok("1536mb")),
            ("maxmemory", "1tb", Ok("1024gb")),
            ("maxmemory", "1,5gb", Err("argument must be a memory value, such as 512mb or 1.5GiB")),
            ("maxmemory-clients", "512Mi", Ok("512mb")),
            ("maxmemory-clients", "10% ", Ok("10%")),
            ("read-replicas-max-lag", "2s", Ok("2s")),
            ("read-replicas-max-lag", "1m 30s", Ok("90000ms")),
            ("timeout", " 300 ", Ok("300")),
            ("requirepass", " 1tb ", Ok(" 1tb ")),
            ("appendonly", "no", Ok("no")),
            ("cluster-enabled", "yes", Err("not available in this edition")),
            (
                "client-output-buffer-limit",
                "pubsub 1Ki 1 1",
                Ok("normal 0 0 0 slave 268435456 67108864 60 pubsub 1024 1 1"),
            ),
        ] {
            let got = check_value(name, value, None);
            assert_eq!(got.as_deref().map_err(String::as_str), want, "{name} {value}");
        }
        assert_eq!(known_name("Slave-Priority"), Some("replica-priority"));
        assert_eq!(known_name("maxmemmory"), None);
        assert!(check_change("maxmemory").is_ok());
        assert!(check_change("databases").is_err());
        assert!(check_change("port").unwrap_err().contains("--port"));
        for (name, want) in [("AppendOnly", true), ("io-threads", true), ("maxmemory", false)] {
            assert_eq!(is_without_effect(name), want, "{name}");
        }
    }

    #[test]
    fn a_running_node_takes_all_parameters_of_its_instance() {
        let mut held = Config::default();
        held.set(&[(b"maxmemory", b"1gb"), (b"hz", b"50"), (b"port", b"7")], true).unwrap();
        let told =
            params(&[("MaxMemory", "2gb"), ("databases", "4"), ("nope", "1"), ("timeout", "x")]);
        let (next, problems) = held.with_instance(&told);
        assert_eq!(next.get("maxmemory"), Some("2147483648"));
        assert_eq!(next.get("hz"), Some("10"), "the instance does not have it any more");
        assert_eq!((next.get("databases"), next.get("port")), (Some("16"), Some("7")));
        assert_eq!(problems.len(), 2, "{problems:?}");
        assert_eq!(held.differing(&next), ["hz", "maxmemory"]);
        held.take_from(&next, &["hz"]);
        assert_eq!(held.differing(&next), ["maxmemory"]);
    }
}
