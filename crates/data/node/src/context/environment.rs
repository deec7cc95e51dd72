//! The environment: settings, time and counters, which every part of a node reads.

use std::time::Duration;

use base::{NodeId, RedisVersion, Tick, UnixMs};

use crate::basics::clock::{Clock, wall_clock};
use crate::basics::config::Config;
use crate::basics::disk_stall::DiskWatch;
use crate::basics::holds::Holds;
use crate::basics::latency::LatencyMonitor;
use crate::basics::limits::Limits;
use crate::basics::oom::OomScore;
use crate::basics::slowlog::CommandLogs;
use crate::basics::stats::Stats;
use crate::context::status::Facts;

/// The conditions under which a node runs, and what the node measures. Knows no client and no role.
#[derive(Debug)]
pub struct Environment {
    pub config: Config,
    pub limits: Limits,
    /// The version that clients see.
    pub(crate) redis_version: RedisVersion,
    pub(crate) clock: Clock,
    /// Wall time of the turn.
    pub now: UnixMs,
    /// When the running command began.
    pub tick: Tick,
    pub holds: Holds,
    /// Data is being read from disk: only commands with the flag `loading` run.
    pub is_loading: bool,
    /// DEBUG SET-ACTIVE-EXPIRE: whether the node looks for expired keys.
    pub is_active_expire_on: bool,
    /// DEBUG PAUSE-CRON: no periodic work is done.
    pub is_cron_paused: bool,
    /// The nodes of the shard that are in another zone, as the config servers last said.
    pub(crate) remote_nodes: Vec<NodeId>,
    /// The health of the log's disk.
    pub(crate) disk: DiskWatch,
    pub(crate) oom: OomScore,
    pub counters: Stats,
    pub(crate) command_logs: CommandLogs,
    pub latency: LatencyMonitor,
    pub facts: Facts,
}

impl Environment {
    pub(crate) fn new(limits: Limits) -> Environment {
        Environment {
            config: Config::default(),
            limits,
            redis_version: RedisVersion::DEFAULT,
            clock: Clock::default(),
            now: UnixMs(0),
            tick: Tick(0),
            holds: Holds::default(),
            is_loading: false,
            is_active_expire_on: true,
            is_cron_paused: false,
            remote_nodes: Vec::new(),
            disk: DiskWatch::default(),
            oom: OomScore::default(),
            counters: Stats::default(),
            command_logs: CommandLogs::default(),
            latency: LatencyMonitor::default(),
            // Last, because `Facts::new` measures the memory in use.
            facts: Facts::new(wall_clock()),
        }
    }

    /// Adds an event to the latency monitor if the event took at least `latency-monitor-threshold`.
    pub(crate) fn note_latency(&mut self, event: &'static str, took: Duration) {
        if self.limits.latency_threshold.is_some_and(|bound| took >= bound) {
            self.latency.note(event, self.clock.unix_seconds(), took);
        }
    }
}
