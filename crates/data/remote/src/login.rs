//! Connects to a server, and authenticates.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use net::{Stream, TlsConnector};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use crate::{Connection, Signals};

/// The address of a server, and the credentials for it.
#[derive(Clone, Default)]
pub struct Login {
    pub host: String,
    pub port: u16,
    pub tls: Option<TlsConnector>,
    /// The name that the certificate must have, if the rules of `tls` compare names.
    pub tls_name: Option<String>,
    /// Empty: the default user.
    pub user: String,
    /// Empty: no AUTH.
    pub password: String,
    /// The longest wait for the connection, and later for a byte.
    pub timeout: Duration,
    /// The local address. Empty: the system chooses.
    pub source: String,
}

/// Without the password.
impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Login {
    /// Connects, and logs in.
    pub fn open(&self, signals: &Arc<Signals>) -> Result<Connection, String> {
        let mut connection = self.connect(signals)?;
        self.log_in(&mut connection, "the server refuses the login")?;
        Ok(connection)
    }

    pub fn connect(&self, signals: &Arc<Signals>) -> Result<Connection, String> {
        let Login { host, port, timeout, .. } = self;
        let addresses = (host.as_str(), *port)
            .to_socket_addrs()
            .map_err(|error| format!("{host} is no address: {error}"))?;
        let mut failure = format!("{host} has no address");
        for address in addresses {
            match dial(&address, *timeout, &self.source) {
                Ok(socket) => {
                    let failed = |error: io::Error| match error.kind() {
                        io::ErrorKind::WouldBlock => format!(
                            "cannot begin with {address}: no answer to TLS; the port may be a plain port"
                        ),
                        _ => format!("cannot begin with {address}: {error}"),
                    };
                    return self.prepare(socket, signals).map_err(failed);
                }
                Err(error) => failure = format!("cannot connect to {address}: {error}"),
            }
        }
        Err(failure)
    }

    fn prepare(&self, socket: TcpStream, signals: &Arc<Signals>) -> io::Result<Connection> {
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(self.timeout))?;
        let socket = match (&self.tls, &self.tls_name) {
            (Some(tls), Some(name)) => {
                Stream::Encrypted(Box::new(tls.connect_to(name, socket, self.timeout)?))
            }
            (tls, _) => Stream::begin(socket, tls.as_ref(), self.timeout)?,
        };
        Connection::new(socket, self.timeout, Arc::clone(signals))
    }

    /// Logs in if user and password are the same word, which may be only the password of the default user.
    /// Returns whether the word is a user. It is first sent as a password, because a server logs the names of refused users.
    pub fn log_in_by_word(
        &self,
        connection: &mut Connection,
        refusal: &str,
    ) -> Result<bool, String> {
        let as_password = Login { user: String::new(), ..self.clone() }.log_in(connection, refusal);
        if as_password.is_ok() && !connection.list(&["ACL", "USERS"])?.contains(&self.user) {
            return Ok(false);
        }
        self.log_in(connection, refusal).map(|()| true).or_else(|_| as_password.map(|()| false))
    }

    /// `refusal`: the beginning of the error for a wrong password.
    pub fn log_in(&self, connection: &mut Connection, refusal: &str) -> Result<(), String> {
        let pong = connection.say(&["PING"])?;
        // A server that wants a password first is alive as well.
        let may_go_on = ["+PONG", "-NOAUTH", "-NOPERM", "-ERR operation not permitted"];
        if !may_go_on.iter().any(|start| pong.starts_with(start)) {
            return Err(format!("the server answered PING by '{pong}'"));
        }
        let answer = match (self.user.as_str(), self.password.as_str()) {
            (_, "") => return Ok(()),
            ("", password) => connection.say(&["AUTH", password])?,
            (user, password) => connection.say(&["AUTH", user, password])?,
        };
        // The error for an unknown command repeats the arguments.
        let answer = answer.split(", with args").next().unwrap_or_default();
        if answer.starts_with('+') { Ok(()) } else { Err(format!("{refusal}: {answer}")) }
    }
}

/// Connects, from the address `source` if it is not empty.
fn dial(address: &SocketAddr, timeout: Duration, source: &str) -> io::Result<TcpStream> {
    if source.is_empty() {
        return TcpStream::connect_timeout(address, timeout);
    }
    let invalid =
        |_| io::Error::new(io::ErrorKind::InvalidInput, format!("bind-source-addr: {source}"));
    let source: IpAddr = source.parse().map_err(invalid)?;
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    // How long a connection may take, too.
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, Some(timeout))?;
    rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
    rustix::net::connect(&socket, address)?;
    Ok(TcpStream::from(socket))
}
