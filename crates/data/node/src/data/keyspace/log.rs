//! The keyspace's end of the log: atomic groups, commits, and how far promises have come true.

use binlog::{Appender, Barrier, Health, RegisterError, SyncPolicy};
use catalog::{Args, CommandSpec};
use wire::effect::Effect;
use wire::record::Stamp;

use super::Keyspace;
use super::removed::Removed;
use crate::basics::clock::{monotonic_clock, wall_clock};
use crate::data::redis_stream::quote::is_quoted;

/// Name under which the log knows the archive of the instance.
const ARCHIVE: &str = "archive";

impl Keyspace {
    /// From now on changes are written to this log, which must end where the data stands.
    pub fn attach_log(&mut self, log: Appender) {
        self.marks.cut.may_be_new(monotonic_clock());
        self.log_began = log.position().opid;
        if self.labels.newest.of_change == Stamp(0) && !self.store.is_empty() {
            // The keys come from a file, so no log has their changes.
            self.labels.newest.of_change = Stamp::before(wall_clock());
        }
        self.labels.opened = (self.log_began, self.labels.newest);
        self.labels.arrived = self.labels.newest.of_any;
        self.log = Some(log);
    }

    /// Changes are written down no more.
    pub fn detach_log(&mut self) -> Option<Appender> {
        self.commit();
        self.give_up_scrub("the node changes its data");
        self.logged_before = self.logged_ops();
        self.log.take()
    }

    /// Ops that were written to the log since the process began.
    pub(crate) fn logged_ops(&self) -> u64 {
        self.logged_before + self.newest_op().saturating_sub(self.log_began)
    }

    pub fn log(&self) -> Option<&Appender> {
        self.log.as_ref()
    }

    /// For changes of role: what commands have written so far is handed over first.
    pub fn log_mut(&mut self) -> Option<&mut Appender> {
        self.commit();
        self.log.as_mut()
    }

    /// OpID of the newest effect, open batch included; 0: none ever.
    #[inline]
    pub fn newest_op(&self) -> u64 {
        self.log.as_ref().map_or(0, |log| log.position().opid)
    }

    /// What the running or the last command has removed.
    #[inline]
    pub(crate) fn removed(&self) -> Removed {
        self.removed
    }

    /// What follows until [`Keyspace::end_command`] is one atomic group. Returns the newest op.
    #[inline]
    pub(crate) fn begin_command(&mut self) -> u64 {
        self.removed = Removed::default();
        self.stream.begin_group();
        match &mut self.log {
            Some(log) => {
                log.begin_group();
                log.position().opid
            }
            None => 0,
        }
    }

    /// A command begins, to be followed by [`Keyspace::end_call`] with what this returns: whether replicas of Redis hear it in
    /// its own words.
    #[inline]
    pub(crate) fn begin_call(&mut self, spec: &CommandSpec, args: &Args<'_>) -> bool {
        let is_quoted = self.stream.is_open() && is_quoted(spec.name, args);
        if is_quoted {
            self.stream.begin_quote();
        }
        is_quoted
    }

    /// The command has run, in the database that is selected.
    #[inline]
    pub(crate) fn end_call(&mut self, is_quoted: bool, args: &Args<'_>) {
        if is_quoted {
            self.stream.end_quote(self.db, &args.from(0));
        }
    }

    /// Closes the group and returns the newest op.
    #[inline]
    pub(crate) fn end_command(&mut self) -> u64 {
        self.stream.end_group();
        match &mut self.log {
            Some(log) => {
                log.end_group();
                log.position().opid
            }
            None => 0,
        }
    }

    /// Everything up to now is in the stream of Redis replicas, as far as there are any.
    pub(crate) fn note_milestone(&mut self) {
        let op = self.newest_op();
        self.stream.note_milestone(op);
    }

    /// Takes back what the running command has written to the log, and to the stream of Redis replicas. The data has it
    /// still: the node must end, and nothing that stands behind may run.
    pub(crate) fn abandon_command(&mut self) {
        self.is_abandoned = true;
        self.stream.abandon_group();
        if let Some(log) = &mut self.log {
            log.abandon_group();
        }
    }

    /// A command was taken back: data and log are not the same any more.
    #[inline]
    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned
    }

    /// Bytes of the effects that the log's threads have not got yet.
    #[inline]
    pub(crate) fn open_bytes(&self) -> usize {
        self.log.as_ref().map_or(0, Appender::open_bytes)
    }

    #[inline]
    pub(crate) fn has_open_batch(&self) -> bool {
        self.open_bytes() > 0
    }

    /// Makes the effects of this turn as safe as its replies promise, where that takes no waiting.
    pub(crate) fn keep(&mut self) {
        if self.promised_barrier() == Some(Barrier::Written)
            && let Some(log) = &mut self.log
        {
            log.keep();
        }
    }

    /// Hands the effects since the last call to the log's threads.
    pub(crate) fn commit(&mut self) {
        self.keep();
        if let Some(log) = &mut self.log {
            log.commit();
        }
    }

    /// Writes a mark into the history, as an op of its own that changes nothing.
    pub(crate) fn mark(&mut self, effect: &Effect<'_>) {
        self.log_internal(0, self.now, effect);
    }

    /// The archive has the log up to this op: what follows is kept for it. None: there is no archive any more.
    pub(crate) fn keep_behind(&self, archived: Option<u64>) -> Result<(), RegisterError> {
        let Some(log) = self.log.as_ref().map(Appender::log) else { return Ok(()) };
        let Some(op) = archived else {
            log.leave_named(ARCHIVE);
            return Ok(());
        };
        // What another node has archived may be newer than all that is here.
        let newest = log.position().opid;
        log.place_named(ARCHIVE, log.history().position(op.min(newest)))
    }

    /// Newest op whose replies may leave, by `appendfsync`. Without a log none: who wrote while there was one
    /// must not hear that it is safe, and who writes without one waits for no op.
    pub(crate) fn passed_op(&self) -> u64 {
        let Some(log) = &self.log else { return 0 };
        match self.promised_barrier() {
            Some(Barrier::Durable) => log.durable(),
            Some(Barrier::Written) => log.kept(),
            None => log.position().opid,
        }
    }

    /// Whether a power cut leaves `op`, as far as `appendfsync` asks for that at all.
    pub(crate) fn is_synced(&self, op: u64) -> bool {
        let Some(log) = &self.log else { return false };
        log.policy() == SyncPolicy::Never || log.durable() >= op
    }

    /// Whether every successor of this master has the op. A master without replicas is succeeded by its own disk.
    pub(crate) fn is_held(&self, op: u64, is_replicated: impl Fn(u64) -> bool) -> bool {
        is_replicated(op) && (!is_replicated(u64::MAX) || self.is_synced(op))
    }

    /// The newest op up to `last` that [`is_held`](Self::is_held).
    pub(crate) fn newest_held(&self, last: u64, is_replicated: impl Fn(u64) -> bool) -> u64 {
        let (mut held, mut above) = (0, last + 1);
        while above - held > 1 {
            let middle = held + (above - held) / 2;
            *if self.is_held(middle, &is_replicated) { &mut held } else { &mut above } = middle;
        }
        held
    }

    /// Starts the fsync that [`is_synced`](Self::is_synced) waits for, instead of waiting for the next second.
    pub(crate) fn request_sync(&self, op: u64) {
        if let (Some(log), Some(opid)) = (&self.log, base::OpId::new(op))
            && !self.is_synced(op)
        {
            log.log().request_sync(opid);
        }
    }

    /// What a reply waits for at this node, by `appendfsync`; where it waits for others it is written here, too, at least.
    fn promised_barrier(&self) -> Option<Barrier> {
        match self.log.as_ref()?.policy() {
            SyncPolicy::Always => Some(Barrier::Durable),
            SyncPolicy::EverySecond => Some(Barrier::Written),
            SyncPolicy::Never => self.waits_for_others.then_some(Barrier::Written),
        }
    }

    /// Whether a node must have fsynced what it is to hold.
    pub(crate) fn wants_fsync(&self) -> bool {
        self.promised_barrier() == Some(Barrier::Durable)
    }

    /// Has the executor woken when the replies that wait for `op` may leave; `false` when they
    /// already may.
    pub(crate) fn wake_when_passed(&self, op: u64) -> bool {
        let Some(log) = &self.log else { return false };
        if self.passed_op() >= op {
            return false;
        }
        self.promised_barrier().is_some_and(|barrier| !log.wake_when(barrier, op))
    }

    /// The executor is awake: the wish of [`Keyspace::wake_when_passed`] is void.
    pub(crate) fn cancel_wake(&self) {
        if let (Some(log), Some(barrier)) = (&self.log, self.promised_barrier()) {
            log.cancel_wake(barrier);
        }
    }

    /// `false`: the node belongs to an instance without a disk.
    pub(crate) fn takes_checkpoints(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.log().takes_checkpoints())
    }

    /// Whether the log takes more at the moment, and why not.
    pub fn log_health(&self) -> Health {
        self.log.as_ref().map_or(Health::Sound, |log| log.log().health())
    }

    /// Whether so much waits for the disk that clients must wait as well.
    pub(crate) fn is_log_behind(&self) -> bool {
        self.log.as_ref().is_some_and(Appender::backpressure)
    }
}
