//! The replacement of a lost shard asks an older shard for the key groups before it serves.
//!
//! With other groups, the replacement would accept keys that other shards hold.
//!
//! | the replacement | with the answer |
//! |---|---|
//! | is empty | takes that grouping, and then the functions, indexes and aliases of an older shard |
//! | comes from an archive that lacks the last rounds | redirects the keys that those rounds moved away, until new rounds have run |
//!
//! A master cannot tell whether its data is from such an archive, so every new master asks. Most masters serve meanwhile.
//! Until the answer comes, a master tells nobody its grouping, and admits no round.

use std::task::Poll;

use base::{Grouping, Slot, Tick};
use protocol::Verb;
use replication::slots::{Question, SlotsTarget};
use wire::resp::response::Response;

use crate::basics::holds::Debt;
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

/// The time between two requests, ms.
const RETRY_MS: u64 = 50;
/// The same after [`WAIT_MS_MAX`].
const LATE_RETRY_MS: u64 = 500;
/// The longest wait of a shard with data, ms. Such a shard also asks after a failover during a change of the groups.
const WAIT_MS_MAX: u64 = 2_000;

#[derive(Debug, Default)]
pub(crate) struct GroupingRequest {
    pending: Option<Question<Response>>,
    attempts: usize,
    retry_at: Tick,
    /// Present while a shard with data lacks the answer.
    begun: Option<Tick>,
    /// An empty shard has the grouping, and asks for the definitions.
    wants_definitions: bool,
}

impl GroupingRequest {
    fn is_late(&self, now: Tick) -> bool {
        self.begun.is_some_and(|begun| now.ms_since(begun) >= WAIT_MS_MAX)
    }
}

impl Node {
    /// Whether this master does not know yet which keys belong to its slots. Reads wait, too.
    pub(crate) fn lacks_grouping(&self, keys: &Keyspace) -> bool {
        self.env.holds.owes(Debt::Slots) && (keys.is_blank() || self.may_lack_rounds(keys))
    }

    /// The grouping of the other shards, if this master lacks rounds that those shards have run.
    #[inline]
    pub(crate) fn grouping_ahead(&self) -> Option<&Grouping> {
        let is_master = || self.replication.as_ref().is_some_and(|role| role.is_master());
        self.grouping_ahead.as_ref().filter(|_| is_master())
    }

    /// Returns whether the shard may serve. The caller may write to the log, and calls again otherwise.
    pub(super) fn learn_grouping(&mut self, keys: &mut Keyspace, now: Tick) -> bool {
        self.grouping_ahead = None;
        if keys.is_blank() {
            return self.fill_blank(keys, now);
        }
        self.grouping_request.begun.get_or_insert(now);
        self.compare_grouping(keys, now);
        if !self.awaits_grouping() || !self.may_lack_rounds(keys) {
            return true;
        }
        // Assume that the other shards have run all rounds. An error for the keys in doubt is better than a lost write.
        let wanted = &self.env.config.settings().keep_together;
        let is_late = self.grouping_request.is_late(now);
        self.grouping_ahead = is_late.then(|| Grouping::NONE.with(&(0..Slot::COUNT), wanted));
        is_late
    }

    /// [`Node::learn_grouping`] for an empty shard.
    fn fill_blank(&mut self, keys: &mut Keyspace, now: Tick) -> bool {
        if !self.grouping_request.wants_definitions {
            // Without the parameter, groups exist only while they are being dissolved. Then the shard asks only once.
            let needs_answer = !self.env.config.settings().keep_together.is_empty();
            let Poll::Ready(theirs) = self.ask_for_grouping(now, needs_answer) else {
                return false;
            };
            theirs.inspect(|grouping| keys.adopt_grouping(grouping));
            self.grouping_request =
                GroupingRequest { wants_definitions: true, ..Default::default() };
        }
        // A master before 0.6.0 does not know this request, so a refusal is final.
        let Poll::Ready(json) = self.ask_older_shard(Verb::Definitions, now, false) else {
            return false;
        };
        if let Some(json) = json
            && let Err(error) =
                crate::context::definitions::add(&json, keys, &mut self.scripts.functions)
        {
            tracing::warn!(%error, "the definitions of the other shards cannot be read");
        }
        self.grouping_request = GroupingRequest::default();
        true
    }

    #[inline]
    pub(crate) fn awaits_grouping(&self) -> bool {
        self.grouping_request.begun.is_some()
    }

    /// Advances the request of a shard with data.
    pub(crate) fn compare_grouping(&mut self, keys: &Keyspace, now: Tick) {
        if !self.replication.as_ref().is_some_and(|role| role.is_master()) {
            self.grouping_request = GroupingRequest::default();
        } else if keys.transactions.table.is_all_locked() {
            // A round may be changing the grouping, and would outdate the answer.
            self.grouping_request.pending = None;
        } else if let Poll::Ready(theirs) = self.ask_for_grouping(now, true) {
            self.grouping_ahead = theirs.filter(|theirs| theirs != keys.grouping());
            self.grouping_request = GroupingRequest::default();
        }
    }

    /// A round begins. A master that lacks rounds asks again afterwards, because the round may change the other shards too.
    pub(crate) fn note_round(&mut self, keys: &Keyspace) {
        self.grouping_ahead.take_if(|ahead| ahead == keys.grouping());
        let begun = self.grouping_ahead.as_ref().map(|_| self.env.tick);
        self.grouping_request = GroupingRequest { begun, ..GroupingRequest::default() };
    }

    /// A shard with an open round does not wait: the other shards answer only after that round.
    fn may_lack_rounds(&self, keys: &Keyspace) -> bool {
        keys.grouping().first_difference(&self.env.config.settings().keep_together).is_some()
            && !keys.transactions.table.is_all_locked()
    }

    fn ask_for_grouping(&mut self, now: Tick, needs_answer: bool) -> Poll<Option<Grouping>> {
        self.ask_older_shard(Verb::Grouping, now, needs_answer).map(|text| Grouping::parse(&text?))
    }

    /// `None`: no shard answers. `needs_answer`: a failed request is repeated.
    fn ask_older_shard(
        &mut self,
        verb: Verb,
        now: Tick,
        needs_answer: bool,
    ) -> Poll<Option<Vec<u8>>> {
        // A shard without slots gets the grouping with its first slots.
        let sharding = self.sharding.as_ref().filter(|sharding| !sharding.has_no_slots());
        let (Some(sharding), Some(role)) = (sharding, &self.replication) else {
            return Poll::Ready(None);
        };
        let unanswered = |is_final: bool| {
            if is_final || !needs_answer { Poll::Ready(None) } else { Poll::Pending }
        };
        let request = &mut self.grouping_request;
        let retry_at = now.plus_ms(if request.is_late(now) { LATE_RETRY_MS } else { RETRY_MS });
        if let Some(pending) = &request.pending {
            let Some(answer) = pending.outcome() else { return Poll::Pending };
            (request.pending, request.retry_at) = (None, retry_at);
            if let Ok(Response::Bulk(text)) = answer {
                return Poll::Ready(Some(text));
            }
            // A master of 0.4.0 answers only proxies.
            return unanswered(answer.is_err_and(|why| why.contains("a proxy says POLLUX SERVE")));
        }
        // Only older shards are asked, so the shards of a new instance do not wait for each other in a circle.
        let mut older = Vec::from_iter(&sharding.routes().shards);
        older.retain(|route| route.shard < sharding.owner().shard && !route.slots.is_empty());
        let masters =
            Vec::from_iter(older.iter().filter_map(|it| Some((it.shard, it.master.as_ref()?))));
        if masters.is_empty() {
            return unanswered(older.is_empty());
        }
        if now >= request.retry_at {
            let (shard, master) = masters[request.attempts % masters.len()];
            (request.attempts, request.retry_at) = (request.attempts + 1, retry_at);
            let (identity, epoch) = (role.identity().clone(), role.epoch());
            let target =
                SlotsTarget { identity, epoch, shard, node: master.node, address: master.address };
            let words = vec![Verb::COMMAND.into(), verb.name().into()];
            request.pending = Question::send(target, words, self.front.net.wake_handle())
                .inspect_err(|error| tracing::warn!(%error, %shard, "cannot ask an older shard"))
                .ok();
        }
        Poll::Pending
    }
}
