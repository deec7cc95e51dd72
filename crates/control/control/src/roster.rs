//! Which of the other config servers are alive, as this one sees it, and what they understand.
//!
//! Every server calls all others once a second, also while there is no leader: then people need to know most.
//!
//! A silent server may have moved. Its new address is in its own calls, or one of the seeds resolves to that address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use api::{Capabilities, ClusterStatus, MemberStatus};
use base::{Awake, clock};
use futures_util::future::join_all;
use planner::config_recovery::model::is_of_later_group;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::consensus::{Addresses, Consensus, GroupId, ServerId};
use crate::peers::Peers;

const CALL_EVERY: Duration = Duration::from_secs(1);
const ANSWER: Duration = Duration::from_secs(1);
const SEARCH_EVERY: Duration = Duration::from_millis(500);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The number and the address of the calling server: `2=10.0.0.2:7379`.
pub(crate) const CALLER_HEADER: &str = "x-pollux-caller";

/// Tells a config server of 0.2.0 that this server reads all commands of 0.2.0.
pub(crate) const LEVEL_OF_0_2: u32 = 2;

/// Answer of `GET /v1/raft/member`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) server: ServerId,
    pub(crate) group: Option<GroupId>,
    /// Always [`LEVEL_OF_0_2`] since version 0.2.0. That version reads this field instead of `capabilities`.
    pub(crate) level: u32,
    #[serde(default)]
    pub(crate) capabilities: Capabilities,
    /// Index of the newest entry in its log. Older versions do not say it.
    #[serde(default)]
    pub(crate) last_index: Option<u64>,
    /// Index of the newest entry that the server has applied, if the server has a vote. Older versions do not send it.
    #[serde(default)]
    pub(crate) applied: Option<u64>,
    /// Where the server answers DNS queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dns: Option<SocketAddr>,
    /// The revision of its state. Older versions do not say it.
    #[serde(default)]
    pub(crate) revision: Option<u64>,
}

impl Member {
    fn all_capabilities(&self) -> Capabilities {
        self.capabilities.with_release_0_2(self.level >= LEVEL_OF_0_2)
    }
}

/// How far the servers' logs are behind the longest one.
#[derive(Debug, Default)]
struct Lags {
    /// End of the longest log at the previous look. Newer entries may just be on their way.
    longest: u64,
    /// By server: the end of its log when it last answered, and how many entries it lacks.
    servers: BTreeMap<ServerId, (u64, u64)>,
}

impl Lags {
    /// Takes the ends of the logs that one look has found.
    fn note(&mut self, ends: impl Iterator<Item = (ServerId, u64)>) {
        self.servers.extend(ends.map(|(id, end)| (id, (end, 0))));
        let longest = self.servers.values().map(|(end, _)| *end).max().unwrap_or(0);
        let needed = std::mem::replace(&mut self.longest, longest).min(longest);
        self.servers.values_mut().for_each(|(end, lag)| *lag = needed.saturating_sub(*end));
    }

    fn of(&self, id: ServerId) -> Option<u64> {
        self.servers.get(&id).map(|(_, lag)| *lag)
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Roster {
    peers: Peers,
    /// The time of each server's last answer, and its capabilities. `None`: no answer yet; the time is that of the first call.
    seen: Mutex<BTreeMap<ServerId, (Awake, Option<Capabilities>)>>,
    lags: Mutex<Lags>,
    /// The DNS socket in each server's last answer.
    dns: Mutex<BTreeMap<ServerId, Option<SocketAddr>>>,
    first_look: OnceCell<()>,
    /// See [`Roster::foreign_revision`].
    foreign_revision: AtomicU64,
    /// The value of [`CALLER_HEADER`] in the calls of this server.
    caller: OnceLock<String>,
    /// The addresses that other servers have named in their calls.
    announced: Addresses,
    /// The servers that have answered the last call.
    answering: Mutex<BTreeSet<ServerId>>,
    /// The servers that have answered the last call from another group.
    foreign: Mutex<BTreeSet<ServerId>>,
}

impl Roster {
    pub(crate) fn new(peers: Peers) -> Roster {
        Roster {
            peers,
            seen: Mutex::default(),
            lags: Mutex::default(),
            dns: Mutex::default(),
            first_look: OnceCell::new(),
            foreign_revision: AtomicU64::new(0),
            caller: OnceLock::new(),
            announced: Addresses::default(),
            answering: Mutex::default(),
            foreign: Mutex::default(),
        }
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<ServerId, (Awake, Option<Capabilities>)>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lags(&self) -> MutexGuard<'_, Lags> {
        self.lags.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until it is aborted.
    pub(crate) async fn call(self: Arc<Roster>, consensus: Consensus) {
        self.first_look(&consensus).await;
        loop {
            tokio::time::sleep(CALL_EVERY).await;
            self.look(&consensus).await;
        }
    }

    /// Searches for servers that have moved, until the future is dropped. `own`: the address of this server.
    pub(crate) async fn follow_moves(
        self: Arc<Roster>,
        consensus: Consensus,
        own: SocketAddr,
        seeds: Vec<String>,
    ) {
        let own_id = consensus.servers().own_id;
        self.caller.get_or_init(|| format!("{own_id}={own}"));
        loop {
            note_move(&consensus, own_id, own);
            self.search(&consensus, &seeds).await;
            tokio::time::sleep(SEARCH_EVERY).await;
        }
    }

    /// Takes the [`CALLER_HEADER`] of another server.
    pub(crate) fn note_caller(&self, header: &str) {
        if let Some((id, address)) = header.split_once('=')
            && let (Ok(id), Ok(address)) = (id.parse(), address.parse())
            && self.seen().contains_key(&id)
        {
            self.announced.set(id, address);
        }
    }

    /// Asks at every address where a silent server may be now.
    async fn search(&self, consensus: &Consensus, seeds: &[String]) {
        let servers = consensus.servers();
        let answering = self.answering.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut silent = servers.members;
        silent.retain(|id, _| *id != servers.own_id && !answering.contains(id));
        if silent.is_empty() {
            return;
        }
        let mut candidates = BTreeSet::from_iter(seeds.iter().cloned());
        for (id, current) in &silent {
            let others = consensus.recorded_address(*id).into_iter();
            candidates
                .extend(others.chain([self.announced.of(*id, current)]).filter(|it| it != current));
        }
        let silent = &silent;
        let ask = |candidate: String| async move {
            for address in timeout(LOOKUP_TIMEOUT, lookup_host(candidate)).await.ok()?.ok()? {
                if let Some(answer) = self.request(&address.to_string()).await
                    && let Ok(member) = answer.json::<Member>().await
                    && (member.group == consensus.group() || is_across_takeover(consensus, &member))
                    && silent.contains_key(&member.server)
                {
                    note_move(consensus, member.server, address);
                }
            }
            Some(())
        };
        join_all(candidates.into_iter().map(ask)).await;
    }

    async fn request(&self, address: &str) -> Option<reqwest::Response> {
        let request = self.peers.request(api::routes::SERVER_MEMBER, address);
        let caller = self.caller.get().map_or("", String::as_str);
        request.header(CALLER_HEADER, caller).timeout(ANSWER).send().await.ok()
    }

    /// Calls all others once.
    pub(crate) async fn look(&self, consensus: &Consensus) {
        let servers = consensus.servers();
        let others = servers.members.into_iter().filter(|(id, _)| *id != servers.own_id);
        let ask = |(id, address): (ServerId, String)| async move { self.ask(id, &address).await };
        let answers = join_all(others.map(ask)).await.into_iter().flatten();
        // After a takeover a server of the old group has the same number. It counts as silent until it has rejoined.
        let (answers, foreign): (Vec<Member>, Vec<Member>) = answers
            .partition(|member| member.group.zip(consensus.group()).is_none_or(|(a, b)| a == b));
        self.note_foreign(&foreign, consensus.state().revision);
        *self.foreign.lock().unwrap_or_else(PoisonError::into_inner) =
            foreign.iter().map(|member| member.server).collect();
        *self.answering.lock().unwrap_or_else(PoisonError::into_inner) =
            answers.iter().map(|member| member.server).collect();
        let (now, members) = (clock::awake(), consensus.servers().members);
        self.note(
            now,
            answers.iter().map(|member| (member.server, member.all_capabilities())),
            &members,
        );
        let ends = answers.iter().filter_map(|member| Some((member.server, member.last_index?)));
        let mut lags = self.lags();
        lags.servers.retain(|id, _| members.contains_key(id));
        lags.note(ends.chain([(servers.own_id, consensus.last_index())]));
        let mut dns = self.dns.lock().unwrap_or_else(PoisonError::into_inner);
        dns.extend(answers.iter().map(|member| (member.server, member.dns)));
        dns.retain(|id, _| members.contains_key(id));
    }

    /// The highest index that a voter of this group has applied, of the voters that answer now.
    pub(crate) async fn most_applied(&self, consensus: &Consensus) -> u64 {
        let servers = consensus.servers();
        let others = servers.members.into_iter().filter(|(id, _)| *id != servers.own_id);
        let ask = |(id, address): (ServerId, String)| async move { self.ask(id, &address).await };
        let answers = join_all(others.map(ask)).await.into_iter().flatten();
        let members = answers.filter(|member| member.group == consensus.group());
        members.filter_map(|member| member.applied).max().unwrap_or(0)
    }

    /// The members that answer from another group.
    pub(crate) fn foreign(&self) -> BTreeSet<ServerId> {
        self.foreign.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Updates [`Roster::foreign_revision`], and warns when a later group appears. `own`: the revision of this server's state.
    fn note_foreign(&self, answers: &[Member], own: u64) {
        let newest = answers.iter().filter_map(|it| Some((it.revision?, it.server))).max();
        let (revision, server) = newest.unwrap_or_default();
        let before = self.foreign_revision.swap(revision, Ordering::Relaxed);
        if is_of_later_group(revision, own) && !is_of_later_group(before, own) {
            tracing::warn!(
                "config server {server} is in a later group: this server does not lead while that server answers"
            );
        }
    }

    /// Where the other servers answer DNS queries.
    pub(crate) fn dns(&self) -> Vec<SocketAddr> {
        let dns = self.dns.lock().unwrap_or_else(PoisonError::into_inner);
        dns.values().flatten().copied().collect()
    }

    /// Waits until all other servers were called since the start.
    ///
    /// The stored members are known by then: openraft publishes its metrics before it answers `Consensus::open` (`RaftCore::do_main`).
    pub(crate) async fn first_look(&self, consensus: &Consensus) {
        self.first_look.get_or_init(|| self.look(consensus)).await;
    }

    /// The highest revision of another group in the latest answers. 0: no server of another group has answered.
    pub(crate) fn foreign_revision(&self) -> u64 {
        self.foreign_revision.load(Ordering::Relaxed)
    }

    /// Takes in answers, and forgets servers that are gone.
    fn note(
        &self,
        now: Awake,
        answers: impl Iterator<Item = (ServerId, Capabilities)>,
        members: &BTreeMap<ServerId, String>,
    ) {
        let mut seen = self.seen();
        seen.extend(answers.map(|(id, capabilities)| (id, (now, Some(capabilities)))));
        seen.retain(|id, _| members.contains_key(id));
        for id in members.keys() {
            seen.entry(*id).or_insert((now, None));
        }
    }

    /// Whether the server `id` answers at `address` at this moment.
    pub(crate) async fn is_alive(&self, id: ServerId, address: &str) -> bool {
        self.ask(id, address).await.is_some()
    }

    /// What the server `id` says of itself, if it is the one that answers. The first release refuses the question.
    async fn ask(&self, id: ServerId, address: &str) -> Option<Member> {
        let answer = self.request(address).await?;
        if !answer.status().is_success() {
            return Some(Member {
                server: id,
                group: None,
                level: 0,
                capabilities: Capabilities::NONE,
                last_index: None,
                applied: None,
                dns: None,
                revision: None,
            });
        }
        let member: Member = answer.json().await.ok()?;
        (member.server == id).then_some(member)
    }

    /// The capabilities of a server that has answered.
    pub(crate) fn known(&self, id: ServerId) -> Option<Capabilities> {
        self.seen().get(&id).and_then(|(_, capabilities)| *capabilities)
    }

    /// The group, with how long each server has been silent.
    pub(crate) fn status(&self, consensus: &Consensus, cluster: base::ClusterId) -> ClusterStatus {
        let (mut servers, mut voters) = (consensus.servers(), consensus.voters());
        // Around a takeover, a server without a log and a server of the old group must not show a whole group.
        if consensus.recorded_address(servers.own_id).is_none() && voters.len() > 1 {
            voters.remove(&servers.own_id);
        }
        if is_of_later_group(self.foreign_revision(), consensus.state().revision) {
            servers.leader = None;
        }
        let now = clock::awake();
        let seen = self.seen();
        let silent_ms = |id: ServerId| match id == servers.own_id {
            true => 0,
            false => now.ms_since(seen.get(&id).map_or(now, |(at, _)| *at)),
        };
        let member = |(id, address): (&ServerId, &String)| MemberStatus {
            id: *id,
            address: address.clone(),
            leader: servers.leader == Some(*id),
            voter: voters.contains(id),
            silent_ms: Some(silent_ms(*id)),
            lag_entries: self.lags().of(*id),
        };
        let mut status = ClusterStatus {
            cluster,
            server: servers.own_id,
            leader: servers.leader,
            term: servers.term,
            members: servers.members.iter().map(member).collect(),
        };
        // A change of voters needs two majorities. So a new vote counts where it is missed, and not yet where it would help.
        if api::majority::losses_left(&status).is_some() {
            let established = consensus.established_voters();
            status.members.iter_mut().for_each(|it| it.voter &= established.contains(&it.id));
        }
        status
    }
}

/// Whether one of the two servers may have to join the group of the other server. A takeover keeps the numbers of the servers.
fn is_across_takeover(consensus: &Consensus, other: &Member) -> bool {
    let own = consensus.state();
    other.revision.is_some_and(|theirs| {
        is_of_later_group(theirs, own.revision)
            || own.takeover.is_some() && is_of_later_group(own.revision, theirs)
    })
}

/// Uses `address` for the server from now on, if the server was known at another IP address.
fn note_move(consensus: &Consensus, id: ServerId, address: SocketAddr) {
    let known = consensus.recorded_address(id).map(|it| consensus.addresses.of(id, &it));
    let known = known.and_then(|known| known.parse::<SocketAddr>().ok());
    if known.is_some_and(|known| known.ip() != address.ip()) && !address.ip().is_unspecified() {
        tracing::info!(id, %address, "a config server has moved");
        consensus.addresses.set(id, address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_of_0_2_0_has_none_of_the_new_capabilities() {
        let member: Member =
            serde_json::from_str(r#"{"server":2,"group":null,"level":2}"#).expect("a member");
        assert_eq!(member.all_capabilities(), Capabilities::from(api::Capability::Release02));
        assert_eq!(Member { level: 0, ..member }.all_capabilities(), Capabilities::NONE);
    }

    #[test]
    fn a_server_lags_by_what_another_one_had_a_look_ago() {
        let mut lags = Lags::default();
        let mut look = |ends: &[(ServerId, u64)]| {
            lags.note(ends.iter().copied());
            [1, 2, 3].map(|id| lags.of(id))
        };
        assert_eq!(look(&[(1, 20), (2, 8)]), [Some(0), Some(0), None], "they may be on their way");
        assert_eq!(look(&[(1, 25), (2, 8), (3, 24)]), [Some(0), Some(12), Some(0)]);
        assert_eq!(look(&[(1, 25), (3, 25)]), [Some(0), Some(17), Some(0)], "2 is silent");
        assert_eq!(look(&[(1, 22), (2, 22), (3, 22)]), [Some(0); 3], "a new leader cut the logs");
    }
}
