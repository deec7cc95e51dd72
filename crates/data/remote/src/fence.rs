//! Stops the writers of a server.
//!
//! A fenced server asks for more replicas than any server has, so it refuses every write with NOREPLICAS. Unlike CLIENT PAUSE,
//! the fence does not end by itself, and leaves no waiting write that would run later.
//!
//! CONFIG REWRITE, which Sentinel sends at each failover, stores the fence in the server's configuration file. So lifting the
//! fence rewrites that file again, unless the server's statistics show that the file was never rewritten.
//!
//! Invariant: the fence's value encodes the former settings, so any process can lift the fence.

use wire::resp::response::{Response, encode_command};

use crate::{Connection, Info};

pub const SETTING: &str = "min-replicas-to-write";
/// The error for a server that hides the setting.
pub const UNKNOWN: &str = "it does not know this setting";
/// The least value of a fence.
const REPLICAS: u64 = 1_000_000;
/// The setting, and the largest lag without which the setting has no effect. Then their names before Redis 5.
const NAMES: [(&str, &str); 2] =
    [(SETTING, "min-replicas-max-lag"), ("min-slaves-to-write", "min-slaves-max-lag")];
const LAG_SECONDS: &str = "10";
const REWRITE: [&str; 2] = ["CONFIG", "REWRITE"];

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
    if is_wanted { raise(server) } else { lift(server).map(drop) }
}

fn raise(server: &mut Connection) -> Result<(), String> {
    let Setting { name, value, lag_name } = Setting::read(server)??;
    let (replicas, has_lag) = if let Some(before) = decode(&value) {
        mark_fence_from_file(server)?;
        before
    } else {
        let lag = server.ask(&["CONFIG", "GET", lag_name])?;
        (value.parse().unwrap_or(0), lag.get(1).is_none_or(|lag| lag != "0"))
    };
    // The fence comes first and goes last, because only the fence records that there was no largest lag.
    server.ask(&["CONFIG", "SET", name, &encode(replicas, has_lag).to_string()])?;
    if !has_lag {
        server.ask(&["CONFIG", "SET", lag_name, LAG_SECONDS])?;
    }
    Ok(())
}

/// Takes over a fence that an earlier call has raised. Returns false if the fence is gone.
///
/// Never writes [`SETTING`]: a user may lift the fence right after the read, and a write would undo that.
pub fn keep(server: &mut Connection) -> Result<bool, String> {
    let Setting { value, lag_name, .. } = Setting::read(server)??;
    let Some((_, has_lag)) = decode(&value) else { return Ok(false) };
    mark_fence_from_file(server)?;
    // The earlier call may have been interrupted before this step.
    if !has_lag {
        server.ask(&["CONFIG", "SET", lag_name, LAG_SECONDS])?;
    }
    Ok(true)
}

/// A server that is fenced without any CONFIG SET has the fence in its file. After a CONFIG SET, [`lift`] could not tell that.
/// So this sends CONFIG REWRITE, which `lift` finds in the statistics.
fn mark_fence_from_file(server: &mut Connection) -> Result<(), String> {
    let calls = ConfigCalls::read(server)?;
    if calls.is_fence_from_file() && !calls.was_rewritten() {
        server.call(&REWRITE)?;
    }
    Ok(())
}

/// Returns false if the configuration file may keep a fence, because the server has refused CONFIG REWRITE.
pub fn lift(server: &mut Connection) -> Result<bool, String> {
    let Setting { name, value, lag_name } = Setting::read(server)??;
    let calls = ConfigCalls::read(server)?;
    let mut is_clean = !calls.has_failed_rewrite();
    if let Some((replicas, has_lag)) = decode(&value) {
        if !has_lag {
            server.ask(&["CONFIG", "SET", lag_name, "0"])?;
        }
        // Both commands are sent at once: a call after a lost connection would find no fence, and leave the file alone.
        let (mut commands, rewrites) = (Vec::new(), calls.may_file_have_fence());
        encode_command(
            &mut commands,
            &["CONFIG", "SET", name, &replicas.to_string()].map(str::as_bytes),
        );
        if rewrites {
            encode_command(&mut commands, &REWRITE.map(str::as_bytes));
        }
        is_clean = match &server.pipeline(&commands, 1 + usize::from(rewrites))?[..] {
            [Response::Error(why), ..] => return Err(why.clone()),
            replies => !matches!(replies, [_, Response::Error(_)]),
        };
    }
    Ok(is_clean || server.info()?.field("config_file") == Some(""))
}

/// The server's statistics of CONFIG, read after a CONFIG GET.
struct ConfigCalls(Info);

impl ConfigCalls {
    fn read(server: &mut Connection) -> Result<ConfigCalls, String> {
        Ok(ConfigCalls(server.list(&["INFO", "commandstats"])?.concat().into()))
    }

    fn has(&self, subcommand: &str, counter: &str) -> bool {
        let counters = self.0.field(&format!("cmdstat_config|{subcommand}"));
        counters.and_then(|it| Info::part(it, counter)).is_some_and(|count| count != "0")
    }

    /// Whether all calls since the server's start are counted. Redis before 7 counts no subcommands.
    fn is_complete(&self) -> bool {
        self.has("get", "calls") && !self.has("resetstat", "calls")
    }

    /// For a fenced server: no client has set the fence since the start.
    fn is_fence_from_file(&self) -> bool {
        self.is_complete() && !self.has("set", "calls")
    }

    /// For a fenced server.
    fn may_file_have_fence(&self) -> bool {
        self.was_rewritten() || !self.is_complete() || self.is_fence_from_file()
    }

    fn was_rewritten(&self) -> bool {
        self.has("rewrite", "calls") || self.has_failed_rewrite()
    }

    fn has_failed_rewrite(&self) -> bool {
        self.has("rewrite", "failed_calls") || self.has("rewrite", "rejected_calls")
    }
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
    fn a_file_is_left_alone_only_if_it_was_never_rewritten() {
        for (called, expect) in [
            ("config|get config|set", false),
            ("config|get config|set config|rewrite", true),
            ("config|get config|set config|resetstat", true),
            ("config|get", true),
            ("config", true),
        ] {
            let lines = called.split(' ').map(|it| format!("cmdstat_{it}:calls=1,failed_calls=0"));
            let calls = ConfigCalls(Vec::from_iter(lines).join("\n").into());
            assert_eq!(calls.may_file_have_fence(), expect, "{called}");
        }
    }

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
