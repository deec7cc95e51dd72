//! What every role of a data node needs before its first turn: descriptors, threads, sockets, options of the log.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use binlog::Options;
use machine::budget::disk::Claims;
use net::{Driver, ListenerId, TlsAcceptor, TlsConnector, TlsError, Wake};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use store::Graveyard;
use tracing::{debug, warn};

use crate::basics::config::Settings;
use crate::basics::listeners;

/// Descriptors that are not clients: the log, checkpoints, listeners, links to other nodes.
const DESCRIPTORS_RESERVED: u64 = 64;
/// Each of up to 128 I/O threads needs three descriptors. A hard limit without room for them does not lower `maxclients`.
const DESCRIPTORS_OF_THREADS: u64 = 3 * 128;

/// A lone node answers when its log is written; a disk that takes longer is not waited for.
const BUFFER_AFTER: Duration = Duration::from_millis(100);

/// Why a port is not served.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error("{address} is in use")]
    InUse { address: SocketAddr },
    #[error("{path} is in use, or is no socket")]
    PathInUse { path: String },
    #[error("cannot listen on {address}: {error}")]
    Address { address: SocketAddr, error: io::Error },
    #[error("'{name}' is not an address of this machine: {error}")]
    Name { name: String, error: io::Error },
    #[error("unixsocketgroup '{group}' cannot be set: {error}")]
    Group { group: String, error: io::Error },
    /// There is no TLS at `tls-port`.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    #[error("none of the addresses in `bind` can be listened on")]
    Nothing,
}

pub(crate) fn random_seed() -> io::Result<u64> {
    base::random::bytes().map(u64::from_le_bytes)
}

/// For the thread of the executor: clients notice when it waits for threads that have time (docs/internals/design/checkpoints.md).
pub(crate) fn hurry() {
    if let Err(error) = net::hurry() {
        debug!(%error, "no short slices for the executor");
    }
}

/// Starts the thread that frees large values; it ends when the last graveyard is dropped.
pub(crate) fn background_graveyard() -> io::Result<Graveyard> {
    let (graveyard, garbage) = Graveyard::background();
    let free = move || {
        for value in &garbage {
            drop(value);
            if garbage.is_empty() {
                store::memory::settle();
            }
        }
    };
    thread::Builder::new().name("free".to_owned()).spawn(free)?;
    Ok(graveyard)
}

/// How the log runs under these settings; `wake` ends a wait of its executor.
pub fn log_options(settings: &Settings, wake: Wake) -> Options {
    let waker = move || {
        if let Err(error) = wake.wake() {
            warn!(%error, "the executor could not be woken");
        }
    };
    let policy = settings.appendfsync.policy();
    let (retention, margin) = (settings.log_retention(), settings.disk_margin);
    let buffer = match settings.log_buffer_dir.as_str() {
        "" => None,
        // The first process of a container: its end is the end of that `/dev/shm`.
        "auto" if std::process::id() == 1 => None,
        "auto" => Some(PathBuf::from("/dev/shm")),
        named => Some(PathBuf::from(named)),
    };
    let claims = Path::new(&settings.dir).parent().map(Claims::file);
    Options {
        policy,
        retention,
        margin,
        claims,
        buffer,
        is_volatile: !settings.has_disk,
        waker: Arc::new(waker),
        ..Options::default()
    }
}

/// The same for a node that nobody follows by its log: what is written is needed in memory no more. It runs in units and containers
/// that were made for redis-server, which remove what it leaves in `/dev/shm` (`RemoveIPC` of systemd).
pub(crate) fn lone_log_options(settings: &Settings, wake: Wake) -> Options {
    let is_volatile = settings.is_volatile;
    let options = Options {
        tail_bytes_max: 0,
        is_volatile,
        always_takes_checkpoints: true,
        claims: None,
        ..log_options(settings, wake)
    };
    if is_volatile {
        return Options { buffer: None, ..options };
    }
    Options { buffer_after: BUFFER_AFTER, ..options }
}

/// Raises the limit of descriptors as far as it takes for `clients`; returns for how many it does.
pub fn provide_descriptors(clients: u32) -> io::Result<u32> {
    let wanted = u64::from(clients) + DESCRIPTORS_RESERVED + DESCRIPTORS_OF_THREADS;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= wanted) {
        return Ok(clients);
    }
    let granted = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    setrlimit(Resource::Nofile, Rlimit { current: Some(granted), maximum: limit.maximum })?;
    let fit = granted.saturating_sub(DESCRIPTORS_RESERVED).max(1);
    Ok(u32::try_from(fit).unwrap_or(u32::MAX).min(clients))
}

/// What makes connections at `tls-port` encrypted ones; `None` when that is 0.
pub(crate) fn acceptor(settings: &Settings) -> Result<Option<TlsAcceptor>, TlsError> {
    (settings.tls_port != 0).then(|| TlsAcceptor::load(&settings.tls)).transpose()
}

/// What makes connections that this node begins encrypted ones, from the files as they are now.
pub(crate) fn connector(settings: &Settings) -> Result<TlsConnector, TlsError> {
    TlsConnector::load(&settings.tls)
}

/// Whether the files of TLS are there and fit together, as far as the settings need them.
pub(crate) fn check_tls(settings: &Settings) -> Result<Option<TlsAcceptor>, TlsError> {
    if settings.tls_links.any() {
        connector(settings)?;
    }
    acceptor(settings)
}

/// Listens on every address of `bind`; returns those that are served. Port 0 lets the system choose
/// one, the same for all addresses.
pub fn listen(net: &mut Driver, settings: &Settings) -> Result<Vec<SocketAddr>, ListenError> {
    let served = listen_at(net, settings, settings.port, None, &[])?;
    Ok(served.into_iter().map(|(address, _)| address).collect())
}

/// The same at any port, with or without TLS, for a node that may listen already: what is `open` stays so, and on failure what
/// is new is closed again.
pub(crate) fn listen_at(
    net: &mut Driver,
    settings: &Settings,
    port: u16,
    acceptor: Option<&TlsAcceptor>,
    open: &[(SocketAddr, ListenerId)],
) -> Result<Vec<(SocketAddr, ListenerId)>, ListenError> {
    let mut served = Vec::new();
    let result = listen_each(net, settings, port, acceptor, open, &mut served);
    if let Err(error) = result {
        for (address, id) in served {
            if !open.iter().any(|(kept, _)| *kept == address) {
                net.unlisten(id);
            }
        }
        return Err(error);
    }
    Ok(served)
}

fn listen_each(
    net: &mut Driver,
    settings: &Settings,
    mut port: u16,
    acceptor: Option<&TlsAcceptor>,
    open: &[(SocketAddr, ListenerId)],
    served: &mut Vec<(SocketAddr, ListenerId)>,
) -> Result<(), ListenError> {
    let options = listeners::options(settings);
    for name in &settings.bind {
        let (name, is_optional) = match name.strip_prefix('-') {
            Some(name) => (name, true),
            None => (name.as_str(), false),
        };
        for address in addresses(name, port)? {
            if let Some(kept) = open.iter().find(|(kept, _)| *kept == address) {
                served.push(*kept);
                continue;
            }
            let listener = match acceptor {
                None => net.listen(address, &options),
                Some(acceptor) => net.listen_tls(address, &options, acceptor.clone()),
            };
            match listener {
                Ok(listener) => {
                    let address = net.local_address(listener).unwrap_or(address);
                    port = address.port();
                    served.push((address, listener));
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    return Err(ListenError::InUse { address });
                }
                Err(error) if is_optional && is_missing(&error) => {}
                Err(error) => return Err(ListenError::Address { address, error }),
            }
        }
    }
    // An empty `bind` means no address.
    if served.is_empty() && !settings.bind.is_empty() {
        return Err(ListenError::Nothing);
    }
    Ok(())
}

/// What an entry of `bind` means: `*`, `::*`, an address, or the name of one.
fn addresses(name: &str, port: u16) -> Result<Vec<SocketAddr>, ListenError> {
    match name {
        "*" => Ok(vec![(Ipv4Addr::UNSPECIFIED, port).into()]),
        "::*" => Ok(vec![(Ipv6Addr::UNSPECIFIED, port).into()]),
        name => match (name, port).to_socket_addrs() {
            Ok(found) => Ok(found.collect()),
            Err(error) => Err(ListenError::Name { name: name.to_owned(), error }),
        },
    }
}

/// This machine does not have the address, or not its family.
fn is_missing(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let missing = [Errno::ADDRNOTAVAIL, Errno::AFNOSUPPORT, Errno::PROTONOSUPPORT];
    Errno::from_io_error(error).is_some_and(|errno| missing.contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::config::Config;
    use crate::basics::config::file::Directive;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        let mut config = Config::default();
        let directives: Vec<Directive> = pairs
            .iter()
            .map(|(name, value)| Directive {
                name: (*name).to_owned(),
                words: value.split(' ').map(str::to_owned).collect(),
            })
            .collect();
        config.load(&directives).unwrap();
        config.settings().clone()
    }

    #[test]
    fn a_chosen_port_is_the_same_for_all_addresses() {
        let mut net = Driver::new().unwrap();
        let settings = settings(&[("port", "0"), ("bind", "127.0.0.1 127.0.0.2 -192.0.2.1")]);
        let served = listen(&mut net, &settings).unwrap();
        assert_eq!(served.len(), 2);
        assert_eq!(served[0].port(), served[1].port());
    }

    #[test]
    fn a_taken_port_and_a_foreign_address_are_told_apart() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port().to_string();
        let mut net = Driver::new().unwrap();
        let in_use = listen(&mut net, &settings(&[("port", &port), ("bind", "127.0.0.1")]));
        assert!(matches!(in_use, Err(ListenError::InUse { .. })), "{in_use:?}");
        let foreign = listen(&mut net, &settings(&[("port", "0"), ("bind", "192.0.2.1")]));
        assert!(matches!(foreign, Err(ListenError::Address { .. })), "{foreign:?}");
        let nothing = listen(&mut net, &settings(&[("port", "0"), ("bind", "-192.0.2.1")]));
        assert!(matches!(nothing, Err(ListenError::Nothing)), "{nothing:?}");
    }
}
