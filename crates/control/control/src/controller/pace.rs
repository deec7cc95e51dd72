//! How often recurring work is done. Work whose cost grows with the cluster is done less often in a larger cluster.
//!
//! | hosts, nodes and proxies | a report is parked | between sweeps | between reports of metrics |
//! |---|---|---|---|
//! | up to 64 | 100 ms | no pause | 1 s |
//! | 1,000 | 200 ms | 133 ms | 1 s |
//! | 11,000 | 500 ms | 966 ms | 10 s |

use std::time::Duration;

use planner::state::State;

/// In a cluster of at most this size, a sweep costs about as much as the rest of a report.
const SMALL_COUNT_MAX: u64 = 64;

/// The number of hosts, nodes and proxies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace(u64);

impl Pace {
    pub(crate) fn of(state: &State) -> Pace {
        Pace((state.hosts.len() + state.nodes.len() + state.proxies.len()) as u64)
    }

    /// A small cluster does all work at once, and wakes all hosts at each commit.
    pub(crate) fn is_small(self) -> bool {
        self.0 <= SMALL_COUNT_MAX
    }

    /// How long a report waits for new orders. The limit of 500 ms leaves a master half of its lease,
    /// and ends before an agent turns to another config server.
    pub(crate) fn park(self) -> Duration {
        Duration::from_millis((self.0 / 5).clamp(100, 500))
    }

    /// How long a report waits while a shard of its host needs a new master, as on most hosts after the loss of a zone.
    pub(crate) fn park_in_failover(self) -> Duration {
        Duration::from_millis((self.0 / 10).clamp(10, 400))
    }

    /// The least time between two sweeps, and between two looks of an operation at the whole cluster, ms.
    pub(crate) fn sweep_pause_ms(self) -> u64 {
        if self.is_small() { 0 } else { 50 + self.0 / 12 }
    }

    /// How old the reports in a status may be, ms.
    pub(super) fn view_age_ms(self) -> u64 {
        self.0 / 25
    }

    /// The time between two evaluations of the alarm rules.
    pub(crate) fn alarm_seconds(self) -> u64 {
        (1 + self.0 / 1_500).min(3)
    }

    /// The time between two exchanges of the confirmed positions.
    pub(crate) fn confirmed(self) -> Duration {
        Duration::from_millis((self.0 / 6).clamp(200, 2_000))
    }

    /// The time between two reports of metrics. Divides the ten seconds of the next longer step.
    pub(crate) fn metrics_seconds(self) -> u64 {
        [1, 2, 5].into_iter().find(|seconds| self.0 <= seconds * 1_000).unwrap_or(10)
    }

    /// Runs work whose cost grows with the cluster. In a fleet the work gets its own thread, so that no report waits for it.
    pub(crate) async fn aside<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.is_small() {
            return work();
        }
        match tokio::task::spawn_blocking(work).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, and drops this task next.
            Err(_) => std::future::pending().await,
        }
    }
}
