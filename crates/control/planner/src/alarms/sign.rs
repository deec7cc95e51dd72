//! A sign: what a rule sees of one subject at one moment.

use base::ShardId;

use super::facts::Facts;

/// From which value on a rule wants to know.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Bound {
    /// It is so, or not.
    None,
    /// The value and its unit.
    AtLeast(f64, &'static str),
    AtMost(f64, &'static str),
}

/// An alarm is over when the value is better than its threshold by this part: one that goes up and down there stays raised.
const BACK: f64 = 0.1;

impl Bound {
    pub fn threshold(self) -> Option<f64> {
        match self {
            Bound::None => None,
            Bound::AtLeast(value, _) | Bound::AtMost(value, _) => Some(value),
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Bound::None => "",
            Bound::AtLeast(_, unit) | Bound::AtMost(_, unit) => unit,
        }
    }

    /// `at least 90 %`; empty: there is none.
    pub fn text(self) -> String {
        let with_unit = |value: f64, unit: &str| format!("{} {unit}", number(value));
        match self {
            Bound::None => String::new(),
            Bound::AtLeast(value, unit) => format!("at least {}", with_unit(value, unit).trim()),
            Bound::AtMost(value, unit) => format!("at most {}", with_unit(value, unit).trim()),
        }
    }

    /// The same with another threshold.
    #[must_use]
    pub fn at(self, threshold: f64) -> Bound {
        match self {
            Bound::None => Bound::None,
            Bound::AtLeast(_, unit) => Bound::AtLeast(threshold, unit),
            Bound::AtMost(_, unit) => Bound::AtMost(threshold, unit),
        }
    }

    /// Whether the value raises an alarm.
    pub(super) fn is_reached(self, value: f64) -> bool {
        match self {
            Bound::None => true,
            Bound::AtLeast(threshold, _) => value >= threshold,
            Bound::AtMost(threshold, _) => value <= threshold,
        }
    }

    /// Whether it keeps one raised.
    pub(super) fn is_near(self, value: f64) -> bool {
        match self {
            Bound::None => true,
            Bound::AtLeast(threshold, _) => value >= threshold * (1.0 - BACK),
            Bound::AtMost(threshold, _) => value <= threshold * (1.0 + BACK),
        }
    }
}

/// A number as people write it: without needless digits.
pub fn number(value: f64) -> String {
    let rounded = (value * 1000.0).round() / 1000.0;
    rounded.to_string()
}

/// What people allow a process, as it says itself: maxmemory, for example.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Limit {
    pub(super) process: String,
    /// Name of the figure.
    pub(super) name: &'static str,
    pub(super) value: f64,
}

impl Limit {
    pub(super) fn of(facts: &Facts<'_>, process: &str, name: &'static str) -> Limit {
        Limit { process: process.to_owned(), name, value: facts.figure(process, name) }
    }

    /// Whether the process had another one before.
    pub(super) fn replaces(&self, former: &Limit) -> bool {
        self.process == former.process && self.value != former.value
    }

    /// Whether the process has another one by now. One that is gone says nothing.
    pub(super) fn is_changed(&self, facts: &Facts<'_>) -> bool {
        let is_heard = facts.latest.subjects.contains_key(&self.process);
        is_heard && facts.figure(&self.process, self.name) != self.value
    }
}

/// See the module. What is not near the threshold of its rule is left out.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Sign {
    pub(crate) instance: Option<String>,
    /// `node-3`, `shard-1`, `host/a`, or the name of the instance.
    pub(crate) subject: String,
    /// See [`NewAlarm::occasion`](crate::alarms::model::NewAlarm::occasion).
    pub(crate) occasion: u64,
    pub(crate) value: f64,
    /// What the value was compared with.
    pub(crate) limit: Option<Limit>,
    /// What happened, with the cause where it is known.
    pub(crate) message: String,
    /// Where planned work would explain it.
    pub(crate) shard: Option<ShardId>,
    pub(crate) host: Option<String>,
    /// The value is not known at the moment. The sign neither raises nor holds an alarm, but a wait that has begun goes on.
    pub(crate) is_unknown: bool,
    /// It happened too long ago to be news. The sign holds an alarm, and raises none.
    pub(crate) is_stale: bool,
}

impl Sign {
    /// Of an instance as a whole.
    pub(super) fn of_instance(name: &str, message: String) -> Sign {
        Sign {
            instance: Some(name.to_owned()),
            subject: name.to_owned(),
            message,
            ..Sign::default()
        }
    }

    pub(super) fn of_host(name: &str, message: String) -> Sign {
        Sign {
            subject: format!("host/{name}"),
            host: Some(name.to_owned()),
            message,
            ..Sign::default()
        }
    }

    pub(super) fn with(self, value: f64) -> Sign {
        Sign { value, ..self }
    }

    pub(super) fn unknown(self) -> Sign {
        Sign { is_unknown: true, ..self }
    }

    pub(super) fn within(self, limit: Limit) -> Sign {
        Sign { limit: Some(limit), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_near_the_threshold_keeps_an_alarm_and_raises_none() {
        let high = Bound::AtLeast(90.0, "%");
        let low = Bound::AtMost(10.0, "%");
        for (bound, value, raises, keeps) in [
            (high, 90.0, true, true),
            (high, 85.0, false, true),
            (high, 80.0, false, false),
            (low, 10.0, true, true),
            (low, 10.5, false, true),
            (low, 12.0, false, false),
            (Bound::None, 0.0, true, true),
        ] {
            assert_eq!((bound.is_reached(value), bound.is_near(value)), (raises, keeps), "{value}");
        }
        assert_eq!(high.at(95.0).text(), "at least 95 %");
        assert_eq!(Bound::AtMost(0.5, "").text(), "at most 0.5");
    }

    #[test]
    fn numbers_have_no_needless_digits() {
        for (value, text) in [(90.0, "90"), (0.1 + 0.2, "0.3"), (1500.0, "1500")] {
            assert_eq!(number(value), text);
        }
    }
}
