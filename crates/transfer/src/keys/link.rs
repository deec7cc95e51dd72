//! The connection to a master, on which this process speaks as a client who may do everything.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use api::{NodeAccess, TargetNode};
use base::ClusterId;
use protocol::Verb;
use protocol::client::Client;
use protocol::handshake::{Hello, Peer, check_node};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use trust::{Credentials, Name, Role};
use wire::resp::response::{Response, ResponseLimits};

use crate::error::TransferError;

const CONNECT: Duration = Duration::from_secs(5);
/// A node may be busy with a long command of somebody else.
const ANSWER: Duration = Duration::from_secs(60);
/// The longest answer is a stream, which comes as a whole.
const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 1 << 30, depth_max: 4 };

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Link {
    /// For messages.
    node: String,
    stream: Box<dyn Stream>,
    client: Client,
}

impl Link {
    pub(super) fn open(
        node: &TargetNode,
        cluster: ClusterId,
        access: &NodeAccess,
    ) -> Result<Link, TransferError> {
        let name = format!("{} at {}", node.node, node.address);
        let failed = |why: &dyn std::fmt::Display| {
            TransferError::Refused(format!("cannot reach {name}: {why}"))
        };
        let address = node.address.parse::<SocketAddr>().map_err(|error| failed(&error))?;
        let stream = TcpStream::connect_timeout(&address, CONNECT).and_then(|stream| {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(ANSWER))?;
            stream.set_write_timeout(Some(ANSWER))?;
            Ok(stream)
        });
        let stream = stream.map_err(|error| failed(&error))?;
        let stream: Box<dyn Stream> = match &access.credentials {
            None => Box::new(stream),
            Some(file) => {
                let credentials = Credentials::open(file).map_err(|error| failed(&error))?;
                let label = Name::node(cluster, node.node).label();
                let label = ServerName::try_from(label).expect("the label of a node is a name");
                let rules = Arc::new(credentials.connector(Role::Node));
                let tls = ClientConnection::new(rules, label).map_err(|error| failed(&error))?;
                Box::new(StreamOwned::new(tls, stream))
            }
        };
        let mut link = Link { node: name, stream, client: Client::new(LIMITS) };
        let secret = access.secret.as_bytes();
        link.client
            .queue(&Hello::new(Peer::Agent, cluster, node.shard, node.incarnation, secret).words());
        let reply = link.exchange()?.pop().unwrap_or(Response::Null);
        check_node(&reply, node.node).map_err(|found| link.failed(&format!("it is {found}")))?;
        link.call(&[Verb::COMMAND.as_bytes(), Verb::Client.name().as_bytes()])?;
        Ok(link)
    }

    /// Adds a request to the next [`exchange`](Self::exchange).
    pub(super) fn queue(&mut self, words: &[&[u8]]) {
        self.client.queue(words);
    }

    /// Sends the queued requests and returns their replies. An error reply is an error.
    pub(super) fn exchange(&mut self) -> Result<Vec<Response>, TransferError> {
        self.client.exchange(&mut self.stream).map_err(|error| self.failed(&error))
    }

    pub(super) fn call(&mut self, words: &[&[u8]]) -> Result<Response, TransferError> {
        self.client.call(&mut self.stream, words).map_err(|error| self.failed(&error))
    }

    pub(super) fn failed(&self, why: &dyn std::fmt::Display) -> TransferError {
        TransferError::Refused(format!("{}: {why}", self.node))
    }
}
