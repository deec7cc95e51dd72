//! The effective values of a rule: its preset, then the cluster's changes, then the changes of one instance.

use api::{AlarmRule, ChangeAlarm, Severity};

use super::rules::Rule;
use super::sign::Bound;
use crate::alarms::model::{AlarmState, RuleChange};

/// Longest time that something must be so, seconds.
const SECONDS_MAX: u64 = 86_400;
const THRESHOLD_MAX: f64 = 1e12;
const THOUSAND: f64 = 1000.0;

/// A rule as it is in effect.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub rule: &'static Rule,
    pub on: bool,
    pub severity: Severity,
    pub bound: Bound,
    pub seconds: u64,
}

/// The effective rule for the cluster.
pub fn setting(state: &AlarmState, rule: &'static Rule) -> Setting {
    Setting::preset(rule).with(state.rule_change(rule.name, ""))
}

/// The effective rule for one instance. An empty name stands for the cluster.
pub fn instance_setting(state: &AlarmState, rule: &'static Rule, instance: &str) -> Setting {
    setting(state, rule).with(state.rule_change(rule.name, instance))
}

impl Setting {
    fn preset(rule: &'static Rule) -> Setting {
        let Rule { severity, bound, seconds, .. } = *rule;
        Setting { rule, on: true, severity, bound, seconds }
    }

    fn with(self, change: RuleChange) -> Setting {
        let threshold = change.threshold.map(|thousandths| thousandths as f64 / THOUSAND);
        Setting {
            rule: self.rule,
            on: change.on.unwrap_or(self.on),
            severity: change.severity.unwrap_or(self.severity),
            bound: threshold.map_or(self.bound, |threshold| self.bound.at(threshold)),
            seconds: change.seconds.unwrap_or(self.seconds),
        }
    }

    /// What raises the alarm, in words.
    pub fn about(&self) -> String {
        let about = self.rule.about.replace("{}", &self.bound.text());
        match self.seconds {
            0 => about,
            seconds => format!("{about}, for {seconds} s"),
        }
    }

    /// `instance`: the instance that the setting is for; empty for the cluster.
    pub fn shown(&self, instance: &str) -> AlarmRule {
        AlarmRule {
            name: self.rule.name.to_owned(),
            severity: self.severity,
            about: self.about(),
            on: self.on,
            threshold: self.bound.threshold(),
            unit: self.bound.unit().to_owned(),
            seconds: self.seconds,
            per_instance: self.rule.is_per_instance,
            instance: instance.to_owned(),
        }
    }
}

/// The change to store after a request, for the cluster or for the request's instance. The error is a message for the user.
pub fn changed(
    state: &AlarmState,
    rule: &'static Rule,
    request: &ChangeAlarm,
) -> Result<RuleChange, String> {
    let inherited = match request.instance.as_str() {
        "" => Setting::preset(rule),
        _ if rule.is_per_instance => setting(state, rule),
        _ => return Err(format!("{} is about the whole cluster, not one instance", rule.name)),
    };
    let known = state.rule_change(rule.name, &request.instance);
    let before = if request.is_default { RuleChange::default() } else { known };
    if let Some(threshold) = request.threshold {
        if rule.bound == Bound::None {
            return Err(format!("{} has no threshold", rule.name));
        }
        let max = if rule.bound.unit() == "%" { 100.0 } else { THRESHOLD_MAX };
        if !(0.0..=max).contains(&threshold) {
            return Err(format!("threshold: 0 to {max} {}", rule.bound.unit())
                .trim_end()
                .to_owned());
        }
    }
    if rule.is_moment && request.seconds.is_some() {
        return Err(format!("{} tells of a moment, which does not last", rule.name));
    }
    if request.seconds.is_some_and(|seconds| seconds > SECONDS_MAX) {
        return Err(format!("at most {SECONDS_MAX} s"));
    }
    let threshold = request.threshold.map(|threshold| (threshold * THOUSAND).round() as u64);
    let wanted = RuleChange {
        on: request.on.or(before.on),
        threshold: threshold.or(before.threshold),
        seconds: request.seconds.or(before.seconds),
        severity: request.severity.or(before.severity),
    };
    Ok(without_inherited(inherited, wanted))
}

/// Drops the values that equal the inherited ones, so that they follow later changes of the preset or of the cluster's rule.
fn without_inherited(inherited: Setting, change: RuleChange) -> RuleChange {
    let threshold = inherited.bound.threshold().map(|value| (value * THOUSAND).round() as u64);
    RuleChange {
        on: change.on.filter(|on| *on != inherited.on),
        threshold: change.threshold.filter(|own| Some(*own) != threshold),
        seconds: change.seconds.filter(|seconds| *seconds != inherited.seconds),
        severity: change.severity.filter(|severity| *severity != inherited.severity),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alarms::find;

    fn memory() -> &'static Rule {
        find("memory-high").expect("it is preset")
    }

    #[test]
    fn a_change_keeps_what_it_does_not_name() {
        let mut state = AlarmState::default();
        let request = ChangeAlarm { threshold: Some(95.5), ..ChangeAlarm::default() };
        let change = changed(&state, memory(), &request).expect("a good request");
        assert_eq!(change, RuleChange { threshold: Some(95_500), ..RuleChange::default() });
        state.rules.insert("memory-high".to_owned(), change);
        let request = ChangeAlarm { on: Some(false), seconds: Some(60), ..ChangeAlarm::default() };
        state.rules.insert(
            "memory-high".to_owned(),
            changed(&state, memory(), &request).expect("a good request"),
        );
        let now = setting(&state, memory());
        assert!(!now.on);
        assert!(now.about().contains("uses at least 95.5 % of its maxmemory"), "{}", now.about());
        assert!(now.about().ends_with(", for 60 s"), "{}", now.about());
        let request = ChangeAlarm { is_default: true, ..ChangeAlarm::default() };
        assert_eq!(changed(&state, memory(), &request), Ok(RuleChange::default()));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let state = AlarmState::default();
        let refuse = |rule: &str, request: ChangeAlarm, why: &str| {
            let rule = find(rule).expect("it is preset");
            let error = changed(&state, rule, &request).expect_err("refused");
            assert!(error.contains(why), "{error}");
        };
        let threshold =
            |value: f64| ChangeAlarm { threshold: Some(value), ..ChangeAlarm::default() };
        refuse("no-master", threshold(3.0), "no threshold");
        refuse("memory-high", threshold(-1.0), "threshold");
        refuse("memory-high", threshold(800.0), "0 to 100 %");
        refuse("memory-high", threshold(f64::NAN), "threshold");
        let seconds = |value: u64| ChangeAlarm { seconds: Some(value), ..ChangeAlarm::default() };
        refuse("memory-high", seconds(SECONDS_MAX + 1), "at most");
        refuse("failover", seconds(5), "does not last");
        refuse(
            "disk-low",
            ChangeAlarm { instance: "shop".to_owned(), ..seconds(5) },
            "whole cluster",
        );
    }
}
