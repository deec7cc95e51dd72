//! A node that belongs to a cluster: `pollux node`.
//!
//! ```text
//!   open:  listen at the node address -> lock <dir>/binlog -> recover the log's end
//!   run:   wait for orders (POLLUX ROLE) -> load -> serve or follow -> stop: everything is fsynced
//! ```
//!
//! Invariants
//! - Nothing is written to a directory before its identity was checked.
//! - Nothing is loaded and no client is served before an order came.
//! - A node whose log cannot be written stays, as its memory may be the only place where the data is: it serves reads, and
//!   whoever can hand the mastership on does. It ends when it is to follow another master and its disk still fails.
//! - A node whose data is lost ends, above all as master: its end is what makes room for another one.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use base::{ClusterId, Incarnation, NodeId, ShardId};
use binlog::{Directory, OpenError, Owner};
use replication::handshake::Identity;
use replication::listener::{NodeListener, open_link_socket};
use tracing::{info, warn};
use trust::Credentials;

use crate::basics::boot;
use crate::basics::clock::monotonic_clock;
use crate::basics::config::file::Directive;
use crate::basics::config::{Config, DirectiveError};
use crate::basics::refusals::Refusals;
use crate::basics::stopper::Stopper;
use crate::executor::turn::Executor;
use crate::roles::Replication;

/// Where the log lies in the directory of a node.
const LOG_DIRECTORY: &str = "binlog";

/// Why a node of a cluster does not run, or no longer.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error("node.conf: {0}")]
    Conf(#[from] ConfError),
    #[error("cannot listen at the node address {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("its data cannot be used: {why}")]
    DataLost { why: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A node.conf that does not say who the node is.
#[derive(Debug, thiserror::Error)]
pub enum ConfError {
    #[error("'{0}' is missing")]
    Missing(&'static str),
    #[error("'{0}' has no such value")]
    Value(&'static str),
    #[error(transparent)]
    Parameter(#[from] DirectiveError),
    #[error("'pollux-identity': {0}")]
    Identity(trust::IdentityError),
}

/// What node.conf says.
#[derive(Clone, Debug)]
pub struct NodeConf {
    pub identity: Identity,
    /// Seed of the hash of keys, the same in all nodes of a shard.
    pub hash_seed: u64,
    /// The node address; port 0 lets the system choose.
    pub listen: SocketAddr,
    /// At this address clients may read from the node while it is a replica; left out: nowhere.
    pub readers: Option<SocketAddr>,
    /// Where clients reach the node in every role, instead of the endpoint and of a port for readers.
    pub client: Option<SocketAddr>,
    pub config: Config,
}

impl NodeConf {
    /// Reads the lines of a node.conf: those that begin with `pollux-` are the node's own, all others
    /// are parameters of redis.conf.
    pub fn parse(directives: Vec<Directive>) -> Result<NodeConf, ConfError> {
        let (own, parameters): (Vec<Directive>, Vec<Directive>) =
            directives.into_iter().partition(|line| line.name.starts_with("pollux-"));
        let readers_port = optional(&own, "pollux-readers-port")?.unwrap_or(0);
        let owner = Owner {
            cluster: value::<ClusterId>(&own, "pollux-cluster")?,
            shard: value::<ShardId>(&own, "pollux-shard")?,
            node: value::<NodeId>(&own, "pollux-node")?,
            incarnation: value::<Incarnation>(&own, "pollux-incarnation")?,
        };
        let secret = value::<String>(&own, "pollux-secret")?.into_bytes();
        let credentials = optional::<PathBuf>(&own, "pollux-identity")?
            .map(|file| Credentials::open(&file).map_err(ConfError::Identity))
            .transpose()?;
        let mut config = Config::of_member();
        config.load(&parameters)?;
        Ok(NodeConf {
            identity: Identity { owner, secret, credentials },
            hash_seed: value(&own, "pollux-hash-seed")?,
            listen: value(&own, "pollux-listen")?,
            readers: optional::<IpAddr>(&own, "pollux-readers")?
                .map(|ip| SocketAddr::new(ip, readers_port)),
            client: optional(&own, "pollux-client")?,
            config,
        })
    }
}

fn value<T: std::str::FromStr>(lines: &[Directive], name: &'static str) -> Result<T, ConfError> {
    let line = lines.iter().find(|line| line.name == name).ok_or(ConfError::Missing(name))?;
    let [word] = line.words.as_slice() else { return Err(ConfError::Value(name)) };
    word.parse().map_err(|_| ConfError::Value(name))
}

/// The same of a line that may be left out.
fn optional<T: std::str::FromStr>(
    lines: &[Directive],
    name: &'static str,
) -> Result<Option<T>, ConfError> {
    match value(lines, name) {
        Err(ConfError::Missing(_)) => Ok(None),
        found => found.map(Some),
    }
}

/// A node that listens, and owns its directory.
#[derive(Debug)]
pub struct Member {
    executor: Executor,
    address: SocketAddr,
    stopper: Stopper,
}

impl Member {
    /// Locks the directory, recovers the end of its log and listens at the node address. The seed of
    /// the hash must be installed before.
    pub fn open(dir: &Path, conf: NodeConf) -> Result<Member, MemberError> {
        let NodeConf { identity, listen, readers, client, mut config, .. } = conf;
        // Whatever else is written by name belongs beside the log, not where the agent was started.
        let words = vec![dir.to_string_lossy().into_owned()];
        config
            .load([&Directive { name: "dir".to_owned(), words }])
            .map_err(|error| MemberError::Conf(error.into()))?;
        let directory = Directory::open(&dir.join(LOG_DIRECTORY), identity.owner)?;
        if let Some(torn) = directory.torn() {
            warn!(file = %torn.file.display(), bytes = torn.bytes, why = torn.why, "torn end of the log cut");
        }
        // Links of proxies come beside the clients that `maxclients` counts.
        let links = if client.is_some() { config.settings().maxclients } else { 0 };
        boot::provide_descriptors(config.settings().maxclients.saturating_add(links))?;
        let mut executor = Executor::start(config)?;
        let node = &mut executor.node;
        node.front.guard();
        let failed = |error| MemberError::Listen { address: listen, error };
        let mut refused = Refusals::new("no secure connection");
        let on_refusal = move |peer, why| refused.note(peer, why, monotonic_clock());
        let opened = NodeListener::open(listen, &identity, &mut node.front.net, on_refusal);
        let (listener, address) = opened.map_err(failed)?;
        let link_socket = open_link_socket(dir, &mut node.front.net).inspect_err(|error| {
            info!(%error, "no socket for proxies of this host: they use the node address");
        });
        if let Some(credentials) = &identity.credentials {
            credentials.keep_fresh(|news| match news {
                Ok(seal) => info!(seal, "new credentials"),
                Err(error) => warn!(%error, "new credentials cannot be used; the old ones stay"),
            })?;
        }
        info!(
            node = %identity.owner.node,
            shard = %identity.owner.shard,
            incarnation = %identity.owner.incarnation,
            %address,
            position = %directory.position(),
            epoch = %directory.epoch(),
            "waiting for an order"
        );
        let wake = node.front.net.wake_handle();
        // Nothing may change by itself before a role says so.
        executor.keys.set_replica(true);
        let mut replication =
            Replication::new(identity, directory, listener, readers, wake.clone());
        replication.own_ip = Some(address.ip());
        replication.link_socket = link_socket.ok();
        replication.keep_client_address(client);
        node.replication = Some(Box::new(replication));
        // `redis-version auto` has another meaning in a cluster.
        node.configure(&mut executor.keys);
        Ok(Member { executor, address, stopper: Stopper::new(wake) })
    }

    /// The node address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Does as ordered until `POLLUX SHUTDOWN`, SHUTDOWN or a [`Stopper`]; then everything executed is
    /// on disk.
    pub fn run(mut self) -> Result<(), MemberError> {
        boot::hurry();
        let served = self.serve();
        self.executor.hand_over();
        self.executor.keep_lead();
        let stopped = match self.executor.keys.detach_log() {
            // A log that failed cannot be stopped cleanly either; why it failed is the better answer.
            Some(log) => served.and(log.stop().map(drop).map_err(MemberError::Open)),
            None => served,
        };
        self.executor.node.replication.iter().for_each(|role| role.finish_links());
        stopped
    }

    fn serve(&mut self) -> Result<(), MemberError> {
        let executor = &mut self.executor;
        while !executor.node.departure.is_due && !self.stopper.is_wanted() {
            executor.turn()?;
            executor.serve_import();
            let replication = executor.node.replication.as_ref();
            if let Some(why) = replication.and_then(|replication| replication.why_lost()) {
                return Err(MemberError::DataLost { why: why.to_owned() });
            }
            let log = executor.keys.log().map(binlog::Appender::log);
            executor.node.env.facts.log_failed = log.is_some_and(|log| !log.is_sound());
        }
        info!("stopping");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::config::file;

    const CONF: &str = "pollux-cluster 000000000000000000000000000000ab\npollux-shard shard-1\n\
        pollux-node node-2\npollux-incarnation 3\npollux-secret \"s \\\"x\"\npollux-hash-seed 7\n\
        pollux-listen 127.0.0.1:0\nappendfsync always\n";

    #[test]
    fn a_conf_says_who_the_node_is() {
        let conf = NodeConf::parse(file::parse(CONF).unwrap()).unwrap();
        assert_eq!(conf.identity.owner.node, NodeId(2));
        assert_eq!(conf.identity.secret, b"s \"x");
        assert_eq!(conf.config.get("appendfsync"), Some("always"));
        assert_eq!(conf.client, None);
        let fixed = format!("{CONF}pollux-client 127.0.0.1:16400\n");
        let conf = NodeConf::parse(file::parse(&fixed).unwrap()).unwrap();
        assert_eq!(conf.client, Some(SocketAddr::from(([127, 0, 0, 1], 16400))));
    }

    #[test]
    fn a_conf_that_lacks_something_is_refused_by_name() {
        for name in ["pollux-cluster", "pollux-node", "pollux-listen", "pollux-hash-seed"] {
            let text: Vec<&str> = CONF.lines().filter(|line| !line.starts_with(name)).collect();
            let refused = NodeConf::parse(file::parse(&text.join("\n")).unwrap()).unwrap_err();
            assert_eq!(refused.to_string(), format!("'{name}' is missing"));
        }
        let wrong = CONF.replace("node-2", "2");
        let refused = NodeConf::parse(file::parse(&wrong).unwrap()).unwrap_err();
        assert!(matches!(refused, ConfError::Value("pollux-node")), "{refused}");
        let portless = format!("{CONF}pollux-client 127.0.0.1\n");
        let refused = NodeConf::parse(file::parse(&portless).unwrap()).unwrap_err();
        assert!(matches!(refused, ConfError::Value("pollux-client")), "{refused}");
    }
}
