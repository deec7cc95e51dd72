//! A node of a cluster: which role it has, and what follows from that for its data.
//!
//! ```text
//!   order (POLLUX ROLE) --> accept: epoch, role ----.                    between turns:
//!                                                   v
//!   data:  Waiting --handshake or order--> Loading --> Running --order--> (role changes in place)
//!             ^          cut the tail,        ^           |
//!             |          start over           '-----------'  the histories differ: cut, load anew
//!
//!   master:  replicas (sender threads), lease, endpoint      replica:  link thread -> batches -> log
//! ```
//!
//! Invariants
//! - A command only notes an order; it is carried out after the turn was committed.
//! - The endpoint is bound only by a master whose data is complete and whose lease holds.
//! - Nothing is cut from a log before it was set aside, durably.
//! - A replica changes nothing by itself: its log is the master's, byte for byte.
//! - A node without usable data ends; it never stands in the way of one that has it.
//! - What is in memory is what the log holds. A batch that was taken by only one of them costs the whole memory: it is
//!   built anew, from the log or from the master.

mod farewell;
mod follow;
mod freshness;
mod master;
mod orders;
mod readers;
mod report;
mod sharded;
#[cfg(test)]
mod simulation;
mod snapshot_load;
mod throttle;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base::{Epoch, NodeId, Tick};
use binlog::{Directory, Discarded, Discards, OpenError};
use farewell::Farewell;
use follow::Upstream;
use master::{BIND_RETRY_MS, Mastership};
use mastership::Lease;
use net::{Detached, ListenerId, Token, Wake};
pub use orders::Order;
use readers::Readers;
use replication::clocks::Clocks;
use replication::handshake::{Answer, FullReason, Identity, SyncRequest};
use replication::link::{LinkSpawner, ThreadSpawner};
use replication::listener::NodeListener;
use replication::partial_image::{self, ImageDirectory};
use replication::progress::FullSyncCounters;
use replication::promises::KeptPromises;
use replication::replicas::ReplicaConnection;
use sharded::ClientAddress;
use wire::resp::reply::ErrorReply;

use crate::basics::boot;
use crate::basics::clock::{awake_clock, monotonic_clock, wall_clock};
use crate::basics::holds::Debt;
use crate::clients::blocking::ROLE_CHANGED;
use crate::clients::frontend::Ask;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::persistence::parts::Surroundings;
use crate::persistence::restore::{LOAD_SLICE, REPORT_EVERY};
use crate::persistence::{Restore, RestoreError};

/// What a client hears that wants to write when the lease has run out. `READONLY` makes client
/// libraries connect anew and so find the master of the next epoch.
pub const RUN_OUT: ErrorReply = ErrorReply::new(
    "READONLY The lease of this master has run out; another node may be the master by now",
);

/// The error for a write while `min-replicas-to-write` asks for more replicas than there are.
pub(crate) const NO_REPLICAS: ErrorReply =
    ErrorReply::new("NOREPLICAS Not enough good replicas to write.");

/// The clocks for the threads of replication links.
const CLOCKS: Clocks = Clocks { tick: monotonic_clock, awake: awake_clock };

/// What the node does for its shard.
#[derive(Debug)]
enum Role {
    /// Nothing was ordered yet.
    None,
    Master(Mastership),
    Replica(Upstream),
}

/// Where the data is.
#[derive(Debug)]
enum Data {
    /// On disk; the log's end is known, nothing is loaded.
    Waiting(Box<Directory>),
    Loading(Box<Loading>),
    /// In memory, complete; the log runs.
    Running,
    /// It cannot be used; the error says why. The node ends: its next process begins with what is on disk.
    Lost,
}

/// Checkpoint and log on their way into memory.
#[derive(Debug)]
struct Loading {
    directory: Box<Directory>,
    restore: Restore,
    reported: Tick,
}

/// Why the data cannot be brought into the state that a role needs.
#[derive(Debug, thiserror::Error)]
enum DataError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("the node holds no usable data")]
    Lost,
}

/// The node's part in its cluster. `None` in a standalone node.
#[derive(Debug)]
pub struct Replication {
    identity: Identity,
    /// Where other nodes and the agent are heard.
    listener: NodeListener,
    wake: Wake,
    lease: Lease,
    /// Promises that this node has given to masters.
    promises: Arc<KeptPromises>,
    /// The newest epoch in which this process was given a role.
    epoch: Epoch,
    /// The newest epoch in which this process, as a replica, had everything of which the master had told it.
    followed: Epoch,
    role: Role,
    data: Data,
    /// Where clients read while this node is a replica.
    readers: Readers,
    client: ClientAddress,
    /// The version of the slot map that it has.
    routes: Option<u64>,
    /// The socket for proxies of this host; `None`: it could not be opened.
    pub(crate) link_socket: Option<ListenerId>,
    /// At which nodes listen for each other on this host, if that is known.
    pub(crate) own_ip: Option<IpAddr>,
    /// Clients of a mastership that is over are told so.
    farewell: Option<Farewell>,
    /// Accepted, not carried out yet.
    order: Option<Order>,
    discards: Discards,
    /// Why there were full synchronizations, as master and as replica.
    full_syncs: FullSyncCounters,
    /// POLLUX RESYNC: everything is to be fetched anew.
    wants_resync: bool,
    error: Option<String>,
    has_more: bool,
    spawner: Box<dyn LinkSpawner>,
}

impl Replication {
    /// A node without a role over a recovered log. `listener` is the node address; at `readers` clients may read from a replica.
    pub fn new(
        identity: Identity,
        directory: Directory,
        listener: NodeListener,
        readers: Option<SocketAddr>,
        wake: Wake,
    ) -> Replication {
        let node_directory = directory.path().parent().unwrap_or(directory.path());
        let promises = Arc::new(KeptPromises::recall(node_directory, monotonic_clock()));
        Replication {
            promises,
            identity,
            listener,
            wake,
            lease: Lease::new(wall_clock().0),
            epoch: Epoch(0),
            followed: Epoch(0),
            role: Role::None,
            readers: Readers::new(readers),
            client: ClientAddress::default(),
            routes: None,
            link_socket: None,
            own_ip: None,
            farewell: None,
            order: None,
            discards: directory.discards(),
            full_syncs: FullSyncCounters::default(),
            wants_resync: false,
            data: Data::Waiting(Box::new(directory)),
            error: None,
            has_more: false,
            spawner: Box::new(ThreadSpawner),
        }
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn is_master(&self) -> bool {
        matches!(self.role, Role::Master(_))
    }

    /// Whether this process has had the data of a running master.
    pub(crate) fn has_followed(&self) -> bool {
        self.followed != Epoch(0)
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Whether connections of this listener come from the cluster itself.
    pub(crate) fn is_node_address(&self, listener: ListenerId) -> bool {
        self.listener.is(listener) || self.link_socket == Some(listener)
    }

    /// See [`NodeListener::next_arrival`].
    pub(crate) fn next_arrival(&self) -> Option<Detached> {
        self.listener.next_arrival()
    }

    /// Why a client's write may not be executed at `now`.
    #[inline]
    pub(crate) fn refuse_write(&self, now: Tick) -> Option<ErrorReply> {
        match &self.role {
            Role::Master(mastership) if self.order.is_none() => {
                if !self.may_act_as_master(now) {
                    return Some(RUN_OUT);
                }
                mastership.refuse_write()
            }
            Role::None | Role::Master(_) | Role::Replica(_) => Some(RUN_OUT),
        }
    }

    /// Whether this master may write a mark into the log at `now`. No mark is written while the log must not grow. Marks are written
    /// while clients are refused for lack of replicas, because a mark changes no data.
    pub(crate) fn may_mark(&self, env: &Environment, keys: &Keyspace, now: Tick) -> bool {
        let is_log_ready = keys.log().is_some() && keys.is_log_sound() && !keys.is_abandoned();
        let is_held = env.is_loading || env.holds.hold_writes();
        is_log_ready
            && !is_held
            && matches!(&self.role, Role::Master(mastership) if !mastership.is_following())
            && self.order.is_none()
            && self.may_act_as_master(now)
    }

    /// Whether this node is the master, and no other node can be.
    pub(crate) fn has_lease(&self, now: Tick) -> bool {
        self.is_master() && self.may_act_as_master(now)
    }

    /// Whether clients are connected that must hear nothing any more: the lease has run out.
    pub(crate) fn is_run_out(&self, now: Tick) -> bool {
        matches!(&self.role, Role::Master(mastership) if mastership.is_serving())
            && !self.may_act_as_master(now)
    }

    /// Whether this node may act as master at `now`: by the lease of the config server, or because all who could take its
    /// place have promised not to.
    #[inline]
    fn may_act_as_master(&self, now: Tick) -> bool {
        self.lease.holds(now) || self.has_promises(now)
    }

    #[cold]
    fn has_promises(&self, now: Tick) -> bool {
        let Role::Master(mastership) = &self.role else { return false };
        let is_promised = || mastership.promised_until().is_some_and(|until| now < until);
        is_promised() || {
            // A promise may have come during a long command.
            mastership.replicas.listen();
            is_promised()
        }
    }

    /// The newest op whose replies may leave, where this node is through with `here`.
    #[inline]
    pub(crate) fn pass(&mut self, here: u64, is_durable: bool) -> u64 {
        match &mut self.role {
            Role::Master(mastership) => mastership.pass(here, is_durable),
            Role::None | Role::Replica(_) => here,
        }
    }

    /// Replicas that have `op` in memory, or on disk.
    pub(crate) fn acknowledged(&self, op: u64, is_durable: bool) -> usize {
        match &self.role {
            Role::Master(mastership) => mastership.replicas.acknowledged(op, is_durable),
            Role::None | Role::Replica(_) => 0,
        }
    }

    /// How long the executor may wait before it looks here again.
    pub(crate) fn patience(&self, now: Tick) -> Duration {
        if self.has_more || self.order.is_some() || matches!(self.data, Data::Loading(_)) {
            return Duration::ZERO;
        }
        if matches!(&self.role, Role::Master(mastership) if !mastership.is_bound())
            && self.may_act_as_master(now)
        {
            return Duration::from_millis(BIND_RETRY_MS);
        }
        let farewell = self.farewell.as_ref().map_or(Duration::MAX, |farewell| farewell.left(now));
        let due = match &self.role {
            Role::Replica(upstream) => upstream.ack_due(now).min(farewell),
            Role::None | Role::Master(_) => farewell,
        };
        match self.lease.ms_left(now) {
            Some(left) if left > 0 => due.min(Duration::from_millis(left.unsigned_abs())),
            _ => due,
        }
    }

    /// The work between two turns: orders, loading, what the link brought, the endpoint.
    pub(crate) fn poll(&mut self, around: &mut Surroundings<'_>) {
        let now = monotonic_clock();
        self.has_more = false;
        self.end_farewell(around.front, Some(now));
        if let Some(order) = self.order.take() {
            let carried_out = self.carry_out(order, around);
            self.note(carried_out);
        }
        if matches!(self.data, Data::Loading(_)) {
            let loaded = self.load(around);
            self.note(loaded);
        }
        match self.role {
            Role::None => {}
            Role::Master(_) => self.act_as_master(around, now),
            Role::Replica(_) => {
                let followed = self.follow(around, now);
                self.note(followed);
                self.serve_readers(around, now);
            }
        }
    }

    /// Remembers what went wrong, for STATE; the next order or success takes it back. A master that cannot do as
    /// ordered must not go on: as long as it answers it gets leases, and nobody else becomes master.
    fn note(&mut self, result: Result<(), DataError>) {
        if let Err(error) = result {
            tracing::error!(%error, "the node cannot do as ordered");
            let is_kept = matches!(self.data, Data::Running | Data::Waiting(_));
            if matches!(self.role, Role::Master(_)) || !is_kept {
                self.data = Data::Lost;
            }
            self.error = Some(error.to_string());
        }
    }

    /// Why this process cannot be of use any more.
    pub(crate) fn why_lost(&self) -> Option<&str> {
        let is_lost = matches!(self.data, Data::Lost);
        is_lost.then(|| self.error.as_deref().unwrap_or("the reason is in the log"))
    }

    // --- data

    /// Where this node's log ends, and the history it has.
    fn sync_request(&self, keys: &Keyspace) -> Option<SyncRequest> {
        let (position, history) = match (&self.data, keys.log()) {
            (Data::Waiting(directory), _) => (directory.position(), directory.history().clone()),
            (Data::Running, Some(log)) => (log.position(), log.log().history()),
            _ => return None,
        };
        let mut history = history;
        history.truncate_after(position.opid);
        Some(SyncRequest::new(position, history))
    }

    /// Stops the log, or gives up loading: the directory, with nothing in memory.
    fn unload(&mut self, around: &mut Surroundings<'_>) -> Result<Box<Directory>, DataError> {
        around.checkpointer.abandon(around.keys);
        around.front.close_clients();
        let mut directory = match std::mem::replace(&mut self.data, Data::Lost) {
            Data::Waiting(directory) => return Ok(directory),
            Data::Loading(loading) => loading.directory,
            Data::Running => {
                let log = around.keys.detach_log().expect("a running node has a log");
                Box::new(log.stop()?)
            }
            Data::Lost => return Err(DataError::Lost),
        };
        directory.forget_volatile()?;
        around.keys.store_mut().clear();
        around.keys.read_slots(None);
        around.keys.read_stamps(None);
        around.keys.read_transactions(&[]);
        Ok(directory)
    }

    /// Ops behind `after` were set aside, and the directory has counted them.
    fn tell_discarded(&mut self, directory: &Directory, discarded: &Discarded, after: u64) {
        self.discards = directory.discards();
        let ops = discarded.count;
        match &discarded.file {
            Some(file) => {
                let file = file.display();
                tracing::warn!(
                    ops,
                    after,
                    %file,
                    "ops that the shard's history does not have were set aside"
                );
            }
            None if ops > 0 => tracing::warn!(
                ops,
                after,
                "ops that the shard's history does not have go with the image that held them"
            ),
            None => {}
        }
    }

    fn begin_loading(&mut self, directory: Box<Directory>) -> Result<(), DataError> {
        let restore = Restore::begin(&directory)?;
        tracing::info!(position = %directory.position(), "loading");
        let reported = monotonic_clock();
        self.data = Data::Loading(Box::new(Loading { directory, restore, reported }));
        Ok(())
    }

    /// A slice of loading; at its end the log runs.
    fn load(&mut self, around: &mut Surroundings<'_>) -> Result<(), DataError> {
        let Data::Loading(loading) = &mut self.data else { return Ok(()) };
        around.env.is_loading = true;
        if let Err(error) = loading.restore.step(around.keys, LOAD_SLICE) {
            around.env.is_loading = false;
            if !matches!(self.role, Role::Replica(_)) {
                return Err(error.into());
            }
            // The master has what this disk has not.
            tracing::error!(%error, "own data not usable: fetching it anew");
            let directory = self.unload(around)?;
            self.data = Data::Waiting(directory);
            if let Role::Replica(upstream) = &mut self.role {
                upstream.go_down(format!("its own data is damaged: {error}"), monotonic_clock());
            }
            return self.dial(around.keys, Some(FullReason::Damaged));
        }
        let progress = loading.restore.progress();
        around.env.facts.load = progress.facts(around.env.now);
        if !loading.restore.is_done() {
            let now = monotonic_clock();
            if now.since(loading.reported) >= REPORT_EVERY {
                loading.reported = now;
                tracing::info!(
                    percent = progress.percent(),
                    keys = progress.keys,
                    ops = progress.ops,
                    seconds_left = progress.seconds_left(),
                    "loading"
                );
            }
            return Ok(());
        }
        let Data::Loading(loading) = std::mem::replace(&mut self.data, Data::Lost) else {
            unreachable!("matched above");
        };
        let settings = around.env.config.settings();
        let options = boot::log_options(settings, self.wake.clone());
        let mut log = loading.directory.start(options)?;
        if matches!(self.role, Role::Replica(_)) {
            // The disk may name a mastership of this node that wrote nothing before the process ended.
            log.follow();
        }
        log.note_epoch(self.epoch)?;
        tracing::info!(position = %log.position(), keys = around.keys.store().len(), "loaded");
        around.keys.attach_log(log);
        around.env.is_loading = false;
        around.env.facts.keys_loaded = around.keys.store().len() as u64;
        self.data = Data::Running;
        if matches!(self.role, Role::Master(_)) { self.begin_mastership(around) } else { Ok(()) }
    }

    // --- orders

    fn carry_out(&mut self, order: Order, around: &mut Surroundings<'_>) -> Result<(), DataError> {
        self.error = None;
        match order {
            Order::Master { epoch, endpoint, set } => {
                tracing::info!(%epoch, "ordered to be the master");
                self.end_farewell(around.front, None);
                // Of an older epoch: its lease, its fence and its replicas are not those of this one.
                self.step_down(around);
                self.drain_link(around)?;
                around.keys.waits_for_others = set.durability.waits();
                let own = self.identity.owner.node;
                self.role = Role::Master(Mastership::new(endpoint, epoch, own, set));
                match std::mem::replace(&mut self.data, Data::Lost) {
                    Data::Waiting(directory) => self.begin_loading(directory),
                    Data::Running => {
                        self.data = Data::Running;
                        self.begin_mastership(around)
                    }
                    // The mastership begins when the data is complete.
                    data @ Data::Loading(_) => {
                        self.data = data;
                        Ok(())
                    }
                    Data::Lost => Err(DataError::Lost),
                }
            }
            Order::Replica { epoch, master, address } => {
                tracing::info!(%epoch, %master, %address, "ordered to be a replica");
                let now = monotonic_clock();
                let is_serving =
                    matches!(&self.role, Role::Master(mastership) if mastership.is_serving());
                if is_serving && self.may_act_as_master(now) {
                    self.take_leave(around, address, now);
                }
                self.step_down(around);
                self.role = Role::Replica(Upstream::new(master, address));
                around.keys.set_replica(true);
                if matches!(self.data, Data::Loading(_)) {
                    let directory = self.unload(around)?;
                    around.env.is_loading = false;
                    self.data = Data::Waiting(directory);
                }
                if let Some(log) = around.keys.log_mut() {
                    log.follow();
                }
                self.begin_following(around, monotonic_clock())
            }
        }
    }

    /// Ends what only a master does. Clients hear no more of this node, unless it takes leave of them.
    fn step_down(&mut self, around: &mut Surroundings<'_>) {
        self.readers.close(&mut around.front.net);
        // CLIENT PAUSE was meant for clients that are gone now. It must not hold those of a later mastership.
        around.env.holds.pause = None;
        match &self.role {
            _ if self.farewell.is_some() => {}
            Role::None | Role::Replica(_) => {
                around.front.unblock_all(ROLE_CHANGED);
                around.front.dismiss_clients();
            }
            Role::Master(_) => around.front.close_clients(),
        }
        if let Role::Master(mastership) = &mut self.role {
            self.lease.revoke();
            around.front.pubsub.kept.end_mastership();
            around.env.holds.fence_until = None;
            around.keys.waits_for_others = false;
            // Only the logged locks outlast a mastership.
            around.keys.read_transactions(&around.keys.transaction_records());
            mastership.end(around);
        }
    }

    /// The data is complete, and this node is its master from here on.
    fn begin_mastership(&mut self, around: &mut Surroundings<'_>) -> Result<(), DataError> {
        let log = around.keys.log_mut().expect("a running node has a log");
        if log.epoch() < self.epoch {
            log.begin_mastership(self.epoch)?;
        }
        let log = log.log();
        let images = ImageDirectory { path: log.directory().to_owned(), disk: log.disk() };
        around.keys.set_replica(false);
        around.env.clock.begin_in(&images.path, around.keys.newest_time());
        if let Err(error) = partial_image::remove_all(&images) {
            tracing::warn!(%error, "what is left of a snapshot stays");
        }
        self.promises.settle(monotonic_clock());
        let newest = around.keys.newest_op();
        if let Role::Master(mastership) = &mut self.role {
            mastership.begin(newest);
        }
        if around.sharding.is_some() {
            around.front.pubsub.kept.begin_mastership(monotonic_clock());
            around.env.holds.set_debt(Debt::Slots, true);
            // Also without `proxy-cache-bytes`: a proxy may have other settings than this node.
            around.keys.interest.caches.begin_mastership(monotonic_clock());
            // What the former master has promised for a cut holds for this one, too.
            around.env.holds.cut_until =
                around.keys.newest_cut().held_until(protocol::cuts::HOLD_MS_MIN);
        }
        tracing::info!(epoch = %self.epoch, newest, "master");
        Ok(())
    }

    /// A replica asked for the log: its socket leaves the driver and gets a sender thread.
    pub(crate) fn attach(&mut self, around: &mut Surroundings<'_>, token: Token, ask: Ask) {
        let (Role::Master(mastership), Some(log)) = (&mut self.role, around.keys.log()) else {
            around.front.net.close(token);
            return;
        };
        let is_new = ask.request.part.is_none();
        let attached = around.front.net.detach(token).and_then(|detached| {
            around.front.net.wake_on_input(detached.stream.socket())?;
            let connection = ReplicaConnection {
                node: ask.node,
                request: ask.request,
                stream: detached.stream,
                unsent: detached.output,
                clock: around.env.clock.shared(),
            };
            let checkpoints = Arc::clone(&around.checkpointer.requests);
            mastership.attach(connection, &log.log(), checkpoints, self.wake.clone())
        });
        match attached {
            Ok(Answer::Continue { .. }) => around.env.counters.sync_partial_ok += 1,
            Ok(Answer::Full { reason, .. }) => {
                around.env.counters.sync_full += 1;
                if is_new {
                    self.full_syncs.count(reason);
                }
            }
            Err(error) => tracing::warn!(node = %ask.node, %error, "a replica was lost at once"),
        }
    }
}

/// Whom a replica is to follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Leader {
    node: NodeId,
    address: SocketAddr,
}
