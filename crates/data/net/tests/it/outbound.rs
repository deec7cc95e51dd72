//! Connections that begin at the driver.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::{ClusterId, NodeId, UnixMs};
use net::{Backend, CloseReason, Event, TcpOptions, TlsConnector, Token};
use rustix::event::{PollFd, PollFlags, poll};
use socket2::{Domain, Socket, Type};
use trust::{Authority, Credentials, Identity, Name, NewKey, Peers, Role};

use super::{Bench, PATIENCE, is_ended};

/// For what never comes.
const SHORT: Duration = Duration::from_millis(20);
const CLUSTER: ClusterId = ClusterId(1);

under_both! {
    output_may_be_appended_before_the_peer_answers
    a_socket_in_the_file_system_is_ready_at_once
    a_refused_connection_is_closed_with_the_reason
    a_peer_that_does_not_answer_is_given_up
    a_peer_that_falls_silent_is_given_up_when_input_is_expected
    what_the_peer_does_not_take_waits_in_the_output
    nodes_connect_with_the_certificates_of_their_cluster
}

fn failure(token: Token) -> impl Fn(&Event) -> Option<ErrorKind> {
    move |event| match event {
        Event::Closed { token: closed, reason: CloseReason::Failed(error) } if *closed == token => {
            Some(error.kind())
        }
        _ => None,
    }
}

fn bound_socket() -> (Socket, SocketAddr) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
    socket.bind(&any.into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (socket, address)
}

fn connect(bench: &mut Bench, address: SocketAddr, patience: Duration) -> Token {
    bench.driver.connect(address, &TcpOptions::default(), patience).unwrap()
}

/// Waits until everything that was appended has left.
fn drain(bench: &mut Bench, token: Token) {
    while !bench.driver.is_flushed(token) {
        bench.driver.wait(Some(PATIENCE), &mut bench.events).unwrap();
        bench.driver.flush();
    }
    assert!(bench.driver.is_open(token), "{:?}", bench.events);
}

fn output_may_be_appended_before_the_peer_answers(backend: Backend) {
    let mut bench = Bench::new(backend);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = connect(&mut bench, server.local_addr().unwrap(), PATIENCE);
    bench.send(token, b"early");
    drain(&mut bench, token);
    let (mut peer, from) = server.accept().unwrap();
    peer.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(bench.driver.local(token).unwrap().ip(), Some(from));
    let mut heard = [0; 5];
    peer.read_exact(&mut heard).unwrap();
    assert_eq!(&heard, b"early");
    peer.write_all(b"answer").unwrap();
    let input = bench.until_input(token, 6);
    assert_eq!(input, b"answer");
    bench.driver.put_input(token, input, 6);
    // A peer that sends no more still listens.
    peer.shutdown(Shutdown::Write).unwrap();
    bench.until(is_ended(token));
    bench.send(token, b"later");
    drain(&mut bench, token);
    peer.read_exact(&mut heard).unwrap();
    assert_eq!(&heard, b"later");
}

fn a_socket_in_the_file_system_is_ready_at_once(backend: Backend) {
    let mut bench = Bench::new(backend);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    assert_eq!(bench.driver.connect_unix(&path).unwrap_err().kind(), ErrorKind::NotFound);
    let server = UnixListener::bind(&path).unwrap();
    let token = bench.driver.connect_unix(&path).unwrap();
    bench.send(token, b"early");
    drain(&mut bench, token);
    let (mut peer, _) = server.accept().unwrap();
    let mut heard = [0; 5];
    peer.read_exact(&mut heard).unwrap();
    assert_eq!(&heard, b"early");
    peer.write_all(b"answer").unwrap();
    assert_eq!(bench.until_input(token, 6), b"answer");
}

fn a_refused_connection_is_closed_with_the_reason(backend: Backend) {
    let mut bench = Bench::new(backend);
    // Bound, so that nobody else gets the port, but not listening.
    let (_socket, address) = bound_socket();
    // Noticed by reading, and by sending.
    for bytes in [b"".as_slice(), b"x"] {
        let token = connect(&mut bench, address, PATIENCE);
        bench.send(token, bytes);
        assert_eq!(bench.until(failure(token)), ErrorKind::ConnectionRefused);
    }
}

fn a_peer_that_does_not_answer_is_given_up(backend: Backend) {
    let mut bench = Bench::new(backend);
    let (socket, address) = bound_socket();
    socket.listen(0).unwrap();
    // Linux drops requests for connections while the queue is full: one connection fills it.
    let _first = TcpStream::connect(address).unwrap();
    poll(&mut [PollFd::new(&socket, PollFlags::IN)], None).unwrap();
    let token = connect(&mut bench, address, SHORT);
    bench.send(token, b"x");
    assert_eq!(bench.until(failure(token)), ErrorKind::TimedOut);
}

fn a_peer_that_falls_silent_is_given_up_when_input_is_expected(backend: Backend) {
    let mut bench = Bench::new(backend);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = connect(&mut bench, server.local_addr().unwrap(), PATIENCE);
    let (mut peer, _) = server.accept().unwrap();
    bench.driver.expect_input(token, PATIENCE);
    peer.write_all(b"x").unwrap();
    assert_eq!(bench.until_input(token, 1), b"x");
    bench.driver.expect_input(token, SHORT);
    assert_eq!(bench.until(failure(token)), ErrorKind::TimedOut);
}

fn what_the_peer_does_not_take_waits_in_the_output(backend: Backend) {
    const LENGTH: usize = 24 << 20;
    let mut bench = Bench::new(backend);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = connect(&mut bench, server.local_addr().unwrap(), PATIENCE);
    let (mut peer, _) = server.accept().unwrap();
    let bytes: Vec<u8> = (0..LENGTH).map(|i| (i % 251) as u8).collect();
    bench.send(token, &bytes);
    let mut left = LENGTH + 1;
    while bench.driver.output_pending(token) < left {
        left = bench.driver.output_pending(token);
        bench.driver.flush();
    }
    assert!(left > 0, "the sockets took {LENGTH} bytes at once");
    let reader = thread::spawn(move || {
        let mut received = vec![0; LENGTH];
        peer.read_exact(&mut received).unwrap();
        received
    });
    drain(&mut bench, token);
    assert!(reader.join().unwrap() == bytes, "bytes differ");
}

fn credentials(authority: &Authority, node: u32, now: UnixMs) -> Arc<Credentials> {
    let (name, key) = (Name::node(CLUSTER, NodeId(node)), NewKey::generate().unwrap());
    let issued = authority.issue(&name, &key.public(), &[], now).unwrap();
    let authorities = vec![authority.certificate.clone()];
    let own = Some(key.certified(issued));
    Credentials::new(Identity { cluster: CLUSTER, authorities, own }).unwrap()
}

fn nodes_connect_with_the_certificates_of_their_cluster(backend: Backend) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let now = UnixMs(u64::try_from(now).unwrap());
    let authority = Authority::create(CLUSTER, now).unwrap();
    let [one, two] = [1, 2].map(|node| credentials(&authority, node, now));
    let connector = TlsConnector::from(two.connector(Role::Node));
    let options = TcpOptions::default();
    let mut bench = Bench::new(backend);
    let acceptor = one.acceptor(Peers::Only(&[Role::Node])).into();
    let any = "127.0.0.1:0".parse().unwrap();
    let listener = bench.driver.listen_tls(any, &options, acceptor).unwrap();
    let address = bench.driver.local_address(listener).unwrap();
    let connect = |bench: &mut Bench, address, patience, name| {
        bench.driver.connect_tls(address, &options, patience, &connector, name).unwrap()
    };

    let token = connect(&mut bench, address, PATIENCE, "node-1");
    bench.send(token, b"hello");
    let accepted = bench.until(|event| match event {
        Event::Received { token, .. } => Some(*token),
        _ => None,
    });
    assert_eq!(bench.driver.take_input(accepted), b"hello");
    for end in [token, accepted] {
        assert!(bench.driver.peer_certificate(end).is_some());
    }

    let mistaken = connect(&mut bench, address, PATIENCE, "node-3");
    assert_eq!(bench.until(failure(mistaken)), ErrorKind::InvalidData);

    // It takes the connection, and says nothing.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let token = connect(&mut bench, silent.local_addr().unwrap(), SHORT, "node-1");
    assert_eq!(bench.until(failure(token)), ErrorKind::TimedOut);
}
