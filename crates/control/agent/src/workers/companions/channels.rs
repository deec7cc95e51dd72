//! The channels of a global instance: a process beside each master.

use api::{ChannelSource, ChannelWork, NodeOrder, NodeReport};
use protocol::global::ChannelState;

use super::{Work, access};
use crate::nodes::supervisor::Host;
use crate::workers::transfers::backups_dir;

impl Work for ChannelWork {
    const FLAG: &str = "--channels";
    type State = Vec<ChannelState>;

    fn of(
        host: &Host,
        order: &NodeOrder,
        report: &NodeReport,
        former: Option<&ChannelWork>,
    ) -> Option<ChannelWork> {
        let channels = &order.global.as_ref()?.channels;
        if channels.targets.is_empty() && channels.donor.is_none() {
            return None;
        }
        let source = ChannelSource {
            cluster: host.cluster,
            shard: order.shard,
            node: order.node,
            incarnation: order.incarnation,
            address: report.address.clone()?,
            access: access(host),
            dir: host.nodes_dir.join(order.node.to_string()),
            archive: order.archive_place.clone(),
            own_store: backups_dir(&host.host_dir),
        };
        let progress = report.state.as_ref().and_then(|state| state.global.as_ref());
        let stable = former.map_or(progress.map_or(0, |it| it.stable), |former| former.stable);
        Some(ChannelWork { source, order: channels.clone(), stable })
    }
}
