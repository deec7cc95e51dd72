//! Who holds a port: so that "address in use" comes with a name.
//!
//! `/proc/net/tcp` gives the inode of the listening socket, `/proc/<pid>/fd` the process that has it open.
//! Processes of other users cannot be looked into; then the holder stays unknown.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::{Duration, Instant};

/// Below it are the ports of well-known services.
const LASTING_FIRST: u16 = 20_000;
const LASTING_TRIES: usize = 1000;
/// How long a start waits for the socket of a process that has been killed.
const RELEASE_WAIT: Duration = Duration::from_secs(5);
const RELEASE_POLL: Duration = Duration::from_millis(20);

/// A process that listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Holder {
    pub(crate) pid: u32,
    pub(crate) name: String,
}

impl Holder {
    /// The command line, with a zero byte after each word. It is empty while the process exits.
    pub(crate) fn arguments(&self) -> Vec<u8> {
        fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default()
    }
}

/// A socket that listens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Listener {
    user: u32,
    inode: u64,
}

impl std::fmt::Display for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "process {} ({})", self.pid, self.name)
    }
}

/// Whether `address` can be bound.
#[derive(Debug)]
pub(crate) enum Port {
    Free,
    Taken(Option<Holder>),
    /// Not for us, or not of this machine.
    Impossible(io::Error),
}

/// Tries to bind the address, after [`await_release`] if the address is taken.
pub(crate) fn probe(address: SocketAddr) -> Port {
    let bound = TcpListener::bind(address).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse => {
            await_release(address.port());
            TcpListener::bind(address)
        }
        _ => Err(error),
    });
    match bound {
        Ok(_) => Port::Free,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            Port::Taken(holder(&listeners(address.port())))
        }
        Err(error) => Port::Impossible(error),
    }
}

/// Waits a moment while a socket of this user listens on `port`, and no living process has that socket.
/// Linux frees the memory of a killed process before its sockets, and closes the sockets of an io_uring later still.
pub(crate) fn await_release(port: u16) {
    let (deadline, user) = (Instant::now() + RELEASE_WAIT, rustix::process::geteuid().as_raw());
    let is_closing = || {
        let mut own = listeners(port);
        own.retain(|socket| socket.user == user);
        !own.is_empty() && holder(&own).is_none_or(|holder| holder.arguments().is_empty())
    };
    while is_closing() && Instant::now() < deadline {
        std::thread::sleep(RELEASE_POLL);
    }
}

/// Binds a free port that its owner can come back to: none of those that the system gives to connections for a while, unless
/// it may give them all.
pub(crate) fn bind_lasting(ip: IpAddr) -> io::Result<TcpListener> {
    let given = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let first_given = given.split_ascii_whitespace().next().and_then(|port| port.parse().ok());
    let ports = LASTING_FIRST..first_given.unwrap_or(LASTING_FIRST);
    // Not all from the same one on, as several may look for ports at once.
    let random = u16::from_le_bytes(base::random::bytes()?);
    let start = usize::from(random) % ports.len().max(1);
    for port in ports.clone().skip(start).chain(ports).take(LASTING_TRIES) {
        match TcpListener::bind((ip, port)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    TcpListener::bind((ip, 0))
}

/// The sockets that listen on `port`, whatever the address.
fn listeners(port: u16) -> Vec<Listener> {
    ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .filter_map(|path| fs::read_to_string(path).ok())
        .flat_map(|table| listeners_in(&table, port))
        .collect()
}

/// A process that has one of the sockets.
fn holder(sockets: &[Listener]) -> Option<Holder> {
    if sockets.is_empty() {
        return None;
    }
    let inodes: Vec<u64> = sockets.iter().map(|socket| socket.inode).collect();
    let processes = fs::read_dir("/proc").ok()?.filter_map(Result::ok);
    for process in processes {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse::<u32>().ok())
        else {
            continue;
        };
        if has_socket(&process.path(), &inodes) {
            let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some(Holder { pid, name: name.trim().to_owned() });
        }
    }
    None
}

fn has_socket(process: &Path, inodes: &[u64]) -> bool {
    let Ok(descriptors) = fs::read_dir(process.join("fd")) else { return false };
    descriptors.filter_map(Result::ok).any(|descriptor| {
        fs::read_link(descriptor.path())
            .ok()
            .and_then(|target| {
                let target = target.to_str()?;
                target.strip_prefix("socket:[")?.strip_suffix(']')?.parse::<u64>().ok()
            })
            .is_some_and(|inode| inodes.contains(&inode))
    })
}

/// The sockets in state LISTEN (`0A`) on `port`, from the text of `/proc/net/tcp`:
/// `sl local_address rem_address st tx:rx tr:when retrnsmt uid timeout inode ...`.
fn listeners_in(table: &str, port: u16) -> Vec<Listener> {
    let row = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let (_, local_port) = fields.nth(1)?.rsplit_once(':')?;
        let state = fields.nth(1)?;
        let user = fields.nth(3)?.parse().ok()?;
        let inode = fields.nth(1)?.parse().ok()?;
        let matches = u16::from_str_radix(local_port, 16) == Ok(port) && state == "0A";
        matches.then_some(Listener { user, inode })
    };
    table.lines().skip(1).filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_of_a_port_is_named() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let Port::Taken(Some(holder)) = probe(address) else { panic!("it is ours") };
        assert_eq!(holder.pid, std::process::id());
        drop(listener);
        assert!(matches!(probe(address), Port::Free));
    }

    #[test]
    fn lasting_ports_differ_and_are_not_given_to_connections() {
        let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap();
        let first: u16 = range.split_ascii_whitespace().next().unwrap().parse().unwrap();
        let ip = std::net::Ipv4Addr::LOCALHOST.into();
        let held: Vec<TcpListener> = (0..20).map(|_| bind_lasting(ip).unwrap()).collect();
        let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
        assert!(first <= LASTING_FIRST || held.iter().all(|one| port(one) < first));
    }

    #[test]
    fn an_address_of_another_machine_is_impossible() {
        assert!(matches!(probe("192.0.2.1:0".parse().unwrap()), Port::Impossible(_)));
    }

    #[test]
    fn the_table_of_sockets_is_read_leniently() {
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:18EB 00000000:0000 0A 00000000:00000000 00:00000000 00000000   999        0 111 1 x
   1: 0100007F:18EB 0100007F:9999 01 00000000:00000000 00:00000000 00000000     0        0 222 1 x
garbage
";
        assert_eq!(listeners_in(table, 6379), [Listener { user: 999, inode: 111 }]);
        assert_eq!(listeners_in(table, 6380), []);
        assert_eq!(listeners_in("", 1), []);
    }
}
