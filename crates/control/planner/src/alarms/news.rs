//! What a recipient has not heard yet, and how it is told.

use api::Alarm;
use base::UnixMs;
use base::calendar::DateTime;
use base::text::shortened;

use super::view::shown;
use crate::alarms::model::{AlarmState, RaisedAlarm, Recipient};

/// Recipients that could not be reached do not hear of alarms that have been over for this long, ms.
const STALE_MS: u64 = 3_600_000;
/// The least that a summary says of one rule, bytes: severity, name and count.
const GROUP_BYTES_MIN: usize = 60;
/// The last line of a summary.
const SEE_ALL: &str = "See all alarms: `pollux alarm list`";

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

    pub fn len(&self) -> usize {
        self.raised.len() + self.over.len()
    }

    /// Two halves, to be sent in this order. Ended alarms come first, by their numbers: see [`Recipient::heard`].
    pub fn halves(mut self) -> [News; 2] {
        let half = self.len() / 2;
        self.over.sort_by_key(|alarm| alarm.number);
        let over = self.over.split_off(half.min(self.over.len()));
        let raised = self.raised.split_off(half - self.over.len());
        [self, News { raised, over }]
    }
}

/// What the recipient is to hear now.
pub fn news(state: &AlarmState, recipient: &Recipient, at: UnixMs) -> News {
    let is_meant = |alarm: &&RaisedAlarm| recipient.wants(&alarm.what);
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

/// The news for a person, in at most `bytes_max` bytes: what happened, since when, what it means, and what to do. If that is too
/// long, the text is a summary by rule.
pub fn text(news: &News, bytes_max: usize) -> String {
    let mut lines = vec![subject(news), String::new()];
    for alarm in &news.raised {
        lines.push(format!("{} {}: {}", label(alarm), place(alarm), alarm.message));
        lines.push(format!("  since {}. {}", DateTime::of(alarm.since_ms), alarm.means));
        lines.push(format!("  {}", alarm.advice));
    }
    for alarm in &news.over {
        let until = alarm.until_ms.unwrap_or(alarm.since_ms);
        let seconds = until.0.saturating_sub(alarm.since_ms.0) / 1000;
        let (label, place, message) = (label(alarm), place(alarm), &alarm.message);
        lines.push(format!("{label} {place}, after {seconds} s. It was: {message}"));
    }
    let text = lines.join("\n");
    if text.len() <= bytes_max { text } else { summary(news, bytes_max) }
}

/// `WARNING node-down`, or `OVER node-down`.
fn label(alarm: &Alarm) -> String {
    match alarm.until_ms {
        None => format!("{} {}", alarm.severity.name().to_uppercase(), alarm.rule),
        Some(_) => format!("OVER {}", alarm.rule),
    }
}

/// Each rule gets an equal share of the room that is left, so that many alarms of one rule hide no other rule.
fn summary(news: &News, bytes_max: usize) -> String {
    let mut groups: Vec<(String, Vec<&Alarm>)> = Vec::new();
    for alarm in news.raised.iter().chain(&news.over) {
        let label = label(alarm);
        match groups.iter_mut().find(|(known, _)| *known == label) {
            Some((_, alarms)) => alarms.push(alarm),
            None => groups.push((label, vec![alarm])),
        }
    }
    let mut text = format!("{}\n\n", subject(news));
    for (index, (label, alarms)) in groups.iter().enumerate() {
        let room = bytes_max.saturating_sub(text.len() + SEE_ALL.len());
        if room < GROUP_BYTES_MIN {
            break;
        }
        let share = (room / (groups.len() - index)).max(GROUP_BYTES_MIN) - 1;
        text.push_str(&group_text(label, alarms, share));
        text.push('\n');
    }
    text.push_str(SEE_ALL);
    shortened(&text, bytes_max)
}

/// Where the alarms of one rule are, and the first of them as an example.
fn group_text(label: &str, alarms: &[&Alarm], bytes_max: usize) -> String {
    let places: Vec<String> = alarms.iter().map(|alarm| place(alarm)).collect();
    let places = shortened(&places.join(", "), bytes_max / 2);
    let mut lines = vec![format!("{label} ({}): {places}", alarms.len())];
    if let Some(first) = alarms.first().filter(|alarm| alarm.until_ms.is_none()) {
        // A long example must leave room for the advice.
        lines.push(format!("  {}: {}", place(first), shortened(&first.message, bytes_max / 4)));
        lines.push(format!("  {} {}", first.means, first.advice));
    }
    shortened(&lines.join("\n"), bytes_max)
}

#[cfg(test)]
mod tests {
    use api::Severity;

    use super::*;
    use crate::alarms::model::{Address, NewAlarm};
    use crate::users::model::Hidden;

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
            options: Default::default(),
            instances: Default::default(),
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
        for (instance, expect) in [("shop", vec![1]), ("other", vec![])] {
            let limited =
                Recipient { instances: [instance.to_owned()].into(), ..recipient(&[], 0) };
            assert_eq!(numbers(&raised, &limited, at), (expect, vec![]), "{instance}");
        }
    }

    #[test]
    fn a_message_says_what_it_means_and_what_to_do() {
        let state = state(vec![alarm(1, 5_000, None), alarm(2, 6_000, None)], vec![]);
        let news = news(&state, &recipient(&[], 0), UnixMs(10_000));
        assert_eq!(subject(&news), "Pollux warning: node-down node-1 (shop) and 1 more");
        let text = text(&news, 4_000);
        for part in ["it died", "since 1970-01-01T00:00:05", "One copy of the data", "Its agent"] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
    }

    #[test]
    fn a_text_that_is_too_long_names_every_rule() {
        let mut raised: Vec<RaisedAlarm> =
            (1..=200).map(|number| alarm(number, 5_000, None)).collect();
        raised[199].what.rule = "host-silent".to_owned();
        raised[0].what.message = "\u{20ac}".repeat(340);
        let state = state(raised, vec![alarm(201, 5_000, Some(9_000))]);
        let news = news(&state, &recipient(&[], 0), UnixMs(10_000));
        for bytes_max in [500, 2_000, 4_000] {
            let text = text(&news, bytes_max);
            assert!(text.len() <= bytes_max && text.ends_with(SEE_ALL), "{text}");
            for part in ["WARNING node-down (199): node-1", "WARNING host-silent", "OVER node-down"]
            {
                assert!(text.contains(part), "{part} is missing in\n{text}");
            }
        }
        assert!(text(&news, 4_000).contains("One copy of the data"));
    }

    #[test]
    fn the_first_half_of_a_message_hides_nothing_of_the_second() {
        let over = [4, 1, 2].map(|number| alarm(number, 5_000, Some(9_000)));
        let state = state(vec![alarm(3, 5_000, None)], over.into());
        let at = UnixMs(10_000);
        let [first, second] = news(&state, &recipient(&[], 0), at).halves();
        assert_eq!((first.len(), second.len()), (2, 2));
        let heard = first.over.iter().map(|alarm| alarm.number).max().unwrap();
        assert_eq!(news(&state, &recipient(&[], heard), at), second);
    }
}
