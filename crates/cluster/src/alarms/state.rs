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
//! - Addresses of webhooks and passwords are never shown: see [`Hidden`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::{EventKind, Severity, Silence};
use base::UnixMs;
use base::text::lasted;
use serde::{Deserialize, Serialize};

use crate::state::{Hidden, WebhookOptions};
use crate::state::{Rejected, State};

/// Alarms that can be raised at the same time. The worst come first.
pub const RAISED_COUNT_MAX: usize = 256;
/// Alarms that are over and still known.
pub const OVER_COUNT_MAX: usize = 256;
/// Webhooks and addresses together.
pub const RECIPIENTS_COUNT_MAX: usize = 32;
/// Silences at the same time.
pub const SILENCES_COUNT_MAX: usize = 128;
/// Longest message of an alarm, bytes.
const MESSAGE_BYTES_MAX: usize = 1024;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmState {
    /// Rules that people have changed, by name.
    pub rules: BTreeMap<String, RuleChange>,
    /// Who is told, by number.
    pub recipients: BTreeMap<u64, Recipient>,
    pub mail: Option<Mail>,
    /// The name for EHLO; empty: that of the host. It is not in [`Mail`], whose form in the Raft log is fixed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ehlo_name: String,
    pub silences: BTreeMap<u64, Silence>,
    /// Numbers of recipients and silences handed out so far.
    pub made: u64,
    /// By number.
    pub raised: BTreeMap<u64, RaisedAlarm>,
    /// Newest last.
    pub over: VecDeque<RaisedAlarm>,
}

/// What is otherwise than preset. Numbers are whole: `threshold` is in thousandths.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RuleChange {
    pub on: Option<bool>,
    pub threshold: Option<u64>,
    pub seconds: Option<u64>,
    pub severity: Option<Severity>,
}

/// Where a recipient is reached.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Address {
    /// A URL, which may hold a password or a token.
    Webhook(Hidden),
    Email(String),
}

/// Somebody who is told of alarms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recipient {
    pub address: Address,
    /// The address as people see it.
    pub shown: String,
    /// Alarms below it are not told.
    pub severity: Severity,
    /// Alarms that it knows as raised, and not yet as over.
    #[serde(default)]
    pub told: BTreeSet<u64>,
    /// Ended alarms up to this number are no news: the recipient was told of them, or was added later.
    #[serde(default)]
    pub heard: u64,
    /// Why the newest message did not arrive.
    #[serde(default)]
    pub trouble: Option<String>,
    /// What people call it; may be empty.
    #[serde(default)]
    pub name: String,
    #[serde(default, skip_serializing_if = "WebhookOptions::is_empty")]
    pub options: WebhookOptions,
}

/// The server that sends email.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mail {
    /// `host:port`
    pub server: String,
    pub security: MailSecurity,
    /// Empty: it wants no name.
    pub user: String,
    pub password: Hidden,
    /// Address of the sender.
    pub from: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MailSecurity {
    /// The connection begins plain, and nothing is said before it is encrypted.
    StartTls,
    Tls,
    /// To this machine only.
    Plain,
}

/// An alarm that is raised, or was. What it means and what to do is said by its rule.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RaisedAlarm {
    pub number: u64,
    pub what: NewAlarm,
    pub since: UnixMs,
    pub until: Option<UnixMs>,
    /// Of one that is over: the silence by which nobody was told.
    pub silenced: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewAlarm {
    pub rule: String,
    pub severity: Severity,
    pub instance: Option<String>,
    pub subject: String,
    /// Tells two alarms of one subject apart, if it can have several: the number of an event, say.
    pub occasion: u64,
    /// It tells of something that has happened. Nobody wants to hear that this is over.
    pub is_moment: bool,
    pub message: String,
}

impl NewAlarm {
    pub fn is_same(&self, other: &NewAlarm) -> bool {
        (&self.rule, &self.subject, self.occasion) == (&other.rule, &other.subject, other.occasion)
    }
}

/// Raft names these by their number: later versions add theirs to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AlarmChange {
    /// Nothing in it: the rule is as it was preset.
    SetRule {
        rule: String,
        change: RuleChange,
    },
    AddRecipient {
        address: Address,
        shown: String,
        severity: Severity,
    },
    RemoveRecipient {
        id: u64,
    },
    /// `None`: no email is sent.
    SetMail {
        mail: Option<Mail>,
    },
    /// Its number is given when this is applied.
    Silence {
        silence: Silence,
    },
    Unsilence {
        id: u64,
    },
    /// What the leader has seen since its last look.
    Note {
        raised: Vec<NewAlarm>,
        over: Vec<u64>,
        /// More is known of these now.
        renewed: Vec<(u64, String)>,
    },
    /// A recipient has heard of these. No ended alarm with a smaller number is left to tell.
    Tell {
        id: u64,
        raised: Vec<u64>,
        over: Vec<u64>,
    },
    /// A message did not arrive.
    NoteTrouble {
        id: u64,
        why: String,
    },
    /// As `AddRecipient`, with a name that no other one has.
    AddNamed {
        name: String,
        address: Address,
        shown: String,
        severity: Severity,
    },
}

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

/// As the state keeps it.
pub(crate) fn shortened(text: &str) -> String {
    base::text::shortened(text, MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Command, OperationChange, Proposal};

    fn apply(state: &mut State, at: u64, change: AlarmChange) -> Result<Option<u64>, Rejected> {
        let command = Command::ChangeOperation(OperationChange::Alarms(change));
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
        let command = Command::ChangeOperation(OperationChange::Alarms(change.clone()));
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
