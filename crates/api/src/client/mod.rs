//! The client of the REST contract: finds the config server that leads and speaks to it.
//!
//! Any server of the list may be asked; one that does not lead names the one that does. A request is
//! repeated only when it is known not to have been carried out, or when carrying it out twice does no harm.
//! Where it stays unknown whether a change was made, the error says so.
//!
//! ```text
//!   round: ask one server after another --> answer, or a refusal for good --> return
//!     ^                 |
//!     +--- pause <--- nobody leads: an election, or the leader does not answer; until the time to wait is over
//! ```

mod access;
mod alarms;
mod answer;
pub mod audit;
mod backups;
mod charts;
mod metrics;
mod people;
mod search;
mod shards;
mod specs;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::ClusterId;
use base::endpoint::VIP;
use base::percent::encode_segment;
pub use charts::ChartRequest;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use trust::{ClientConfig, Credentials, Issued};

use crate::{
    AddServer, ApiError, BY_HEADER, BigKeys, CLUSTER_HEADER, CertificateRequest, ChangeHost,
    ChangeInstance, ClusterStatus, CreateInstance, CreateInvite, CutoverOutcome, CutoverRequest,
    DrillPlan, DrillRequest, ErrorCode, Event, FailoverOutcome, FailoverRequest, Health,
    HostOrders, HostReport, HostStatus, HotKeys, ImportRequest, InstanceSettings, InstanceStatus,
    InstanceSummary, InviteStatus, Invited, JoinAnswer, JoinRequest, MACHINE_HEADER, SECRET_HEADER,
    ScalePlan, ScaleRequest, ServerAdded, Settings, Status, TopKeysAnswer, TrustStatus,
    VerifyOrdered,
};

/// A server that does not accept a connection within this is taken for dead.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same with TLS: a connection is accepted by the system, but a handshake by the server, which may be busy. It gives a
/// handshake as long.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for an answer, unless the call says otherwise.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A change of the group of config servers waits for a majority of it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// The same while there is another server to ask. A server that was stopped (SIGSTOP) accepts connections and never
/// answers; the leases of masters (3 s) must not run out over the wait for it.
const TURN_AWAY_TIMEOUT: Duration = Duration::from_millis(800);
/// The same for changes: a majority has to store them, which may take 3 s, and some are answered when the nodes go by them.
const CHANGE_TURN_AWAY_TIMEOUT: Duration = Duration::from_secs(4);
/// A command waits this long for a leader. An election takes about a second.
pub const LEADER_WAIT: Duration = Duration::from_secs(10);
/// Pause before all servers are asked again.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The config server refused.
    #[error(transparent)]
    Refused(#[from] ApiError),
    /// No config server could be asked; `tried` of them were.
    #[error("no config server answers (tried {tried}): {last}")]
    Unreachable { tried: String, last: String },
    /// Config servers answer, and none of them leads. Nothing was changed.
    #[error("the config servers have no leader at present, or it does not answer (tried {tried})")]
    Leaderless { tried: String },
    /// Who answers is not who was meant; nothing was said to it.
    #[error("{address} is not the cluster that was meant: {why}")]
    Stranger { address: String, why: String },
    /// The request was sent and its outcome is not known: it may or may not have been carried out.
    #[error(
        "config server {address} has not confirmed the change, which may have been made: {last}"
    )]
    Unknown { address: String, last: String },
}

/// How to ask.
struct Manner {
    /// Longest wait for an answer.
    patience: Duration,
    /// The same for what is repeatable, while there is another server to ask; more when all were asked in vain.
    turn_away: Duration,
    repeat: Repeat,
    /// How long it is asked again while nobody leads. `None`: as long as the client waits for everything.
    wait: Option<Duration>,
}

/// Whether a request is sent again after its answer was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Repeat {
    /// It only reads, or its sender says it again and again anyway.
    Always,
    /// A change that does no harm when it is made twice. A refusal of the second request may be the effect of the first.
    Change,
    Never,
}

const PLAIN: Manner = Manner {
    patience: ANSWER_TIMEOUT,
    turn_away: TURN_AWAY_TIMEOUT,
    repeat: Repeat::Always,
    wait: None,
};
const CHANGE: Manner =
    Manner { turn_away: CHANGE_TURN_AWAY_TIMEOUT, repeat: Repeat::Change, ..PLAIN };
/// What the config servers have to ask nodes for takes a while if one of them does not answer.
const ASKING_NODES: Manner = Manner { turn_away: CHANGE_TURN_AWAY_TIMEOUT, ..PLAIN };
const ONCE: Manner = Manner { repeat: Repeat::Never, ..PLAIN };

impl ClientError {
    /// The code of a refusal.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused(error) => Some(error.code),
            ClientError::Unreachable { .. }
            | ClientError::Leaderless { .. }
            | ClientError::Stranger { .. }
            | ClientError::Unknown { .. } => None,
        }
    }
}

/// Knows the config servers of one cluster.
#[derive(Debug)]
pub struct Client {
    http: reqwest::Client,
    scheme: &'static str,
    /// In the order in which they are asked: who answered last comes first, who failed last comes last.
    addresses: Mutex<VecDeque<String>>,
    /// The first of them has answered, and has not failed since.
    is_first_heard: AtomicBool,
    /// Looks for a server that answers before the first request.
    searches: bool,
    /// Cluster and secret; a stranger has none.
    credentials: Option<(ClusterId, String)>,
    /// Identity of the machine that calls, if it is one of the cluster or joins.
    machine: Option<String>,
    /// The person who calls, for the audit log.
    by: Option<String>,
    /// How long a request is repeated while nobody leads.
    wait: Duration,
    on_wait: Option<OnWait>,
}

/// Hears why a request waits, and how long it may: once for each, when all servers were asked in vain.
pub type OnWait = fn(&ClientError, Duration);

impl Client {
    /// For servers without TLS; `addresses` are `host:port`.
    pub fn new(addresses: Vec<String>, cluster: ClusterId, secret: &str) -> Client {
        Client::with(addresses, cluster, secret, None)
    }

    /// By TLS, with what the credentials have to show; they may change while the client lives.
    pub fn with(
        addresses: Vec<String>,
        cluster: ClusterId,
        secret: &str,
        credentials: Option<&Arc<Credentials>>,
    ) -> Client {
        let rules = trust::rules_for_http(credentials);
        Client::make(addresses, rules, credentials.is_some(), Some((cluster, secret.to_owned())))
    }

    /// Belongs to no cluster yet: it may look, and [`Client::join`]. It speaks with servers of that authority only, which a token
    /// names ([`trust::rules_for_joining`]); `None`: with servers without TLS.
    pub fn stranger(addresses: Vec<String>, authority: Option<&str>) -> Client {
        let rules = match authority {
            Some(pin) => trust::rules_for_joining(pin),
            None => trust::rules_for_http(None),
        };
        Client::make(addresses, rules, authority.is_some(), None)
    }

    fn make(
        addresses: Vec<String>,
        rules: ClientConfig,
        is_secure: bool,
        credentials: Option<(ClusterId, String)>,
    ) -> Client {
        let (scheme, connect_timeout) = match is_secure {
            true => ("https", HANDSHAKE_TIMEOUT),
            false => ("http", CONNECT_TIMEOUT),
        };
        let http = reqwest::Client::builder()
            .connect_timeout(connect_timeout)
            .no_proxy()
            .tcp_nodelay(true)
            .tls_backend_preconfigured(rules)
            .build()
            .expect("a client whose rules of TLS are made has nothing to fail at");
        let addresses = Mutex::new(addresses.into());
        Client {
            http,
            scheme,
            addresses,
            is_first_heard: AtomicBool::new(false),
            searches: false,
            credentials,
            machine: None,
            by: None,
            wait: Duration::ZERO,
            on_wait: None,
        }
    }

    /// Waits this long for a leader with each request. Without it a request fails when no server of the list leads.
    #[must_use]
    pub fn patient(self, wait: Duration) -> Client {
        Client { wait, ..self }
    }

    /// Looks for a server that answers before it asks for anything: a person does not want to wait for one that is switched off.
    #[must_use]
    pub fn searching(self) -> Client {
        Client { searches: true, ..self }
    }

    /// Tells somebody when a request has to wait.
    #[must_use]
    pub fn telling(self, on_wait: OnWait) -> Client {
        Client { on_wait: Some(on_wait), ..self }
    }

    /// Names the machine that calls in every request.
    #[must_use]
    pub fn of_machine(self, id: String) -> Client {
        Client { machine: Some(id), ..self }
    }

    /// Names the person who calls in every request: `user@host`.
    #[must_use]
    pub fn called_by(self, who: &str) -> Client {
        // A header takes only ASCII. Other letters are encoded, so that two names stay two.
        let letter = |c: char| match c.is_ascii_graphic() {
            true => c.to_string(),
            false => encode_segment(&c.to_string()),
        };
        Client { by: Some(who.chars().map(letter).collect()), ..self }
    }

    /// Takes over the list of config servers that one of them has told. Those that are known keep their place in the order.
    pub fn learn(&self, told: &[String]) {
        if told.is_empty() {
            return;
        }
        let mut addresses = self.addresses();
        addresses.retain(|known| told.contains(known));
        let new: Vec<String> =
            told.iter().filter(|address| !addresses.contains(address)).cloned().collect();
        addresses.extend(new);
    }

    /// Takes in where config servers may be as well. They are asked first: whoever says so was sent by them.
    pub fn add(&self, told: &[String]) {
        let mut addresses = self.addresses();
        for address in told {
            if !addresses.contains(address) {
                addresses.push_front(address.clone());
            }
        }
    }

    /// Another config server is asked next: the one that answered last knows less than we do.
    pub fn turn_away(&self) {
        let mut addresses = self.addresses();
        if let Some(first) = addresses.pop_front() {
            addresses.push_back(first);
        }
    }

    /// `POST /v1/backup`: the text of the file.
    pub async fn backup(&self) -> Result<String, ClientError> {
        self.call(Method::POST, "/v1/backup", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/join`; asked again after a lost answer it is answered again.
    pub async fn join(&self, request: &JoinRequest) -> Result<JoinAnswer, ClientError> {
        self.call(Method::POST, "/v1/join", Some(request), &PLAIN).await
    }

    /// `GET /v1/hosts`
    pub async fn hosts(&self) -> Result<Vec<HostStatus>, ClientError> {
        self.call(Method::GET, "/v1/hosts", None::<&()>, &PLAIN).await
    }

    /// `PATCH /v1/hosts/{host}`
    pub async fn change_host(
        &self,
        name: &str,
        request: &ChangeHost,
    ) -> Result<HostStatus, ClientError> {
        self.call(Method::PATCH, &host(name), Some(request), &CHANGE).await
    }

    /// `DELETE /v1/hosts/{host}`; `lost`: a person says that it is lost for good.
    pub async fn remove_host(&self, name: &str, lost: bool) -> Result<HostStatus, ClientError> {
        // Asked twice it would say that there is no such host.
        let path = format!("{}?lost={lost}", host(name));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }

    /// `PATCH /v1/settings`
    pub async fn set(&self, settings: &Settings) -> Result<Settings, ClientError> {
        self.call(Method::PATCH, "/v1/settings", Some(settings), &CHANGE).await
    }

    /// `POST /v1/servers`; each request gives another number.
    pub async fn add_server(&self, request: &AddServer) -> Result<ServerAdded, ClientError> {
        let manner = Manner { patience: CHANGE_TIMEOUT, ..ONCE };
        self.call(Method::POST, "/v1/servers", Some(request), &manner).await
    }

    /// `DELETE /v1/servers/{id}`
    pub async fn remove_server(&self, id: u64) -> Result<ClusterStatus, ClientError> {
        let manner = Manner { patience: CHANGE_TIMEOUT, ..ONCE };
        self.call(Method::DELETE, &format!("/v1/servers/{id}"), None::<&()>, &manner).await
    }

    /// `GET /v1/cluster`; every server answers it, so there is no leader to wait for.
    pub async fn cluster(&self) -> Result<ClusterStatus, ClientError> {
        let manner = Manner { wait: Some(Duration::ZERO), ..PLAIN };
        self.call(Method::GET, "/v1/cluster", None::<&()>, &manner).await
    }

    /// `POST /v1/invites`; asked twice it makes two tokens, of which nobody knows the first.
    pub async fn invite(&self, request: &CreateInvite) -> Result<Invited, ClientError> {
        self.call(Method::POST, "/v1/invites", Some(request), &CHANGE).await
    }

    /// `GET /v1/invites`: those that are open.
    pub async fn invites(&self) -> Result<Vec<InviteStatus>, ClientError> {
        self.call(Method::GET, "/v1/invites", None::<&()>, &PLAIN).await
    }

    /// `DELETE /v1/invites/{id}`; answers what is left.
    pub async fn withdraw_invite(&self, id: &str) -> Result<Vec<InviteStatus>, ClientError> {
        // Asked twice it would say that there is no such invitation.
        let path = format!("/v1/invites/{}", plain(id));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }

    /// `POST /v1/hosts/{host}/sync`
    pub async fn sync(&self, report: &HostReport) -> Result<HostOrders, ClientError> {
        self.sync_within(report, ANSWER_TIMEOUT).await
    }

    /// The same, where each server has `patience` to begin its answer.
    pub async fn sync_within(
        &self,
        report: &HostReport,
        patience: Duration,
    ) -> Result<HostOrders, ClientError> {
        let path = format!("/v1/hosts/{}/sync", report.host);
        self.call(Method::POST, &path, Some(report), &Manner { patience, ..PLAIN }).await
    }

    /// `POST /v1/hosts/{host}/handover`; answered when the masters of the host are elsewhere, as far as they can be.
    pub async fn leave_host(&self, host: &str) -> Result<(), ClientError> {
        let path = format!("/v1/hosts/{host}/handover");
        let manner = Manner { wait: Some(LEADER_WAIT), ..ONCE };
        self.call::<(), serde_json::Value>(Method::POST, &path, None, &manner).await.map(drop)
    }

    /// `POST /v1/hosts/{host}/certificates`
    pub async fn certify(
        &self,
        host: &str,
        request: &CertificateRequest,
    ) -> Result<Issued, ClientError> {
        let path = format!("/v1/hosts/{host}/certificates");
        self.call(Method::POST, &path, Some(request), &PLAIN).await
    }

    /// `POST /v1/hosts/{host}/topkeys`; nobody waits for an answer that comes late.
    pub async fn tell_top_keys(
        &self,
        host: &str,
        answer: &TopKeysAnswer,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/hosts/{host}/topkeys");
        self.call::<_, serde_json::Value>(Method::POST, &path, Some(answer), &PLAIN).await.map(drop)
    }

    /// `GET /v1/trust`
    pub async fn trust(&self) -> Result<TrustStatus, ClientError> {
        self.call(Method::GET, "/v1/trust", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/trust/rotate`; said again while a rotation is under way it is refused.
    pub async fn rotate_trust(&self) -> Result<TrustStatus, ClientError> {
        self.call(Method::POST, "/v1/trust/rotate", None::<&()>, &ONCE).await
    }

    /// `GET /v1/status`
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.call(Method::GET, "/v1/status", None::<&()>, &PLAIN).await
    }

    /// `GET /v1/events`: events with an id above `after`, oldest first.
    pub async fn events(&self, after: u64) -> Result<Vec<Event>, ClientError> {
        self.call(Method::GET, &format!("/v1/events?after={after}"), None::<&()>, &PLAIN).await
    }

    /// `POST /v1/instances`
    pub async fn create_instance(
        &self,
        request: &CreateInstance,
    ) -> Result<InstanceSummary, ClientError> {
        self.call(Method::POST, "/v1/instances", Some(request), &CHANGE).await
    }

    /// `DELETE /v1/instances/{name}`; asked twice it could delete a new instance of that name.
    pub async fn delete_instance(&self, name: &str) -> Result<(), ClientError> {
        let path = instance(name);
        let asked = self.call::<(), serde_json::Value>(Method::DELETE, &path, None, &ONCE).await;
        if matches!(asked, Err(ClientError::Unknown { .. })) {
            // The answer was lost, and what matters can be seen.
            let is_deleted = match self.instance(name).await {
                Ok(left) => left.deleting,
                Err(error) => error.code() == Some(ErrorCode::NotFound),
            };
            if is_deleted {
                return Ok(());
            }
        }
        asked.map(drop)
    }

    /// `PATCH /v1/instances/{name}`; agents ask for this as well, for clients that wait at the endpoint.
    pub async fn change_instance(
        &self,
        name: &str,
        request: &ChangeInstance,
    ) -> Result<InstanceStatus, ClientError> {
        // Whether another machine has the address is known after some seconds.
        let is_slow = request.bind.as_ref().is_some_and(|bind| bind.starts_with(VIP));
        let turn_away = if is_slow { ANSWER_TIMEOUT } else { CHANGE.turn_away };
        let manner = Manner { wait: Some(LEADER_WAIT), turn_away, ..CHANGE };
        self.call(Method::PATCH, &instance(name), Some(request), &manner).await
    }

    /// `POST /v1/instances/{name}/scale`; asked twice it finds that the instance is to have that size already.
    pub async fn scale(
        &self,
        name: &str,
        request: &ScaleRequest,
    ) -> Result<ScalePlan, ClientError> {
        let path = format!("{}/scale", instance(name));
        self.call(Method::POST, &path, Some(request), &CHANGE).await
    }

    /// `GET /v1/instances/{name}`
    pub async fn instance(&self, name: &str) -> Result<InstanceStatus, ClientError> {
        self.call(Method::GET, &instance(name), None::<&()>, &PLAIN).await
    }

    /// `GET /v1/instances/{name}/settings`
    pub async fn instance_settings(&self, name: &str) -> Result<InstanceSettings, ClientError> {
        let path = format!("{}/settings", instance(name));
        let manner = Manner { wait: Some(LEADER_WAIT), ..PLAIN };
        self.call(Method::GET, &path, None::<&()>, &manner).await
    }

    /// `GET /v1/instances/{name}/hotkeys`: so many keys in each list.
    pub async fn hot_keys(&self, name: &str, limit: u16) -> Result<HotKeys, ClientError> {
        let path = format!("{}/hotkeys?limit={limit}", instance(name));
        self.call(Method::GET, &path, None::<&()>, &ASKING_NODES).await
    }

    /// `GET /v1/instances/{name}/bigkeys`: so many keys in each list.
    pub async fn big_keys(&self, name: &str, limit: u16) -> Result<BigKeys, ClientError> {
        let path = format!("{}/bigkeys?limit={limit}", instance(name));
        self.call(Method::GET, &path, None::<&()>, &ASKING_NODES).await
    }

    /// `POST /v1/instances/{name}/failover`; answered when it is done or given up.
    pub async fn failover(
        &self,
        name: &str,
        request: &FailoverRequest,
    ) -> Result<FailoverOutcome, ClientError> {
        let path = format!("{}/failover", instance(name));
        // Asked twice it could move the master there and back.
        let patience = ANSWER_TIMEOUT + Duration::from_millis(request.timeout_ms.unwrap_or(0));
        let manner = Manner { patience, ..ONCE };
        self.call(Method::POST, &path, Some(request), &manner).await
    }

    /// `POST /v1/imports`; asked twice it finds that the instance exists already.
    pub async fn import(&self, request: &ImportRequest) -> Result<InstanceSummary, ClientError> {
        self.call(Method::POST, "/v1/imports", Some(request), &ONCE).await
    }

    /// `POST /v1/instances/{name}/cutover`; answered when the instance takes writes, or when it was given up.
    pub async fn cutover(
        &self,
        name: &str,
        request: &CutoverRequest,
    ) -> Result<CutoverOutcome, ClientError> {
        let path = format!("{}/cutover", instance(name));
        let work_ms = request.timeout_ms.unwrap_or(0).saturating_add(crate::COMPARING_MS_MAX);
        let manner = Manner { patience: ANSWER_TIMEOUT + Duration::from_millis(work_ms), ..ONCE };
        self.call(Method::POST, &path, Some(request), &manner).await
    }

    /// `POST /v1/instances/{name}/drill`; asked twice it could fail twice.
    pub async fn drill(
        &self,
        name: &str,
        request: &DrillRequest,
    ) -> Result<DrillPlan, ClientError> {
        let manner = if request.check_only { &PLAIN } else { &ONCE };
        self.call(Method::POST, &format!("{}/drill", instance(name)), Some(request), manner).await
    }

    /// `POST /v1/instances/{name}/verify`; asked twice it compares twice, which does no harm.
    pub async fn verify(&self, name: &str) -> Result<VerifyOrdered, ClientError> {
        let path = format!("{}/verify", instance(name));
        self.call(Method::POST, &path, None::<&()>, &CHANGE).await
    }

    /// `GET /v1/health` of one server.
    pub async fn health(&self, address: &str) -> Result<Health, ClientError> {
        match self.ask(address, &Method::GET, "/v1/health", None::<&()>, ANSWER_TIMEOUT).await {
            Ok(answer) => answer.map_err(ClientError::Refused),
            Err(error) if let Some(why) = error.distrust() => {
                Err(ClientError::Stranger { address: address.to_owned(), why })
            }
            Err(last) => {
                Err(ClientError::Unreachable { tried: address.to_owned(), last: last.why() })
            }
        }
    }

    /// Asks until there is an answer, or until the time to wait for a leader is over.
    async fn call<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
        manner: &Manner,
    ) -> Result<A, ClientError> {
        check_path(path)?;
        self.search().await;
        let wait = manner.wait.unwrap_or(self.wait);
        let deadline = Instant::now() + wait;
        let mut on_wait = self.on_wait;
        let mut lost = None;
        let mut turn_away = manner.turn_away;
        loop {
            let begun = Instant::now();
            let asked = self.ask_all(&method, path, body, (manner, turn_away), &mut lost).await;
            let error = match asked {
                Err(error @ (ClientError::Unreachable { .. } | ClientError::Leaderless { .. })) => {
                    error
                }
                answer => return answer,
            };
            if Instant::now() >= deadline {
                return Err(match lost {
                    Some(address) => ClientError::Unknown { address, last: error.to_string() },
                    None => error,
                });
            }
            if let Some(tell) = on_wait.take() {
                tell(&error, wait);
            }
            if begun.elapsed() >= turn_away {
                // A server may need longer than that for its answer.
                turn_away = manner.patience.min(2 * turn_away);
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
    }

    /// Asks one server after another until one answers for good. `lost`: the server that may have made the change though its
    /// answer was lost.
    async fn ask_all<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<&B>,
        (manner, turn_away): (&Manner, Duration),
        lost: &mut Option<String>,
    ) -> Result<A, ClientError> {
        let mut last = String::from("no config server is known");
        let mut is_leaderless = false;
        let mut queue = self.addresses().clone();
        let tried = queue.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let patience = match manner.repeat != Repeat::Never && queue.len() > 1 {
            true => manner.patience.min(turn_away),
            false => manner.patience,
        };
        // Each server names at most one other, so this bounds the hops as well.
        let mut attempts = 2 * queue.len() + 1;
        let mut dead: Vec<String> = Vec::new();
        while let Some(address) = queue.pop_front()
            && attempts > 0
        {
            attempts -= 1;
            match self.ask(&address, method, path, body, patience).await {
                Ok(Ok(answer)) => {
                    self.prefer(&address);
                    return Ok(answer);
                }
                // It was not taken in.
                Ok(Err(refusal))
                    if matches!(refusal.code, ErrorCode::NotLeader | ErrorCode::NoLeader) =>
                {
                    is_leaderless = true;
                    // The others may still believe in a leader that was just found dead.
                    if let Some(leader) = refusal.leader.filter(|leader| !dead.contains(leader)) {
                        queue.retain(|other| *other != leader);
                        queue.push_front(leader);
                    }
                }
                // It was, and no majority has confirmed it.
                Ok(Err(refusal))
                    if refusal.code == ErrorCode::Timeout && manner.repeat == Repeat::Change =>
                {
                    last = refusal.to_string();
                    *lost = Some(address.clone());
                    dead.push(address);
                }
                Ok(Err(refusal)) => return Err(refused(refusal, lost.take())),
                // What a token names does not change, so there is nothing to wait for.
                Err(error)
                    if self.credentials.is_none()
                        && let Some(why) = error.distrust() =>
                {
                    return Err(ClientError::Stranger { address, why });
                }
                Err(error) if error.is_connect() || manner.repeat != Repeat::Never => {
                    last = error.why();
                    self.put_last(&address);
                    if manner.repeat == Repeat::Change && !error.is_connect() {
                        *lost = Some(address.clone());
                    }
                    dead.push(address);
                }
                Err(error) => {
                    self.put_last(&address);
                    return Err(ClientError::Unknown { address, last: error.why() });
                }
            }
        }
        match is_leaderless {
            true => Err(ClientError::Leaderless { tried }),
            false => Err(ClientError::Unreachable { tried, last }),
        }
    }

    /// One request to one server. The outer error means that it could not be asked.
    async fn ask<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        address: &str,
        method: &Method,
        path: &str,
        body: Option<&B>,
        patience: Duration,
    ) -> Result<Result<A, ApiError>, answer::Unanswered> {
        let mut request = self.request(address, method, path, patience);
        if let Some(body) = body {
            request = request.json(body);
        }
        answer::receive(request, address, patience).await
    }

    fn request(
        &self,
        address: &str,
        method: &Method,
        path: &str,
        patience: Duration,
    ) -> RequestBuilder {
        let url = format!("{}://{address}{path}", self.scheme);
        let mut request = self.http.request(method.clone(), url).timeout(patience);
        if let Some((cluster, secret)) = &self.credentials {
            request =
                request.header(CLUSTER_HEADER, cluster.to_string()).header(SECRET_HEADER, secret);
        }
        if let Some(by) = &self.by {
            request = request.header(BY_HEADER, by);
        }
        match &self.machine {
            Some(machine) => request.header(MACHINE_HEADER, machine),
            None => request,
        }
    }

    fn is_first_heard(&self) -> bool {
        self.is_first_heard.load(Ordering::Relaxed)
    }

    fn addresses(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn prefer(&self, address: &str) {
        let mut addresses = self.addresses();
        if let Some(at) = addresses.iter().position(|known| known == address)
            && let Some(known) = addresses.remove(at)
        {
            addresses.push_front(known);
            self.is_first_heard.store(true, Ordering::Relaxed);
        }
    }

    fn put_last(&self, address: &str) {
        let mut addresses = self.addresses();
        if let Some(at) = addresses.iter().position(|known| known == address)
            && let Some(known) = addresses.remove(at)
        {
            addresses.push_back(known);
            if at == 0 {
                self.is_first_heard.store(false, Ordering::Relaxed);
            }
        }
    }
}

/// A change whose answer was lost may be why the same is refused now: what is to be made exists, what is to go is gone.
fn refused(refusal: ApiError, lost: Option<String>) -> ClientError {
    match lost {
        Some(address) => ClientError::Unknown { address, last: refusal.to_string() },
        None => ClientError::Refused(refusal),
    }
}

fn instance(name: &str) -> String {
    format!("/v1/instances/{}", plain(name))
}

fn host(name: &str) -> String {
    format!("/v1/hosts/{}", plain(name))
}

/// A name as one segment of a path. The server gets exactly this name, and checks it.
fn plain(name: &str) -> String {
    encode_segment(name)
}

/// Refuses the names `.` and `..`: the parser of URLs would make another path of them.
fn check_path(path: &str) -> Result<(), ApiError> {
    let mut segments = path.split('?').next().unwrap_or_default().split('/');
    match segments.find(|segment| matches!(*segment, "." | "..")) {
        Some(name) => {
            Err(ApiError::new(ErrorCode::NotFound, format!("{name:?} is not a valid name")))
        }
        None => Ok(()),
    }
}

/// An answer that is not of the contract: something else listens there.
fn foreign_answer(address: &str, status: StatusCode) -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        format!("{address} is not a config server: it says {status}"),
    )
}
