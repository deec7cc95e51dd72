//! docs/reference/commands.md against what really happens: each command at a standalone server, through a proxy, and at a node.
//!
//! ```text
//!   examples.txt --each line--> pollux server --> its reply, and what its keys hold then
//!                       |                           ^ the same, or the error that the page promises
//!                       '-----> proxy, node --------'
//! ```
//!
//! The tables are made from the catalog of commands, so a new command needs an example here.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::client::Client;
use testkit::cluster::{Instance, running};
use testkit::differential::{is_same_kind, is_same_reply};
use testkit::wait::eventually;
use wire::resp::request::split_line;

use super::{POLLUX, ok, string, text};
use crate::server::Server;

const PAGE: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/commands.md"));
const EXAMPLES: &str = include_str!("examples.txt");

/// Asked of each key of an example afterwards: one of them has its value.
const LOOKS: [&str; 10] = [
    "TTL @",
    "GET @",
    "LRANGE @ 0 -1",
    "SMEMBERS @",
    "ZRANGE @ 0 -1 WITHSCORES",
    "HGETALL @",
    "XRANGE @ - +",
    "PFCOUNT @",
    "JSON.GET @",
    "BF.DEBUG @",
];

/// The words of a command.
type Words = Vec<Vec<u8>>;

#[test]
fn commands_behave_as_their_page_says() {
    check_page(PAGE, &[]);
}

#[test]
fn transactions_over_shards_are_refused_with_the_setting_no() {
    let msetnx = "| MSETNX | works | one slot |";
    let page = PAGE
        .replace(&format!("{msetnx} transaction"), &format!("{msetnx} one shard"))
        .replace("| transaction |", "| one slot |");
    assert!(page != PAGE, "the page marks no transaction");
    check_page(&page, &["--set", "cross-slot-transactions=no"]);
}

fn check_page(page: &str, options: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let server = standalone(dir.path());
    let sizes = ["--shards", "3", "--proxies", "1", "--replicas", "0"];
    let site =
        running(POLLUX, &[&sizes[..], options, &["--set", "enable-debug-command=yes"]].concat());
    let mut trial = Trial::new(&server, Instance::ready(&site, "default"));
    let rows: Vec<Row<'_>> = page.lines().filter_map(Row::parse).collect();
    let (mut tried, mut faults) = (BTreeSet::new(), Vec::new());
    for line in EXAMPLES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let example = Example::parse(line);
        let Some(row) = example.row(&rows) else {
            faults.push(format!("{line}: the page has no such command"));
            continue;
        };
        tried.insert(row.command);
        for spread in example.spreads() {
            faults.extend(trial.check(row, &example, *spread));
        }
    }
    let missing = rows.iter().filter(|row| !tried.contains(row.command));
    faults.extend(missing.map(|row| format!("{}: examples.txt has none", row.command)));
    assert!(faults.is_empty(), "{}\n{}", faults.join("\n"), site.everything_printed());
}

/// It has files for its users and parameters, without which ACL SAVE and CONFIG REWRITE are errors.
pub(super) fn standalone(dir: &Path) -> Server {
    let conf = dir.join("redis.conf");
    fs::write(dir.join("users.acl"), "").unwrap();
    fs::write(&conf, "aclfile users.acl\nenable-debug-command yes\n").unwrap();
    let mut command = Command::new(POLLUX);
    command.arg("server").arg(&conf).args(["--port", "0", "--bind", "127.0.0.1", "--dir"]).arg(dir);
    Server::run(&mut command)
}

/// What the page says of a command.
struct Row<'a> {
    command: &'a str,
    standalone: &'a str,
    at_a_node: &'a str,
    through_a_proxy: &'a str,
}

impl Row<'_> {
    /// `None`: the line is none of these tables.
    fn parse(line: &str) -> Option<Row<'_>> {
        let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").collect();
        let [command, standalone, at_a_node, through_a_proxy] = cells[..] else { return None };
        let row = Row { command, standalone, at_a_node, through_a_proxy };
        (command != "command").then_some(row)
    }
}

/// Where the keys of an example are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Spread {
    OneSlot,
    /// In several slots of the first shard.
    OneShard,
    SeveralShards,
}

/// How the error begins that a cell of the page promises; `None`: the command works.
fn refusal(cell: &str, spread: Spread) -> Option<String> {
    match cell {
        "works" | "transaction" | "this node" | "first shard" | "no effect" => None,
        "one slot" if spread == Spread::OneSlot => None,
        "one shard" if spread != Spread::SeveralShards => None,
        "one slot" | "one shard" => Some("-CROSSSLOT ".to_owned()),
        "needs a proxy" => Some("-ERR search needs all shards".to_owned()),
        "refused" => Some("-".to_owned()),
        _ => match cell.strip_prefix("refused: ") {
            Some(reason) => Some(format!("-ERR {reason}\r\n")),
            None => panic!("this test does not know what '{cell}' means"),
        },
    }
}

/// A line of examples.txt, where its parts are explained.
struct Example {
    mark: &'static str,
    text: &'static str,
}

impl Example {
    fn parse(line: &'static str) -> Example {
        let marked = line.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        let (mark, text) = marked.unwrap_or(("", line));
        assert!(["", "error", "form", "idle", "cluster"].contains(&mark), "{line}");
        Example { mark, text }
    }

    /// That of its last command.
    fn row<'r>(&self, rows: &'r [Row<'r>]) -> Option<&'r Row<'r>> {
        let (_, last) = self.text.rsplit_once("; ").unwrap_or(("", self.text));
        let find = |name: &str| rows.iter().find(|row| row.command.eq_ignore_ascii_case(name));
        let words: Vec<&str> = last.split(' ').collect();
        let container = words.get(..2).and_then(|words| find(&words.join(" ")));
        container.or_else(|| find(words[0]))
    }

    fn spreads(&self) -> &'static [Spread] {
        match self.text.contains("@b") {
            true => &[Spread::OneSlot, Spread::OneShard, Spread::SeveralShards],
            false => &[Spread::OneSlot],
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Server,
    Proxy,
    Node,
}

/// What became of an example.
struct Outcome {
    /// To its last command, or the first error, as it came.
    reply: Vec<u8>,
    /// The replies to [`LOOKS`] for each key.
    data: Vec<Vec<u8>>,
}

impl Outcome {
    fn is_error(&self) -> bool {
        self.reply.starts_with(b"-")
    }

    fn has_data_of(&self, other: &Outcome) -> bool {
        let is_sketch = |reply: &[u8]| reply.windows(4).any(|bytes| bytes == b"HYLL");
        let pairs = self.data.iter().zip(&other.data);
        pairs.zip(LOOKS.iter().cycle()).all(|((own, other), look)| {
            let (name, _) = look.split_once(' ').expect("a command and its key");
            // The same sketch may be written in several ways; PFCOUNT compares them.
            is_same_reply(name, own, other) || is_sketch(own) && is_sketch(other)
        })
    }
}

/// The beginning of a reply, for messages.
fn shown(reply: &[u8]) -> String {
    reply[..reply.len().min(300)].escape_ascii().to_string()
}

struct Trial<'a> {
    instance: Instance<'a>,
    /// Addresses of the standalone server, and of the master of the first shard.
    server: &'a str,
    node: String,
    /// They look at the keys, and clear them away.
    at_server: Client,
    at_cluster: Client,
    /// What stands for itself in the examples: `@port`, `@id`.
    names: [(&'static str, String); 2],
}

impl<'a> Trial<'a> {
    fn new(server: &'a Server, instance: Instance<'a>) -> Trial<'a> {
        let (_, port) = server.address().rsplit_once(':').expect("an address has a port");
        let node = instance.masters().remove(0);
        let id = string(&Client::connect(&node).unwrap().say("CLUSTER MYID"));
        Trial {
            server: server.address(),
            at_server: server.client(),
            at_cluster: instance.client(),
            names: [("@port", port.to_owned()), ("@id", id)],
            instance,
            node,
        }
    }

    /// What is not as the page says.
    fn check(&mut self, row: &Row<'_>, example: &Example, spread: Spread) -> Vec<String> {
        let (commands, keys) = self.commands(example, spread);
        let preparation = &commands[..commands.len() - 1];
        let is_tried = example.mark != "cluster";
        let model = if is_tried { &commands[..] } else { preparation };
        let model = self.play(Place::Server, example, model, &keys);
        let mut faults = Vec::new();
        if is_tried && model.is_error() != (row.standalone == "refused" || example.mark == "error")
        {
            let reply = shown(&model.reply);
            faults.push(format!("{}: a standalone server replies {reply}", example.text));
        }
        // A node gives the same reason as a proxy.
        let is_refused = row.at_a_node == "refused";
        let at_a_node = if is_refused { row.through_a_proxy } else { row.at_a_node };
        for (place, cell) in [(Place::Proxy, row.through_a_proxy), (Place::Node, at_a_node)] {
            if place == Place::Node && spread == Spread::SeveralShards {
                continue;
            }
            let found = self.play(place, example, &commands, &keys);
            let problem = match refusal(cell, spread) {
                Some(error) if !found.reply.starts_with(error.as_bytes()) => Some("another reply"),
                Some(_) if keys.is_empty() => None,
                Some(_) => {
                    let before = self.play(Place::Server, example, preparation, &keys);
                    (!found.has_data_of(&before)).then_some("an error, but something has changed")
                }
                None if row.standalone == "refused" => found.is_error().then_some("an error"),
                None if !is_like(&model, &found, row, example) => Some("another reply"),
                None => (!found.has_data_of(&model)).then_some("the keys hold something else"),
            };
            if let Some(problem) = problem {
                faults.push(format!(
                    "{} ({place:?}, {spread:?}): '{cell}', but {problem}: {}, a standalone server: {}",
                    example.text,
                    shown(&found.reply),
                    shown(&model.reply)
                ));
            }
        }
        faults
    }

    /// The commands of an example, and the keys that it names.
    fn commands(&self, example: &Example, spread: Spread) -> (Vec<Words>, Vec<String>) {
        let (mut text, mut keys) = (example.text.to_owned(), Vec::new());
        for (name, value) in &self.names {
            text = text.replace(name, value);
        }
        for (letter, shard) in [("a", 0), ("b", 1), ("c", 2)] {
            let key = match spread {
                Spread::OneSlot => format!("{{{}}}{letter}", self.instance.key(0, "page")),
                Spread::OneShard => format!("{{{}}}", self.instance.key(0, letter)),
                Spread::SeveralShards => format!("{{{}}}", self.instance.key(shard, letter)),
            };
            let name = format!("@{letter}");
            if text.contains(&name) {
                text = text.replace(&name, &key);
                keys.push(key);
            }
        }
        (text.split("; ").map(words).collect(), keys)
    }

    /// Says the commands where there are no keys.
    fn play(
        &mut self,
        place: Place,
        example: &Example,
        commands: &[Words],
        keys: &[String],
    ) -> Outcome {
        let (address, observer) = match place {
            Place::Server => (self.server, &mut self.at_server),
            Place::Proxy => (self.instance.endpoint.as_str(), &mut self.at_cluster),
            Place::Node => (self.node.as_str(), &mut self.at_cluster),
        };
        assert_eq!(observer.say("FLUSHALL"), ok());
        if example.mark == "idle" {
            wait_for_saves(observer);
        }
        // What a node does for itself leaves the keys of other shards alone.
        let stranger = (place == Place::Node).then(|| self.instance.key(1, "stranger"));
        if let Some(key) = &stranger {
            assert_eq!(observer.say(&format!("SET {key} here")), ok());
        }
        let reply = say(address, commands);
        if let Some(key) = &stranger {
            let left = observer.say(&format!("GET {key}"));
            assert_eq!(left, text("here"), "{} has reached another shard", example.text);
        }
        let looks = |key: &String| LOOKS.map(|look| look.replace('@', key));
        let looks: Vec<String> = keys.iter().flat_map(looks).collect();
        observer.ask_all(&looks);
        let data = looks.iter().map(|_| observer.receive().expect("a reply").1).collect();
        Outcome { reply, data }
    }
}

fn is_like(model: &Outcome, found: &Outcome, row: &Row<'_>, example: &Example) -> bool {
    match example.mark {
        "form" => is_same_kind(&model.reply, &found.reply),
        _ => is_same_reply(row.command, &model.reply, &found.reply),
    }
}

/// The words of a command as redis-cli reads them.
pub(super) fn words(line: &str) -> Words {
    let (mut line, mut spans) = (line.as_bytes().to_vec(), Vec::new());
    split_line(&mut line, &mut spans).expect("quotes that close");
    spans.iter().map(|span| span.of(&line).to_vec()).collect()
}

/// Says commands by a new connection, up to the first error; returns the last reply.
fn say(address: &str, commands: &[Words]) -> Vec<u8> {
    let (mut client, mut reply) = (Client::connect(address).unwrap(), Vec::new());
    for words in commands {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        reply = match client.call_raw(&words) {
            Ok((_, reply)) => reply,
            Err(error) => format!("-no reply: {error}\r\n").into_bytes(),
        };
        if reply.starts_with(b"-") {
            break;
        }
    }
    reply
}

/// SAVE and its like are errors as long as one of them is under way.
fn wait_for_saves(observer: &mut Client) {
    eventually("the end of all saves", || {
        let info = string(&observer.say("INFO persistence"));
        let is_over = |field: &str| info.contains(&format!("{field}_in_progress:0\r\n"));
        (is_over("rdb_bgsave") && is_over("aof_rewrite")).then_some(())
    });
}
