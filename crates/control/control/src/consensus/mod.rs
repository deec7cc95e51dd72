//! Makes commands durable and ordered over the config servers: the only place that knows openraft.
//!
//! ```text
//!   propose(command) --> log.rs (redb, fsync) --> net.rs (to the others) --> majority --> machine.rs (State)
//! ```

mod addresses;
mod append_reply;
mod handover;
mod identity;
mod log;
mod machine;
mod members;
mod net;
mod older_logs;
mod suspension;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use addresses::Addresses;
use api::Capabilities;
use axum::body::Bytes;
use base::{ClusterId, clock};
use futures_util::StreamExt as _;
use identity::FirstVote;
pub use identity::GroupId;
pub(crate) use identity::{Envelope, Identity};
pub(crate) use members::{ChangeError, SERVERS_COUNT_MAX};
pub(crate) use net::{BODY_BYTES_MAX, ServeError};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::ClientWriteError;
use openraft::impls::leader_id_std;
use openraft::raft::WriteOption;
use openraft::{BasicNode, Config, EntryPayload, ReadPolicy, ServerState, SnapshotPolicy};
use planner::config_recovery::model::is_of_later_group;
use planner::state::{Applied, Command, Proposal, Rejected, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use crate::peers::Peers;
use crate::roster::Roster;

/// Number of a config server, 1..
pub type ServerId = u64;

/// Config servers: number and `host:port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Members {
    /// Those that found the cluster together, this one included. Counts at their first start.
    Founders(BTreeMap<ServerId, String>),
    /// Those that were there when this server joined. It waits until their leader sends it the log.
    Known(BTreeMap<ServerId, String>),
}

impl Members {
    /// Numbers and addresses.
    pub fn addresses(&self) -> &BTreeMap<ServerId, String> {
        let (Members::Founders(members) | Members::Known(members)) = self;
        members
    }
}

/// Result of an entry of the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The entry was Raft's own.
    Nothing,
    Applied(Applied),
    Rejected(Rejected),
}

impl Answer {
    fn into_result(self) -> Result<Applied, ProposeError> {
        match self {
            Answer::Applied(applied) => Ok(applied),
            Answer::Rejected(rejected) => Err(rejected.into()),
            Answer::Nothing => Err(ProposeError::Unknown("the entry was not a command".into())),
        }
    }
}

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Proposal,
        R = Answer,
        NodeId = ServerId,
        Node = BasicNode,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
);

type Raft = openraft::Raft<TypeConfig, machine::Machine>;
type Entry = openraft::alias::EntryOf<TypeConfig>;
type LogId = openraft::alias::LogIdOf<TypeConfig>;
type Vote = openraft::alias::VoteOf<TypeConfig>;
type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
type Snapshot = openraft::alias::SnapshotOf<TypeConfig, Vec<u8>>;
type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;

/// Raft's times, ms. A follower votes for nobody else while it heard of the leader within `ELECTION_MAX_MS`; leases
/// of shards build on that.
///
/// The answer to a heartbeat must come before the next heartbeat, and without answers a leader takes no command: so this is also how far
/// from each other, or how busy, config servers may be. Messages with entries get more time (net.rs).
const HEARTBEAT_MS: u64 = 200;
const ELECTION_MIN_MS: u64 = 400;
const ELECTION_MAX_MS: u64 = 700;
/// Entries after which the state is written as a snapshot and the log is cut.
const SNAPSHOT_ENTRIES: u64 = 2000;
/// A command that no majority confirmed within this is reported as of unknown outcome. A large command gets more time, up to
/// `PROPOSE_TIMEOUT_MAX`.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(3);
const PROPOSE_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// A stop does not wait longer than this for the last write to the disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the config server cannot take part.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open the Raft database {path}: {source}")]
    Database { path: std::path::PathBuf, source: io::Error },
    #[error("cannot start Raft: {0}")]
    Raft(String),
    #[error("cannot set up the HTTP client: {0}")]
    Http(#[from] reqwest::Error),
}

/// Why a command has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProposeError {
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// Another server leads (its address, when known). The command was not taken.
    #[error("this config server does not lead")]
    NotLeader(Option<String>),
    /// It may be carried out, or not.
    #[error("the outcome is not known: {0}")]
    Unknown(String),
}

/// A view of the servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Servers {
    pub(crate) own_id: ServerId,
    pub(crate) leader: Option<ServerId>,
    pub(crate) term: u64,
    pub(crate) members: BTreeMap<ServerId, String>,
}

impl Servers {
    pub(crate) fn leader_address(&self) -> Option<String> {
        self.leader.and_then(|id| self.members.get(&id)).cloned()
    }
}

/// See [`Consensus::watch_servers`].
pub(crate) struct ServersWatch(
    openraft::alias::WatchReceiverOf<TypeConfig, openraft::metrics::RaftServerMetrics<TypeConfig>>,
);

impl ServersWatch {
    /// Returns at the next change; never, once Raft has stopped.
    pub(crate) async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[derive(Clone)]
pub(crate) struct Consensus {
    raft: Raft,
    state: watch::Receiver<Arc<State>>,
    /// See [`log::Store::closing`].
    closing: watch::Receiver<()>,
    identity: Arc<Identity>,
    first_vote: FirstVote,
    roster: Arc<Roster>,
    pub(crate) addresses: Addresses,
    /// As configured; Raft's own list takes its place once it is known.
    members: BTreeMap<ServerId, String>,
    /// Raft refuses a change of the group while another one is under way, so they wait for each other here.
    changes: Arc<tokio::sync::Mutex<()>>,
    suspension: Arc<suspension::Suspension>,
    network: net::Network,
    /// Wakes [`Consensus::forked`].
    fork: Arc<Notify>,
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consensus").field("members", &self.members).finish_non_exhaustive()
    }
}

impl Consensus {
    /// Opens the database and starts to take part. The first time, all servers of `members` found the
    /// cluster together: each starts with the same list, so it does not matter who is first.
    pub(crate) async fn open(
        database: &Path,
        identity: Arc<Identity>,
        members: &Members,
        cluster: ClusterId,
        peers: Peers,
    ) -> Result<Consensus, OpenError> {
        let failed = |source| OpenError::Database { path: database.to_owned(), source };
        let owner = format!("server {} of cluster {cluster}", identity.server());
        let store = log::Store::open(database, &owner).map_err(failed)?;
        let machine = machine::Machine::open(store.clone()).map_err(failed)?;
        if let Some(group) = founded_as(&store, &machine, members).map_err(failed)? {
            identity.belong(group).map_err(failed)?;
        }
        Consensus::start((store, machine), identity, members, cluster, peers).await
    }

    async fn start(
        (store, machine): (log::Store, machine::Machine),
        identity: Arc<Identity>,
        members: &Members,
        cluster: ClusterId,
        peers: Peers,
    ) -> Result<Consensus, OpenError> {
        let (state, closing) = (machine.watch(), store.closing());
        let own_id = identity.server();
        let roster = Arc::new(Roster::new(peers.clone()));
        let addresses = Addresses::default();
        let network = net::Network::new(Arc::clone(&identity), peers, addresses.clone());
        let config = raft_config(cluster);
        let election_max_ms = config.election_timeout_max;
        let broken = |error: &dyn std::fmt::Display| OpenError::Raft(error.to_string());
        let config = config.validate().map_err(|error| broken(&error))?;
        let raft = Raft::new(own_id, Arc::new(config), network.clone(), store, machine)
            .await
            .map_err(|error| broken(&error))?;
        let founds = matches!(members, Members::Founders(_));
        let is_founded = raft.is_initialized().await.map_err(|error| broken(&error))?;
        let (Members::Founders(members) | Members::Known(members)) = members;
        if founds && !is_founded {
            let node = |(id, address): (&ServerId, &String)| (*id, BasicNode::new(address));
            let founders: BTreeMap<ServerId, BasicNode> = members.iter().map(node).collect();
            if let Err(error) = raft.initialize(founders).await {
                // Another founder may have been quicker and brought us in.
                if !raft.is_initialized().await.map_err(|error| broken(&error))? {
                    return Err(broken(&error));
                }
            }
        }
        let own_only = move |voters: BTreeSet<ServerId>| voters == BTreeSet::from([own_id]);
        let is_alone = raft
            .with_raft_state(move |state| {
                own_only(state.membership_state.effective().voter_ids().collect())
            })
            .await
            .map_err(|error| broken(&error))?;
        let first_vote = match is_founded && !is_alone {
            true => FirstVote::after(Duration::from_millis(election_max_ms)),
            false => FirstVote::at_once(),
        };
        let consensus = Consensus {
            raft,
            state,
            closing,
            identity,
            first_vote,
            roster,
            addresses,
            members: members.clone(),
            changes: Arc::default(),
            suspension: Arc::default(),
            network,
            fork: Arc::default(),
        };
        if is_founded && !is_alone {
            tokio::spawn(consensus.clone().allow_elections());
            return Ok(consensus);
        }
        if is_founded {
            // The only voter need not wait for Raft's next tick.
            consensus.raft.trigger().elect(false).await.map_err(|error| broken(&error))?;
        }
        consensus.raft.runtime_config().elect(true);
        Ok(consensus)
    }

    /// `None`: not known yet, as this server has joined and nobody has named it.
    pub(crate) fn group(&self) -> Option<GroupId> {
        self.identity.group()
    }

    /// The newest state that this server knows. Only a leader that confirmed its leadership knows the newest there is.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.state.borrow())
    }

    /// Index of the newest entry in this server's log.
    pub(crate) fn last_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// Wakes at each change of the state.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.state.clone()
    }

    pub(crate) fn servers(&self) -> Servers {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.nodes();
        let mut members: BTreeMap<ServerId, String> =
            nodes.map(|(id, node)| (*id, self.addresses.of(*id, &node.addr))).collect();
        if members.is_empty() {
            members.clone_from(&self.members);
        }
        // A leader that was removed from the group goes on to name itself (`RaftCore::current_leader`): nobody tells it of the next one.
        let leads = metrics.state == ServerState::Leader;
        Servers {
            own_id: metrics.id,
            leader: metrics.current_leader.filter(|leader| leads || *leader != metrics.id),
            term: metrics.current_term,
            members,
        }
    }

    /// Tells when what [`Consensus::servers`] says may have changed.
    pub(crate) fn watch_servers(&self) -> ServersWatch {
        ServersWatch(self.raft.server_metrics())
    }

    /// Becomes true for a leader once its state holds everything that was ever committed.
    ///
    /// A leader's log lacks nothing that was committed, so all of it is applied first, and only then is it made sure that
    /// nobody else led in the meantime.
    pub(crate) async fn leads_with_newest_state(&self) -> bool {
        let last = self.raft.metrics().borrow_watched().last_log_index;
        let applied = self.raft.wait(None).applied_index_at_least(last, "the whole log").await;
        applied.is_ok() && self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok()
    }

    /// Whether it is certain that no other server leads at this moment: a majority heard of this leader within the
    /// time in which it votes for nobody else. After the machine was suspended the majority is asked again: Raft counts
    /// that time by a clock that stood still.
    pub(crate) async fn certainly_leads(&self) -> bool {
        let suspended = clock::suspended();
        if !self.suspension.is_new(suspended) {
            return self.raft.ensure_linearizable(ReadPolicy::LeaseRead).await.is_ok();
        }
        let leads = self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok();
        if leads {
            self.suspension.confirm(suspended);
        }
        leads
    }

    /// Whether a later group has replaced this group, according to the answers of the other servers.
    /// Raft does not detect the replacement, because the old group may still have a majority.
    pub(crate) async fn is_superseded(&self) -> bool {
        self.roster.first_look(self).await;
        is_of_later_group(self.roster.foreign_revision(), self.state().revision)
    }

    /// Commits a command. The result is that of applying it.
    pub(crate) async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        self.propose_all(vec![command]).await.pop().expect("each command has a result")
    }

    /// Commits commands in their order, with one write to the log. Each command has its own result.
    pub(crate) async fn propose_all(
        &self,
        commands: Vec<Command>,
    ) -> Vec<Result<Applied, ProposeError>> {
        if self.is_superseded().await {
            return commands.iter().map(|_| Err(ProposeError::NotLeader(None))).collect();
        }
        let (mut checks, mut proposals) = (Vec::new(), Vec::new());
        for command in commands {
            let check = self.check_capabilities(&command).await;
            proposals.extend(check.is_ok().then(|| Proposal { at: clock::unix_ms(), command }));
            checks.push(check);
        }
        let mut written = Vec::new();
        let failure = self.write(proposals, &mut written).await.err().unwrap_or_default();
        let mut written = written.into_iter();
        let result = |check: Result<(), Rejected>| {
            check?;
            written.next().unwrap_or_else(|| Err(ProposeError::Unknown(failure.clone())))
        };
        checks.into_iter().map(result).collect()
    }

    /// Adds the result of each proposal to `results`. An error says why the remaining results are unknown.
    async fn write(
        &self,
        proposals: Vec<Proposal>,
        results: &mut Vec<Result<Applied, ProposeError>>,
    ) -> Result<(), String> {
        if proposals.is_empty() {
            return Ok(());
        }
        let bytes = postcard::to_vec(&proposals).map_or(0, |bytes| bytes.len());
        let patience = (PROPOSE_TIMEOUT + net::transfer_time_max(bytes)).min(PROPOSE_TIMEOUT_MAX);
        let write = async {
            // The answers come in the order of the proposals (`Raft::client_write_many`).
            let answers = self.raft.client_write_many(proposals, WriteOption::default()).await;
            let mut answers = answers.map_err(|error| error.to_string())?;
            while let Some(answer) = answers.next().await {
                results.push(match answer.map_err(|error| error.to_string())? {
                    Ok(written) => written.response.into_result(),
                    Err(ClientWriteError::ForwardToLeader(to)) => {
                        Err(ProposeError::NotLeader(to.leader_node.map(|node| node.addr)))
                    }
                    Err(error) => Err(ProposeError::Unknown(error.to_string())),
                });
            }
            Ok(())
        };
        let written = tokio::time::timeout(patience, write).await;
        written.unwrap_or_else(|_| Err(format!("no majority in {} s", patience.as_secs())))
    }

    /// The capabilities of each config server; `None`: the server has not answered yet.
    /// During an upgrade each server counts as its previous version, because the server may go back.
    pub(crate) fn capabilities(&self) -> BTreeMap<ServerId, Option<Capabilities>> {
        let Servers { own_id, members, .. } = self.servers();
        let of = |id| if id == own_id { Some(Capabilities::ALL) } else { self.roster.known(id) };
        let held_back = self.state().upgrades.held_back();
        members.into_keys().map(|id| (id, of(id).map(|all| all - held_back))).collect()
    }

    /// Refuses a command that a config server of an older version could not read: that server would stop following the log.
    /// A server that has not answered yet does not matter as long as a majority has answered.
    async fn check_capabilities(&self, command: &Command) -> Result<(), Rejected> {
        let needed = command.capabilities();
        if needed.is_empty() {
            return Ok(());
        }
        if needed - self.state().upgrades.held_back() != needed {
            let text = "this feature is new, and stays off until `pollux upgrade finish`";
            return Err(Rejected::Conflict(text.to_owned()));
        }
        let has_majority = || {
            let (voters, known) = (self.voters(), self.capabilities());
            let has_answered = |id: &&ServerId| known.get(*id).is_some_and(Option::is_some);
            voters.iter().filter(has_answered).count() > voters.len() / 2
        };
        self.roster.first_look(self).await;
        // The newest look may have come before the others had started or joined.
        if !has_majority() {
            self.roster.look(self).await;
        }
        if let Some(id) = self.server_without(needed) {
            let text = format!(
                "config server {id} runs an older version, which does not know this; upgrade it first"
            );
            return Err(Rejected::Conflict(text));
        }
        match has_majority() {
            true => Ok(()),
            false => Err(Rejected::Conflict("most of the config servers do not answer".into())),
        }
    }

    /// A config server that has answered, and lacks one of the capabilities.
    fn server_without(&self, needed: Capabilities) -> Option<ServerId> {
        let mut servers = self.capabilities().into_iter();
        servers.find(|(_, known)| known.is_some_and(|known| !known.has(needed))).map(|(id, _)| id)
    }

    /// Whether every config server has answered, and understands the command.
    pub(crate) fn is_known_to_all(&self, command: &Command) -> bool {
        let needed = command.capabilities();
        self.capabilities().values().all(|known| known.is_some_and(|known| known.has(needed)))
    }

    /// Whether the config servers understand the command.
    pub(crate) async fn is_understood(&self, command: &Command) -> bool {
        self.check_capabilities(command).await.is_ok()
    }

    /// Whether a config server has answered that it could not read the command.
    pub(crate) fn is_foreign_to_some(&self, command: &Command) -> bool {
        self.server_without(command.capabilities()).is_some()
    }

    pub(crate) fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Answers a message of another config server; `None` for an unknown kind.
    pub(crate) async fn serve(
        &self,
        path: &str,
        envelope: &Envelope,
        body: &Bytes,
    ) -> Option<Result<Vec<u8>, ServeError>> {
        if let Err(misdirected) = self.identity.check(envelope) {
            return Some(Err(misdirected.into()));
        }
        if matches!(path, "vote" | "pre-vote") && !self.first_vote.is_due() {
            return Some(Err(ServeError::VotesLater));
        }
        if let Err(error) = self.identity.learn(envelope) {
            return Some(Err(ServeError::Raft(format!("the group is not written down: {error}"))));
        }
        if path == "append"
            && let Ok(request) = postcard::from_bytes(body)
            && self.shows_fork(&request).await
        {
            return Some(Err(ServeError::Raft(
                "this config server has another history".to_owned(),
            )));
        }
        net::serve(&self.raft, path, body).await
    }

    /// Sends a member a message that is not part of Raft. `None`: the member's version does not know the message.
    pub(crate) async fn ask<A: DeserializeOwned>(
        &self,
        id: ServerId,
        message: &str,
        body: &impl Serialize,
    ) -> reqwest::Result<Option<A>> {
        let address = self.servers().members.remove(&id).unwrap_or_default();
        self.network.ask((id, &address), message, body).await
    }

    /// Returns when this server can take part no more, with the reason: its disk failed, in most cases. What is on
    /// disk is good; a process that starts anew goes on from there.
    pub(crate) async fn failed(&self) -> String {
        // `RaftCore::main` stores the reason, and then drops the senders of all metrics. These metrics change least often.
        let mut servers = self.raft.server_metrics();
        while servers.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "raft has stopped".to_owned(),
        }
    }

    /// Stops taking part, and returns when the database can be opened again: Raft's tasks let go of it one by one.
    pub(crate) async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft did not stop cleanly");
        }
        let mut closing = self.closing.clone();
        let closed = async { while closing.changed().await.is_ok() {} };
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!("the database is still in use");
        }
    }
}

fn raft_config(cluster: ClusterId) -> Config {
    // Tests that ask for longer leases share a busy machine, where a heartbeat may be late too.
    let stretch = if machine::extra_lease_ms().is_some() { 2 } else { 1 };
    Config {
        cluster_name: cluster.to_string(),
        heartbeat_interval: HEARTBEAT_MS * stretch,
        election_timeout_min: ELECTION_MIN_MS * stretch,
        election_timeout_max: ELECTION_MAX_MS * stretch,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        max_in_snapshot_log_to_keep: SNAPSHOT_ENTRIES / 4,
        enable_pre_vote: Some(true),
        // Begins when the first vote is due.
        enable_elect: false,
        // For disks that go back in time: see older_logs.rs.
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

/// The group of a server that has not written it down: a new one, or one whose last start was by a version without groups.
fn founded_as(
    store: &log::Store,
    machine: &machine::Machine,
    members: &Members,
) -> io::Result<Option<GroupId>> {
    let snapshot = Arc::clone(&machine.watch().borrow());
    if *snapshot != machine::first_state() {
        return Ok(Some(GroupId::of(&snapshot)));
    }
    let entries = store.entries(..)?;
    let restored = entries.iter().find_map(|entry| match &entry.payload {
        EntryPayload::Normal(Proposal { command: Command::Restore { state, .. }, .. }) => {
            Some(GroupId::of(state))
        }
        _ => None,
    });
    let is_founder = matches!(members, Members::Founders(_));
    Ok(restored.or_else(|| (is_founder || !entries.is_empty()).then_some(GroupId::FIRST)))
}

#[cfg(test)]
mod tests;
