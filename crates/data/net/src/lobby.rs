//! Accepted sockets that are no clients yet, because their first bytes decide what they are.
//!
//! A lobby has its own epoll, which the driver watches under the name of the listener. So a silent socket costs nothing.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use mio::Interest;
use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::unix::SourceFd;

use crate::address::Address;
use crate::inlet;
use crate::poll::Poll;
use crate::socket::Socket;

/// With more sockets than this, the oldest socket waits no longer.
const WAITING_MAX: usize = 256;
/// The first byte of a TLS connection (RFC 8446, section 5.1). No request of a client begins with this byte.
const TLS_HANDSHAKE: u8 = 22;

/// A connection that a listener has taken.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) socket: Socket,
    pub(crate) peer: Address,
    /// The address that the client has called, if a relay is between the client and the socket.
    pub(crate) called: Option<Address>,
    /// The client has begun a TLS handshake, although the listener does not require TLS.
    pub(crate) begins_tls: bool,
}

impl Arrival {
    pub(crate) fn new(socket: Socket, peer: Address) -> Arrival {
        Arrival { socket, peer, called: None, begins_tls: false }
    }
}

#[derive(Debug)]
pub(crate) enum Waiting {
    /// A client that may or may not speak TLS.
    Client(TcpStream, SocketAddr),
    /// An agent that is about to send the socket of a client.
    Agent(UnixStream),
}

impl Waiting {
    fn source(&mut self) -> &mut dyn Source {
        match self {
            Waiting::Client(socket, _) => socket,
            Waiting::Agent(socket) => socket,
        }
    }

    /// Decides by the input so far. A silent client counts as plain. `None`: an agent has sent no socket.
    fn into_arrival(self) -> Option<Arrival> {
        match self {
            Waiting::Client(socket, peer) => {
                let mut first = [0];
                let begins_tls = socket.peek(&mut first).is_ok() && first == [TLS_HANDSHAKE];
                Some(Arrival { begins_tls, ..Arrival::new(Socket::Tcp(socket), peer.into()) })
            }
            Waiting::Agent(stream) => {
                let (socket, client) = inlet::receive(&stream)?;
                let arrival = Arrival::new(Socket::Tcp(socket), client.peer.into());
                Some(Arrival { called: Some(client.called.into()), ..arrival })
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct Lobby {
    epoll: mio::Poll,
    events: mio::Events,
    /// In the order of arrival.
    waiting: BTreeMap<usize, Waiting>,
    entered: usize,
}

impl Lobby {
    /// `source`: the name of the listener in `poll`.
    pub(crate) fn new(poll: &Poll, source: usize) -> io::Result<Lobby> {
        let epoll = mio::Poll::new()?;
        poll.add_source(&mut SourceFd(&epoll.as_raw_fd()), source)?;
        let events = mio::Events::with_capacity(1);
        Ok(Lobby { epoll, events, waiting: BTreeMap::new(), entered: 0 })
    }

    pub(crate) fn enter(&mut self, mut socket: Waiting) -> io::Result<()> {
        self.entered += 1;
        let token = mio::Token(self.entered);
        self.epoll.registry().register(socket.source(), token, Interest::READABLE)?;
        self.waiting.insert(self.entered, socket);
        Ok(())
    }

    /// The next connection that has input, or that has waited longest in a full lobby.
    pub(crate) fn next(&mut self) -> Option<Arrival> {
        while let Some(&oldest) = self.waiting.keys().next() {
            self.epoll.poll(&mut self.events, Some(Duration::ZERO)).ok()?;
            let ready = self.events.iter().next().map(|event| event.token().0);
            let number = ready.or((self.waiting.len() > WAITING_MAX).then_some(oldest))?;
            let mut socket = self.waiting.remove(&number)?;
            // This fails only for a socket that epoll does not know.
            let _ = self.epoll.registry().deregister(socket.source());
            if let Some(arrival) = socket.into_arrival() {
                return Some(arrival);
            }
        }
        None
    }
}
