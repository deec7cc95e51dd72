//! The connection to one node or proxy: `POLLUX HELLO`, then one round trip at a time.

use std::io;
use std::sync::Arc;

use base::{ClusterId, Incarnation, NodeId, ProxyId, ShardId};
use dial::{DialError, Identity, Stream, Target};
use protocol::Verb;
use protocol::client::Client;
use protocol::handshake::{Peer, hello_to_proxy};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use trust::Credentials;
use wire::resp::response::{Response, ResponseError, ResponseLimits};

use crate::links::obey::in_words;

/// The longest answer is a state with the rules of a client's ACL SETUSER. Rules that are too long must reach the config servers to be refused.
const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 16 << 20, depth_max: 4 };

/// The node that we expect at an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Expected {
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub secret: String,
}

/// The proxy that we expect at an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExpectedProxy {
    pub cluster: ClusterId,
    pub proxy: ProxyId,
    pub secret: String,
}

/// Why a question has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("connection failed: {}", trust::why_failed(.0))]
    Io(#[from] io::Error),
    #[error("it closed the connection")]
    Closed,
    #[error("the answer is not RESP")]
    Protocol(#[from] ResponseError),
    #[error("it refused: {}", in_words(.0))]
    Refused(String),
    #[error("unexpected answer to {0}")]
    Unexpected(&'static str),
    #[error("its state is not readable")]
    State(#[source] serde_json::Error),
    #[error("no answer")]
    Silent,
    #[error("{address} is {found}, not {expected}")]
    Stranger { address: String, found: String, expected: String },
}

/// An open connection; dropped after any error, because answers would no longer match questions.
#[derive(Debug)]
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    client: Client,
    /// Requests for the state also ask for a notification of the next change.
    is_watching: bool,
    /// A notification has come since the last state.
    is_notified: bool,
}

impl Link {
    fn new(stream: Box<dyn Stream>) -> Link {
        Link { stream, client: Client::new(LIMITS), is_watching: false, is_notified: false }
    }

    /// Connects and introduces us as the agent. With credentials the link is encrypted, and the node proves who it is.
    pub(crate) async fn open(
        address: &str,
        expected: &Expected,
        credentials: Option<&Arc<Credentials>>,
    ) -> Result<Link, LinkError> {
        let Expected { cluster, shard, node, incarnation, secret } = expected.clone();
        let identity =
            Identity { cluster, from: Peer::Agent, secret, credentials: credentials.cloned() };
        match identity.connect(Target { address, shard, node, incarnation }).await {
            Ok(stream) => Ok(Link::new(stream)),
            Err(DialError::Connect(error) | DialError::Tls(error) | DialError::Greeting(error)) => {
                Err(error.into())
            }
            Err(DialError::Refused(text)) => Err(LinkError::Refused(text)),
            Err(DialError::OtherNode { address, found }) => {
                Err(LinkError::Stranger { address, found, expected: node.to_string() })
            }
        }
    }

    /// Connects to a proxy. It hears its agent on loopback, so the link is plain.
    pub(crate) async fn open_proxy(
        address: &str,
        expected: &ExpectedProxy,
    ) -> Result<Link, LinkError> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut link = Link::new(Box::new(stream));
        let ExpectedProxy { cluster, proxy, secret } = expected;
        link.send(&hello_to_proxy(*cluster, *proxy, secret.as_bytes())).await?;
        Ok(link)
    }

    /// `POLLUX STATE`: what the process says of itself, in JSON.
    pub(crate) async fn state<S: DeserializeOwned>(&mut self) -> Result<S, LinkError> {
        self.queue_state();
        parse(Verb::State, self.reply().await?)
    }

    fn queue_state(&mut self) {
        self.is_notified = false;
        self.client.queue(&Verb::State.words(self.is_watching.then_some(Verb::NOTIFY)));
    }

    /// Sets whether the next states are followed by [`state_changed`](Self::state_changed). Only for nodes.
    pub(crate) fn watch_state(&mut self, is_watching: bool) {
        self.is_watching = is_watching;
    }

    /// Waits until the node says that its last state is outdated. Cancel safe.
    pub(crate) async fn state_changed(&mut self) -> Result<(), LinkError> {
        if !self.is_notified && self.receive().await?.is_some() {
            return Err(LinkError::Unexpected(Verb::NOTIFY));
        }
        Ok(())
    }

    /// `POLLUX <question>`: an answer in JSON.
    pub(crate) async fn ask<S: DeserializeOwned>(
        &mut self,
        question: Verb,
    ) -> Result<S, LinkError> {
        parse(question, self.call(&[Verb::COMMAND, question.name()]).await?)
    }

    /// Sends a command and `POLLUX STATE` together. Returns whether the command was accepted, and the state after it.
    pub(crate) async fn send_then_state<S: DeserializeOwned>(
        &mut self,
        words: &[String],
    ) -> Result<(bool, S), LinkError> {
        self.client.queue(words);
        self.queue_state();
        let is_accepted = match self.reply().await {
            Ok(_) => true,
            Err(LinkError::Refused(_)) => false,
            Err(error) => return Err(error),
        };
        Ok((is_accepted, parse(Verb::State, self.reply().await?)?))
    }

    /// Sends `POLLUX <verb> <args>` and expects `OK`.
    pub(crate) async fn order(&mut self, verb: Verb, args: &[&str]) -> Result<(), LinkError> {
        self.send(&verb.words(args)).await
    }

    /// Sends a whole command and expects `OK`.
    pub(crate) async fn send(&mut self, words: &[impl AsRef<[u8]>]) -> Result<(), LinkError> {
        match self.call(words).await? {
            Response::Simple(_) => Ok(()),
            _ => Err(LinkError::Unexpected("an order")),
        }
    }

    /// One question, one answer.
    async fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, LinkError> {
        self.client.queue(words);
        self.reply().await
    }

    /// Sends the queued commands, and reads the next reply. An error reply is `Refused`.
    async fn reply(&mut self) -> Result<Response, LinkError> {
        self.stream.write_all(&self.client.take_requests()).await?;
        loop {
            match self.receive().await? {
                Some(Response::Error(text)) => return Err(LinkError::Refused(text)),
                Some(reply) => return Ok(reply),
                None => {}
            }
        }
    }

    /// Reads the next reply. `None`: a notification has come instead.
    async fn receive(&mut self) -> Result<Option<Response>, LinkError> {
        loop {
            match self.client.next_reply()? {
                Some(Response::Simple(text)) if text == Verb::CHANGED => {
                    self.is_notified = true;
                    return Ok(None);
                }
                Some(reply) => return Ok(Some(reply)),
                None => {}
            }
            if self.stream.read_buf(self.client.input()).await? == 0 {
                return Err(LinkError::Closed);
            }
        }
    }
}

fn parse<S: DeserializeOwned>(question: Verb, answer: Response) -> Result<S, LinkError> {
    match answer {
        Response::Bulk(json) => serde_json::from_slice(&json).map_err(LinkError::State),
        _ => Err(LinkError::Unexpected(question.name())),
    }
}
