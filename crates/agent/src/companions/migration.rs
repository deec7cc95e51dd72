//! The process that copies the keys of a migration, beside the master of the instance's first shard.

use api::{MigrationProgress, MigrationWork, NodeOrder, NodeReport};

use super::{Work, access};
use crate::keeper::Host;

impl Work for MigrationWork {
    const FLAG: &str = "--migration";
    type State = Option<Box<MigrationProgress>>;

    fn of(
        host: &Host,
        order: &NodeOrder,
        _: &NodeReport,
        _: Option<&MigrationWork>,
    ) -> Option<MigrationWork> {
        Some(MigrationWork {
            order: order.migration.as_deref()?.clone(),
            cluster: host.cluster,
            instance: order.instance.clone(),
            access: access(host),
            file: host.transfer_log.with_file_name(format!("migration-{}.json", order.node)),
        })
    }

    /// Writers wait for these reports.
    fn is_urgent(former: &Self::State, new: &Self::State) -> bool {
        let orders =
            |state: &Self::State| state.as_ref().map(|it| (it.fenced_order, it.done_order));
        orders(former) != orders(new)
    }

    fn clean_up(&self) {
        // A later process ignores the file of another ticket.
        let _ = std::fs::remove_file(&self.file);
    }
}
