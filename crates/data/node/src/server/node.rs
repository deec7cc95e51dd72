//! The node: the parts that the executor owns besides the data.
//!
//! ```text
//!   Node         joins the parts, and answers questions that need several of them
//!    |- Moves, Follower      slots between shards; the link to a master of Redis
//!    |- Replication          role, lease, replicas
//!    |- Checkpointer         checkpoints
//!    |- Frontend, Sharding   sockets and clients; which slots this node serves
//!    `- Environment          settings, time, holds, counters
//! ```
//!
//! `Moves`, `Follower` and `Replication` borrow the lower parts and the keyspace together, as `Surroundings`.
//! Each of these parts owns its state, and knows only the parts below itself.

mod caches;
mod cuts;
mod direct;
pub(crate) mod feeds;
mod grouping;
mod routes;
mod state_watch;
pub(crate) mod transactions;

use std::collections::BTreeSet;
use std::time::Duration;

use base::RedisVersion;
use base::Tick;
use net::{Address, Detached, Driver, ListenerId, Pace, TcpOptions, Token};
use tracing::warn;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::monotonic_clock;
use crate::basics::limits::Limits;
use crate::basics::logging;
use crate::clients::access::is_client;
use crate::clients::frontend::Frontend;
use crate::clients::searches::Searches;
use crate::context::defrag::Defrag;
use crate::context::environment::Environment;
use crate::context::script::{SandboxOptions, Scripts};
use crate::context::top_keys::TopKeys;
use crate::data::cuts::CutCoordinator;
use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::Checkpointer;
use crate::persistence::parts::Surroundings;
use crate::policies::eviction::Eviction;
use crate::policies::removals::Removals;
use crate::policies::sharding::Sharding;
use crate::policies::shutdown::Departure;
use crate::roles::{NO_REPLICAS, Replication};
use crate::server::bus::MessageBus;
use crate::server::instance::InstanceSettings;
use crate::server::metrics::Metrics;
use crate::transfers::interop::follower::Follower;
use crate::transfers::moves::Moves;
use crate::transfers::regions::Regions;

/// Connections at the node address that are not served as clients: agents and replicas are few, and a proxy says at once for whom
/// it speaks.
const PEERS_COUNT_MAX: usize = 1024;
/// The same at the socket for proxies, so that however many begin there at once, there is room for the agent.
const LINKS_COUNT_MAX: usize = 768;

/// The node: what commands of the kind `Handler::Node` may reach.
#[derive(Debug)]
pub struct Node {
    pub env: Environment,
    pub front: Frontend,
    pub(crate) checkpointer: Checkpointer,
    /// Which shard has which slots; `None`: this one has them all, and no command is asked for its slots.
    pub(crate) sharding: Option<Box<Sharding>>,
    /// The node's part in its cluster; `None`: it belongs to none.
    pub replication: Option<Box<Replication>>,
    /// Slots on their way to or from another shard.
    pub(crate) moves: Moves,
    /// The shard's part in a global instance.
    pub(crate) regions: Regions,
    pub(crate) follower: Follower,
    /// Messages from and for the other nodes of an instance with several shards.
    pub(crate) bus: MessageBus,
    /// Draws cuts while this node is the master of the first shard.
    pub(crate) cuts: CutCoordinator,
    /// The node as a participant in transactions over shards.
    pub(crate) participant: transactions::Participant,
    grouping_request: grouping::GroupingRequest,
    /// See [`Node::grouping_ahead`].
    pub(crate) grouping_ahead: Option<base::Grouping>,
    direct_use: direct::DirectUse,
    /// Settings are those of an instance, and change in its config servers. `None`: they are this node's own.
    pub(crate) instance: Option<Box<InstanceSettings>>,
    state_watch: Option<state_watch::StateWatch>,
    pub scripts: Scripts,
    pub(crate) departure: Departure,
    pub(crate) eviction: Eviction,
    pub(crate) defrag: Defrag,
    /// The last `maxmemory` of which the log says that the host cannot give it.
    warned_maxmemory: u64,
    /// Which keys are used most, and which are largest.
    pub(crate) top_keys: TopKeys,
    pub(crate) searches: Searches,
    pub(crate) feeds: feeds::FeedWork,
    /// Recent commands that removed many keys at once.
    pub(crate) removals: Removals,
    pub(crate) metrics: Metrics,
    /// The error that the running command ends with was counted when it arose.
    pub(crate) is_error_counted: bool,
    /// When the running command began, the data took more than `maxmemory`, and no key might go.
    pub(crate) is_full: bool,
    /// Until then, a turn that runs only commands on data skips the parts of the node. `None`: a part may have work.
    pub(crate) parts_rest_until: Option<Tick>,
}

/// The parts of a node that act on [`Surroundings`].
#[derive(Debug)]
pub(crate) struct UpperParts<'a> {
    pub(crate) replication: Option<&'a mut Replication>,
    pub(crate) moves: &'a mut Moves,
    pub(crate) follower: &'a mut Follower,
}

impl Node {
    pub fn new(net: Driver, limits: Limits) -> Node {
        Node {
            checkpointer: Checkpointer::new(net.wake_handle()),
            front: Frontend::new(net),
            sharding: None,
            replication: None,
            moves: Moves::default(),
            regions: Regions::default(),
            follower: Follower::default(),
            bus: MessageBus::default(),
            cuts: CutCoordinator::default(),
            participant: transactions::Participant::default(),
            grouping_request: grouping::GroupingRequest::default(),
            grouping_ahead: None,
            direct_use: direct::DirectUse::default(),
            instance: None,
            state_watch: None,
            scripts: Scripts::default(),
            departure: Departure::default(),
            eviction: Eviction::default(),
            defrag: Defrag::default(),
            warned_maxmemory: 0,
            top_keys: TopKeys::default(),
            searches: Searches::default(),
            feeds: feeds::FeedWork::default(),
            removals: Removals::default(),
            metrics: Metrics::new(monotonic_clock()),
            is_error_counted: false,
            is_full: false,
            parts_rest_until: None,
            // Last, because the environment measures the memory in use at the start.
            env: Environment::new(limits),
        }
    }

    /// Borrows the upper parts together with the lower parts that they act on.
    #[inline]
    pub(crate) fn split<'a>(
        &'a mut self,
        keys: &'a mut Keyspace,
    ) -> (UpperParts<'a>, Surroundings<'a>) {
        let Node { env, front, checkpointer, sharding, replication, moves, follower, .. } = self;
        let parts = UpperParts { replication: replication.as_deref_mut(), moves, follower };
        (parts, Surroundings { env, front, keys, checkpointer, sharding: sharding.as_deref_mut() })
    }

    /// Lets a new connection in, or not.
    pub(crate) fn welcome(&mut self, token: Token, peer: Address, listener: ListenerId) {
        if self.is_node_address(listener) {
            let is_link = matches!(peer, Address::Unix(_));
            let count_max = if is_link { LINKS_COUNT_MAX } else { PEERS_COUNT_MAX };
            self.front.welcome_peer(token, peer, count_max, self.env.now);
        } else {
            let lacks_tls = self.is_tls_only() && self.front.is_plain_tcp(token, &peer);
            self.front.welcome_client(&mut self.env, token, peer, lacks_tls);
        }
    }

    /// Lets in the next peer whose handshake was made by another thread; it has something to say.
    pub(crate) fn welcome_arrival(&mut self) -> Option<Token> {
        loop {
            let Detached { stream, input, .. } = self.replication.as_ref()?.next_arrival()?;
            match self.front.net.adopt(stream, &TcpOptions::default()) {
                Ok(token) => {
                    self.front.net.put_input(token, input, 0);
                    let Some(peer) = self.front.net.peer(token) else { continue };
                    self.front.welcome_peer(token, peer, PEERS_COUNT_MAX, self.env.now);
                    return Some(token);
                }
                Err(error) => warn!(%error, "a peer was lost at once"),
            }
        }
    }

    /// Makes what the executor, its sockets, the data and the log read at every step equal to the
    /// configuration.
    pub fn configure(&mut self, keys: &mut Keyspace) {
        let settings = self.env.config.settings();
        // An instance that is older than the parameter keeps its version.
        let auto =
            if self.replication.is_some() { RedisVersion::BASELINE } else { RedisVersion::DEFAULT };
        self.env.redis_version = settings.redis_version.unwrap_or(auto);
        self.env.command_logs.configure(settings);
        self.front
            .net
            .set_keepalive(Duration::from_secs(u64::from(settings.tcp_keepalive_seconds)));
        let io_threads =
            settings.io_threads.unwrap_or_else(crate::basics::process::auto_io_threads);
        self.front.net.set_threads(io_threads - 1);
        self.front.net.set_pace(Pace::new(settings.client_bytes_per_second));
        if let Some(log) = keys.log() {
            let log = log.log();
            log.set_policy(settings.appendfsync.policy());
            log.set_retention(settings.log_retention());
            log.set_margin(settings.disk_margin);
            if self.replication.is_some() {
                log.set_volatile(!settings.has_disk);
            }
        }
        if let Some(shortage) = crate::basics::process::memory_shortage(settings.maxmemory)
            && std::mem::replace(&mut self.warned_maxmemory, settings.maxmemory)
                != settings.maxmemory
        {
            tracing::warn!("this host {shortage}");
        }
        if self.env.config.get("disable-thp") == Some("yes") {
            crate::basics::process::disable_huge_pages();
        }
        self.env.limits = Limits::of(settings);
        self.scripts.configure(SandboxOptions {
            memory_bytes_max: usize::try_from(settings.lua_memory_limit).unwrap_or(usize::MAX),
            offers_deprecated: settings.process.lua_offers_deprecated,
            version: self.env.redis_version,
        });
        self.front.clients.measure_anew();
        let gives_back = self.env.config.get("jemalloc-bg-thread") == Some("yes");
        if !store::memory::give_back_in_background(gives_back) {
            tracing::warn!("the allocator has no threads: freed memory may stay with this process");
        }
        self.front.acl.configure(settings.acl_pubsub_opens, settings.acllog_max_len);
        logging::configure(settings);
        let stream = keys.stream_mut();
        stream.unlinks_expired = settings.lazyfree_lazy_expire;
        stream.unlinks_evicted = settings.lazyfree_lazy_eviction;
        let store = keys.store_mut();
        store.set_thresholds(settings.thresholds());
        store.set_access(settings.access(self.env.now));
        keys.configure(settings, self.replication.is_some());
        keys.feeds.shard = self.replication.as_ref().map(|role| role.identity().owner.shard);
        self.feeds.due = Tick(0);
    }

    /// Whether data is read from disk, or comes from a master while other data is served.
    pub(crate) fn is_loading_anything(&self) -> bool {
        self.env.is_loading || self.is_loading_aside()
    }

    /// Whether data comes from a master while other data is served.
    #[inline]
    pub(crate) fn is_loading_aside(&self) -> bool {
        self.follower.sink.as_ref().is_some_and(|sink| sink.is_loading(self.env.config.settings()))
    }

    /// Whether at `tick` nothing may change but by the command of a client: no expiry, no eviction.
    #[inline]
    pub(crate) fn is_still(&self, tick: Tick) -> bool {
        let replication = self.replication.as_ref();
        self.env.is_loading
            || self.env.holds.hold_writes()
            || replication.is_some_and(|replication| replication.refuse_write(tick).is_some())
    }

    /// Whether clients must use TLS. Until the node has received the settings of its instance, node.conf decides.
    pub(crate) fn is_tls_only(&self) -> bool {
        let settings = self.env.config.settings();
        let has_no_plain_port =
            self.instance.as_ref().map_or(settings.port == 0, |it| it.has_no_plain_port);
        // Without proxies, `port 0` has no effect: 0.1.0 took it, and served plain clients.
        settings.tls_port != 0
            && (settings.is_tls_required || self.sharding.is_some() && has_no_plain_port)
    }

    /// Closes the clients without TLS, if clients must use TLS.
    pub(crate) fn close_plain_clients(&mut self) {
        if self.is_tls_only() {
            let front = &self.front;
            let plain = front
                .clients
                .iter()
                .filter(|it| is_client(it) && front.is_plain_tcp(it.token, &it.peer));
            let plain = BTreeSet::from_iter(plain.map(|session| session.token));
            self.front.close_where(|session| plain.contains(&session.token));
        }
    }

    /// Whether the link to the master is down, and `replica-serve-stale-data` forbids answering from the local data.
    pub(crate) fn is_stale(&self) -> bool {
        !self.env.config.settings().replica_serve_stale_data && self.follower.is_link_down()
    }

    /// Whether fewer Redis replicas have acknowledged recently than `min-replicas-to-write` requires.
    #[inline]
    pub(crate) fn lacks_replicas(&self) -> bool {
        self.env.limits.wants_replicas
            && self.front.source.good < self.env.config.settings().min_replicas_to_write as usize
    }

    /// Sends the committed batches to the replicas.
    #[inline]
    pub(crate) fn feed_replicas(&mut self, keys: &Keyspace) {
        if let (Some(role), Some(log)) = (&mut self.replication, keys.log()) {
            role.feed_replicas(log.committed(), self.env.tick);
        }
    }

    /// Why the node's role allows no write now.
    #[inline]
    pub(crate) fn refusal_of_role(&self, now: Tick) -> Option<ErrorReply> {
        match &self.replication {
            Some(replication) => replication.refuse_write(now),
            None => self.lacks_replicas().then_some(NO_REPLICAS),
        }
    }

    /// See [`Replication::may_mark`].
    pub(crate) fn may_mark(&self, keys: &Keyspace, tick: Tick) -> bool {
        self.replication.as_ref().is_some_and(|role| role.may_mark(&self.env, keys, tick))
    }

    /// Whether this listener is for the cluster's own traffic.
    pub(crate) fn is_node_address(&self, listener: ListenerId) -> bool {
        self.replication.as_ref().is_some_and(|replication| replication.is_node_address(listener))
    }

    /// The newest op whose replies may leave: by `appendfsync`, and by the durability of the instance.
    #[inline]
    pub(crate) fn passed_op(&mut self, keys: &Keyspace) -> u64 {
        let here = keys.passed_op();
        match &mut self.replication {
            Some(replication) => replication.pass(here, keys.wants_fsync()),
            None => here,
        }
    }
}
