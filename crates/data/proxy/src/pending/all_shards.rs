//! Commands for all shards. DBSIZE and FLUSHALL must not miss a shard, even if this proxy's routes do not list it yet.
//!
//! ```text
//!   to each known shard:  DBSIZE, POLLUX MAP <version>  -->  a node with newer routes names its shards
//!   one of these shards was left out:  wait for those routes, then send to it too; without them, an error after 10 s
//!   a node answers KEYS or DBSIZE with other key groups than the proxy's:  run the command again, as a transaction
//!   a node answers INFO while it loads:  send to all shards again; after 10 s, answer with `loading:1`
//! ```

use std::mem;

use base::ShardId;
use catalog::CommandSpec;
use protocol::Verb;
use protocol::proxied::REGROUPED;

use super::gathers::Plan;
use crate::env::Env;
use crate::link::PATIENCE_MS;
use crate::map::parse_layout;
use crate::request::last_reply;
use crate::routing::Router;
use crate::routing::dispatch::counts_all_keys;
use crate::split::{Next, Part, SplitCommand};

/// A command that each shard must answer.
#[derive(Debug)]
pub(crate) struct AllShards {
    split: SplitCommand,
    /// The request for each shard.
    part: Part,
    /// The length of the command in that request, without POLLUX MAP.
    command_bytes: usize,
    is_regrouped: bool,
    asked: Vec<ShardId>,
    replies: Vec<Vec<u8>>,
    /// The newest routes that a node has named: their version and shards.
    newest: (u64, Vec<ShardId>),
    /// INFO waits for loading shards until this time, on the clock of the worker.
    loaded_by_ms: u64,
}

impl AllShards {
    /// Stores the replies of shards. Each ends with the reply to POLLUX MAP.
    pub(crate) fn take(&mut self, replies: Vec<Vec<u8>>) {
        for mut bytes in replies {
            let last = last_reply(&bytes);
            if let Some((version, layout)) = parse_layout(last).filter(|it| it.0 > self.newest.0) {
                self.newest = (version, layout.iter().map(|(shard, _)| *shard).collect());
            }
            self.is_regrouped |=
                last.strip_prefix(b"+").is_some_and(|it| it.starts_with(REGROUPED.as_bytes()));
            bytes.truncate(bytes.len() - last.len());
            self.replies.push(bytes);
        }
    }

    /// The command that must run again because keys may have moved between the shards' replies. `None`: the replies agree.
    pub(crate) fn to_repeat(&self) -> Option<&[u8]> {
        self.is_regrouped.then(|| &self.part.request[..self.command_bytes])
    }

    pub(crate) fn finish(&mut self) -> Next {
        self.split.next(mem::take(&mut self.replies))
    }
}

/// The plan for `parts`, which hold the same request for each shard. Appends POLLUX MAP to each part.
pub(crate) fn plan(
    spec: &CommandSpec,
    split: SplitCommand,
    parts: &mut [Part],
    env: &Env,
    router: &Router,
) -> Plan {
    let known = env.view.confirmed_version().to_string();
    let grouping = counts_all_keys(spec).then(|| router.map.grouping.to_string());
    let words = Vec::from_iter([&known].into_iter().chain(&grouping).map(String::as_bytes));
    let command_bytes = parts[0].request.len();
    for part in parts.iter_mut() {
        Verb::Map.encode(&mut part.request, &words);
        part.replies += 1;
    }
    let asked = router.map.shards().iter().map(|route| route.shard).collect();
    let (part, replies, newest) = (parts[0].clone(), Vec::new(), (0, Vec::new()));
    let loaded_by_ms = env.now_ms + PATIENCE_MS;
    Plan::AllShards(Box::new(AllShards {
        split,
        part,
        command_bytes,
        is_regrouped: false,
        asked,
        replies,
        newest,
        loaded_by_ms,
    }))
}

/// The parts for shards that were left out; none if all have answered. `None`: the command must wait, because the routes
/// lack a shard or a shard is loading.
pub(crate) fn missing_parts(
    command: &mut AllShards,
    env: &Env,
    router: &Router,
) -> Option<Vec<Part>> {
    let is_premature = command.replies.iter().any(|reply| command.split.is_premature(reply));
    if is_premature && env.now_ms < command.loaded_by_ms {
        command.replies.clear();
        command.asked.clear();
        return None;
    }
    if command.asked.is_empty() {
        command.asked.extend(router.map.shards().iter().map(|route| route.shard));
        let all = 0..command.asked.len();
        return Some(all.map(|shard| Part { shard, ..command.part.clone() }).collect());
    }
    let (version, shards) = &command.newest;
    let missing = shards.iter().filter(|shard| !command.asked.contains(shard));
    let places: Vec<Option<usize>> = missing.map(|shard| router.map.place_of(*shard)).collect();
    if places.contains(&None) && env.view.routes.version < *version {
        return None;
    }
    let places = places.into_iter().flatten();
    command.asked.extend(places.clone().map(|place| router.map.shard(place).shard));
    Some(places.map(|shard| Part { shard, ..command.part.clone() }).collect())
}
