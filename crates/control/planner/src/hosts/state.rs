//! Hosts: who has joined, and where they stand.

use api::{EventKind, Place};
use base::calendar::DateTime;
use base::{NodeId, UnixMs};

use crate::hosts::model::Host;
use crate::state::{Command, HOSTS_COUNT_MAX, Rejected, State};

impl State {
    pub(crate) fn change_hosts(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::JoinHost { host, place } => self.join_host(at, host, place),
            Command::AdmitHost { invite, host, place } => self.admit_host(at, invite, host, place),
            Command::PlaceHost { host, place } => self.place_host(host, place),
            Command::DrainHost { host, draining } => self.drain_host(at, host, *draining),
            Command::RemoveHost { host, lost } => self.remove_host(at, host, *lost),
            Command::SetReplaceAfter { ms } => {
                self.timing.replace_ms = *ms;
                Ok(None)
            }
            other => unreachable!("{other:?} is about no host"),
        }
    }

    /// A host whose agent reports, and which nobody has heard of.
    fn join_host(
        &mut self,
        at: UnixMs,
        name: &str,
        place: &Place,
    ) -> Result<Option<u64>, Rejected> {
        if self.hosts.contains_key(name) {
            return Err(Rejected::Conflict(format!("host {name} has joined already")));
        }
        if self.removed_hosts.iter().any(|removed| removed == name) {
            return Err(Rejected::Conflict(format!("host {name} was removed")));
        }
        self.check_room(name)?;
        self.hosts.insert(name.to_owned(), Host { place: place.clone(), draining: false });
        let message = match place.zone.as_str() {
            "" => format!("host {name} joined"),
            zone => format!("host {name} joined in zone {zone}"),
        };
        Ok(Some(self.leave_event(at, EventKind::HostJoined, None, message)))
    }

    /// A host that brings a token. One that asks again because it did not hear the answer is let in again; a name that
    /// has nodes belongs to another machine, or to one whose directory is gone.
    pub(crate) fn admit_host(
        &mut self,
        at: UnixMs,
        invite: &str,
        name: &str,
        place: &Place,
    ) -> Result<Option<u64>, Rejected> {
        self.check_admission(at, invite, name)?;
        self.insert_host(at, name, place)
    }

    /// Adds the host even if a host of this name was removed, or updates the place of a known host.
    pub(super) fn insert_host(
        &mut self,
        at: UnixMs,
        name: &str,
        place: &Place,
    ) -> Result<Option<u64>, Rejected> {
        self.check_room(name)?;
        self.removed_hosts.retain(|removed| removed != name);
        match self.hosts.get_mut(name) {
            Some(known) => {
                known.place = place.clone();
                Ok(None)
            }
            None => self.join_host(at, name, place),
        }
    }

    /// Whether a host with this invitation may have the name.
    pub(crate) fn check_admission(
        &self,
        at: UnixMs,
        invite: &str,
        name: &str,
    ) -> Result<(), Rejected> {
        if self.invite(invite, at).is_none() {
            return Err(Rejected::NotFound(format!("invitation {invite}")));
        }
        if !self.is_vacant(name) {
            return Err(Rejected::Conflict(format!("there is a host {name} that has nodes")));
        }
        self.check_room(name)
    }

    fn check_room(&self, name: &str) -> Result<(), Rejected> {
        if !self.hosts.contains_key(name) && self.hosts.len() >= HOSTS_COUNT_MAX {
            return Err(Rejected::Conflict(format!("{HOSTS_COUNT_MAX} hosts have joined already")));
        }
        Ok(())
    }

    /// Whether nothing is on the host: no node, no proxy, and no data of a deleted instance.
    fn is_vacant(&self, name: &str) -> bool {
        self.nodes_of(name).next().is_none()
            && self.proxies_on(name).next().is_none()
            && self.deleted_on(name).next().is_none()
    }

    /// Whether the host was emptied, and gets nothing again: it may be switched off.
    pub fn is_drained(&self, name: &str) -> bool {
        self.is_draining(name) && self.is_vacant(name)
    }

    fn drain_host(
        &mut self,
        at: UnixMs,
        name: &str,
        draining: bool,
    ) -> Result<Option<u64>, Rejected> {
        let host = self.hosts.get_mut(name);
        let host = host.ok_or_else(|| Rejected::NotFound(format!("host {name}")))?;
        if host.draining == draining {
            return Ok(None);
        }
        host.draining = draining;
        self.undrained.retain(|other| other != name && self.hosts.contains_key(other));
        self.undrained.extend((!draining).then(|| name.to_owned()));
        let (kind, message) = match draining {
            true => (EventKind::HostDraining, format!("host {name} is being drained")),
            false => (EventKind::HostDraining, format!("host {name} takes nodes again")),
        };
        Ok(Some(self.leave_event(at, kind, None, message)))
    }

    /// Forgets a host. With nodes or proxies on it that takes a person's word that the host is lost for good (`lost`): then its nodes
    /// are dead, and whoever of them was master has written its last.
    fn remove_host(&mut self, at: UnixMs, name: &str, lost: bool) -> Result<Option<u64>, Rejected> {
        if !self.hosts.contains_key(name) {
            return Err(Rejected::NotFound(format!("host {name}")));
        }
        let nodes: Vec<NodeId> = self.nodes_of(name).map(|node| node.id).collect();
        let proxies = self.proxies_on(name).map(|proxy| proxy.id.to_string());
        let names: Vec<String> = nodes.iter().map(ToString::to_string).chain(proxies).collect();
        if !names.is_empty() && !lost {
            return Err(Rejected::Conflict(format!("host {name} has {}", names.join(", "))));
        }
        if let Some((_, gone)) = self.deleted_on(name).next().filter(|_| !lost) {
            let deleted = &gone.instance.name;
            return Err(Rejected::Conflict(format!(
                "host {name} has data of the deleted instance {deleted}, which can come back until {}: `pollux instance delete {deleted} --deleted --yes` \
                 removes it for good",
                DateTime::of(gone.until)
            )));
        }
        for node in nodes {
            self.bury_node(node);
        }
        let deleted = self.bury_deleted(name);
        // Others take their places.
        self.proxies.retain(|_, proxy| proxy.host != name);
        self.hosts.remove(name);
        self.machines.remove(name);
        if self.removed_hosts.len() >= HOSTS_COUNT_MAX {
            self.removed_hosts.pop_front();
        }
        self.removed_hosts.push_back(name.to_owned());
        let mut message = match lost {
            true => format!("host {name} was removed; a person says that it is lost for good"),
            false => format!("host {name} was removed"),
        };
        if !deleted.is_empty() {
            let deleted = deleted.join(", ");
            message.push_str(&format!(". It had the only data of deleted instances: {deleted}"));
        }
        Ok(Some(self.leave_event(at, EventKind::HostRemoved, None, message)))
    }

    fn place_host(&mut self, name: &str, place: &Place) -> Result<Option<u64>, Rejected> {
        let host = self.hosts.get_mut(name);
        host.ok_or_else(|| Rejected::NotFound(format!("host {name}")))?.place = place.clone();
        Ok(None)
    }

    pub(crate) fn change_servers(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::NumberServer { highest, address, sentinel } => {
                if self.servers.values().any(|known| known == address) {
                    return Ok(None);
                }
                self.servers_made = self.servers_made.max(*highest) + 1;
                let id = self.servers_made;
                self.servers.insert(id, address.clone());
                self.sentinels.extend(sentinel.map(|sentinel| (id, sentinel)));
                let message = format!("config server {id} joined at {address}");
                Ok(Some(self.leave_event(at, EventKind::ServerAdded, None, message)))
            }
            Command::ForgetServer { id } => {
                self.servers.remove(id);
                self.sentinels.remove(id);
                self.servers_made = self.servers_made.max(*id);
                let message = format!("config server {id} was removed");
                Ok(Some(self.leave_event(at, EventKind::ServerRemoved, None, message)))
            }
            Command::MoveServer { id, from, to } => {
                self.servers.entry(*id).and_modify(|address| *address = to.to_string());
                if let Some(sentinel) = self.sentinels.get_mut(id).filter(|it| it.ip() == from.ip())
                {
                    sentinel.set_ip(to.ip());
                }
                let message = format!("config server {id} moved from {from} to {to}");
                Ok(Some(self.leave_event(at, EventKind::ServerAdded, None, message)))
            }
            Command::NoteSentinels { sentinels } => {
                self.sentinels.extend(sentinels);
                Ok(None)
            }
            other => unreachable!("{other:?} is about no config server"),
        }
    }
}
