//! `pollux feed` and `pollux changes`

use clap::{Args, Subcommand};

use super::at::{At, Query};
use crate::moment::Moment;

#[derive(Debug, Subcommand)]
pub(crate) enum Feed {
    /// Create a change feed, which clients read as the stream pollux:feed:NAME
    #[command(after_help = "Examples:\n  pollux feed create all\n  \
                            pollux feed create orders --keys 'order:*' --keys 'cart:*' --instance shop\n  \
                            pollux feed create users --keys 'user:*' --snapshot\n  \
                            pollux feed create recent --from '2h ago'")]
    Create(Create),
    /// List the feeds of an instance, with the lag of their groups
    #[command(
        after_help = "Examples:\n  pollux feed list\n  pollux feed list --instance shop --json"
    )]
    List {
        #[command(flatten)]
        of: Of,
        #[command(flatten)]
        at: Query,
    },
    /// Delete a feed. Its readers get no more entries
    #[command(after_help = "Example:\n  pollux feed delete orders --instance shop --yes")]
    Delete {
        /// Name of the feed
        name: String,
        #[command(flatten)]
        of: Of,
        /// Do not ask
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        at: At,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Of {
    /// Name of the instance
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) instance: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the feed
    pub(crate) name: String,
    /// Only keys that match this pattern; may be given several times [default: all keys]
    #[arg(long, value_name = "PATTERN")]
    pub(crate) keys: Vec<String>,
    /// Begin at this time in the past: '2026-12-21 10:00:05', '2h ago' [default: now]
    #[arg(long, value_name = "TIME")]
    pub(crate) from: Option<Moment>,
    /// Give each reader that begins at the ID 0 the keys of that moment first, and then the changes
    #[arg(long, conflicts_with = "from")]
    pub(crate) snapshot: bool,
    #[command(flatten)]
    pub(crate) of: Of,
    #[command(flatten)]
    pub(crate) at: Query,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  pollux changes orders --instance shop\n  \
                        pollux changes orders --follow --from now\n  \
                        pollux changes orders --follow --group search --consumer worker-1\n\n\
                        Bytes that are not UTF-8 are printed as {\"base64\": \"...\"}. Fields and members with such names \
                        are in `fields_base64` and `members_base64`, under their names in base 64.\n\
                        With --group, an entry is acknowledged after its line is written, so a line may come again after a crash.")]
pub(crate) struct Changes {
    /// Name of the feed
    pub(crate) name: String,
    /// Go on printing new entries, until Ctrl-C
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Begin after this ID, or at this time: now, '10m ago'. A group that exists keeps its position
    /// [default: the beginning of the feed]
    #[arg(long, value_name = "ID|TIME", value_parser = start)]
    pub(crate) from: Option<Start>,
    /// Read as a member of this consumer group, which stores the position. A missing group is created
    #[arg(long, value_name = "NAME")]
    pub(crate) group: Option<String>,
    /// Name within the group. Readers that run at the same time need different names
    #[arg(long, value_name = "NAME", default_value = "pollux", requires = "group")]
    pub(crate) consumer: String,
    #[command(flatten)]
    pub(crate) of: Of,
    #[command(flatten)]
    pub(crate) at: At,
}

/// Where a reader begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Start {
    After(String),
    /// The present, by the clock of the instance.
    Now,
}

fn start(text: &str) -> Result<Start, String> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = text.split_once('-').is_some_and(|(ms, rest)| is_number(ms) && is_number(rest));
    match text {
        "now" | "$" => Ok(Start::Now),
        _ if is_id || text == "0" => Ok(Start::After(text.to_owned())),
        _ => match text.parse() {
            Ok(Moment(time)) => Ok(Start::After(format!("{}-0", time.0))),
            Err(why) => Err(format!("give the ID of an entry, or a time; {why}")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_an_id_or_a_time() {
        for (text, id) in [
            ("0", "0"),
            ("1797843605000-17", "1797843605000-17"),
            ("1797843605", "1797843605000-0"),
            ("2026-12-21T09:00:05Z", "1797843605000-0"),
        ] {
            assert_eq!(start(text), Ok(Start::After(id.to_owned())), "{text}");
        }
        assert_eq!(start("now"), Ok(Start::Now));
        assert!(start("17-x").unwrap_err().contains("the ID of an entry"));
    }
}
