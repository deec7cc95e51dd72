//! A blocking pop whose keys are in several shards.
//!
//! ```text
//!   BLPOP a b 5    BLPOP a 0.1, BLPOP b 0.1, BLPOP a 0.1, ... until a shard has an element or 5 s have passed
//! ```
//!
//! The shards get the command one after the other, never at once: two replies would pop two elements for one request.

use base::UnixMs;
use catalog::{Args, CommandSpec};
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use crate::map::Map;
use crate::request::Command;
use crate::routing::Router;
use crate::split::{Next, Part, is_nothing};

/// The timeout at one shard in one round, ms.
const SLICE_MS: u64 = 100;
/// The timeout in the first round, which only checks whether an element is there.
const GLANCE_MS: u64 = 1;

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
    /// How many requests were sent so far.
    asked: usize,
    /// How long the client still waits, ms; `None`: for ever.
    left_ms: Option<u64>,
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
            let place = map.owner(base::Slot::of(key)).unwrap_or(0);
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
            left_ms: wait.map(|wait| wait.0),
        }))
    }

    /// Whether the keys need more than one request.
    pub(crate) fn are_several(&self) -> bool {
        self.groups.len() > 1
    }

    /// The next request.
    pub(crate) fn ask(&mut self) -> Part {
        let (shard, keys) = &self.groups[self.asked % self.groups.len()];
        let longest = if self.asked < self.groups.len() { GLANCE_MS } else { SLICE_MS };
        let slice_ms = self.left_ms.map_or(longest, |left| left.clamp(1, longest));
        self.left_ms = self.left_ms.map(|left| left.saturating_sub(slice_ms));
        self.asked += 1;
        let timeout = format!("{}.{:03}", slice_ms / 1000, slice_ms % 1000);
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
        Part { shard: *shard, request, replies: 1 }
    }

    /// Makes the next reply end the command.
    pub(crate) fn end(&mut self) {
        self.left_ms = Some(0);
        self.asked = self.asked.max(self.groups.len());
    }

    /// Takes the reply to the latest request.
    pub(crate) fn next(&mut self, reply: Vec<u8>) -> Next {
        if !is_nothing(&reply) || self.left_ms == Some(0) && self.asked >= self.groups.len() {
            return Next::Reply(reply);
        }
        Next::Ask(vec![self.ask()])
    }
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
    fn shards_are_asked_in_turn_until_one_has_something() {
        let mut rounds = rounds("BLPOP a {a}1 b 0.25").unwrap();
        let mut asked = vec![text(&rounds.ask())];
        let nothing = || b"*-1\r\n".to_vec();
        while let Next::Ask(parts) = rounds.next(nothing()) {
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
        assert_eq!(rounds.next(popped.clone()), Next::Reply(popped));
    }

    #[test]
    fn keys_may_be_counted() {
        let mut rounds = rounds("BLMPOP 0 2 a b LEFT COUNT 3").unwrap();
        assert_eq!(text(&rounds.ask()), "2 BLMPOP 0.001 1 a LEFT COUNT 3");
        assert!(matches!(rounds.next(b"_\r\n".to_vec()), Next::Ask(_)));
    }

    #[test]
    fn only_pops_may_ask_several_shards() {
        assert!(rounds("BLMOVE a b LEFT LEFT 0").is_none());
        assert!(rounds("XREAD BLOCK 0 STREAMS a b 0 0").is_none());
    }
}
