//! Facts for INFO that other parts of the node write down as they happen.

use base::UnixMs;

use crate::data::redis_stream::stream::random_id;

/// What INFO tells beyond counters and configuration.
#[derive(Clone, Debug)]
pub struct Facts {
    /// 40 hexadecimal digits, new with every start of the process.
    pub run_id: String,
    pub started_at: UnixMs,
    /// Memory in use before there was any data (bytes).
    pub startup_bytes: u64,
    /// The log could not be written or synced.
    pub log_failed: bool,
    pub keys_loaded: u64,
    pub keys_expired_at_load: u64,
    /// Progress of loading.
    pub load: LoadFacts,
    pub replication: ReplicationFacts,
}

impl Facts {
    pub fn new(started_at: UnixMs) -> Facts {
        Facts {
            run_id: random_id(),
            started_at,
            startup_bytes: store::memory::used_bytes(),
            log_failed: false,
            keys_loaded: 0,
            keys_expired_at_load: 0,
            load: LoadFacts::default(),
            replication: ReplicationFacts::default(),
        }
    }
}

/// Checkpoints and the log, in the words of Redis' INFO.
#[derive(Clone, Debug, Default)]
pub struct CheckpointFacts {
    /// When `dump.rdb` was last renewed, or a checkpoint made where there is no such file; the start of the process before.
    pub last_save_at: UnixMs,
    /// When the latest attempt ended, well or not.
    pub last_try_at: UnixMs,
    pub last_save_failed: bool,
    /// Duration of the newest checkpoint.
    pub last_save_seconds: Option<u64>,
    /// A checkpoint is being written since.
    pub save_started_at: Option<UnixMs>,
    pub saves: u64,
    /// Of the checkpoints, those that were to make the log short, and the duration of the newest.
    pub rewrites: u64,
    pub last_rewrite_seconds: Option<u64>,
    /// Keys of the checkpoint being written: all at its beginning, and those done.
    pub save_keys_total: u64,
    pub save_keys_done: u64,
    /// Of the checkpoint being written, or of the newest: the longest time for which its walk had the executor (µs), by the
    /// clock on the wall.
    pub longest_slice_us: u64,
    /// Writers have had to wait for the checkpoint being written, because the disk is short.
    pub slows_writes: bool,
    /// Ops since then.
    pub changes_since_save: u64,
    /// Bytes of the log on disk.
    pub log_bytes: u64,
}

impl CheckpointFacts {
    /// Share of the keys that are in the checkpoint being written, per cent; a large value counts as one.
    pub fn save_percent(&self) -> Option<u8> {
        self.save_started_at?;
        let percent = self.save_keys_done * 100 / self.save_keys_total.max(1);
        Some(u8::try_from(percent.min(100)).expect("at most 100"))
    }
}

/// How far loading has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadFacts {
    pub started_at: UnixMs,
    pub bytes_total: u64,
    pub bytes_loaded: u64,
}

/// Roles and links.
#[derive(Clone, Debug, Default)]
pub struct ReplicationFacts {
    /// Newest OpID of this node, while it is not that of the log.
    pub newest_op: u64,
    /// Ops of this node's own past that were set aside, as no other node had them.
    pub discarded_ops: u64,
    pub replicas: Vec<ReplicaFacts>,
    /// Those that count for `min-replicas-to-write`, as long as it asks for any.
    pub good_replicas: usize,
    /// On a replica: its link to the master.
    pub master: Option<MasterFacts>,
    /// Names and values that only nodes of a cluster have, as they are shown.
    pub sync: Vec<(String, String)>,
}

/// A replica as its master sees it.
#[derive(Clone, Debug)]
pub struct ReplicaFacts {
    /// Where it serves clients, as it said itself: an address, or a name.
    pub host: String,
    pub port: u16,
    /// In Redis' words: `wait_bgsave`, `send_bulk`, `online`.
    pub state: &'static str,
    /// Newest OpID it acknowledged; an offset of the stream if it is a replica of Redis.
    pub acked: u64,
    /// Since its last sign of life.
    pub silent_seconds: u64,
}

/// The master as its replica sees it.
#[derive(Clone, Debug)]
pub struct MasterFacts {
    pub host: String,
    pub port: u16,
    /// In the words of ROLE: `connect`, `connecting`, `handshake`, `sync`, `connected`.
    pub state: &'static str,
    /// `None` while nothing is heard.
    pub silent_seconds: Option<u64>,
    /// In a full synchronisation: bytes that are here, and bytes in all (0: unknown).
    pub received: Option<(u64, u64)>,
    /// Bytes of its stream that are here and have not run.
    pub unread: usize,
    /// Meaningful while the link is down.
    pub down_seconds: u64,
}

impl MasterFacts {
    pub fn is_up(&self) -> bool {
        self.state == "connected"
    }
}
