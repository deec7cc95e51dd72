//! A blocking pop whose keys are in several shards.
//!
//! ```text
//!   BLPOP a b 5    pop a --null--> peek at all shards at once --b has an element--> pop b --null--> peek again ...
//! ```
//!
//! A [`Peek`] waits without popping. The first shard that finds an element ends the peeks at the other shards, and the pop goes to
//! the earliest key that any shard has named. Only one pop is in flight: two replies would pop two elements for one request.
//!
//! If a shard refuses the peek, as older nodes do, the shards get the pop in turn: BLPOP a 0.1, BLPOP b 0.1, BLPOP a 0.1, ...

use protocol::proxied::Peek;
use std::collections::{BTreeMap, HashSet};

use base::UnixMs;
use catalog::{Args, CommandSpec};
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use crate::map::Map;
use crate::request::Command;
use crate::routing::Router;
use crate::split::{Next, Part, Raw, is_nothing};

/// The timeout at one shard in one round, ms.
const SLICE_MS: u64 = 100;
/// The timeout in the first round, which only checks whether an element is there.
const GLANCE_MS: u64 = 1;

/// The requests that are in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Pop,
    /// `is_answered`: a shard has replied, so the other shards must stop waiting.
    Peek {
        is_answered: bool,
    },
    /// A pop of the fallback without peeks.
    InTurn,
}

/// A command that pops from the first non-empty key of several.
#[derive(Debug)]
pub(crate) struct Rounds {
    /// Groups of consecutive keys that are in the same shard, each with the place of that shard.
    groups: Vec<(usize, Vec<Vec<u8>>)>,
    /// The command's name. `options` holds the words after the keys, except the timeout.
    name: Vec<u8>,
    options: Vec<Vec<u8>>,
    /// The form is `BLMPOP timeout numkeys key ... options`, and not `BLPOP key ... timeout`.
    is_counted: bool,
    /// How many groups were asked in turn so far.
    asked: usize,
    /// How long the client still waits, ms; `None`: for ever.
    left_ms: Option<u64>,
    step: Step,
}

impl Rounds {
    /// `None`: the command is not a pop with a list of keys.
    pub(crate) fn new(
        spec: &'static CommandSpec,
        args: &Args<'_>,
        map: &Map,
    ) -> Result<Option<Rounds>, ErrorReply> {
        let is_counted = matches!(spec.name, "blmpop" | "bzmpop");
        if !is_counted && !matches!(spec.name, "blpop" | "brpop" | "bzpopmin" | "bzpopmax") {
            return Ok(None);
        }
        let timeout_at = if is_counted { 1 } else { args.len() - 1 };
        let wait = args.deadline(timeout_at, UnixMs(0))?;
        let mut groups: Vec<(usize, Vec<Vec<u8>>)> = Vec::new();
        let mut behind = 0;
        let found = |at: usize, _| {
            let key = args.key(at);
            let place = map.owner(map.slot_of(key)).unwrap_or(0);
            match groups.last_mut().filter(|(known, _)| *known == place) {
                Some((_, keys)) => keys.push(key.to_vec()),
                None => groups.push((place, vec![key.to_vec()])),
            }
            behind = at + 1;
        };
        catalog::keys(spec, args, found).map_err(|_| ErrorReply::SYNTAX)?;
        let options = if is_counted { args.iter_from(behind) } else { args.iter_from(args.len()) };
        Ok(Some(Rounds {
            groups,
            name: args.key(0).to_vec(),
            options: options.map(<[u8]>::to_vec).collect(),
            is_counted,
            asked: 0,
            step: Step::Pop,
            left_ms: wait.map(|wait| wait.0),
        }))
    }

    /// Whether the keys need more than one request.
    pub(crate) fn are_several(&self) -> bool {
        self.groups.len() > 1
    }

    /// The pop for the next group of keys.
    pub(crate) fn ask(&mut self) -> Part {
        let (shard, keys) = &self.groups[self.asked % self.groups.len()];
        let longest = if self.asked < self.groups.len() { GLANCE_MS } else { SLICE_MS };
        let slice_ms = self.left_ms.map_or(longest, |left| left.clamp(1, longest));
        self.left_ms = self.left_ms.map(|left| left.saturating_sub(slice_ms));
        self.asked += 1;
        self.request(*shard, keys, &seconds(slice_ms))
    }

    /// One peek for each shard. The node's timeout begins again with each peek, so the proxy may have to end the wait.
    fn peek(&mut self) -> Vec<Part> {
        self.step = Step::Peek { is_answered: false };
        let mut by_shard: BTreeMap<usize, Vec<Vec<u8>>> = BTreeMap::new();
        for (shard, keys) in &self.groups {
            by_shard.entry(*shard).or_default().extend_from_slice(keys);
        }
        let timeout_ms = self.left_ms.map_or(0, |left_ms| left_ms.max(1));
        let parts = by_shard.iter().enumerate().map(|(at, (shard, keys))| {
            self.request(*shard, keys, &Peek { timeout_ms, is_secondary: at > 0 }.to_string())
        });
        parts.collect()
    }

    fn request(&self, shard: usize, keys: &[Vec<u8>], timeout: &str) -> Part {
        let count = keys.len().to_string();
        let mut words: Vec<&[u8]> = vec![self.name.as_slice()];
        if self.is_counted {
            words.extend([timeout.as_bytes(), count.as_bytes()]);
        }
        words.extend(keys.iter().map(Vec::as_slice));
        words.extend(self.options.iter().map(Vec::as_slice));
        if !self.is_counted {
            words.push(timeout.as_bytes());
        }
        let mut request = Vec::new();
        encode_command(&mut request, &words);
        Part { shard, request, replies: 1 }
    }

    /// Makes the command end without another wait.
    pub(crate) fn end(&mut self) {
        self.left_ms = Some(0);
        self.asked = self.asked.max(self.groups.len());
    }

    /// Notes the reply of one shard. Returns whether the other shards must be told now to stop waiting.
    pub(crate) fn note_reply(&mut self) -> bool {
        let Step::Peek { is_answered } = &mut self.step else { return false };
        !std::mem::replace(is_answered, true)
    }

    pub(crate) fn has_needless_peeks(&self) -> bool {
        self.step == Step::Peek { is_answered: true }
    }

    /// Takes the replies to the latest requests.
    pub(crate) fn next(&mut self, replies: &[Vec<u8>]) -> Next {
        if matches!(self.step, Step::Peek { .. }) {
            return self.after_peeks(replies);
        }
        let reply = replies.concat();
        if !is_nothing(&reply) || self.left_ms == Some(0) && self.asked >= self.groups.len() {
            return Next::Reply(reply);
        }
        Next::Ask(if self.step == Step::Pop { self.peek() } else { vec![self.ask()] })
    }

    fn after_peeks(&mut self, replies: &[Vec<u8>]) -> Next {
        let found = replies.iter().filter(|reply| !is_nothing(reply));
        let Ok(found) = found.map(|reply| Raw(reply).text()).collect::<Result<HashSet<_>, _>>()
        else {
            // If the error is the client's mistake, a pop gets the same error.
            (self.step, self.asked) = (Step::InTurn, 0);
            return Next::Ask(vec![self.ask()]);
        };
        self.step = Step::Pop;
        let has_element = |keys: &[Vec<u8>]| keys.iter().any(|key| found.contains(key.as_slice()));
        match self.groups.iter().find(|(_, keys)| has_element(keys)) {
            Some((shard, keys)) => Next::Ask(vec![self.request(*shard, keys, &seconds(GLANCE_MS))]),
            None => Next::Reply(replies[0].clone()),
        }
    }
}

pub(crate) fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

/// The rounds for a request, if it is a single pop with a list of keys.
pub(crate) fn rounds_of(commands: &[Command], router: &Router) -> Option<Rounds> {
    let [command] = commands else { return None };
    Rounds::new(command.spec?, &command.args(), &router.map).ok()?
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;
    use crate::map::tests::routes;

    fn rounds(line: &str) -> Option<Rounds> {
        let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
        split_line(&mut text, &mut spans).unwrap();
        let args = Args::new(&text, &spans);
        Rounds::new(catalog::find(args.key(0)).unwrap(), &args, &Map::new(&routes(3))).unwrap()
    }

    fn text(part: &Part) -> String {
        let request = String::from_utf8(part.request.clone()).unwrap();
        let words: Vec<&str> =
            request.split("\r\n").filter(|line| !line.starts_with(['*', '$'])).collect();
        format!("{} {}", part.shard, words.join(" ").trim_end())
    }

    /// Slots of a, b and c are in shards 2, 0 and 1.
    #[test]
    fn the_earliest_key_with_an_element_is_popped() {
        const NULL: &str = "*-1\r\n";
        let mut rounds = rounds("BLPOP a b {a}1 c 0").unwrap();
        assert_eq!(text(&rounds.ask()), "2 BLPOP a 0.001");
        let peeks = [
            "0 BLPOP b POLLUX-PEEK-0-0",
            "1 BLPOP c POLLUX-PEEK-0-1",
            "2 BLPOP a {a}1 POLLUX-PEEK-0-1",
        ];
        assert_eq!(after(&mut rounds, &[NULL]), peeks);
        let found = [NULL, "$1\r\nc\r\n", "$4\r\n{a}1\r\n"];
        assert_eq!(after(&mut rounds, &found), ["2 BLPOP {a}1 0.001"]);
        assert_eq!(after(&mut rounds, &[NULL]), peeks, "another client was faster");
        assert_eq!(rounds.next(&[NULL; 3].map(Vec::from)), Next::Reply(NULL.into()));
    }

    fn after(rounds: &mut Rounds, replies: &[&str]) -> Vec<String> {
        let replies: Vec<Vec<u8>> = replies.iter().map(|reply| Vec::from(*reply)).collect();
        let Next::Ask(parts) = rounds.next(&replies) else { panic!("the command has ended") };
        parts.iter().map(text).collect()
    }

    #[test]
    fn older_shards_are_asked_in_turn_until_one_has_something() {
        let mut rounds = rounds("BLPOP a {a}1 b 0.251").unwrap();
        rounds.ask();
        after(&mut rounds, &["*-1\r\n"]);
        let refusal = "-ERR timeout is not a float or out of range\r\n";
        let mut asked = after(&mut rounds, &["*-1\r\n", refusal]);
        while let Next::Ask(parts) = rounds.next(&[b"*-1\r\n".to_vec()]) {
            asked.push(text(&parts[0]));
        }
        let expect = [
            "2 BLPOP a {a}1 0.001",
            "0 BLPOP b 0.001",
            "2 BLPOP a {a}1 0.100",
            "0 BLPOP b 0.100",
            "2 BLPOP a {a}1 0.048",
        ];
        assert_eq!(asked, expect);
        let popped = b"*2\r\n$1\r\nb\r\n$1\r\nx\r\n".to_vec();
        assert_eq!(rounds.next(std::slice::from_ref(&popped)), Next::Reply(popped));
    }

    #[test]
    fn keys_may_be_counted() {
        let mut rounds = rounds("BLMPOP 0 2 a b LEFT COUNT 3").unwrap();
        assert_eq!(text(&rounds.ask()), "2 BLMPOP 0.001 1 a LEFT COUNT 3");
        assert!(matches!(rounds.next(&[b"_\r\n".to_vec()]), Next::Ask(_)));
    }

    #[test]
    fn only_pops_may_ask_several_shards() {
        assert!(rounds("BLMOVE a b LEFT LEFT 0").is_none());
        assert!(rounds("XREAD BLOCK 0 STREAMS a b 0 0").is_none());
    }
}
