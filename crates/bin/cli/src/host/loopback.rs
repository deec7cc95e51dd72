//! Lets the console and the instances answer at 127.0.0.1 too. `kubectl port-forward` connects only there.
//!
//! The port of an instance leads to its master or to a proxy, on any host. So users need not know which pod has the master.
//! Forwarding gives no rights: the server sees the address that a direct connection from this host could have.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use api::InstanceStatus;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::address;

/// The pause after the system has refused a connection.
const RETRY: Duration = Duration::from_millis(100);
/// Each connection takes two file descriptors, and the probes need descriptors too.
const CONNECTIONS_MAX: usize = 400;
static CONNECTIONS: Semaphore = Semaphore::const_new(CONNECTIONS_MAX);

/// The addresses at which one port is served.
type Servers = BTreeSet<SocketAddr>;

/// The forwarded ports of the instances. A port closes when its sender is dropped.
#[derive(Debug, Default)]
pub(crate) struct InstancePorts(BTreeMap<u16, watch::Sender<Servers>>);

impl InstancePorts {
    /// Does nothing outside of a container, where other programs may need these ports.
    pub(crate) fn follow(&mut self, instances: &[InstanceStatus]) {
        if machine::is_own_container() {
            self.set(servers_by_port(instances));
        }
    }

    fn set(&mut self, wanted: BTreeMap<u16, Servers>) {
        self.0.retain(|port, _| wanted.contains_key(port));
        // A new leader reports no addresses until the agents have called.
        for (port, servers) in wanted.into_iter().filter(|(_, servers)| !servers.is_empty()) {
            let sender = self.0.entry(port).or_insert_with(|| {
                let (sender, receiver) = watch::channel(servers.clone());
                tokio::spawn(serve(port, receiver));
                sender
            });
            sender.send_replace(servers);
        }
    }
}

/// Leaves out a port that several instances share, or that an instance itself opens at 127.0.0.1.
fn servers_by_port(instances: &[InstanceStatus]) -> BTreeMap<u16, Servers> {
    let (mut found, mut left_out) = (BTreeMap::new(), BTreeSet::new());
    for instance in instances.iter().filter(|instance| !instance.deleting) {
        let is_local = instance.endpoint.parse().is_ok_and(covers_loopback);
        for port in BTreeSet::from_iter(instance.port().into_iter().chain(instance.tls_port)) {
            let servers = instance.serving_addresses().into_iter();
            let servers = Servers::from_iter(servers.map(|at| SocketAddr::new(at.ip(), port)));
            if found.insert(port, servers).is_some() || is_local {
                left_out.insert(port);
            }
        }
    }
    found.retain(|port, _| !left_out.contains(port));
    found
}

fn covers_loopback(server: SocketAddr) -> bool {
    server.ip().is_loopback() || server.ip().is_unspecified()
}

/// Passes connections on to a config server.
pub(crate) async fn forward(server: SocketAddr) {
    if !covers_loopback(server) {
        let (_sender, servers) = watch::channel([server].into());
        serve(server.port(), servers).await;
    }
}

/// Returns at once if the port is taken.
async fn serve(port: u16, mut servers: watch::Receiver<Servers>) {
    let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await else { return };
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => drop(tokio::spawn(relay(client, servers.clone()))),
                Err(_) => tokio::time::sleep(RETRY).await,
            },
            changed = servers.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Ends when the server no longer serves, because a lost host closes no connection.
async fn relay(mut client: TcpStream, mut servers: watch::Receiver<Servers>) -> io::Result<()> {
    let nearest = servers.borrow().iter().copied().max_by_key(|at| is_own(*at));
    let (Some(server), Ok(_permit)) = (nearest, CONNECTIONS.try_acquire()) else { return Ok(()) };
    let copy = async {
        client.set_nodelay(true)?;
        copy_bidirectional(&mut client, &mut connect(server).await?).await.map(drop)
    };
    let replaced = async { servers.wait_for(|servers| !servers.contains(&server)).await.is_ok() };
    tokio::select! {
        outcome = copy => outcome,
        _ = replaced => Ok(()),
    }
}

fn is_own(server: SocketAddr) -> bool {
    address::towards(server).is_ok_and(|own| own == server.ip())
}

/// A server on this host sees a local client, for protected mode and the allow-list.
async fn connect(server: SocketAddr) -> io::Result<TcpStream> {
    let (socket, local): (_, IpAddr) = match server {
        SocketAddr::V4(_) => (TcpSocket::new_v4()?, Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(_) => (TcpSocket::new_v6()?, Ipv6Addr::LOCALHOST.into()),
    };
    if is_own(server) {
        socket.bind(SocketAddr::new(local, 0))?;
    }
    socket.set_nodelay(true)?;
    socket.connect(server).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_port_is_forwarded_only_if_it_has_one_meaning() {
        let instances = [
            ("10.0.0.1:1", Some(2)),
            ("0.0.0.0:3", Some(4)),
            ("10.0.0.1:5", None),
            ("10.0.0.2:5", None),
        ];
        let instances = instances.map(|(endpoint, tls_port)| {
            let fields = json!({"name": "a", "edition": "standard", "shards": [], "endpoint": endpoint, "tls_port": tls_port});
            serde_json::from_value(fields).unwrap()
        });
        let found = format!("{:?}", servers_by_port(&instances));
        assert_eq!(found, "{1: {10.0.0.1:1}, 2: {10.0.0.1:2}}");
    }
}
