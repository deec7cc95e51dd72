//! Decides when an alarm is raised and when it is over: the memory of one leader, and what the state knows.
//!
//! ```text
//!   no sign --> sign --long enough, no work explains it--> raised --no sign near the threshold--> gone --long enough--> over
//!      ^----------'                                          ^-------------- again --------------'
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use base::{Tick, UnixMs};

use super::facts::{Facts, age_ms};
use super::memory::Memory;
use super::planned::Planned;
use super::rules::{self, RULES};
use super::scene::Scene;
use super::settings::{Setting, instance_setting};
use super::sign::{Limit, Sign};
use crate::alarms::model::{
    AlarmChange, AlarmState, NewAlarm, RAISED_COUNT_MAX, RaisedAlarm, shortened,
};

/// After a pause between two looks, ms, nobody knows what was meanwhile.
const PAUSE_MS: u64 = 5_000;
/// An alarm that came back within this, ms, takes twice as long until it is over again, and so on.
const RETURNS_MS: u64 = 3_600_000;
/// It never takes longer, ms.
const OVER_MS_MAX: u64 = 1_800_000;
/// Of one subject a moment is told again after this, ms, at the earliest.
const MOMENT_MS: u64 = 60_000;
/// More about an alarm is told after this, ms, at the earliest.
const RENEW_MS: u64 = 15_000;
/// The same of a message in which only numbers have changed.
const FIGURES_MS: u64 = 30_000;

/// Rule, subject, occasion.
type Key = (&'static str, String, u64);

/// See the module.
#[derive(Debug)]
pub struct Watch {
    looked: Tick,
    /// Signs that are not raised yet: since when they are there.
    pending: BTreeMap<Key, Tick>,
    /// Alarms without a sign, by number: since when.
    gone: BTreeMap<u64, Tick>,
    /// When the message of an alarm was last looked at, by number.
    renewed: BTreeMap<u64, Tick>,
    /// What the values of alarms were compared with at the last look, by number.
    limits: BTreeMap<u64, Limit>,
    memory: Memory,
}

impl Watch {
    pub fn new(now: Tick) -> Watch {
        Watch {
            looked: now,
            pending: BTreeMap::new(),
            gone: BTreeMap::new(),
            renewed: BTreeMap::new(),
            limits: BTreeMap::new(),
            memory: Memory::default(),
        }
    }

    /// What has changed; called once a second. The same comes again until the state has it.
    pub fn look(&mut self, facts: &Facts<'_>) -> Option<AlarmChange> {
        self.forgive_pause(facts.now);
        self.memory.note(facts);
        let state = &facts.desired.alarms;
        let signs = signs(facts);
        let (mut raised, held) = self.compare(facts, &signs);
        raised.sort_by_key(|alarm| Reverse(alarm.severity));
        let over = self.ended(facts, &held);
        raised.truncate((RAISED_COUNT_MAX + over.len()).saturating_sub(state.raised.len()));
        let renewed = self.renew(facts, &held);
        let is_news = !raised.is_empty() || !over.is_empty() || !renewed.is_empty();
        is_news.then_some(AlarmChange::Note { raised, over, renewed })
    }

    fn forgive_pause(&mut self, now: Tick) {
        if now.ms_since(self.looked) > PAUSE_MS {
            self.pending.clear();
            self.gone.clear();
        }
        self.looked = now;
    }

    /// Returns what is to be raised, and the raised alarms that still hold, with what is seen of them now.
    fn compare<'a>(
        &mut self,
        facts: &Facts<'_>,
        signs: &'a [(Setting, Sign)],
    ) -> (Vec<NewAlarm>, BTreeMap<u64, &'a Sign>) {
        let state = &facts.desired.alarms;
        let planned = Planned::of(facts, &self.memory);
        let is_reached = |(setting, sign): &&(Setting, Sign)| {
            if sign.is_unknown {
                // It counts as it was at the last look that knew.
                let key = (setting.rule.name, sign.subject.clone(), sign.occasion);
                return self.pending.contains_key(&key);
            }
            setting.bound.is_reached(sign.value)
        };
        let reached: BTreeSet<(&str, &str)> = signs
            .iter()
            .filter(is_reached)
            .map(|(setting, sign)| (setting.rule.name, sign.subject.as_str()))
            .collect();
        let (mut new, mut held, mut pending) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (setting, sign) in signs {
            let rule = setting.rule;
            let key = (rule.name, sign.subject.clone(), sign.occasion);
            if sign.is_unknown {
                pending.extend(self.pending.get(&key).map(|since| (key, *since)));
                continue;
            }
            let alarm = alarm_of(setting, sign);
            if let Some(known) = state.raised.values().find(|known| known.what.is_same(&alarm)) {
                let is_near_only = !setting.bound.is_reached(sign.value);
                if !(is_near_only && self.has_other_limit(facts, known.number)) {
                    held.insert(known.number, sign);
                }
                continue;
            }
            let is_explained = planned.explains(rule.excuse, sign);
            let is_old = sign.is_stale || (rule.is_moment && is_told(state, &alarm, facts.at));
            if !setting.bound.is_reached(sign.value) || is_explained || is_old {
                continue;
            }
            let since = self.pending.get(&key).copied().unwrap_or(facts.now);
            // The wait goes on meanwhile: a rule that is seen now and then, and never raised, must not hide this one.
            let says_more = |other: &&str| {
                let mut raised = state.raised.values().map(|known| &known.what);
                reached.contains(&(*other, sign.subject.as_str()))
                    || raised.any(|it| it.rule == *other && it.subject == sign.subject)
            };
            let is_due = facts.now.ms_since(since) >= setting.seconds * 1000;
            if is_due && !rule.unless.iter().any(says_more) {
                new.push(alarm);
            }
            pending.insert(key, since);
        }
        self.pending = pending;
        (new, held)
    }

    /// Whether people have changed the limit that the alarm tells of: where the value is better now, that is no chance.
    fn has_other_limit(&self, facts: &Facts<'_>, number: u64) -> bool {
        self.limits.get(&number).is_some_and(|limit| limit.is_changed(facts))
    }

    /// Raised alarms that have not been seen for long enough.
    fn ended(&mut self, facts: &Facts<'_>, held: &BTreeMap<u64, &Sign>) -> Vec<u64> {
        let state = &facts.desired.alarms;
        let gone = state.raised.values().filter(|alarm| !held.contains_key(&alarm.number));
        let gone: BTreeMap<u64, (Tick, u64)> = gone
            .map(|alarm| {
                let since = self.gone.get(&alarm.number).copied().unwrap_or(facts.now);
                let instance = alarm.what.instance.as_ref();
                let is_there = instance.is_none_or(|it| facts.desired.instances.contains_key(it));
                let may_return = is_there && !self.has_other_limit(facts, alarm.number);
                let ms = if may_return { over_ms(state, alarm, facts.at) } else { 0 };
                (alarm.number, (since, ms))
            })
            .collect();
        let is_over = |(since, ms): &(Tick, u64)| facts.now.ms_since(*since) >= *ms;
        let over = gone.iter().filter(|(_, gone)| is_over(gone)).map(|(number, _)| *number);
        let over: Vec<u64> = over.collect();
        self.gone = gone.into_iter().map(|(number, (since, _))| (number, since)).collect();
        over
    }

    /// Messages that say something else by now: the cause is often known some seconds later, and figures change.
    fn renew(&mut self, facts: &Facts<'_>, held: &BTreeMap<u64, &Sign>) -> Vec<(u64, String)> {
        let raised = &facts.desired.alarms.raised;
        self.renewed.retain(|number, _| raised.contains_key(number));
        self.limits.retain(|number, _| raised.contains_key(number));
        let mut renewed = Vec::new();
        for (number, sign) in held {
            let limit = sign.limit.clone();
            let former = limit.and_then(|limit| self.limits.insert(*number, limit));
            let is_new_limit = former.zip(sign.limit.as_ref());
            let is_new_limit = is_new_limit.is_some_and(|(former, limit)| limit.replaces(&former));
            let since = *self.renewed.entry(*number).or_insert(facts.now);
            let message = shortened(&sign.message);
            let known = raised.get(number).map(|alarm| &alarm.what.message);
            let Some(known) = known.filter(|known| **known != message) else { continue };
            let wait_ms = match words(known) == words(&message) {
                _ if is_new_limit => 0,
                true => FIGURES_MS,
                false => RENEW_MS,
            };
            if facts.now.ms_since(since) >= wait_ms {
                self.renewed.insert(*number, facts.now);
                renewed.push((*number, message));
            }
        }
        renewed
    }
}

/// Evaluates all enabled rules. An instance that overrides a rule is checked with its own setting.
fn signs(facts: &Facts<'_>) -> Vec<(Setting, Sign)> {
    let state = &facts.desired.alarms;
    let mut signs = Vec::new();
    for rule in RULES {
        let changes = state.instance_rules.get(rule.name);
        let names = changes.into_iter().flat_map(BTreeMap::keys).map(|name| Some(name.as_str()));
        let has_own = |name: &&str| changes.is_some_and(|changes| changes.contains_key(*name));
        for only in [None].into_iter().chain(names) {
            let setting = instance_setting(state, rule, only.unwrap_or_default());
            if !setting.on {
                continue;
            }
            let seen = (rule.look)(&Scene { facts, bound: setting.bound, only }).into_iter();
            let seen = seen.filter(|sign| sign.instance.as_deref().filter(has_own) == only);
            signs.extend(seen.map(|sign| (setting, sign)));
        }
    }
    signs
}

fn alarm_of(setting: &Setting, sign: &Sign) -> NewAlarm {
    NewAlarm {
        rule: setting.rule.name.to_owned(),
        severity: setting.severity,
        instance: sign.instance.clone(),
        subject: sign.subject.clone(),
        occasion: sign.occasion,
        is_moment: setting.rule.is_moment,
        message: sign.message.clone(),
    }
}

/// Without numbers, which change all the time.
fn words(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_ascii_digit()).collect()
}

/// Alarms of this rule and subject, raised or over.
fn all_of<'a>(
    state: &'a AlarmState,
    what: &'a NewAlarm,
) -> impl Iterator<Item = &'a RaisedAlarm> + use<'a> {
    let all = state.raised.values().chain(&state.over);
    all.filter(move |known| known.what.rule == what.rule && known.what.subject == what.subject)
}

/// Whether that moment has been told, or another one of the same kind shortly before.
fn is_told(state: &AlarmState, what: &NewAlarm, at: UnixMs) -> bool {
    let is_recent = |known: &RaisedAlarm| age_ms(known.since, at) < MOMENT_MS;
    all_of(state, what).any(|known| known.what.is_same(what) || is_recent(known))
}

/// How long an alarm must not be seen until it is over, ms.
fn over_ms(state: &AlarmState, alarm: &RaisedAlarm, at: UnixMs) -> u64 {
    let instance = alarm.what.instance.as_deref().unwrap_or_default();
    let rule =
        rules::find(&alarm.what.rule).filter(|rule| instance_setting(state, rule, instance).on);
    let Some(rule) = rule.filter(|rule| !rule.is_moment) else { return 0 };
    let recent = all_of(state, &alarm.what)
        .filter(|known| known.until.is_some_and(|until| age_ms(until, at) < RETURNS_MS));
    let doubled = u32::try_from(recent.count()).unwrap_or(u32::MAX).min(10);
    (rule.over_seconds * 1000 * 2_u64.pow(doubled)).min(OVER_MS_MAX)
}
