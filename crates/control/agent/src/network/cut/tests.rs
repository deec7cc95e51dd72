//! Cuts in the real kernel, inside network namespaces that the tests make.

use std::collections::HashMap;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Mutex;

use testkit::needs::needs;
use testkit::network::Network;
use testkit::wait::{eventually, until};
use tokio::runtime::{Builder, Runtime};

use super::*;

const CLUSTER: ClusterId = ClusterId(7);
const HERE: usize = 0;
const INSIDE: usize = 1;
const OUTSIDE: usize = 2;
/// A packet that should be dropped gets this long to arrive; any other gets `ARRIVAL`.
const SILENCE: Duration = Duration::from_millis(200);
const ARRIVAL: Duration = Duration::from_secs(20);

struct Hosts {
    /// Its threads are on the host `HERE`, and so is each `nft` that they start.
    runtime: Runtime,
    /// Each address is bound once: a starting `nft` holds a copy of a closed socket until its exec.
    tcp: Mutex<HashMap<SocketAddr, TcpListener>>,
    udp: Mutex<HashMap<SocketAddr, UdpSocket>>,
    network: Network,
}

impl Hosts {
    fn make() -> Option<Hosts> {
        needs("nftables", nft::obstacle().map_or(Ok(()), Err))?;
        let network = needs("network namespaces", Network::make(3))?;
        let door = network.door(HERE);
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).enable_all().on_thread_start(move || door.enter());
        Some(Hosts {
            runtime: builder.build().unwrap(),
            tcp: Mutex::default(),
            udp: Mutex::default(),
            network,
        })
    }

    fn at(&self, host: usize, port: u16) -> SocketAddr {
        SocketAddr::new(self.network.address(host).parse().unwrap(), port)
    }

    fn agent(&self) -> Cuts {
        let _entered = self.runtime.enter();
        Cuts::begin(self.network.dir(), CLUSTER, self.at(HERE, 0).ip())
    }

    fn on_table<T: Send>(&self, act: impl AsyncFnOnce(Table) -> T + Send) -> T {
        self.network.on(HERE, || self.runtime.block_on(act(Table::of(CLUSTER))))
    }

    fn listed(&self) -> Option<nft::Listed> {
        self.on_table(async |table| table.list().await.ok())
    }

    fn order(&self, drill: u64, ms: u64) -> DrillOrder {
        let anywhere = ["0.0.0.0:2", "[::]:3", "[fd00::1]:1"].map(|at| at.parse().unwrap());
        let cut = NetworkCut {
            ms,
            inside: [HERE, INSIDE].map(|host| self.at(host, 0).ip()).into(),
            own_tcp: anywhere.into_iter().chain([self.at(HERE, 1)]).collect(),
            own_udp: [self.at(HERE, 53)].into(),
            peers: [self.at(OUTSIDE, 4)].into(),
        };
        DrillOrder { drill, victim: Victim::Network(cut) }
    }

    fn connects(&self, from: usize, (to, port): (usize, u16), patience: Duration) -> bool {
        let address = self.at(to, port);
        let bind = || self.network.on(to, || TcpListener::bind(address)).unwrap();
        self.tcp.lock().unwrap().entry(address).or_insert_with(bind);
        match self.network.on(from, || TcpStream::connect_timeout(&address, patience)) {
            Ok(_) => true,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => false,
            Err(error) => panic!("a packet must arrive or vanish: {error}"),
        }
    }

    fn sends(&self, from: usize, port: u16, patience: Duration) -> bool {
        let address = self.at(HERE, port);
        let bind = || self.network.on(HERE, || UdpSocket::bind(address)).unwrap();
        let mut sockets = self.udp.lock().unwrap();
        let listener = sockets.entry(address).or_insert_with(bind);
        listener.set_read_timeout(Some(patience)).unwrap();
        self.network.on(from, || UdpSocket::bind("0.0.0.0:0")?.send_to(b"x", address)).unwrap();
        listener.recv(&mut [0]).is_ok()
    }
}

#[test]
fn only_the_named_sockets_are_cut_and_a_removed_table_is_a_failure() {
    let Some(hosts) = Hosts::make() else { return };
    let agent = hosts.agent();
    agent.order(Some(&hosts.order(5, MS_MAX)));
    eventually("the cut", || hosts.listed());
    for (from, to, passes) in [
        (OUTSIDE, (HERE, 1), false),
        (OUTSIDE, (HERE, 2), false),
        (OUTSIDE, (HERE, 3), false),
        (HERE, (OUTSIDE, 4), false),
        (OUTSIDE, (HERE, 22), true),
        (OUTSIDE, (HERE, 4), true),
        (HERE, (OUTSIDE, 1), true),
        (INSIDE, (HERE, 1), true),
        (HERE, (HERE, 1), true),
    ] {
        let patience = if passes { ARRIVAL } else { SILENCE };
        assert_eq!(hosts.connects(from, to, patience), passes, "from {from} to {to:?}");
    }
    assert!(!hosts.sends(OUTSIDE, 53, SILENCE));
    assert!(hosts.sends(INSIDE, 53, ARRIVAL) && hosts.sends(OUTSIDE, 1, ARRIVAL));
    assert!(hosts.listed().is_some_and(|it| it.is_cutting && it.dropped_packets >= 5));
    assert_eq!(agent.report(), CutReport::default());

    // As a reload of the host's firewall does.
    hosts.on_table(async |table| table.delete().await).unwrap();
    let ended = eventually("the result", || agent.report().ended);
    assert!(matches!(&ended, (5, CutResult::Failed(why)) if why.contains("early")), "{ended:?}");
}

#[test]
fn the_kernel_ends_the_cut_and_the_next_agent_removes_the_table() {
    let Some(hosts) = Hosts::make() else { return };
    let agent = hosts.agent();
    agent.order(Some(&hosts.order(5, 5_000)));
    eventually("the cut", || hosts.listed());
    drop(agent);
    assert!(hosts.connects(OUTSIDE, (HERE, 1), ARRIVAL));
    let left = hosts.listed().expect("no agent has removed the table");
    assert!(!left.is_cutting);

    let agent = hosts.agent();
    let result = Some((5, CutResult::DroppedPackets(left.dropped_packets)));
    until("the result", || agent.report().ended == result);
    assert_eq!(hosts.listed(), None);
}

#[test]
fn a_host_on_loopback_refuses_the_order() {
    let Some(hosts) = Hosts::make() else { return };
    let _entered = hosts.runtime.enter();
    let agent = Cuts::begin(hosts.network.dir(), CLUSTER, [127, 0, 0, 2].into());
    assert_eq!(agent.report().obstacle, Some(CutObstacle::Loopback));
    agent.order(Some(&hosts.order(5, MS_MAX)));
    let ended = eventually("the result", || agent.report().ended);
    assert_eq!(ended, (5, CutResult::Failed(CutObstacle::Loopback.to_string())));
    assert_eq!(hosts.listed(), None);
}
