//! The bounds that the executor asks for at every step; CONFIG SET changes them.

use std::time::Duration;

use crate::basics::config::{Config, Settings};

/// Largest request, or transaction that is being queued, whatever is configured (bytes): what it writes is one
/// group of the log, and must fit a frame of a replication link.
const REQUEST_BYTES_MAX: usize = 1 << 30;

/// The same for what a master says, or what Redis has left in a file: it was accepted there (bytes).
pub(crate) const MASTER_BULK_BYTES_MAX: usize = 2 << 30;

/// The highest [`Limits::output_per_turn`].
const OUTPUT_PER_TURN: usize = 16 << 20;

/// See [`Limits::client_time`].
const CLIENT_TIME_MAX: Duration = Duration::from_micros(250);

/// Hard and soft bound of a client's unsent output; zero turns a bound off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutputLimit {
    /// Closed at once above this (bytes).
    pub hard_bytes: u64,
    /// Closed when above this (bytes) for `soft_for` without interruption.
    pub soft_bytes: u64,
    pub soft_for: Duration,
}

impl OutputLimit {
    pub const NONE: OutputLimit =
        OutputLimit { hard_bytes: 0, soft_bytes: 0, soft_for: Duration::ZERO };

    /// For who has not logged in: replies to commands that are refused are small.
    pub(crate) const STRANGER: OutputLimit =
        OutputLimit { hard_bytes: 17 << 10, soft_bytes: 0, soft_for: Duration::ZERO };

    /// The same, but where there is a bound, no lower one than `bytes`.
    pub(crate) fn at_least(self, bytes: u64) -> OutputLimit {
        let raised = |bound: u64| if bound == 0 { 0 } else { bound.max(bytes) };
        OutputLimit {
            hard_bytes: raised(self.hard_bytes),
            soft_bytes: raised(self.soft_bytes),
            soft_for: self.soft_for,
        }
    }

    fn of(limit: protocol::parameters::OutputLimit) -> OutputLimit {
        OutputLimit {
            hard_bytes: limit.hard_bytes,
            soft_bytes: limit.soft_bytes,
            soft_for: Duration::from_secs(limit.soft_seconds),
        }
    }
}

/// Names are those of redis.conf where there is one.
#[derive(Clone, Debug)]
pub struct Limits {
    pub maxclients: usize,
    /// Without a password only clients of this machine are let in (`protected-mode`).
    pub is_protected: bool,
    /// Idle clients are closed after this; zero: never.
    pub timeout: Duration,
    pub client_query_buffer_limit: usize,
    pub proto_max_bulk_len: usize,
    pub output_normal: OutputLimit,
    pub output_pubsub: OutputLimit,
    pub output_replica: OutputLimit,
    /// Bytes of data above which keys are evicted or growing writes refused; 0: unbounded.
    pub maxmemory: u64,
    /// Bytes of replies to one client per turn. A long pipeline of large values must not make other clients wait, or
    /// exceed `maxmemory-clients auto` before that is checked.
    pub output_per_turn: usize,
    /// Periodic work a second (`hz`).
    pub hz: u32,
    pub databases: u16,
    /// What is slower than this is an event of the latency monitor; `None`: it is off.
    pub latency_threshold: Option<Duration>,
    /// The shorter of this threshold and that of the slow log, so that a command costs one comparison.
    pub noteworthy: Duration,
    /// The lower threshold of the logs of large requests and replies.
    pub noteworthy_bytes: usize,
    /// `min-replicas-to-write` asks for replicas.
    pub wants_replicas: bool,
    /// The distribution of execution times is kept (`latency-tracking`).
    pub latency_tracking: bool,
    /// Others are served while a script runs for longer than this; `None`: they wait.
    pub busy_reply_threshold: Option<Duration>,
    /// Time that the commands of one client may take per turn while others wait; those that follow wait for a later turn. One
    /// command is never cut.
    pub client_time: Duration,
}

impl Limits {
    /// The value while clients are within their bound.
    pub(crate) fn output_per_turn(bound: Option<protocol::memory::ClientBound>) -> usize {
        let half = bound.and_then(|bound| usize::try_from(bound.all_bytes / 2).ok());
        half.map_or(OUTPUT_PER_TURN, |half| half.min(OUTPUT_PER_TURN))
    }

    /// The bound of the output of a client that is neither a replica nor unknown.
    #[inline]
    pub fn output(&self, is_subscribed: bool) -> OutputLimit {
        if is_subscribed { self.output_pubsub } else { self.output_normal }
    }

    /// The bounds that the configuration gives.
    pub fn of(settings: &Settings) -> Limits {
        let bytes = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        let slowlog_slower_than = settings.slow_commands.threshold.map(Duration::from_micros);
        let latency_threshold = Some(settings.latency_monitor_threshold_ms)
            .filter(|ms| *ms > 0)
            .map(Duration::from_millis);
        let noteworthy = slowlog_slower_than.into_iter().chain(latency_threshold).min();
        let large = [settings.large_requests.threshold, settings.large_replies.threshold];
        Limits {
            client_time: CLIENT_TIME_MAX,
            maxclients: settings.maxclients as usize,
            is_protected: settings.protected_mode,
            timeout: Duration::from_secs(u64::from(settings.timeout_seconds)),
            client_query_buffer_limit: bytes(settings.client_query_buffer_limit)
                .min(REQUEST_BYTES_MAX),
            proto_max_bulk_len: bytes(settings.proto_max_bulk_len),
            output_normal: OutputLimit::of(settings.output_limits.normal),
            output_pubsub: OutputLimit::of(settings.output_limits.pubsub),
            output_replica: OutputLimit::of(settings.output_limits.replica),
            maxmemory: settings.maxmemory,
            output_per_turn: Limits::output_per_turn(settings.client_bound),
            hz: settings.hz,
            databases: settings.databases,
            latency_threshold,
            noteworthy: noteworthy.unwrap_or(Duration::MAX),
            noteworthy_bytes: large.into_iter().flatten().min().map_or(usize::MAX, bytes),
            wants_replicas: settings.min_replicas_to_write > 0
                && settings.min_replicas_max_lag_seconds > 0,
            latency_tracking: settings.latency_tracking,
            busy_reply_threshold: u64::try_from(settings.busy_reply_threshold_ms)
                .ok()
                .filter(|ms| *ms > 0)
                .map(Duration::from_millis),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::of(Config::default().settings())
    }
}
