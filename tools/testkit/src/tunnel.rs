//! A plain door to the node address of a node, for clients of tests: behind it the certificate of another process is shown.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use net::{Stream, TlsConnector};
use trust::{Credentials, Role};

const PATIENCE: Duration = Duration::from_secs(10);

/// Where one connection is taken and passed on to `node` (`node-1`) at `address`.
pub fn open(
    credentials: &Arc<Credentials>,
    node: &str,
    address: SocketAddr,
) -> io::Result<SocketAddr> {
    let tls = TlsConnector::from(credentials.connector(Role::Node));
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    let stream = Stream::Encrypted(Box::new(tls.connect_to(node, socket, PATIENCE)?));
    stream.socket().set_read_timeout(None)?;
    let (mut from_node, mut to_node) = stream.split()?;
    let door = TcpListener::bind("127.0.0.1:0")?;
    let at = door.local_addr()?;
    thread::spawn(move || -> io::Result<()> {
        let (mut client, _) = door.accept()?;
        client.set_nodelay(true)?;
        let mut replies = client.try_clone()?;
        thread::spawn(move || {
            // The end of either side ends both.
            drop(io::copy(&mut from_node, &mut replies));
            drop(replies.shutdown(Shutdown::Both));
        });
        drop(io::copy(&mut client, &mut to_node));
        to_node.socket().shutdown(Shutdown::Both)
    });
    Ok(at)
}
