//! Hands a listening socket to the process that takes its owner's place on this machine, so that no client is refused
//! in between: connections wait in the queue of the socket, which never closes.
//!
//! ```text
//!   owner      offer(socket) --- abstract Unix socket "pollux/endpoint/127.0.0.1:6379" ---> closes its copy
//!   successor                        connects, checks whose process it is, gets the descriptor (SCM_RIGHTS)
//! ```
//!
//! A listener that shares its address needs no successor. But closing it resets the connections in its queue, so that queue is
//! emptied first.

use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};
use std::{io, thread};

use base::Network;
use socket2::SockRef;

use super::{Driver, Event};
use crate::filter;
use crate::listener::{Bound, ListenerId, TcpOptions};
use crate::passing::{PassingListener, PassingStream};
use crate::tls::TlsAcceptor;

/// The longest time for emptying the queue of a listener.
const EMPTYING_MAX: Duration = Duration::from_secs(1);

impl Driver {
    /// As [`Driver::unlisten`], but the socket stays open for the process that takes it over with [`Driver::take_over`], for
    /// `patience` at most. Connections that come meanwhile wait for that process.
    pub fn hand_over(&mut self, id: ListenerId, patience: Duration) -> io::Result<()> {
        let listener = self.listeners.iter().find(|listener| listener.id == id);
        let socket = listener.map(|listener| listener.socket.share()).transpose();
        self.unlisten(id);
        socket?.flatten().map_or(Ok(()), |socket| offer(socket, patience))
    }

    /// Makes the system drop new attempts to connect to this listener, which clients repeat. Begun handshakes still complete.
    pub fn stop_queueing(&mut self, id: ListenerId) -> io::Result<()> {
        let listener = self.listeners.iter().find(|listener| listener.id == id);
        let Some(Bound::Tcp(socket)) = listener.map(|it| &it.socket) else { return Ok(()) };
        let everybody = Network::new(socket.local_addr()?.ip(), 0);
        filter::attach(&SockRef::from(socket), everybody.as_slice())
    }

    /// As [`Driver::unlisten`], but accepts the queued connections first.
    pub fn unlisten_after_queue(&mut self, id: ListenerId, events: &mut Vec<Event>) {
        let begun = Instant::now();
        let with_inlet = self.listeners.iter().filter(|listener| listener.name() == id);
        for queue in Vec::from_iter(with_inlet.map(|listener| listener.id)) {
            loop {
                let before = events.len();
                self.accept(queue, EMPTYING_MAX, events);
                if events.len() == before || begun.elapsed() > EMPTYING_MAX {
                    break;
                }
            }
        }
        self.unlisten(id);
    }

    /// Goes on at `address` with the socket of a process that hands it over; `None`: nobody does. Waits for `patience`
    /// at most.
    pub fn take_over(
        &mut self,
        address: SocketAddr,
        options: &TcpOptions,
        acceptor: Option<TlsAcceptor>,
        patience: Duration,
    ) -> io::Result<Option<ListenerId>> {
        let Some(socket) = take_over(address, patience)? else { return Ok(None) };
        self.add_listener(Bound::inherited(socket)?, options, acceptor).map(Some)
    }
}

impl Bound {
    /// The same socket once more, for another process. `None`: it is one in the file system.
    fn share(&self) -> io::Result<Option<TcpListener>> {
        match self {
            Bound::Tcp(socket) => Ok(Some(socket.as_fd().try_clone_to_owned()?.into())),
            Bound::Unix(..) | Bound::Inlet(..) => Ok(None),
        }
    }

    /// A listening socket that another process has opened.
    fn inherited(socket: TcpListener) -> io::Result<Bound> {
        socket.set_nonblocking(true)?;
        Ok(Bound::Tcp(mio::net::TcpListener::from_std(socket)))
    }
}

fn name(address: SocketAddr) -> String {
    format!("pollux/endpoint/{address}")
}

/// Keeps `socket` open until a successor has it, for `patience` at most. Does not wait.
fn offer(socket: TcpListener, patience: Duration) -> io::Result<()> {
    let listener = PassingListener::bind(&name(socket.local_addr()?))?;
    let until = Instant::now() + patience;
    thread::Builder::new().name("endpoint".to_owned()).spawn(move || {
        // Nobody came, or it failed: the address is free from here on, and the successor binds it.
        let _ = give(&listener, &socket, until);
    })?;
    Ok(())
}

fn give(listener: &PassingListener, socket: &TcpListener, until: Instant) -> io::Result<()> {
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        if let Some(successor) = listener.accept(Some(left))? {
            return successor.send_socket(socket.as_fd());
        }
    }
}

/// The socket that listens at `address`, if somebody offers it. Waits for `patience` at most.
fn take_over(address: SocketAddr, patience: Duration) -> io::Result<Option<TcpListener>> {
    let Some(owner) = PassingStream::connect(&name(address), patience)? else { return Ok(None) };
    let socket = owner.receive_socket()?.map(TcpListener::from);
    Ok(socket.filter(|socket| socket.local_addr().is_ok_and(|local| local == address)))
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn a_client_that_connects_between_two_owners_is_served_by_the_second() {
        let (mut first, mut second) = (Driver::new().unwrap(), Driver::new().unwrap());
        let options = TcpOptions::default();
        let id = first.listen("127.0.0.1:0".parse().unwrap(), &options).unwrap();
        let address = first.local_address(id).unwrap();
        assert!(second.take_over(address, &options, None, PATIENCE).unwrap().is_none());
        assert!(second.listen(address, &options).is_err(), "it is in use");

        first.hand_over(id, PATIENCE).unwrap();
        let _client = TcpStream::connect(address).unwrap();
        let taken = second.take_over(address, &options, None, PATIENCE).unwrap().unwrap();
        let mut events = Vec::new();
        second.wait(Some(PATIENCE), &mut events).unwrap();
        assert!(
            matches!(events[..], [Event::Accepted { listener, .. }] if listener == taken),
            "{events:?}"
        );
    }

    #[test]
    fn a_listener_that_ends_accepts_its_queue_and_no_later_client() {
        let mut driver = Driver::new().unwrap();
        let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
        let address = driver.local_address(id).unwrap();
        let clients = [(); 40].map(|()| TcpStream::connect(address).unwrap());
        driver.stop_queueing(id).unwrap();
        let late = TcpStream::connect_timeout(&address, Duration::from_millis(50));
        assert_eq!(late.unwrap_err().kind(), io::ErrorKind::TimedOut);
        let mut events = Vec::new();
        driver.unlisten_after_queue(id, &mut events);
        assert_eq!(events.len(), clients.len());
    }

    #[test]
    fn an_address_that_nobody_takes_over_becomes_free() {
        let mut driver = Driver::new().unwrap();
        let options = TcpOptions::default();
        let id = driver.listen("127.0.0.1:0".parse().unwrap(), &options).unwrap();
        let address = driver.local_address(id).unwrap();
        driver.hand_over(id, Duration::from_millis(1)).unwrap();
        testkit::wait::until("the address is free", || driver.listen(address, &options).is_ok());
    }
}
