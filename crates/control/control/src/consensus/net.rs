//! Raft's messages between config servers: `POST /v1/raft/{append,vote,pre-vote,snapshot,transfer-leader}`.
//! Requests and responses are encoded with postcard. The headers carry the cluster's id and secret, the sender, the
//! receiver, and their Raft group (see identity.rs).
//!
//! A message may take the time that Raft allows, plus the time that its bytes need on a very slow line. Heartbeats travel on another
//! connection meanwhile. When the receiver stops answering them, a long message is given up early.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use reqwest::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until, timeout};

use super::append_reply::AppendReply;
use super::identity::{Identity, Misdirected};
use super::{Addresses, Raft, ServerId, Snapshot, SnapshotMeta, TypeConfig, Vote};
use crate::peers::Peers;

/// The largest body of a Raft message, bytes. A snapshot is one message, and its receiver has to hold that state in memory.
/// So the bound is a part of this machine's memory, and no fixed size that a cluster could outgrow.
pub(crate) static BODY_BYTES_MAX: LazyLock<usize> = LazyLock::new(|| {
    let memory = machine::memory().and_then(|memory| usize::try_from(memory.total_bytes).ok());
    (memory.unwrap_or(0) / 4).max(64 << 20)
});

/// A question goes on for so long, also when its answer is not waited for any more: Raft waits for less than a handshake may take over a
/// long way, and a connection that is given up each time never comes about.
const QUESTION_MAX: Duration = Duration::from_secs(5);

/// The slowest line that is still waited for: 64 kbit/s.
const BYTES_PER_SECOND_MIN: u32 = 8 << 10;

/// How long `bytes` may take to reach another config server.
pub(super) fn transfer_time_max(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / BYTES_PER_SECOND_MIN
}

/// When each config server last answered any message.
#[derive(Clone, Debug, Default)]
struct LastAnswers(Arc<Mutex<BTreeMap<ServerId, Instant>>>);

impl LastAnswers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServerId, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, server: ServerId) {
        self.lock().insert(server, Instant::now());
    }

    /// Returns when `server` has answered nothing for twice as long as a heartbeat may take.
    async fn silence(&self, server: ServerId) {
        let mut since = Instant::now();
        loop {
            sleep_until(since + 2 * QUESTION_MAX).await;
            match self.lock().get(&server) {
                Some(answered) if *answered > since => since = *answered,
                Some(_) | None => return,
            }
        }
    }
}

/// Makes connections to other config servers.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    peers: Peers,
    identity: Arc<Identity>,
    answers: LastAnswers,
    addresses: Addresses,
}

impl Network {
    pub(crate) fn new(identity: Arc<Identity>, peers: Peers, addresses: Addresses) -> Network {
        Network { peers, identity, answers: LastAnswers::default(), addresses }
    }

    /// See [`Consensus::ask`](super::Consensus::ask). Both bodies are JSON.
    pub(super) async fn ask<A: DeserializeOwned>(
        &self,
        (id, address): (ServerId, &str),
        message: &str,
        body: &impl Serialize,
    ) -> reqwest::Result<Option<A>> {
        let request = self.peers.call(Method::POST, address, &format!("/v1/raft/{message}"));
        let request = self.identity.address(request, id).timeout(QUESTION_MAX).json(body);
        let answer = request.send().await?;
        match answer.status() {
            StatusCode::NOT_FOUND => Ok(None),
            _ => answer.error_for_status()?.json().await.map(Some),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: ServerId, node: &BasicNode) -> Peer {
        Peer { network: self.clone(), target, address: node.addr.clone() }
    }
}

/// One other config server.
#[derive(Debug)]
pub(crate) struct Peer {
    network: Network,
    target: ServerId,
    address: String,
}

impl Peer {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: RPCTypes,
        path: &str,
        request: &Q,
        option: &RPCOption,
    ) -> Result<A, RPCError<TypeConfig>> {
        let body = postcard::to_vec(request)
            .map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        let patience = option.hard_ttl() + transfer_time_max(body.len());
        let address = self.network.addresses.of(self.target, &self.address);
        let request = self.network.peers.call(Method::POST, &address, &format!("/v1/raft/{path}"));
        let request = self
            .network
            .identity
            .address(request, self.target)
            .timeout(patience.max(QUESTION_MAX))
            .body(body);
        let (answers, target) = (self.network.answers.clone(), self.target);
        let asking = async move {
            let response = request.send().await?;
            answers.note(target);
            Ok::<_, reqwest::Error>((response.status(), response.bytes().await?))
        };
        let too_late = || {
            RPCError::Timeout(Timeout {
                action: kind,
                id: self.network.identity.server(),
                target: self.target,
                timeout: patience,
            })
        };
        let answer = if patience < QUESTION_MAX {
            let answer = timeout(patience, tokio::spawn(asking)).await.map_err(|_| too_late())?;
            answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?
        } else {
            // Not in a task of its own: a long message that is given up must not stay on the line beside its repetition.
            tokio::select! {
                answer = asking => answer,
                () = self.network.answers.silence(target) => return Err(too_late()),
            }
        };
        let (status, body) = answer.map_err(|error| match error.is_timeout() {
            true => too_late(),
            false => RPCError::Unreachable(Unreachable::new(&error)),
        })?;
        if !status.is_success() {
            let text = format!("{address}: {status}, {}", String::from_utf8_lossy(&body));
            return Err(RPCError::Unreachable(Unreachable::new(&AnyError::error(text))));
        }
        postcard::from_bytes(&body).map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let reply: AppendReply<TypeConfig> =
            self.call(RPCTypes::AppendEntries, "append", &rpc, &option).await?;
        reply.into_result(&rpc).ok_or_else(|| {
            RPCError::Network(NetworkError::from_string("a conflict at the start of the log"))
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(RPCTypes::Vote, "vote", &rpc, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(RPCTypes::Vote, "pre-vote", &rpc, &option).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(RPCTypes::TransferLeader, "transfer-leader", &rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let message = (vote, snapshot.meta, snapshot.snapshot);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = self.call(RPCTypes::InstallSnapshot, "snapshot", &message, &option) => {
                answer.map_err(StreamingError::from)
            }
        }
    }
}

/// Why a Raft message was not answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error("not a Raft message: {0}")]
    Malformed(String),
    #[error(transparent)]
    Misdirected(#[from] Misdirected),
    #[error(
        "this config server was started a moment ago, and votes when its promises to the last leader are over"
    )]
    VotesLater,
    #[error("{0}")]
    Raft(String),
}

/// Answers the message of kind `path` in `body`; `None` for an unknown kind.
pub(crate) async fn serve(
    raft: &Raft,
    path: &str,
    body: &Bytes,
) -> Option<Result<Vec<u8>, ServeError>> {
    Some(match path {
        "append" => {
            answer(body, async |rpc| raft.append_entries(rpc).await.map(AppendReply::from)).await
        }
        "vote" => answer(body, |rpc| raft.vote(rpc)).await,
        "pre-vote" => answer(body, |rpc| raft.pre_vote(rpc)).await,
        "transfer-leader" => answer(body, |rpc| raft.handle_transfer_leader(rpc)).await,
        "snapshot" => {
            let install = |(vote, meta, snapshot): (Vote, SnapshotMeta, Vec<u8>)| {
                raft.install_full_snapshot(vote, Snapshot { meta, snapshot })
            };
            answer(body, install).await
        }
        _ => return None,
    })
}

async fn answer<Q, A, E, F>(
    body: &Bytes,
    handle: impl FnOnce(Q) -> F,
) -> Result<Vec<u8>, ServeError>
where
    Q: DeserializeOwned,
    A: Serialize,
    E: std::fmt::Display,
    F: Future<Output = Result<A, E>>,
{
    let request =
        postcard::from_bytes(body).map_err(|error| ServeError::Malformed(error.to_string()))?;
    let answer = handle(request).await.map_err(|error| ServeError::Raft(error.to_string()))?;
    postcard::to_vec(&answer).map_err(|error| ServeError::Raft(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_message_is_given_up_when_its_receiver_stops_answering() {
        let (answers, begun) = (LastAnswers::default(), Instant::now());
        let heartbeats = async {
            for second in 1..=100 {
                sleep_until(begun + Duration::from_secs(second)).await;
                answers.note(if second <= 60 { 2 } else { 3 });
            }
        };
        tokio::select! {
            () = answers.silence(2) => assert_eq!(begun.elapsed().as_secs(), 70),
            () = heartbeats => panic!("the answers of another server were counted"),
        }
    }
}
