//! Connections that are refused as soon as they are accepted: see [`Admission`].
//!
//! ```text
//!   accept --> refused: the first 100 of a second hear why, and are closed
//!                       more are a flood: they are reset, and their networks are blocked (blocking.rs)
//! ```

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::access::Refusal;
use rustix::net::{RecvFlags, SendFlags};
use socket2::SockRef;

use super::{Driver, Token};
use crate::address::Address;
use crate::admission::{Admission, FLOOD_PER_SECOND, Unknown};
use crate::socket::Socket;

#[derive(Debug, Default)]
pub(super) struct Refusing {
    /// `None`: everybody is taken.
    admission: Option<Arc<Admission>>,
    /// Since somebody asked last.
    count: u64,
    newest: Option<(Address, Refusal)>,
    second: Option<Second>,
}

/// The refusals of one second.
#[derive(Clone, Copy, Debug)]
struct Second {
    begun: Instant,
    count: u64,
    /// It follows a filter that has dropped a flood.
    follows_flood: bool,
}

/// Connections that were refused since somebody asked last.
#[derive(Debug, Default)]
pub struct Refused {
    pub count: u64,
    pub newest: Option<(Address, Refusal)>,
}

impl Refusing {
    /// Counts a refusal; returns the second that it belongs to.
    fn note(&mut self, peer: &Address, why: Refusal) -> Second {
        self.count += 1;
        self.newest = Some((peer.clone(), why));
        let now = Instant::now();
        self.second.take_if(|second| now - second.begun >= Duration::from_secs(1));
        let second =
            self.second.get_or_insert(Second { begun: now, count: 0, follows_flood: false });
        second.count += 1;
        *second
    }

    /// Counts attempts that a filter has dropped.
    pub(super) fn note_dropped(&mut self, dropped: u64) {
        self.count += dropped;
    }

    /// The time of a filter is over.
    pub(super) fn begin_second(&mut self, follows_flood: bool) {
        self.second = Some(Second { begun: Instant::now(), count: 0, follows_flood });
    }
}

impl Driver {
    /// Who may connect to guarded listeners from now on. Connections that are open stay.
    pub fn set_admission(&mut self, admission: Option<Arc<Admission>>) {
        self.refusing.admission = admission;
        self.end_block();
    }

    /// The peer has authenticated, or need not.
    pub fn set_known(&mut self, token: Token) {
        if let Some(connection) = self.get_mut(token) {
            connection.unknown = None;
        }
    }

    /// What was refused since the last call.
    pub fn take_refused(&mut self) -> Refused {
        self.count_dropped();
        let count = std::mem::take(&mut self.refusing.count);
        Refused { count, newest: self.refusing.newest.clone().filter(|_| count > 0) }
    }

    /// Asks whether an accepted connection may stay. If not it has heard so, and is only to be dropped.
    pub(super) fn check_peer(
        &mut self,
        socket: &Socket,
        peer: &Address,
        is_guarded: bool,
        is_encrypted: bool,
    ) -> Result<Option<Unknown>, Refusal> {
        let Some(admission) = self.refusing.admission.clone().filter(|_| is_guarded) else {
            return Ok(None);
        };
        let why = match admission.admit(peer) {
            Ok(unknown) => return Ok(unknown),
            Err(why) => why,
        };
        let second = self.refusing.note(peer, why);
        let may_tell = second.count <= FLOOD_PER_SECOND;
        if let Some(network) = admission.note_refusal(peer, why, second.follows_flood || !may_tell)
        {
            self.blocking.add(network, why);
        }
        // Nothing can be said before a handshake, which costs more than all the rest.
        let text = (may_tell && !is_encrypted).then(|| admission.text(why));
        self.dismiss(socket, text.as_deref());
        Err(why)
    }

    /// The last that happens to a refused connection. Whether it succeeds does not matter: the socket is closed in any case.
    fn dismiss(&mut self, socket: &Socket, text: Option<&[u8]>) {
        match (text, socket) {
            (Some(text), _) => {
                // With input that nobody has read the system would send a reset, which may overtake the text.
                let _ = rustix::net::recv(socket, &mut *self.read_buffer, RecvFlags::empty());
                let _ = rustix::net::send(socket, text, SendFlags::NOSIGNAL);
            }
            (None, Socket::Tcp(socket)) => {
                let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
            }
            (None, Socket::Unix(_) | Socket::Lent(_)) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{IpAddr, SocketAddr, TcpStream};

    use base::access::{AccessLimits, AccessRules};
    use socket2::{Domain, Type};
    use testkit::wait::until;

    use super::*;
    use crate::{Event, ListenerId, TcpOptions};

    fn guarded() -> (Driver, ListenerId) {
        let mut driver = Driver::new().unwrap();
        let options = TcpOptions { is_guarded: true, ..TcpOptions::default() };
        let id = driver.listen("127.0.0.1:0".parse().unwrap(), &options).unwrap();
        (driver, id)
    }

    fn admission(network: &str, unauthenticated: u32) -> Option<Arc<Admission>> {
        let limits = AccessLimits { unauthenticated, ..AccessLimits::default() };
        let rules = AccessRules { version: 1, networks: vec![network.parse().unwrap()], limits };
        Some(Arc::new(Admission::new(&rules, |why| format!("{why:?}").into_bytes())))
    }

    /// What a new client hears until it is closed.
    fn hear(driver: &mut Driver, id: ListenerId) -> Vec<u8> {
        let mut client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
        let before = driver.refusing.count;
        until("it is refused", || {
            let mut events = Vec::new();
            driver.wait(Some(Duration::ZERO), &mut events).unwrap();
            assert!(events.is_empty(), "{events:?}");
            driver.refusing.count > before
        });
        let mut heard = Vec::new();
        // A reset is an end as well.
        let _ = client.read_to_end(&mut heard);
        heard
    }

    #[test]
    fn who_is_refused_hears_why_and_is_no_event() {
        let (mut driver, id) = guarded();
        driver.set_admission(admission("192.0.2.0/24", 0));
        assert_eq!(hear(&mut driver, id), b"Network");
        let Refused { count, newest } = driver.take_refused();
        assert_eq!(count, 1);
        assert!(matches!(newest, Some((_, Refusal::Network))), "{newest:?}");
        // In a flood nobody is told.
        begin_flood(&mut driver);
        assert_eq!(hear(&mut driver, id), b"");
    }

    const HOUR: Duration = Duration::from_secs(3600);

    /// The next refusal is one too many.
    fn begin_flood(driver: &mut Driver) {
        let begun = Instant::now() + HOUR;
        driver.refusing.second =
            Some(Second { begun, count: FLOOD_PER_SECOND, follows_flood: false });
    }

    /// A client that has begun to connect from an address of the loopback interface.
    fn attempt(driver: &Driver, id: ListenerId, source: [u8; 4]) -> socket2::Socket {
        let client = socket2::Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        client.set_nonblocking(true).unwrap();
        client.bind(&SocketAddr::from((source, 0)).into()).unwrap();
        // It is in progress.
        let _ = client.connect(&driver.local_address(id).unwrap().into());
        client
    }

    /// A driver that has blocked 127.0.0.1 with its neighbours, until the test says otherwise.
    fn blocked(allowed: &str) -> (Driver, ListenerId) {
        let (mut driver, id) = guarded();
        driver.set_admission(admission(allowed, 0));
        begin_flood(&mut driver);
        hear(&mut driver, id);
        driver.blocking.end_at(Instant::now() + HOUR);
        assert_eq!(driver.take_refused().count, 1);
        (driver, id)
    }

    /// Has this many attempts dropped. The driver does not wait meanwhile, so it accepts none of them.
    fn expect_dropped(driver: &mut Driver, id: ListenerId, source: [u8; 4], count: u64) {
        for _ in 0..count {
            let client = attempt(driver, id, source);
            until("the attempt is counted", || driver.take_refused().newest.is_some());
            assert!(client.peer_addr().is_err(), "there was no handshake");
        }
    }

    fn expect_accepted(driver: &mut Driver, id: ListenerId, source: [u8; 4]) {
        let _client = attempt(driver, id, source);
        let mut events = Vec::new();
        until("it is in", || {
            driver.wait(Some(Duration::ZERO), &mut events).unwrap();
            events.iter().any(|event| matches!(event, Event::Accepted { .. }))
        });
    }

    #[test]
    fn in_a_flood_strangers_are_dropped_and_counted_while_others_get_in() {
        let (mut driver, id) = blocked("127.0.0.8/29");
        expect_dropped(&mut driver, id, [127, 0, 0, 7], 3);
        expect_accepted(&mut driver, id, [127, 0, 0, 8]);
    }

    #[test]
    fn new_rules_end_a_block_at_once() {
        let (mut driver, id) = blocked("192.0.2.0/24");
        driver.set_admission(admission("127.0.0.0/8", 0));
        expect_accepted(&mut driver, id, [127, 0, 0, 1]);
    }

    /// Lets the second of a filter pass. What follows it lasts until the test says otherwise.
    fn pass_second(driver: &mut Driver) {
        driver.blocking.end_at(Instant::now());
        driver.wait(None, &mut Vec::new()).unwrap();
        driver.refusing.second.as_mut().unwrap().begun += HOUR;
        if driver.blocking.patience().is_some() {
            driver.blocking.end_at(Instant::now() + HOUR);
        }
    }

    #[test]
    fn strangers_stay_blocked_without_a_gap_until_their_flood_ends() {
        let (mut driver, id) = blocked("192.0.2.0/24");
        for attempts in [FLOOD_PER_SECOND + 1, FLOOD_PER_SECOND + 1, 3] {
            expect_dropped(&mut driver, id, [127, 0, 0, 1], attempts);
            pass_second(&mut driver);
        }
        assert_eq!(hear(&mut driver, id), b"Network");
        assert_eq!(driver.blocking.patience(), None);
    }

    #[test]
    fn a_full_filter_begins_anew() {
        let (mut driver, id) = blocked("127.0.0.8/29");
        for last in 0..=u8::MAX {
            driver.blocking.add(IpAddr::from([192, 0, 2, last]).into(), Refusal::Network);
        }
        expect_dropped(&mut driver, id, [127, 0, 0, 1], FLOOD_PER_SECOND + 1);
        pass_second(&mut driver);
        assert_eq!(hear(&mut driver, id), b"Network");
        assert!(driver.blocking.patience().is_some(), "the first refusal begins another");
    }

    #[test]
    fn an_address_that_guesses_passwords_is_blocked_for_a_second_without_its_neighbours() {
        let (mut driver, id) = guarded();
        let admission = admission("127.0.0.0/8", 0).unwrap();
        let guesser = Address::Ip(([127, 0, 0, 1], 7).into());
        assert!((0..1000).any(|password| admission.note_failure(&guesser, password)));
        driver.set_admission(Some(admission));
        begin_flood(&mut driver);
        let _refused = attempt(&driver, id, [127, 0, 0, 1]);
        until("it is blocked", || {
            driver.wait(Some(Duration::ZERO), &mut Vec::new()).unwrap();
            driver.take_refused().count > 0
        });
        driver.blocking.end_at(Instant::now() + HOUR);
        expect_dropped(&mut driver, id, [127, 0, 0, 1], FLOOD_PER_SECOND + 1);
        expect_accepted(&mut driver, id, [127, 0, 0, 2]);
        pass_second(&mut driver);
        assert_eq!(driver.blocking.patience(), None, "its next attempt may be admitted");
    }

    #[test]
    fn other_listeners_take_everybody() {
        let mut driver = Driver::new().unwrap();
        let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
        driver.set_admission(admission("192.0.2.0/24", 0));
        let _client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
        let mut events = Vec::new();
        until("it is in", || {
            driver.wait(Some(Duration::ZERO), &mut events).unwrap();
            matches!(events[..], [Event::Accepted { .. }])
        });
    }

    #[test]
    fn a_client_that_has_authenticated_makes_room() {
        let (mut driver, id) = guarded();
        driver.set_admission(admission("127.0.0.0/8", 1));
        let _client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
        let mut events = Vec::new();
        until("it is in", || {
            driver.wait(Some(Duration::ZERO), &mut events).unwrap();
            !events.is_empty()
        });
        let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
        assert_eq!(hear(&mut driver, id), b"Unauthenticated");
        driver.set_known(token);
        let _other = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
        until("the other is in", || {
            events.clear();
            driver.wait(Some(Duration::ZERO), &mut events).unwrap();
            matches!(events[..], [Event::Accepted { .. }])
        });
    }
}
