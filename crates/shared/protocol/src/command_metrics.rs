//! The metrics that a node has for each command. A report names them `command/<counter>/<command>`, beside those of `base::metric`.
//!
//! Only Prometheus gets these counters: config servers keep no history of them.

const PREFIX: &str = "command/";

#[derive(Clone, Copy, Debug)]
pub struct CommandCounter {
    /// In reports.
    pub key: &'static str,
    /// In Prometheus.
    pub name: &'static str,
    /// The number in a report is the value for Prometheus times this.
    pub parts: u32,
    pub about: &'static str,
}

pub const COUNTERS: [CommandCounter; 3] = [
    CommandCounter {
        key: "calls",
        name: "pollux_command_calls_total",
        parts: 1,
        about: "Calls of one command",
    },
    CommandCounter {
        key: "us",
        name: "pollux_command_seconds_total",
        parts: 1_000_000,
        about: "Time that the calls of one command have taken. Divide by the calls for the mean latency",
    },
    CommandCounter {
        key: "errors",
        name: "pollux_command_errors_total",
        parts: 1,
        about: "Calls of one command that were refused or have failed",
    },
];

impl CommandCounter {
    pub fn report_name(&self, command: &str) -> String {
        format!("{PREFIX}{}/{command}", self.key)
    }

    /// The command, if `name` is a [`CommandCounter::report_name`] of this counter.
    pub fn command_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_prefix(PREFIX)?.strip_prefix(self.key)?.strip_prefix('/')
    }
}

/// Whether a name in a report belongs to any command.
pub fn is_of_command(name: &str) -> bool {
    name.starts_with(PREFIX)
}
