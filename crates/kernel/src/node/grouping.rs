//! An empty shard takes the key groups of an older shard before it serves.
//!
//! The replacement of a lost shard begins with slots and without groups. That shard would accept keys that other shards hold.
//! No round changes the grouping meanwhile, because a round needs every shard.

use base::{Grouping, Tick};
use protocol::Verb;
use replication::slots::{Question, SlotsTarget};
use wire::resp::response::Response;

use crate::keyspace::Keyspace;
use crate::node::Node;

/// The time between two requests, ms.
const RETRY_MS: u64 = 50;

#[derive(Debug, Default)]
pub(crate) struct GroupingRequest {
    pending: Option<Question<Response>>,
    attempts: usize,
    retry_at: Tick,
}

impl Node {
    /// Returns whether the shard has its grouping. The caller may write to the log, and calls again otherwise.
    pub(super) fn learn_grouping(&mut self, keys: &mut Keyspace, now: Tick) -> bool {
        let (Some(sharding), Some(role)) = (&self.sharding, &self.replication) else { return true };
        // A shard without slots gets the grouping with its first slots.
        if !keys.is_blank() || sharding.has_no_slots() {
            return true;
        }
        // Without the parameter, groups exist only while they are being dissolved. Then the shard asks only once.
        let needs_answer = !self.env.config.settings().keep_together.is_empty();
        let request = &mut self.grouping_request;
        if let Some(pending) = &request.pending {
            let Some(answer) = pending.outcome() else { return false };
            (request.pending, request.retry_at) = (None, now.plus_ms(RETRY_MS));
            if let Ok(Response::Bulk(text)) = &answer
                && let Some(grouping) = Grouping::parse(text)
            {
                keys.adopt_grouping(&grouping);
                return true;
            }
            // A master of 0.4.0 answers only proxies.
            let is_unsupported = answer.is_err_and(|why| why.contains("a proxy says POLLUX SERVE"));
            return is_unsupported || !needs_answer;
        }
        // Only older shards are asked, so the shards of a new instance do not wait for each other in a circle.
        let mut older = Vec::from_iter(&sharding.routes().shards);
        older.retain(|route| route.shard < sharding.owner().shard && !route.slots.is_empty());
        let masters =
            Vec::from_iter(older.iter().filter_map(|it| Some((it.shard, it.master.as_ref()?))));
        if masters.is_empty() {
            return older.is_empty() || !needs_answer;
        }
        if now >= request.retry_at {
            let (shard, master) = masters[request.attempts % masters.len()];
            (request.attempts, request.retry_at) = (request.attempts + 1, now.plus_ms(RETRY_MS));
            let (identity, epoch) = (role.identity().clone(), role.epoch());
            let target =
                SlotsTarget { identity, epoch, shard, node: master.node, address: master.address };
            let words = vec![Verb::COMMAND.into(), Verb::Grouping.name().into()];
            request.pending = Question::send(target, words, self.front.net.wake_handle())
                .inspect_err(
                    |error| tracing::warn!(%error, %shard, "cannot ask for the key groups"),
                )
                .ok();
        }
        false
    }
}
