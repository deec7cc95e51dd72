//! The client of the REST contract: finds the config server that leads and speaks to it.
//!
//! Any server of the list may be asked; one that does not lead names the one that does. A request is
//! repeated only when it is known not to have been carried out, or when carrying it out twice does no harm.
//! Where it stays unknown whether a change was made, the error says so.
//!
//! [`Client::call`] sends a request to any route of [`crate::routes`]. `methods.rs` has short forms of it.
//!
//! ```text
//!   round: ask one server after another --> answer, or a refusal for good --> return
//!     ^                 |
//!     +--- pause <--- nobody leads: an election, or the leader does not answer; until the time to wait is over
//! ```

mod answer;
pub mod audit;
pub mod greeting;
mod methods;
mod program;
mod search;
mod takeover;
mod target;
pub mod user;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::ClusterId;
use base::percent::encode_segment;
use reqwest::{ClientBuilder, Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use trust::{ClientConfig, Credentials, Identity, IdentityError};

use crate::routes::{Call, Retry, Route};
use crate::{
    ApiError, BY_HEADER, CLUSTER_HEADER, ErrorCode, JoinAnswer, MACHINE_HEADER, SECRET_HEADER,
};

/// A server that does not accept a connection within this is taken for dead.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same with TLS: a connection is accepted by the system, but a handshake by the server, which may be busy. It gives a
/// handshake as long.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for an answer, unless the call says otherwise.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The same while there is another server to ask. A server that was stopped (SIGSTOP) accepts connections and never
/// answers; the leases of masters (3 s) must not run out over the wait for it.
const TURN_AWAY_TIMEOUT: Duration = Duration::from_millis(800);
/// The same for changes: a majority has to store them, which may take 3 s, and some are answered when the nodes go by them.
const CHANGE_TURN_AWAY_TIMEOUT: Duration = Duration::from_secs(4);
/// A command waits this long for a leader. An election takes about a second.
pub const LEADER_WAIT: Duration = Duration::from_secs(10);
/// Pause before all servers are asked again.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// Failed rounds after which the seeds are asked again. During an election a seed without a server would only cost time.
const ROUNDS_BEFORE_SEEDS: u32 = 3;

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

/// How long a request waits.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    /// The timeout until the response begins.
    answer: Duration,
    /// The response timeout while a retry at another server is possible. Doubles when no server has answered.
    /// `None`: the default for the route's [`Retry`].
    turn_away: Option<Duration>,
    /// How long to wait for a leader. `None`: the client's default.
    leader: Option<Duration>,
}

impl Timeouts {
    const DEFAULT: Timeouts = Timeouts { answer: ANSWER_TIMEOUT, turn_away: None, leader: None };
}

/// One request, as it is sent to one server after another.
struct Request<'a, B> {
    route: Route,
    /// Path and query, with the arguments filled in.
    target: String,
    body: &'a B,
}

impl<'a, B> Request<'a, B> {
    fn new<A>(
        call: Call<B, A>,
        arguments: &[(&str, &str)],
        body: &'a B,
    ) -> Result<Request<'a, B>, ApiError> {
        Ok(Request { route: call.route, target: target::of(&call.route, arguments)?, body })
    }
}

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
    /// See [`Client::seeded`].
    seeds: Vec<String>,
    /// Rounds in a row that have found no leader.
    failed_rounds: AtomicU32,
    /// The first of them has answered, and has not failed since.
    is_first_heard: AtomicBool,
    /// Looks for a server that answers before the first request.
    searches: bool,
    /// Cluster and secret; a stranger has none.
    credentials: Option<(ClusterId, String)>,
    /// The credential of a user or a program, instead of the secret.
    key: Option<user::Key>,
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

    /// For a caller that has the secret of the cluster, and no certificate.
    pub fn joined(answer: &JoinAnswer) -> Result<Client, IdentityError> {
        let JoinAnswer { cluster, secret, config_servers, authorities, .. } = answer.clone();
        let credentials = match authorities.is_empty() {
            true => None,
            false => Some(Credentials::new(Identity { cluster, authorities, own: None })?),
        };
        Ok(Client::with(config_servers, cluster, &secret, credentials.as_ref()))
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
        let http = Client::builder(is_secure).tls_backend_preconfigured(rules).build();
        let http = http.expect("a client whose rules of TLS are made has nothing to fail at");
        Client { credentials, ..Client::anonymous(addresses, http, is_secure) }
    }

    fn builder(is_secure: bool) -> ClientBuilder {
        let connect_timeout = if is_secure { HANDSHAKE_TIMEOUT } else { CONNECT_TIMEOUT };
        // A redirect must not take a secret or a password to another server.
        let redirects = reqwest::redirect::Policy::none();
        reqwest::Client::builder()
            .connect_timeout(connect_timeout)
            .redirect(redirects)
            .no_proxy()
            .tcp_nodelay(true)
    }

    fn anonymous(addresses: Vec<String>, http: reqwest::Client, is_secure: bool) -> Client {
        let scheme = if is_secure { "https" } else { "http" };
        let addresses = Mutex::new(addresses.into());
        Client {
            http,
            scheme,
            addresses,
            seeds: Vec::new(),
            failed_rounds: AtomicU32::new(0),
            is_first_heard: AtomicBool::new(false),
            searches: false,
            credentials: None,
            key: None,
            machine: None,
            by: None,
            wait: Duration::ZERO,
            on_wait: None,
        }
    }

    /// Asks at these `name:port` first, and again whenever the known addresses lead nowhere: all servers may have moved.
    #[must_use]
    pub fn seeded(self, seeds: Vec<String>) -> Client {
        self.add(&seeds);
        Client { seeds, ..self }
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

    /// The URL of the config server at `address`.
    pub fn url_of(&self, address: &str) -> String {
        format!("{}://{address}", self.scheme)
    }

    /// `host:port` of the known config servers.
    pub fn servers(&self) -> Vec<String> {
        self.addresses().iter().cloned().collect()
    }

    /// Sends a request to the leader, and retries as far as the route allows.
    ///
    /// `arguments` are the names and values of the parameters in the route's path and query.
    pub async fn call<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        call: Call<B, A>,
        arguments: &[(&str, &str)],
        body: &B,
    ) -> Result<A, ClientError> {
        self.call_within(call, arguments, body, Timeouts::DEFAULT).await
    }

    /// Sends a request once, to this one server.
    async fn call_server<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        address: &str,
        request: &Request<'_, B>,
        patience: Duration,
    ) -> Result<A, ClientError> {
        Ok(self.ask(address, request, patience).await.map_err(|error| error.at(address))??)
    }

    /// Asks until there is an answer, or until the time to wait for a leader is over.
    async fn call_within<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        call: Call<B, A>,
        arguments: &[(&str, &str)],
        body: &B,
        timeouts: Timeouts,
    ) -> Result<A, ClientError> {
        let request = Request::new(call, arguments, body)?;
        self.search().await;
        let wait = timeouts.leader.unwrap_or(self.wait);
        let deadline = Instant::now() + wait;
        let mut on_wait = self.on_wait;
        let mut lost = None;
        let mut turn_away = timeouts.turn_away.unwrap_or(match call.route.retry {
            Retry::Idempotent => CHANGE_TURN_AWAY_TIMEOUT,
            Retry::Always | Retry::Never => TURN_AWAY_TIMEOUT,
        });
        loop {
            let begun = Instant::now();
            let asked = self.ask_all(&request, timeouts.answer, turn_away, &mut lost).await;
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
                turn_away = timeouts.answer.min(2 * turn_away);
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
    }

    /// Asks one server after another until one answers for good. `lost`: the server that may have made the change though its
    /// answer was lost.
    async fn ask_all<B: Serialize + Sync, A: DeserializeOwned>(
        &self,
        request: &Request<'_, B>,
        patience: Duration,
        turn_away: Duration,
        lost: &mut Option<String>,
    ) -> Result<A, ClientError> {
        let mut last = String::from("no config server is known");
        let mut is_leaderless = false;
        let retry = request.route.retry;
        let mut queue = self.addresses().clone();
        let tried = queue.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let patience = match retry != Retry::Never && queue.len() > 1 {
            true => patience.min(turn_away),
            false => patience,
        };
        // Each server names at most one other, so this bounds the hops as well.
        let mut attempts = 2 * queue.len() + 1;
        let mut dead: Vec<String> = Vec::new();
        while let Some(address) = queue.pop_front()
            && attempts > 0
        {
            attempts -= 1;
            match self.ask(&address, request, patience).await {
                Ok(Ok(answer)) => {
                    self.add(std::slice::from_ref(&address));
                    self.prefer(&address);
                    self.failed_rounds.store(0, Ordering::Relaxed);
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
                    if refusal.code == ErrorCode::Timeout && retry == Retry::Idempotent =>
                {
                    last = refusal.to_string();
                    *lost = Some(address.clone());
                    dead.push(address);
                }
                Ok(Err(refusal)) => return Err(refused(refusal, lost.take())),
                // A pinned authority does not change, so there is nothing to wait for.
                Err(error)
                    if self.credentials.is_none()
                        && let Some(why) = error.distrust() =>
                {
                    return Err(ClientError::Stranger { address, why });
                }
                Err(error) if error.is_connect() || retry != Retry::Never => {
                    last = error.why();
                    self.put_last(&address);
                    if retry == Retry::Idempotent && !error.is_connect() {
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
        if self.failed_rounds.fetch_add(1, Ordering::Relaxed) >= ROUNDS_BEFORE_SEEDS {
            self.add(&self.seeds);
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
        request: &Request<'_, B>,
        patience: Duration,
    ) -> Result<Result<A, ApiError>, answer::Unanswered> {
        let mut http = self.request(address, request.route.method, &request.target, patience);
        // `()` stands for no body.
        if size_of::<B>() > 0 {
            http = http.json(request.body);
        }
        answer::receive(http, address, patience).await
    }

    fn request(
        &self,
        address: &str,
        method: &Method,
        path: &str,
        patience: Duration,
    ) -> RequestBuilder {
        let url = self.url_of(address) + path;
        let mut request = self.http.request(method.clone(), url).timeout(patience);
        if let Some((cluster, secret)) = &self.credentials {
            request =
                request.header(CLUSTER_HEADER, cluster.to_string()).header(SECRET_HEADER, secret);
        }
        if let Some(key) = &self.key {
            request = key.sign(request, self.scheme, address);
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

/// An answer that is not of the contract: something else listens there.
fn foreign_answer(address: &str, status: StatusCode) -> ApiError {
    ApiError::new(
        ErrorCode::Internal,
        format!("{address} is not a config server: it says {status}"),
    )
}
