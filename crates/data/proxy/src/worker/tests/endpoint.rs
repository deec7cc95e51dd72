//! Where clients are taken: with and without TLS, and by how many threads.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use net::{Driver, TcpOptions, TlsConnector, TlsOptions};
use testkit::certificates::Authority;
use testkit::ports::free_address;

use super::bench::Bench;

const PATIENCE: Duration = Duration::from_secs(10);

/// Parameters of an instance that shows a certificate of this authority.
fn params(dir: &Path, authority: &Authority, name: &str, port: u16) -> Vec<(String, String)> {
    let identity = authority.issue(dir, name);
    let text = |path: &Path| path.to_str().unwrap().to_owned();
    let pairs = [
        ("tls-port", port.to_string()),
        ("tls-auth-clients", "no".to_owned()),
        ("tls-cert-file", text(&identity.certificate_file)),
        ("tls-key-file", text(&identity.key_file)),
    ];
    pairs.map(|(name, value)| (name.to_owned(), value)).to_vec()
}

fn pairs(params: &[(String, String)]) -> Vec<(&str, &str)> {
    params.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

/// Asks for a key, and waits for the answer. The client trusts this authority alone.
fn ask_with_tls(bench: &mut Bench, address: SocketAddr, dir: &Path, authority: &Authority) {
    let ca_file = Some(authority.write(dir, "client"));
    let options = TlsOptions { ca_file, ..TlsOptions::default() };
    let connector = TlsConnector::load(&options).unwrap();
    let mut net = Driver::new().unwrap();
    let options = TcpOptions::default();
    let token = net.connect_tls(address, &options, PATIENCE, &connector, "localhost").unwrap();
    let output = net.output(token).unwrap();
    output.buffer().extend_from_slice(b"GET a\r\n");
    output.release();
    bench.until("an encrypted reply", |_| {
        net.flush();
        net.wait(Some(Duration::ZERO), &mut Vec::new()).unwrap();
        assert!(net.is_open(token), "the connection was refused");
        net.input_length(token) == b"+OK\r\n".len()
    });
}

#[test]
fn clients_may_speak_tls() {
    let dir = tempfile::tempdir().unwrap();
    let (one, two) = (Authority::new("one"), Authority::new("two"));
    let address = free_address();
    let first = params(dir.path(), &one, "first", address.port());
    let mut bench = Bench::new(&pairs(&first));
    ask_with_tls(&mut bench, address, dir.path(), &one);
    let mut plain = bench.connect();
    plain.send(&["GET a"]);
    bench.expect(&mut plain, "+OK\r\n");
    // The certificate is renewed.
    let second = params(dir.path(), &two, "second", address.port());
    bench.change_settings(&pairs(&second), 1);
    bench.turn();
    ask_with_tls(&mut bench, address, dir.path(), &two);
    plain.send(&["GET a"]);
    bench.expect(&mut plain, "+OK\r\n");
}

#[test]
fn without_a_port_there_is_only_tls() {
    let dir = tempfile::tempdir().unwrap();
    let (authority, address) = (Authority::new("one"), free_address());
    let params = params(dir.path(), &authority, "one", address.port());
    let mut pairs = pairs(&params);
    pairs.push(("port", "0"));
    let mut bench = Bench::new(&pairs);
    let [plain, encrypted] = bench.worker.endpoint.listeners();
    assert!(plain.is_none() && encrypted.is_some());
    let endpoint = bench.worker.relay.env.view.settings.listen;
    assert_eq!(bench.listens(), Some(endpoint), "the agent is content");
    ask_with_tls(&mut bench, address, dir.path(), &authority);
}

#[test]
fn who_comes_above_maxclients_is_closed_before_the_handshake() {
    let dir = tempfile::tempdir().unwrap();
    let (authority, address) = (Authority::new("one"), free_address());
    let params = params(dir.path(), &authority, "one", address.port());
    let mut pairs = pairs(&params);
    pairs.push(("maxclients", "1"));
    let mut bench = Bench::new(&pairs);
    let mut first = bench.connect();
    first.send(&["GET a"]);
    bench.expect(&mut first, "+OK\r\n");
    let mut second = TcpStream::connect(address).unwrap();
    second.set_nonblocking(true).unwrap();
    bench.until("it is closed", |_| matches!(second.read(&mut [0]), Ok(0)));
}

#[test]
fn threads_that_are_too_many_keep_their_clients() {
    let mut bench = Bench::with_threads(&[], 2);
    let mut client = bench.connect_to_other();
    client.send(&["GET a"]);
    bench.expect(&mut client, "+OK\r\n");
    let listens = |bench: &mut Bench| bench.others[0].endpoint.listeners()[0].is_some();
    bench.change_settings(&[], 1);
    bench.until("it takes no new clients", |bench| !listens(bench));
    client.send(&["GET b"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.change_settings(&[], 2);
    bench.until("it takes clients again", listens);
}
