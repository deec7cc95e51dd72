//! Decides whether the keyspace events of a master have named every key that changed between two times.
//!
//! | gap | sign |
//! |---|---|
//! | a write without an event: FLUSHDB, SWAPDB, DEBUG, a module | the command's calls rise, and `events` does not list it |
//! | the events are switched off for a while | the calls of CONFIG SET rise, also if the command is renamed |
//! | a hidden setting lacks a class | commands of that class have run, and no event of that class has come |
//! | events are dropped | fewer events than calls of a command that always causes an event |
//! | the statistics are reset | a count falls, or the calls of CONFIG RESETSTAT rise |
//! | the data is replaced | the process or its history is new |
//! | a proxy, whose reply to PING may overtake events | no history, or statistics that lack the pings of the feed |
//!
//! A lost connection needs no sign: it ends the session, and the next session compares all keys.

use std::collections::BTreeMap;

use catalog::Flag;
use remote::Info;

use super::events::{self, CLASSES, Events, GENERIC, SURE_EVENTS, lists, successes};
use super::feed::EVENTS_SETTING;
use super::server::at;
use super::side::Master;
use super::writes;

/// Before Redis 7, the statistics count all subcommands of CONFIG together.
const SETTING_COMMANDS: &str = "config config|set";
/// Commands of administrators that change no key and no setting. Libraries of functions have their own comparison.
const HARMLESS_COMMANDS: &str = "acl bgrewriteaof bgsave client function lastsave latency monitor psync \
    replconf role save slowlog sync config|get config|rewrite module|list cluster|replicas cluster|slaves \
    cluster|count-failure-reports";

/// What a master shows at one time.
#[derive(Debug)]
pub(super) struct Reading {
    info: Info,
    statistics: Info,
}

impl Reading {
    pub(super) fn take(master: &mut Master) -> Result<Reading, String> {
        let info = master.connection.info().map_err(at(&master.address))?;
        Ok(Reading { info, statistics: writes::statistics(master)? })
    }

    fn calls(&self) -> BTreeMap<&str, u64> {
        let commands = self.statistics.fields().filter_map(|(name, counts)| {
            Some((name.strip_prefix("cmdstat_")?, Info::part(counts, "calls")?.parse().ok()?))
        });
        commands.collect()
    }

    /// The commands that have run since `former`, each with its calls. `None`: the statistics were reset.
    fn calls_since(&self, former: &Reading) -> Option<BTreeMap<&str, u64>> {
        // Each reset leaves one call of itself, with its own duration.
        let [reset, former_reset] =
            [self, former].map(|it| it.statistics.field("cmdstat_config|resetstat"));
        let mut calls = self.calls();
        for (name, before) in former.calls().into_iter().filter(|(_, calls)| *calls > 0) {
            let count = calls.get_mut(name)?;
            *count = count.checked_sub(before)?;
        }
        calls.retain(|_, count| *count > 0);
        (reset == former_reset).then_some(calls)
    }

    /// Whether no setting can have changed since `former`.
    pub(super) fn has_settings_of(&self, former: &Reading) -> bool {
        self.calls_since(former).is_some_and(|calls| setting_changes(&calls) == 0)
    }
}

fn setting_changes(calls: &BTreeMap<&str, u64>) -> u64 {
    let changes = calls.iter().filter(|(name, _)| lists(SETTING_COMMANDS, name));
    changes.map(|(_, count)| *count).fold(0, u64::saturating_add)
}

/// `None`: the master hides the setting.
pub(super) fn read_setting(master: &mut Master) -> Result<Option<String>, String> {
    let reply = master.connection.ask_if_allowed(&["CONFIG", "GET", EVENTS_SETTING]);
    Ok(reply.map_err(at(&master.address))?.ok().and_then(|words| words.into_iter().nth(1)))
}

/// One end of the time for which the events must be complete.
#[derive(Debug)]
pub(super) struct Mark {
    pub(super) reading: Reading,
    /// Read between the readings of both marks.
    pub(super) setting: Option<String>,
    /// At the first mark, only events from before the reading. At the last mark, all events from before the reading.
    pub(super) events: Events,
    /// The pings of the feed that the master had answered at the reading.
    pub(super) pings: u64,
}

/// What the migration knows besides the marks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    /// The fence was raised, which takes one CONFIG SET.
    pub(super) is_fenced: bool,
    /// The numbers of keys of both sides will be compared, and will show each key that was removed without an event.
    pub(super) counts_show_removals: bool,
}

/// The keys that may have changed although no event has named them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unnamed {
    Nothing,
    StreamsWithGroups,
}

impl Mark {
    /// Fails if no later mark can prove that the events are complete.
    pub(super) fn check(&self) -> Result<(), String> {
        let Reading { info, statistics } = &self.reading;
        // Only a proxy of Pollux refuses PSYNC.
        if info.field("master_replid").is_none() || info.field("pollux_version").is_some() {
            return Err("may be a proxy of several servers".to_owned());
        }
        if writes::calls(statistics).next().is_none() {
            return Err("shows no INFO commandstats".to_owned());
        }
        match &self.setting {
            Some(flags) if !flags.contains('E') || !flags.contains('A') => {
                Err(format!("lacks E or A in {EVENTS_SETTING}"))
            }
            Some(_) if info.major_version() < 7 => {
                Err("does not count CONFIG SET apart from CONFIG GET".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Fails if any key may have changed since `first` without an event. The error continues the address of the master.
    pub(super) fn unnamed_since(
        &self,
        first: &Mark,
        known: Circumstances,
    ) -> Result<Unnamed, String> {
        first.check().and_then(|()| self.check())?;
        let (now, former) = (&self.reading, &first.reading);
        if ["run_id", "master_replid"].iter().any(|it| now.info.field(it) != former.info.field(it))
        {
            return Err("has a new history".to_owned());
        }
        let calls = now.calls_since(former).ok_or("has reset its statistics")?;
        if calls.get("ping").copied().unwrap_or(0) < self.pings.saturating_sub(first.pings) {
            return Err("does not count all commands".to_owned());
        }
        // One CONFIG SET cannot switch the events off and on again.
        let is_shown = first.setting.is_some() && self.setting.is_some();
        if setting_changes(&calls) > u64::from(known.is_fenced && is_shown) {
            return Err("has run CONFIG SET".to_owned());
        }
        if let Some(name) = calls.keys().find(|name| may_be_silent(name)) {
            let name = name.replace('|', " ").to_ascii_uppercase();
            return Err(format!("has run {name:.40}, which may change keys without an event"));
        }
        for (row, (event, commands)) in SURE_EVENTS.iter().enumerate() {
            let [count, before] = [now, former].map(|it| successes(&it.statistics, commands));
            if self.events.sure[row] - first.events.sure[row] < count.saturating_sub(before) {
                return Err(format!("has sent too few {event} events"));
            }
        }
        if !is_shown && let Some(class) = self.unproven_class(former, &calls, known) {
            return Err(format!("hides {EVENTS_SETTING}, and has sent no {class} event"));
        }
        let has_group_changes = calls.keys().any(|name| events::changes_groups(name));
        Ok(if has_group_changes { Unnamed::StreamsWithGroups } else { Unnamed::Nothing })
    }

    /// A class that the changes since `former` need, and of which no event has come.
    fn unproven_class(
        &self,
        former: &Reading,
        calls: &BTreeMap<&str, u64>,
        known: Circumstances,
    ) -> Option<&'static str> {
        let mut needed =
            Vec::from_iter(calls.keys().filter_map(|it| events::class_of(container(it))));
        // A command of any class may remove a key, as SINTERSTORE does with an empty result.
        if !needed.is_empty() && !known.counts_show_removals {
            needed.push(GENERIC);
        }
        let has_risen = |field| self.reading.info.field(field) != former.info.field(field);
        needed
            .extend((0..CLASSES.len()).filter(|row| CLASSES[*row].counter.is_some_and(has_risen)));
        needed.into_iter().find(|row| !self.events.has_class(*row)).map(|row| CLASSES[row].name)
    }
}

/// The statistics name a subcommand as `container|subcommand`.
fn container(name: &str) -> &str {
    name.split_once('|').map_or(name, |(container, _)| container)
}

/// The statistics also count the commands inside of scripts and transactions, so EVAL and EXEC themselves are harmless.
fn may_be_silent(name: &str) -> bool {
    let is_listed = |names| lists(names, name) || lists(names, container(name));
    let is_covered = events::class_of(container(name)).is_some() || events::changes_groups(name);
    if is_covered || is_listed(HARMLESS_COMMANDS) || lists(SETTING_COMMANDS, name) {
        return false;
    }
    matches!(container(name), "debug" | "module")
        || catalog::find_full(name.as_bytes())
            .is_none_or(|spec| spec.has(Flag::Write) || spec.has(Flag::Admin))
}

#[cfg(test)]
mod tests;
