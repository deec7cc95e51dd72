//! What an instance is used for: its commands, its clients, and the keys that some changes harm.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::BigKey;
use catalog::CommandSpec;

use super::counted;

/// Commands and keys that a sentence names.
const NAMES_MAX: usize = 5;

#[derive(Clone, Debug, Default)]
pub struct Workload {
    /// The calls without an error since the nodes started, by the names of INFO. 0: only a proxy has seen the command.
    pub calls: BTreeMap<String, u64>,
    /// The clients at the endpoint.
    pub clients: u64,
    /// The Bloom filters among the keys that will be shared.
    pub filters: Keys,
    /// The largest keys of the masters.
    pub large: Vec<BigKey>,
    /// A sentence for each part that is not known.
    pub unchecked: Vec<String>,
}

/// A number of keys, with the first names.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    count: u64,
    names: Vec<String>,
}

impl Keys {
    /// `name` must be printable.
    pub fn add(&mut self, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.names.len() < NAMES_MAX {
            self.names.push(name());
        }
    }

    /// `7 Bloom filters (a, b, c, d, e, ...)`; `None` without keys.
    pub(super) fn text(&self, noun: &str) -> Option<String> {
        let more = if self.count > self.names.len() as u64 { ", ..." } else { "" };
        (self.count > 0)
            .then(|| format!("{} ({}{more})", counted(self.count, noun), self.names.join(", ")))
    }
}

impl Workload {
    /// Adds the calls in a reply to `INFO commandstats`.
    pub fn add_calls(&mut self, info: &str) {
        for (name, fields) in
            info.lines().filter_map(|it| it.strip_prefix("cmdstat_")?.split_once(':'))
        {
            let field = |wanted: &str| -> u64 {
                let mut values = fields.split(',').filter_map(|it| it.strip_prefix(wanted));
                values.next().and_then(|value| value.trim().parse().ok()).unwrap_or(0)
            };
            let calls = field("calls=").saturating_sub(field("failed_calls="));
            if calls > 0 {
                let total = self.calls.entry(name.to_owned()).or_default();
                *total = total.saturating_add(calls);
            }
        }
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = (&'static CommandSpec, u64)> {
        let known =
            |(name, calls): (&String, &u64)| Some((catalog::find_full(name.as_bytes())?, *calls));
        self.calls.iter().filter_map(known)
    }

    /// `1,200 calls of EXEC, EVALSHA`, the most frequent command first; `None` if no such command is in use.
    pub(super) fn uses(&self, is_meant: impl Fn(&CommandSpec) -> bool) -> Option<String> {
        let mut used = Vec::from_iter(self.commands().filter(|(spec, _)| is_meant(spec)));
        used.sort_by_key(|(_, calls)| Reverse(*calls));
        let total = used.iter().map(|(_, calls)| *calls).reduce(u64::saturating_add)?;
        let names = used.iter().map(|(spec, _)| spec.name.replace('|', " ").to_uppercase());
        let names = Vec::from_iter(names.take(NAMES_MAX)).join(", ");
        let more = if used.len() > NAMES_MAX { ", ..." } else { "" };
        let calls = if total == 0 { "calls".to_owned() } else { counted(total, "call") };
        Some(format!("{calls} of {names}{more}"))
    }

    /// Calls [`uses`](Self::uses) for the commands in `names`, which are separated by spaces.
    pub(super) fn uses_of(&self, names: &str) -> Option<String> {
        self.uses(|spec| names.split(' ').any(|name| name == spec.name))
    }
}
