//! The connection to one node or proxy: `POLLUX HELLO`, then one question at a time.
//!
//! Identity goes both ways: the process refuses a stranger, and a node's answer must name the node that we
//! meant, so an address that was reused by someone else is noticed before any order is given.

use std::io;
use std::sync::Arc;

use base::{ClusterId, Incarnation, NodeId, ProxyId, ShardId};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use trust::{Credentials, Name, Role};
use wire::resp::response::{Response, ResponseError, ResponseLimits, decode, encode_command};

use crate::obey::in_words;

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

trait Stream: AsyncRead + AsyncWrite + Unpin + Send + std::fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + std::fmt::Debug> Stream for T {}

/// An open connection; dropped after any error, because answers would no longer match questions.
#[derive(Debug)]
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    input: Vec<u8>,
}

impl Link {
    /// Connects and introduces us as the agent. With credentials the link is encrypted, and the node proves who it is.
    pub(crate) async fn open(
        address: &str,
        expected: &Expected,
        credentials: Option<&Arc<Credentials>>,
    ) -> Result<Link, LinkError> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match credentials {
            None => Box::new(stream),
            Some(credentials) => Box::new(secure(stream, expected, credentials).await?),
        };
        let mut link = Link { stream, input: Vec::new() };
        let cluster = expected.cluster.to_string();
        let shard = expected.shard.to_string();
        let incarnation = expected.incarnation.to_string();
        let answer = link
            .call(&[
                "POLLUX",
                "HELLO",
                "1",
                &cluster,
                &shard,
                FROM,
                &incarnation,
                "0",
                &expected.secret,
            ])
            .await?;
        let found = answer.get("node").and_then(Response::as_bytes).unwrap_or_default();
        if found != expected.node.to_string().as_bytes() {
            return Err(LinkError::Stranger {
                address: address.to_owned(),
                found: String::from_utf8_lossy(found).into_owned(),
                expected: expected.node.to_string(),
            });
        }
        Ok(link)
    }

    /// Connects to a proxy. It hears its agent on loopback, so the link is plain.
    pub(crate) async fn open_proxy(
        address: &str,
        expected: &ExpectedProxy,
    ) -> Result<Link, LinkError> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut link = Link { stream: Box::new(stream), input: Vec::new() };
        let ExpectedProxy { cluster, proxy, secret } = expected;
        let (cluster, proxy) = (cluster.to_string(), proxy.to_string());
        link.order(&["POLLUX", "HELLO", "1", &cluster, &proxy, secret]).await?;
        Ok(link)
    }

    /// `POLLUX STATE`: what the process says of itself, in JSON.
    pub(crate) async fn state<S: DeserializeOwned>(&mut self) -> Result<S, LinkError> {
        self.ask("STATE").await
    }

    /// `POLLUX <question>`: an answer in JSON.
    pub(crate) async fn ask<S: DeserializeOwned>(
        &mut self,
        question: &'static str,
    ) -> Result<S, LinkError> {
        match self.call(&["POLLUX", question]).await? {
            Response::Bulk(json) => serde_json::from_slice(&json).map_err(LinkError::State),
            _ => Err(LinkError::Unexpected(question)),
        }
    }

    /// Sends a command and expects `OK`.
    pub(crate) async fn order(&mut self, args: &[&str]) -> Result<(), LinkError> {
        match self.call(args).await? {
            Response::Simple(_) => Ok(()),
            _ => Err(LinkError::Unexpected("an order")),
        }
    }

    /// One question, one answer; an error reply is `Refused`.
    async fn call(&mut self, args: &[&str]) -> Result<Response, LinkError> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        let mut output = Vec::new();
        encode_command(&mut output, &args);
        self.stream.write_all(&output).await?;
        loop {
            if let Some((response, length)) = decode(&self.input, &LIMITS)? {
                self.input.drain(..length);
                return match response {
                    Response::Error(text) => Err(LinkError::Refused(text)),
                    other => Ok(other),
                };
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(LinkError::Closed);
            }
        }
    }
}

async fn secure(
    stream: TcpStream,
    expected: &Expected,
    credentials: &Arc<Credentials>,
) -> Result<TlsStream<TcpStream>, LinkError> {
    let node = Name::node(expected.cluster, expected.node).label();
    let name = ServerName::try_from(node).expect("the label of a node is a name");
    let connector = TlsConnector::from(Arc::new(credentials.connector(Role::Node)));
    Ok(connector.connect(name, stream).await?)
}

/// Our name in `POLLUX HELLO`; an agent is no node and has no number.
const FROM: &str = "agent";
