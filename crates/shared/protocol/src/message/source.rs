//! A server that speaks the protocol of Redis, and whose data an instance takes over.

use base::number::format_bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The server that the instance follows: the argument of `POLLUX SOURCE`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    pub host: String,
    pub port: u16,
    /// Empty: the default one.
    #[serde(default)]
    pub user: String,
    /// Empty: none. It is never shown.
    #[serde(default)]
    pub password: String,
    #[serde(default)]
    pub ending: Ending,
}

/// The scan of values before a cutover ends after this time, ms.
pub const COMPARING_MS_MAX: u64 = 600_000;
/// The process of an import shows this ticket in `POLLUX CLIENT`.
pub const IMPORT_TICKET: &str = "import";
/// The argument of `REPLCONF POSITION` while an import replaces the data by a snapshot.
pub const IN_SNAPSHOT: &str = "snapshot";
/// Longest name of a host (bytes), as in DNS.
const HOST_BYTES_MAX: usize = 255;
/// Longest name of a user, and longest password (bytes). Services use tokens of some thousand bytes as passwords.
const LOGIN_BYTES_MAX: usize = 8 << 10;

impl Source {
    /// Why nobody can be followed there.
    pub fn check(&self) -> Result<(), String> {
        if self.host.is_empty() || self.port == 0 {
            return Err("the source has no host or no port".to_owned());
        }
        let parts = [
            ("host", &self.host, HOST_BYTES_MAX),
            ("user", &self.user, LOGIN_BYTES_MAX),
            ("password", &self.password, LOGIN_BYTES_MAX),
        ];
        match parts.iter().find(|(_, text, bytes_max)| text.len() > *bytes_max) {
            Some((name, _, bytes_max)) => {
                Err(format!("the {name} of the source is longer than {bytes_max} bytes"))
            }
            None => Ok(()),
        }
    }
}

/// Without the password.
impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{} (ending: {:?})", self.host, self.port, self.ending)
    }
}

/// Whether the instance waits for the last write of the source, and what keeps the source from taking more.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    /// The instance goes on following.
    #[default]
    No,
    /// Pollux stops the writers, by CONFIG SET at the source.
    Fence,
    /// A person has stopped its writers.
    Stopped,
}

/// How far the instance is.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SourceState {
    pub host: String,
    pub port: u16,
    /// The server that takes the writes, if the source is a replica: `host:port`.
    #[serde(default)]
    pub master: Option<String>,
    #[serde(default)]
    pub ending: Ending,
    /// `waiting`, or in the words of ROLE: `connect`, `connecting`, `handshake`, `sync`, `connected`.
    pub link: String,
    /// How much of the source's snapshot is loaded.
    #[serde(default)]
    pub percent: u8,
    /// Bytes of the source's stream that are not here yet.
    #[serde(default)]
    pub lag_bytes: Option<u64>,
    /// Keys here, and at the source when it was last asked.
    #[serde(default)]
    pub keys: u64,
    #[serde(default)]
    pub source_keys: Option<u64>,
    /// How many more keys the instance had than the source at the same place of the stream; negative: fewer.
    #[serde(default)]
    pub differing_keys: Option<i64>,
    /// The last write of the source is here, and on every node that is in sync.
    #[serde(default)]
    pub is_complete: bool,
    /// No cutover is under way, and the source has confirmed that no fence of a cutover stops its writers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unfenced: bool,
    /// Data that the instance had is being replaced by an image of the source.
    #[serde(default)]
    pub is_replacing: bool,
    /// Since the source, or its master, last said anything. `None`: it never did to the present master of the instance.
    #[serde(default)]
    pub silent_ms: Option<u64>,
    #[serde(default)]
    pub problem: Option<String>,
    /// The instance does not try to follow any more. `problem` has the details.
    #[serde(default)]
    pub stopped: Option<SourceStop>,
    /// `None`: no cutover is under way, or the master is of a version that does not compare values.
    #[serde(default)]
    pub values: Option<ValueCheck>,
    /// What the data takes in the instance, as `maxmemory` counts it.
    #[serde(default)]
    pub data_bytes: u64,
    /// 0: no limit.
    #[serde(default)]
    pub maxmemory: u64,
    /// The number that the master has given to the order. Only its agent sees this field.
    /// `None`: the node is no master, or is older than 0.5.0 and follows the source by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub order: Option<u64>,
}

/// Why an instance has stopped following its source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SourceStop {
    /// The source has sent a write that the instance cannot carry out.
    WriteFailed,
    /// The source has come back with another history, and less than half of the keys.
    SourceEmptied,
    /// The source is one of several shards of a Redis Cluster.
    PartOfCluster,
}

/// The comparison of the source's values with those of the instance, before a cutover.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ValueCheck {
    /// The source takes writes until the scan has ended.
    pub is_scanning: bool,
    /// Keys whose values were compared.
    pub compared: u64,
    /// Keys whose values differ.
    pub differing: u64,
    pub first_differing: Option<String>,
    /// Why not all values were compared.
    pub incomplete: Option<String>,
    /// How the libraries of functions, search indexes and aliases of both sides differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub definitions: Vec<String>,
}

impl SourceState {
    /// Nothing was heard of the master yet.
    pub fn waiting(source: &Source) -> SourceState {
        SourceState {
            host: source.host.clone(),
            port: source.port,
            ending: source.ending,
            link: "waiting".to_owned(),
            ..SourceState::default()
        }
    }

    /// What a person should look at.
    pub fn concern(&self) -> Option<String> {
        let is_lost = self.problem.is_some() && !self.is_following() && self.link != "sync";
        let differs = self.differing_keys.is_some_and(|keys| keys != 0);
        (is_lost || differs).then(|| self.to_string()).or_else(|| self.overflow())
    }

    /// Why the data does not fit. An instance evicts nothing while it follows, but would after the cutover.
    pub fn overflow(&self) -> Option<String> {
        (self.maxmemory > 0 && self.data_bytes > self.maxmemory).then(|| {
            let [data, limit] = [self.data_bytes, self.maxmemory].map(format_bytes);
            let keys = self.keys;
            format!("the {keys} keys of the source take {data}, and maxmemory is {limit}: the instance would evict keys or refuse writes")
        })
    }

    /// Which values are not those of the source.
    pub fn difference(&self) -> Option<String> {
        let values = self.values.as_ref().filter(|values| values.differing > 0)?;
        let (count, first) = (values.differing, values.first_differing.as_deref().unwrap_or("?"));
        Some(format!(
            "{count} of {} compared values differ from those of the source, first {first}",
            values.compared
        ))
    }

    /// Whether it has the data and hears each change.
    pub fn is_following(&self) -> bool {
        self.link == "connected"
    }
}

/// For a person.
impl std::fmt::Display for SourceState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let SourceState { host, port, keys, percent, .. } = self;
        if !self.is_following() {
            match (&self.problem, self.link.as_str()) {
                (Some(problem), _) if self.stopped.is_some() => {
                    return write!(f, "HAS STOPPED FOLLOWING redis://{host}:{port}: {problem}");
                }
                (Some(problem), "connect" | "connecting" | "handshake") => {
                    return write!(f, "CANNOT FOLLOW redis://{host}:{port}: {problem}");
                }
                (_, "sync") => {
                    write!(f, "takes over the data of redis://{host}:{port}: {percent} %")?
                }
                _ => write!(f, "is about to follow redis://{host}:{port}")?,
            }
            return Ok(());
        }
        write!(f, "follows redis://{host}:{port}")?;
        if let Some(master) = &self.master {
            write!(f, ", a replica of redis://{master}")?;
        }
        if let Some(lag) = self.lag_bytes {
            write!(f, ", {lag} bytes behind")?;
        }
        write!(f, "; {keys} keys")?;
        match (self.differing_keys, self.source_keys) {
            (Some(0), _) => f.write_str(", as many as there")?,
            (Some(_), Some(there)) => write!(f, ", BUT {there} THERE")?,
            _ => {}
        }
        if let Some(problem) = &self.problem {
            write!(f, "; {problem}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_shown() {
        let source: Source =
            serde_json::from_str(r#"{"host": "h", "port": 1, "password": "secret"}"#).unwrap();
        assert_eq!(format!("{source:?}"), "h:1 (ending: No)");
        assert!(!serde_json::to_string(&SourceState::waiting(&source)).unwrap().contains("secret"));
    }

    #[test]
    fn names_and_passwords_have_a_length() {
        let source = |host: usize, user: usize, password: usize| Source {
            host: "h".repeat(host),
            port: 1,
            user: "u".repeat(user),
            password: "p".repeat(password),
            ending: Ending::No,
        };
        assert_eq!(source(255, 8192, 8192).check(), Ok(()));
        for (wrong, name) in [
            (source(256, 0, 0), "host"),
            (source(1, 8193, 0), "user"),
            (source(1, 0, 8193), "password"),
        ] {
            assert!(wrong.check().unwrap_err().contains(name), "{name}");
        }
        assert!(source(0, 0, 0).check().is_err());
    }

    #[test]
    fn the_state_tells_what_a_person_must_know() {
        let state = |link: &str| SourceState {
            host: "old".into(),
            port: 6379,
            link: link.into(),
            percent: 40,
            keys: 7,
            ..SourceState::default()
        };
        let check = |state: SourceState, expect: &str| assert_eq!(state.to_string(), expect);
        check(state("sync"), "takes over the data of redis://old:6379: 40 %");
        let refused = Some("WRONGPASS".to_owned());
        check(
            SourceState { problem: refused, ..state("connect") },
            "CANNOT FOLLOW redis://old:6379: WRONGPASS",
        );
        let up = SourceState { lag_bytes: Some(5), source_keys: Some(9), ..state("connected") };
        check(up.clone(), "follows redis://old:6379, 5 bytes behind; 7 keys");
        let same = SourceState { differing_keys: Some(0), ..up.clone() };
        check(same, "follows redis://old:6379, 5 bytes behind; 7 keys, as many as there");
        let replica = SourceState { master: Some("new:1".to_owned()), ..state("connected") };
        check(replica, "follows redis://old:6379, a replica of redis://new:1; 7 keys");
        let other = SourceState { differing_keys: Some(-2), ..up };
        check(other, "follows redis://old:6379, 5 bytes behind; 7 keys, BUT 9 THERE");
    }
}
