//! The connection to a master, on which this process speaks as a client who may do everything.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::{NodeAccess, TargetNode};
use base::ClusterId;
use protocol::Verb;
use protocol::handshake::{Hello, Peer, check_node};
use remote::{Connection, Login, Signals};
use trust::{Credentials, Name, Role};
use wire::resp::response::{Response, encode_command};

use crate::error::TransferError;

const CONNECT: Duration = Duration::from_secs(5);
/// A node may be busy with a long command of somebody else.
const ANSWER: Duration = Duration::from_secs(60);
/// The most arrays inside arrays in a reply to a [`Link`].
const REPLY_DEPTH_MAX: usize = 4;

/// Returns the connection, and the reply to `POLLUX CLIENT`. Only a migration has `arguments`.
pub(crate) fn connect(
    node: &TargetNode,
    access: (ClusterId, &NodeAccess),
    arguments: &[&str],
    signals: &Arc<Signals>,
) -> Result<(Connection, Response), String> {
    let mut connection = introduce(node, access, signals)?;
    let reply = connection.call(&Verb::Client.words(arguments)).and_then(accepted);
    Ok((connection, reply.map_err(|why| unreachable(node, &why))?))
}

/// Returns a connection for internal commands.
pub(crate) fn introduce(
    node: &TargetNode,
    (cluster, access): (ClusterId, &NodeAccess),
    signals: &Arc<Signals>,
) -> Result<Connection, String> {
    let open = || {
        let address = node.address.parse::<SocketAddr>().map_err(|error| error.to_string())?;
        let credentials = access.credentials.as_deref().map(Credentials::open).transpose();
        let tls = credentials
            .map_err(|error| error.to_string())?
            .map(|it| it.connector(Role::Node).into());
        let (host, tls_name) =
            (address.ip().to_string(), Some(Name::node(cluster, node.node).label()));
        let login = Login {
            host,
            port: address.port(),
            tls,
            tls_name,
            timeout: CONNECT,
            ..Login::default()
        };
        let mut connection = login.connect(signals)?;
        connection.set_timeout(ANSWER)?;
        let hello = Hello::new(
            Peer::Agent,
            cluster,
            node.shard,
            node.incarnation,
            access.secret.as_bytes(),
        );
        let greeting = accepted(connection.call(&hello.words())?)?;
        check_node(&greeting, node.node).map_err(|found| format!("it is {found}"))?;
        Ok(connection)
    };
    open().map_err(|why: String| unreachable(node, &why))
}

fn unreachable(node: &TargetNode, why: &str) -> String {
    format!("cannot reach {} at {}: {why}", node.node, node.address)
}

fn accepted(reply: Response) -> Result<Response, String> {
    if let Response::Error(why) = reply { Err(why) } else { Ok(reply) }
}

pub(super) struct Link {
    /// For messages.
    node: String,
    connection: Connection,
    /// The queued requests, and their number.
    queued: (Vec<u8>, usize),
}

impl Link {
    pub(super) fn open(
        node: &TargetNode,
        cluster: ClusterId,
        access: &NodeAccess,
    ) -> Result<Link, TransferError> {
        let (connection, _) = connect(node, (cluster, access), &[], &Arc::default())
            .map_err(TransferError::Refused)?;
        Ok(Link::new(format!("{} at {}", node.node, node.address), connection))
    }

    fn new(node: String, mut connection: Connection) -> Link {
        connection.data_limits.depth_max = REPLY_DEPTH_MAX;
        Link { node, connection, queued: Default::default() }
    }

    /// Adds a request to the next [`exchange`](Self::exchange).
    pub(super) fn queue(&mut self, words: &[&[u8]]) {
        encode_command(&mut self.queued.0, words);
        self.queued.1 += 1;
    }

    /// Sends the queued requests and returns their replies. An error reply is an error.
    pub(super) fn exchange(&mut self) -> Result<Vec<Response>, TransferError> {
        let (requests, count) = std::mem::take(&mut self.queued);
        self.connection.write(&requests).map_err(|why| self.failed(&why))?;
        // A master that was replaced closes the connection after its refusal, so each reply is looked at before the next.
        let replies = (0..count).map(|_| accepted(self.connection.replies(1)?.remove(0)));
        replies.collect::<Result<_, _>>().map_err(|why| self.failed(&why))
    }

    pub(super) fn call(&mut self, words: &[&[u8]]) -> Result<Response, TransferError> {
        self.queue(words);
        Ok(self.exchange()?.pop().unwrap_or(Response::Null))
    }

    pub(super) fn failed(&self, why: &dyn std::fmt::Display) -> TransferError {
        TransferError::Refused(format!("{}: {why}", self.node))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::net::TcpListener;

    use super::*;

    /// A silent server, and a connection that has received these replies already.
    pub(crate) fn with_replies(replies: &str) -> (TcpListener, Connection) {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let (host, port) = ("127.0.0.1".to_owned(), server.local_addr().unwrap().port());
        let login = Login { host, port, timeout: CONNECT, ..Login::default() };
        let mut connection = login.connect(&Arc::default()).unwrap();
        connection.unread().extend_from_slice(replies.as_bytes());
        (server, connection)
    }

    pub(crate) fn nested(depth: usize) -> String {
        "*1\r\n".repeat(depth) + ":1\r\n"
    }

    #[test]
    fn replies_have_at_most_four_levels() {
        let (_server, connection) = with_replies(&[4, 5].map(nested).concat());
        let mut link = Link::new("node".to_owned(), connection);
        assert_eq!([(); 2].map(|()| link.call(&[b"PING"]).is_ok()), [true, false]);
    }
}
