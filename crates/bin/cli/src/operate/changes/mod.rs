//! `pollux changes`: reads a change feed with stream commands, which the config servers pass on to the master.
//!
//! ```text
//!   XREAD after the last ID ----------------------------> lines
//!   XREADGROUP 0 (delivered before), then XREADGROUP > --> lines --flush--> XACK
//! ```
//!
//! Invariants
//! - The position advances, and an entry is acknowledged, only after its line is flushed.
//! - A reply may be lost. So after each failure, a member of a group first reads its pending entries.

mod entry;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::client::ClientError;
use api::{Bytes, CommandRequest, ErrorCode, FeedStatus, Reply};
use base::text::printable;
use entry::Entry;
use tokio::time::{Instant, sleep};

use super::connection::connect;
use crate::args::feed::{Changes, Start};
use crate::out::{Trouble, say_error};

/// The entries that one read asks for.
const COUNT_MAX: usize = 1000;
/// How long a read waits for new entries, ms. The config servers allow 5 s.
const BLOCK_MS: &str = "2000";
/// Without `--follow`, the command gives up when failures last this long.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);
/// The clocks of two shards may differ. So without `--follow`, entries are read until this long after the start, ms.
const CLOCKS_APART_MS: u64 = 1000;
/// The codes of error replies after which a later attempt may succeed.
const PASSING: [&str; 10] = [
    "TRYAGAIN",
    "LOADING",
    "READONLY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "MOVED",
    "ASK",
    "UNBLOCKED",
    "NOREPLICAS",
    "BUSY",
];

pub(crate) async fn changes(args: &Changes) -> Result<()> {
    let (client, instance) = (connect(&args.at)?, &args.of.instance);
    let FeedStatus { key, snapshot, .. } = client.feed(instance, &args.name).await?;
    let send = async |words: Vec<String>| {
        let words = words.into_iter().map(Bytes::Text).collect();
        let request = CommandRequest { db: 0, words, confirm: String::new() };
        Ok(client.send_command(instance, &request).await?.reply)
    };
    Reader { has_snapshot: snapshot, ..Reader::new(args, key, send) }.run(&mut io::stdout()).await
}

struct Reader<'a, S> {
    args: &'a Changes,
    key: String,
    has_snapshot: bool,
    /// Sends one command to the instance.
    send: S,
    /// The time of the first failure since the last success.
    failing_since: Option<Instant>,
    /// The group may have delivered entries to this consumer that are not acknowledged.
    has_pending: bool,
    /// The entries that the next read asks for. The number is lower after a reply that was too large.
    count: usize,
}

impl<'a, S: AsyncFnMut(Vec<String>) -> Result<Reply, ClientError>> Reader<'a, S> {
    fn new(args: &'a Changes, key: String, send: S) -> Self {
        Reader {
            args,
            key,
            has_snapshot: false,
            send,
            failing_since: None,
            has_pending: true,
            count: COUNT_MAX,
        }
    }

    async fn run(mut self, out: &mut impl Write) -> Result<()> {
        let now = self.time().await?;
        // `$` would mean a later time with each read, and so skip entries.
        let mut after = match &self.args.from {
            Some(Start::After(id)) => id.clone(),
            Some(Start::Now) => format!("{now}-0"),
            None => "0".to_owned(),
        };
        self.create_group(&after).await?;
        loop {
            let reads_pending = self.args.group.is_some() && self.has_pending;
            let Some(entries) = self.read(&after).await? else { continue };
            let Some(last) = entries.last() else {
                if !reads_pending && !self.waits(&after) {
                    return Ok(());
                }
                self.has_pending = false;
                continue;
            };
            match print(out, &entries) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                printed => printed.context("cannot write the entries")?,
            }
            after.clone_from(&last.id);
            self.acknowledge(&entries).await?;
            let is_later = last.time().is_some_and(|time| time > now + CLOCKS_APART_MS);
            if !self.args.follow && is_later && !is_in_snapshot(&after) {
                return Ok(());
            }
        }
    }

    /// Whether a read waits for entries. The shards may need minutes for a snapshot.
    fn waits(&self, after: &str) -> bool {
        let needs_snapshot = self.has_snapshot && (after == "0" || is_in_snapshot(after));
        self.args.follow || needs_snapshot && self.args.group.is_none()
    }

    /// The clock of the instance, in Unix milliseconds.
    async fn time(&mut self) -> Result<u64> {
        let reply = self.ask(&["TIME"]).await?;
        if let Reply::Array(parts) = &reply
            && let [Reply::Bulk(Bytes::Text(seconds)), Reply::Bulk(Bytes::Text(us))] = &parts[..]
            && let (Ok(seconds), Ok(us)) = (seconds.parse::<u32>(), us.parse::<u32>())
        {
            return Ok(u64::from(seconds) * 1000 + u64::from(us) / 1000);
        }
        Err(self.refusal(reply))
    }

    async fn create_group(&mut self, after: &str) -> Result<()> {
        let (args, key) = (self.args, self.key.clone());
        let Some(group) = &args.group else { return Ok(()) };
        match self.ask(&["XGROUP", "CREATE", &key, group, after]).await? {
            Reply::Error(text) if text.starts_with("BUSYGROUP") => {
                if args.from.is_some() {
                    say_error(format_args!("group {group} exists, and keeps its position"));
                }
                Ok(())
            }
            error @ Reply::Error(_) => Err(self.refusal(error)),
            _ => Ok(()),
        }
    }

    /// The next entries. `None`: the read must be repeated.
    async fn read(&mut self, after: &str) -> Result<Option<Vec<Entry>>> {
        let (args, key, count) = (self.args, self.key.clone(), self.count.to_string());
        let (mut words, id) = match &args.group {
            None => (vec!["XREAD"], after),
            Some(group) => {
                let id = if self.has_pending { "0" } else { ">" };
                (vec!["XREADGROUP", "GROUP", group, &args.consumer], id)
            }
        };
        words.extend(["COUNT", &count]);
        if self.waits(after) && (args.group.is_none() || !self.has_pending) {
            words.extend(["BLOCK", BLOCK_MS]);
        }
        words.extend(["STREAMS", &key, id]);
        let Some(reply) = self.try_ask(&words).await? else { return Ok(None) };
        if let Reply::Error(_) = reply {
            return Err(self.refusal(reply));
        }
        if entry::is_cut(&reply) {
            if self.count == 1 {
                bail!(Trouble::new(
                    format!("the next entry of feed {} is too large for this command", args.name),
                    format!("read the stream {key} with a Redis client"),
                ));
            }
            (self.count, self.has_pending) = (1, true);
            return Ok(None);
        }
        self.count = COUNT_MAX.min(2 * self.count);
        entry::entries(reply).context("the instance has sent no entries of a feed").map(Some)
    }

    async fn acknowledge(&mut self, entries: &[Entry]) -> Result<()> {
        let (args, key) = (self.args, self.key.clone());
        let Some(group) = &args.group else { return Ok(()) };
        let mut words = vec!["XACK", &key, group];
        words.extend(entries.iter().map(|entry| entry.id.as_str()));
        match self.ask(&words).await? {
            Reply::Integer(_) => Ok(()),
            other => Err(self.refusal(other)),
        }
    }

    /// Sends a command that may run twice, until the instance answers.
    async fn ask(&mut self, words: &[&str]) -> Result<Reply> {
        loop {
            if let Some(reply) = self.try_ask(words).await? {
                return Ok(reply);
            }
        }
    }

    /// Sends a command once. Returns `None`, after a pause, for a failure that may pass.
    async fn try_ask(&mut self, words: &[&str]) -> Result<Option<Reply>> {
        let is_passing = |text: &str| PASSING.contains(&text.split(' ').next().unwrap_or_default());
        let failure = match (self.send)(words.iter().map(ToString::to_string).collect()).await {
            Ok(Reply::Error(text)) if is_passing(&text) => anyhow::Error::msg(text),
            Ok(reply) => {
                self.failing_since = None;
                return Ok(Some(reply));
            }
            Err(error) if may_pass(&error) => error.into(),
            Err(error) => return Err(error.into()),
        };
        match self.failing_since {
            Some(since) if !self.args.follow && since.elapsed() >= PATIENCE => return Err(failure),
            Some(_) => {}
            None => {
                say_error(format_args!("warning: {failure}; trying again"));
                self.failing_since = Some(Instant::now());
            }
        }
        self.has_pending = true;
        sleep(PAUSE).await;
        Ok(None)
    }

    /// The error for a reply that ends the command.
    fn refusal(&self, reply: Reply) -> anyhow::Error {
        let name = &self.args.name;
        match reply {
            Reply::Error(text) if text.starts_with("FEEDGAP") => {
                let restart = match (&self.args.group, self.has_snapshot) {
                    (Some(group), true) => format!("send `XGROUP SETID {} {group} 0`", self.key),
                    (Some(group), false) => format!("send `XGROUP SETID {} {group} $`", self.key),
                    (None, true) => "read without --from".to_owned(),
                    (None, false) => "read with --from now".to_owned(),
                };
                let copy = if self.has_snapshot {
                    "to get the present keys again"
                } else {
                    "and then copy the data again"
                };
                Trouble::new(
                    format!("cannot read feed {name}: {text}"),
                    format!("{restart}, {copy}"),
                )
                .into()
            }
            Reply::Error(text) => anyhow::anyhow!("cannot read feed {name}: {text}"),
            other => anyhow::anyhow!("cannot read feed {name}: unexpected reply {other:?}"),
        }
    }
}

fn is_in_snapshot(id: &str) -> bool {
    let number = id.split_once('-').and_then(|(_, number)| number.parse::<u64>().ok());
    number.is_some_and(|number| number >> protocol::feeds::SNAPSHOT_BIT == 1)
}

/// Whether the error is one that a failover, of a master or of the config servers, causes for a while.
fn may_pass(error: &ClientError) -> bool {
    match error {
        ClientError::Refused(refusal) => {
            refusal.is_retryable()
                || matches!(refusal.code, ErrorCode::Timeout | ErrorCode::NotEligible)
        }
        ClientError::Unreachable { .. }
        | ClientError::Leaderless { .. }
        | ClientError::Unknown { .. } => true,
        ClientError::Stranger { .. } => false,
    }
}

/// Writes whole lines, and flushes them. Unlike `out::say`, this reports why a write fails: a full disk must not look like a closed pipe.
fn print(out: &mut impl Write, entries: &[Entry]) -> io::Result<()> {
    let mut lines = String::new();
    for entry in entries {
        lines += &printable(&serde_json::to_string(entry)?);
        lines.push('\n');
    }
    out.write_all(lines.as_bytes())?;
    out.flush()
}
