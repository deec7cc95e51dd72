//! Alarms, contacts and silences as they are stored, and their commands.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::{Severity, Silence, WebhookFormat};
use base::UnixMs;
use serde::{Deserialize, Serialize};

use crate::users::model::Hidden;

/// The most alarms that can be raised at the same time. The most severe alarms have priority.
pub const RAISED_COUNT_MAX: usize = 256;

/// The most ended alarms that are kept.
pub const OVER_COUNT_MAX: usize = 256;

/// The most webhooks and email addresses, counted together.
pub const RECIPIENTS_COUNT_MAX: usize = 32;

/// The most silences that can exist at the same time.
pub const SILENCES_COUNT_MAX: usize = 128;

/// Longest message of an alarm, bytes.
const MESSAGE_BYTES_MAX: usize = 1024;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmState {
    /// Rules that users have changed, by name.
    pub rules: BTreeMap<String, RuleChange>,
    /// The changes that single instances make on top of `rules`: by rule, then by instance.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub instance_rules: BTreeMap<String, BTreeMap<String, RuleChange>>,
    /// The contacts that receive alarms, by number.
    pub recipients: BTreeMap<u64, Recipient>,
    pub mail: Option<Mail>,
    /// The name for EHLO; empty: the host's name. It is not in [`Mail`], whose form in the Raft log is fixed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ehlo_name: String,
    pub silences: BTreeMap<u64, Silence>,
    /// How many ids were assigned to recipients and silences so far.
    pub made: u64,
    /// By number.
    pub raised: BTreeMap<u64, RaisedAlarm>,
    /// Newest last.
    pub over: VecDeque<RaisedAlarm>,
}

/// The differences from a rule's preset. `threshold` is in thousandths.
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

/// A contact that receives alarms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Recipient {
    pub address: Address,
    /// The address as users see it.
    pub shown: String,
    /// Alarms below this severity are not sent.
    pub severity: Severity,
    /// The alarms whose start was sent to this recipient, and whose end was not sent yet.
    #[serde(default)]
    pub told: BTreeSet<u64>,
    /// Ended alarms up to this number need no message: the recipient has received them, or was added later.
    #[serde(default)]
    pub heard: u64,
    /// Why the newest message did not arrive.
    #[serde(default)]
    pub trouble: Option<String>,
    /// A label that users give to the contact; may be empty.
    #[serde(default)]
    pub name: String,
    #[serde(default, skip_serializing_if = "WebhookOptions::is_empty")]
    pub options: WebhookOptions,
    /// Only alarms of these instances are sent. Empty: all alarms.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub instances: BTreeSet<String>,
}

impl Recipient {
    /// Whether the alarm passes the recipient's filters for severity and instances.
    pub fn wants(&self, alarm: &NewAlarm) -> bool {
        let is_own = alarm.instance.as_ref().is_some_and(|name| self.instances.contains(name));
        alarm.severity >= self.severity && (self.instances.is_empty() || is_own)
    }
}

/// The server that sends email.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mail {
    /// `host:port`
    pub server: String,
    pub security: MailSecurity,
    /// Empty: the server needs no sign-in.
    pub user: String,
    pub password: Hidden,
    /// Address of the sender.
    pub from: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MailSecurity {
    /// The connection begins unencrypted, and switches to TLS before any mail is sent.
    StartTls,
    Tls,
    /// Allowed for a server on the same machine only.
    Plain,
}

/// A raised or ended alarm. Its rule holds the explanation and the advice.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RaisedAlarm {
    pub number: u64,
    pub what: NewAlarm,
    pub since: UnixMs,
    pub until: Option<UnixMs>,
    /// For an alarm that is over: the silence that suppressed its messages.
    pub silenced: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewAlarm {
    pub rule: String,
    pub severity: Severity,
    pub instance: Option<String>,
    pub subject: String,
    /// Distinguishes several alarms about one subject, for example by the number of an event.
    pub occasion: u64,
    /// The alarm reports a past event, so no message is sent when the alarm ends.
    pub is_moment: bool,
    pub message: String,
}

impl NewAlarm {
    pub fn is_same(&self, other: &NewAlarm) -> bool {
        (&self.rule, &self.subject, self.occasion) == (&other.rule, &other.subject, other.occasion)
    }
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AlarmChange {
    /// An empty change resets the rule to its preset.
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
    /// The silence gets its number when the command is applied.
    Silence {
        silence: Silence,
    },
    Unsilence {
        id: u64,
    },
    /// The changes that the leader has found since its last evaluation.
    Note {
        raised: Vec<NewAlarm>,
        over: Vec<u64>,
        /// New messages for raised alarms, by number.
        renewed: Vec<(u64, String)>,
    },
    /// The recipient has received these alarms. No ended alarm with a smaller number is left to send.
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
    /// Like `AddRecipient`, with a unique name.
    AddNamed {
        name: String,
        address: Address,
        shown: String,
        severity: Severity,
    },
}

/// Cuts a message to the length that the state keeps.
pub(crate) fn shortened(text: &str) -> String {
    base::text::shortened(text, MESSAGE_BYTES_MAX)
}

/// How requests to a webhook are made.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WebhookOptions {
    /// `None`: the host of the URL decides.
    pub format: Option<WebhookFormat>,
    /// By name. The values often hold a token.
    pub headers: BTreeMap<String, Hidden>,
}

impl WebhookOptions {
    pub fn is_empty(&self) -> bool {
        *self == WebhookOptions::default()
    }
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ContactChange {
    AddWebhook {
        /// May be empty.
        name: String,
        url: Hidden,
        shown: String,
        severity: Severity,
        options: WebhookOptions,
    },
    /// Sets the mail server, and the name for EHLO.
    SetMail { mail: Mail, ehlo_name: String },
}

/// A change of the alarm rules or contacts of single instances. Raft identifies a variant by its position: add new ones last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum InstanceAlarmChange {
    /// With an empty `change`, the instance follows the cluster's rule again.
    SetRule { instance: String, rule: String, change: RuleChange },
    /// Adds a contact that receives only the alarms of these instances.
    AddContact {
        instances: BTreeSet<String>,
        /// May be empty.
        name: String,
        address: Address,
        shown: String,
        severity: Severity,
        options: WebhookOptions,
    },
}
