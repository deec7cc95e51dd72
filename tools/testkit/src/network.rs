//! A network on this machine: hosts that are network namespaces on one bridge, and links that can be cut in one direction.
//!
//! ```text
//!   host a 10.77.0.1 ---+
//!   host b 10.77.0.2 ---+--- bridge        each knows the others' hardware addresses from a table, without asking;
//!   clients 10.77.0.9 --+                  a cut link is an entry that names a card which nobody has
//! ```
//!
//! So a packet is lost on its way, silently, as behind a dead switch, and the other direction goes on. The bridge has no address and leads
//! nowhere: nothing but the members is reached or changed, and the same addresses may be in use elsewhere.
//!
//! A shell that outlives this process takes everything down when it ends, however it ends.

mod distant;
mod routed;

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The first three numbers of all addresses.
const NETWORK: &str = "10.77.0";
const DIR_PREFIX: &str = "pollux-hosts-";

/// Says "ready", then waits for the end of its input, which we hold, and cleans up. What a namespace still runs is killed first, since a
/// namespace lives as long as its last process.
const GUARD: &str = r#"
trap '' INT TERM HUP
echo ready
cat > /dev/null
dir=$1
bridge=$2
shift 2
ports=$(ip -o link show master "$bridge" | sed 's/^[0-9]*: *\([^@:]*\).*/\1/')
for space in "$@"; do
    while pids=$(ip netns pids "$space" 2> /dev/null) && [ -n "$pids" ]; do
        kill -9 $pids 2> /dev/null
        sleep 0.02
    done
    ip netns del "$space" 2> /dev/null
done
# A namespace stays for as long as the kernel still has something to say to a peer; its link need not.
for port in $ports; do
    ip link del "$port" 2> /dev/null
done
ip link del "$bridge" 2> /dev/null
rm -rf "$dir"
"#;

/// See the module.
#[derive(Debug)]
pub struct Network {
    spaces: Vec<String>,
    /// The last octet of each host's IPv4 address.
    numbers: Vec<usize>,
    /// For whatever the hosts need on disk; goes with the network.
    dir: PathBuf,
    guard: Option<Child>,
    /// See [`Network::routed`].
    is_routed: bool,
    /// The switches and wires of [`Network::distant`].
    wiring: Vec<Child>,
}

impl Network {
    /// A network of so many hosts, which all reach each other. An error says what is missing on this machine.
    pub fn make(hosts: usize) -> Result<Network, String> {
        let (network, bridge) = Network::guarded(hosts, false)?;
        network.join(&bridge)?;
        Ok(network)
    }

    /// A network whose namespaces are still to be made, and the name of its bridge.
    fn guarded(hosts: usize, is_routed: bool) -> Result<(Network, String), String> {
        assert!((1..=200).contains(&hosts), "numbers of one network");
        if Command::new("ip").arg("-V").output().is_err() {
            return Err(
                "the program `ip` is missing: install iproute2 (apt-get install iproute2)".into()
            );
        }
        let dir = tempfile::Builder::new().prefix(DIR_PREFIX).tempdir();
        let dir = dir.map_err(|error| format!("no temporary directory: {error}"))?.keep();
        let id = id_of(&dir);
        let bridge = format!("pxb{id}");
        let spaces: Vec<String> = (1..=hosts).map(|host| format!("pollux-{id}-{host}")).collect();
        // Before anything else is made, so that there is always somebody who removes it.
        let guard = guard(&dir, &bridge, &spaces);
        let guard = guard.map_err(|error| format!("cannot start sh: {error}"))?;
        let numbers = (1..=hosts).collect();
        Ok((
            Network { spaces, numbers, dir, guard: Some(guard), is_routed, wiring: Vec::new() },
            bridge,
        ))
    }

    /// Makes the namespaces, all on one bridge.
    fn join(&self, bridge: &str) -> Result<(), String> {
        let (id, hosts) = (id_of(&self.dir), self.count());
        let mut lines =
            vec![format!("link add {bridge} type bridge"), format!("link set {bridge} up")];
        for (host, space) in self.spaces.iter().enumerate() {
            lines.push(format!("netns add {space}"));
            let port = format!("pxp{id}n{host}");
            let card = card(host);
            lines.push(format!(
                "link add {port} type veth peer name eth0 address {card} netns {space}"
            ));
            lines.push(format!("link set {port} master {bridge} up"));
        }
        ip(&[], &lines).map_err(|why| {
            format!(
                "cannot make network namespaces (this needs root and the right to use them): {why}"
            )
        })?;
        (0..hosts).try_for_each(|host| self.configure(host))
    }

    /// Gives a host its address, and the hardware addresses of the other hosts.
    fn configure(&self, host: usize) -> Result<(), String> {
        let mut lines = vec![
            "link set lo up".to_owned(),
            format!("addr add {}/24 dev eth0", self.address(host)),
            "link set eth0 up".to_owned(),
        ];
        let others = (0..self.count()).filter(|to| *to != host);
        lines.extend(others.map(|to| self.neighbour(to, &card(to))));
        self.ip_in(host, &lines)
    }

    /// The address of a host.
    pub fn address(&self, host: usize) -> String {
        match self.is_routed {
            true => routed::address(host),
            false => format!("{NETWORK}.{}", self.numbers[host]),
        }
    }

    /// Gives each of two hosts the address of the other host, and mends all links.
    pub(crate) fn swap_addresses(&mut self, hosts: [usize; 2]) {
        self.numbers.swap(hosts[0], hosts[1]);
        for host in hosts {
            let flushed = self.ip_in(host, &["addr flush dev eth0".to_owned()]);
            flushed.and_then(|()| self.configure(host)).expect("a namespace of ours");
        }
        self.mend_all();
    }

    /// A directory that is removed with the network.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// How many hosts there are.
    pub fn count(&self) -> usize {
        self.spaces.len()
    }

    /// What `from` sends to `to` is lost from now on; the other direction is not touched.
    pub fn cut(&self, from: usize, to: usize) {
        self.lead(from, to, "02:00:00:ff:ff:ff");
    }

    /// What `from` sends to `to` arrives again.
    pub fn mend(&self, from: usize, to: usize) {
        self.lead(from, to, &card(to));
    }

    /// Every link is whole again.
    pub fn mend_all(&self) {
        for from in 0..self.count() {
            let others = (0..self.count()).filter(|to| *to != from);
            let lines: Vec<String> = others.map(|to| self.neighbour(to, &card(to))).collect();
            self.ip_in(from, &lines).expect("a namespace of ours");
        }
    }

    /// Limits how fast a host sends, in kbit/s; `None` lifts the limit.
    pub fn throttle(&self, host: usize, kbit: Option<usize>) {
        let change = match kbit {
            Some(kbit) => format!("add dev eth0 root tbf rate {kbit}kbit burst 16k latency 400ms"),
            None => "del dev eth0 root".to_owned(),
        };
        let mut tc = Command::new("tc");
        tc.args(["-n", &self.spaces[host], "qdisc"]).args(change.split(' '));
        let output = tc.output().expect("tc is part of iproute2");
        assert!(output.status.success(), "tc: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn lead(&self, from: usize, to: usize, card: &str) {
        assert_ne!(from, to, "a host reaches itself");
        self.ip_in(from, &[self.neighbour(to, card)]).expect("a namespace of ours");
    }

    fn neighbour(&self, to: usize, card: &str) -> String {
        assert!(!self.is_routed, "hosts of different sites are no neighbours");
        format!("neigh replace {} lladdr {card} dev eth0 nud permanent", self.address(to))
    }

    fn ip_in(&self, host: usize, lines: &[String]) -> Result<(), String> {
        ip(&["-n", &self.spaces[host]], lines)
    }

    /// The way to a host, for threads.
    pub fn door(&self, host: usize) -> Door {
        Door(PathBuf::from("/run/netns").join(&self.spaces[host]))
    }

    /// Does something on a host, and returns when it is done.
    pub fn on<T: Send>(&self, host: usize, act: impl FnOnce() -> T + Send) -> T {
        self.door(host).on(act)
    }
}

/// See [`Network::door`].
#[derive(Clone, Debug)]
pub struct Door(PathBuf);

impl Door {
    /// Does something on the host, and returns when it is done.
    pub fn on<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        let there = || {
            self.enter();
            act()
        };
        thread::scope(|scope| scope.spawn(there).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Puts the calling thread on the host, for good: its connections and the programs that it starts are there.
    pub fn enter(&self) {
        let space = File::open(&self.0).expect("a namespace of ours");
        move_into_link_name_space(space.as_fd(), Some(LinkNameSpaceType::Network))
            .expect("who made a namespace may enter it");
    }
}

/// The random part of the directory's name, for the names of links and namespaces. A pid would not do: tests have
/// their own process namespaces.
fn id_of(dir: &Path) -> String {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    name.trim_start_matches(DIR_PREFIX).to_owned()
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(mut guard) = self.guard.take() {
            drop(guard.stdin.take());
            // It ends by itself; a status would tell nothing.
            let _ = guard.wait();
        }
        for child in &mut self.wiring {
            // The guard has killed it.
            let _ = child.wait();
        }
    }
}

/// The hardware address of a host's only card.
fn card(host: usize) -> String {
    format!("02:00:00:00:00:{:02x}", host + 1)
}

fn guard(dir: &Path, bridge: &str, spaces: &[String]) -> io::Result<Child> {
    let mut guard = Command::new("sh")
        .args(["-c", GUARD, "sh"])
        .arg(dir)
        .arg(bridge)
        .args(spaces)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        // Ctrl-C is for the whole group of a terminal.
        .process_group(0)
        .spawn()?;
    let stdout = guard.stdout.take().expect("it is piped");
    BufReader::new(stdout).read_line(&mut String::new())?;
    Ok(guard)
}

/// Runs commands of `ip`, one a line; all or an error.
fn ip(options: &[&str], lines: &[String]) -> Result<(), String> {
    let run = || -> io::Result<(bool, String)> {
        let mut child = Command::new("ip")
            .args(options)
            .args(["-batch", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut stdin = child.stdin.take().expect("it is piped");
        stdin.write_all((lines.join("\n") + "\n").as_bytes())?;
        drop(stdin);
        let output = child.wait_with_output()?;
        Ok((output.status.success(), String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    };
    match run() {
        Ok((true, _)) => Ok(()),
        Ok((false, why)) => Err(why),
        Err(error) => Err(format!("ip: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, UdpSocket};
    use std::time::Duration;

    use super::*;

    fn reaches(network: &Network, from: usize, to: usize) -> bool {
        arrives_within(network, from, to, crate::wait::DEADLINE)
    }

    /// A stall can only hide a fault here. It cannot fail the test.
    fn is_cut(network: &Network, from: usize, to: usize) -> bool {
        !arrives_within(network, from, to, Duration::from_millis(200))
    }

    /// Sends a datagram from one host to another; whether it arrived.
    fn arrives_within(network: &Network, from: usize, to: usize, patience: Duration) -> bool {
        let address = format!("{}:7", network.address(to));
        let listener = network.on(to, || UdpSocket::bind(&address)).unwrap();
        listener.set_read_timeout(Some(patience)).unwrap();
        network.on(from, || {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.send_to(b"word", &address).unwrap();
        });
        match listener.recv(&mut [0; 8]) {
            Ok(_) => true,
            Err(error) if error.kind() == ErrorKind::WouldBlock => false,
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn links_are_cut_one_way_and_nothing_stays_behind() {
        let Some(network) = crate::needs::needs("network namespaces", Network::make(3)) else {
            return;
        };
        assert!(reaches(&network, 0, 1) && reaches(&network, 1, 0));
        network.cut(0, 1);
        assert!(is_cut(&network, 0, 1));
        assert!(reaches(&network, 1, 0) && reaches(&network, 0, 2), "only this link is cut");
        network.mend(0, 1);
        assert!(reaches(&network, 0, 1));
        network.cut(2, 0);
        network.mend_all();
        assert!(reaches(&network, 2, 0));
        // An address of a host is nobody's here.
        let here = TcpListener::bind((network.address(0), 0));
        assert_eq!(here.unwrap_err().kind(), ErrorKind::AddrNotAvailable);
        let (spaces, dir) = (network.spaces.clone(), network.dir.clone());
        drop(network);
        assert!(!dir.exists());
        let left = String::from_utf8(Command::new("ip").arg("netns").output().unwrap().stdout);
        let left = left.unwrap();
        assert!(!spaces.iter().any(|space| left.contains(space.as_str())), "{left}");
    }
}
