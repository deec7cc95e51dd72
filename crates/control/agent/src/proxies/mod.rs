//! The proxies of this host: one keeper each.
//!
//! ```text
//!   orders, routes --> keeper (proxy-1) --> process --> state --> report
//! ```
//!
//! Invariant
//! - A proxy that the orders do not name hands its clients over or lets them finish. Then it ends, and its directory is removed.

mod protocol;
pub(crate) mod supervisor;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::{fs, io};

use api::{HostOrders, ProcessState, ProxyOrder, ProxyReport};
use base::routes::Routes;
use base::{ProxyId, Tick};
use supervisor::Instruction;
pub(crate) use supervisor::Known;
use tokio::sync::watch;

use crate::basics::directory::create_private;
use crate::basics::drill::Loss;
use crate::basics::task::tell;
use crate::links::access::Rules;
use crate::nodes::supervisor::{Handle, Host};
use crate::processes::lifecycle::REMOVED;

#[derive(Debug)]
pub(crate) struct Proxies {
    host: Arc<Host>,
    kept: BTreeMap<ProxyId, Kept>,
}

#[derive(Debug)]
struct Kept {
    handle: Handle<Instruction, Known>,
    /// Of the newest order: clients that are left when it is gone still need the routes.
    instance: String,
    /// Of the newest order, too: the host has a routed address for this proxy.
    is_routed: bool,
}

/// One proxy, for the thread that keeps routed addresses.
#[derive(Clone, Debug)]
pub(crate) struct Watched {
    pub known: watch::Receiver<Option<Known>>,
    /// The orders name the proxy. Otherwise it is about to end.
    pub is_ordered: bool,
}

impl Kept {
    fn is_removed(&self) -> bool {
        let known = self.handle.report.borrow();
        known.as_ref().is_some_and(|known| known.report.process == ProcessState::Removed)
    }

    /// One whose keeper is gone will not be heard of.
    fn is_gone(&self) -> bool {
        let known = self.handle.report.borrow();
        self.handle.task.is_finished()
            || known.as_ref().is_some_and(|known| known.report.process.running().is_none())
    }
}

impl Proxies {
    pub(crate) fn new(host: Arc<Host>) -> Proxies {
        Proxies { host, kept: BTreeMap::new() }
    }

    /// Begins to keep each proxy that an earlier agent has left.
    pub(crate) fn find(&mut self) -> io::Result<()> {
        create_private(&self.host.proxies_dir)?;
        for entry in fs::read_dir(&self.host.proxies_dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            if let Some(proxy) = name.and_then(|name| name.parse().ok()) {
                self.keep(proxy);
            } else if path.extension() == Some(REMOVED.as_ref()) {
                // An agent has ended in the middle of it.
                fs::remove_dir_all(&path)?;
            }
        }
        Ok(())
    }

    fn keep(&mut self, proxy: ProxyId) -> &mut Kept {
        self.kept.entry(proxy).or_insert_with(|| Kept {
            handle: supervisor::keep(proxy, Arc::clone(&self.host)),
            instance: String::new(),
            is_routed: false,
        })
    }

    /// Tells every keeper what it should know now. `routes`: by instance. `access`: who may connect. `draining`: the host is to be
    /// emptied.
    pub(crate) fn instruct(
        &mut self,
        orders: Option<&HostOrders>,
        (routes, access): (&BTreeMap<String, Arc<Routes>>, &Rules),
        draining: bool,
        loss: Loss,
        idle_round: Option<Tick>,
    ) {
        let ordered: &[ProxyOrder] = orders.map_or(&[], |orders| orders.proxies.as_slice());
        for order in ordered {
            let mut routed = orders.iter().flat_map(|it| it.routed.union(&it.proxy_vips));
            let kept = self.keep(order.proxy);
            kept.instance.clone_from(&order.instance);
            kept.is_routed = routed.any(|address| IpAddr::V4(*address) == order.listen.ip());
        }
        let find = |proxy: &ProxyId| ordered.iter().find(|order| order.proxy == *proxy);
        self.kept.retain(|proxy, kept| find(proxy).is_some() || !kept.is_removed());
        for (proxy, kept) in &self.kept {
            // A proxy that restarts would give the ids of its former clients to new clients.
            let hands_over = find(proxy).is_none() && !draining;
            let successors = ordered.iter().filter(|it| hands_over && it.instance == kept.instance);
            let instruction = Instruction {
                successors: successors.map(|order| order.proxy).collect(),
                revision: orders.map_or(0, |orders| orders.revision),
                order: find(proxy).cloned().map(Arc::new),
                routes: routes.get(&kept.instance).cloned(),
                access: access.of(orders, &kept.instance),
                draining,
                is_routed: kept.is_routed,
                loss,
                idle_round,
                restart: orders.and_then(|orders| orders.program.as_ref()?.restart),
            };
            tell(&kept.handle.instruction, instruction);
        }
    }

    /// For the report of the host.
    pub(crate) fn reports(&self) -> Vec<ProxyReport> {
        let report = |kept: &Kept| Some(kept.handle.report.borrow().as_ref()?.report.clone());
        self.kept.values().filter_map(report).collect()
    }

    pub(crate) fn watch(&self) -> Vec<Watched> {
        let watched = |kept: &Kept| Watched {
            known: kept.handle.report.clone(),
            is_ordered: kept.handle.instruction.borrow().order.is_some(),
        };
        self.kept.values().map(watched).collect()
    }

    /// Where proxies listen, for clients and for their agent.
    pub(crate) fn sockets(&self) -> Vec<SocketAddr> {
        let sockets = |kept: &Kept| {
            let known = kept.handle.report.borrow();
            let known = known.as_ref()?;
            let listens = known.report.state.as_ref().and_then(|state| state.listens);
            Some([listens, known.address])
        };
        self.kept.values().filter_map(sockets).flatten().flatten().collect()
    }

    /// Whether none runs.
    pub(crate) fn are_gone(&self) -> bool {
        self.kept.values().all(Kept::is_gone)
    }
}
