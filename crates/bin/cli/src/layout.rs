//! The directory of `pollux up` and the file that makes it one.
//!
//! ```text
//!   <dir>/pollux.json      who this is: cluster id, secret, ports; written once, atomically, mode 0600
//!   <dir>/up.lock          held by the running `pollux up`
//!   <dir>/config-<n>/      a config server's Raft log and state
//!   <dir>/agent/           the agent's orders
//!   <dir>/nodes/node-<n>/  a data node
//!   <dir>/proxies/         a directory for each proxy
//!   <dir>/backups/         backups and archives that go to no other place
//!   <dir>/transfer/        results of jobs with backups, until they are told
//!   <dir>/trust/           by whom the processes know each other (authority.rs)
//!   <dir>/regions/<name>/  with --regions: the further regions, each a directory like this one
//!   <dir>/log/, <dir>/run/ logs and process records of config servers and agent; the unit of systemd (unit.rs)
//! ```

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base::file::is_of_file_system;
use base::{ClusterId, random};
use serde::{Deserialize, Serialize};

use crate::dns::Zone;
use crate::out::Trouble;
use crate::ports;
use crate::shape::Shape;

/// Where everything is kept unless `--dir` says otherwise.
pub(crate) const DEFAULT_DIR: &str = "pollux-data";

/// Name of the instance that `pollux up` creates.
pub(crate) const INSTANCE: &str = "default";
/// The folder with the certificates of the cluster's authorities.
pub(crate) const TRUST_FOLDER: &str = "trust";

const FILE: &str = "pollux.json";
const FORMAT: u32 = 1;
/// From the port of an instance to that of its Sentinels, as Redis users know it.
const SENTINEL_DISTANCE: u16 = 20_000;
/// The port for other regions, on a host that others can reach.
const REGION_PORT: u16 = 7380;

/// The content of `pollux.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) format: u32,
    pub(crate) cluster: ClusterId,
    /// Known to the processes of this cluster only.
    pub(crate) secret: String,
    /// Name of this host.
    pub(crate) host: String,
    /// Address of this host for others: config servers and nodes listen there.
    #[serde(default = "loopback")]
    pub(crate) listen: IpAddr,
    /// `--ports`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ports: Option<RangeInclusive<u16>>,
    #[serde(default)]
    pub(crate) zone: String,
    #[serde(default)]
    pub(crate) region: String,
    /// REST and Raft address of config server 1, 2, ...
    pub(crate) config_servers: Vec<SocketAddr>,
    /// Sentinel port of config server 1, 2, ...
    #[serde(default)]
    pub(crate) sentinels: Vec<SocketAddr>,
    #[serde(default)]
    pub(crate) sentinel_password: Option<String>,
    /// The port for other regions of config server 1, 2, ...
    #[serde(default)]
    pub(crate) region_ports: Vec<u16>,
    /// `--regions` of the first start. Only the first region has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) regions: Option<u8>,
    /// With `--regions`: this region has entered the global instance once. It does not enter again after it has left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_linked: bool,
    /// Links inside of the cluster are encrypted, both ends known.
    #[serde(default)]
    pub(crate) encrypted: bool,
    /// Names of instances in this zone are answered by the first config server.
    #[serde(default)]
    pub(crate) dns: Option<Zone>,
    /// Endpoint of the first instance.
    pub(crate) bind: IpAddr,
    pub(crate) port: u16,
    /// What `port` was at the founding, if it has changed: a service may go on naming it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_port: Option<u16>,
    /// Of the first instance when it was created.
    #[serde(flatten)]
    pub(crate) shape: Shape,
    /// The first instance was created once; it is not created again when someone deletes it.
    pub(crate) instance_created: bool,
}

fn loopback() -> IpAddr {
    Ipv4Addr::LOCALHOST.into()
}

/// Where config servers listen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConfigPorts {
    pub(crate) count: u8,
    pub(crate) ip: IpAddr,
    /// Of the first; the others take the next ones. `None`: free ones.
    pub(crate) first: Option<u16>,
}

/// What a directory is.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// Absent, or nothing in it that matters.
    Nothing,
    Ours(Box<Layout>),
    /// Something else is kept there.
    Foreign {
        example: PathBuf,
    },
}

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LayoutError {
    #[error("cannot read {path}: {cause}")]
    Read { path: PathBuf, cause: io::Error },
    #[error("cannot write {path}: {cause}")]
    Write { path: PathBuf, cause: io::Error },
    #[error("{path} is damaged: {cause}")]
    Damaged { path: PathBuf, cause: serde_json::Error },
    #[error("{path} has format {found}; this program knows format {FORMAT}")]
    Format { path: PathBuf, found: u32 },
    #[error("no random numbers from the system: {0}")]
    Random(io::Error),
    #[error("no free port: {0}")]
    Port(io::Error),
}

impl Layout {
    /// A new identity.
    pub(crate) fn create(
        config_servers: ConfigPorts,
        bind: IpAddr,
        port: u16,
        shape: Shape,
    ) -> Result<Layout, LayoutError> {
        let cluster = random::bytes().map_err(LayoutError::Random)?;
        Ok(Layout {
            format: FORMAT,
            cluster: ClusterId(u128::from_le_bytes(cluster)),
            secret: random::token::<32>().map_err(LayoutError::Random)?,
            host: "local".into(),
            listen: config_servers.ip,
            ports: None,
            zone: String::new(),
            region: String::new(),
            config_servers: config_servers.addresses(port).map_err(LayoutError::Port)?,
            sentinels: Vec::new(),
            sentinel_password: None,
            region_ports: Vec::new(),
            regions: None,
            is_linked: false,
            encrypted: false,
            dns: None,
            bind,
            port,
            first_port: None,
            shape,
            instance_created: false,
        })
    }

    pub(crate) fn find(dir: &Path) -> Result<Found, LayoutError> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => {
                let layout: Layout = serde_json::from_slice(&bytes)
                    .map_err(|cause| LayoutError::Damaged { path: path.clone(), cause })?;
                if layout.format != FORMAT {
                    return Err(LayoutError::Format { path, found: layout.format });
                }
                return Ok(Found::Ours(Box::new(layout)));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(cause) => return Err(LayoutError::Read { path, cause }),
        }
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Found::Nothing),
            Err(cause) => return Err(LayoutError::Read { path: dir.to_owned(), cause }),
        };
        for entry in entries {
            let entry = entry.map_err(|cause| LayoutError::Read { path: dir.to_owned(), cause })?;
            // Left by an `up` that ended before it had written the identity, or by a host that was about to join.
            let ours = [UP_LOCK_FILE, "pollux.json.tmp", TRUST_FOLDER];
            let name = entry.file_name();
            if !ours.iter().any(|ours| name == *ours) && !is_of_file_system(&name) {
                return Ok(Found::Foreign { example: entry.path() });
            }
        }
        Ok(Found::Nothing)
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<(), LayoutError> {
        let path = dir.join(FILE);
        let json = serde_json::to_vec_pretty(self).expect("plain data always has a JSON form");
        base::file::replace(&path, &json).map_err(|cause| LayoutError::Write { path, cause })
    }

    /// Gives each config server a Sentinel port, beside the endpoint: `first` and those behind it, or, when nobody asked for
    /// any, the usual distance from the endpoint's port (6379 and 26379), where that is free.
    pub(crate) fn place_sentinels(&mut self, first: Option<u16>) -> Result<(), LayoutError> {
        let ip = self.bind;
        let wanted = first.or(self.port.checked_add(SENTINEL_DISTANCE));
        let mut next = wanted;
        let mut place = || -> io::Result<SocketAddr> {
            let port = next.unwrap_or(0);
            next = next.and_then(|port| port.checked_add(1));
            let address = SocketAddr::new(ip, port);
            if first.is_some() && port != 0 {
                return Ok(address);
            }
            let listener = TcpListener::bind(address).or_else(|_| ports::bind_lasting(ip))?;
            listener.local_addr()
        };
        let places: io::Result<Vec<SocketAddr>> =
            self.config_servers.iter().map(|_| place()).collect();
        self.sentinels = places.map_err(LayoutError::Port)?;
        Ok(())
    }

    /// Gives each config server a port for other regions: from `first` on, except the ports that this cluster uses already.
    /// Without `first`, a cluster on 127.0.0.1 takes free ports, because one machine may have several such clusters.
    pub(crate) fn place_gateways(&mut self, first: Option<u16>) -> Result<(), LayoutError> {
        let own = self.config_servers.iter().chain(&self.sentinels).map(SocketAddr::port);
        let mut taken: Vec<u16> = own.chain([self.port]).collect();
        let first = first.or((self.listen != loopback()).then_some(REGION_PORT));
        let mut wanted = first.into_iter().flat_map(|first| first..=u16::MAX);
        self.region_ports.clear();
        while self.region_ports.len() < self.config_servers.len() {
            let free = || Ok(ports::bind_lasting(self.listen)?.local_addr()?.port());
            let port = wanted.next().map_or_else(free, Ok).map_err(LayoutError::Port)?;
            if !taken.contains(&port) {
                taken.push(port);
                self.region_ports.push(port);
            }
        }
        Ok(())
    }

    /// Moves everything that listens at the address of this host to `new`.
    pub(crate) fn move_to(&mut self, new: IpAddr) {
        let former = std::mem::replace(&mut self.listen, new);
        let sockets = self.config_servers.iter_mut().chain(&mut self.sentinels);
        sockets.filter(|at| at.ip() == former).for_each(|at| at.set_ip(new));
        if self.bind == former {
            self.bind = new;
        }
    }

    pub(crate) fn endpoint(&self) -> SocketAddr {
        SocketAddr::new(self.bind, self.port)
    }

    /// Config servers that have run and whose directories are gone. One of these must not be started as if it
    /// were new: it may have voted.
    pub(crate) fn lost_config_servers(&self, dir: &Path) -> Vec<u8> {
        let is_gone = |id: &u8| match fs::read_dir(config_dir(dir, *id)) {
            // An entry that cannot be read is no sign of an empty directory.
            Ok(mut entries) => {
                entries.all(|entry| entry.is_ok_and(|entry| is_of_file_system(&entry.file_name())))
            }
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let ids = (1..).take(self.config_servers.len());
        if self.instance_created { ids.filter(is_gone).collect() } else { Vec::new() }
    }

    /// `host:port` of the config servers, as the client wants them.
    pub(crate) fn config_addresses(&self) -> Vec<String> {
        self.config_servers.iter().map(SocketAddr::to_string).collect()
    }
}

/// Name of the lock that `pollux up` holds, and of its file.
pub(crate) const UP_LOCK: &str = "up";
const UP_LOCK_FILE: &str = "up.lock";

pub(crate) fn nodes_dir(dir: &Path) -> PathBuf {
    dir.join("nodes")
}

pub(crate) fn proxies_dir(dir: &Path) -> PathBuf {
    dir.join("proxies")
}

pub(crate) fn transfer_dir(dir: &Path) -> PathBuf {
    dir.join("transfer")
}

/// Of config server `id`, 1..
pub(crate) fn config_dir(dir: &Path, id: u8) -> PathBuf {
    dir.join(format!("config-{id}"))
}

/// The directory of a config server that joined, or was restored.
pub(crate) fn raft_dir(dir: &Path) -> PathBuf {
    dir.join("config")
}

pub(crate) fn agent_dir(dir: &Path) -> PathBuf {
    dir.join("agent")
}

/// Why a directory with `example` in it is not taken.
pub(crate) fn foreign(dir: &Path, example: &Path) -> Trouble {
    let (dir, example) = (dir.display(), example.display());
    Trouble::new(
        format!("{dir} is not a directory of Pollux: it holds {example}"),
        "name an empty or a new directory with --dir",
    )
}

/// What to add to a command of ours so that it finds `dir`: nothing where that is its default.
pub(crate) fn dir_option(dir: &Path) -> String {
    let default = std::env::current_dir().map(|here| here.join(DEFAULT_DIR));
    match default {
        Ok(default) if default == dir => String::new(),
        Ok(_) | Err(_) => format!(" --dir {}", shell_word(&dir.to_string_lossy())),
    }
}

/// The text as one word of a shell.
pub(crate) fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+:,@%=".contains(c);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

impl ConfigPorts {
    /// The ports that were asked for, or some that were free a moment ago, none of them `taken`. All of those are held
    /// until the last is found, so that they differ.
    fn addresses(self, taken: u16) -> io::Result<Vec<SocketAddr>> {
        if let Some(first) = self.first {
            let ports = (first..=u16::MAX).filter(|port| *port != taken);
            return Ok(ports
                .take(self.count.into())
                .map(|port| SocketAddr::new(self.ip, port))
                .collect());
        }
        let mut held = Vec::new();
        while held.len() < usize::from(self.count) {
            let listener = ports::bind_lasting(self.ip)?;
            let address = listener.local_addr()?;
            if address.port() != taken {
                held.push((listener, address));
            }
        }
        Ok(held.into_iter().map(|(_, address)| address).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout() -> Layout {
        let ports = ConfigPorts { count: 3, ip: loopback(), first: None };
        Layout::create(ports, loopback(), 7000, Shape::default()).unwrap()
    }

    #[test]
    fn an_identity_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Layout::find(dir.path()).unwrap(), Found::Nothing);
        assert_eq!(Layout::find(&dir.path().join("absent")).unwrap(), Found::Nothing);
        let layout = layout();
        layout.save(dir.path()).unwrap();
        fs::write(dir.path().join("other"), "").unwrap();
        assert_eq!(Layout::find(dir.path()).unwrap(), Found::Ours(Box::new(layout)));
    }

    #[test]
    fn a_config_server_that_has_run_is_missed() {
        let dir = tempfile::tempdir().unwrap();
        let mut layout = layout();
        assert_eq!(layout.lost_config_servers(dir.path()), [0_u8; 0], "nothing has run yet");
        layout.instance_created = true;
        for id in [1, 3] {
            fs::create_dir(config_dir(dir.path(), id)).unwrap();
        }
        fs::write(config_dir(dir.path(), 1).join("raft"), "x").unwrap();
        assert_eq!(layout.lost_config_servers(dir.path()), [2, 3]);
    }

    #[test]
    fn hints_can_be_pasted_into_a_shell() {
        for (dir, expect) in [
            ("/var/lib/pollux", " --dir /var/lib/pollux"),
            ("/mnt/my data", " --dir '/mnt/my data'"),
            ("/mnt/it's", r" --dir '/mnt/it'\''s'"),
        ] {
            assert_eq!(dir_option(Path::new(dir)), expect);
        }
    }

    #[test]
    fn two_identities_differ_and_ports_are_distinct() {
        let (one, two) = (layout(), layout());
        assert_ne!(one.cluster, two.cluster);
        assert_ne!(one.secret, two.secret);
        let mut ports: Vec<u16> = one.config_servers.iter().map(SocketAddr::port).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 3);
    }

    #[test]
    fn sentinels_stand_beside_the_endpoint() {
        let mut layout = layout();
        let ports = |layout: &Layout| -> Vec<u16> {
            layout.sentinels.iter().map(SocketAddr::port).collect()
        };
        layout.place_sentinels(Some(5000)).unwrap();
        assert_eq!(ports(&layout), [5000, 5001, 5002]);
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let taken = taken.local_addr().unwrap().port();
        if let Some(port) = taken.checked_sub(SENTINEL_DISTANCE) {
            layout.port = port;
            layout.place_sentinels(None).unwrap();
            assert!(layout.sentinels.iter().all(|address| address.port() != 0), "{layout:?}");
        }
    }

    #[test]
    fn ports_for_regions_avoid_those_of_the_config_servers() {
        let ip = Ipv4Addr::new(10, 0, 0, 1).into();
        let ports = ConfigPorts { count: 3, ip, first: Some(7379) };
        let mut layout = Layout::create(ports, ip, 6379, Shape::default()).unwrap();
        for (first, wanted) in [(None, [7382, 7383, 7384]), (Some(6378), [6378, 6380, 6381])] {
            layout.place_gateways(first).unwrap();
            assert_eq!(layout.region_ports, wanted);
        }
    }

    #[test]
    fn a_directory_with_other_things_is_foreign_and_a_damaged_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("up.lock"), "1").unwrap();
        for name in ["lost+found", ".snapshot"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        assert_eq!(Layout::find(dir.path()).unwrap(), Found::Nothing);
        fs::write(dir.path().join("thesis.tex"), "").unwrap();
        assert!(matches!(Layout::find(dir.path()).unwrap(), Found::Foreign { .. }));
        fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(matches!(Layout::find(dir.path()), Err(LayoutError::Damaged { .. })));
    }
}
