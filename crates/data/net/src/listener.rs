//! Listening sockets: opened and closed while the driver runs.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::Network;
use socket2::{Domain, Protocol, SockRef, TcpKeepalive, Type};

use crate::address::Address;
use crate::filter;
use crate::lobby::{Arrival, Lobby, Waiting};
use crate::passing::is_of_same_user;
use crate::socket::Socket;
use crate::tls::TlsAcceptor;

/// Names a listener of a driver; never reused in the driver's life.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ListenerId(pub(crate) u32);

/// How accepted sockets are set up.
#[derive(Clone, Copy, Debug)]
pub struct TcpOptions {
    /// Connections the system queues before it refuses (`tcp-backlog`).
    pub backlog: u32,
    /// Idle time after which the peer is probed (`tcp-keepalive`); zero turns it off.
    pub keepalive: Duration,
    /// Listens although this host may not have the address yet.
    pub without_address: bool,
    /// Others of the same user may listen there too, if they say the same. The system gives each connection to one of them.
    pub shares_address: bool,
    /// Takes those only who are admitted: see [`Driver::set_admission`](crate::Driver::set_admission).
    pub is_guarded: bool,
    /// Also takes the clients that relays pass on: see [`Inlet`](crate::Inlet).
    pub has_inlet: bool,
    /// A listener without TLS also takes clients with TLS, while the driver has [an acceptor](crate::Driver::set_tls).
    /// A client is then accepted only when it has sent something.
    pub offers_tls: bool,
}

impl Default for TcpOptions {
    fn default() -> TcpOptions {
        TcpOptions {
            backlog: 511,
            keepalive: Duration::from_secs(300),
            without_address: false,
            shares_address: false,
            is_guarded: false,
            has_inlet: false,
            offers_tls: false,
        }
    }
}

#[derive(Debug)]
pub(crate) enum Bound {
    Tcp(mio::net::TcpListener),
    Unix(mio::net::UnixListener, Arc<Path>),
    /// The inlet of another listener.
    Inlet(mio::net::UnixListener, ListenerId),
}

#[derive(Debug)]
pub(crate) struct Listener {
    pub(crate) id: ListenerId,
    pub(crate) socket: Bound,
    /// Its connections are encrypted.
    pub(crate) tls: Option<TlsAcceptor>,
    pub(crate) is_guarded: bool,
    /// It could not accept, and is not tried before this.
    pub(crate) retry_at: Option<Instant>,
    /// It could not accept, which was told, and has not accepted since.
    pub(crate) has_failed: bool,
    filter: Filter,
    keepalive: Duration,
    /// Only for an inlet, and for a listener that offers TLS.
    pub(crate) lobby: Option<Lobby>,
}

/// Whether the system drops attempts to connect; see [`filter`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Filter {
    Never,
    /// With the socket's count of drops when it was read last.
    Attached(u32),
    /// Connections in the queue may still have it.
    Removed,
}

impl Listener {
    pub(crate) fn new(
        id: ListenerId,
        socket: Bound,
        options: &TcpOptions,
        tls: Option<TlsAcceptor>,
    ) -> Listener {
        let TcpOptions { keepalive, is_guarded, .. } = *options;
        let mut listener = Listener {
            id,
            socket,
            tls,
            is_guarded,
            retry_at: None,
            has_failed: false,
            filter: Filter::Never,
            keepalive,
            lobby: None,
        };
        listener.set_keepalive(keepalive);
        listener
    }

    /// The name by which the owner of the driver knows this listener. An inlet has the name of its listener.
    pub(crate) fn name(&self) -> ListenerId {
        match self.socket {
            Bound::Inlet(_, listener) => listener,
            Bound::Tcp(_) | Bound::Unix(..) => self.id,
        }
    }

    /// Sets up the sockets that it accepts from now on: they have the options of the listening one (Linux copies all of them), which saves
    /// five system calls for each. Options that the system refuses are no reason to serve nobody.
    pub(crate) fn set_keepalive(&mut self, keepalive: Duration) {
        self.keepalive = keepalive;
        if let Bound::Tcp(socket) = &self.socket {
            let _ = set_up(&SockRef::from(socket), keepalive);
        }
    }

    /// Attaches a filter that drops attempts from these networks. If that fails, they are refused one by one.
    pub(crate) fn block(&mut self, networks: &[Network]) {
        let Bound::Tcp(socket) = &self.socket else { return };
        let socket = SockRef::from(socket);
        let drops = match self.filter {
            Filter::Attached(drops) => Ok(drops),
            Filter::Never | Filter::Removed => filter::drops(&socket),
        };
        if let Ok(drops) = drops
            && filter::attach(&socket, networks).is_ok()
        {
            self.filter = Filter::Attached(drops);
        }
    }

    /// Ends [`Listener::block`].
    pub(crate) fn unblock(&mut self) {
        if let (Bound::Tcp(socket), Filter::Attached(_)) = (&self.socket, self.filter) {
            // It fails only if there is no filter, or a locked one.
            let _ = SockRef::from(socket).detach_filter();
            self.filter = Filter::Removed;
        }
    }

    /// Attempts that were dropped since the last call, while networks were blocked.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        let (Bound::Tcp(socket), Filter::Attached(before)) = (&self.socket, &mut self.filter)
        else {
            return 0;
        };
        let drops = filter::drops(&SockRef::from(socket)).unwrap_or(*before);
        drops.wrapping_sub(std::mem::replace(before, drops)).into()
    }

    /// Takes the next connection of the lobby or the queue. `None`: the connection of the queue has not become a client yet.
    /// `has_acceptor`: the driver could serve a client that begins with TLS.
    pub(crate) fn accept(&mut self, has_acceptor: bool) -> io::Result<Option<Arrival>> {
        if let Some(arrival) = self.lobby.as_mut().and_then(Lobby::next) {
            let _ = set_up(&SockRef::from(&arrival.socket), self.keepalive);
            return Ok(Some(arrival));
        }
        match &self.socket {
            Bound::Tcp(socket) => {
                let (socket, peer) = socket.accept()?;
                if self.filter != Filter::Never {
                    // An inherited filter does no harm, but keeps its memory for as long as the connection lasts.
                    let _ = SockRef::from(&socket).detach_filter();
                }
                match self.lobby.as_mut().filter(|_| has_acceptor) {
                    Some(lobby) => lobby.enter(Waiting::Client(socket, peer)).map(|()| None),
                    None => Ok(Some(Arrival::new(Socket::Tcp(socket), Address::Ip(peer)))),
                }
            }
            Bound::Unix(socket, path) => {
                let (socket, _) = socket.accept()?;
                Ok(Some(Arrival::new(Socket::Unix(socket), Address::Unix(Arc::clone(path)))))
            }
            Bound::Inlet(socket, _) => {
                let (agent, _) = socket.accept()?;
                if let Some(lobby) = &mut self.lobby
                    && is_of_same_user(agent.as_fd())?
                {
                    lobby.enter(Waiting::Agent(agent))?;
                }
                Ok(None)
            }
        }
    }

    /// `None`: this is no TCP socket.
    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        match &self.socket {
            Bound::Tcp(socket) => socket.local_addr().ok(),
            Bound::Unix(..) | Bound::Inlet(..) => None,
        }
    }
}

/// The path of a Unix socket goes with its listener.
impl Drop for Listener {
    fn drop(&mut self) {
        if let Bound::Unix(_, path) = &self.socket {
            // Somebody may have removed it, which is as good.
            let _ = fs::remove_file(path);
        }
    }
}

impl Bound {
    /// What epoll watches.
    pub(crate) fn source(&mut self) -> &mut dyn mio::event::Source {
        match self {
            Bound::Tcp(socket) => socket,
            Bound::Unix(socket, _) | Bound::Inlet(socket, _) => socket,
        }
    }
}

/// A bound, listening, non-blocking socket. An address left in TIME_WAIT by a predecessor may be
/// taken over; one that is in use may not.
pub(crate) fn open(address: SocketAddr, options: &TcpOptions) -> io::Result<Bound> {
    let domain = Domain::for_address(address);
    let socket = socket2::Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(options.shares_address)?;
    socket.set_nonblocking(true)?;
    if options.without_address && address.is_ipv4() {
        socket.set_freebind_v4(true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(backlog(options))?;
    Ok(Bound::Tcp(mio::net::TcpListener::from_std(socket.into())))
}

/// The same at a path of the file system, with these permission bits if not 0. A socket that a predecessor has left
/// there is replaced, and so is an empty file, as `mktemp` makes one; a socket that somebody listens at, or another kind
/// of file, is `AddrInUse`.
pub(crate) fn open_unix(path: &Path, mode: u32, options: &TcpOptions) -> io::Result<Bound> {
    if let Ok(found) = fs::symlink_metadata(path) {
        let is_left = found.file_type().is_socket() && UnixStream::connect(path).is_err();
        let is_empty = found.is_file() && found.len() == 0;
        if !is_left && !is_empty {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        fs::remove_file(path)?;
    }
    let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&socket2::SockAddr::unix(path)?)?;
    if mode != 0 {
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    socket.listen(backlog(options))?;
    Ok(Bound::Unix(mio::net::UnixListener::from_std(socket.into()), path.into()))
}

fn backlog(options: &TcpOptions) -> i32 {
    i32::try_from(options.backlog).unwrap_or(i32::MAX)
}

/// Small replies must not wait for acknowledgements, and dead peers must be noticed.
pub(crate) fn set_up(socket: &socket2::Socket, keepalive: Duration) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    if keepalive.is_zero() {
        return socket.set_keepalive(false);
    }
    let third = (keepalive / 3).max(Duration::from_secs(1));
    let probes = TcpKeepalive::new().with_time(keepalive).with_interval(third).with_retries(3);
    socket.set_tcp_keepalive(&probes)
}
