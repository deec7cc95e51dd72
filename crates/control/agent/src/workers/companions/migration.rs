//! The process that copies the keys of a migration, beside the master of the instance's first shard.

use api::{MigrationOrder, MigrationProgress, MigrationWork, NodeOrder, NodeReport};

use super::{Received, Work, access};
use crate::nodes::supervisor::Host;

/// A process that works reports once a second, ms.
const OVERDUE_MS: u64 = 2000;

/// The lag also grows while the process hangs.
pub(super) fn present(mut report: Received<Box<MigrationProgress>>) -> Box<MigrationProgress> {
    let overdue_ms = Some(report.age_ms()).filter(|ms| *ms >= OVERDUE_MS).unwrap_or(0);
    report.state.lag_ms = report.state.lag_ms.saturating_add(overdue_ms);
    report.state
}

pub(super) fn work(host: &Host, node: &NodeOrder, order: MigrationOrder) -> MigrationWork {
    MigrationWork {
        order,
        cluster: host.cluster,
        instance: node.instance.clone(),
        access: access(host),
        file: host.transfer_log.with_file_name(format!("migration-{}.json", node.node)),
        import: None,
    }
}

impl Work for MigrationWork {
    const FLAG: &str = "--migration";
    type State = Option<Received<Box<MigrationProgress>>>;

    fn of(
        host: &Host,
        order: &NodeOrder,
        _: &NodeReport,
        _: Option<&MigrationWork>,
    ) -> Option<MigrationWork> {
        Some(work(host, order, order.migration.as_deref()?.clone()))
    }

    /// Writers wait for these reports.
    fn is_urgent(former: &Self::State, new: &Self::State) -> bool {
        let orders = |state: &Self::State| {
            state.as_ref().map(|it| (it.state.fenced_order, it.state.done_order))
        };
        orders(former) != orders(new)
    }

    fn clean_up(&self) {
        // A later process ignores the file of another ticket.
        let _ = std::fs::remove_file(&self.file);
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn the_lag_includes_the_age_of_an_overdue_report() {
        let at = Instant::now() - Duration::from_secs(9);
        assert!(present(Received { state: Box::default(), at }).lag_ms >= 9000);
    }
}
