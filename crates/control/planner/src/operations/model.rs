//! The record of an operation, and the table of all records.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    ApiError, CutoverRequest, Destination, Edition, OperationKind, RebalancePlan, RecoveryPlan,
    RestoreFile, RestoreRequest, RestoreShard, Restored, ScaleRequest, ShardRestored, SourceState,
};
use base::{ClusterId, Epoch, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

use crate::access::model::InstanceAccess;
use crate::global::phase::GlobalPhase;
use crate::migration::model::MigrationPhase;

/// The most ended operations that a table keeps.
const ENDED_COUNT_MAX: usize = 200;
/// The most operations that may run at the same time.
const RUNNING_COUNT_MAX: usize = 1024;
/// A request to replace data or to stop writers lapses when no leader has attended to it for this long, ms.
pub const RECENT_MS: u64 = 300_000;

/// Whether a time is close to the present. A time far in the future comes from a wrong clock, and proves nothing.
pub fn is_recent(time: UnixMs, now: UnixMs) -> bool {
    time.0.abs_diff(now.0) < RECENT_MS
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Operation {
    pub id: u64,
    pub kind: OperationKind,
    pub instance: Option<String>,
    /// The ID of the instance when the operation began. The operation ignores a later instance with the same name.
    pub instance_id: Option<ShardId>,
    pub description: String,
    pub by: String,
    pub begun: UnixMs,
    pub phase: Phase,
    /// Grows with each change of the phase.
    pub version: u32,
    /// A shard that the last step's commands named. It identifies a new instance even after that instance is renamed.
    pub shard: Option<ShardId>,
    pub cancelled_by: Option<String>,
}

impl Operation {
    /// The ID, the time and the instance's ID are filled in when the operation begins.
    pub fn new(
        kind: OperationKind,
        instance: Option<&str>,
        description: String,
        by: &str,
        phase: Phase,
    ) -> Operation {
        Operation {
            id: 0,
            kind,
            instance: instance.map(str::to_owned),
            instance_id: None,
            description,
            by: by.to_owned(),
            begun: UnixMs(0),
            phase,
            version: 0,
            shard: None,
            cancelled_by: None,
        }
    }

    pub fn is_running(&self) -> bool {
        !matches!(self.phase, Phase::Ended { .. })
    }

    /// The user who cancelled the operation, if the current phase can be cancelled.
    pub fn stopped_by(&self) -> Option<&str> {
        self.cancelled_by.as_deref().filter(|_| self.phase.can_cancel())
    }
}

/// The phase of an operation. Phases are stored as JSON: never rename a phase, and give each new phase a capability.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// Workers search the store for the data.
    PlanRestore {
        store: String,
        request: Box<RestoreRequest>,
    },
    /// Workers write keys into the running instance.
    WriteKeys(Box<Restore>),
    /// A new instance loads the data, and then replaces the old instance if that was asked for.
    LoadInstance(Box<Restore>),
    /// The new instance could not load the data and is being deleted. Without an error, another copy of the data is tried next.
    RemoveInstance {
        restore: Box<Restore>,
        error: Option<ApiError>,
    },
    /// The nodes of the former instance are still stopping. That instance has this number in the recycle bin.
    StopFormer {
        number: u64,
        result: Restored,
        /// The data need not fit.
        #[serde(default)]
        force: bool,
    },
    /// The former instance starts again, and replaces the restored instance.
    StartFormer(Restored),
    /// Workers search the archive of a lost shard.
    PlanShard {
        store: String,
        archived: ShardId,
        request: RestoreShard,
        /// The data need not fit.
        #[serde(default)]
        force: bool,
    },
    /// The replacement of the lost shard loads the data.
    LoadShard(ShardRestored),
    /// The backup waits for another backup of the instance to finish.
    QueueBackup,
    MakeBackup {
        id: String,
    },
    /// The new instance copies the data of its source.
    CopySource,
    /// The same for a file, which a command serves. `FenceSource` comes next. `force`: the data may be above `maxmemory`.
    CopyFile {
        force: bool,
    },
    CheckCutover(CutoverRequest),
    /// The source refuses writes, and its last writes are on their way.
    FenceSource(CutoverRequest),
    /// The master is about to accept writes. `fenced`: the start of the period in which neither side accepts writes.
    OpenInstance {
        source: Box<SourceState>,
        fenced: UnixMs,
    },
    /// `before`: the numbers of replicas and proxies that a cancellation restores.
    Scale {
        wanted: ScaleRequest,
        before: ScaleRequest,
    },
    ChangeEdition {
        wanted: Edition,
        before: Edition,
        proxies: u16,
    },
    Drain {
        host: String,
    },
    Rebalance(Box<RebalancePlan>),
    /// The masters of instances with two zones move to the other zone.
    SwitchZones(ZoneSwitch),
    /// A change of a global instance. `site`: the ID of this region in it, which a later join does not have.
    Global {
        site: String,
        phase: GlobalPhase,
    },
    /// The processes change to the program of the open upgrade.
    Upgrade,
    /// The processes change to their previous program. `failure`: the reason, unless a user has asked.
    UpgradeBack {
        failure: Option<String>,
    },
    Migrate(MigrationPhase),
    /// A worker checks the data of a file that is to be restored in place.
    CheckFile(Box<RestoreFile>),
    /// A new instance copies that data by a migration, and then replaces the old instance. See [`Restore::attended`].
    LoadFile {
        result: Restored,
        attended: UnixMs,
    },
    /// Work that exists only in the memory of one leader.
    Work,
    Ended {
        at: UnixMs,
        outcome: Outcome,
    },
}

impl Phase {
    /// The name in the status.
    pub fn name(&self) -> &'static str {
        match self {
            Phase::PlanRestore { .. } | Phase::PlanShard { .. } => "looks for the data",
            Phase::WriteKeys(_) => "writes keys",
            Phase::LoadInstance(_) | Phase::LoadShard(_) | Phase::LoadFile { .. } => {
                "loads the data"
            }
            Phase::CheckFile(_) => "checks the data",
            Phase::RemoveInstance { .. } => "removes the incomplete instance",
            Phase::StopFormer { .. } | Phase::StartFormer(_) => "starts its nodes",
            Phase::QueueBackup => "waits for its turn",
            Phase::MakeBackup { .. } => "makes the backup",
            Phase::CopySource | Phase::CopyFile { .. } => "copies the data",
            Phase::CheckCutover(_) => "checks the source",
            Phase::FenceSource(_) => "waits for the last writes",
            Phase::OpenInstance { .. } => "opens the instance",
            Phase::Scale { .. } => "scales",
            Phase::ChangeEdition { .. } => "changes the edition",
            Phase::Drain { .. } => "moves nodes away",
            Phase::Rebalance(_) => "evens out the hosts",
            Phase::SwitchZones(_) => "moves masters",
            Phase::Global { phase, .. } => phase.name(),
            Phase::Upgrade => "replaces processes",
            Phase::UpgradeBack { .. } => "goes back",
            Phase::Migrate(phase) => phase.name(),
            Phase::Work => "works",
            Phase::Ended { .. } => "ended",
        }
    }

    /// While a restore in place loads its data: when a leader last attended to the restore.
    pub fn attended_in_place(&self) -> Option<UnixMs> {
        match self {
            Phase::LoadInstance(it) if it.request.into == Destination::InPlace => Some(it.attended),
            Phase::LoadFile { attended, .. } => Some(*attended),
            _ => None,
        }
    }

    /// False if a rollback would lose the only copy of data, or writes of clients.
    pub fn can_cancel(&self) -> bool {
        if let Phase::Global { phase, .. } = self {
            return phase.can_cancel();
        }
        !matches!(
            self,
            Phase::StartFormer(_)
                | Phase::LoadShard(_)
                | Phase::OpenInstance { .. }
                | Phase::Migrate(MigrationPhase::Open { .. })
                | Phase::UpgradeBack { .. }
                | Phase::Ended { .. }
        )
    }
}

/// A failover or failback of a zone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZoneSwitch {
    /// The failed zones before the switch. A cancellation restores them.
    pub before: BTreeSet<String>,
    pub after: BTreeSet<String>,
    /// The instances whose masters move.
    pub instances: BTreeSet<String>,
    /// The shards for which a user has accepted data loss, each with the epoch of its lost master.
    pub forced: BTreeMap<ShardId, Epoch>,
}

/// A restore whose data has been found.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Restore {
    pub store: String,
    pub request: RestoreRequest,
    /// The cluster that wrote the data.
    pub cluster: ClusterId,
    pub plan: RecoveryPlan,
    /// For each shard of the plan, the hosts that have its data.
    pub hosts: BTreeMap<ShardId, BTreeSet<String>>,
    /// Added to the expiry time of each key.
    pub shift_ms: u64,
    /// The allow-list of a new instance. `None`: the allow-list that the cluster has for the original instance.
    pub access: Option<InstanceAccess>,
    /// When a leader last attended to the restore. A long load renews this time, so that only an outage makes it old.
    #[serde(default)]
    pub attended: UnixMs,
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    Done(serde_json::Value),
    Failed(ApiError),
    /// A user has cancelled the operation, or a later change has replaced it.
    Cancelled(ApiError),
}

impl Outcome {
    pub fn done(result: impl Serialize) -> Outcome {
        Outcome::Done(serde_json::to_value(result).unwrap_or_default())
    }
}

/// Running operations and the newest ended operations, by ID. Errors are reasons for the user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Operations(BTreeMap<u64, Operation>);

impl Operations {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: u64) -> Option<&Operation> {
        self.0.get(&id)
    }

    pub fn all(&self) -> impl Iterator<Item = &Operation> {
        self.0.values()
    }

    pub fn running(&self) -> impl Iterator<Item = &Operation> {
        self.all().filter(|operation| operation.is_running())
    }

    /// The import of a file counts, because that operation includes its cutover.
    pub fn has_cutover(&self, instance: &str) -> bool {
        let mut cutovers = self.running().filter(|other| {
            other.kind == OperationKind::Cutover
                || matches!(other.phase, Phase::CopyFile { .. } | Phase::FenceSource(_))
        });
        cutovers.any(|other| other.instance.as_deref() == Some(instance))
    }

    pub fn begin(&mut self, operation: Operation) -> Result<(), String> {
        let name = operation.instance.as_deref().unwrap_or_default();
        if operation.kind == OperationKind::Cutover && self.has_cutover(name) {
            return Err(format!("another request cuts instance {name} over already"));
        }
        if self.running().count() >= RUNNING_COUNT_MAX {
            return Err(format!("{RUNNING_COUNT_MAX} operations are running already"));
        }
        self.0.insert(operation.id, operation);
        Ok(())
    }

    /// Replaces the phase, if the operation still has this version. `shard`: see [`Operation::shard`].
    pub fn advance(
        &mut self,
        (id, version): (u64, u32),
        phase: Phase,
        shard: Option<ShardId>,
    ) -> Result<(), String> {
        let operation = self.0.get_mut(&id).filter(|it| it.version == version && it.is_running());
        let operation = operation.ok_or_else(|| format!("operation {id} has gone on meanwhile"))?;
        (operation.phase, operation.version) = (phase, version + 1);
        operation.shard = shard.or(operation.shard);
        if let Phase::Ended { at, .. } = operation.phase {
            self.forget_oldest(id, at);
        }
        Ok(())
    }

    pub fn cancel(&mut self, id: u64, by: &str) -> Result<(), String> {
        let operation = self.0.get_mut(&id).filter(|operation| operation.is_running());
        let operation = operation.ok_or_else(|| format!("operation {id} has ended already"))?;
        if !operation.phase.can_cancel() {
            let phase = operation.phase.name();
            return Err(format!("it is too late to cancel operation {id}: it {phase}"));
        }
        operation.cancelled_by.get_or_insert_with(|| by.to_owned());
        Ok(())
    }

    /// Forgets the running operations of an old state: they may have ended long ago.
    pub(crate) fn forget_running(&mut self) {
        self.0.retain(|_, operation| !operation.is_running());
    }

    /// Drops the operations that ended first, so that the result of a long operation is kept as long as any other result.
    /// Results that are dated far in the future go first, and the `newest` result always stays.
    fn forget_oldest(&mut self, newest: u64, now: UnixMs) {
        let ended = self.all().filter_map(|Operation { id, phase, .. }| match *phase {
            Phase::Ended { at, .. } => {
                Some((*id == newest, at < now || is_recent(at, now), at, *id))
            }
            _ => None,
        });
        let ended: BTreeSet<(bool, bool, UnixMs, u64)> = ended.collect();
        for (.., id) in ended.iter().rev().skip(ENDED_COUNT_MAX) {
            self.0.remove(id);
        }
    }
}

/// Raft identifies a variant by its position. Add new commands to `Command`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperationCommand {
    /// The operation gets the new revision of the state as its ID.
    Begin(#[serde(with = "crate::as_json")] Box<Operation>),
    Advance {
        id: u64,
        version: u32,
        #[serde(with = "crate::as_json")]
        phase: Box<Phase>,
    },
    Cancel {
        id: u64,
        by: String,
    },
}
