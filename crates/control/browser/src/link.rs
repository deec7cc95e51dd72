//! The connection from this config server to one node, as a client with all permissions.
//!
//! ```text
//!   > POLLUX HELLO ...                                                          < map: node, ...
//!   > POLLUX CLIENT                                                             < +OK
//!   > HELLO 3 SETNAME pollux-console, CLIENT NO-TOUCH ON, READONLY              looking at a key does not count as using it
//! ```
//!
//! Both sides are identified: the node checks the secret, and its reply must name the expected node.

use std::io;
use std::time::Duration;

use dial::{DialError, Identity, Stream};
use futures_util::FutureExt as _;
use protocol::Verb;
use protocol::client::Client;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use wire::resp::response::{
    Response, ResponseError, ResponseLimits, decode_beginning, encode_command,
};

use crate::target::Target;

/// The name of these connections in CLIENT LIST.
pub(crate) const CLIENT_NAME: &str = "pollux-console";
/// How long connecting and the handshake may take.
const OPEN: Duration = Duration::from_secs(2);
/// The bytes that are read from the socket at once.
const READ_BYTES: usize = 64 << 10;
/// Deep enough for what COMMAND DOCS says.
const DEPTH_MAX: usize = 32;
/// The longest answer to a greeting.
const GREETING_BYTES_MAX: usize = 16 << 10;

/// Why a node has not answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    #[error("does not speak with config servers, as it is of an older version")]
    Outdated,
    #[error("refuses this config server: {0}")]
    Refused(String),
    #[error("has no database {0}")]
    Database(u16),
    #[error("broke off before it had answered: {0}")]
    Lost(String),
    #[error("has not answered within {} s", .0.as_secs())]
    Silent(Duration),
}

/// Commands that are sent together, and answered in their order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    count: usize,
}

impl Batch {
    pub(crate) fn of(words: &[&[u8]]) -> Batch {
        let mut batch = Batch::default();
        batch.add(words);
        batch
    }

    pub(crate) fn add(&mut self, words: &[&[u8]]) {
        encode_command(&mut self.bytes, words);
        self.count += 1;
    }
}

/// The replies of a node to a batch.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Answers {
    pub(crate) replies: Vec<Response>,
    /// The last reply was too large: it is truncated, and the replies after it are missing.
    pub(crate) is_cut: bool,
}

/// An open connection. It must be dropped after an error, because replies would no longer match requests.
#[derive(Debug)]
pub(crate) struct Link {
    stream: Box<dyn Stream>,
    client: Client,
    /// The selected database.
    db: u16,
    /// The bytes of a truncated push that have yet to be read and dropped.
    unread: u64,
}

impl Link {
    pub(crate) async fn open(identity: &Identity, target: &Target) -> Result<Link, LinkError> {
        let opened = timeout(OPEN, Link::begin(identity, target)).await;
        opened.map_err(|_| LinkError::Unreachable(format!("{} does not answer", target.address)))?
    }

    async fn begin(identity: &Identity, target: &Target) -> Result<Link, LinkError> {
        let Target { node, shard, incarnation, ref address, .. } = *target;
        let stream = identity.connect(dial::Target { address, shard, node, incarnation }).await;
        let stream = stream.map_err(|error| match error {
            DialError::Connect(error) => LinkError::Unreachable(format!("{address}: {error}")),
            DialError::Greeting(error) => broken(&error),
            // An old node cannot parse the name of a config server.
            DialError::Refused(text) if text == "ERR invalid node" => LinkError::Outdated,
            DialError::Tls(_) | DialError::Refused(_) => LinkError::Refused(error.to_string()),
            DialError::OtherNode { .. } => LinkError::Unreachable(error.to_string()),
        })?;
        let mut link = Link { stream, client: Client::default(), db: 0, unread: 0 };
        link.become_client().await?;
        Ok(link)
    }

    async fn become_client(&mut self) -> Result<(), LinkError> {
        self.greet(&[Verb::COMMAND, Verb::Client.name()]).await?;
        self.greet(&["HELLO", "3", "SETNAME", CLIENT_NAME]).await?;
        let mut setup = Batch::of(&[b"CLIENT", b"NO-TOUCH", b"ON"]);
        // An instance without shards does not need READONLY, and its error is ignored.
        setup.add(&[b"READONLY"]);
        let answers = self.exchange(&setup, GREETING_BYTES_MAX).await;
        answers.map(drop).map_err(|error| broken(&error))
    }

    /// Sends one command of the handshake. An error reply fails the handshake.
    async fn greet(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, LinkError> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let answers = self.exchange(&Batch::of(&words), GREETING_BYTES_MAX).await;
        match answers.map_err(|error| broken(&error))?.replies.pop() {
            Some(Response::Error(text)) => Err(LinkError::Refused(text)),
            answer => Ok(answer.unwrap_or(Response::Null)),
        }
    }

    /// Whether the connection is still open, and has no unexpected input.
    pub(crate) fn is_alive(&mut self) -> bool {
        let input = self.client.input();
        input.is_empty() && self.stream.read_buf(input).now_or_never().is_none()
    }

    /// Sends a batch to a database, and waits for the replies. A reply larger than `bytes_max` is truncated, and makes
    /// the link unusable.
    pub(crate) async fn send(
        &mut self,
        db: u16,
        batch: &Batch,
        bytes_max: usize,
    ) -> Result<Answers, LinkError> {
        let lost = |error: io::Error| LinkError::Lost(trust::why_failed(&error));
        // SELECT is sent alone: if it failed within the batch, the commands would run in the wrong database.
        if self.db != db {
            let select = Batch::of(&[b"SELECT", db.to_string().as_bytes()]);
            let answers = self.exchange(&select, GREETING_BYTES_MAX).await;
            let answers = answers.map_err(|error| broken(&error))?;
            if let Some(Response::Error(_)) = answers.replies.first() {
                return Err(LinkError::Database(db));
            }
            self.db = db;
        }
        self.exchange(batch, bytes_max).await.map_err(lost)
    }

    /// Sends a batch on a subscribed link. [`Link::next_push`] reads the replies.
    pub(crate) async fn write(&mut self, batch: &Batch) -> Result<(), LinkError> {
        let written = async {
            self.stream.write_all(&batch.bytes).await?;
            self.stream.flush().await
        };
        written.await.map_err(|error| LinkError::Lost(trust::why_failed(&error)))
    }

    /// Waits for the next push or reply. If the last element of a push is longer than `bytes_max`, that element is
    /// truncated, and the link stays usable. A caller may cancel the wait, and call again.
    pub(crate) async fn next_push(&mut self, bytes_max: usize) -> io::Result<Response> {
        self.client.limits = ResponseLimits { bytes_max, depth_max: DEPTH_MAX };
        loop {
            if self.unread > 0 {
                let input = self.client.input();
                let count = usize::try_from(self.unread).unwrap_or(usize::MAX).min(input.len());
                input.drain(..count);
                self.unread -= count as u64;
            }
            match self.client.next_reply() {
                Ok(Some(push)) => return Ok(push),
                Err(ResponseError::TooLarge(_)) if self.client.input().len() >= bytes_max => {
                    return self.truncate_push(bytes_max);
                }
                Ok(None) | Err(ResponseError::TooLarge(_)) => self.fill(bytes_max).await?,
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }

    /// Decodes the first `bytes_max` bytes of the input, and arranges that the whole push is dropped.
    fn truncate_push(&mut self, bytes_max: usize) -> io::Result<Response> {
        let limits = self.client.limits;
        let push = decode_beginning(&self.client.input()[..bytes_max], &limits);
        let push = push.map_err(io::Error::other)?;
        if let Response::Push(items) = &push
            && let Some(Response::Array(parts)) = items.last()
            && let [_, Response::Cut(missing)] = parts.as_slice()
        {
            self.unread = (bytes_max + b"\r\n".len()) as u64 + missing;
            return Ok(push);
        }
        Err(io::Error::other("the end of a long push is unknown"))
    }

    async fn exchange(&mut self, batch: &Batch, bytes_max: usize) -> io::Result<Answers> {
        self.stream.write_all(&batch.bytes).await?;
        self.stream.flush().await?;
        let limits = ResponseLimits { bytes_max, depth_max: DEPTH_MAX };
        self.client.limits = limits;
        let mut replies = Vec::with_capacity(batch.count);
        while replies.len() < batch.count {
            match self.client.next_reply() {
                Ok(Some(reply)) => replies.push(reply),
                Ok(None) => self.fill(bytes_max).await?,
                Err(ResponseError::TooLarge(_)) => {
                    while self.client.input().len() < bytes_max {
                        self.fill(bytes_max).await?;
                    }
                    let beginning = decode_beginning(self.client.input(), &limits);
                    replies.push(beginning.map_err(io::Error::other)?);
                    return Ok(Answers { replies, is_cut: true });
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(Answers { replies, is_cut: false })
    }

    /// Waits for input, then reads all input that is available.
    async fn fill(&mut self, bytes_max: usize) -> io::Result<()> {
        self.client.input().reserve(READ_BYTES);
        if self.stream.read_buf(self.client.input()).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // Otherwise a long reply would be decoded again for each packet.
        while self.client.input().len() < bytes_max {
            self.client.input().reserve(READ_BYTES);
            let read = self.stream.read_buf(self.client.input()).now_or_never();
            if !matches!(read, Some(Ok(1..))) {
                break;
            }
        }
        Ok(())
    }
}

/// The error for a connection that the node closed before any command. With TLS, a rejected certificate is noticed
/// only at this point.
fn broken(error: &io::Error) -> LinkError {
    match trust::explain(error) {
        Some(why) => LinkError::Refused(format!(
            "{why}. If the node is of an older version, upgrade its host"
        )),
        None => LinkError::Unreachable(error.to_string()),
    }
}
