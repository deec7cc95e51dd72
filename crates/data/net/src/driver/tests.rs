//! What only the driver's own fields show.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};

use std::net::SocketAddr;

use super::*;
use crate::connection::Reception;

/// A driver that takes encrypted connections, and where.
pub(super) fn encrypted() -> (Driver, SocketAddr) {
    let dir = tempfile::tempdir().unwrap();
    let identity = testkit::certificates::Authority::new("one").issue(dir.path(), "one");
    let acceptor = TlsAcceptor::load(&crate::TlsOptions {
        certificate_file: Some(identity.certificate_file),
        key_file: Some(identity.key_file),
        ..crate::TlsOptions::default()
    });
    let mut driver = Driver::new().unwrap();
    let address = "127.0.0.1:0".parse().unwrap();
    let id = driver.listen_tls(address, &TcpOptions::default(), acceptor.unwrap()).unwrap();
    let address = driver.local_address(id).unwrap();
    (driver, address)
}

#[test]
fn a_handshake_that_takes_too_long_is_given_up() {
    let (mut driver, address) = encrypted();
    let _silent = TcpStream::connect(address).unwrap();
    let mut events = Vec::new();
    driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
    assert!(matches!(events[..], [Event::Accepted { .. }]), "{events:?}");
    events.clear();
    let (_, token) = driver.deadlines.pop_first().unwrap();
    driver.deadlines.insert((Instant::now(), token));
    driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
    assert!(
        matches!(&events[..], [Event::Closed { reason: CloseReason::Failed(error), .. }]
            if error.kind() == io::ErrorKind::TimedOut),
        "{events:?}"
    );
    assert!(driver.deadlines.is_empty());
}

#[test]
fn a_listener_that_failed_is_left_alone_until_its_time() {
    let mut driver = Driver::new().unwrap();
    let address = "127.0.0.1:0".parse().unwrap();
    let id = driver.listen(address, &TcpOptions::default()).unwrap();
    let _client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
    let mut events = Vec::new();
    driver.listeners[0].retry_at = Some(Instant::now() + Duration::from_secs(3600));
    // The connection is announced, and once only.
    driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
    assert!(events.is_empty(), "{events:?}");
    driver.listeners[0].retry_at = Some(Instant::now());
    driver.wait(None, &mut events).unwrap();
    assert!(matches!(events[..], [Event::Accepted { .. }]), "{events:?}");
    assert_eq!(driver.listeners[0].retry_at, None);
}

#[test]
fn only_short_inputs_of_others_are_waited_for() {
    let mut driver = Driver::new().unwrap();
    let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
    let address = driver.local_address(id).unwrap();
    let mut events = Vec::new();
    let mut connect = |driver: &mut Driver| {
        let socket = TcpStream::connect(address).unwrap();
        events.clear();
        while events.is_empty() {
            driver.wait(None, &mut events).unwrap();
        }
        let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
        (socket, token)
    };
    let (mut own, busy) = connect(&mut driver);
    let (mut pipeline, long) = connect(&mut driver);
    let (mut waiting, short) = connect(&mut driver);
    own.write_all(b"x").unwrap();
    pipeline.write_all(&[b'x'; 2 * SHORT_INPUT_BYTES]).unwrap();
    assert!(!driver.is_awaited(busy).unwrap());
    waiting.write_all(b"x").unwrap();
    while !driver.is_awaited(busy).unwrap() {}
    assert_eq!(driver.input_length(short), 0, "nothing is read yet");
    // What was found is not lost.
    driver.wait(None, &mut Vec::new()).unwrap();
    assert_eq!([busy, short].map(|token| driver.input_length(token)), [1, 1]);
    assert!(driver.input_length(long) > SHORT_INPUT_BYTES);
    assert!(!driver.is_awaited(busy).unwrap());
}

#[test]
fn input_removes_the_deadline_for_it() {
    let hour = Duration::from_secs(3600);
    let mut driver = Driver::new().unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = driver.connect(server.local_addr().unwrap(), &TcpOptions::default(), hour).unwrap();
    driver.expect_input(token, hour);
    driver.expect_input(token, 2 * hour);
    assert_eq!(driver.deadlines.len(), 2, "one to be connected, one for input");
    let (mut peer, _) = server.accept().unwrap();
    peer.write_all(b"x").unwrap();
    let mut events = Vec::new();
    while events.is_empty() {
        driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
        driver.flush();
    }
    assert!(driver.deadlines.is_empty());
}

#[test]
fn a_paced_connection_is_read_when_its_time_has_come() {
    let mut driver = Driver::new().unwrap();
    let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
    let mut client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
    let mut events = Vec::new();
    while events.is_empty() {
        driver.wait(None, &mut events).unwrap();
    }
    let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
    driver.set_pace(crate::Pace::new(1));
    driver.set_paced(token, true);
    let mut sent = 0;
    // Again if this process stands still for longer than a read has to wait.
    while driver.pacing.patience().is_none() {
        client.write_all(b"x").unwrap();
        sent += 1;
        driver.pacing.spend(usize::MAX);
        driver.wait(Some(Duration::ZERO), &mut events).unwrap();
    }
    assert!(driver.input_length(token) < sent);
    driver.set_pace(None);
    while driver.input_length(token) < sent {
        driver.wait(None, &mut events).unwrap();
    }
    assert_eq!(driver.pacing.patience(), None);
}

/// They are set once, at the listener.
#[test]
fn accepted_sockets_have_the_options_of_their_listener() {
    let mut driver = Driver::new().unwrap();
    let options = TcpOptions { keepalive: Duration::from_secs(7), ..TcpOptions::default() };
    let id = driver.listen("127.0.0.1:0".parse().unwrap(), &options).unwrap();
    let address = driver.local_address(id).unwrap();
    let accept = |driver: &mut Driver| {
        let client = TcpStream::connect(address).unwrap();
        let mut events = Vec::new();
        while events.is_empty() {
            driver.wait(None, &mut events).unwrap();
        }
        let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
        let socket = SockRef::from(&driver.get(token).unwrap().socket);
        let probes = socket.keepalive().unwrap().then(|| socket.tcp_keepalive_time().unwrap());
        assert!(socket.tcp_nodelay().unwrap());
        drop(client);
        driver.close(token);
        probes
    };
    assert_eq!(accept(&mut driver), Some(Duration::from_secs(7)));
    driver.set_keepalive(Duration::ZERO);
    assert_eq!(accept(&mut driver), None);
}

#[test]
fn a_connection_comes_back_to_the_ring_after_short_inputs() {
    let mut driver = Driver::new().unwrap();
    let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
    let mut client = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
    let mut events = Vec::new();
    while events.is_empty() {
        driver.wait(None, &mut events).unwrap();
    }
    let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
    let mut hear = |driver: &mut Driver, length: usize| {
        client.write_all(&vec![7; length]).unwrap();
        while driver.input_length(token) < length {
            driver.wait(None, &mut Vec::new()).unwrap();
        }
        let input = driver.take_input(token);
        driver.put_input(token, input, length);
        driver.get(token).unwrap().reception
    };
    let first = hear(&mut driver, 1);
    assert_eq!(first == Reception::Ring, driver.has_ring());
    assert_ne!(hear(&mut driver, 100_000), Reception::Ring);
    while driver.has_ring() && hear(&mut driver, 1) != Reception::Ring {}
    assert_eq!(hear(&mut driver, 10), first);
}

#[test]
fn input_can_be_kept_when_the_peer_resets_the_connection() {
    for (backend, writes_first) in [
        (Backend::Epoll, false),
        (Backend::Epoll, true),
        (Backend::Auto, false),
        (Backend::Auto, true),
    ] {
        let mut driver = Driver::with(backend).unwrap();
        let id = driver.listen("127.0.0.1:0".parse().unwrap(), &TcpOptions::default()).unwrap();
        let mut peer = TcpStream::connect(driver.local_address(id).unwrap()).unwrap();
        let mut events = Vec::new();
        while events.is_empty() {
            driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
        }
        let [Event::Accepted { token, .. }] = events[..] else { panic!("{events:?}") };
        driver.keep_input(token);
        let say = |driver: &mut Driver| {
            let output = driver.output(token).unwrap();
            output.buffer().push(b'x');
            output.release();
            driver.flush();
        };
        say(&mut driver);
        // To close a socket with unread input resets the connection.
        peer.peek(&mut [0]).unwrap();
        peer.write_all(b"last words").unwrap();
        drop(peer);
        if writes_first {
            say(&mut driver);
        }
        while !events.iter().any(|event| matches!(event, Event::Ended { .. })) {
            assert!(driver.is_open(token), "{backend:?}: {events:?}");
            driver.wait(Some(Duration::from_secs(60)), &mut events).unwrap();
        }
        assert_eq!(driver.take_input(token), b"last words", "{backend:?}");
    }
}
