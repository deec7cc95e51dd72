//! A master's part in cuts (`crate::data::cuts`): the master of the first shard draws one cut a second, and the other masters answer.

use base::NodeId;
use net::Token;
use protocol::{Verb, cuts};
use replication::bus::{Answers, Questions};
use transactions::Pause;
use wire::resp::reply::ErrorReply;
use wire::resp::response::Response;

use crate::basics::clock::monotonic_clock;
use crate::data::cuts::{Act, CutCoordinator, Heard, Ready};
use crate::data::keyspace::Keyspace;
use crate::policies::sharding::Sharding;
use crate::server::node::Node;

const NO_LINK: ErrorReply = ErrorReply::new("ERR this node has a newer link, or none");
const OTHER_SLOTS: ErrorReply =
    ErrorReply::new("STALE the shard of this node has other slots by its routes");
const BUSY: ErrorReply = ErrorReply::new("BUSY this node cannot write a mark at the moment");
const OVERTAKEN: ErrorReply = ErrorReply::new("STALE the log has a newer cut");
/// A master counts as busy with transactions for this long after a step, ms.
const BUSY_MS: u64 = 250;

impl Node {
    fn hold_ms(&self) -> u64 {
        cuts::hold_ms(self.sharding.as_ref().map_or(1, |sharding| sharding.shards_count()))
    }

    /// This master's reply to `POLLUX READY` before a cut. `None`: the master cannot take part.
    pub(crate) fn ready_for_cut(&self, keys: &Keyspace) -> Option<Ready> {
        let is_settled = self.sharding.as_ref().is_some_and(|it| !it.is_handing_over());
        let is_leading = self.replication.as_ref().is_some_and(|role| role.is_master());
        // A running script is in the middle of its group of ops, which a cut must not split.
        let is_free = self.scripts.running.is_none() && self.may_mark(keys, monotonic_clock());
        let cut = keys.newest_cut();
        let has_written = keys.newest_op() != cut.op;
        let ready = Ready { now: keys.now(), newest: cut.number, has_written };
        (is_settled && is_leading && is_free).then_some(ready)
    }

    /// Lets no transaction begin until the cut is over. Returns whether the cut must wait for open transactions.
    pub(crate) fn drain_for_cut(&self, keys: &mut Keyspace) -> bool {
        let (table, now) = (&mut keys.transactions.table, monotonic_clock());
        if self.participant.stepped_at.is_some_and(|at| now.ms_since(at) < BUSY_MS) {
            table.pause(Pause::Transactions, now.plus_ms(self.hold_ms()));
        }
        table.has_parts()
    }

    /// The check for `POLLUX READY` and `POLLUX HOLD`. `slots` are the slots that the coordinator expects this shard to have.
    pub(crate) fn check_cut(
        &self,
        keys: &Keyspace,
        (node, token): (NodeId, Token),
        slots: &[u8],
    ) -> Result<Ready, ErrorReply> {
        if !self.is_source(node, token) {
            return Err(NO_LINK);
        }
        let is_same = |sharding: &Sharding| sharding.slots().to_string().as_bytes() == slots;
        if !self.sharding.as_deref().is_some_and(is_same) {
            return Err(OTHER_SLOTS);
        }
        self.ready_for_cut(keys).ok_or(BUSY)
    }

    /// `POLLUX HOLD`: marks the cut in the log, and holds all writes that would follow the mark.
    pub(crate) fn hold_for_cut(
        &mut self,
        keys: &mut Keyspace,
        number: u64,
    ) -> Result<(), ErrorReply> {
        if keys.transactions.table.has_uncommitted() {
            return Err(BUSY);
        }
        if !keys.mark_cut(number) {
            return Err(OVERTAKEN);
        }
        self.env.holds.cut_until = keys.newest_cut().held_until(self.hold_ms());
        Ok(())
    }

    /// `POLLUX RELEASE`: writes go on. Returns whether the history of the shard has ended with the mark until now.
    pub(crate) fn release_cut(&mut self, keys: &mut Keyspace, number: u64) -> bool {
        keys.transactions.table.resume(Pause::Transactions);
        if keys.newest_cut().number == number {
            self.env.holds.cut_until = None;
        }
        keys.newest_cut().is_last(number, keys.newest_op())
            && self.replication.as_ref().is_some_and(|role| role.has_lease(monotonic_clock()))
    }

    /// Advances the current cut, if this node is the master of the first shard. Called in every turn.
    pub(crate) fn draw_cut(&mut self, keys: &mut Keyspace) {
        let is_first = self.sharding.as_ref().is_some_and(|sharding| sharding.is_first());
        let is_master = self.replication.as_ref().is_some_and(|role| role.is_master());
        if !is_first || !is_master {
            self.cuts = CutCoordinator::default();
            return;
        }
        let answers = if self.cuts.is_waiting() { self.take_answers() } else { None };
        let is_draining = |answer: &Response| *answer == Response::Null;
        let others_drain =
            matches!(&answers, Some(Answers::All(all)) if all.iter().any(is_draining));
        let heard = hear(answers);
        // Read after the answers: see `CutCoordinator::step`.
        let now = monotonic_clock();
        if others_drain || matches!(heard, Heard::Ready(_)) && keys.transactions.table.has_parts() {
            self.cuts.postpone(now);
        }
        if self.cuts.is_idle(now) {
            return;
        }
        let would_divide = matches!(heard, Heard::Held | Heard::Confirmed)
            && keys.transactions.table.has_uncommitted();
        // The coordinator's own hold is no obstacle to its mark.
        let was_confirming = self.cuts.is_confirming();
        let own_hold = self.env.holds.cut_until.take_if(|_| was_confirming);
        // A late RELEASE of a former coordinator may have ended that hold.
        let has_held = !was_confirming || own_hold.is_some();
        let own = self.ready_for_cut(keys).filter(|_| !would_divide && has_held);
        match self.cuts.step(now, heard, own, self.hold_ms()) {
            Act::Nothing if self.cuts.is_confirming() => self.env.holds.cut_until = own_hold,
            Act::Nothing => {}
            Act::Ask => {
                self.drain_for_cut(keys);
                ask(self, |slots| vec![Verb::Ready.name().into(), slots]);
            }
            Act::Hold(number) => {
                let number = number.to_string().into_bytes();
                ask(self, |slots| vec![Verb::Hold.name().into(), number.clone(), slots]);
            }
            Act::Write(number) => {
                keys.mark_cut(number);
                keys.transactions.table.resume(Pause::Transactions);
                if !was_confirming {
                    release(self, number);
                }
            }
            Act::Confirm(number) => {
                self.env.holds.cut_until = Some(now.plus_ms(self.hold_ms()));
                release(self, number);
            }
            Act::Release(number) => {
                tracing::debug!(number, "a cut was given up");
                release(self, number);
            }
        }
    }
}

/// Sends a request to every other master, with its expected slots. A master that is missing from the routes cannot answer.
fn ask(node: &mut Node, words: impl Fn(Vec<u8>) -> Vec<Vec<u8>>) {
    let partners = node.sharding.as_ref().and_then(|sharding| sharding.partners());
    let questions: Questions = partners
        .into_iter()
        .flatten()
        .map(|partner| (partner.node, words(partner.slots.into_bytes())))
        .collect();
    if !questions.is_empty() {
        node.ask_nodes(questions);
    }
}

fn release(node: &mut Node, number: u64) {
    let number = number.to_string().into_bytes();
    ask(node, |_| vec![Verb::Release.name().into(), number.clone()]);
}

/// The replies of the other masters.
fn hear(answers: Option<Answers>) -> Heard {
    let answers = match answers {
        None => return Heard::Nothing,
        Some(Answers::Missing) => return Heard::Missing,
        Some(Answers::All(answers)) => answers,
    };
    if answers.iter().all(|answer| matches!(answer, Response::Simple(_))) {
        return Heard::Held;
    }
    if answers.iter().all(|answer| *answer == Response::Integer(1)) {
        return Heard::Confirmed;
    }
    answers.iter().map(ready).collect::<Option<Vec<Ready>>>().map_or(Heard::Missing, Heard::Ready)
}

/// Parses a reply to READY: the time, the newest cut, and `1` if anything was written since that cut.
fn ready(answer: &Response) -> Option<Ready> {
    let Response::Array(parts) = answer else { return None };
    let number = |part: &Response| match part {
        Response::Integer(number) => u64::try_from(*number).ok(),
        _ => None,
    };
    let numbers: Vec<u64> = parts.iter().map(number).collect::<Option<_>>()?;
    let [now, newest, has_written] = numbers[..] else { return None };
    Some(Ready { now: base::UnixMs(now), newest, has_written: has_written > 0 })
}
