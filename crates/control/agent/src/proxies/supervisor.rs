//! Keeps one proxy, as `crate::nodes::supervisor` keeps a node. It has no data, so there is nothing to lose by starting it.

use std::net::SocketAddr;
use std::sync::Arc;

use api::{AccessRules, ProcessId, ProxyOrder, ProxyReport, ProxyState};
use base::clock::awake;
use base::routes::Routes;
use base::{Awake, ProxyId, Tick};
use tokio::sync::watch;
use tokio::time::sleep;

use super::protocol::{Assignment, Ending, ProxyProtocol};
use crate::basics::drill::Loss;
use crate::basics::task::{OwnTask, every};
use crate::links::conf_files::{ProxyConf, proxy_conf};
use crate::links::conversation::{self, Courier};
use crate::links::link::ExpectedProxy;
use crate::nodes::supervisor::{CYCLE, Handle, Host, next_event};
use crate::processes::decide::Wanted;
use crate::processes::lifecycle::{Life, PROXY};
use crate::resources::metrics::Asker;

/// Clients that find no other proxy gain nothing by a longer wait, ms: it is enough for what they have asked for.
const LAST_REPLIES_MS: u64 = 1000;

/// What a keeper is told.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Instruction {
    /// Of the orders; 0: there are none yet.
    pub revision: u64,
    pub order: Option<Arc<ProxyOrder>>,
    pub routes: Option<Arc<Routes>>,
    /// Who may connect. `None`: that is still to come.
    pub access: Option<Arc<AccessRules>>,
    /// The host is to be emptied.
    pub draining: bool,
    /// The host has a routed address for the proxy.
    pub is_routed: bool,
    /// The proxies of this host that may take the clients of a removed proxy.
    pub successors: Vec<ProxyId>,
    pub loss: Loss,
    /// On an idle host: when the config servers last answered. Each answer causes a look.
    pub idle_round: Option<Tick>,
    /// An upgrade ends this process, so that the next process gets the program of this agent.
    pub restart: Option<ProcessId>,
}

/// What a keeper knows of its proxy.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Known {
    pub report: ProxyReport,
    /// Where it hears its agent.
    pub address: Option<SocketAddr>,
    /// How often it has answered its agent.
    pub answers: u64,
}

/// Starts keeping `proxy`.
pub(super) fn keep(proxy: ProxyId, host: Arc<Host>) -> Handle<Instruction, Known> {
    let (instruction, instructions) = watch::channel(Instruction::default());
    let (report, reports) = watch::channel(None);
    let dir = host.proxies_dir.join(proxy.to_string());
    let life = Life::new(PROXY, &host.binary, dir, host.patience);
    let keeper = Keeper { proxy, host, instructions, report, life, courier: Courier::default() };
    Handle { instruction, report: reports, task: OwnTask::spawn(keeper.run()) }
}

struct Keeper {
    proxy: ProxyId,
    host: Arc<Host>,
    instructions: watch::Receiver<Instruction>,
    report: watch::Sender<Option<Known>>,
    life: Life,
    courier: Courier<Assignment, ProxyState>,
}

impl Keeper {
    /// Until the instructions end.
    async fn run(mut self) {
        while !self.life.find() {
            sleep(CYCLE).await;
        }
        let mut cycle = every(CYCLE);
        loop {
            let instruction = self.instructions.borrow_and_update().clone();
            self.act(&instruction, awake());
            self.publish();
            let is_idle = instruction.idle_round.is_some();
            tokio::select! {
                _ = next_event(&mut self.life, &mut self.courier, &mut cycle, is_idle) => {}
                changed = self.instructions.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn wanted(&self, instruction: &Instruction) -> Wanted {
        let process = self.life.process();
        match &instruction.order {
            _ if instruction.loss.takes(process) => Wanted::Drilled,
            _ if instruction.draining => Wanted::Stopped,
            _ if process.is_some() && process == instruction.restart => Wanted::Stopped,
            Some(_) => Wanted::Running,
            // Without any orders yet, what runs goes on.
            None if instruction.revision == 0 && process.is_some() => Wanted::Running,
            None => Wanted::Stopped,
        }
    }

    fn act(&mut self, instruction: &Instruction, now: Awake) {
        let wanted = self.wanted(instruction);
        if self.life.tend(wanted, now) {
            self.start();
        }
        if self.life.process().is_some() {
            self.instruct_courier(instruction, now);
        } else if instruction.order.is_none() && instruction.revision > 0 {
            self.life.remove();
        }
    }

    fn start(&mut self) {
        let name = self.proxy.to_string();
        if !self.host.is_certified(&name, &mut self.life.error) {
            return;
        }
        let conf = ProxyConf {
            identity: self.expected(),
            host: self.host.name.clone(),
            nodes_dir: self.host.nodes_dir.to_string_lossy().into_owned(),
            credentials: self.host.credentials(&name),
        };
        let made = self.life.create_dir();
        let prepared = made.and_then(|()| self.life.furnish(&proxy_conf(&conf)));
        self.life.start(prepared);
    }

    fn expected(&self) -> ExpectedProxy {
        let Host { cluster, secret, .. } = &*self.host;
        ExpectedProxy { cluster: *cluster, proxy: self.proxy, secret: secret.clone() }
    }

    fn instruct_courier(&mut self, instruction: &Instruction, now: Awake) {
        let ending = match self.life.ending() {
            None => Ending::No,
            Some(since) if now.ms_since(since) < LAST_REPLIES_MS => Ending::Drain,
            Some(_) if has_successor(instruction, &self.host.name) => Ending::Drain,
            Some(_) => Ending::Shutdown,
        };
        let Instruction { order, routes, access, successors, idle_round, .. } = instruction.clone();
        self.courier.instruct(Assignment { order, routes, access, ending, successors, idle_round });
        if !self.courier.is_sent()
            && let Some(process) = self.life.process()
        {
            let (expected, address_file) = (self.expected(), self.life.address_file());
            let asker = Asker::new(&self.host.board, self.proxy.to_string(), process);
            self.courier.send(|assignments, news| {
                let protocol = ProxyProtocol::new(expected, asker, assignments);
                conversation::run(protocol, address_file, news)
            });
        }
    }

    /// Renews the report, and rings when somebody waits for what changed.
    fn publish(&self) {
        let mut report = ProxyReport {
            proxy: self.proxy,
            process: self.life.state(),
            state: None,
            error: self.life.error.clone(),
            last_exit: self.life.last_exit.clone(),
        };
        let (mut address, mut answers) = (None, 0);
        if self.life.process().is_some() {
            let news = self.courier.news();
            address = news.address.as_ref().and_then(|address| address.parse().ok());
            answers = news.answers;
            report.state.clone_from(&news.state);
            report.error = news.error.clone().or(report.error);
        }
        self.host.publish(&self.report, Known { report, address, answers }, is_same_news);
    }
}

/// Whether clients of a proxy that ends find another one of their instance.
fn has_successor(instruction: &Instruction, host: &str) -> bool {
    if instruction.routes.as_ref().is_some_and(|routes| routes.shards.is_empty()) {
        // The master has their endpoint from now on.
        return false;
    }
    if instruction.restart.is_some() && instruction.order.is_some() {
        // Clients that know only this address wait for the next process.
        return false;
    }
    if instruction.is_routed && instruction.successors.is_empty() {
        // The route leads new clients here for as long as the proxy runs.
        return false;
    }
    let shards = instruction.routes.iter().flat_map(|routes| &routes.shards);
    let mut nodes = shards.flat_map(|shard| shard.master.iter().chain(&shard.replicas));
    // With its host all proxies there end.
    !instruction.draining || nodes.any(|node| node.host != host)
}

/// Whether two reports differ only in what moves all the time.
fn is_same_news(old: &Known, new: &Known) -> bool {
    let lasting = |known: &Known| {
        let state = known.report.state.as_ref();
        state.map(|state| {
            let ProxyState { listens, routes, settings, access, draining, .. } = state;
            (*listens, *routes > 0, *settings, *access, *draining)
        })
    };
    old.report.process == new.report.process
        && old.report.error == new.report.error
        && old.report.last_exit == new.report.last_exit
        && lasting(old) == lasting(new)
}

#[cfg(test)]
mod tests {
    use base::routes::{NodeRoute, ShardRoute};
    use base::{Incarnation, NodeId, ShardId, SlotSet};

    use super::*;

    #[test]
    fn clients_get_time_where_another_proxy_takes_them() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7000));
        let routes = |host: &str| {
            let node = NodeRoute {
                node: NodeId(1),
                incarnation: Incarnation(1),
                host: host.to_owned(),
                address,
                client: address,
            };
            let (shard, slots, replicas) = (ShardId(0), SlotSet::all(), Vec::new());
            let shards = vec![ShardRoute { shard, slots, master: Some(node), replicas }];
            Some(Arc::new(Routes { version: 1, shards, ..Routes::default() }))
        };
        let check = |draining: bool, routes: Option<Arc<Routes>>, expect: bool| {
            let instruction = Instruction { draining, routes, ..Instruction::default() };
            assert_eq!(has_successor(&instruction, "a"), expect, "{instruction:?}");
        };
        check(false, routes("a"), true);
        check(true, routes("a"), false);
        check(true, routes("b"), true);
        check(true, None, false);
        check(false, Some(Arc::new(Routes::default())), false);
    }
}
