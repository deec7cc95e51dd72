//! A node that a test plays: it writes a log, and remembers what the data was like.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::{
    ArchiveOrder, ArchiveState, BackupOrder, BackupPolicy, Description, Edition, JobOrder,
    JobResult, JobState, JobWork, NodeAccess, NodeArchive, Seed,
};
use base::{
    ClusterId, Durability, Epoch, Incarnation, NodeId, OpId, Position, ShardId, SlotSet, UnixMs,
};
use binlog::{Appender, Directory, Options, Owner, RealDisk, Retention};
use image::{FileLoader, FileWriter, Snapshot, SnapshotInfo, SnapshotStep};
use store::digest::{self, SlotDigests};
use store::{Graveyard, Rng, Store as Data};
use testkit::random::Random;
use testkit::wait::{eventually, until};
use transfer::{Archiver, Store, Uploads};
use wire::effect::{Effect, End, Expiry};
use wire::record::{Flags, Label};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);
/// Small, so that there are many.
const SEGMENT_BYTES: u64 = 16 << 10;
/// When the first op is written.
pub(crate) const BEGIN: u64 = 1_700_000_000_000;

fn owner(shard: u32) -> Owner {
    let (node, incarnation) = (NodeId(shard + 1), Incarnation(1));
    Owner { cluster: CLUSTER, shard: ShardId(shard), node, incarnation }
}

fn empty() -> Data {
    Data::new(16, Graveyard::immediate(), Rng::new(1))
}

fn describe(shard: u32) -> Description {
    Description {
        name: "shop".to_owned(),
        timeline: ShardId(0),
        since_ms: UnixMs(BEGIN),
        former: Vec::new(),
        edition: Edition::Standard,
        durability: Durability::Async,
        replicas: 1,
        proxies: 0,
        spec: None,
        params: BTreeMap::new(),
        users: BTreeMap::new(),
        hash_seed: 1,
        shards: [ShardId(shard)].into(),
        id: Some(ShardId(0)),
        earlier: Vec::new(),
        policy: None,
        access: None,
    }
}

/// One of twenty keys of a kind.
fn name(kind: &str, random: &mut Random) -> Vec<u8> {
    format!("{kind}:{}", random.between(1, 20)).into_bytes()
}

/// What was when a group had ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moment {
    pub(crate) position: Position,
    pub(crate) at: u64,
    pub(crate) digest: u64,
}

/// Writes a log, as master after master of its shard.
pub(crate) struct Node {
    pub(crate) dir: PathBuf,
    shard: u32,
    pub(crate) instance: Description,
    pub(crate) random: Random,
    /// Unix ms.
    pub(crate) clock: u64,
    epoch: u64,
    log: Option<Appender>,
    data: Data,
    /// All effects, with their databases: the first is op 1.
    effects: Vec<(u16, Vec<u8>)>,
    /// By the last op of each group.
    pub(crate) moments: BTreeMap<u64, Moment>,
}

impl Node {
    pub(crate) fn begin(parent: &Path, shard: u32, seed: u64) -> Node {
        let dir = parent.join(format!("node-{}", shard + 1));
        let mut node = Node {
            dir,
            shard,
            instance: describe(shard),
            random: Random::new(seed),
            clock: BEGIN,
            epoch: 0,
            log: None,
            data: empty(),
            effects: Vec::new(),
            moments: BTreeMap::new(),
        };
        let directory = Directory::open(&node.log_dir(), owner(shard)).unwrap();
        node.reign(directory);
        node
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join("binlog")
    }

    fn reign(&mut self, directory: Directory) {
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let mut log = directory.start(options).unwrap();
        self.epoch += 1;
        log.begin_mastership(Epoch(self.epoch)).unwrap();
        self.log = Some(log);
    }

    pub(crate) fn position(&self) -> Position {
        self.log.as_ref().unwrap().position()
    }

    /// Another master takes over that lacks about so many ops.
    pub(crate) fn fail_over(&mut self, lost: u64) {
        let mut directory = self.log.take().unwrap().stop().unwrap();
        let end = directory.position().opid.saturating_sub(lost);
        let end = self.moments.range(..=end).next_back().map_or(0, |(opid, _)| *opid);
        directory.truncate_after(end).unwrap();
        self.moments.retain(|opid, _| *opid <= end);
        self.effects.truncate(usize::try_from(end).unwrap());
        self.data = empty();
        for (db, effect) in &self.effects {
            self.data.apply(*db, &Effect::decode(effect).unwrap()).unwrap();
        }
        self.reign(directory);
    }

    /// Writes an effect as a part of the open group, if it fits the data.
    fn append(&mut self, db: u16, effect: &Effect<'_>) -> bool {
        if self.data.apply(db, effect).is_err() {
            return false;
        }
        let mut bytes = Vec::new();
        effect.encode(&mut bytes);
        let log = self.log.as_mut().unwrap();
        log.append(Flags::NONE, db, UnixMs(self.clock), Label::default(), |out| {
            out.extend_from_slice(&bytes)
        });
        self.effects.push((db, bytes));
        true
    }

    /// Writes one effect, which must fit.
    pub(crate) fn say(&mut self, effect: &Effect<'_>) -> Moment {
        assert!(self.append(0, effect), "{effect:?}");
        self.flush();
        self.end_group()
    }

    fn end_group(&mut self) -> Moment {
        let position = self.position();
        let digest = digest::of_store(&self.data);
        let moment = Moment { position, at: self.clock, digest };
        self.moments.insert(position.opid, moment);
        moment
    }

    /// Writes so many random groups.
    pub(crate) fn write(&mut self, groups: usize) {
        for _ in 0..groups {
            self.clock += self.random.between(0, 300) as u64;
            let before = self.position().opid;
            self.log.as_mut().unwrap().begin_group();
            for _ in 0..self.random.between(1, 3) {
                self.change();
            }
            self.log.as_mut().unwrap().end_group();
            if self.position().opid > before {
                self.end_group();
            }
        }
        self.flush();
    }

    fn change(&mut self) {
        let random = &mut self.random;
        let (db, kind) = (u16::from(random.chance(10)), random.between(0, 9));
        let (text, other) = (name("text", random), name("text", random));
        let (list, hash) = (name("list", random), name("hash", random));
        let value = random.next_u64().to_string().repeat(kind + 1).into_bytes();
        let at = UnixMs(self.clock + random.between(0, 100_000) as u64);
        let effect = match kind {
            0 => Effect::Delete { key: &text },
            1 => Effect::Rename { from: &text, to: &other },
            2 => Effect::Append { key: &text, value: &value },
            3 => Effect::ExpireAt { key: &text, at },
            4 => Effect::ListPush { key: &list, end: End::Tail, values: vec![&value[..], &text] },
            5 => Effect::ListPop { key: &list, end: End::Head, count: 1 },
            6 => Effect::HashSet { key: &hash, pairs: vec![&other[..], &value] },
            _ => Effect::SetString { key: &text, value: &value, expiry: Expiry::Clear },
        };
        self.append(db, &effect);
    }

    /// Returns when everything is in the files of the log.
    pub(crate) fn flush(&mut self) {
        let log = self.log.as_mut().unwrap();
        let end = log.commit();
        until("the log is written", || log.written() >= end);
    }

    /// Makes a checkpoint of the data as it is.
    pub(crate) fn checkpoint(&mut self, slots: Option<&SlotSet>) {
        let (position, path) = (self.position(), self.log_dir().join("new.rdb"));
        let now = UnixMs(self.clock);
        let (lead_ms, memory_bytes, stream_db) = (0, 0, None);
        let info = SnapshotInfo { position, now, lead_ms, memory_bytes, stream_db, slots };
        let graveyard = Graveyard::immediate();
        let writer = FileWriter::create(&path, Arc::new(RealDisk), true, &graveyard, || {});
        let writer = Arc::new(writer.unwrap());
        let drain = Box::new(Arc::clone(&writer));
        let mut snapshot = Snapshot::begin(&mut self.data, &info, true, drain).unwrap();
        until("the image is written", || {
            matches!(snapshot.step(&mut self.data, 1000), SnapshotStep::Delivered { .. })
        });
        eventually("the image is there", || writer.outcome()).unwrap();
        self.flush();
        self.log.as_ref().unwrap().log().install_checkpoint(&path, position).unwrap();
    }

    /// From now on only what the checkpoints need stays in the log.
    pub(crate) fn keep_little(&mut self) {
        let retention = Retention { bytes_max: 0, ..Retention::default() };
        self.log.as_ref().unwrap().log().set_retention(retention);
    }

    /// Writes down its digests, as a master does for a backup.
    pub(crate) fn digest(&mut self) -> Moment {
        self.digest_for(1)
    }

    /// The same, as the answer to an order.
    pub(crate) fn digest_for(&mut self, order: u64) -> Moment {
        self.clock += 1;
        let of = self.position().opid;
        let moment = self.moments[&of];
        self.say(&Effect::DigestBegin { at: of, order });
        let digests = SlotDigests::of_store(&self.data).encode();
        self.write(3);
        self.say(&Effect::DigestEnd { at: of, digests: &digests });
        moment
    }

    /// What is ordered for it.
    pub(crate) fn archive(&self, backup: Option<BackupOrder>) -> NodeArchive {
        let (policy, instance) = (BackupPolicy::default(), self.instance.clone());
        NodeArchive {
            node: NodeId(self.shard + 1),
            shard: ShardId(self.shard),
            dir: self.dir.clone(),
            order: ArchiveOrder { policy, instance, backup, is_awaited: false, protected_in: None },
        }
    }

    /// The archive of this node in a directory.
    pub(crate) fn archiver(&self, store: &Path) -> Archiver {
        let store = Arc::new(Store::open("", store).unwrap());
        Archiver::new(CLUSTER, self.archive(None), store, Uploads::default())
    }

    /// Has it look until the store has everything; what it says then.
    pub(crate) fn settle(&self, archiver: &mut Archiver) -> ArchiveState {
        let end = self.position();
        let mut state = archiver.state();
        until("everything is archived", || {
            archiver.look(UnixMs(self.clock));
            state = archiver.state();
            assert_eq!(state.error, None);
            state.reach.is_some_and(|(_, to)| to.position == end)
        });
        state
    }
}

/// Does a job, as a process of its own would.
pub(crate) fn job(own_store: &Path, work: JobWork) -> Result<serde_json::Value, String> {
    let order = JobOrder {
        id: 7,
        cluster: CLUSTER,
        own_store: own_store.into(),
        access: NodeAccess::default(),
        work,
    };
    let (line, mut output) = (serde_json::to_vec(&order).unwrap(), Vec::new());
    transfer::run_job(Cursor::new(line), &mut output, || {}).unwrap();
    let last = output.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap();
    let state: JobState = serde_json::from_slice(last).unwrap();
    match state.result.unwrap() {
        JobResult::Done(answer) => Ok(answer),
        JobResult::Failed(why) => Err(why),
    }
}

pub(crate) fn seed(shard: u32, end: Position) -> Seed {
    Seed {
        store: String::new(),
        cluster: CLUSTER,
        timeline: ShardId(0),
        shard: ShardId(shard),
        end,
        shift_ms: 0,
    }
}

/// Lays out the data of a new node in `dir`, and loads it as its first start would; its position with it.
pub(crate) fn rebuild(
    own_store: &Path,
    seed: Seed,
    dir: &Path,
) -> Result<(Position, Data), String> {
    let (shard, node, incarnation) = (ShardId(40), NodeId(41), Incarnation(2));
    let work = JobWork::Seed { seed, dir: dir.to_owned(), shard, node, incarnation };
    std::fs::create_dir_all(dir).unwrap();
    if let Some(damage) = job(own_store, work)?.as_str() {
        return Err(damage.to_owned());
    }
    let owner = Owner { cluster: CLUSTER, shard, node, incarnation };
    let directory = Directory::open(&dir.join("binlog"), owner).unwrap();
    let (mut data, mut next) = (empty(), OpId::FIRST);
    if let Some(checkpoint) = directory.checkpoints().last() {
        let mut loader = FileLoader::open(&directory.path().join(&checkpoint.file)).unwrap();
        loader.continue_from(checkpoint.position);
        while loader.step(&mut data).unwrap().is_none() {}
        next = OpId::new(checkpoint.position.opid + 1).unwrap();
    }
    let mut reader = directory.reader(next);
    while let Some(batch) = reader.next(1 << 20).unwrap() {
        data.replay(batch.bytes(), |_, effect| Some(effect)).unwrap();
    }
    Ok((directory.position(), data))
}
