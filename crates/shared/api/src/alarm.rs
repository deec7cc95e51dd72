//! Alarms: what is wrong, since when, what it means, what to do, and who is told.

use std::collections::{BTreeMap, BTreeSet};

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Somebody should look within days.
    #[default]
    Info,
    /// Clients are served, and may soon not be.
    Warning,
    /// Clients are not served, or data is in danger.
    Critical,
}

impl Severity {
    pub const ALL: [Severity; 3] = [Severity::Info, Severity::Warning, Severity::Critical];

    /// As people read and write it, and as it is in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

impl std::fmt::Display for Severity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Severity {
    /// Says which names there are.
    type Err = String;

    fn from_str(text: &str) -> Result<Severity, String> {
        let named = Severity::ALL.into_iter().find(|severity| severity.name() == text);
        named.ok_or_else(|| {
            let [info, warning, critical] = Severity::ALL;
            format!("{info}, {warning} or {critical}")
        })
    }
}

/// An alarm that is raised, or was.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Alarm {
    /// Unique; also the number of the event that tells of it.
    pub number: u64,
    /// Which rule: `no-master`.
    pub rule: String,
    pub severity: Severity,
    #[serde(default)]
    pub instance: Option<String>,
    /// What it is about: `node-3`, `shard-1`, `host/a`, or the name of the instance.
    pub subject: String,
    /// What happened, with the cause where it is known.
    pub message: String,
    /// What it means for clients and data.
    pub means: String,
    /// What to do about it.
    pub advice: String,
    pub since_ms: UnixMs,
    /// `None`: it still holds.
    #[serde(default)]
    pub until_ms: Option<UnixMs>,
    /// Nobody is told, by this silence.
    #[serde(default)]
    pub silenced: Option<u64>,
}

/// `GET /v1/alarms`
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Alarms {
    /// Those that hold, the worst first.
    pub raised: Vec<Alarm>,
    /// The newest that are over, at most 256.
    pub over: Vec<Alarm>,
    pub rules: Vec<AlarmRule>,
    pub silences: Vec<Silence>,
    /// The rules that individual instances override, with the values that apply to each instance.
    #[serde(default)]
    pub instance_rules: Vec<AlarmRule>,
}

/// When an alarm is raised.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AlarmRule {
    pub name: String,
    pub severity: Severity,
    /// What raises it: `memory above 90 % of the limit for 60 s`.
    pub about: String,
    pub on: bool,
    /// The value that the rule compares with, if it has one, and its unit.
    #[serde(default)]
    pub threshold: Option<f64>,
    #[serde(default)]
    pub unit: String,
    /// How long it must be so before the alarm is raised.
    pub seconds: u64,
    /// Whether an instance can have its own version of this rule. Rules about hosts and config servers cannot.
    #[serde(default)]
    pub per_instance: bool,
    /// The instance that these values apply to. Empty: the whole cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub instance: String,
}

/// Body of `PATCH /v1/alarms/{rule}`: what is not named stays. `"default": true` takes all changes back.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeAlarm {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threshold: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    #[serde(default, rename = "default", skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
    /// Changes the rule for this instance only. Empty: for the whole cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub instance: String,
}

/// The body that a webhook gets.
// Raft names these by their number: new ones come last.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// Pollux's own: the alarms as fields, and a `text` for people.
    Json,
    Slack,
    Discord,
    Teams,
    #[serde(rename = "google-chat")]
    GoogleChat,
    Telegram,
    PagerDuty,
}

impl WebhookFormat {
    pub const ALL: [WebhookFormat; 7] = [
        WebhookFormat::Json,
        WebhookFormat::Slack,
        WebhookFormat::Discord,
        WebhookFormat::Teams,
        WebhookFormat::GoogleChat,
        WebhookFormat::Telegram,
        WebhookFormat::PagerDuty,
    ];

    /// The name on the command line and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            WebhookFormat::Json => "json",
            WebhookFormat::Slack => "slack",
            WebhookFormat::Discord => "discord",
            WebhookFormat::Teams => "teams",
            WebhookFormat::GoogleChat => "google-chat",
            WebhookFormat::Telegram => "telegram",
            WebhookFormat::PagerDuty => "pagerduty",
        }
    }
}

impl std::fmt::Display for WebhookFormat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for WebhookFormat {
    /// Lists the names.
    type Err = String;

    fn from_str(text: &str) -> Result<WebhookFormat, String> {
        let mut all = WebhookFormat::ALL.into_iter();
        let named = all.find(|format| format.name().eq_ignore_ascii_case(text.trim()));
        named.ok_or_else(|| WebhookFormat::ALL.map(WebhookFormat::name).join(", "))
    }
}

/// `GET /v1/contacts`: who is told of alarms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Contact {
    pub id: u64,
    /// `webhook` or `email`.
    pub kind: String,
    /// URL without password and query, or the address.
    pub to: String,
    /// What it was called when it was added. Of a webhook without a name: the last 4 digits of the SHA-256 of its URL.
    #[serde(default)]
    pub name: String,
    /// Alarms below it are not told.
    pub severity: Severity,
    /// Why the newest message did not arrive, if it did not.
    #[serde(default)]
    pub trouble: Option<String>,
    /// The body that a webhook gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// Names of the extra headers of a webhook. Their values are never shown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    /// The contact receives only the alarms of these instances. Empty: all alarms.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub instances: BTreeSet<String>,
}

/// Body of `POST /v1/contacts`: `webhook` or `email`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddContact {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    #[serde(default)]
    pub severity: Severity,
    /// Tells it from others; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The body that the webhook gets. By default the host of the URL decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// Extra headers of each request to the webhook, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Sends only the alarms of these instances. Empty: all alarms.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub instances: BTreeSet<String>,
}

/// Without the webhook and its headers: they may hold a token.
impl std::fmt::Debug for AddContact {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AddContact").field("email", &self.email).finish_non_exhaustive()
    }
}

/// `GET`, `PUT /v1/mail`: the server that sends email. The password is never shown.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailServer {
    /// `host:port`
    pub server: String,
    /// `starttls`, `tls` or `plain`.
    #[serde(default)]
    pub security: String,
    #[serde(default)]
    pub user: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub password: String,
    /// Address of the sender.
    pub from: String,
    /// The name that Pollux gives in EHLO. Empty: the name of the host.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ehlo_name: String,
}

impl std::fmt::Debug for MailServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MailServer").field("server", &self.server).finish_non_exhaustive()
    }
}

/// Body of `POST /v1/silences`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSilence {
    /// Empty: all rules.
    #[serde(default)]
    pub rule: String,
    /// Empty: all instances, and what belongs to none.
    #[serde(default)]
    pub instance: String,
    pub until_ms: UnixMs,
    #[serde(default)]
    pub why: String,
}

/// `GET /v1/silences`: nobody is told of these alarms for a while.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Silence {
    #[serde(default)]
    pub id: u64,
    /// Empty: all rules.
    #[serde(default)]
    pub rule: String,
    /// Empty: all instances, and what belongs to none.
    #[serde(default)]
    pub instance: String,
    pub until_ms: UnixMs,
    #[serde(default)]
    pub why: String,
    #[serde(default)]
    pub by: String,
}
