//! A master as a source of change feeds: answers questions from its log, from the archive, and from images for snapshots.

use base::{ShardId, Tick, UnixMs};
use feed::{Answer, Ask, Backlogs, ImageAsk, ImageState, ImageStep, Question};
use net::Token;
use protocol::feeds::{FeedLog, LogEnd};
use wire::record::Stamp;
use wire::resp::reply::{Protocol, ReplyWriter};

use super::Coming;
use crate::clients::threads::{Task, Threads};
use crate::data::keyspace::Keyspace;
use crate::roles::Replication;
use crate::server::node::Node;
use crate::transfers::feed_images::{FeedImages, Shard};

/// Between two looks at the oldest part of the log, ms.
const EXPIRY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Source {
    scanners: Threads,
    pub(crate) backlogs: Backlogs,
    images: FeedImages,
    /// The answers that other homes wait for.
    owed: Vec<(Token, Task<Option<Answer>>)>,
    /// See [`FeedLog::expiring_until`].
    expiring_until: Option<UnixMs>,
    expiry_look: Option<Task<Option<UnixMs>>>,
    expiry_due: Tick,
}

impl Source {
    pub(super) fn is_idle(&self) -> bool {
        self.owed.is_empty()
    }
}

impl Node {
    /// Runs work that blocks on the disk.
    fn in_scanner<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<Task<T>> {
        let wake = self.front.net.wake_handle();
        self.feeds.source.scanners.start("feed-scan", wake, |_| work()).ok()
    }

    fn answer_by(&mut self, work: impl FnOnce() -> Answer + Send + 'static) -> Coming {
        self.in_scanner(|| Some(work())).map_or(Coming::Now(None), Coming::Later)
    }

    /// Begins to answer a question about this shard.
    pub(crate) fn answer(&mut self, keys: &mut Keyspace, question: Question, now: Tick) -> Coming {
        let Some(slots) = self.open_slots(keys, now) else { return Coming::Now(None) };
        let seal = match &question {
            Question::Changes(ask) => Stamp(ask.seal),
            Question::Image(ImageAsk { taken, step: ImageStep::Make { .. }, .. }) => {
                feed::id::end_of_snapshot_time(*taken)
            }
            Question::Image(_) => Stamp(0),
        };
        if !keys.feeds.all.is_empty() && self.may_write_for_feed(keys, now) {
            keys.seal(seal);
        }
        keys.commit();
        let is_replicated = |op| self.replication.as_ref().is_none_or(|it| it.is_held_by_set(op));
        let held = keys.newest_held(keys.newest_op(), is_replicated);
        if is_replicated(u64::MAX) {
            keys.request_sync(keys.newest_op());
        }
        match question {
            Question::Changes(ask) => self.answer_changes(keys, keys.log_state(slots, held), ask),
            Question::Image(ask) => {
                let is_moving =
                    self.sharding.as_ref().is_some_and(|it| !it.routes().moving.is_empty());
                let shard = Shard { keys, slots, held, is_moving, now };
                match self.feeds.source.images.answer(ask, &shard, &mut self.checkpointer) {
                    Ok(read) => self.answer_by(move || read.run()),
                    Err(state) => Coming::Now(Some(Answer::Image(state))),
                }
            }
        }
    }

    fn answer_changes(&mut self, keys: &Keyspace, state: feed::LogState, ask: Ask) -> Coming {
        if let Some(part) = state.answer_at_once(&ask) {
            return Coming::Now(Some(part.into()));
        }
        let log = keys.log().expect("a master with slots has a log").log();
        let backlogs = self.replication.is_some().then(|| self.feeds.source.backlogs.clone());
        self.answer_by(move || feed::scan(&log, backlogs.as_ref(), &state, &ask).into())
    }

    /// Answers in place of a shard that is gone. `former`: the shard, with the stamp of its last change.
    pub(super) fn answer_for_former(
        &mut self,
        keys: &Keyspace,
        former: (ShardId, Stamp),
        question: Question,
    ) -> Coming {
        let Question::Changes(ask) = question else {
            return Coming::Now(Some(Answer::Image(ImageState::Unknown)));
        };
        let (backlogs, times) = (self.feeds.source.backlogs.clone(), keys.times());
        self.answer_by(move || feed::scan_former(&backlogs, former, times, &ask).into())
    }

    /// The reply to `POLLUX CHANGES` leaves when the task is done.
    pub(crate) fn answer_later(&mut self, token: Token, task: Task<Option<Answer>>) {
        self.feeds.source.owed.push((token, task));
    }

    pub(super) fn send_answers(&mut self) {
        for (token, task) in self.feeds.source.owed.extract_if(.., |(_, task)| task.is_done()) {
            if let Some(output) = self.front.net.output(token) {
                let mut reply = ReplyWriter::new(output.chunk(), Protocol::Resp2);
                put_answer(&mut reply, task.take().flatten());
                self.front.touch(token);
            }
        }
    }

    /// Drops the backlogs and images that no reader uses, and looks how much of the log expires.
    pub(super) fn tend_source(&mut self, keys: &Keyspace, now: Tick) {
        let source = &mut self.feeds.source;
        let log = keys.log().filter(|_| !keys.is_replica() && !keys.feeds.all.is_empty());
        if log.is_none() {
            source.backlogs.clear();
        }
        source.backlogs.tend(now);
        if let Some(look) = source.expiry_look.take_if(|look| look.is_done()) {
            source.expiring_until = look.take().flatten();
        }
        let dropped = source.images.tend(keys, now);
        let log = log.filter(|_| source.expiry_look.is_none() && now >= source.expiry_due);
        if let Some(log) = log.map(binlog::Appender::log) {
            source.expiry_due = now.plus_ms(EXPIRY_MS);
            let times = keys.times();
            self.feeds.source.expiry_look =
                self.in_scanner(move || feed::expiring_until(&log, times));
        }
        if !dropped.is_empty() {
            // Closing a large file waits for the disk.
            self.in_scanner(move || drop(dropped));
        }
    }

    pub(crate) fn report_feed_log(
        &self,
        keys: &Keyspace,
        role: &Replication,
    ) -> Option<Box<FeedLog>> {
        let routes = self.sharding.as_ref().map(|it| it.routes());
        let is_former = self.feeds.former.iter().any(|it| it.shard == keys.feeds.shard());
        let log =
            keys.log().filter(|_| role.is_master() && (is_former || !keys.feeds.all.is_empty()))?;
        let is_held = keys.is_held(keys.newest_op(), |op| role.is_held_by_set(op));
        let end = routes.filter(|_| is_former && is_held).map(|routes| LogEnd {
            routes: routes.version,
            last_change: keys.newest_stamps().of_change.0,
            position: log.position(),
        });
        Some(Box::new(FeedLog {
            expiring_until: self.feeds.source.expiring_until,
            oldest_reader: keys.feeds.readers.oldest_position().map(|stamp| stamp.0),
            end,
            wants: self.feeds.source.backlogs.wants(),
        }))
    }
}

/// The reply to `POLLUX CHANGES`. Null: this node cannot answer now.
pub(crate) fn put_answer(reply: &mut ReplyWriter<'_>, answer: Option<Answer>) {
    match answer {
        Some(answer) => reply.bulk(&answer.encode()),
        None => reply.null(),
    }
}
