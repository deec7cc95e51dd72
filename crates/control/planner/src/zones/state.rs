//! Applies the commands for zones.

use std::collections::BTreeSet;

use api::{Edition, EventKind, ZonePair};
use base::{Epoch, UnixMs};

use crate::operations::model::{Phase, ZoneSwitch};
use crate::state::{Instance, Rejected, Shard, State};
use crate::zones::model::ZoneChange;

impl State {
    pub(crate) fn change_zones(
        &mut self,
        at: UnixMs,
        change: &ZoneChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            ZoneChange::Create { .. } => self.create_instance(at, &change.clone().into()),
            ZoneChange::Set { name, zones } => self.set_zones(at, name, zones.as_ref()),
            ZoneChange::Fail { zones } => Ok(self.fail_zones(at, zones)),
        }
    }

    fn set_zones(
        &mut self,
        at: UnixMs,
        name: &str,
        zones: Option<&ZonePair>,
    ) -> Result<Option<u64>, Rejected> {
        let mut instance = self.living(name)?.clone();
        instance.set_zones(zones);
        let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        let nodes = shards.map(Shard::nodes_wanted).max().unwrap_or(1);
        self.check_zones(&instance, nodes, instance.share_hosts)?;
        self.instances.insert(name.to_owned(), instance);
        let message = match zones {
            Some(ZonePair { home, standby }) => {
                format!("{name}: masters move to zone {home}, with a copy in zone {standby}")
            }
            None => format!("{name} may be in any zone"),
        };
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    fn fail_zones(&mut self, at: UnixMs, zones: &BTreeSet<String>) -> Option<u64> {
        let left = zones.difference(&self.failed_zones);
        let left = left.map(|zone| format!("masters leave zone {zone} until a failback"));
        let back = self.failed_zones.difference(zones);
        let back = back.map(|zone| format!("masters return to zone {zone}"));
        let message = left.chain(back).collect::<Vec<String>>().join("; ");
        if let Some(takeover) = &mut self.takeover {
            // A later failover of the same zone gives no host up.
            let is_back = |zone: &String| self.failed_zones.contains(zone) && !zones.contains(zone);
            let has_returned =
                |host: &String| self.hosts.get(host).is_some_and(|it| is_back(&it.place.zone));
            takeover.lost_hosts.retain(|host| !has_returned(host));
        }
        self.failed_zones.clone_from(zones);
        (!message.is_empty()).then(|| self.leave_event(at, EventKind::Preferred, None, message))
    }

    /// Refuses an instance that cannot have a full copy in each of its two zones. `nodes`: the nodes of each shard.
    pub(crate) fn check_zones(
        &self,
        instance: &Instance,
        nodes: usize,
        may_share: bool,
    ) -> Result<(), Rejected> {
        if !instance.has_two_zones() {
            return Ok(());
        }
        let Instance { name, prefer_zone: home, standby_zone: standby, .. } = instance;
        let refuse = |text: String| Err(Rejected::Conflict(text));
        if nodes < 2 {
            return refuse(format!("{name} needs a replica for its copy in zone {standby}"));
        }
        if instance.edition == Edition::Cluster {
            instance.check_proxies_for_zones(instance.proxies)?;
        }
        let mut count = 0;
        for zone in [home, standby] {
            let hosts = self.hosts.values().filter(|it| it.place.zone == *zone && !it.draining);
            let regions: Vec<&str> = hosts.map(|host| host.place.region.as_str()).collect();
            let Some(first) = regions.first() else {
                return refuse(format!(
                    "zone {zone} has no host that takes nodes: see `pollux host list`, and `pollux agent --zone {zone}`"
                ));
            };
            if regions.iter().any(|region| region != first) {
                return refuse(format!(
                    "several regions have a zone {zone}: give each its own name"
                ));
            }
            count += regions.len();
        }
        match count < nodes && !may_share {
            true => refuse(format!(
                "{nodes} nodes need {nodes} hosts in the zones {home} and {standby}; there are {count}"
            )),
            false => Ok(()),
        }
    }

    /// Like [`State::check_zones`], and also requires a live host in each zone.
    pub(crate) fn check_new_zones(
        &self,
        instance: &Instance,
        nodes: usize,
        may_share: bool,
        avoided: &BTreeSet<String>,
    ) -> Result<(), Rejected> {
        self.check_zones(instance, nodes, may_share)?;
        let is_open = |zone: &&String| {
            let mut hosts = self.hosts.iter().filter(|(_, host)| host.place.zone == **zone);
            hosts.any(|(name, host)| !host.draining && !avoided.contains(name))
        };
        let mut zones = [&instance.prefer_zone, &instance.standby_zone].into_iter();
        match zones.find(|zone| instance.has_two_zones() && !is_open(zone)) {
            Some(zone) => Err(Rejected::Conflict(format!(
                "the hosts of zone {zone} are silent, or their disks are nearly full"
            ))),
            None => Ok(()),
        }
    }

    /// The failovers and failbacks that run and were not cancelled.
    fn zone_switches(&self) -> impl Iterator<Item = &ZoneSwitch> {
        let running = self.operations.running().filter(|it| it.cancelled_by.is_none());
        running.filter_map(|operation| match &operation.phase {
            Phase::SwitchZones(switch) => Some(switch),
            _ => None,
        })
    }

    /// Whether a user waits for the master of this shard to change its zone.
    pub(crate) fn is_switching_zones(&self, shard: &Shard) -> bool {
        self.zone_switches().any(|switch| switch.instances.contains(&shard.instance))
    }

    /// Whether a running failover gives up the master of a shard of this instance.
    pub(crate) fn is_forced_over(&self, instance: &str) -> bool {
        let mut forced = self.zone_switches().flat_map(|switch| switch.forced.keys());
        forced.any(|id| self.shards.get(id).is_some_and(|shard| shard.instance == instance))
    }

    /// Whether a user has accepted the loss of the ops that only the present master of this shard has.
    pub(crate) fn is_loss_accepted(&self, shard: &Shard) -> bool {
        let is_same = |epoch: &Epoch| *epoch == shard.epoch;
        self.zone_switches().any(|switch| switch.forced.get(&shard.id).is_some_and(is_same))
    }
}

impl Instance {
    pub(crate) fn set_zones(&mut self, zones: Option<&ZonePair>) {
        (self.prefer_zone, self.standby_zone) =
            zones.map(|zones| (zones.home.clone(), zones.standby.clone())).unwrap_or_default();
    }

    /// Refuses a number of proxies that leaves one of the two zones without a proxy.
    pub(crate) fn check_proxies_for_zones(&self, proxies: u16) -> Result<(), Rejected> {
        match self.has_two_zones() && proxies < 2 {
            true => Err(Rejected::Conflict(format!(
                "{} needs at least 2 proxies, one in each of its zones",
                self.name
            ))),
            false => Ok(()),
        }
    }
}
