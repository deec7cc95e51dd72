//! table: the mistakes, each with the check that has to find it.

/// What has to find a mistake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Check {
    /// `cluster::it`, its tables: what is decided in a situation, one by one. Where a second rule stands behind the first, no
    /// simulation of the whole would notice that one is missing.
    Decisions,
    /// `cluster::it simulation`: who may be master, and what that may cost.
    Mastership,
    /// `kernel::replicate::simulation`: logs, links and images of three nodes.
    Replication,
    /// `kernel::cuts`: cuts through the logs of all shards.
    Cuts,
    /// `kernel::it synchronization`: what becomes of images that are cut off, between two processes.
    Images,
    /// `kernel::moves`: where the stream of a move ends. Each side guards that alone, so each is tested alone.
    Fences,
    /// `kernel::it moves`: slots that move between two masters.
    Moves,
    /// `binlog::it crash`: what a crash may leave of a log.
    CrashStates,
}

pub(super) struct Mistake {
    pub(super) check: Check,
    pub(super) what: &'static str,
    /// Below `crates/`.
    pub(super) file: &'static str,
    /// An expression that stands there once.
    pub(super) right: &'static str,
    /// One of the same type.
    pub(super) wrong: &'static str,
}

pub(super) const MISTAKES: &[Mistake] = &[
    Mistake {
        check: Check::Decisions,
        what: "an empty node may become master, although it held data",
        file: "cluster/src/mastership/failover.rs",
        right: "node.had_data && state.opid == 0",
        wrong: "false",
    },
    Mistake {
        check: Check::Decisions,
        what: "a node of another shard may become master",
        file: "cluster/src/observed.rs",
        right: "(state.cluster, state.shard, state.node, state.incarnation)",
        wrong: "(state.cluster, node.shard, state.node, state.incarnation)",
    },
    Mistake {
        check: Check::Decisions,
        what: "a replica joins the in-sync set without the data that its master began with",
        file: "cluster/src/observed.rs",
        right: "state.opid_epoch < shard.epoch && missing > 0",
        wrong: "false",
    },
    Mistake {
        check: Check::Decisions,
        what: "a master that is switched over leaves the in-sync set at once",
        file: "cluster/src/observed.rs",
        right: "is_led && shard.master() != Some(*id)",
        wrong: "is_led",
    },
    Mistake {
        check: Check::Decisions,
        what: "a node may become master in the middle of its sync",
        file: "cluster/src/mastership/failover.rs",
        right: "state.role == NodeRole::Replica && state.phase == NodePhase::Syncing",
        wrong: "false",
    },
    Mistake {
        check: Check::Decisions,
        what: "the longer log wins, whatever its epoch",
        file: "cluster/src/mastership/failover.rs",
        right: "self.state.position()",
        wrong: "Position { epoch: base::Epoch(0), opid: self.state.opid }",
    },
    Mistake {
        check: Check::Decisions,
        what: "a new leader of the config servers does not reckon with the leases of the one before",
        file: "cluster/src/mastership/seen.rs",
        right: "Leases { leading_since, granted: BTreeMap::new() }",
        wrong: "Leases { leading_since: Tick(0), granted: BTreeMap::new() }",
    },
    Mistake {
        check: Check::Mastership,
        what: "a master is replaced before its lease has ended by its own clock",
        file: "mastership/src/lease.rs",
        right: "ttl_ms - ttl_ms / DRIFT_DIVISOR",
        wrong: "ttl_ms * 3",
    },
    Mistake {
        check: Check::Mastership,
        what: "a lease is granted to another node before the old one has ended",
        file: "cluster/src/mastership/seen.rs",
        right: "newest.max(self.leading_since).plus_ms(ttl_ms + MARGIN_MS)",
        wrong: "newest.max(self.leading_since).plus_ms(ttl_ms / 3)",
    },
    Mistake {
        check: Check::Mastership,
        what: "a node joins the set before the master counts with it",
        file: "cluster/src/mastership/in_sync.rs",
        right: "held >= version",
        wrong: "held < u64::MAX",
    },
    Mistake {
        check: Check::Mastership,
        what: "what was acknowledged before a node joined is not waited for",
        file: "mastership/src/guard.rs",
        right: "self.mark = self.passed",
        wrong: "self.mark = 0",
    },
    Mistake {
        check: Check::Mastership,
        what: "a master does not wait for a node that joins",
        file: "base/src/durability.rs",
        right: "self.members.iter().chain(&self.joining)",
        wrong: "self.members.iter().chain(&[] as &[NodeId])",
    },
    Mistake {
        check: Check::Mastership,
        what: "a promise is forgotten when its node is started anew",
        file: "mastership/src/promises.rs",
        right: "Promises { until: now.plus_ms(binding_ms(ttl_ms)), named: Epoch(0) }",
        wrong: "Promises { until: now.min(Tick(ttl_ms)), named: Epoch(0) }",
    },
    Mistake {
        check: Check::Mastership,
        what: "a successor does not wait until its promise is over",
        file: "mastership/src/promises.rs",
        right: "now >= self.until",
        wrong: "now >= Tick(0)",
    },
    Mistake {
        check: Check::Mastership,
        what: "a node that was named master goes on promising to the one before",
        file: "mastership/src/promises.rs",
        right: "epoch >= self.named",
        wrong: "true",
    },
    Mistake {
        check: Check::Mastership,
        what: "a master goes by the promises of some",
        file: "mastership/src/promises.rs",
        right: "first.min(self.asked.get(&node)?.plus_ms(usable_ms(self.ttl_ms)))",
        wrong: "first.min(self.asked.get(&node).map_or(first, |at| at.plus_ms(usable_ms(self.ttl_ms))))",
    },
    Mistake {
        check: Check::Mastership,
        what: "a switchover does not hold the writes of the old master",
        file: "cluster/src/mastership/switchover.rs",
        right: "!master.fenced || seen.is_none_or(|seen| seen.revision < revision)",
        wrong: "seen.is_none()",
    },
    Mistake {
        check: Check::Mastership,
        what: "a switchover does not wait until the target has everything",
        file: "cluster/src/mastership/switchover.rs",
        right: "target.position() != master.position()",
        wrong: "target.position() > master.position()",
    },
    Mistake {
        check: Check::Mastership,
        what: "any node may become master, in the set or not",
        file: "cluster/src/mastership/failover.rs",
        right: "rule == Rule::InSync && !shard.in_sync.contains(&id)",
        wrong: "rule == Rule::InSync && shard.in_sync.is_empty()",
    },
    Mistake {
        check: Check::Mastership,
        what: "slots change their shard before the last write to them has arrived there",
        file: "cluster/src/resharding/mod.rs",
        right: "seen.fenced_at().zip(taken).is_some_and(|(last, it)| it.op >= last)",
        wrong: "seen.fenced_at().is_some()",
    },
    Mistake {
        check: Check::Replication,
        what: "the longer log is right, whatever its history",
        file: "replication/src/handshake.rs",
        right: "history.common_point(end, &request.history, request.position.opid)",
        wrong: "end.min(request.position.opid)",
    },
    Mistake {
        check: Check::Replication,
        what: "a node of another cluster is let in",
        file: "replication/src/handshake.rs",
        right: "hello.cluster != owner.cluster",
        wrong: "false",
    },
    Mistake {
        check: Check::Replication,
        what: "a node of another shard is let in",
        file: "replication/src/handshake.rs",
        right: "hello.shard != owner.shard",
        wrong: "false",
    },
    Mistake {
        check: Check::Replication,
        what: "an order of an epoch that is over is obeyed",
        file: "kernel/src/replicate/orders.rs",
        right: "epoch < newest",
        wrong: "false",
    },
    Mistake {
        check: Check::Replication,
        what: "a new master writes on in the epoch of the one before",
        file: "kernel/src/replicate/mod.rs",
        right: "log.epoch() < self.epoch",
        wrong: "log.epoch() < Epoch(1)",
    },
    Mistake {
        check: Check::Replication,
        what: "a log that begins behind the common point is not replaced by an image",
        file: "binlog/src/directory/cut.rs",
        right: "oldest.get().max(opid + 1)",
        wrong: "opid + 1",
    },
    Mistake {
        check: Check::Cuts,
        what: "a cut is drawn however late the answers are",
        file: "kernel/src/cuts.rs",
        right: "now.ms_since(since) >= DRAW_MS",
        wrong: "false",
    },
    Mistake {
        check: Check::Cuts,
        what: "a new master does not hold for the one that wrote the mark of a cut",
        file: "kernel/src/cuts.rs",
        right: "NewestCut { number, op: 0, known_at: Some(now) }",
        wrong: "NewestCut { number, op: 0, known_at: None }",
    },
    Mistake {
        check: Check::Images,
        what: "an image goes on behind a part that is not the same",
        file: "replication/src/sender.rs",
        right: "crc == part.crc",
        wrong: "true",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a log goes on inside an atomic group",
        file: "binlog/src/appender.rs",
        right: "if self.group_depth > 0 { flags.with(Flags::MORE) } else { flags }",
        wrong: "flags",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a directory is not synced behind a rename",
        file: "binlog/src/disk.rs",
        right: "self.disk.sync_directory(self.path)",
        wrong: "Ok(())",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a manifest is renamed before its bytes are on disk",
        file: "binlog/src/manifest.rs",
        right: "disk.sync(&file)",
        wrong: "Ok(())",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a tail is cut off that was not set aside",
        file: "binlog/src/directory/cut.rs",
        right: "first.filter(|first| *first <= end).and_then(OpId::new)",
        wrong: "None::<OpId>",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a cut is not carried out again after a crash",
        file: "binlog/src/recover.rs",
        right: "finish_cut(folder, manifest, &mut segments)?",
        wrong: "manifest.cut = None",
    },
    Mistake {
        check: Check::CrashStates,
        what: "a checkpoint is named before the log is on disk up to there",
        file: "binlog/src/log.rs",
        right: "!self.wait_durable(position.opid)",
        wrong: "false",
    },
    Mistake {
        check: Check::Fences,
        what: "the stream of a move goes on after the fence",
        file: "kernel/src/moves/give.rs",
        right: "fence.op == 0",
        wrong: "true",
    },
    Mistake {
        check: Check::Fences,
        what: "the taker of slots applies what comes after the fence",
        file: "kernel/src/moves/take.rs",
        right: "self.is_after_fence(&record)",
        wrong: "false",
    },
    Mistake {
        check: Check::Moves,
        what: "the giver deletes its copy before the taker serves the slots",
        file: "kernel/src/moves.rs",
        right: "Release::default()",
        wrong: "Release::at_once(keys)",
    },
    Mistake {
        check: Check::Moves,
        what: "a copy of slots counts although its digests differ",
        file: "kernel/src/moves/comparison.rs",
        right: "found.is_empty()",
        wrong: "true",
    },
];
