//! Relays between real sockets. A driver stands for the master.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::RelayTarget;
use net::{Driver, Event, TcpOptions};
use testkit::ports::free_address;
use testkit::wait::until;
use tokio::io::AsyncReadExt as _;

use super::*;

const SECRET: &str = "a secret";

/// An agent, and a server that sends each client its addresses and then its own bytes.
struct Host {
    target: RelayTarget,
    is_stopped: Arc<AtomicBool>,
    agent: Runtime,
}

impl Host {
    fn start() -> Host {
        let mut driver = Driver::new().unwrap();
        let options = TcpOptions { has_inlet: true, ..TcpOptions::default() };
        let listener = driver.listen("127.0.0.1:0".parse().unwrap(), &options).unwrap();
        let endpoint = driver.local_address(listener).unwrap();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_stopped);
        thread::spawn(move || {
            while !flag.load(Ordering::Relaxed) {
                echo(&mut driver);
            }
        });
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let port = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let target = RelayTarget { agent: port.local_addr().unwrap(), endpoint };
        runtime.spawn(async move {
            while let Ok((mut stream, _)) = port.accept().await {
                if stream.read_exact(&mut [0; hop::GREETING.len()]).await.is_ok() {
                    drop(hop::answer(stream, SECRET).await);
                }
            }
        });
        Host { target, is_stopped, agent: runtime }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

fn echo(driver: &mut Driver) {
    let mut events = Vec::new();
    driver.wait(Some(Duration::from_millis(10)), &mut events).unwrap();
    for event in events {
        let (token, bytes) = match event {
            Event::Accepted { token, peer, .. } => {
                (token, format!("{peer} {}\n", driver.local(token).unwrap()).into_bytes())
            }
            Event::Received { token, .. } => {
                let input = driver.take_input(token);
                driver.put_input(token, Vec::new(), 0);
                (token, input)
            }
            Event::Ended { token } => {
                driver.close_after_flush(token);
                continue;
            }
            _ => continue,
        };
        if let Some(output) = driver.output(token) {
            output.buffer().extend(bytes);
            output.release();
        }
    }
    driver.flush();
}

fn relay_to(host: &Host) -> (Relays, SocketAddr) {
    relay_at(free_address(), host)
}

fn relay_at(listen: SocketAddr, host: &Host) -> (Relays, SocketAddr) {
    // Tests run at the same time, and each needs its own holder.
    let mut relays = Relays::new(ClusterId(listen.port().into()), SECRET.to_owned(), listen.ip());
    relays.instruct(&[RelayOrder { listen, to: vec![host.target] }]);
    until("the port is open", || relays.sockets().eq([listen]));
    (relays, listen)
}

/// Connects, and checks that the server sees the addresses of the client's own connection.
fn connect(address: SocketAddr) -> TcpStream {
    let mut client = TcpStream::connect(address).unwrap();
    let expected = format!("{} {address}\n", client.local_addr().unwrap());
    let mut greeting = vec![0; expected.len()];
    client.read_exact(&mut greeting).unwrap();
    assert_eq!(String::from_utf8_lossy(&greeting), expected);
    client
}

#[test]
fn a_client_that_closes_its_sending_side_gets_all_replies() {
    let host = Host::start();
    let (_relays, address) = relay_to(&host);
    let mut client = connect(address);
    // More than the buffers of the sockets hold.
    let sent = Vec::from_iter((0..20_000_000_u32).map(|number| (number % 251) as u8));
    client.write_all(&sent).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut received = Vec::new();
    client.read_to_end(&mut received).unwrap();
    assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
}

#[test]
fn no_byte_is_lost_when_the_agent_restarts_with_full_buffers() {
    let host = Host::start();
    let (mut relays, address) = relay_to(&host);
    let mut client = connect(address);
    let sent = Vec::from_iter((0..20_000_000_u32).map(|number| (number % 251) as u8));
    let mut received = Vec::new();
    for part in sent.chunks(5_000_000) {
        client.write_all(part).unwrap();
        let listener = net::PassingListener::bind(&relays.holder).unwrap();
        let holder = thread::spawn(|| handover::hold(listener.into()));
        let parked = host.agent.block_on(relays.park());
        assert_eq!(parked.len(), 1);
        handover::send_to(&relays.holder, &parked).unwrap();
        drop(parked);
        relays = relay_at(address, &host).0;
        relays.take_over();
        holder.join().unwrap().unwrap();
    }
    client.shutdown(Shutdown::Write).unwrap();
    client.read_to_end(&mut received).unwrap();
    assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
}

#[test]
fn clients_follow_the_orders_and_the_port_is_free_at_once_after_the_last_order() {
    let (first, second) = (Host::start(), Host::start());
    let (mut relays, listen) = relay_to(&first);
    let mut client = connect(listen);
    relays.instruct(&[RelayOrder { listen, to: vec![second.target] }]);
    assert_eq!(client.read(&mut [0]).unwrap(), 0, "the first host is alive, but no target");
    drop(first);
    let _client = connect(listen);
    relays.instruct(&[]);
    TcpListener::bind(listen).unwrap();
}

#[test]
fn a_port_without_a_server_closes_and_opens_again() {
    let host = Host::start();
    let (mut relays, listen) = relay_to(&host);
    drop(host);
    until("clients are refused", || {
        TcpStream::connect(listen).map(|mut client| client.read(&mut [0])).is_err()
    });
    let host = Host::start();
    relays.instruct(&[RelayOrder { listen, to: vec![host.target] }]);
    until("the port is open", || relays.sockets().eq([listen]));
    connect(listen);
}
