//! Newcomers: connections in the queue of a listener, and TLS handshakes that have not begun.
//!
//! ```text
//!   wait:  read from those who are in --> slice for newcomers: accept a few; handshakes, the newest first
//!                                           | more of them wait, and those who are in have sent something
//!                                           '--> the next slice comes after nine times as long
//! ```
//!
//! When thousands connect at once, as after a failure, they get a tenth of the thread's time and all that nobody else needs.
//! The client of the newest handshake still waits for it. That of the oldest may have given up, and then it costs nothing.
//! Refusing connections (refusing.rs) counts for that time as well.
//!
//! Invariant: no handshake begins before the owner has heard of the connection, so one that it refuses costs none.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use super::{Driver, Event, Token};
use crate::address::Address;
use crate::admission::Unknown;
use crate::connection::Connection;
use crate::encrypted::Encrypted;
use crate::listener::ListenerId;
use crate::lobby::Arrival;
use crate::socket::Socket;
use crate::tls::TlsAcceptor;

/// Connections taken from one listener in a slice.
const ACCEPTS_MAX: usize = 16;
/// The same where a handshake follows, which costs more than ten times as much as to accept.
const ENCRYPTED_ACCEPTS_MAX: usize = 4;
/// No further handshake begins once a slice has taken this long.
const SLICE: Duration = Duration::from_micros(200);
/// How many times as long as a slice others have for themselves.
const OTHERS_SHARE: u32 = 9;
/// They have no more than this: the slice may have been long because the thread stood still.
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// Longest time that one slice spends on refusing connections.
const REFUSING_MAX: Duration = Duration::from_millis(5);
/// Pause before a listener that could not accept (no file descriptors) is tried again.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// A TLS handshake that takes longer is given up.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Newcomers {
    /// Listeners that may have connections in their queue.
    listeners: Vec<ListenerId>,
    /// Connections whose handshake is due, by generation: the newest is the last.
    handshakes: BTreeSet<(u32, Token)>,
    /// Somebody who is in has sent something since the last look.
    are_others_busy: bool,
    /// While others are busy, the next slice does not come before this.
    next_slice: Option<Instant>,
    /// End of the last slice, if some have waited since.
    waiting_since: Option<Instant>,
}

impl Newcomers {
    pub(super) fn is_empty(&self) -> bool {
        self.listeners.is_empty() && self.handshakes.is_empty()
    }

    /// The listener has connections.
    pub(super) fn announce(&mut self, listener: ListenerId) {
        if !self.listeners.contains(&listener) {
            self.listeners.push(listener);
        }
    }

    /// Somebody who is in has sent something.
    #[inline]
    pub(super) fn note_others(&mut self) {
        self.are_others_busy = true;
    }

    /// How long a slice may refuse. Where turns are long, [`SLICE`] is far less than the newcomers' share, and a queue that is
    /// full of strangers would take seconds to empty.
    fn time_to_refuse(&self, now: Instant) -> Duration {
        let waited = self.waiting_since.map_or(Duration::ZERO, |since| now - since);
        (waited / OTHERS_SHARE).clamp(SLICE, REFUSING_MAX)
    }

    /// The connection is gone.
    #[inline]
    pub(super) fn forget(&mut self, token: Token) {
        self.handshakes.remove(&(token.generation, token));
    }
}

impl Driver {
    /// Gives newcomers a slice, unless others come first.
    pub(super) fn admit(&mut self, events: &mut Vec<Event>) {
        let are_others_busy = std::mem::take(&mut self.newcomers.are_others_busy);
        if self.newcomers.is_empty() {
            return;
        }
        let begun = Instant::now();
        if are_others_busy && self.newcomers.next_slice.is_some_and(|at| begun < at) {
            return;
        }
        let time_to_refuse = self.newcomers.time_to_refuse(begun);
        for id in std::mem::take(&mut self.newcomers.listeners) {
            self.accept(id, time_to_refuse, events);
        }
        self.update_filters();
        while let Some((_, token)) = self.newcomers.handshakes.pop_last() {
            self.receive(token, events);
            if begun.elapsed() >= SLICE {
                break;
            }
        }
        let end = Instant::now();
        let pause = ((end - begun) * OTHERS_SHARE).min(PAUSE_MAX);
        self.newcomers.waiting_since = (!self.newcomers.is_empty()).then_some(end);
        self.newcomers.next_slice = self.newcomers.waiting_since.map(|end| end + pause);
    }

    /// Has the handshake of a newcomer wait for its turn. If the peer has given up there is none.
    pub(super) fn queue_handshake(&mut self, token: Token, events: &mut Vec<Event>) {
        let Some(connection) = self.get_mut(token) else { return };
        if !connection.ended {
            self.newcomers.handshakes.insert((token.generation, token));
            return;
        }
        if !std::mem::replace(&mut connection.is_end_told, true) {
            events.push(Event::Ended { token });
        }
        self.newcomers.forget(token);
    }

    /// Tries the listeners again that could not accept a while ago.
    pub(super) fn retry_accepting(&mut self) {
        if self.listeners.iter().all(|listener| listener.retry_at.is_none()) {
            return;
        }
        let now = Instant::now();
        for listener in &mut self.listeners {
            if listener.retry_at.take_if(|at| *at <= now).is_some() {
                self.newcomers.announce(listener.id);
            }
        }
    }

    /// Takes connections from the queue of a listener. A failure ends neither the listener nor the others.
    pub(super) fn accept(
        &mut self,
        id: ListenerId,
        time_to_refuse: Duration,
        events: &mut Vec<Event>,
    ) {
        let begun = Instant::now();
        let mut taken = 0;
        loop {
            let Some(listener) = self.listeners.iter_mut().find(|listener| listener.id == id)
            else {
                return;
            };
            if listener.retry_at.is_some() {
                return;
            }
            let tls = listener.tls.clone();
            let count_max = if tls.is_some() { ENCRYPTED_ACCEPTS_MAX } else { ACCEPTS_MAX };
            if taken == count_max {
                return self.newcomers.announce(id);
            }
            let (is_guarded, name) = (listener.is_guarded, listener.name());
            let outcome = match listener.accept(self.offered_tls.is_some()) {
                Ok(Some(arrival)) => {
                    let tls = if arrival.begins_tls { self.offered_tls.clone() } else { tls };
                    let (socket, peer) = (&arrival.socket, arrival.peer.clone());
                    let unknown = match self.check_peer(socket, &peer, is_guarded, tls.is_some()) {
                        Ok(unknown) => unknown,
                        // It takes no place in the slice, but its time.
                        Err(_) if begun.elapsed() < time_to_refuse => continue,
                        Err(_) => return self.newcomers.announce(id),
                    };
                    let token = self.let_in(arrival, tls.as_ref(), unknown);
                    token.map(|token| Event::Accepted { token, listener: name, peer })
                }
                Ok(None) => {
                    taken += 1;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                    // The peer gave up while it was queued.
                    taken += 1;
                    continue;
                }
                Err(error) => {
                    listener.retry_at = Some(Instant::now() + ACCEPT_RETRY);
                    Err(error)
                }
            };
            taken += 1;
            let had_failed = self.note_outcome(id, outcome.is_err());
            match outcome {
                Ok(accepted) => events.push(accepted),
                Err(error) if !had_failed => {
                    events.push(Event::AcceptFailed { listener: name, error });
                }
                // It was told.
                Err(_) => {}
            }
        }
    }

    /// Sets an accepted connection up.
    fn let_in(
        &mut self,
        Arrival { socket, peer, called, .. }: Arrival,
        tls: Option<&TlsAcceptor>,
        unknown: Option<Unknown>,
    ) -> io::Result<Token> {
        let local = called.unwrap_or_else(|| arrived_at(&socket, &peer));
        let encrypted = tls.map(Encrypted::new).transpose()?;
        let mut connection = Connection::new(socket, peer, local, encrypted);
        (connection.is_new, connection.unknown) = (true, unknown);
        let token = self.insert(connection)?;
        self.limit_set_up(token, HANDSHAKE_MAX);
        Ok(token)
    }

    /// Notes whether a listener has failed this time; returns whether it had the time before.
    fn note_outcome(&mut self, id: ListenerId, has_failed: bool) -> bool {
        let listener = self.listeners.iter_mut().find(|listener| listener.id == id);
        listener.is_some_and(|listener| std::mem::replace(&mut listener.has_failed, has_failed))
    }
}

/// The own end of an accepted connection; of a Unix socket both ends have the path of the listener.
fn arrived_at(socket: &Socket, peer: &Address) -> Address {
    match socket {
        Socket::Tcp(socket) => socket.local_addr().map_or_else(|_| peer.clone(), Address::Ip),
        Socket::Unix(_) | Socket::Lent(_) => peer.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{SocketAddr, TcpStream};

    use testkit::wait::until;

    use super::*;
    use crate::backend::Backend;
    use crate::listener::TcpOptions;

    fn plain() -> (Driver, SocketAddr) {
        plain_with(Backend::Auto)
    }

    fn plain_with(backend: Backend) -> (Driver, SocketAddr) {
        let mut driver = Driver::with(backend).unwrap();
        let any = "127.0.0.1:0".parse().unwrap();
        let id = driver.listen(any, &TcpOptions::default()).unwrap();
        let address = driver.local_address(id).unwrap();
        (driver, address)
    }

    /// Turns the driver; no slice comes, as if others were busy and had not had their share.
    fn turn_without_slice(driver: &mut Driver) -> Vec<Event> {
        let mut events = Vec::new();
        driver.newcomers.are_others_busy = true;
        driver.newcomers.next_slice = Some(Instant::now() + Duration::from_secs(3600));
        driver.wait(Some(Duration::ZERO), &mut events).unwrap();
        events
    }

    /// Turns the driver until newcomers have had a slice.
    fn turn_with_slice(driver: &mut Driver) -> Vec<Event> {
        let mut events = Vec::new();
        driver.newcomers.next_slice = None;
        driver.wait(Some(Duration::ZERO), &mut events).unwrap();
        events
    }

    fn accepted(events: &[Event]) -> Vec<Token> {
        let token = |event: &Event| match event {
            Event::Accepted { token, .. } => Some(*token),
            _ => None,
        };
        events.iter().filter_map(token).collect()
    }

    #[test]
    fn a_slice_takes_a_few_and_others_come_before_the_next() {
        let (mut driver, address) = plain();
        let mut regular = TcpStream::connect(address).unwrap();
        let mut tokens = Vec::new();
        until("the first client is in", || {
            tokens.extend(accepted(&turn_with_slice(&mut driver)));
            !tokens.is_empty()
        });
        let crowd: Vec<TcpStream> =
            (0..3 * ACCEPTS_MAX).map(|_| TcpStream::connect(address).unwrap()).collect();
        // Twice: the first input of a client does not make it one of the others.
        for length in 1..=2 {
            regular.write_all(b"x").unwrap();
            until("it is heard although many want in", || {
                assert!(accepted(&turn_without_slice(&mut driver)).is_empty());
                driver.input_length(tokens[0]) == length
            });
        }
        let mut count = 0;
        until("everybody is in", || {
            let taken = accepted(&turn_with_slice(&mut driver)).len();
            assert!(taken <= ACCEPTS_MAX, "{taken} at once");
            count += taken;
            count == crowd.len()
        });
    }

    #[test]
    fn refusals_get_their_share_of_a_long_turn() {
        let since = Instant::now();
        let newcomers = Newcomers { waiting_since: Some(since), ..Newcomers::default() };
        let after = |ms| newcomers.time_to_refuse(since + Duration::from_millis(ms));
        assert_eq!([0, 18, 9000].map(after), [SLICE, Duration::from_millis(2), REFUSING_MAX]);
    }

    #[test]
    fn only_who_has_sent_before_makes_newcomers_wait() {
        // It reads from the socket itself.
        let (mut driver, address) = plain_with(Backend::Epoll);
        let mut client = TcpStream::connect(address).unwrap();
        let mut tokens = Vec::new();
        until("it is in", || {
            tokens.extend(accepted(&turn_with_slice(&mut driver)));
            !tokens.is_empty()
        });
        for is_busy in [false, true] {
            client.write_all(b"x").unwrap();
            let before = driver.input_length(tokens[0]);
            let mut events = Vec::new();
            // What `wait` does before it looks after newcomers.
            until("the input", || {
                driver.newcomers.are_others_busy = false;
                driver.read(tokens[0], &mut events);
                driver.input_length(tokens[0]) > before
            });
            assert_eq!(driver.newcomers.are_others_busy, is_busy);
        }
    }

    /// So many clients of a listener for TLS: they have sent something, and no handshake has begun.
    fn greeting(count: usize) -> (Driver, Vec<TcpStream>, Vec<Token>) {
        let (mut driver, address) = super::super::tests::encrypted();
        let mut clients: Vec<TcpStream> =
            (0..count).map(|_| TcpStream::connect(address).unwrap()).collect();
        let mut tokens = Vec::new();
        until("all are in", || {
            tokens.extend(accepted(&turn_with_slice(&mut driver)));
            tokens.len() == count
        });
        for client in &mut clients {
            client.write_all(b"this is no greeting").unwrap();
        }
        until("all have sent something", || {
            assert!(turn_without_slice(&mut driver).is_empty());
            driver.newcomers.handshakes.len() == count
        });
        (driver, clients, tokens)
    }

    #[test]
    fn the_newest_handshake_comes_first_and_who_has_given_up_gets_none() {
        let (mut driver, mut clients, mut tokens) = greeting(3);
        drop(clients.remove(1));
        let mut gone = None;
        until("the end of one of them", || {
            for event in turn_without_slice(&mut driver) {
                let Event::Ended { token } = event else { panic!("{event:?}") };
                gone = Some(token);
            }
            gone.is_some()
        });
        assert_eq!(driver.newcomers.handshakes.len(), 2);
        tokens.retain(|token| Some(*token) != gone);
        tokens.reverse();
        let mut closed = Vec::new();
        until("the end of both handshakes", || {
            for event in turn_with_slice(&mut driver) {
                let Event::Closed { token, .. } = event else { panic!("{event:?}") };
                closed.push(token);
            }
            closed.len() == 2
        });
        assert_eq!(closed, tokens);
    }

    #[test]
    fn who_is_refused_costs_no_handshake() {
        let (mut driver, _clients, tokens) = greeting(1);
        driver.close(tokens[0]);
        assert!(driver.newcomers.is_empty());
        assert!(turn_with_slice(&mut driver).is_empty());
    }

    #[test]
    fn a_failure_is_told_once_until_the_listener_has_accepted() {
        let (mut driver, _) = plain();
        let id = driver.listeners[0].id;
        let told = [true, true, false, true].map(|has_failed| driver.note_outcome(id, has_failed));
        assert_eq!(told, [false, true, true, false]);
    }
}
