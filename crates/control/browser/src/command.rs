//! A command that a user has typed: which role may send it, to which shards it goes, and how replies are combined.
//!
//! ```text
//!   words --> spec (catalog) --> right --> bounds --> one shard, each key's shard, or all --> one reply
//! ```

use std::collections::BTreeMap;
use std::iter;
use std::time::{Duration, Instant};

use api::{
    ApiError, CommandAnswer, CommandHelp, CommandRequest, Edition, ErrorCode, PersonRole, Reply,
};
use base::number::{parse_cursor, parse_i64};
use base::text::size;
use base::{ShardId, Slot};
use catalog::routing::{ACROSS_SHARDS, Routing, SearchRound, routing};
use catalog::{Args, COMMANDS, Category, CommandSpec, Flag, Syntax, block_at, wait_ms};
use protocol::feeds::KEY_PREFIX;
use wire::resp::request::Span;
use wire::resp::response::Response;

use crate::client::{InstanceClient, NodeReplies, SendOptions};
use crate::link::Batch;
use crate::merge::merged;
use crate::reply::{number, shown, without_secrets};
use crate::rights::{Right, right};
use crate::target::{Access, Selector, followers};

/// How long a command may wait for an event.
const WAIT_MS_MAX: u64 = 5_000;
/// How long the reply may take. A change of settings waits for the config servers.
const ANSWER: Duration = Duration::from_secs(15);
/// Elements that one call of SCAN and its kin may ask for.
const SCAN_COUNT_MAX: i64 = 10_000;
/// Keys of several slots in one command.
const SPLIT_KEYS_MAX: usize = 1000;
/// The largest value that commands like GET and HGETALL may read as a whole, in bytes.
const VALUE_BYTES_MAX: u64 = 32 << 20;
/// How long a write waits for the in-sync replicas (ms), so that the next read from a replica shows the write.
const FOLLOW_MS: &[u8] = b"200";
/// The largest reply to a read of a change feed, in bytes. An entry holds a whole value, and cannot be read in parts.
const FEED_REPLY_BYTES_MAX: usize = 64 << 20;

/// A command with its entry in the catalog.
#[derive(Clone, Debug)]
pub struct TypedCommand {
    db: u16,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) spec: &'static CommandSpec,
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, text)
}

impl TypedCommand {
    pub fn new(request: &CommandRequest) -> Result<TypedCommand, ApiError> {
        let words: Option<Vec<_>> = request.words.iter().map(|word| word.to_vec()).collect();
        let words = words.ok_or_else(|| invalid("words: that is no base 64"))?;
        let name = words.first().ok_or_else(|| invalid("words: a command has at least one"))?;
        let unknown = || {
            let name = String::from_utf8_lossy(&name[..name.len().min(64)]).into_owned();
            invalid(format!("there is no command {name:?}"))
        };
        let command = catalog::find(name).ok_or_else(unknown)?;
        let subcommand = words.get(1).and_then(|word| catalog::find_subcommand(command, word));
        let spec = subcommand.unwrap_or(command);
        if !spec.accepts(words.len()) {
            let text = format!("it is written: {} {}", title(spec), Syntax(spec));
            return Err(invalid("wrong number of arguments").hint(text.trim_end()));
        }
        Ok(TypedCommand { db: request.db, words, spec })
    }

    /// Fails unless a user with this role may send the command to the instance `name`.
    pub fn check(
        &self,
        role: Option<PersonRole>,
        name: &str,
        confirm: &str,
    ) -> Result<(), ApiError> {
        let title = title(self.spec);
        let needed = match right(self.spec) {
            Right::Since(role) | Right::Confirmed(role) => role,
            Right::Nobody(text) => {
                let text = text.replace("NAME", name);
                return Err(invalid(format!("{title} cannot be used here: {text}")));
            }
        };
        if role.is_none_or(|role| role < needed) {
            let text = format!("{title} is for users with the role {needed}");
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        if matches!(right(self.spec), Right::Confirmed(_)) && confirm != name {
            let text = format!("{title} concerns all data or all clients of {name}");
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("name the instance again in `confirm`"));
        }
        self.check_wait()?;
        self.check_count()
    }

    /// Whether the command may change something, and so belongs in the audit log.
    pub fn is_change(&self) -> bool {
        match right(self.spec) {
            // A consumer sends these commands all the time, and they would displace the other entries.
            _ if self.reads_feed() => false,
            Right::Since(role) => role > PersonRole::Viewer,
            Right::Confirmed(_) => true,
            // The command was not executed, and may contain a password.
            Right::Nobody(_) => false,
        }
    }

    /// Whether the command reads or acknowledges entries of change feeds, and has no other key.
    fn reads_feed(&self) -> bool {
        let is_feed = |at: &usize| self.words[*at].starts_with(KEY_PREFIX.as_bytes());
        matches!(self.spec.name, "xread" | "xreadgroup" | "xack") && {
            let keys = self.keys();
            !keys.is_empty() && keys.iter().all(is_feed)
        }
    }

    fn may_write(&self) -> bool {
        self.spec.has(Flag::Write) || self.spec.categories.contains(Category::Scripting)
    }

    fn check_wait(&self) -> Result<(), ApiError> {
        if !self.spec.has(Flag::Blocking) {
            return Ok(());
        }
        let (mut buffer, mut spans) = (Vec::new(), Vec::new());
        for word in &self.words {
            spans.push(Span { start: buffer.len(), length: word.len() });
            buffer.extend_from_slice(word);
        }
        let args = Args::new(&buffer, &spans);
        let reads_streams = matches!(self.spec.name, "xread" | "xreadgroup");
        let is_bounded = match wait_ms(self.spec, &args) {
            Some(ms) => ms <= WAIT_MS_MAX,
            None => reads_streams && block_at(&args).is_none(),
        };
        let text = format!("it may wait for {} s at most", WAIT_MS_MAX / 1000);
        if is_bounded { Ok(()) } else { Err(invalid(text).hint("give it a shorter timeout")) }
    }

    fn check_count(&self) -> Result<(), ApiError> {
        if !matches!(self.spec.name, "scan" | "hscan" | "sscan" | "zscan") {
            return Ok(());
        }
        let mut pairs = self.words.windows(2);
        let count = pairs.find(|pair| pair[0].eq_ignore_ascii_case(b"COUNT"));
        let count = count.and_then(|pair| parse_i64(&pair[1])).unwrap_or(0);
        match count <= SCAN_COUNT_MAX {
            true => Ok(()),
            false => Err(invalid(format!("COUNT: at most {SCAN_COUNT_MAX} here"))),
        }
    }

    /// Positions of its keys, or of the channel that it publishes to.
    fn keys(&self) -> Vec<usize> {
        let mut at = Vec::new();
        // If the keys cannot be found in the arguments, the node will reply with an error.
        let _ = catalog::keys(self.spec, self.words.as_slice(), |position, _| at.push(position));
        at.extend(catalog::channels(self.spec, self.words.len()).at);
        at
    }

    /// The command as it is sent to a node. SCAN gets an option that lets its cursor continue across shards.
    fn batch(&self) -> Batch {
        let mut words: Vec<&[u8]> = self.words.iter().map(Vec::as_slice).collect();
        if self.spec.name == "scan" {
            words.splice(2..2, ACROSS_SHARDS);
        }
        Batch::of(&words)
    }

    fn access(&self) -> Access {
        // Replicas do not know how the keys of their master are used, and serve no feeds.
        let is_about_use = matches!(self.spec.name, "object|freq" | "object|idletime" | "touch");
        match self.spec.has(Flag::Readonly) && !is_about_use && !self.reads_feed() {
            true => Access::Read,
            false => Access::Write,
        }
    }

    /// The slot that a command names otherwise than by a key.
    fn named_slot(&self) -> Option<Slot> {
        match self.spec.name {
            "scan" => parse_cursor(&self.words[1]).and_then(Slot::of_cursor),
            "cluster|countkeysinslot" | "cluster|getkeysinslot" => {
                let slot = parse_i64(&self.words[2]).and_then(|slot| u16::try_from(slot).ok());
                slot.and_then(Slot::new)
            }
            _ => None,
        }
    }
}

/// `SET`, `CLIENT LIST`.
fn title(spec: &CommandSpec) -> String {
    spec.name.replace('|', " ").to_ascii_uppercase()
}

/// The commands that a user with this role may use, for completion and help.
pub fn help(role: PersonRole) -> Vec<CommandHelp> {
    let usable = COMMANDS.iter().filter(|spec| !spec.is_container() || spec.accepts(1));
    let help = |spec: &CommandSpec| {
        let (needed, dangerous) = match right(spec) {
            Right::Since(needed) => (needed, false),
            Right::Confirmed(needed) => (needed, true),
            Right::Nobody(_) => return None,
        };
        (role >= needed).then(|| CommandHelp {
            name: title(spec),
            group: spec.group.name().to_owned(),
            summary: spec.docs.summary.to_owned(),
            arguments: Syntax(spec).to_string(),
            writes: spec.has(Flag::Write),
            dangerous,
        })
    };
    let mut all: Vec<CommandHelp> = usable.filter_map(help).collect();
    all.sort_by_cached_key(|command| command.name.clone());
    all
}

/// Sends the command to the right shards. An error reply of a node is a successful result.
pub async fn execute(
    client: &InstanceClient,
    typed: &TypedCommand,
    role: Option<PersonRole>,
) -> Result<CommandAnswer, ApiError> {
    check_size(client, typed).await?;
    let begun = Instant::now();
    let (node, mut reply) = send(client, typed).await?;
    if typed.spec.name == "config|get" && role < Some(PersonRole::Administrator) {
        let is_secret = |name: &str| !protocol::parameters::is_public(name);
        reply = without_secrets(reply, &is_secret);
    }
    let took_us = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
    Ok(CommandAnswer { reply, node, took_us })
}

async fn send(client: &InstanceClient, typed: &TypedCommand) -> Result<(String, Reply), ApiError> {
    let (shards, grouping) = (client.shards()?, client.grouping()?);
    let mut slots: BTreeMap<Slot, Vec<usize>> = BTreeMap::new();
    for at in typed.keys() {
        slots
            .entry(catalog::routing::slot_of_name(typed.spec, &typed.words[at], &grouping))
            .or_default()
            .push(at);
    }
    let is_split =
        slots.len() > 1 && can_be_split(typed.spec) && client.edition()? == Edition::Cluster;
    if is_split {
        return split(client, typed, slots).await;
    }
    let named = typed.named_slot().or_else(|| slots.into_keys().next());
    let selector = match (named, shards.as_slice()) {
        (Some(slot), _) => Selector::Slot(slot),
        (None, [first, _, ..]) if routing(typed.spec) != Routing::AllShards => {
            Selector::Shard(*first)
        }
        (None, [only]) => Selector::Shard(*only),
        // A cursor of the browser holds its rows at one shard.
        (None, _)
            if typed.spec.is(catalog::Property::Searches)
                && typed.spec.name != "ft.cursor|read" =>
        {
            return search(client, typed).await;
        }
        (None, _) => return send_to_all_shards(client, typed).await,
    };
    let received = send_to_shard(client, typed, selector, typed.batch()).await?;
    Ok((received.node.to_string(), shown(received.first())))
}

/// Commands whose parts are independent of each other, and whose replies add up.
fn can_be_split(spec: &CommandSpec) -> bool {
    matches!(spec.name, "del" | "exists" | "mget" | "touch" | "unlink")
}

/// `slots`: positions of the keys in each of them.
async fn split(
    client: &InstanceClient,
    typed: &TypedCommand,
    slots: BTreeMap<Slot, Vec<usize>>,
) -> Result<(String, Reply), ApiError> {
    let count = typed.words.len() - 1;
    if count > SPLIT_KEYS_MAX {
        return Err(invalid(format!("at most {SPLIT_KEYS_MAX} keys of several slots")));
    }
    let mut shards: BTreeMap<ShardId, Vec<Vec<usize>>> = BTreeMap::new();
    for (slot, positions) in slots {
        shards.entry(client.shard_with(slot)?).or_default().push(positions);
    }
    let is_list = typed.spec.name == "mget";
    // Values that no reply contains are shown as truncated.
    let (mut nodes, mut sum, mut values) = (Vec::new(), 0, vec![Reply::Cut(1); count]);
    for (shard, parts) in shards {
        let mut batch = Batch::default();
        for positions in &parts {
            let keys = positions.iter().map(|at| typed.words[*at].as_slice());
            let words: Vec<&[u8]> = iter::once(typed.words[0].as_slice()).chain(keys).collect();
            batch.add(&words);
        }
        let received = send_to_shard(client, typed, Selector::Shard(shard), batch).await?;
        nodes.push(received.node.to_string());
        for (positions, reply) in parts.into_iter().zip(received.replies) {
            match reply {
                Response::Array(items) if is_list => {
                    for (at, item) in positions.into_iter().zip(items) {
                        values[at - 1] = shown(item);
                    }
                }
                reply @ Response::Integer(_) => sum += number(&reply),
                other => return Ok((nodes.join(", "), shown(other))),
            }
        }
    }
    let sum = Reply::Integer(i64::try_from(sum).unwrap_or(i64::MAX));
    Ok((nodes.join(", "), if is_list { Reply::Array(values) } else { sum }))
}

/// Sends the command to all shards, one after the other.
async fn send_to_all_shards(
    client: &InstanceClient,
    typed: &TypedCommand,
) -> Result<(String, Reply), ApiError> {
    let (mut nodes, mut replies) = (Vec::new(), Vec::new());
    for shard in client.shards()? {
        let received = send_to_shard(client, typed, Selector::Shard(shard), typed.batch()).await?;
        nodes.push(received.node.to_string());
        replies.push((shard.to_string(), received.first()));
    }
    Ok((nodes.join(", "), merged(typed.spec, replies)))
}

/// Asks the shards in the rounds of a proxy: see [`SearchRound`].
async fn search(
    client: &InstanceClient,
    typed: &TypedCommand,
) -> Result<(String, Reply), ApiError> {
    let (shards, mut messages) = (client.shards()?, Vec::new());
    let ask = |shard: ShardId, round: SearchRound, messages: &[Vec<u8>]| {
        let count = messages.len().to_string();
        let rest = messages.iter().chain(&typed.words[1..]).map(Vec::as_slice);
        let words = Vec::from_iter(
            [&typed.words[0], round.marker(), count.as_bytes()].into_iter().chain(rest),
        );
        send_to_shard(client, typed, Selector::Shard(shard), Batch::of(&words))
    };
    for _ in ["counts", "parts"] {
        let (mut answers, mut has_parts) = (Vec::new(), true);
        for shard in &shards {
            let received = ask(*shard, SearchRound::Part, &messages).await?;
            if received.is_cut {
                return Err(invalid(
                    "the answer of a shard is too large. Ask for fewer documents or fields"
                        .to_owned(),
                ));
            }
            let node = received.node.to_string();
            match received.first() {
                Response::Bulk(part) => answers.push(part),
                Response::Array(counts) => {
                    answers.extend(counts.iter().filter_map(Response::as_bytes).map(Vec::from));
                    has_parts = false;
                }
                error => return Ok((node, shown(error))),
            }
        }
        messages = answers;
        if has_parts {
            break;
        }
    }
    let received = ask(shards[0], SearchRound::Finish, &messages).await?;
    Ok((received.node.to_string(), shown(received.first())))
}

/// Sends a batch to one shard. A write also waits for the replicas.
async fn send_to_shard(
    client: &InstanceClient,
    typed: &TypedCommand,
    selector: Selector,
    mut batch: Batch,
) -> Result<NodeReplies, ApiError> {
    let access = typed.access();
    if access == Access::Write && typed.may_write() && !typed.reads_feed() {
        let count =
            client.browser.with(|state, _, _| followers(state, &client.instance, selector))?;
        if count > 0 {
            batch.add(&[b"WAIT", count.to_string().as_bytes(), FOLLOW_MS]);
        }
    }
    let mut options =
        SendOptions { answer: ANSWER, is_typed: true, ..SendOptions::new(typed.db, access) };
    if typed.reads_feed() {
        options.bytes_max = FEED_REPLY_BYTES_MAX;
    }
    client.send(selector, options, &batch).await
}

/// Refuses to read a huge value as a whole: the node would copy all of it.
async fn check_size(client: &InstanceClient, typed: &TypedCommand) -> Result<(), ApiError> {
    let is_whole = matches!(
        typed.spec.name,
        "dump" | "get" | "hgetall" | "hkeys" | "hvals" | "smembers" | "sort_ro"
    );
    if !is_whole {
        return Ok(());
    }
    let key = typed.words[1].as_slice();
    let usage = Batch::of(&[b"MEMORY", b"USAGE", key]);
    let selector = Selector::Slot(client.grouping()?.slot_of(key));
    let received = client.send(selector, SendOptions::new(typed.db, Access::Read), &usage).await?;
    let bytes = number(&received.first());
    if bytes <= VALUE_BYTES_MAX {
        return Ok(());
    }
    let text = format!("the value has {}, too much to be read at once", size(bytes as f64));
    Err(invalid(text).hint("look at it page by page, or use GETRANGE, HSCAN, SSCAN"))
}

#[cfg(test)]
mod tests {
    use api::Bytes;

    use super::*;

    fn typed(line: &str) -> Result<TypedCommand, ApiError> {
        let words = line.split(' ').filter(|word| !word.is_empty());
        let words = words.map(|word| Bytes::Text(word.to_owned())).collect();
        TypedCommand::new(&CommandRequest { db: 0, words, confirm: String::new() })
    }

    #[test]
    fn people_send_what_their_role_allows() {
        let check = |line: &str, role, confirm: &str, expect: Option<ErrorCode>| {
            let checked = typed(line).unwrap().check(Some(role), "shop", confirm);
            assert_eq!(checked.err().map(|error| error.code), expect, "{line} by {role}");
        };
        let (viewer, operator) = (PersonRole::Viewer, PersonRole::Operator);
        let (forbidden, invalid) = (Some(ErrorCode::Forbidden), Some(ErrorCode::Invalid));
        check("get a", viewer, "", None);
        check("SET a 1", viewer, "", forbidden);
        check("SET a 1", operator, "", None);
        check("CONFIG SET maxmemory 1", operator, "", forbidden);
        check("CONFIG GET maxmemory", operator, "", None);
        check("CONFIG GET maxmemory", viewer, "", forbidden);
        check("CONFIG SET maxmemory 1", PersonRole::Administrator, "", None);
        check("FLUSHALL", viewer, "shop", forbidden);
        check("FLUSHALL", operator, "", Some(ErrorCode::Conflict));
        check("FLUSHALL", operator, "shop2", Some(ErrorCode::Conflict));
        check("FLUSHALL", operator, "shop", None);
        check("SUBSCRIBE a", PersonRole::Administrator, "", invalid);
        check("SHUTDOWN", PersonRole::Administrator, "shop", invalid);
        check("KEYS *", viewer, "", invalid);
        check("BLPOP a 2", operator, "", None);
        check("BLPOP a 0", operator, "", invalid);
        check("BLPOP a 60", operator, "", invalid);
        check("XREAD STREAMS a 0", viewer, "", None);
        check("XREAD BLOCK 0 STREAMS a 0", viewer, "", invalid);
        check("SCAN 0 COUNT 1000", viewer, "", None);
        check("HSCAN a 0 COUNT 1000000", viewer, "", invalid);
        let nobody = typed("GET a").unwrap().check(None, "shop", "");
        assert_eq!(nobody.unwrap_err().code, ErrorCode::Forbidden);
    }

    #[test]
    fn refusals_name_the_instance() {
        let error = typed("FAILOVER").unwrap().check(Some(PersonRole::Administrator), "shop", "");
        let text = error.unwrap_err().to_string();
        assert!(text.contains("`pollux instance failover shop`"), "{text}");
    }

    #[test]
    fn what_is_no_command_is_refused_with_help() {
        for (line, expect) in [
            ("", "at least one"),
            ("NONSENSE a", "no command \"NONSENSE\""),
            ("get", "GET key"),
            ("CLIENT KILL", "CLIENT KILL "),
        ] {
            let text = typed(line).unwrap_err().to_string();
            assert!(text.contains(expect), "{line}: {text}");
        }
        let words = vec![Bytes::Base64("*".to_owned())];
        assert!(
            TypedCommand::new(&CommandRequest { db: 0, words, confirm: String::new() }).is_err()
        );
    }

    #[test]
    fn commands_know_their_slots_and_nodes() {
        let set = typed("SET a 1").unwrap();
        assert_eq!((set.keys(), set.access(), set.is_change()), (vec![1], Access::Write, true));
        let get = typed("MGET a b").unwrap();
        assert_eq!((get.keys(), get.access(), get.is_change()), (vec![1, 2], Access::Read, false));
        assert_eq!(typed("PUBLISH news 1").unwrap().keys(), [1]);
        assert_eq!(typed("SCAN 0").unwrap().named_slot(), Slot::new(0));
        assert_eq!(typed("CLUSTER COUNTKEYSINSLOT 7").unwrap().named_slot(), Slot::new(7));
        assert_eq!(typed("INFO").unwrap().named_slot(), None);
    }

    #[test]
    fn reads_of_feeds_go_to_the_master_and_stay_out_of_the_audit_log() {
        for (line, access, is_change) in [
            ("XREAD STREAMS pollux:feed:a 0", Access::Write, false),
            ("XREADGROUP GROUP g c STREAMS pollux:feed:a >", Access::Write, false),
            ("XACK pollux:feed:a g 1-0", Access::Write, false),
            ("XGROUP DESTROY pollux:feed:a g", Access::Write, true),
            ("XREADGROUP GROUP g c STREAMS pollux:feed:a jobs > >", Access::Write, true),
            ("XREAD STREAMS jobs 0", Access::Read, false),
        ] {
            let typed = typed(line).unwrap();
            assert_eq!((typed.access(), typed.is_change()), (access, is_change), "{line}");
        }
    }

    #[test]
    fn help_is_of_commands_that_the_person_may_use() {
        let (few, all) = (help(PersonRole::Viewer), help(PersonRole::Administrator));
        let has = |help: &[CommandHelp], name: &str| help.iter().any(|it| it.name == name);
        assert!(has(&few, "GET") && has(&few, "CLIENT LIST") && has(&few, "COMMAND"));
        assert!(!has(&few, "SET") && !has(&few, "CONFIG SET") && !has(&few, "CLIENT"));
        assert!(has(&all, "SET") && has(&all, "CONFIG SET") && !has(&all, "SHUTDOWN"));
        let flush = all.iter().find(|it| it.name == "FLUSHALL").unwrap();
        assert!(flush.dangerous && flush.writes);
    }
}
