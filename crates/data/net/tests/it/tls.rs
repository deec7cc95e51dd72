//! Encrypted connections: a client that speaks TLS, and some that only pretend to.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use net::{
    Backend, ClientCertificates, Driver, Event, TcpOptions, TlsAcceptor, TlsConnector, TlsError,
    TlsOptions, Wake,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use testkit::certificates::{Authority, Identity};

use super::PATIENCE;

under_both! {
    bytes_go_both_ways_and_the_end_is_announced
    more_than_any_buffer_goes_through
    sealed_bytes_that_wait_have_not_left
    clients_show_certificates_where_they_must
    one_certificate_serves_server_client_and_authority
    who_speaks_no_tls_is_sent_away
}

with_threads! {
    bytes_go_both_ways_and_the_end_is_announced
    more_than_any_buffer_goes_through
}

/// The socket fills, and returns from its I/O thread with sealed records that are still to be sent.
#[test]
fn a_late_reader_gets_all_records_of_a_lent_connection() {
    let dir = tempfile::tempdir().unwrap();
    let (authority, acceptor) = acceptor(dir.path(), "one");
    let echo = Echo::start(Backend::Threads, acceptor);
    let [mut client, mut pacer] = [(); 2].map(|()| echo.client(config(&authority, None)));
    for number in 0..400 {
        client.write_all(&vec![(number % 100) as u8; 30_000]).unwrap();
        pacer.write_all(b"x").and_then(|()| pacer.read_exact(&mut [0])).unwrap();
    }
    let mut piece = vec![0; 30_000];
    for number in 0..400 {
        client.read_exact(&mut piece).unwrap();
        assert!(piece == vec![(number % 100) as u8; 30_000], "piece {number}");
    }
}

fn options(identity: &Identity) -> TlsOptions {
    TlsOptions {
        certificate_file: Some(identity.certificate_file.clone()),
        key_file: Some(identity.key_file.clone()),
        sessions_max: 16,
        ..TlsOptions::default()
    }
}

/// A driver on a thread of its own that sends back what it receives, and closes after a `q`.
struct Echo {
    address: SocketAddr,
    is_over: Arc<AtomicBool>,
    wake: Wake,
    thread: Option<JoinHandle<()>>,
}

impl Echo {
    fn start(backend: Backend, acceptor: TlsAcceptor) -> Echo {
        let mut driver = Driver::with(backend).unwrap();
        let any = "127.0.0.1:0".parse().unwrap();
        let listener = driver.listen_tls(any, &TcpOptions::default(), acceptor).unwrap();
        let address = driver.local_address(listener).unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let (wake, ends) = (driver.wake_handle(), Arc::clone(&is_over));
        let thread = thread::spawn(move || {
            let mut events = Vec::new();
            while !ends.load(Ordering::Acquire) {
                driver.wait(Some(PATIENCE), &mut events).unwrap();
                for event in events.drain(..) {
                    let Event::Received { token, .. } = event else { continue };
                    let input = driver.take_input(token);
                    let output = driver.output(token).unwrap();
                    output.buffer().extend_from_slice(&input);
                    output.release();
                    driver.put_input(token, Vec::new(), 0);
                    if input.last() == Some(&b'q') {
                        driver.close_after_flush(token);
                    }
                }
                driver.flush();
            }
        });
        Echo { address, is_over, wake, thread: Some(thread) }
    }

    fn client(&self, config: ClientConfig) -> StreamOwned<ClientConnection, TcpStream> {
        let socket = TcpStream::connect(self.address).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        StreamOwned::new(ClientConnection::new(Arc::new(config), name).unwrap(), socket)
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        self.wake.wake().unwrap();
        self.thread.take().unwrap().join().unwrap();
    }
}

/// A client that trusts the authority, and shows a certificate if it has one.
fn config(authority: &Authority, identity: Option<&Identity>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            let chain = CertificateDer::pem_file_iter(&identity.certificate_file).unwrap();
            let key = PrivateKeyDer::from_pem_file(&identity.key_file).unwrap();
            builder.with_client_auth_cert(chain.map(Result::unwrap).collect(), key).unwrap()
        }
    }
}

fn acceptor(dir: &Path, name: &str) -> (Authority, TlsAcceptor) {
    let authority = Authority::new(name);
    let identity = authority.issue(dir, name);
    let acceptor = TlsAcceptor::load(&options(&identity)).unwrap();
    (authority, acceptor)
}

fn bytes_go_both_ways_and_the_end_is_announced(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let (authority, acceptor) = acceptor(dir.path(), "one");
    let echo = Echo::start(backend, acceptor);
    let mut client = echo.client(config(&authority, None));
    client.write_all(b"ping").unwrap();
    let mut heard = [0; 4];
    client.read_exact(&mut heard).unwrap();
    assert_eq!(&heard, b"ping");
    client.write_all(b"pong q").unwrap();
    let mut rest = Vec::new();
    // Without a goodbye this would be an error: the stream could have been cut by anybody.
    client.read_to_end(&mut rest).unwrap();
    assert_eq!(rest, b"pong q");
}

fn more_than_any_buffer_goes_through(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let (authority, acceptor) = acceptor(dir.path(), "one");
    let echo = Echo::start(backend, acceptor);
    let mut client = echo.client(config(&authority, None));
    let block: Vec<u8> = (0..1 << 20).map(|n: u32| (n % 251) as u8).collect();
    let mut heard = vec![0; block.len()];
    for _ in 0..8 {
        // Halves, so that neither side waits for the other with full sockets.
        for half in block.chunks(1 << 16) {
            client.write_all(half).unwrap();
            client.read_exact(&mut heard[..half.len()]).unwrap();
            assert!(heard[..half.len()] == *half, "bytes differ");
        }
    }
}

/// What a client does not take may wait sealed, when the output is empty already.
fn sealed_bytes_that_wait_have_not_left(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let (authority, acceptor) = acceptor(dir.path(), "one");
    let mut driver = Driver::with(backend).unwrap();
    let any = "127.0.0.1:0".parse().unwrap();
    let listener = driver.listen_tls(any, &TcpOptions::default(), acceptor).unwrap();
    let address = driver.local_address(listener).unwrap();
    let config = Arc::new(config(&authority, None));
    let client = thread::spawn(move || {
        let socket = TcpStream::connect(address).unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let mut client = StreamOwned::new(ClientConnection::new(config, name).unwrap(), socket);
        client.write_all(b"ping").unwrap();
        client
    });
    let mut events = Vec::new();
    let token = loop {
        driver.wait(Some(PATIENCE), &mut events).unwrap();
        driver.flush();
        let heard = events.drain(..).find_map(|event| match event {
            Event::Received { token, .. } => Some(token),
            _ => None,
        });
        if let Some(token) = heard {
            break token;
        }
    };
    let _client = client.join().unwrap();
    while driver.is_flushed(token) {
        let output = driver.output(token).unwrap();
        output.buffer().extend_from_slice(&[7; 16 << 10]);
        output.release();
        driver.flush();
    }
    assert_eq!(driver.output_pending(token), 0);
}

#[test]
fn the_certificate_of_a_lent_connection_stays_known() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("one");
    let mut options = options(&authority.issue(dir.path(), "server"));
    options.client_certificates = ClientCertificates::Required;
    options.ca_file = Some(authority.write(dir.path(), "one"));
    let mut bench = super::Bench::new(Backend::Threads);
    let (any, acceptor) = ("127.0.0.1:0".parse().unwrap(), TlsAcceptor::load(&options).unwrap());
    let listener = bench.driver.listen_tls(any, &TcpOptions::default(), acceptor).unwrap();
    bench.address = bench.driver.local_address(listener).unwrap();
    let (socket, token) = bench.connect();
    let friend = authority.issue(dir.path(), "friend");
    let config = Arc::new(config(&authority, Some(&friend)));
    let client = thread::spawn(move || {
        let name = ServerName::try_from("localhost").unwrap();
        let mut client = StreamOwned::new(ClientConnection::new(config, name).unwrap(), socket);
        client.write_all(b"x").map(|()| client)
    });
    bench.until(|event| matches!(event, Event::Received { .. }).then_some(()));
    let mut client = client.join().unwrap().unwrap();
    client.write_all(b"y").unwrap();
    assert_eq!(bench.until_input(token, 2), b"xy");
    assert_eq!(bench.driver.thread_stats().next().unwrap().connections, 1);
    assert!(bench.driver.is_encrypted(token));
    let shown = CertificateDer::from_pem_file(&friend.certificate_file).unwrap();
    assert_eq!(bench.driver.peer_certificate(token), Some(&shown));
}

fn clients_show_certificates_where_they_must(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("one");
    let stranger = Authority::new("two").issue(dir.path(), "stranger");
    let (server, friend) =
        (authority.issue(dir.path(), "server"), authority.issue(dir.path(), "friend"));
    let mut options = options(&server);
    options.client_certificates = ClientCertificates::Required;
    assert!(matches!(TlsAcceptor::load(&options), Err(TlsError::NoAuthorities)));
    options.ca_file = Some(authority.write(dir.path(), "one"));
    let echo = Echo::start(backend, TlsAcceptor::load(&options).unwrap());
    let answers = |identity: Option<&Identity>| {
        let mut client = echo.client(config(&authority, identity));
        let mut heard = [0; 1];
        client.write_all(b"x").and_then(|()| client.read_exact(&mut heard)).is_ok()
    };
    assert!(answers(Some(&friend)));
    assert!(!answers(None));
    assert!(!answers(Some(&stranger)));
}

fn one_certificate_serves_server_client_and_authority(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("all");
    let all = authority.identity(dir.path(), "all");
    let mut options = options(&all);
    options.client_certificates = ClientCertificates::Required;
    options.ca_file = Some(all.certificate_file.clone());
    let echo = Echo::start(backend, TlsAcceptor::load(&options).unwrap());
    let answers = |options: &TlsOptions| {
        let socket = TcpStream::connect(echo.address).unwrap();
        let connector = TlsConnector::load(options).unwrap();
        let mut heard = [0; 1];
        connector.connect(socket, PATIENCE).is_ok_and(|mut client| {
            client.write_all(b"x").and_then(|()| client.read_exact(&mut heard)).is_ok()
        })
    };
    assert!(answers(&options));
    // Another authority that nobody here trusts says the same of itself.
    let stranger = Authority::new("all").identity(dir.path(), "stranger");
    options.certificate_file = Some(stranger.certificate_file);
    options.key_file = Some(stranger.key_file);
    assert!(!answers(&options));
}

fn who_speaks_no_tls_is_sent_away(backend: Backend) {
    let dir = tempfile::tempdir().unwrap();
    let (_, acceptor) = acceptor(dir.path(), "one");
    let echo = Echo::start(backend, acceptor);
    let mut socket = TcpStream::connect(echo.address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
    let mut heard = Vec::new();
    match socket.read_to_end(&mut heard) {
        Ok(_) => {}
        Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset),
    }
    assert!(heard.is_empty(), "an alert is no reply: {heard:?}");
}

#[test]
fn certificates_and_keys_are_read_as_editors_save_them() {
    let saves: [fn(&str) -> Vec<u8>; 3] = [
        |pem| format!("\u{feff}{}", pem.replace('\n', "\r\n")).into_bytes(),
        |pem| format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |pem| [&b"friendlyName: B\xfcro\n"[..], pem.as_bytes()].concat(),
    ];
    for save in saves {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new("one");
        let (server, friend) =
            (authority.issue(dir.path(), "server"), authority.issue(dir.path(), "friend"));
        for file in [&server.certificate_file, &server.key_file] {
            std::fs::write(file, save(&std::fs::read_to_string(file).unwrap())).unwrap();
        }
        // Two files that were joined: the second one counts as well.
        let bundle = dir.path().join("bundle.pem");
        let joined = [save(Authority::new("two").pem()), save(authority.pem())].concat();
        std::fs::write(&bundle, joined).unwrap();
        let mut options = options(&server);
        options.client_certificates = ClientCertificates::Required;
        options.ca_file = Some(bundle);
        let echo = Echo::start(Backend::Epoll, TlsAcceptor::load(&options).unwrap());
        let mut client = echo.client(config(&authority, Some(&friend)));
        client.write_all(b"x").unwrap();
        client.read_exact(&mut [0]).unwrap();
    }
}

#[test]
fn files_that_do_not_fit_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("one");
    let (one, two) = (authority.issue(dir.path(), "one"), authority.issue(dir.path(), "two"));
    let load = |change: &dyn Fn(&mut TlsOptions)| {
        let mut options = options(&one);
        change(&mut options);
        TlsAcceptor::load(&options).map(drop)
    };
    assert!(load(&|_| {}).is_ok());
    assert!(matches!(load(&|o| o.key_file = None), Err(TlsError::Missing("private key"))));
    assert!(matches!(
        load(&|o| o.key_file = Some(two.key_file.clone())),
        Err(TlsError::Unfit(rustls::Error::InconsistentKeys(_)))
    ));
    let key = one.key_file.clone();
    assert!(matches!(
        load(&|o| o.certificate_file = Some(key.clone())),
        Err(TlsError::NoCertificate(_))
    ));
    let absent = dir.path().join("absent");
    assert!(matches!(
        load(&|o| o.certificate_file = Some(absent.clone())),
        Err(TlsError::Read { .. })
    ));
    assert!(load(&|o| o.ciphersuites = "TLS_AES_256_GCM_SHA384".to_owned()).is_ok());
    assert!(matches!(
        load(&|o| o.ciphersuites = "TLS_NULL".to_owned()),
        Err(TlsError::UnknownCipher(_))
    ));
}
