//! Reads the settings and the users of the source, and finds the commands that it has renamed or disabled.

use std::collections::BTreeMap;

use api::Survey;
use base::RedisVersion;
use protocol::parameters::{PARAMETERS, index_of};
use wire::resp::response::Response;

use crate::migrate::feed::EVENTS_SETTING;
use crate::migrate::side::Master;

/// The parameters that describe the behaviour which applications see. An instance takes only these over.
const TAKEN: [&str; 14] = [
    "databases",
    "maxmemory-policy",
    "maxmemory-samples",
    "lfu-*",
    "timeout",
    EVENTS_SETTING,
    "lua-time-limit",
    "proto-max-bulk-len",
    "slowlog-*",
    "*-max-listpack-*",
    "*-max-ziplist-*",
    "set-max-intset-entries",
    "stream-node-max-*",
    "hll-sparse-max-bytes",
];
/// Defaults of some releases of Redis or Valkey that are not those of Pollux.
const OTHER_DEFAULTS: [(&str, &str); 3] =
    [("appendonly", "no"), ("io-threads", "1"), ("propagation-error-behavior", "ignore")];
/// Only Valkey has these defaults, as of 9.1.
const VALKEY_DEFAULTS: [(&str, &str); 9] = [
    ("hide-user-data-from-log", "yes"),
    ("lazyfree-lazy-eviction", "yes"),
    ("lazyfree-lazy-expire", "yes"),
    ("lazyfree-lazy-server-del", "yes"),
    ("lazyfree-lazy-user-del", "yes"),
    ("lazyfree-lazy-user-flush", "yes"),
    ("repl-backlog-size", "10485760"),
    ("replica-lazy-flush", "yes"),
    ("syslog-ident", "valkey"),
];
/// The reply of COMMAND INFO has subcommands, their keys, and the rules that find those keys.
const COMMAND_DEPTH_MAX: usize = 12;

pub(super) fn read(master: &mut Master, survey: &mut Survey) -> Result<(), String> {
    let words = master.connection.list(&["CONFIG", "GET", "*"])?;
    let all =
        BTreeMap::from_iter(words.as_chunks::<2>().0.iter().cloned().map(<(String, String)>::from));
    survey.changed_params = all.iter().filter_map(|(name, value)| changed(name, value)).collect();
    if master.info.field("valkey_version").is_some() {
        survey.changed_params.retain(|name, value| !VALKEY_DEFAULTS.contains(&(name, value)));
    }
    // A hosted service may answer only for the names that it allows.
    for pattern in TAKEN {
        let words = master.connection.list(&["CONFIG", "GET", pattern])?;
        let pairs = words.as_chunks::<2>().0.iter().cloned().map(<(String, String)>::from);
        let matches = |name: &str| base::glob::matches(pattern.as_bytes(), name.as_bytes(), false);
        survey.params.extend(pairs.filter(|(name, _)| matches(name)));
    }
    for line in master.connection.list(&["ACL", "LIST"])? {
        if let Some((name, rules)) = line.strip_prefix("user ").and_then(|it| it.split_once(' ')) {
            survey.users.insert(name.to_owned(), rules.to_owned());
        }
    }
    match disabled_commands(master)? {
        Some(names) => survey.disabled_commands = names,
        None => survey.plan.warnings.push(
            "the server refuses COMMAND INFO: commands that it has renamed or disabled are not named".to_owned(),
        ),
    }
    Ok(())
}

/// The name and the value of a parameter that differs from its default. The default of an unknown parameter is unknown.
fn changed(name: &str, value: &str) -> Option<(String, String)> {
    let row = &PARAMETERS[index_of(name.as_bytes())?];
    let value = row.kind.normalize(value, row.default).unwrap_or_else(|_| value.to_owned());
    let is_default = value == row.default
        || row.former == Some(&value)
        || OTHER_DEFAULTS.contains(&(row.name, &value));
    (!is_default).then(|| (row.name.to_owned(), if row.is_secret { String::new() } else { value }))
}

/// `None`: the server does not tell.
fn disabled_commands(master: &mut Master) -> Result<Option<Vec<String>>, String> {
    // Later releases of Redis and Valkey have different commands.
    let version = master.info.field("redis_version").and_then(RedisVersion::parse);
    let version = version.map(|version| version.min(RedisVersion::new(7, 2)));
    let expected = catalog::COMMANDS.iter().filter(|spec| {
        let is_of_module = spec.name.contains('.');
        spec.container().is_none()
            && !is_of_module
            && RedisVersion::parse(spec.docs.since) <= version
    });
    let names = Vec::from_iter(expected.map(|spec| spec.name));
    let depth = std::mem::replace(&mut master.connection.data_limits.depth_max, COMMAND_DEPTH_MAX);
    let reply = master.connection.call(&[&["COMMAND", "INFO"], &names[..]].concat());
    master.connection.data_limits.depth_max = depth;
    let Response::Array(rows) = reply? else { return Ok(None) };
    let lacking = names.iter().zip(rows).filter(|(_, row)| *row == Response::Null);
    Ok(Some(lacking.map(|(name, _)| name.to_ascii_uppercase()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_parameter_is_named_without_its_secret() {
        for (name, value, expect) in [
            ("appendfsync", "always", Some(("appendfsync", "always"))),
            ("appendfsync", "everysec", None),
            ("appendonly", "no", None),
            ("min-slaves-to-write", "1", Some(("min-replicas-to-write", "1"))),
            ("masterauth", "word", Some(("masterauth", ""))),
        ] {
            assert_eq!(changed(name, value), expect.map(|(a, b)| (a.to_owned(), b.to_owned())));
        }
    }
}
