//! Alarms: what is raised, and since when; who is told; and what people want otherwise than it is preset.
//!
//! ```text
//!   Note { raised } --> raised --Note { over }--> over (the newest 256)
//!                          '---------- what a recipient has not heard of yet --> Tell
//! ```
//!
//! Invariants
//! - The number of an alarm is that of the event that tells of it.
//! - Of a rule, a subject and an occasion there is one raised alarm at most.
//! - Addresses of webhooks and passwords are never shown: see [`Hidden`](crate::users::model::Hidden).

use std::collections::BTreeSet;

use api::{EventKind, Severity, Silence};
use base::UnixMs;
use base::text::lasted;

use crate::alarms::model::{
    Address, AlarmChange, AlarmState, NewAlarm, OVER_COUNT_MAX, RAISED_COUNT_MAX,
    RECIPIENTS_COUNT_MAX, RaisedAlarm, Recipient, RuleChange, SILENCES_COUNT_MAX, WebhookOptions,
    shortened,
};
use crate::state::{Rejected, State};

impl AlarmState {
    /// By which silence nobody is told of an alarm.
    pub fn silence_of(&self, alarm: &NewAlarm, at: UnixMs) -> Option<u64> {
        let is_meant = |silence: &&Silence| {
            silence.until_ms > at
                && (silence.rule.is_empty() || silence.rule == alarm.rule)
                && (silence.instance.is_empty()
                    || alarm.instance.as_ref() == Some(&silence.instance))
        };
        self.silences.values().find(is_meant).map(|silence| silence.id)
    }

    fn next_number(&mut self) -> u64 {
        self.made += 1;
        self.made
    }

    /// Whether a recipient may still want to hear more of it.
    fn is_known(&self, number: u64) -> bool {
        self.raised.contains_key(&number) || self.over.iter().any(|alarm| alarm.number == number)
    }

    fn end(&mut self, at: UnixMs, number: u64) -> Option<RaisedAlarm> {
        let alarm = self.raised.remove(&number)?;
        let silenced = self.silence_of(&alarm.what, at);
        let ended = RaisedAlarm { until: Some(at), silenced, ..alarm };
        self.over.push_back(ended.clone());
        if self.over.len() > OVER_COUNT_MAX
            && let Some(oldest) = self.over.pop_front()
        {
            for recipient in self.recipients.values_mut() {
                recipient.told.remove(&oldest.number);
            }
        }
        Some(ended)
    }
}

impl State {
    pub(crate) fn change_alarms(
        &mut self,
        at: UnixMs,
        change: &AlarmChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            AlarmChange::Note { raised, over, renewed } => {
                Ok(self.note_alarms(at, raised, over, renewed))
            }
            AlarmChange::Tell { .. } | AlarmChange::NoteTrouble { .. } => self.alarms.tell(change),
            _ => self.alarms.arrange(at, change),
        }
    }

    /// Returns the newest event.
    fn note_alarms(
        &mut self,
        at: UnixMs,
        raised: &[NewAlarm],
        over: &[u64],
        renewed: &[(u64, String)],
    ) -> Option<u64> {
        let mut event = None;
        for number in over {
            let Some(ended) = self.alarms.end(at, *number) else { continue };
            if !ended.what.is_moment {
                let time = lasted(at.0.saturating_sub(ended.since.0) / 1000);
                let NewAlarm { rule, subject, message, .. } = &ended.what;
                let text =
                    format!("alarm {rule} of {subject} is over after {time}; it was: {message}");
                event = Some(self.leave_alarm_event(at, EventKind::AlarmOver, &ended.what, text));
            }
        }
        for (number, message) in renewed {
            if let Some(alarm) = self.alarms.raised.get_mut(number) {
                alarm.what.message = shortened(message);
            }
        }
        for new in raised {
            let is_known = self.alarms.raised.values().any(|alarm| alarm.what.is_same(new));
            if is_known || self.alarms.raised.len() >= RAISED_COUNT_MAX {
                continue;
            }
            let what = NewAlarm { message: shortened(&new.message), ..new.clone() };
            let NewAlarm { rule, subject, message, .. } = &what;
            let text = format!("alarm {rule} of {subject}: {message}");
            let number = self.leave_alarm_event(at, EventKind::AlarmRaised, &what, text);
            let alarm = RaisedAlarm { number, what, since: at, until: None, silenced: None };
            self.alarms.raised.insert(number, alarm);
            event = Some(number);
        }
        event
    }

    fn leave_alarm_event(
        &mut self,
        at: UnixMs,
        kind: EventKind,
        alarm: &NewAlarm,
        message: String,
    ) -> u64 {
        match &alarm.instance {
            Some(instance) => self.leave_instance_event(at, kind, instance, message),
            None => self.leave_event(at, kind, None, message),
        }
    }
}

impl AlarmState {
    /// What people want.
    fn arrange(&mut self, at: UnixMs, change: &AlarmChange) -> Result<Option<u64>, Rejected> {
        match change {
            AlarmChange::SetRule { rule, change } if *change == RuleChange::default() => {
                self.rules.remove(rule);
            }
            AlarmChange::SetRule { rule, change } => {
                self.rules.insert(rule.clone(), *change);
            }
            AlarmChange::AddRecipient { address, shown, severity } => {
                self.add_recipient(String::new(), (address, shown, *severity))?;
            }
            AlarmChange::AddNamed { name, address, shown, severity } => {
                self.add_recipient(name.clone(), (address, shown, *severity))?;
            }
            AlarmChange::RemoveRecipient { id } => {
                let known = self.recipients.remove(id);
                known.ok_or_else(|| Rejected::NotFound(format!("contact {id}")))?;
            }
            AlarmChange::SetMail { mail } => {
                self.mail.clone_from(mail);
                self.ehlo_name.clear();
            }
            AlarmChange::Silence { silence } => {
                let living = self.silences.values().filter(|silence| silence.until_ms > at);
                if living.count() >= SILENCES_COUNT_MAX {
                    let text = format!("at most {SILENCES_COUNT_MAX} silences");
                    return Err(Rejected::Conflict(text));
                }
                let id = self.next_number();
                self.silences.insert(id, Silence { id, ..silence.clone() });
            }
            AlarmChange::Unsilence { id } => {
                let known = self.silences.remove(id);
                known.ok_or_else(|| Rejected::NotFound(format!("silence {id}")))?;
            }
            other => unreachable!("{other:?} is no wish"),
        }
        self.silences.retain(|_, silence| silence.until_ms > at);
        Ok(None)
    }

    pub(crate) fn add_recipient(
        &mut self,
        name: String,
        (address, shown, severity): (&Address, &str, Severity),
    ) -> Result<&mut Recipient, Rejected> {
        if self.recipients.len() >= RECIPIENTS_COUNT_MAX {
            let text = format!("at most {RECIPIENTS_COUNT_MAX} contacts");
            return Err(Rejected::Conflict(text));
        }
        let mut known = self.recipients.values();
        if known.any(|known| known.address == *address) {
            return Err(Rejected::Conflict(format!("{shown} is told already")));
        }
        let mut known = self.recipients.values();
        if !name.is_empty() && known.any(|known| known.name == name) {
            return Err(Rejected::Conflict(format!("another contact is called {name}")));
        }
        let older = self.raised.values().chain(&self.over).map(|alarm| alarm.number);
        let recipient = Recipient {
            address: address.clone(),
            shown: shown.to_owned(),
            severity,
            told: BTreeSet::new(),
            heard: older.max().unwrap_or(0),
            trouble: None,
            name,
            options: WebhookOptions::default(),
            instances: BTreeSet::new(),
        };
        let id = self.next_number();
        Ok(self.recipients.entry(id).or_insert(recipient))
    }

    /// What became of a message.
    fn tell(&mut self, change: &AlarmChange) -> Result<Option<u64>, Rejected> {
        let (AlarmChange::Tell { id, .. } | AlarmChange::NoteTrouble { id, .. }) = change else {
            unreachable!("{change:?} is about no message")
        };
        let gone = || Rejected::NotFound(format!("contact {id}"));
        if let AlarmChange::Tell { raised, over, .. } = change {
            let known: Vec<u64> =
                raised.iter().copied().filter(|number| self.is_known(*number)).collect();
            let recipient = self.recipients.get_mut(id).ok_or_else(gone)?;
            recipient.told.extend(known);
            recipient.told.retain(|number| !over.contains(number));
            recipient.heard = raised.iter().chain(over).copied().fold(recipient.heard, u64::max);
            recipient.trouble = None;
        }
        if let AlarmChange::NoteTrouble { why, .. } = change {
            self.recipients.get_mut(id).ok_or_else(gone)?.trouble = Some(shortened(why));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{AdministrationChange, Command, Proposal};
    use crate::users::model::Hidden;

    fn apply(state: &mut State, at: u64, change: AlarmChange) -> Result<Option<u64>, Rejected> {
        let command = Command::ChangeAdministration(AdministrationChange::Alarms(change));
        state.apply(&Proposal { at: UnixMs(at), command }).map(|applied| applied.event)
    }

    fn alarm(subject: &str, message: &str) -> NewAlarm {
        NewAlarm {
            rule: "node-down".to_owned(),
            severity: Severity::Warning,
            instance: Some("shop".to_owned()),
            subject: subject.to_owned(),
            occasion: 0,
            is_moment: false,
            message: message.to_owned(),
        }
    }

    fn note(raised: Vec<NewAlarm>, over: Vec<u64>) -> AlarmChange {
        AlarmChange::Note { raised, over, renewed: Vec::new() }
    }

    #[test]
    fn an_alarm_is_raised_once_and_ends_with_an_event() {
        let mut state = State::default();
        let number = apply(&mut state, 1_000, note(vec![alarm("node-1", "it died")], vec![]));
        let number = number.unwrap().expect("an event");
        assert_eq!(state.event(number).unwrap().message, "alarm node-down of node-1: it died");
        assert_eq!(state.event(number).unwrap().instance.as_deref(), Some("shop"));
        // Another leader may have seen the same.
        assert_eq!(apply(&mut state, 2_000, note(vec![alarm("node-1", "dead")], vec![])), Ok(None));
        assert_eq!(state.alarms.raised.len(), 1);
        let end = apply(&mut state, 9_000, note(vec![], vec![number])).unwrap().expect("an event");
        assert!(state.event(end).unwrap().message.contains("is over after 8 s"));
        assert!(state.alarms.raised.is_empty());
        assert_eq!(state.alarms.over[0].until, Some(UnixMs(9_000)));
    }

    #[test]
    fn what_is_over_is_known_for_a_while_only() {
        let mut state = State::default();
        for at in 0..OVER_COUNT_MAX as u64 + 5 {
            let raised = apply(&mut state, at, note(vec![alarm("node-1", "")], vec![]));
            let number = raised.unwrap().expect("an event");
            apply(&mut state, at, note(vec![], vec![number])).unwrap();
        }
        assert_eq!(state.alarms.over.len(), OVER_COUNT_MAX);
        let many = (0..RAISED_COUNT_MAX + 5).map(|id| alarm(&format!("node-{id}"), "")).collect();
        apply(&mut state, 1, note(many, vec![])).unwrap();
        assert_eq!(state.alarms.raised.len(), RAISED_COUNT_MAX);
    }

    #[test]
    fn a_silence_counts_for_what_it_names_until_it_ends() {
        let mut state = State::default();
        let silence = Silence {
            id: 0,
            rule: String::new(),
            instance: "shop".to_owned(),
            until_ms: UnixMs(5_000),
            why: String::new(),
            by: String::new(),
        };
        apply(&mut state, 1_000, AlarmChange::Silence { silence }).unwrap();
        let mut other = alarm("node-9", "");
        other.instance = None;
        assert_eq!(state.alarms.silence_of(&alarm("node-1", ""), UnixMs(4_999)), Some(1));
        assert_eq!(state.alarms.silence_of(&alarm("node-1", ""), UnixMs(5_000)), None);
        assert_eq!(state.alarms.silence_of(&other, UnixMs(1_000)), None);
        assert!(apply(&mut state, 1_000, AlarmChange::Unsilence { id: 7 }).is_err());
        // It is forgotten when somebody changes anything after its end.
        apply(&mut state, 5_000, AlarmChange::SetMail { mail: None }).unwrap();
        assert!(state.alarms.silences.is_empty());
    }

    #[test]
    fn no_two_contacts_have_one_name() {
        let mut state = State::default();
        let mut add = |name: &str, address: &str| {
            let (name, shown) = (name.to_owned(), address.to_owned());
            let (address, severity) = (Address::Email(shown.clone()), Severity::Info);
            apply(&mut state, 1, AlarmChange::AddNamed { name, address, shown, severity })
        };
        assert!(add("ops", "a@example.org").is_ok());
        assert!(add("ops", "b@example.org").is_err());
        assert!(add("", "c@example.org").is_ok() && add("", "d@example.org").is_ok());
    }

    #[test]
    fn secrets_are_in_no_log() {
        let address = Address::Webhook(Hidden("https://chat.example/T0KEN".to_owned()));
        let shown = "https://chat.example/...".to_owned();
        let change = AlarmChange::AddRecipient { address, shown, severity: Severity::Info };
        let command = Command::ChangeAdministration(AdministrationChange::Alarms(change.clone()));
        let proposal = Proposal { at: UnixMs(1), command };
        assert!(!proposal.to_string().contains("T0KEN"), "{proposal}");
        let mut state = State::default();
        apply(&mut state, 1, change.clone()).unwrap();
        assert!(!format!("{state:?}").contains("T0KEN"));
        assert!(apply(&mut state, 1, change).is_err(), "nobody is told twice");
    }

    #[test]
    fn a_recipient_hears_neither_of_what_ended_before_it_came_nor_of_anything_twice() {
        let mut state = State::default();
        let come_and_go = |state: &mut State, subject: &str| {
            let note = |raised, over| AlarmChange::Note { raised, over, renewed: vec![] };
            let number = apply(state, 1, note(vec![alarm(subject, "it died")], vec![]));
            let number = number.expect("noted").expect("an event");
            apply(state, 1, note(vec![], vec![number])).expect("noted");
            number
        };
        come_and_go(&mut state, "node-1");
        let (address, shown) = (Address::Webhook(Hidden::default()), String::new());
        let add = AlarmChange::AddRecipient { address, shown, severity: Severity::Info };
        apply(&mut state, 1, add).expect("added");
        let second = come_and_go(&mut state, "node-2");
        let missed = |state: &State| -> Vec<u64> {
            let recipient = state.alarms.recipients.values().next().expect("added above");
            let news = crate::alarms::news(&state.alarms, recipient, UnixMs(1));
            news.over.iter().map(|alarm| alarm.number).collect()
        };
        assert_eq!(missed(&state), [second]);
        let id = *state.alarms.recipients.keys().next().expect("added above");
        let told = AlarmChange::Tell { id, raised: vec![], over: vec![second] };
        apply(&mut state, 1, told).expect("told");
        assert!(missed(&state).is_empty());
    }
}
