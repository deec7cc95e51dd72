//! Which parameters an instance can have, and which of them can change while its nodes run.

use super::{Change, KEEP_TOGETHER_FOUND, Kind, find};

/// Parameters that the cluster sets for its nodes, each with advice on how to change the setting. A new instance accepts them, so that
/// files made for Redis work.
const ELSEWHERE: &[(&str, &str)] = &[
    ("bind", "the address of an instance is changed with `pollux instance set NAME --vip IP`"),
    ("dir", "the data of an instance is where its agents keep it"),
    ("port", "the port of an instance is changed with `pollux instance set NAME --port N`"),
    ("replicaof", "`pollux instance failover NAME` moves the master"),
];

/// Checks a value for an instance, and returns the text to store. `current`: the stored value, if the parameter is set.
pub fn check_value(name: &str, value: &str, current: Option<&str>) -> Result<String, String> {
    let row = find(name.as_bytes()).ok_or("there is no such parameter")?;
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
    // Keep the user's units if Redis knows them. Output buffer limits of classes that the value omits stay unchanged.
    Ok(if name == "client-output-buffer-limit" { kept } else { value })
}

/// Whether an instance can get another value of the parameter while its nodes run.
pub fn check_change(name: &str) -> Result<(), String> {
    if let Some(why) = elsewhere(name) {
        return Err(why.to_owned());
    }
    let row = find(name.as_bytes()).ok_or("there is no such parameter")?;
    match row.change {
        // Unsetting `aclfile` is allowed: the instance then takes over the users in the file.
        _ if name == "aclfile" => Ok(()),
        _ if name == KEEP_TOGETHER_FOUND => {
            Err("only the config servers change it; `keep-together-auto no` empties it".to_owned())
        }
        Change::AtStart => Err("it can be set only when an instance is created".to_owned()),
        Change::Always | Change::Protected | Change::Fixed | Change::Pinned => Ok(()),
    }
}

/// Advice on how to change a parameter that the cluster sets for its nodes. `None` for other parameters.
pub fn elsewhere(name: &str) -> Option<&'static str> {
    ELSEWHERE.iter().find(|(known, _)| *known == name).map(|(_, why)| *why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parameters::{is_without_effect, known_name};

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
        for (name, want) in [("AppendOnly", true), ("dynamic-hz", true), ("maxmemory", false)] {
            assert_eq!(is_without_effect(name), want, "{name}");
        }
    }
}
