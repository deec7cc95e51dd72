//! Opens and closes the listeners of a driver.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::{Driver, LISTENER_BIT};
use crate::inlet;
use crate::listener::{self, Bound, Listener, ListenerId, TcpOptions};
use crate::lobby::Lobby;
use crate::tls::TlsAcceptor;

impl Driver {
    /// Accepts connections at `address` from the next `wait` on.
    pub fn listen(&mut self, address: SocketAddr, options: &TcpOptions) -> io::Result<ListenerId> {
        let socket = listener::open(address, options)?;
        self.add_listener(socket, options, None)
    }

    /// As [`Driver::listen`], for connections that are encrypted.
    pub fn listen_tls(
        &mut self,
        address: SocketAddr,
        options: &TcpOptions,
        acceptor: TlsAcceptor,
    ) -> io::Result<ListenerId> {
        let socket = listener::open(address, options)?;
        self.add_listener(socket, options, Some(acceptor))
    }

    /// Has the listeners that require or offer TLS use this acceptor for later connections.
    pub fn set_tls(&mut self, acceptor: &TlsAcceptor) {
        for tls in self.listeners.iter_mut().filter_map(|listener| listener.tls.as_mut()) {
            *tls = acceptor.clone();
        }
        self.offered_tls = Some(acceptor.clone());
    }

    /// Listeners that [offer TLS](TcpOptions::offers_tls) take only plain clients from now on.
    pub fn withdraw_tls(&mut self) {
        self.offered_tls = None;
    }

    /// Accepts connections at a path of the file system, which gets the permission bits `mode` if not 0. The path is
    /// removed when the listener goes.
    ///
    /// # Errors
    /// `AddrInUse` when somebody listens there, or the path is no socket.
    pub fn listen_unix(
        &mut self,
        path: &Path,
        mode: u32,
        options: &TcpOptions,
    ) -> io::Result<ListenerId> {
        let socket = listener::open_unix(path, mode, options)?;
        self.add_listener(socket, options, None)
    }

    pub(super) fn add_listener(
        &mut self,
        mut socket: Bound,
        options: &TcpOptions,
        tls: Option<TlsAcceptor>,
    ) -> io::Result<ListenerId> {
        let id = ListenerId(self.listeners_opened);
        let source = LISTENER_BIT | id.0 as usize;
        self.poll.add_source(socket.source(), source)?;
        self.listeners_opened += 1;
        let has_lobby = options.offers_tls || matches!(socket, Bound::Inlet(..));
        let mut listener = Listener::new(id, socket, options, tls.clone());
        listener.lobby = has_lobby.then(|| Lobby::new(&self.poll, source)).transpose()?;
        let address = listener.local_address().filter(|_| options.has_inlet);
        self.listeners.push(listener);
        if let Some(socket) = address.and_then(|it| inlet::open(it, options.shares_address)) {
            // Without an inlet, relays close their ports. Direct clients are still served.
            let _ = self.add_listener(Bound::Inlet(socket, id), options, tls);
        }
        Ok(id)
    }

    /// Stops accepting there and frees the address; accepted connections live on.
    pub fn unlisten(&mut self, id: ListenerId) {
        for mut listener in self.listeners.extract_if(.., |listener| listener.name() == id) {
            // Failing means that epoll does not know the socket, which is what is wanted.
            let _ = self.poll.remove(listener.socket.source());
        }
    }

    /// Idle time after which peers of later connections are probed; zero: never.
    pub fn set_keepalive(&mut self, keepalive: Duration) {
        self.listeners.iter_mut().for_each(|listener| listener.set_keepalive(keepalive));
    }

    /// The bound address, with the port that the system chose if 0 was asked for.
    pub fn local_address(&self, id: ListenerId) -> Option<SocketAddr> {
        self.listeners.iter().find(|listener| listener.id == id)?.local_address()
    }
}
