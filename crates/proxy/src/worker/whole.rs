//! Commands for all shards, while the routes of this proxy may lack one. DBSIZE must not count a part, nor FLUSHALL leave one.
//!
//! ```text
//!   to each known shard:  DBSIZE, POLLUX MAP <version>  -->  a node with newer routes names its shards
//!   one of them was not asked:  wait for these routes, then ask it too; without them, an error after 10 s
//!   a node answers INFO while it loads:  ask all shards again; after 10 s, answer with `loading:1`
//! ```

use std::mem;

use base::ShardId;
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::Worker;
use super::again::PATIENCE_MS;
use super::commands::last_reply;
use super::gather::{Answer, Plan};
use crate::lookout::parse_layout;
use crate::split::{Course, Next, Part};

const INCOMPLETE: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN this proxy does not know all shards: only some have carried out the command. Connect again and repeat it",
);

/// A command that each shard must answer.
#[derive(Debug)]
pub(crate) struct Whole {
    course: Course,
    /// What each shard is asked.
    part: Part,
    asked: Vec<ShardId>,
    replies: Vec<Vec<u8>>,
    /// The newest routes that a node has named: their version and shards.
    newest: (u64, Vec<ShardId>),
    /// INFO waits for loading shards until this time, on the clock of the worker.
    loaded_by_ms: u64,
}

impl Whole {
    /// Takes the replies of shards, each of which ends with that to POLLUX MAP.
    pub(crate) fn take(&mut self, replies: Vec<Vec<u8>>) {
        for mut bytes in replies {
            let last = last_reply(&bytes);
            if let Some((version, layout)) = parse_layout(last).filter(|it| it.0 > self.newest.0) {
                self.newest = (version, layout.iter().map(|(shard, _)| *shard).collect());
            }
            bytes.truncate(bytes.len() - last.len());
            self.replies.push(bytes);
        }
    }

    pub(crate) fn finish(&mut self) -> Next {
        self.course.next(mem::take(&mut self.replies))
    }
}

impl Worker {
    /// The plan for `parts`, which are the same request for each shard. Adds the question for newer routes to them.
    pub(super) fn plan_whole(&self, course: Course, parts: &mut [Part]) -> Plan {
        let known = self.view.routes.version.max(self.view.outlook.confirmed).to_string();
        for part in parts.iter_mut() {
            encode_command(&mut part.request, &[b"POLLUX", b"MAP", known.as_bytes()]);
            part.replies += 1;
        }
        let asked = self.map.shards().iter().map(|route| route.shard).collect();
        let (part, replies, newest) = (parts[0].clone(), Vec::new(), (0, Vec::new()));
        let loaded_by_ms = self.now_ms + PATIENCE_MS;
        Plan::Whole(Box::new(Whole { course, part, asked, replies, newest, loaded_by_ms }))
    }

    /// The parts for shards that were left out; none if all have answered. `None`: the command must wait, because the routes
    /// lack a shard or a shard is loading.
    pub(super) fn left_out(&self, whole: &mut Whole) -> Option<Vec<Part>> {
        let is_premature = whole.replies.iter().any(|reply| whole.course.is_premature(reply));
        if is_premature && self.now_ms < whole.loaded_by_ms {
            whole.replies.clear();
            whole.asked.clear();
            return None;
        }
        if whole.asked.is_empty() {
            whole.asked.extend(self.map.shards().iter().map(|route| route.shard));
            let all = 0..whole.asked.len();
            return Some(all.map(|shard| Part { shard, ..whole.part.clone() }).collect());
        }
        let (version, shards) = &whole.newest;
        let missing = shards.iter().filter(|shard| !whole.asked.contains(shard));
        let places: Vec<Option<usize>> = missing.map(|shard| self.map.place_of(*shard)).collect();
        if places.contains(&None) && self.view.routes.version < *version {
            return None;
        }
        let places = places.into_iter().flatten();
        whole.asked.extend(places.clone().map(|place| self.map.shard(place).shard));
        Some(places.map(|shard| Part { shard, ..whole.part.clone() }).collect())
    }

    /// Keeps an answer until the next routes or the next beat.
    pub(super) fn await_routes(&mut self, answer: Answer) {
        if self.now_ms - answer.manner.asked_ms > PATIENCE_MS {
            self.profiles.release(answer.profile);
            return self.deliver_error(answer.to, 1, &INCOMPLETE);
        }
        let client = self.client_behind(answer.to);
        if let Some(client) = client.and_then(|token| self.ends.client_mut(token)) {
            client.flow.must_settle = true;
        }
        self.unrouted.push(answer);
    }

    /// Goes on with the answers that wait for routes.
    pub(super) fn resume_unrouted(&mut self) {
        for answer in mem::take(&mut self.unrouted) {
            self.gather(answer, Vec::new());
        }
    }
}
