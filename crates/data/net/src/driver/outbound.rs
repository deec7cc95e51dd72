//! Connections that begin here without blocking, for the loop that owns the driver.
//!
//! ```text
//!   connect --> Token     output may be appended at once; it leaves when the connection is ready
//!                 |--> Received, Ended    as for an accepted connection
//!                 `--> Closed(Failed)     refused, not ready in time, or broken later
//! ```
//!
//! The driver does not connect again, and looks up no names: both are for the owner to decide.
//!
//! A socket that is still connecting needs no state of its own here. Linux reports it as neither readable nor writable
//! (`tcp_poll`), and `send` and `recv` answer EAGAIN until it is connected, or the reason why it never will be
//! (`sk_stream_wait_connect`, `tcp_recvmsg`).

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use rustls::pki_types::ServerName;
use socket2::SockRef;

use super::{Driver, Token};
use crate::address::Address;
use crate::connection::Connection;
use crate::connector::TlsConnector;
use crate::encrypted::Encrypted;
use crate::listener::{self, TcpOptions};
use crate::socket::Socket;

impl Driver {
    /// Begins a connection to `address`, which must be ready within `patience`.
    ///
    /// # Errors
    /// What the system refuses at once, such as an address without a route. Later failures are an
    /// [`Event::Closed`](crate::Event::Closed).
    pub fn connect(
        &mut self,
        address: SocketAddr,
        options: &TcpOptions,
        patience: Duration,
    ) -> io::Result<Token> {
        self.begin(address, options, patience, None)
    }

    /// As [`Driver::connect`], for an encrypted connection; `patience` includes the handshake. `name` is the host that was
    /// asked for: a name, an IP address or a node's label. The rules of the connector say whether the certificate must have it.
    pub fn connect_tls(
        &mut self,
        address: SocketAddr,
        options: &TcpOptions,
        patience: Duration,
        connector: &TlsConnector,
        name: &str,
    ) -> io::Result<Token> {
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let encrypted = Encrypted::connecting(connector, name)?;
        self.begin(address, options, patience, Some(encrypted))
    }

    /// A connection to a socket in the file system; it is ready at once.
    ///
    /// # Errors
    /// Nobody listens there, or too many wait to be accepted.
    pub fn connect_unix(&mut self, path: &Path) -> io::Result<Token> {
        let socket = Socket::Unix(mio::net::UnixStream::connect(path)?);
        let address = Address::Unix(path.into());
        self.insert(Connection::new(socket, address.clone(), address, None))
    }

    fn begin(
        &mut self,
        address: SocketAddr,
        options: &TcpOptions,
        patience: Duration,
        encrypted: Option<Box<Encrypted>>,
    ) -> io::Result<Token> {
        let socket = mio::net::TcpStream::connect(address)?;
        listener::set_up(&SockRef::from(&socket), options.keepalive)?;
        let (local, peer) = (Address::Ip(socket.local_addr()?), Address::Ip(address));
        let mut connection = Connection::new(Socket::Tcp(socket), peer, local, encrypted);
        connection.is_connecting = true;
        // The announcement that it is connected has the next `flush` send what waits.
        connection.write_blocked = true;
        let token = self.insert(connection)?;
        self.limit_set_up(token, patience);
        Ok(token)
    }
}
