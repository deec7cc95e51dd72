//! The connection of this config server to one node, on which it speaks as a client who may do everything.
//!
//! ```text
//!   > POLLUX HELLO ...                                                          < map: node, ...
//!   > POLLUX CLIENT                                                             < +OK
//!   > HELLO 3 SETNAME pollux-console, CLIENT NO-TOUCH ON, READONLY              looking at a key does not count as using it
//! ```
//!
//! Identity goes both ways: the node refuses strangers, and its answer must name the node that we meant.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use base::ClusterId;
use futures_util::FutureExt as _;
use protocol::Verb;
use protocol::client::Client;
use protocol::handshake::{Hello, Peer, check_node};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use trust::{Credentials, Name, Role};
use wire::resp::response::{
    Response, ResponseError, ResponseLimits, decode_beginning, encode_command,
};

use super::target::Target;

/// How long connecting and introducing ourselves may take.
const OPEN: Duration = Duration::from_secs(2);
/// What is read at once.
const READ_BYTES: usize = 64 << 10;
/// Deep enough for what COMMAND DOCS says.
const DEPTH_MAX: usize = 32;
/// The longest answer to a greeting.
const GREETING_BYTES_MAX: usize = 16 << 10;

/// Who we are.
pub(super) struct Own {
    pub(super) cluster: ClusterId,
    /// Number of this config server.
    pub(super) server: u64,
    pub(super) secret: Arc<str>,
    /// `None`: links are plain.
    pub(super) credentials: Option<Arc<Credentials>>,
}

impl fmt::Debug for Own {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Own(config-{} of {})", self.server, self.cluster)
    }
}

/// Why a node has not answered.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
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
pub(super) struct Batch {
    bytes: Vec<u8>,
    count: usize,
}

impl Batch {
    pub(super) fn of(words: &[&[u8]]) -> Batch {
        let mut batch = Batch::default();
        batch.add(words);
        batch
    }

    pub(super) fn add(&mut self, words: &[&[u8]]) {
        encode_command(&mut self.bytes, words);
        self.count += 1;
    }
}

/// What a node has said to a batch.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Answers {
    pub(super) replies: Vec<Response>,
    /// The last one was too large: it is there in part, and those after it are missing.
    pub(super) is_cut: bool,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug> Stream for T {}

/// An open connection. It is of no use after an error, as answers would no longer match questions.
#[derive(Debug)]
pub(super) struct Link {
    stream: Box<dyn Stream>,
    client: Client,
    /// The selected database.
    db: u16,
}

impl Link {
    pub(super) async fn open(own: &Own, target: &Target) -> Result<Link, LinkError> {
        let opened = timeout(OPEN, Link::begin(own, target)).await;
        opened.map_err(|_| LinkError::Unreachable(format!("{} does not answer", target.address)))?
    }

    async fn begin(own: &Own, target: &Target) -> Result<Link, LinkError> {
        let failed =
            |error: io::Error| LinkError::Unreachable(format!("{}: {error}", target.address));
        let stream = TcpStream::connect(&target.address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let stream: Box<dyn Stream> = match &own.credentials {
            None => Box::new(stream),
            Some(credentials) => {
                let secured = secure(stream, own.cluster, target, credentials).await;
                Box::new(secured.map_err(|error| LinkError::Refused(trust::why_failed(&error)))?)
            }
        };
        let mut link = Link { stream, client: Client::default(), db: 0 };
        link.introduce(own, target).await?;
        Ok(link)
    }

    async fn introduce(&mut self, own: &Own, target: &Target) -> Result<(), LinkError> {
        let (from, secret) = (Peer::Config(own.server), own.secret.as_bytes());
        let hello = Hello::new(from, own.cluster, target.shard, target.incarnation, secret);
        check_node(&self.greet(&hello.words()).await?, target.node)
            .map_err(|found| LinkError::Unreachable(format!("{} is {found}", target.address)))?;
        self.greet(&[Verb::COMMAND, Verb::Client.name()]).await?;
        self.greet(&["HELLO", "3", "SETNAME", "pollux-console"]).await?;
        let mut manners = Batch::of(&[b"CLIENT", b"NO-TOUCH", b"ON"]);
        // An instance without shards refuses it, and needs none.
        manners.add(&[b"READONLY"]);
        let answers = self.exchange(&manners, GREETING_BYTES_MAX).await;
        answers.map(drop).map_err(|error| broken(&error))
    }

    /// Says something that must not be refused.
    async fn greet(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, LinkError> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let answers = self.exchange(&Batch::of(&words), GREETING_BYTES_MAX).await;
        match answers.map_err(|error| broken(&error))?.replies.pop() {
            // It takes our name for that of a node.
            Some(Response::Error(text)) if text == "ERR invalid node" => Err(LinkError::Outdated),
            Some(Response::Error(text)) => Err(LinkError::Refused(text)),
            answer => Ok(answer.unwrap_or(Response::Null)),
        }
    }

    /// Whether the node has not closed it meanwhile.
    pub(super) fn is_alive(&mut self) -> bool {
        let input = self.client.input();
        input.is_empty() && self.stream.read_buf(input).now_or_never().is_none()
    }

    /// Sends a batch to a database, and waits for the answers. Each may have `bytes_max`; one that is larger ends the connection.
    pub(super) async fn ask(
        &mut self,
        db: u16,
        batch: &Batch,
        bytes_max: usize,
    ) -> Result<Answers, LinkError> {
        let lost = |error: io::Error| LinkError::Lost(trust::why_failed(&error));
        // By itself: if it failed, the batch would go to another database.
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

    /// Reads what is there, or waits for something.
    async fn fill(&mut self, bytes_max: usize) -> io::Result<()> {
        self.client.input().reserve(READ_BYTES);
        if self.stream.read_buf(self.client.input()).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // Or a long reply would be decoded again for each packet.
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

async fn secure(
    stream: TcpStream,
    cluster: ClusterId,
    target: &Target,
    credentials: &Arc<Credentials>,
) -> io::Result<TlsStream<TcpStream>> {
    let node = Name::node(cluster, target.node).label();
    let name = ServerName::try_from(node).expect("the label of a node is a name");
    let connector = TlsConnector::from(Arc::new(credentials.connector(Role::Node)));
    connector.connect(name, stream).await
}

/// What it means that a node ends the connection before it has heard a command. In TLS that comes after the handshake.
fn broken(error: &io::Error) -> LinkError {
    match trust::explain(error) {
        Some(why) => LinkError::Refused(format!(
            "{why}. If the node is of an older version, upgrade its host"
        )),
        None => LinkError::Unreachable(error.to_string()),
    }
}
