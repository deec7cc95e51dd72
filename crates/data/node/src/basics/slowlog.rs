//! The slow log, and the logs of large requests and replies: newest first, and cut to a bounded size.

use std::collections::VecDeque;

use catalog::{Args, CommandSpec};

use crate::basics::config::{CommandLogSettings, Settings};

const REDACTED: &[u8] = b"(redacted)";
/// How many of the newest entries of a log are searched for a ticket.
const SEARCHED_ENTRIES_MAX: usize = 4096;

/// One logged command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Grows by one an entry; not reset by SLOWLOG RESET.
    pub id: u64,
    pub unix_seconds: u64,
    /// Microseconds or bytes.
    pub cost: u64,
    /// Cut to size; secrets are replaced.
    pub args: Vec<Vec<u8>>,
    /// `ip:port` of the client.
    pub address: String,
    /// As set by CLIENT SETNAME.
    pub client_name: Vec<u8>,
    /// The ticket with which a proxy names the client.
    pub ticket: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct CommandLogs {
    pub(crate) slow: CommandLog,
    pub(crate) large_requests: CommandLog,
    pub(crate) large_replies: CommandLog,
}

impl CommandLogs {
    /// Sets the client's address and name in the entries with this ticket. Until then, these entries name the proxy.
    pub(crate) fn name_client(&mut self, ticket: u64, address: &str, name: &[u8]) {
        for log in [&mut self.slow, &mut self.large_requests, &mut self.large_replies] {
            let is_recent = |entry: &&mut Entry| entry.ticket.is_none_or(|own| own >= ticket);
            let recent = log.entries.iter_mut().take(SEARCHED_ENTRIES_MAX).take_while(is_recent);
            for entry in recent.filter(|entry| entry.ticket == Some(ticket)) {
                (entry.address, entry.client_name) = (address.to_owned(), name.to_vec());
            }
        }
    }

    pub(crate) fn configure(&mut self, settings: &Settings) {
        self.slow.configure(settings.slow_commands);
        self.large_requests.configure(settings.large_requests);
        self.large_replies.configure(settings.large_replies);
    }
}

#[derive(Debug, Default)]
pub struct CommandLog {
    settings: CommandLogSettings,
    /// Newest first.
    entries: VecDeque<Entry>,
    next_id: u64,
}

impl CommandLog {
    fn configure(&mut self, settings: CommandLogSettings) {
        self.settings = settings;
        self.entries.truncate(settings.entries_max);
    }

    /// Whether a command with this cost belongs in the log.
    pub fn takes(&self, cost: u64) -> bool {
        self.settings.threshold.is_some_and(|threshold| cost >= threshold)
    }

    /// Adds an entry, and drops the oldest entry of a full log.
    pub fn push(&mut self, entry: Entry) {
        self.entries.push_front(Entry { id: self.next_id, ..entry });
        self.next_id += 1;
        self.entries.truncate(self.settings.entries_max);
    }

    /// The newest `count` entries; `None` is all.
    pub fn newest(&self, count: Option<usize>) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter().take(count.unwrap_or(usize::MAX))
    }

    /// Commands that were logged since the process began.
    pub fn total(&self) -> u64 {
        self.next_id
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

/// The arguments as an entry keeps them: cut to size, and without passwords.
pub fn trimmed(spec: &CommandSpec, args: &Args<'_>, settings: &Settings) -> Vec<Vec<u8>> {
    let (count_max, bytes_max) = (settings.logged_args_max, settings.logged_arg_bytes_max);
    let count = args.len().min(count_max);
    (0..count)
        .map(|at| {
            if at + 1 == count_max && args.len() > count_max {
                let rest = args.len() - count_max + 1;
                return format!("... ({rest} more arguments)").into_bytes();
            }
            if is_secret(spec, args, at) {
                return REDACTED.to_vec();
            }
            let arg = &args[at];
            if arg.len() <= bytes_max {
                return arg.to_vec();
            }
            let mut cut = arg[..bytes_max].to_vec();
            let rest = arg.len() - bytes_max;
            cut.extend_from_slice(format!("... ({rest} more bytes)").as_bytes());
            cut
        })
        .collect()
}

/// Whether argument `at` may hold a password.
pub(crate) fn is_secret(spec: &CommandSpec, args: &Args<'_>, at: usize) -> bool {
    let follows = |word: &str, distance: usize| at > distance && args.is(at - distance, word);
    match spec.name {
        "auth" => at > 0,
        "acl|setuser" => at > 1,
        "config|set" => at > 2 && at % 2 == 1 && protocol::parameters::is_secret(&args[at - 1]),
        "hello" => follows("auth", 1) || follows("auth", 2),
        "migrate" => follows("auth", 1) || follows("auth2", 1) || follows("auth2", 2),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::request::Span;

    use super::*;

    fn check(line: &str, expect: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let buffer = words.concat().into_bytes();
        let mut start = 0;
        let spans: Vec<Span> = words
            .iter()
            .map(|word| {
                let span = Span { start, length: word.len() };
                start += word.len();
                span
            })
            .collect();
        let args = Args::new(&buffer, &spans);
        let spec = catalog::find(words[0].as_bytes()).expect("a command");
        let spec = words
            .get(1)
            .and_then(|word| catalog::find_subcommand(spec, word.as_bytes()))
            .unwrap_or(spec);
        let kept =
            trimmed(spec, &args, crate::basics::config::Config::default().settings()).join(&b' ');
        assert_eq!(String::from_utf8_lossy(&kept), expect, "{line}");
    }

    #[test]
    fn secrets_are_not_kept() {
        check("auth user pass", "auth (redacted) (redacted)");
        check("config set hz 5 requirepass x", "config set hz 5 requirepass (redacted)");
        check("hello 3 auth u p setname n", "hello 3 auth (redacted) (redacted) setname n");
        check("acl setuser a >p", "acl setuser (redacted) (redacted)");
        check("set a b", "set a b");
    }

    #[test]
    fn long_commands_are_cut() {
        let long = "x".repeat(130);
        check(&format!("get {long}"), &format!("get {}... (2 more bytes)", "x".repeat(128)));
        let many = format!("del{}", " a".repeat(40));
        check(&many, &format!("del{} ... (10 more arguments)", " a".repeat(30)));
    }

    #[test]
    fn bounded_and_numbered() {
        let entry = Entry {
            id: 0,
            unix_seconds: 1,
            cost: 2,
            args: vec![b"get".to_vec()],
            address: "127.0.0.1:1".to_owned(),
            client_name: Vec::new(),
            ticket: None,
        };
        let mut log = CommandLog::default();
        log.configure(CommandLogSettings { threshold: Some(10), entries_max: 3 });
        (0..5).for_each(|_| log.push(entry.clone()));
        assert_eq!(log.newest(None).map(|entry| entry.id).collect::<Vec<_>>(), [4, 3, 2]);
        assert_eq!(log.newest(Some(1)).count(), 1);
        log.clear();
        log.push(entry);
        assert_eq!(log.newest(None).next().map(|entry| entry.id), Some(5));
        assert!(log.takes(10) && !log.takes(9) && !CommandLog::default().takes(9));
    }
}
