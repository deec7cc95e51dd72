//! Simulated hosts: they speak the agents' protocol to real config servers, and their nodes exist only in their reports.
//!
//! ```text
//!   Fleet --one task for each host--> report --HTTP--> config servers --orders--> nodes that obey at once --> next report
//! ```
//!
//! Every node takes writes, so each report is a whole report. The hosts have no workers, and so no backups.
//! A thousand hosts share a core with little else: a host parses its orders only when they change, and fills in a prepared report.
//! `cargo xtask fleet` uses this crate.

mod agent;
mod http;
mod nodes;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use api::client::Client;
use api::{CreateInvite, JoinAnswer, JoinRequest, JoiningHost, Place};
use base::ShardId;
use workspace_hack as _;

/// The memory of each host.
pub const HOST_BYTES: u64 = 64 << 30;
const ZONES: usize = 3;

/// The hosts, and what they see.
#[derive(Debug)]
pub struct Fleet {
    pub hosts: Vec<Arc<Host>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
pub struct Host {
    pub name: String,
    pub place: Place,
    seen: Mutex<Seen>,
}

/// What one host knows from its last answer.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The shards whose masters are on this host.
    pub masters: BTreeSet<ShardId>,
    /// How many of these masters have all their replicas in sync.
    pub complete: usize,
    /// When the host last got an answer with leases, ms since the Unix epoch.
    pub leased_at: u64,
    /// The longest time between two such answers, ms.
    pub lease_gap_ms_max: u64,
}

#[derive(Debug)]
struct Shared {
    joined: JoinAnswer,
    /// The addresses of the hosts that are switched off.
    lost: Mutex<BTreeSet<IpAddr>>,
    /// Grows with each loss.
    losses: AtomicU64,
    reports: AtomicU64,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Fleet {
    /// Lets `count` hosts in three zones join a cluster with plain links. They run on the current runtime until they are lost.
    pub async fn join(client: &Client, count: u16) -> Result<Fleet> {
        let invite = CreateInvite { seconds: 3600, hosts: Some(count.into()) };
        let (token, mut hosts, mut joined) =
            (client.invite(&invite).await?.token, Vec::new(), None);
        for number in 0..count {
            // Loopback addresses at which nothing listens: the leader probes the nodes of silent hosts.
            let address =
                Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + u32::from(number));
            let zone = format!("zone-{}", usize::from(number) % ZONES);
            let place = Place { zone, address: Some(address.into()), ..Place::default() };
            let name = format!("host-{number:04}");
            let host = Some(JoiningHost { name: name.clone(), place: place.clone() });
            joined = Some(client.join(&JoinRequest { token: token.clone(), host }).await?);
            hosts.push(Arc::new(Host { name, place, seen: Mutex::default() }));
        }
        let joined = joined.ok_or_else(|| anyhow::anyhow!("a fleet needs a host"))?;
        let shared = Arc::new(Shared {
            joined,
            lost: Mutex::default(),
            losses: 0.into(),
            reports: 0.into(),
        });
        for (number, host) in (0..).zip(&hosts) {
            tokio::spawn(agent::run(Arc::clone(&shared), Arc::clone(host), number));
        }
        Ok(Fleet { hosts, shared })
    }

    /// Switches these hosts off, and returns the shards whose masters they had.
    pub fn lose(&self, is_lost: impl Fn(&Host) -> bool) -> BTreeSet<ShardId> {
        let lost = Vec::from_iter(self.alive().filter(|host| is_lost(host)));
        locked(&self.shared.lost).extend(lost.iter().filter_map(|host| host.place.address));
        self.shared.losses.fetch_add(1, Ordering::Relaxed);
        lost.iter().flat_map(|host| host.seen().masters).collect()
    }

    pub fn alive(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().map(Arc::as_ref).filter(|host| !self.shared.is_lost(host.place.address))
    }

    /// The reports that were answered so far.
    pub fn reports(&self) -> u64 {
        self.shared.reports.load(Ordering::Relaxed)
    }

    /// The longest time that a live host has waited for leases since the last call, ms.
    pub fn take_lease_gap_ms(&self) -> u64 {
        let gaps =
            self.alive().map(|host| std::mem::take(&mut locked(&host.seen).lease_gap_ms_max));
        gaps.max().unwrap_or(0)
    }
}

impl Host {
    pub fn seen(&self) -> Seen {
        locked(&self.seen).clone()
    }
}

impl Shared {
    fn is_lost(&self, address: Option<IpAddr>) -> bool {
        address.is_some_and(|address| locked(&self.lost).contains(&address))
    }
}
