//! Applies the hosts that the leader has chosen by the ledger.

use std::collections::BTreeSet;

use base::{NodeId, ProxyId, UnixMs};

use crate::instances::state::creation::Ports;
use crate::placement::model::PlacementChange;
use crate::state::{Command, Rejected, State};

impl From<PlacementChange> for Command {
    fn from(change: PlacementChange) -> Command {
        Command::ChangePlacement(change)
    }
}

impl State {
    /// `apply`: applies the command inside of [`PlacementChange::Seat`].
    pub(crate) fn change_placement(
        &mut self,
        at: UnixMs,
        change: &PlacementChange,
        apply: impl FnOnce(&mut State, &Command) -> Result<Option<u64>, Rejected>,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            PlacementChange::Seat { command, nodes, proxies, taken } => self.attempt(|state| {
                let made = (state.nodes_made, state.proxies_made);
                let event = apply(state, command)?;
                state.seat(made, (nodes, proxies), taken).map(|()| event)
            }),
            PlacementChange::Move { shard, epoch, node, host, reason, taken } => {
                if !self.shard_in(*shard, *epoch)?.nodes.contains(node) {
                    return Err(Rejected::NotFound(format!("{node} in {shard}")));
                }
                self.place_node(at, (*shard, *epoch), host, reason, taken, Some(*node))
            }
            PlacementChange::CancelMoves => {
                let new = self.nodes.values().filter(|node| node.replaces.is_some());
                for id in Vec::from_iter(new.map(|node| node.id)) {
                    self.node_mut(id)?.replaces = None;
                }
                Ok(None)
            }
            PlacementChange::EndRefill => {
                self.undrained.clear();
                Ok(None)
            }
        }
    }

    /// Gives these hosts to the nodes and proxies with higher numbers than `made`. No agent has heard of them yet.
    fn seat(
        &mut self,
        (nodes_made, proxies_made): (u32, u32),
        (nodes, proxies): (&[String], &[String]),
        taken: &BTreeSet<u16>,
    ) -> Result<(), Rejected> {
        let ids = Vec::from_iter((nodes_made + 1..=self.nodes_made).map(NodeId));
        let is_open = |host: &String| self.hosts.get(host).is_some_and(|host| !host.draining);
        let instance = ids.first().and_then(|id| self.instance_of(self.nodes.get(id)?.shard));
        let is_current = ids.len() == nodes.len() && nodes.iter().chain(proxies).all(is_open);
        let Some(instance) = instance.filter(|_| is_current).cloned() else {
            return Err(Rejected::Conflict("the hosts have just changed: ask again".to_owned()));
        };
        let endpoint = |state: &State| format!("endpoint {},", state.endpoints(&instance)[0]);
        let former = endpoint(self);
        let mut has_ports = false;
        for (id, host) in ids.iter().zip(nodes) {
            let node = self.node_mut(*id)?;
            node.host.clone_from(host);
            has_ports |= node.client.take().is_some();
        }
        if has_ports {
            let mut ports = Ports::new(self, &instance, taken);
            let ports: Vec<u16> =
                nodes.iter().map(|host| ports.take(host)).collect::<Result<_, _>>()?;
            for (id, port) in ids.iter().zip(ports) {
                self.node_mut(*id)?.client = Some(port);
            }
        }
        for (id, host) in (proxies_made + 1..=self.proxies_made).zip(proxies) {
            self.proxies.get_mut(&ProxyId(id)).into_iter().for_each(|it| it.host.clone_from(host));
        }
        // The event of a new instance names its endpoint.
        let present = endpoint(self);
        self.events
            .back_mut()
            .into_iter()
            .for_each(|it| it.message = it.message.replace(&former, &present));
        Ok(())
    }
}
