//! Connects to a node of the own cluster, for agents, the data browser and the links between regions.
//!
//! ```text
//!   TCP --> TLS, if links are encrypted: the certificate names the node --> POLLUX HELLO: the reply names the node
//! ```
//!
//! Both ends are checked: the node refuses a wrong cluster, shard, incarnation or secret, and its reply must name the expected node.
//! So a process that has reused the address gets no command. The caller sets the timeout.

use std::sync::Arc;
use std::{fmt, io};

use base::{ClusterId, Incarnation, NodeId, ShardId};
use protocol::client::Client;
use protocol::handshake::{Hello, Peer, check_node};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use trust::{Credentials, Name, Role};
use wire::resp::response::{Response, ResponseLimits};

const GREETING_LIMITS: ResponseLimits = ResponseLimits { bytes_max: 16 << 10, depth_max: 4 };

/// A connection, plain or encrypted.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug> Stream for T {}

/// How this process identifies itself to the nodes of its cluster.
#[derive(Clone)]
pub struct Identity {
    pub cluster: ClusterId,
    pub from: Peer,
    /// The secret of the cluster.
    pub secret: String,
    /// `None`: links are plain.
    pub credentials: Option<Arc<Credentials>>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("from", &self.from).finish_non_exhaustive()
    }
}

/// The node that is expected at an address.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// `ip:port`
    pub address: &'a str,
    pub shard: ShardId,
    pub node: NodeId,
    pub incarnation: Incarnation,
}

/// The step at which a connection has failed.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("{0}")]
    Connect(io::Error),
    #[error("{}", trust::why_failed(.0))]
    Tls(io::Error),
    /// With TLS, a certificate that the node rejects shows only here.
    #[error("{}", trust::why_failed(.0))]
    Greeting(io::Error),
    /// The error reply of the node.
    #[error("{0}")]
    Refused(String),
    #[error("{address} is {found}")]
    OtherNode { address: String, found: String },
}

impl Identity {
    /// Returns a connection on which the node accepts the internal commands.
    pub async fn connect(&self, target: Target<'_>) -> Result<Box<dyn Stream>, DialError> {
        let Target { address, shard, node, incarnation } = target;
        let stream = TcpStream::connect(address).await.map_err(DialError::Connect)?;
        stream.set_nodelay(true).map_err(DialError::Connect)?;
        let mut stream: Box<dyn Stream> = match &self.credentials {
            None => Box::new(stream),
            Some(credentials) => {
                let name = ServerName::try_from(Name::node(self.cluster, node).label());
                let name = name.expect("the label of a node is a name");
                let connector = TlsConnector::from(Arc::new(credentials.connector(Role::Node)));
                Box::new(connector.connect(name, stream).await.map_err(DialError::Tls)?)
            }
        };
        let hello = Hello::new(self.from, self.cluster, shard, incarnation, self.secret.as_bytes());
        match call(&mut stream, &hello.words()).await.map_err(DialError::Greeting)? {
            Response::Error(text) => Err(DialError::Refused(text)),
            reply => match check_node(&reply, node) {
                Ok(()) => Ok(stream),
                Err(found) => Err(DialError::OtherNode { address: address.to_owned(), found }),
            },
        }
    }
}

async fn call(stream: &mut impl Stream, words: &[impl AsRef<[u8]>]) -> io::Result<Response> {
    let mut client = Client::new(GREETING_LIMITS);
    client.queue(words);
    stream.write_all(&client.take_requests()).await?;
    stream.flush().await?;
    loop {
        if let Some(reply) = client.next_reply().map_err(io::Error::other)? {
            return Ok(reply);
        }
        if stream.read_buf(client.input()).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
