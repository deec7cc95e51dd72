//! Runs an import as a migration.
//!
//! The config servers order a [`Source`] and read a [`SourceState`], as every released version does. So imports work in a
//! cluster of mixed versions, and never prevent a roll-back.

use api::{
    CopyOptions, Ending, IMPORT_TICKET, MigrationGoal, MigrationMaster, MigrationOrder,
    MigrationWork, NodeOrder, NodeReport, OldServer, Role, Source, SourceState, TargetNode,
};
use base::{SlotSet, UnixMs};
use serde::Serialize;

use super::{Received, Work, migration};
use crate::nodes::supervisor::Host;

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct ImportWork(MigrationWork);

impl Work for ImportWork {
    const FLAG: &str = MigrationWork::FLAG;
    type State = Option<Received<SourceState>>;

    fn of(
        host: &Host,
        order: &NodeOrder,
        report: &NodeReport,
        _: Option<&ImportWork>,
    ) -> Option<ImportWork> {
        let (Role::Master { set, .. } | Role::Fenced { set, .. }) = &order.role else {
            return None;
        };
        let source: &Source = order.source.as_ref()?;
        // The master numbers the orders, so the import's process gets an order only when the master has reported that order.
        let &SourceState { order: number, ending, .. } = report.state.as_ref()?.source.as_ref()?;
        let &NodeOrder { shard, node, incarnation, epoch, .. } = order;
        let (address, slots) = (report.address.clone()?, SlotSet::all());
        let node = TargetNode { shard, node, incarnation, address, slots };
        let replicas = set.others(order.node).count();
        let migration = MigrationOrder {
            number: number?,
            goal: if ending == Ending::No { MigrationGoal::Follow } else { MigrationGoal::Drain },
            ticket: IMPORT_TICKET.to_owned(),
            server: OldServer::from(source.clone()),
            options: CopyOptions::default(),
            is_cut_over: false,
            since: UnixMs(0),
            fence: None,
            complete_keys: None,
            paused: None,
            masters: vec![MigrationMaster { node, epoch, replicas }],
        };
        let work = migration::work(host, order, migration);
        Some(ImportWork(MigrationWork { import: Some(ending), ..work }))
    }

    /// Writers wait for these reports.
    fn is_urgent(former: &Self::State, new: &Self::State) -> bool {
        let news = |it: &Received<SourceState>| (it.state.is_complete, it.state.is_unfenced);
        former.as_ref().map(news) != new.as_ref().map(news)
    }

    fn clean_up(&self) {
        self.0.clean_up();
    }
}

/// Adds the report of the process to that of the master.
pub(super) fn complete(master: &mut SourceState, process: Option<Received<SourceState>>) {
    let Some((order, process)) = master.order.take().zip(process) else { return };
    let (age_ms, state) = (process.age_ms(), process.state);
    let (own, is_current) = (std::mem::take(master), state.order == Some(order));
    let is_following = own.is_following() && state.is_following();
    let is_complete = is_following && is_current && state.is_complete;
    *master = SourceState {
        link: if state.is_following() { own.link } else { state.link },
        master: state.master,
        percent: state.percent,
        lag_bytes: state.lag_bytes.filter(|_| is_following),
        // The master's report may be older than the last write.
        keys: if is_complete { state.keys } else { own.keys },
        source_keys: state.source_keys,
        differing_keys: state.differing_keys.filter(|_| is_following),
        is_complete,
        is_unfenced: is_current && state.is_unfenced,
        silent_ms: state.silent_ms.map(|ms| ms.saturating_add(age_ms)),
        problem: own.problem.or(state.problem),
        stopped: own.stopped.or(state.stopped),
        values: state.values.filter(|_| is_current),
        ..own
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cutover_is_complete_only_for_the_order_that_the_master_has() {
        let state = |order, link: &str| SourceState {
            order,
            link: link.to_owned(),
            ..SourceState::default()
        };
        let done = SourceState { is_complete: true, ..state(Some(7), "connected") };
        for (order, link, expect) in [
            (Some(7), "connected", true),
            (Some(9), "connected", false),
            (Some(7), "connect", false),
            (None, "connected", false),
        ] {
            let mut master = state(order, link);
            complete(&mut master, Some(done.clone().into()));
            assert_eq!((master.is_complete, master.order), (expect, None), "{order:?} {link}");
        }
    }
}
