//! Keeps one node: its process, its courier, its report.
//!
//! ```text
//!            assignment                       every 100 ms, and at once after
//!   sync ------------------> keeper: decide --- an exit, an answer, an order
//!    ^                        |      |
//!    +---- report ------------+      +-- start / find / end / kill process, send courier
//! ```
//!
//! Invariants
//! - The keeper is the only one that starts or kills its node.
//! - The report says `Running` from before the process is started, and anything else only after the
//!   kernel has said that it is gone. Nothing else is said before it was looked for a process of an earlier
//!   agent: `Absent` would prove the death of a master that lives.
//! - A data directory is removed only when ordered, and never while a process may use it. Writes that were set aside leave it first.
//! - A node that had data is not started without it: that is reported, and the config server decides.
//! - Damaged data is set aside, not removed, and only when the config server has decided that the node goes without it.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use api::client::Client;
use api::{
    NodeOrder, NodePhase, NodeReport, NodeRole, NodeState, ProcessId, ProcessState, Role, Seed,
};
use base::clock::{awake, unix_ms};
use base::{Awake, ClusterId, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::{Interval, sleep};

use crate::basics::drill::Loss;
use crate::basics::ports::Ports;
use crate::basics::task::{OwnTask, every, tell};
use crate::links::conf_files::{NodeConf, node_conf};
use crate::links::conversation::{self, Courier, IDLE_DELAY, LOOK_OVERDUE};
use crate::links::link::Expected;
use crate::links::moves;
use crate::nodes::certificates::Certificates;
use crate::nodes::client::{Assignment, NodeProtocol, Peer};
use crate::nodes::damaged_data::{ASIDE_DIR, DATA_DIR, set_aside};
use crate::nodes::kept_writes;
use crate::processes::decide::{Duty, Patience, Wanted};
use crate::processes::lifecycle::{Life, NODE};
use crate::resources::isolation::Root;
use crate::resources::metrics::{Asker, Board};
use crate::workers::transfers::{Seeded, Seeding};

/// Pause between two looks at a process that does not answer.
pub(crate) const CYCLE: Duration = Duration::from_millis(100);

/// What a node's directory has when the node ever kept anything in it.
const DATA_MANIFEST: &str = "binlog/MANIFEST";
/// A node that cannot use its data writes here what is wrong with it, and ends; one that can removes the file.
pub const DAMAGE_FILE: &str = "node.damage";

/// What all keepers of a host share.
#[derive(Debug)]
pub(crate) struct Host {
    pub name: String,
    pub cluster: ClusterId,
    /// Known to the processes of this cluster only.
    pub secret: String,
    /// The program that is started with `node --detach --dir <dir>`.
    pub binary: PathBuf,
    /// Holds a directory for each node.
    pub nodes_dir: PathBuf,
    /// Holds a directory for each proxy.
    pub proxies_dir: PathBuf,
    /// The directory of the host, in which all others are.
    pub host_dir: PathBuf,
    /// Output of the processes that move data to stores and back.
    pub transfer_log: PathBuf,
    /// Address on which nodes listen for each other.
    pub listen: IpAddr,
    pub ports: Ports,
    pub patience: Patience,
    /// `None`: links to nodes are plain.
    pub certificates: Option<Certificates>,
    /// Where the control groups of instances are.
    pub groups: Root,
    /// Speaks with the config servers.
    pub client: Arc<Client>,
    /// Where couriers leave what processes tell of their figures.
    pub board: Arc<Board>,
    /// Rung when a report changed in a way that somebody waits for.
    pub urgent: Notify,
}

impl Host {
    /// Whether a process may start: it has a certificate, or needs none. `error`: why it has none, if something is in the way.
    pub(crate) fn is_certified(&self, process: &str, error: &mut Option<String>) -> bool {
        let Some(certificates) = &self.certificates else { return true };
        if certificates.file(process).exists() {
            return true;
        }
        // It is asked for, and comes in a moment, or it is told why not.
        if let Some(why) = certificates.trouble() {
            *error = Some(format!("cannot start: it has no certificate: {why}"));
        }
        false
    }

    /// The file with the credentials of a process, as it is told of it.
    pub(crate) fn credentials(&self, process: &str) -> Option<String> {
        let certificates = self.certificates.as_ref()?;
        Some(certificates.file(process).to_string_lossy().into_owned())
    }

    /// Renews a report, and rings when somebody waits for what changed.
    pub(crate) fn publish<R: PartialEq>(
        &self,
        report: &watch::Sender<Option<R>>,
        new: R,
        is_same_news: impl Fn(&R, &R) -> bool,
    ) {
        let is_urgent = report.borrow().as_ref().is_none_or(|old| !is_same_news(old, &new));
        tell(report, Some(new));
        if is_urgent {
            self.urgent.notify_one();
        }
    }
}

/// What a keeper is told.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Instruction {
    pub assignment: Assignment,
    /// The host is to be emptied: as if everything were ordered to stop.
    pub draining: bool,
    pub loss: Loss,
    /// An upgrade ends this process, so that the next process gets the program of this agent.
    pub restart: Option<ProcessId>,
}

/// A keeper and its two ends. `I`: what it is told; `R`: what it reports.
#[derive(Debug)]
pub(crate) struct Handle<I, R> {
    pub instruction: watch::Sender<I>,
    /// `None` until it is known whether the process runs.
    pub report: watch::Receiver<Option<R>>,
    pub task: OwnTask,
}

/// Waits for the next thing that has to do with a process: a cycle is over, it has answered, or it has ended, which is told.
pub(crate) async fn next_event<A: Default + PartialEq, S>(
    life: &mut Life,
    courier: &mut Courier<A, S>,
    cycle: &mut Interval,
    is_idle: bool,
) -> bool {
    tokio::select! {
        _ = cycle.tick() => life.cycle(),
        answers = courier.answered() => {
            courier.note(answers);
            let delay = if is_idle { IDLE_DELAY } else { Duration::ZERO };
            life.answered(delay);
            life.cycle();
            cycle.reset_after(LOOK_OVERDUE + delay);
        }
        exit = life.exited() => {
            life.on_exit(exit);
            *courier = Courier::default();
            return true;
        }
    }
    false
}

/// Starts keeping `node`.
pub(crate) fn keep(node: NodeId, host: Arc<Host>) -> Handle<Instruction, NodeReport> {
    let (instruction, instructions) = watch::channel(Instruction::default());
    let (report, reports) = watch::channel(None);
    let keeper = Keeper::new(node, host, instructions, report);
    Handle { instruction, report: reports, task: OwnTask::spawn(keeper.run()) }
}

struct Keeper {
    node: NodeId,
    host: Arc<Host>,
    instructions: watch::Receiver<Instruction>,
    report: watch::Sender<Option<NodeReport>>,
    life: Life,
    /// Speaks with the process that runs.
    courier: Courier<Assignment, NodeState>,
    lost_data: bool,
    /// What the newest process found wrong with its data.
    damage: Option<String>,
    /// Its first data is being laid out.
    seeding: Option<Seeding>,
    /// The newest order that named its instance. The order that removes the node of a removed shard names none.
    named: Option<Arc<NodeOrder>>,
}

impl Keeper {
    fn new(
        node: NodeId,
        host: Arc<Host>,
        instructions: watch::Receiver<Instruction>,
        report: watch::Sender<Option<NodeReport>>,
    ) -> Keeper {
        let dir = host.nodes_dir.join(node.to_string());
        let life = Life::new(NODE, &host.binary, dir, host.patience);
        let courier = Courier::default();
        let (lost_data, damage, seeding, named) = (false, None, None, None);
        Keeper {
            node,
            host,
            instructions,
            report,
            life,
            courier,
            lost_data,
            damage,
            seeding,
            named,
        }
    }

    /// Until the instructions end.
    async fn run(mut self) {
        let begun = awake();
        while !self.life.find() {
            self.tell_unclear(begun);
            sleep(CYCLE).await;
        }
        let mut cycle = every(CYCLE);
        loop {
            let instruction = self.instructions.borrow_and_update().clone();
            self.act(&instruction);
            self.publish(&instruction);
            let is_idle = instruction.assignment.is_idle;
            tokio::select! {
                has_ended = next_event(&mut self.life, &mut self.courier, &mut cycle, is_idle) => {
                    if has_ended {
                        self.damage = self.read_damage();
                        self.lost_data = self.damage.is_some();
                    }
                }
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
        if instruction.loss.takes(process) {
            return Wanted::Drilled;
        }
        if instruction.draining {
            return Wanted::Stopped;
        }
        match &instruction.assignment.order {
            Some(order) => match &order.role {
                Role::Killed => Wanted::Killed,
                _ if process.is_some() && process == instruction.restart => Wanted::Stopped,
                Role::Wait | Role::Master { .. } | Role::Fenced { .. } | Role::Replica { .. } => {
                    Wanted::Running
                }
                Role::Stopped | Role::Removed => Wanted::Stopped,
            },
            // Without any orders yet, what runs goes on; with orders that do not name it, it ends.
            None if instruction.assignment.revision == 0 && process.is_some() => Wanted::Running,
            None => Wanted::Stopped,
        }
    }

    fn act(&mut self, instruction: &Instruction) {
        let order = instruction.assignment.order.as_ref();
        if let Some(order) = order.filter(|order| !order.instance.is_empty()) {
            self.named = Some(Arc::clone(order));
        }
        if self.lost_data && order.is_some_and(|order| !order.had_data) {
            // What it failed for is over.
            self.life.failures = self.life.failures.min(1);
        }
        let wanted = self.wanted(instruction);
        if wanted != Wanted::Running {
            self.seeding = None;
        }
        self.life.duty = duty(order.map(Arc::as_ref), self.courier.news().state.as_ref());
        if self.life.tend(wanted, awake())
            && let Some(order) = order
        {
            self.start(order);
        }
        match self.life.process() {
            Some(process) => self.instruct_courier(&instruction.assignment, process),
            None if order.is_some_and(|order| order.role == Role::Removed) => self.remove(),
            None => {}
        }
    }

    fn remove(&mut self) {
        self.host.ports.release(self.node);
        let (host_dir, dir) = (&self.host.host_dir, self.life.dir());
        let keep = |order: &Arc<NodeOrder>| kept_writes::keep(host_dir, dir, order, unix_ms());
        match self.named.as_ref().map_or(Ok(()), keep) {
            Ok(()) => self.life.remove(),
            Err(error) => self.life.fail("cannot keep the writes that it has set aside", &error),
        }
    }

    fn start(&mut self, order: &NodeOrder) {
        if !self.host.is_certified(&self.node.to_string(), &mut self.life.error) {
            return;
        }
        // A directory that cannot be looked into has lost nothing; the start will tell what is wrong with it.
        let mut is_gone = matches!(self.life.dir().join(DATA_MANIFEST).try_exists(), Ok(false));
        let found = self.read_damage();
        let before = std::mem::replace(&mut self.damage, found);
        if self.damage.is_some() && !order.had_data {
            if let Err(error) = self.set_aside() {
                return self.life.fail("cannot set the damaged data aside", &error);
            }
            (self.damage, is_gone) = (None, true);
        }
        self.lost_data = order.had_data && (is_gone || self.damage.is_some());
        let is_new = is_gone && !order.had_data;
        if let Some(seed) = order.seed.as_ref().filter(|_| is_new) {
            // What was wrong with the store is told until the next attempt is over.
            self.damage = before;
            return self.tend_seeding(order, seed);
        }
        let prepared = self.prepare(order);
        self.life.start(prepared);
        if self.lost_data && self.life.process().is_none() {
            // Missing data says nothing about the program: it starts soon after it is allowed to go without.
            self.life.failures = 1;
        }
    }

    /// Has the first data laid out. When it is there the node starts.
    fn tend_seeding(&mut self, order: &NodeOrder, seed: &Seed) {
        let Some(seeding) = &self.seeding else {
            match self.life.create_dir() {
                Ok(()) => {
                    let (host, dir) = (Arc::clone(&self.host), self.life.dir().to_owned());
                    self.seeding = Some(Seeding::begin(host, order, seed.clone(), dir));
                }
                Err(why) => self.life.start(Err(why)),
            }
            return;
        };
        let Some(result) = seeding.result() else { return };
        self.seeding = None;
        let (why, damage) = match result {
            Seeded::Whole => return,
            Seeded::Failed(why) => (why, None),
            Seeded::Damaged(why) => (why.clone(), Some(why)),
        };
        self.damage = damage;
        // It is tried again, after a pause that grows.
        self.life.start(Err(format!("cannot restore its data: {why}")));
    }

    /// Makes the directory ready for a start; the reason in words when it is not.
    fn prepare(&self, order: &NodeOrder) -> Result<(), String> {
        self.life.create_dir()?;
        // One that is damaged tries again: somebody may have mended it.
        if self.lost_data && self.damage.is_none() {
            return Err(format!(
                "{} is empty, but this node had data: bring the data back; a replica fetches it from its master",
                self.life.dir().display()
            ));
        }
        let last = last_port(&self.life.address_file());
        let ports = self.host.ports.reserve(self.node, self.host.listen, last)?;
        let conf = NodeConf {
            identity: self.expected(order),
            hash_seed: order.hash_seed,
            listen: SocketAddr::new(self.host.listen, ports.node).to_string(),
            credentials: self.host.credentials(&self.node.to_string()),
            readers: order.readers.map(|ip| SocketAddr::new(ip, ports.readers)),
            client: order.client,
            parameters: order.params.clone().into_iter().collect(),
            users: order.users.clone().into_iter().collect(),
        };
        let text = node_conf(&conf).map_err(|error| error.to_string())?;
        self.life.furnish(&text)
    }

    /// What the newest process of this node found wrong with its data.
    fn read_damage(&self) -> Option<String> {
        let text = fs::read_to_string(self.life.dir().join(DAMAGE_FILE)).ok()?;
        Some(text.trim().to_owned())
    }

    /// Makes room for data that is fetched. What was set aside before goes, but for discarded ops: what has taken its place had
    /// become complete, or is as incomplete as it was.
    fn set_aside(&self) -> io::Result<()> {
        let dir = self.life.dir();
        let aside = dir.join(ASIDE_DIR);
        if set_aside(&dir.join(DATA_DIR), &aside)? {
            tracing::warn!(node = %self.node, aside = %aside.display(), "damaged data was set aside");
        }
        base::file::remove(&dir.join(DAMAGE_FILE))
    }

    fn expected(&self, order: &NodeOrder) -> Expected {
        Expected {
            cluster: self.host.cluster,
            shard: order.shard,
            node: self.node,
            incarnation: order.incarnation,
            secret: self.host.secret.clone(),
        }
    }

    /// Passes the assignment on; there is a courier as soon as we know who the node should be.
    fn instruct_courier(&mut self, assignment: &Assignment, process: ProcessId) {
        let ending = self.life.ending().is_some();
        self.courier.instruct(Assignment { ending, ..assignment.clone() });
        if let Some(order) = &assignment.order
            && !self.courier.is_sent()
        {
            let peer = Peer {
                expected: self.expected(order),
                credentials: self.host.certificates.as_ref().map(Certificates::own),
                process,
                client: Arc::clone(&self.host.client),
                host: self.host.name.clone(),
            };
            let address_file = self.life.address_file();
            let asker = Asker::new(&self.host.board, self.node.to_string(), process);
            self.courier.send(|assignments, news| {
                conversation::run(NodeProtocol::new(peer, asker, assignments), address_file, news)
            });
        }
    }

    /// Whether the process of an earlier agent runs cannot be found out.
    fn tell_unclear(&self, since: Awake) {
        let Some(process) = self.life.recorded() else { return };
        self.report.send_replace(Some(NodeReport {
            process: ProcessState::Running { process },
            silent_ms: awake().ms_since(since),
            ..self.bare_report()
        }));
    }

    /// Without what the node says of itself.
    fn bare_report(&self) -> NodeReport {
        NodeReport {
            process: self.life.state(),
            silent_ms: self.life.silent_ms(),
            error: self.life.error.clone(),
            last_exit: self.life.last_exit.clone(),
            ..NodeReport::absent(self.node)
        }
    }

    /// Renews the report, and rings when somebody waits for what changed.
    fn publish(&self, instruction: &Instruction) {
        let order = instruction.assignment.order.as_ref();
        // An order to remove what is left of a deleted instance does not name it.
        let instance =
            order.map(|order| order.instance.clone()).filter(|instance| !instance.is_empty());
        let report = NodeReport { instance, ..self.bare_report() };
        let new = if self.life.process().is_some() {
            let news = self.courier.news();
            let memory_bytes = self.life.memory_bytes();
            NodeReport {
                revision: news.revision,
                address: news.address.clone(),
                state: news.state.clone().map(|state| NodeState { memory_bytes, ..state }),
                error: news.error.clone().or(report.error),
                ..report
            }
        } else {
            NodeReport {
                // Nothing runs: that is what `Stopped`, `Killed` and `Removed` order.
                revision: instruction.assignment.revision,
                lost_data: self.lost_data,
                damage: self.damage.clone(),
                seeding: self.seeding.as_ref().map(Seeding::progress),
                ..report
            }
        };
        // The first write ends the idle time at once, so that the leader sees positions and lag as on a busy host.
        let work =
            |report: &NodeReport| report.state.as_ref().map(|it| (it.opid, it.checkpoint_percent));
        self.host.publish(&self.report, new, |old, new| {
            is_same_news(old, new) && (!instruction.assignment.is_idle || work(old) == work(new))
        });
    }
}

/// What the node is to its shard. `state`: its newest answer.
fn duty(order: Option<&NodeOrder>, state: Option<&NodeState>) -> Duty {
    let Some(order) = order else { return Duty::Starting };
    let ready = state.filter(|state| state.phase == NodePhase::Ready && state.epoch == order.epoch);
    let is_at_work = match &order.role {
        Role::Master { set, .. } | Role::Fenced { set, .. } => {
            if set.others(order.node).next().is_none() {
                return Duty::OnlyCopy;
            }
            ready.is_some_and(|state| state.role == NodeRole::Master)
        }
        // A replica that does not reach its master may be the last copy.
        Role::Replica { .. } => {
            ready.and_then(|state| state.link.as_ref()).is_some_and(|link| link.up)
        }
        Role::Wait | Role::Stopped | Role::Killed | Role::Removed => false,
    };
    if is_at_work { Duty::Replaceable } else { Duty::Starting }
}

/// Whether two reports differ only in what moves all the time (OpIDs, nonce, turns, silence).
fn is_same_news(old: &NodeReport, new: &NodeReport) -> bool {
    let states = match (&old.state, &new.state) {
        (None, None) => true,
        (Some(old), Some(new)) => {
            let link = |state: &NodeState| state.link.as_ref().map(|link| link.up);
            old.role == new.role
                && old.phase == new.phase
                && old.epoch == new.epoch
                && old.fenced == new.fenced
                && old.endpoint_bound == new.endpoint_bound
                && old.endpoint == new.endpoint
                && old.set_held == new.set_held
                && old.access == new.access
                && link(old) == link(new)
                // While writes are held the OpID tells when they have arrived.
                && (!new.fenced || old.opid == new.opid)
                && moves::news(old).eq(moves::news(new))
        }
        (None, Some(_)) | (Some(_), None) => false,
    };
    states
        && old.process == new.process
        && old.revision == new.revision
        && old.address == new.address
        && old.error == new.error
        && old.last_exit == new.last_exit
        && old.lost_data == new.lost_data
        && old.damage == new.damage
}

/// The port in the address file of a node.
fn last_port(file: &Path) -> Option<u16> {
    Some(fs::read_to_string(file).ok()?.trim().parse::<SocketAddr>().ok()?.port())
}

#[cfg(test)]
mod tests {
    use api::LinkState;
    use base::{Epoch, Incarnation, ShardId};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_is_replaceable_when_it_works_in_its_role_beside_another_copy() {
        let order: NodeOrder = serde_json::from_value(json!({
            "node": NodeId(1), "shard": ShardId(0), "instance": "cache", "incarnation": Incarnation(1),
            "epoch": Epoch(2), "role": Role::Wait, "hash_seed": 0,
        }))
        .unwrap();
        let master = |members: &[u32]| {
            let members = members.iter().copied().map(NodeId).collect();
            let set = base::InSyncSet { members, ..Default::default() };
            Role::Master { endpoint: String::new(), process: ProcessId { pid: 1, started: 1 }, set }
        };
        let replica = || Role::Replica { master: NodeId(2), address: String::new() };
        let (ready, loading) = (NodePhase::Ready, NodePhase::Loading);
        for (ordered, role, phase, epoch, up, expect) in [
            (master(&[1, 2]), NodeRole::Master, ready, 2, false, Duty::Replaceable),
            (master(&[1, 2]), NodeRole::Master, loading, 2, false, Duty::Starting),
            (master(&[1, 2]), NodeRole::Replica, ready, 1, true, Duty::Starting),
            (master(&[1]), NodeRole::Master, ready, 2, false, Duty::OnlyCopy),
            (replica(), NodeRole::Replica, ready, 2, true, Duty::Replaceable),
            (replica(), NodeRole::Replica, ready, 2, false, Duty::Starting),
            (replica(), NodeRole::Master, ready, 1, false, Duty::Starting),
            (Role::Wait, NodeRole::Replica, ready, 2, true, Duty::Starting),
        ] {
            let order = NodeOrder { role: ordered, ..order.clone() };
            let new = NodeState::waiting(ClusterId(1), ShardId(0), NodeId(1), Incarnation(1));
            let link = Some(LinkState { up, ..LinkState::default() });
            let state = NodeState { role, phase, epoch: Epoch(epoch), link, ..new };
            assert_eq!(
                duty(Some(&order), Some(&state)),
                expect,
                "{:?} {role:?} {phase:?}",
                order.role
            );
        }
    }
}
