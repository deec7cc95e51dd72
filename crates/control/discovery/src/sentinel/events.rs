//! The messages of Redis Sentinel for subscribers, derived from changes of the replicated state.
//!
//! Every config server applies the same log, so all servers publish the same messages in the same order.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{Event, EventKind};
use base::NodeId;
use planner::state::State;

use crate::view::{Address, Master, Replica, Viewer, choose_proxy, endpoint, masters};

/// A placeholder for the address at which the subscriber reached this server.
pub(super) const HERE: &str = "\0";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Message {
    pub(super) channel: &'static str,
    text: String,
    /// The addresses of an instance before and after a change of its proxies. The subscriber's old and new address follow the text.
    switch: Option<[Vec<Address>; 2]>,
    /// The message is only for subscribers with TLS, or only for those without TLS: they get different ports.
    has_tls: Option<bool>,
}

impl Message {
    pub(super) fn new(channel: &'static str, text: impl Into<String>) -> Message {
        Message { channel, text: text.into(), switch: None, has_tls: None }
    }

    pub(super) fn only_for(self, has_tls: bool) -> Message {
        Message { has_tls: Some(has_tls), ..self }
    }

    /// The text for the subscriber at `client`. `None`: the subscriber is not affected.
    pub(super) fn text(
        &self,
        Viewer { here, has_tls }: Viewer<'_>,
        client: IpAddr,
    ) -> Option<String> {
        if self.has_tls == Some(!has_tls) {
            return None;
        }
        let Some([old, new]) = &self.switch else { return Some(self.text.replace(HERE, here)) };
        let choose = |addresses: &[Address]| {
            let resolve = |at: &Address| Address { ip: at.ip.replace(HERE, here), port: at.port };
            choose_proxy(&addresses.iter().map(resolve).collect::<Vec<_>>(), client).cloned()
        };
        let (old, new) = (choose(old)?, choose(new)?);
        (old != new).then(|| format!("{} {old} {new}", self.text))
    }
}

/// The messages for the change from `old` to `new`. Any number of commands may lie between the two states.
pub(super) fn messages_between(
    old: &State,
    new: &State,
    quorum: usize,
    has_tls: bool,
) -> Vec<Message> {
    let (mut all, viewer) = (Vec::new(), Viewer { here: HERE, has_tls });
    let mut before: BTreeMap<String, Master> = by_name(masters(old, viewer));
    for master in masters(new, viewer) {
        let mut instance = InstanceEvents {
            state: new,
            viewer,
            master: &master,
            quorum,
            is_down: false,
            messages: &mut all,
        };
        let known = before.remove(&master.name);
        match &known {
            // An instance that has never had a master does not count as down.
            Some(known) => instance.is_down = known.node.is_none() && known.epoch > 0,
            None => instance.publish("+monitor", format!("{} quorum {quorum}", master.title())),
        }
        if !master.proxies.is_empty() {
            if let Some(known) = known.filter(|known| known.addresses() != master.proxies) {
                let switch = Some([known.addresses().to_vec(), master.proxies.clone()]);
                all.push(Message { switch, ..Message::new("+switch-master", known.name) });
            }
            continue;
        }
        let mut has_moved = false;
        let events = new.events.iter().filter(|event| event.id > old.events_made);
        for event in events.filter(|event| event.instance.as_ref() == Some(&master.name)) {
            has_moved |= instance.event(event);
        }
        instance.replicas(known.as_ref().filter(|_| !has_moved).map(|known| &known.replicas));
    }
    for gone in before.values() {
        all.push(Message::new("-monitor", gone.title()));
    }
    all
}

fn by_name(masters: Vec<Master>) -> BTreeMap<String, Master> {
    masters.into_iter().map(|master| (master.name.clone(), master)).collect()
}

/// Collects the messages about one instance.
struct InstanceEvents<'a> {
    state: &'a State,
    viewer: Viewer<'a>,
    master: &'a Master,
    quorum: usize,
    /// Subscribers know that the master is down.
    is_down: bool,
    messages: &'a mut Vec<Message>,
}

impl InstanceEvents<'_> {
    fn publish(&mut self, channel: &'static str, text: String) {
        self.messages.push(Message::new(channel, text));
    }

    /// Publishes an event. Returns whether the event made another node master.
    fn event(&mut self, event: &Event) -> bool {
        let title = self.master.title();
        match event.kind {
            EventKind::MasterSuspected => {
                self.down();
                self.publish("+try-failover", title);
            }
            EventKind::FailoverRefused => {
                self.down();
                self.publish("-failover-abort-no-good-slave", title);
            }
            EventKind::SwitchoverStarted => self.publish("+try-failover", title),
            EventKind::SwitchoverAborted => {
                self.publish("-failover-abort-slave-timeout", title);
            }
            EventKind::Failover | EventKind::Switchover => return self.moved(event),
            EventKind::AuthorityChanged
            | EventKind::InstanceCreated
            | EventKind::InstanceDeleted
            | EventKind::HostJoined
            | EventKind::HostInvited
            | EventKind::HostDraining
            | EventKind::HostRemoved
            | EventKind::ServerAdded
            | EventKind::ServerRemoved
            | EventKind::NodeAdded
            | EventKind::NodeRetired
            | EventKind::Preferred
            | EventKind::MasterNamed
            | EventKind::InSyncAdded
            | EventKind::InSyncRemoved
            | EventKind::OpsDiscarded
            | EventKind::DataLost
            | EventKind::FullSync
            | EventKind::DataDiffers
            | EventKind::DataAgrees
            | EventKind::DurabilityChanged
            | EventKind::StateRestored
            | EventKind::ShardSettled
            | EventKind::DrillStarted
            | EventKind::DrillEnded
            | EventKind::DrillOverdue
            | EventKind::ScalingStarted
            | EventKind::ScalingEnded
            | EventKind::MoveGivenUp
            | EventKind::ConversionStarted
            | EventKind::ConversionEnded
            | EventKind::BackupMade
            | EventKind::BackupTrouble
            | EventKind::KeysRemoved
            | EventKind::InstanceRestored
            | EventKind::AlarmRaised
            | EventKind::AlarmOver
            | EventKind::RegionChanged => {}
        }
        false
    }

    fn down(&mut self) {
        if !self.is_down {
            self.is_down = true;
            let (title, quorum) = (self.master.title(), self.quorum);
            self.publish("+sdown", title.clone());
            self.publish("+odown", format!("{title} #quorum {quorum}/{quorum}"));
        }
    }

    /// A node was promoted.
    fn moved(&mut self, event: &Event) -> bool {
        let Some(record) = &event.record else { return false };
        let title = self.master.title();
        if event.kind == EventKind::Failover {
            self.down();
        }
        let epoch = record.to_epoch.map_or(self.master.epoch, |epoch| epoch.0);
        self.publish("+new-epoch", epoch.to_string());
        if record.from.is_some() && record.from == record.to {
            // Only the process has changed; the node and its address are the same.
            self.publish("+reboot", title);
            self.up();
            return false;
        }
        self.publish("+elected-leader", title);
        let (from, to) = (self.address_under(record.from), self.address_under(record.to));
        let name = &self.master.name;
        let end = format!("master {name} {from}");
        let switch = format!("{name} {from} {to}");
        self.up();
        self.publish("+failover-end", end);
        self.publish("+switch-master", switch);
        true
    }

    fn up(&mut self) {
        if self.is_down {
            self.is_down = false;
            self.publish("-sdown", self.master.title());
            self.publish("-odown", self.master.title());
        }
    }

    /// Where clients found the instance while `node` was its master.
    fn address_under(&self, node: Option<NodeId>) -> Address {
        let instance = self.state.instances.get(&self.master.name);
        let address =
            instance.and_then(|instance| endpoint(self.state, instance, node, self.viewer));
        address.unwrap_or_else(|| self.master.address.clone())
    }

    /// Publishes how the replicas differ from `known`. `None`: subscribers know no replica.
    fn replicas(&mut self, known: Option<&Vec<Replica>>) {
        let known = known.map(Vec::as_slice).unwrap_or_default();
        for replica in &self.master.replicas {
            let title = replica.title(self.master);
            let before = known.iter().find(|before| before.address == replica.address);
            if before.is_none() {
                self.publish("+slave", title.clone());
            }
            match (before.is_some_and(|before| before.is_down), replica.is_down) {
                (false, true) => self.publish("+sdown", title),
                (true, false) => self.publish("-sdown", title),
                (false, false) | (true, true) => {}
            }
        }
        let is_gone = |before: &&Replica| {
            !before.is_down
                && !self.master.replicas.iter().any(|replica| replica.address == before.address)
        };
        for gone in known.iter().filter(is_gone).collect::<Vec<_>>() {
            self.publish("+sdown", gone.title(self.master));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clients_of_a_lost_proxy_are_switched() {
        let [lost, kept] = [1, 2].map(|host| Address { ip: format!("10.0.0.{host}"), port: 1 });
        let old = vec![lost.clone(), kept.clone()];
        let switch = Some([old.clone(), vec![kept]]);
        let message = Message { switch, ..Message::new("+switch-master", "shop") };
        for client in (0..20).map(|host| IpAddr::from([10, 0, 1, host])) {
            let is_affected = choose_proxy(&old, client) == Some(&lost);
            let expected = is_affected.then_some("shop 10.0.0.1 1 10.0.0.2 1");
            assert_eq!(message.text(Viewer::plain(""), client).as_deref(), expected);
        }
    }
}
