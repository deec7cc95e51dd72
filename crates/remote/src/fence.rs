//! Stops the writers of a server.
//!
//! A fenced server asks for more replicas than any server has, so it refuses every write with NOREPLICAS. Unlike CLIENT PAUSE,
//! the fence does not end by itself, and leaves no waiting write that would run later.
//!
//! Invariant: the fence's value encodes the former settings, so any process can lift the fence.

use crate::Connection;

pub const SETTING: &str = "min-replicas-to-write";
/// The error for a server that hides the setting.
pub const UNKNOWN: &str = "it does not know this setting";
/// The least value of a fence.
const REPLICAS: u64 = 1_000_000;
/// The setting, and the largest lag without which the setting has no effect. Then their names before Redis 5.
const NAMES: [(&str, &str); 2] =
    [(SETTING, "min-replicas-max-lag"), ("min-slaves-to-write", "min-slaves-max-lag")];
const LAG_SECONDS: &str = "10";

/// The setting of a server, under the name that the server knows.
#[derive(Clone, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub value: String,
    lag_name: &'static str,
}

impl Setting {
    /// The inner error: the server does not show the setting.
    pub fn read(server: &mut Connection) -> Result<Result<Setting, String>, String> {
        for (name, lag_name) in NAMES {
            match server.ask_if_allowed(&["CONFIG", "GET", name])?.map(|it| it.into_iter().nth(1)) {
                Ok(Some(value)) => return Ok(Ok(Setting { name, value, lag_name })),
                Ok(None) => {}
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Err(UNKNOWN.to_owned()))
    }

    pub fn is_fence(&self) -> bool {
        decode(&self.value).is_some()
    }
}

/// Raises or lifts the fence. The call can be repeated after a lost reply.
pub fn set(server: &mut Connection, is_wanted: bool) -> Result<(), String> {
    let Setting { name, value, lag_name } = Setting::read(server)??;
    let (replicas, has_lag) = match decode(&value) {
        Some(before) => before,
        None if !is_wanted => return Ok(()),
        None => {
            let lag = server.ask(&["CONFIG", "GET", lag_name])?;
            (value.parse().unwrap_or(0), lag.get(1).is_none_or(|lag| lag != "0"))
        }
    };
    let mut set = |name, value: &str| server.ask(&["CONFIG", "SET", name, value]).map(drop);
    // The fence comes first and goes last, because only the fence records that there was no largest lag.
    if is_wanted {
        set(name, &encode(replicas, has_lag).to_string())?;
    }
    if !has_lag {
        set(lag_name, if is_wanted { LAG_SECONDS } else { "0" })?;
    }
    if is_wanted { Ok(()) } else { set(name, &replicas.to_string()) }
}

/// The fence for a server that asked for `replicas` before.
fn encode(replicas: u64, has_lag: bool) -> u64 {
    replicas.min(REPLICAS - 1) + if has_lag { REPLICAS } else { 2 * REPLICAS }
}

/// `None`: the value is not a fence.
fn decode(value: &str) -> Option<(u64, bool)> {
    let value = value.parse().ok().filter(|value| (REPLICAS..3 * REPLICAS).contains(value))?;
    Some((value % REPLICAS, value < 2 * REPLICAS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_tells_what_was_set_before() {
        for before in [(0, true), (0, false), (2, true), (3, false)] {
            assert_eq!(decode(&encode(before.0, before.1).to_string()), Some(before));
        }
        assert_eq!(encode(0, true), 1_000_000, "as the manual says");
        for other in ["0", "3", "999999", "3000000", "x"] {
            assert_eq!(decode(other), None, "{other}");
        }
    }
}
