//! Proxies of the cluster edition: how many an instance has, and on which hosts.
//!
//! Invariants
//! - A proxy stays on one host. Where another host is to take its place, there is a new proxy.
//! - It has no data. Its agent ends it as soon as the state does not know it any more.

use api::{Edition, EventKind};
use base::{ProxyId, UnixMs};

use crate::placement::model::Proxy;
use crate::state::{Command, Rejected, State};

impl State {
    pub(crate) fn insert_proxy(&mut self, instance: &str, host: String) -> ProxyId {
        self.proxies_made += 1;
        let id = ProxyId(self.proxies_made);
        let proxy = Proxy { id, instance: instance.to_owned(), host, serves: false, rank: None };
        self.proxies.insert(id, proxy);
        id
    }

    pub(crate) fn change_proxies(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::SetProxies { name, proxies } => self.set_proxies(at, name, *proxies),
            Command::AddProxy { proxy, instance, host, reason } => {
                self.add_proxy(at, *proxy, (instance, host), reason)
            }
            Command::RemoveProxy { proxy, reason } => {
                let gone = self.proxies.remove(proxy);
                let gone = gone.ok_or_else(|| Rejected::NotFound(proxy.to_string()))?;
                let (name, host) = (&gone.instance, &gone.host);
                let message = format!("removed {proxy} of {name} on host {host}: {reason}");
                Ok(Some(self.leave_instance_event(at, EventKind::NodeRetired, name, message)))
            }
            Command::NoteProxy { proxy, serves } => {
                let rank = self.next_rank(*proxy);
                let known = self.proxies.get_mut(proxy);
                let known = known.ok_or_else(|| Rejected::NotFound(proxy.to_string()))?;
                if known.serves == *serves {
                    return Err(Rejected::Conflict(format!("{proxy} is so already")));
                }
                known.serves = *serves;
                if *serves {
                    known.rank = rank;
                }
                Ok(None)
            }
            other => unreachable!("{other:?} is about no proxy"),
        }
    }

    /// The rank of a proxy that begins to serve. A host that returns goes to the end of the line, because each move of the address
    /// cuts all clients.
    fn next_rank(&self, id: ProxyId) -> Option<u64> {
        let proxy = self.proxies.get(&id)?;
        self.instances.get(&proxy.instance)?.proxy_vip()?;
        let serving = || self.proxies_of(&proxy.instance).filter(|other| other.serves);
        match serving().find(|other| other.host == proxy.host) {
            Some(neighbour) => neighbour.rank,
            None => Some(serving().filter_map(|other| other.rank).max().map_or(0, |last| last + 1)),
        }
    }

    fn set_proxies(
        &mut self,
        at: UnixMs,
        name: &str,
        proxies: u16,
    ) -> Result<Option<u64>, Rejected> {
        let is_its = |instance: &&mut crate::state::Instance| {
            instance.edition == Edition::Cluster && !instance.deleting
        };
        let instance = self.instances.get_mut(name).filter(is_its);
        let instance =
            instance.ok_or_else(|| Rejected::NotFound(format!("instance {name} with proxies")))?;
        instance.check_proxies_for_zones(proxies)?;
        let before = std::mem::replace(&mut instance.proxies, proxies);
        self.renew_limits(name);
        let message = format!("{name} is to have {proxies} proxies (was {before})");
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    fn add_proxy(
        &mut self,
        at: UnixMs,
        proxy: ProxyId,
        (name, host): (&str, &str),
        reason: &str,
    ) -> Result<Option<u64>, Rejected> {
        if proxy.0 != self.proxies_made + 1 {
            return Err(Rejected::Conflict(format!("{proxy} is not the next proxy")));
        }
        let wanted = self.living(name)?.proxies;
        if !self.hosts.contains_key(host) || self.is_draining(host) {
            return Err(Rejected::Conflict(format!("host {host} takes no proxy")));
        }
        let proxy = self.insert_proxy(name, host.to_owned());
        if let Some(mut former) = self.former_proxy_hosts.remove(name)
            && let Some(at) = former.iter().position(|known| known == host)
        {
            former.remove(at);
            let is_complete = self.proxies_of(name).count() >= usize::from(wanted);
            if !former.is_empty() && !is_complete {
                self.former_proxy_hosts.insert(name.to_owned(), former);
            }
        }
        let message = format!("{name} gets {proxy} on host {host}: {reason}");
        Ok(Some(self.leave_instance_event(at, EventKind::NodeAdded, name, message)))
    }
}
