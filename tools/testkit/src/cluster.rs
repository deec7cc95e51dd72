//! Instances of the cluster edition: which shard has a key, which proxy has a client, and where the nodes are.

use std::fs;

use base::{Slot, SlotSet};
use serde_json::Value;

use crate::client::Client;
use crate::site::{Site, is_in_sync, master, pid};
use crate::wait::eventually;

/// `pollux up` with a first instance of this edition, waited for until everything is in its place.
pub fn running(binary: &str, options: &[&str]) -> Site {
    let mut site = Site::new(binary);
    let port = site.port().to_string();
    site.up(&[&["--edition", "cluster", "--port", &port], options].concat());
    Instance::ready(&site, "default");
    site
}

/// An instance with the slots that its shards had when everything was in its place.
#[derive(Debug)]
pub struct Instance<'a> {
    pub site: &'a Site,
    pub name: &'a str,
    /// `ip:port` where all of its proxies listen.
    pub endpoint: String,
    slots: Vec<SlotSet>,
}

impl<'a> Instance<'a> {
    /// Waits until everything is in its place.
    pub fn ready(site: &'a Site, name: &'a str) -> Instance<'a> {
        let status = site.wait_instance(name, "ready", is_ready);
        let endpoint = status["proxies"][0]["address"].as_str().expect("an address").to_owned();
        let slots = list(&status["shards"]).iter().map(|shard| {
            let text = shard["slots"].as_str().expect("the slots of a shard");
            text.parse::<SlotSet>().expect("ranges of slots")
        });
        Instance { site, name, endpoint, slots: slots.collect() }
    }

    /// Its status, as soon as it is as `condition` wants it.
    pub fn wait(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        self.site.wait_instance(self.name, what, condition)
    }

    /// Its status, as soon as everything is in its place.
    pub fn wait_ready(&self) -> Value {
        self.wait("ready", is_ready)
    }

    /// A key that begins with `name`, in a slot of this shard; the first one is shard 0.
    pub fn key(&self, shard: usize, name: &str) -> String {
        let mut keys = (0..u32::MAX).map(|number| format!("{name}:{number}"));
        let key = keys.find(|key| self.slots[shard].contains(Slot::of(key.as_bytes())));
        key.expect("a shard with slots")
    }

    /// Such a key of each shard.
    pub fn keys(&self, name: &str) -> Vec<String> {
        (0..self.slots.len()).map(|shard| self.key(shard, name)).collect()
    }

    /// Pids of its proxies.
    pub fn proxies(&self) -> Vec<u32> {
        list(&self.wait_ready()["proxies"]).iter().map(pid).collect()
    }

    /// For each shard, where clients reach its master without a proxy.
    pub fn masters(&self) -> Vec<String> {
        let status = self.wait_ready();
        list(&status["shards"]).iter().map(|shard| address(master(shard)).to_owned()).collect()
    }

    /// A connection to the endpoint, whichever proxy takes it.
    pub fn client(&self) -> Client {
        eventually("a connection to the endpoint", || Client::connect(&self.endpoint).ok())
    }

    /// A connection that this proxy has taken: the system spreads them over all that listen.
    pub fn client_at(&self, proxy: u32) -> Client {
        eventually("a connection to that proxy", || {
            let mut client = Client::connect(&self.endpoint).ok()?;
            // Whoever answers has taken the connection, also with an error.
            client.call(&[b"PING"]).ok()?;
            self.is_at(&client, proxy)?.then_some(client)
        })
    }

    /// Whether this proxy has the other end of a client's connection; `None`: it is gone.
    fn is_at(&self, client: &Client, proxy: u32) -> Option<bool> {
        let (_, endpoint) = self.endpoint.rsplit_once(':')?;
        let inode = inode(endpoint.parse().ok()?, client.port().ok()?)?;
        let socket = format!("socket:[{inode}]");
        let files = fs::read_dir(format!("/proc/{proxy}/fd")).ok()?.flatten();
        let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
        Some(targets.any(|target| target.as_os_str() == socket.as_str()))
    }
}

/// Inode of the socket at port `own` of this machine that is connected with port `peer` of it.
fn inode(own: u16, peer: u16) -> Option<String> {
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let (own, peer) = (format!(":{own:04X}"), format!(":{peer:04X}"));
    sockets.lines().find_map(|line| {
        // Number, own address, that of the peer, state, queues, timer, retransmits, user, timeout, inode.
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_it = fields.get(1)?.ends_with(&own) && fields.get(2)?.ends_with(&peer);
        fields.get(9).filter(|_| is_it).map(|inode| (*inode).to_owned())
    })
}

/// Every shard has a master and all of its nodes, and every proxy takes clients.
pub fn is_ready(instance: &Value) -> bool {
    let (shards, proxies) = (list(&instance["shards"]), list(&instance["proxies"]));
    !shards.is_empty()
        && shards.iter().all(|shard| shard["master"].is_string() && is_in_sync(shard))
        && !proxies.is_empty()
        && proxies.iter().all(|proxy| proxy["state"] == "serving")
}

/// Where clients reach a node of a status without a proxy.
pub fn address(node: &Value) -> &str {
    node["readable"].as_str().unwrap_or_else(|| panic!("no client reaches it: {node:#}"))
}

/// The items of a list in a status; none where it is missing.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}
