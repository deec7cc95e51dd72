//! What a recipient has not heard yet, and how it is told.

use base::UnixMs;
use base::calendar::DateTime;

use super::view::shown;
use crate::api::Alarm;
use crate::state::{AlarmState, RaisedAlarm, Recipient};

/// Recipients that could not be reached do not hear of alarms that have been over for this long, ms.
const STALE_MS: u64 = 3_600_000;
/// Alarms that one message names.
const NAMED_COUNT_MAX: usize = 20;

/// Alarms for one message, the worst first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct News {
    pub raised: Vec<Alarm>,
    pub over: Vec<Alarm>,
}

impl News {
    pub fn is_empty(&self) -> bool {
        self.raised.is_empty() && self.over.is_empty()
    }
}

/// What the recipient is to hear now.
pub fn news(state: &AlarmState, recipient: &Recipient, at: UnixMs) -> News {
    let is_meant = |alarm: &&RaisedAlarm| alarm.what.severity >= recipient.severity;
    let is_new = |alarm: &&RaisedAlarm| {
        !recipient.told.contains(&alarm.number) && state.silence_of(&alarm.what, at).is_none()
    };
    let raised = state.raised.values().filter(is_meant).filter(is_new);
    let ends = |alarm: &&RaisedAlarm| {
        if recipient.told.contains(&alarm.number) {
            return !alarm.what.is_moment;
        }
        // It came and went while nobody could be told.
        let until = alarm.until.unwrap_or_default();
        alarm.silenced.is_none()
            && alarm.number > recipient.heard
            && at.0.saturating_sub(until.0) < STALE_MS
    };
    let over = state.over.iter().filter(is_meant).filter(ends);
    let mut news = News {
        raised: raised.map(|alarm| shown(state, alarm, at)).collect(),
        over: over.map(|alarm| shown(state, alarm, at)).collect(),
    };
    for alarms in [&mut news.raised, &mut news.over] {
        alarms.sort_by_key(|alarm| (std::cmp::Reverse(alarm.severity), alarm.number));
    }
    news
}

/// One line that says what it is about.
pub fn subject(news: &News) -> String {
    let is_over = news.raised.is_empty();
    let all = if is_over { &news.over } else { &news.raised };
    let Some(first) = all.first() else { return "Pollux: nothing is wrong".to_owned() };
    let more = match all.len() {
        1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    let (state, place) = (if is_over { "over" } else { first.severity.name() }, place(first));
    format!("Pollux {state}: {} {place}{more}", first.rule)
}

/// The subject, with its instance where that is another word.
fn place(alarm: &Alarm) -> String {
    match &alarm.instance {
        Some(instance) if *instance != alarm.subject => format!("{} ({instance})", alarm.subject),
        Some(_) | None => alarm.subject.clone(),
    }
}

/// All of it, for a person: what happened, since when, what it means, and what to do.
pub fn text(news: &News) -> String {
    let mut lines = vec![subject(news), String::new()];
    for alarm in news.raised.iter().take(NAMED_COUNT_MAX) {
        let severity = alarm.severity.name().to_uppercase();
        let since = DateTime::of(alarm.since_ms);
        lines.push(format!("{severity} {} {}: {}", alarm.rule, place(alarm), alarm.message));
        lines.push(format!("  since {since}. {}", alarm.means));
        lines.push(format!("  {}", alarm.advice));
    }
    for alarm in news.over.iter().take(NAMED_COUNT_MAX) {
        let until = alarm.until_ms.unwrap_or(alarm.since_ms);
        let seconds = until.0.saturating_sub(alarm.since_ms.0) / 1000;
        let (rule, place, message) = (&alarm.rule, place(alarm), &alarm.message);
        lines.push(format!("OVER {rule} {place}, after {seconds} s. It was: {message}"));
    }
    let left = news.raised.len().saturating_sub(NAMED_COUNT_MAX)
        + news.over.len().saturating_sub(NAMED_COUNT_MAX);
    if left > 0 {
        lines.push(format!("{left} more: see `pollux alarm list`"));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Severity;
    use crate::state::{Address, Hidden, NewAlarm};

    fn alarm(number: u64, since: u64, until: Option<u64>) -> RaisedAlarm {
        let what = NewAlarm {
            rule: "node-down".to_owned(),
            severity: Severity::Warning,
            instance: Some("shop".to_owned()),
            subject: format!("node-{number}"),
            occasion: 0,
            is_moment: false,
            message: "it died".to_owned(),
        };
        let (since, until) = (UnixMs(since), until.map(UnixMs));
        RaisedAlarm { number, what, since, until, silenced: None }
    }

    fn recipient(told: &[u64], heard: u64) -> Recipient {
        Recipient {
            address: Address::Webhook(Hidden::default()),
            shown: String::new(),
            severity: Severity::Info,
            told: told.iter().copied().collect(),
            heard,
            trouble: None,
            name: String::new(),
        }
    }

    fn state(raised: Vec<RaisedAlarm>, over: Vec<RaisedAlarm>) -> AlarmState {
        AlarmState {
            raised: raised.into_iter().map(|alarm| (alarm.number, alarm)).collect(),
            over: over.into(),
            ..AlarmState::default()
        }
    }

    #[test]
    fn each_alarm_is_told_once_and_so_is_its_end() {
        let at = UnixMs(10_000);
        let numbers = |state: &AlarmState, recipient: &Recipient, at: UnixMs| {
            let news = news(state, recipient, at);
            let numbers = |alarms: &[Alarm]| alarms.iter().map(|it| it.number).collect::<Vec<_>>();
            (numbers(&news.raised), numbers(&news.over))
        };
        let raised = state(vec![alarm(1, 5_000, None)], vec![]);
        assert_eq!(numbers(&raised, &recipient(&[], 0), at), (vec![1], vec![]));
        assert_eq!(numbers(&raised, &recipient(&[1], 1), at), (vec![], vec![]));
        let over = state(vec![], vec![alarm(1, 5_000, Some(9_000))]);
        assert_eq!(numbers(&over, &recipient(&[1], 1), at), (vec![], vec![1]));
        assert_eq!(numbers(&over, &recipient(&[], 1), at), (vec![], vec![]));
        // It came and went while nobody could be told.
        assert_eq!(numbers(&over, &recipient(&[], 0), at), (vec![], vec![1]));
        // The clock was put back since.
        let ahead = state(vec![], vec![alarm(1, 2 * STALE_MS, Some(3 * STALE_MS))]);
        assert_eq!(numbers(&ahead, &recipient(&[], 0), at), (vec![], vec![1]));
        assert_eq!(numbers(&ahead, &recipient(&[], 1), at), (vec![], vec![]));
        let late = at.plus_ms(STALE_MS);
        assert_eq!(numbers(&over, &recipient(&[], 0), late), (vec![], vec![]));
        let strict = Recipient { severity: Severity::Critical, ..recipient(&[], 0) };
        assert_eq!(numbers(&raised, &strict, at), (vec![], vec![]));
    }

    #[test]
    fn a_message_says_what_it_means_and_what_to_do() {
        let state = state(vec![alarm(1, 5_000, None), alarm(2, 6_000, None)], vec![]);
        let news = news(&state, &recipient(&[], 0), UnixMs(10_000));
        assert_eq!(subject(&news), "Pollux warning: node-down node-1 (shop) and 1 more");
        let text = text(&news);
        for part in ["it died", "since 1970-01-01T00:00:05", "One copy of the data", "Its agent"] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        let many = (0..30).map(|number| alarm(number, 5_000, None)).collect();
        let news = super::news(&self::state(many, vec![]), &recipient(&[], 0), UnixMs(10_000));
        assert!(super::text(&news).ends_with("10 more: see `pollux alarm list`"));
    }
}
