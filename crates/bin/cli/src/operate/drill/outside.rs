//! The view from outside of a cut: this command must not run inside of it, and checks for itself that packets vanish.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::DrillPlan;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::out::Trouble;

/// An attempt to connect counts as unanswered after this time.
const ANSWER: Duration = Duration::from_millis(500);
/// The pause after an attempt that was answered.
const PAUSE: Duration = Duration::from_millis(250);

/// Refuses a cut that would include this machine.
pub(super) fn check(plan: &DrillPlan) -> Result<()> {
    let is_inside = |ip: &IpAddr| source_for(*ip).is_some_and(|own| plan.addresses.contains(&own));
    if plan.cut_network && plan.addresses.iter().any(is_inside) {
        bail!(Trouble::new(
            format!(
                "nothing was done: this machine would be inside the cut ({}), where it cannot see what clients outside see",
                plan.hosts.join(", ")
            ),
            "run the command on a host that is not cut off: see `pollux host list`"
        ));
    }
    Ok(())
}

/// The address from which this machine would send to `ip`. Connecting a UDP socket sends no packet.
fn source_for(ip: IpAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((ip, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The endpoint, if it has the address of a host that the drill takes away.
pub(super) fn on_hosts_of(plan: &DrillPlan, endpoint: &str) -> Option<SocketAddr> {
    endpoint.parse().ok().filter(|at: &SocketAddr| plan.addresses.contains(&at.ip()))
}

/// Keeps connecting to the endpoints inside the cut, until it is dropped.
pub(super) struct Witness {
    /// The longest silence of each endpoint.
    silences: Vec<watch::Receiver<Duration>>,
}

impl Witness {
    pub(super) fn start(plan: &DrillPlan, endpoints: &[String]) -> Witness {
        let watch_one = |endpoint| {
            let (longest, silence) = watch::channel(Duration::ZERO);
            tokio::spawn(measure(endpoint, longest));
            silence
        };
        let inside = endpoints.iter().filter_map(|endpoint| on_hosts_of(plan, endpoint));
        Witness { silences: inside.map(watch_one).collect() }
    }

    /// The longest time without an answer, at the endpoint where it was shortest. `None`: no endpoint is inside.
    pub(super) fn silence(&self) -> Option<Duration> {
        self.silences.iter().map(|silence| *silence.borrow()).min()
    }
}

/// A refused connection is an answer, too.
async fn measure(endpoint: SocketAddr, longest: watch::Sender<Duration>) {
    let mut since = Instant::now();
    while !longest.is_closed() {
        if timeout(ANSWER, TcpStream::connect(endpoint)).await.is_ok() {
            sleep(PAUSE).await;
            since = Instant::now();
        } else {
            longest.send_modify(|longest| *longest = since.elapsed().max(*longest));
        }
    }
}
