//! Alarms as people see them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{Alarm, AlarmRule, Alarms, Silence};
use base::UnixMs;

use super::rules::{self, RULES};
use super::settings::{instance_setting, setting};
use crate::alarms::model::{AlarmState, RaisedAlarm};

/// The alarms that hold, the worst first.
pub fn raised(state: &AlarmState, at: UnixMs) -> Vec<Alarm> {
    let mut raised: Vec<Alarm> =
        state.raised.values().map(|alarm| shown(state, alarm, at)).collect();
    raised.sort_by_key(|alarm| (Reverse(alarm.severity), Reverse(alarm.number)));
    raised
}

/// `GET /v1/alarms`
pub fn view(state: &AlarmState, at: UnixMs) -> Alarms {
    Alarms {
        raised: raised(state, at),
        over: state.over.iter().rev().map(|alarm| shown(state, alarm, at)).collect(),
        rules: RULES.iter().map(|rule| setting(state, rule).shown("")).collect(),
        silences: silences(state, at),
        instance_rules: instance_rules(state),
    }
}

fn instance_rules(state: &AlarmState) -> Vec<AlarmRule> {
    let mut shown = Vec::new();
    for rule in RULES {
        let names = state.instance_rules.get(rule.name).into_iter().flat_map(BTreeMap::keys);
        shown.extend(names.map(|name| instance_setting(state, rule, name).shown(name)));
    }
    shown
}

/// Those that are not over.
pub(super) fn silences(state: &AlarmState, at: UnixMs) -> Vec<Silence> {
    state.silences.values().filter(|silence| silence.until_ms > at).cloned().collect()
}

/// An alarm with what its rule says of it.
pub fn shown(state: &AlarmState, alarm: &RaisedAlarm, at: UnixMs) -> Alarm {
    let what = &alarm.what;
    let rule = rules::find(&what.rule);
    let named = |text: &str| {
        let host = what.subject.strip_prefix("host/").unwrap_or("HOST");
        text.replace("NAME", what.instance.as_deref().unwrap_or("NAME")).replace("HOST", host)
    };
    Alarm {
        number: alarm.number,
        rule: what.rule.clone(),
        severity: what.severity,
        instance: what.instance.clone(),
        subject: what.subject.clone(),
        message: what.message.clone(),
        means: rule.map(|rule| named(rule.means)).unwrap_or_default(),
        advice: rule.map(|rule| named(rule.advice)).unwrap_or_default(),
        since_ms: alarm.since,
        until_ms: alarm.until,
        silenced: match alarm.until {
            None => state.silence_of(what, at),
            Some(_) => alarm.silenced,
        },
    }
}
