//! `pollux alarm` and `pollux notify`

use api::{Severity, WebhookFormat};
use clap::{Args, Subcommand, ValueEnum};

use super::at::{At, Query};
use super::value::{duration, seconds};

/// Longest time that something must be so before an alarm is raised, seconds.
const LASTS_MAX: u64 = 86_400;

#[derive(Debug, Subcommand)]
pub(crate) enum Alarm {
    /// Show what is wrong: since when, what it means, and what to do
    #[command(
        after_help = "Examples:\n  pollux alarm list\n  pollux alarm list --over\n  pollux alarm list --rules\n  \
                            pollux alarm list --json | jq .raised"
    )]
    List {
        #[command(flatten)]
        at: At,
        /// Show when each alarm is raised
        #[arg(long, conflicts_with = "over")]
        rules: bool,
        /// Show the latest alarms that are over
        #[arg(long)]
        over: bool,
        /// Print JSON: what is raised, what is over, rules and silences
        #[arg(long)]
        json: bool,
    },
    /// Change when an alarm is raised
    #[command(after_help = "Examples:\n  pollux alarm set memory-high --threshold 80\n  \
                            pollux alarm set cpu-saturated --for 5m --severity info\n  \
                            pollux alarm set eviction --off\n  pollux alarm set memory-high --default\n\n\
                            What is not given stays as it is. `pollux alarm list --rules` shows all alarms.")]
    Set(SetAlarm),
    /// Send a test alarm to all contacts, and show whether it has arrived
    #[command(after_help = "Examples:\n  pollux alarm test\n  pollux alarm test memory-high\n\n\
                            Exit code: 1 if a message has not arrived.")]
    Test {
        /// Name of the alarm
        #[arg(default_value = "no-master")]
        rule: String,
        #[command(flatten)]
        at: Query,
    },
    /// Send no messages about some alarms for a while. They are still shown
    #[command(
        after_help = "Examples:\n  pollux alarm silence --instance shop --for 2h --why 'load test'\n  \
                            pollux alarm silence --rule host-silent --for 30m\n\n\
                            Without --rule and --instance it applies to all alarms."
    )]
    Silence(SilenceAlarms),
    /// End a silence
    #[command(
        after_help = "Example:\n  pollux alarm unsilence 3\n\n`pollux alarm list` shows the numbers."
    )]
    Unsilence {
        /// Number of the silence
        #[arg(value_name = "ID", value_parser = silence)]
        id: u64,
        #[command(flatten)]
        at: At,
    },
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct SetAlarm {
    /// Name of the alarm
    pub(crate) rule: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Value from which on the alarm is raised, in the unit that `pollux alarm list --rules` shows
    #[arg(long, value_name = "N", value_parser = threshold, group = "change")]
    pub(crate) threshold: Option<f64>,
    /// How long the value must last before the alarm is raised: 0s, 90s, 10m
    #[arg(long = "for", value_name = "TIME", value_parser = duration(0..=LASTS_MAX), group = "change")]
    pub(crate) lasts: Option<u64>,
    /// info, warning or critical
    #[arg(long, value_name = "SEVERITY", group = "change")]
    pub(crate) severity: Option<Severity>,
    /// Raise this alarm again
    #[arg(long, group = "change", conflicts_with = "off")]
    pub(crate) on: bool,
    /// Never raise this alarm
    #[arg(long, group = "change")]
    pub(crate) off: bool,
    /// Change the alarm for this instance only
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// Reset the alarm to its defaults, before other options are applied
    #[arg(long, group = "change")]
    pub(crate) default: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SilenceAlarms {
    #[command(flatten)]
    pub(crate) at: Query,
    /// Only this alarm
    #[arg(long, value_name = "RULE")]
    pub(crate) rule: Option<String>,
    /// Only alarms of this instance
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// How long: 30m, 2h, 7d
    #[arg(long = "for", value_name = "TIME", value_parser = seconds)]
    pub(crate) lasts: u64,
    /// The reason, for other users
    #[arg(long, value_name = "TEXT")]
    pub(crate) why: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Notify {
    /// Send alarms to a webhook or an email address
    #[command(
        after_help = "Examples:\n  pollux notify add webhook https://chat.example.org/hooks/TOKEN\n  \
                            pollux notify add webhook - <url.txt        keeps the URL out of the history of the shell\n  \
                            pollux notify add webhook https://chat.example.org/hooks/OTHER --name developers\n  \
                            pollux notify add webhook 'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT'\n  \
                            pollux notify add webhook 'https://events.pagerduty.com/v2/enqueue?routing_key=KEY'\n  \
                            pollux notify add email ops@example.org --severity warning\n\n\
                            Email needs a server first: `pollux notify mail`."
    )]
    Add {
        /// What the contact is
        kind: ContactKind,
        /// URL or address; `-`: the first line of standard input
        to: String,
        #[command(flatten)]
        at: Query,
        /// Only alarms of at least this severity: info, warning or critical
        #[arg(long, value_name = "SEVERITY", default_value = "info")]
        severity: Severity,
        /// Only alarms of this instance; may be repeated
        #[arg(long, value_name = "NAME")]
        instance: Vec<String>,
        /// Name of the contact in `pollux notify list`
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        name: String,
        /// Body that a webhook gets: json, slack, discord, teams, google-chat, telegram or pagerduty [default: by the host of the URL,
        /// else json]
        #[arg(long, value_name = "FORMAT")]
        format: Option<WebhookFormat>,
        /// Extra header of each request to a webhook, as 'NAME: VALUE'; may be repeated. Safer: the first line of a file, with
        /// --header-file FILE
        #[arg(long, value_name = "HEADER")]
        header: Vec<String>,
    },
    /// List the contacts, and whether the latest message to each has arrived
    #[command(after_help = "Examples:\n  pollux notify list\n  pollux notify list --json")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Remove a contact: it gets no more alarms
    #[command(after_help = "Example:\n  pollux notify remove 2")]
    Remove {
        /// Number of the contact; see `pollux notify list`
        #[arg(value_name = "ID", value_parser = contact)]
        id: u64,
        #[command(flatten)]
        at: At,
    },
    /// Send a test message to a contact
    #[command(
        after_help = "Example:\n  pollux notify test 2\n\nExit code: 1 if the message has not arrived."
    )]
    Test {
        /// Number of the contact; see `pollux notify list`
        #[arg(value_name = "ID", value_parser = contact)]
        id: u64,
        #[command(flatten)]
        at: At,
    },
    /// Show or set the server that sends email
    #[command(after_help = "Examples:\n  pollux notify mail\n  \
                            pollux notify mail --server smtp.example.org:587 --user pollux --password-file /etc/pollux.password \
                            --from pollux@example.org\n  \
                            pollux notify mail --server localhost:25 --security plain --from pollux@example.org\n  \
                            pollux notify mail --off")]
    Mail(Mail),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum ContactKind {
    /// A URL that takes POST requests
    Webhook,
    Email,
}

#[derive(Debug, Args)]
pub(crate) struct Mail {
    #[command(flatten)]
    pub(crate) at: At,
    /// Address of the mail server
    #[arg(long, value_name = "HOST:PORT", requires = "from")]
    pub(crate) server: Option<String>,
    /// starttls or tls; plain only for a server on this machine [default: tls at port 465, else starttls]
    #[arg(long, value_name = "HOW", requires = "server")]
    pub(crate) security: Option<String>,
    /// Name to sign in with
    #[arg(long, value_name = "NAME", requires = "server")]
    pub(crate) user: Option<String>,
    /// Password of the user [default: the one that was given before for this server and user]. Safer: the first line of a file, with
    /// --password-file FILE, or the variable POLLUX_MAIL_PASSWORD
    #[arg(long, value_name = "PASSWORD", requires = "user")]
    pub(crate) password: Option<String>,
    /// Address of the sender
    #[arg(long, value_name = "ADDRESS", requires = "server")]
    pub(crate) from: Option<String>,
    /// Name to greet the server with, in EHLO [default: the name of the host; without a domain, it gets that of the sender]
    #[arg(long, value_name = "NAME", requires = "server")]
    pub(crate) ehlo_name: Option<String>,
    /// Stop sending email
    #[arg(long, conflicts_with = "server")]
    pub(crate) off: bool,
    /// Print the server as JSON, without the password
    #[arg(long)]
    pub(crate) json: bool,
}

fn silence(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "a silence has a number: see `pollux alarm list`".to_owned())
}

fn contact(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "a contact has a number: see `pollux notify list`".to_owned())
}

/// Refuses NaN and infinity: JSON has neither, so the threshold would silently stay as it was.
fn threshold(text: &str) -> Result<f64, String> {
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
    number.ok_or_else(|| "a threshold is a number, such as 80 or 0.5".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::Cli;

    fn is_good(line: &str) -> bool {
        Cli::try_parse_from(std::iter::once("pollux").chain(line.split(' '))).is_ok()
    }

    #[test]
    fn what_is_missing_or_contradicts_itself_is_refused() {
        for line in [
            "alarm set memory-high",
            "alarm set memory-high --on --off",
            "alarm set memory-high --threshold much",
            "alarm set memory-high --threshold nan",
            "alarm set memory-high --for 2d",
            "alarm set memory-high --severity fatal",
            "alarm silence",
            "alarm unsilence all",
            "notify add pager 123",
            "notify add webhook",
            "notify add webhook https://chat.example.org/T0KEN --format fax",
            "notify mail --server localhost:25",
            "notify mail --server localhost:25 --from a@example.org --off",
        ] {
            assert!(!is_good(line), "{line}");
        }
        for line in [
            "alarm test",
            "alarm set memory-high --default --threshold 80",
            "alarm set memory-high --for 0s",
            "notify add webhook -",
            "notify add webhook https://chat.example.org/T0KEN --name developers",
            "notify add webhook https://chat.example.org/T0KEN --format Discord --header a:b",
            "notify mail",
        ] {
            assert!(is_good(line), "{line}");
        }
    }
}
