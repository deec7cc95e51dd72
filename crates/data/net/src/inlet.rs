//! The inlet of a listener: a Unix socket by which the agent of this host adds clients that a relay has passed on.
//!
//! ```text
//!   client --> relay of another host --> agent of this host --socket, client's address--> inlet --> Event::Accepted
//! ```
//!
//! The owner of the listener cannot tell such a client from a direct client, and the agent copies none of its bytes.
//! Abstract names have no permissions, so both sides check the user.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr as UnixAddress;
use std::time::Duration;

use mio::net::{TcpStream, UnixListener, UnixStream};

use crate::passing::{PassingStream, receive_with_socket};

/// So many listeners that share an address get an inlet.
const SHARING_MAX: usize = 64;
/// Connecting waits only if the queue of the inlet is full.
const PATIENCE: Duration = Duration::from_millis(1);
/// Two addresses of IPv6 fit.
const MESSAGE_BYTES_MAX: usize = 128;

/// A client's connection as the relay has seen it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RelayedClient {
    pub peer: SocketAddr,
    /// The address of the relay.
    pub called: SocketAddr,
}

impl RelayedClient {
    /// Reads the text of `Display`.
    pub fn parse(text: &str) -> Option<RelayedClient> {
        let (peer, called) = text.split_once(' ')?;
        Some(RelayedClient { peer: peer.parse().ok()?, called: called.parse().ok()? })
    }
}

impl std::fmt::Display for RelayedClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.peer, self.called)
    }
}

/// `place`: the number of the listener among those that share the address.
fn name(address: SocketAddr, place: Option<usize>) -> String {
    match place {
        None => format!("pollux/inlet/{address}"),
        Some(place) => format!("pollux/inlet/{address}/{place}"),
    }
}

/// Opens the inlet of a listener at `address`. `None`: no name is free.
pub(crate) fn open(address: SocketAddr, is_shared: bool) -> Option<UnixListener> {
    let bind = |place| {
        UnixListener::bind_addr(&UnixAddress::from_abstract_name(name(address, place)).ok()?).ok()
    };
    if is_shared { (0..SHARING_MAX).map(Some).find_map(bind) } else { bind(None) }
}

/// Reads the message of [`Inlet::send`].
pub(crate) fn receive(stream: &UnixStream) -> Option<(TcpStream, RelayedClient)> {
    let mut message = [0; MESSAGE_BYTES_MAX];
    let (length, socket) = receive_with_socket(stream.as_fd(), &mut message).ok()?;
    let client = RelayedClient::parse(str::from_utf8(&message[..length]).ok()?)?;
    let socket = std::net::TcpStream::from(socket?);
    socket.set_nonblocking(true).ok()?;
    Some((TcpStream::from_std(socket), client))
}

/// A connection to the inlet of a listener, for one client.
#[derive(Debug)]
pub struct Inlet(PassingStream);

impl Inlet {
    /// `None`: no process of this user listens at `address`. Listeners that share the address take turns: `turn` remembers whose
    /// turn is next.
    pub fn connect(address: SocketAddr, turn: &mut usize) -> Option<Inlet> {
        let shared = (0..SHARING_MAX).map(|step| Some((*turn + step) % SHARING_MAX));
        let (place, stream) = [None].into_iter().chain(shared).find_map(|place| {
            Some((place, PassingStream::connect(&name(address, place), PATIENCE).ok()??))
        })?;
        *turn = place.map_or(0, |place| place + 1);
        Some(Inlet(stream))
    }

    pub fn send(self, socket: BorrowedFd<'_>, client: RelayedClient) -> io::Result<()> {
        self.0.send_with_socket(client.to_string().as_bytes(), socket)
    }
}
