//! How a host belongs to its cluster, and how it comes to that: the client's side of the join exchange.
//!
//! ```text
//!   <dir>/pollux.json   the host that founded the cluster (`pollux up`)
//!   <dir>/host.json     a host that joined: written atomically, mode 0600
//! ```
//!
//! The list of config servers in both is where the search begins. The agent is told of every change of it and keeps what it
//! heard, so that a host finds its cluster again when none of the first servers is left.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;
use std::{env, fs, io};

use anyhow::{Context as _, Result, bail};
pub(crate) use api::client::greeting::CONFIG_PORT;
use api::client::{Client, ClientError};
use api::{JoinAnswer, JoinRequest, JoiningHost, Place, Token};
use base::ClusterId;
use rustix::process::getuid;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use trust::Credentials;

use crate::layout::{self, Found, Layout};
use crate::out::Trouble;
use crate::{address, args, authority};

pub(crate) const FILE: &str = "host.json";
/// Of a config server that joined; it holds the same and more.
pub(crate) const CONFIG_FILE: &str = "config.json";
const FORMAT: u32 = 1;
/// A cluster that is being started beside us answers within this.
const JOIN_PATIENCE: Duration = Duration::from_secs(60);
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// What the processes of a host and the commands on it need to know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Membership {
    format: u32,
    pub(crate) cluster: ClusterId,
    /// Known to the processes of the cluster only.
    pub(crate) secret: String,
    /// Name of this host.
    pub(crate) host: String,
    #[serde(default)]
    pub(crate) zone: String,
    #[serde(default)]
    pub(crate) region: String,
    /// Address of this host for others.
    pub(crate) listen: IpAddr,
    /// `ip:port`
    pub(crate) config_servers: Vec<String>,
    /// `name:port` at which config servers are searched when they have moved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) seeds: Vec<String>,
    /// `--ports`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ports: Option<RangeInclusive<u16>>,
    /// Links inside of the cluster are encrypted.
    #[serde(default)]
    pub(crate) encrypted: bool,
}

impl Membership {
    /// Of the host that `dir` belongs to; `None` where it belongs to none.
    pub(crate) fn find(dir: &Path) -> Result<Option<Membership>> {
        let mut found = match (Membership::read(dir, FILE)?, Layout::find(dir)?) {
            (Some(joined), _) => joined,
            (None, Found::Ours(layout)) => Membership::of(&layout),
            (None, Found::Nothing | Found::Foreign { .. }) => return Ok(None),
        };
        let mut servers = agent::told_config_servers(&layout::agent_dir(dir));
        found.config_servers.retain(|address| !servers.contains(address));
        servers.append(&mut found.config_servers);
        found.config_servers = servers;
        Ok(Some(found))
    }

    /// The same for commands of people, which also work in the directory of a config server that joined or was restored.
    pub(crate) fn of_people(dir: &Path) -> Result<Option<Membership>> {
        match Membership::find(dir)? {
            Some(host) => Ok(Some(host)),
            None => Membership::read(dir, CONFIG_FILE),
        }
    }

    /// What was told to a host, or to a config server, that joined.
    pub(crate) fn new(answer: JoinAnswer, host: String, listen: IpAddr) -> Membership {
        Membership {
            format: FORMAT,
            cluster: answer.cluster,
            secret: answer.secret,
            host,
            zone: String::new(),
            region: String::new(),
            listen,
            config_servers: answer.config_servers,
            seeds: Vec::new(),
            ports: None,
            encrypted: !answer.authorities.is_empty(),
        }
    }

    pub(crate) fn of(layout: &Layout) -> Membership {
        Membership {
            format: FORMAT,
            cluster: layout.cluster,
            secret: layout.secret.clone(),
            host: layout.host.clone(),
            zone: layout.zone.clone(),
            region: layout.region.clone(),
            listen: layout.listen,
            config_servers: layout.config_addresses(),
            seeds: Vec::new(),
            ports: layout.ports.clone(),
            encrypted: layout.encrypted,
        }
    }

    /// A client for the config servers of this cluster. The client follows changes of the authorities in `dir`.
    ///
    /// # Errors
    /// Links are encrypted, and `dir` has no authority to trust. The secret is never sent unencrypted instead.
    pub(crate) fn client(&self, dir: &Path) -> Result<Client> {
        let (addresses, by) = (self.config_servers.clone(), caller());
        if !self.encrypted {
            return Ok(Client::new(addresses, self.cluster, &self.secret).called_by(&by));
        }
        let file = authority::known_file(dir)
            .with_context(|| format!("{} is gone", authority::public_file(dir).display()))?;
        let credentials = Credentials::stranger(self.cluster, &file)?;
        credentials.keep_fresh(|news| {
            if let Err(error) = news {
                tracing::warn!(%error, "the authorities cannot be read again");
            }
        })?;
        Ok(Client::with(addresses, self.cluster, &self.secret, Some(&credentials))
            .seeded(self.seeds.clone())
            .called_by(&by))
    }

    pub(crate) fn read(dir: &Path, file: &str) -> Result<Option<Membership>> {
        let path = dir.join(file);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        let found: Membership = serde_json::from_slice(&bytes)
            .with_context(|| format!("{} is damaged", path.display()))?;
        if found.format != FORMAT {
            bail!(
                "{} has format {}; this program knows format {FORMAT}",
                path.display(),
                found.format
            );
        }
        Ok(Some(found))
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<()> {
        let json = serde_json::to_vec_pretty(self).expect("plain data always has a JSON form");
        base::file::replace(&dir.join(FILE), &json)
            .with_context(|| format!("cannot write {}", dir.join(FILE).display()))
    }
}

/// Who runs this program, for the audit log: `user@host`.
fn caller() -> String {
    let variable = |name: &str| env::var(name).ok().filter(|user| !user.is_empty());
    let user = ["SUDO_USER", "LOGNAME", "USER"].into_iter().find_map(variable);
    let user = user.unwrap_or_else(|| format!("uid-{}", getuid().as_raw()));
    format!("{user}@{}", host_name().unwrap_or_else(|_| "localhost".to_owned()))
}

/// The membership of the host whose agent is started with `args`: an existing one, or a new one by `--join`.
pub(crate) async fn of_agent(args: &args::Agent) -> Result<Membership> {
    match Membership::find(&args.dir)? {
        Some(known) => renew(args, known),
        None => match (&args.join, &args.token) {
            (Some(server), Some(token)) => join(args, server, token.clone()).await,
            _ => bail!(Trouble::new(
                format!("{} belongs to no cluster yet", args.dir.display()),
                "join one with --join ADDRESS --token TOKEN; `pollux host invite` on a host of the cluster tells both",
            )),
        },
    }
}

/// A start after the first: the token has done its work, and what is said of the place is taken over.
fn renew(args: &args::Agent, mut known: Membership) -> Result<Membership> {
    if let Some(name) = args.name.as_ref().filter(|name| **name != known.host) {
        tracing::warn!(
            "--name {name} is ignored: {} belongs to host {}; another host needs a new --dir",
            args.dir.display(),
            known.host
        );
    }
    let before = known.clone();
    let new = |held: &mut String, said: &Option<String>| {
        if let Some(said) = said {
            held.clone_from(said);
        }
    };
    new(&mut known.zone, &args.zone);
    new(&mut known.region, &args.region);
    known.listen = args.listen.unwrap_or(known.listen);
    known.ports = args.ports.clone().or(known.ports);
    // Maybe those that it knew are gone, and it was not told where the new ones are. An old name that means nothing any more does
    // no harm: it may stand in a unit file.
    if let Some(Ok(server)) = args.join.as_deref().map(address_of)
        && !known.config_servers.contains(&server.to_string())
    {
        known.config_servers.insert(0, server.to_string());
    }
    if known != before {
        if Membership::read(&args.dir, FILE)?.is_none() {
            bail!(Trouble::usage(
                format!("{} is a directory of `pollux up`", args.dir.display()),
                "say --zone and --region to `pollux up`",
            ));
        }
        known.save(&args.dir)?;
    }
    Ok(known)
}

async fn join(args: &args::Agent, server: &str, token: Token) -> Result<Membership> {
    check_own(&args.dir)?;
    let server = address_of(server)?;
    let listen = listen(args.listen, server)?;
    let name = match &args.name {
        Some(name) => name.clone(),
        None => host_name()?,
    };
    let place = Place {
        zone: args.zone.clone().unwrap_or_default(),
        region: args.region.clone().unwrap_or_default(),
        address: Some(listen),
        port: None,
    };
    let host = JoiningHost { name: name.clone(), place: place.clone() };
    let request = JoinRequest { token, host: Some(host) };
    // Before anything is asked for: a host that has joined must be able to remember it.
    agent::directory::create_private(&args.dir)
        .with_context(|| format!("cannot create {}", args.dir.display()))?;
    // Shows other commands that this host is starting.
    let _lock = agent::directory::DirectoryLock::take(&layout::agent_dir(&args.dir), "agent")?;
    let machine = agent::machine_id(&layout::agent_dir(&args.dir))?;
    let answer = ask(server, &request, machine).await?;
    let authorities = answer.authorities.clone();
    let membership = Membership {
        zone: place.zone,
        region: place.region,
        ports: args.ports.clone(),
        ..Membership::new(answer, name, listen)
    };
    if !authorities.is_empty() {
        authority::believe(&args.dir, &authorities.concat())?;
    }
    membership.save(&args.dir)?;
    tracing::info!(host = membership.host, cluster = %membership.cluster, %listen, "joined");
    Ok(membership)
}

/// Files that a host or a config server which joined has in its directory.
const OURS: [&str; 6] = [FILE, CONFIG_FILE, layout::TRUST_FOLDER, "agent", "nodes", "config"];

/// A directory in which somebody else keeps things is left alone.
pub(crate) fn check_own(dir: &Path) -> Result<()> {
    match Layout::find(dir)? {
        Found::Foreign { example } if !OURS.iter().any(|ours| example.ends_with(ours)) => {
            bail!(layout::foreign(dir, &example))
        }
        Found::Nothing | Found::Ours(_) | Found::Foreign { .. } => Ok(()),
    }
}

/// The address at which others reach this host: what was said, or that from which it reaches `server`.
pub(crate) fn listen(said: Option<IpAddr>, server: SocketAddr) -> Result<IpAddr> {
    match said {
        Some(listen) => Ok(listen),
        None => address::towards(server)
            .with_context(|| format!("no way to {server}; name an address with --listen")),
    }
}

/// The exchange itself: token out, credentials in. Waits for a cluster that is just being started.
pub(crate) async fn ask(
    server: SocketAddr,
    request: &JoinRequest,
    machine: String,
) -> Result<JoinAnswer> {
    // The token is said to a server of the authority that it names only; it names none where links are plain.
    let client = Client::stranger(vec![server.to_string()], request.token.authority.as_deref());
    let client = client.of_machine(machine);
    let deadline = Instant::now() + JOIN_PATIENCE;
    let mut is_told = false;
    loop {
        match client.join(request).await {
            Ok(answer) => return Ok(answer),
            Err(ClientError::Refused(refusal)) => {
                return Err(anyhow::Error::from(refusal).context(format!("{server} refuses")));
            }
            Err(error @ ClientError::Stranger { .. }) => {
                return Err(Trouble::new(
                    error.to_string(),
                    "look at the address; `pollux host invite` on a host of the cluster tells it, and makes a new token",
                )
                .into());
            }
            Err(error) if Instant::now() >= deadline => {
                return Err(Trouble::new(
                    error.to_string(),
                    "is it a config server of the cluster, and does it listen on an address that this host reaches? \
                     The first host is started with `pollux up --listen IP`",
                )
                .into());
            }
            Err(error) if !is_told => {
                tracing::warn!(%error, "no answer yet; trying for {} s", JOIN_PATIENCE.as_secs());
                is_told = true;
            }
            Err(_) => {}
        }
        sleep(JOIN_PAUSE).await;
    }
}

/// `IP`, `NAME`, `IP:PORT` or `NAME:PORT`.
pub(crate) fn address_of(text: &str) -> Result<SocketAddr> {
    let with_port = text.to_socket_addrs().or_else(|_| {
        text.trim_matches(['[', ']'])
            .parse::<IpAddr>()
            .map(|ip| vec![SocketAddr::new(ip, CONFIG_PORT)].into_iter())
            .or_else(|_| (text, CONFIG_PORT).to_socket_addrs())
    });
    let found = with_port.ok().and_then(|mut found| found.next());
    found.ok_or_else(|| {
        Trouble::usage(
            format!("{text:?} is not the address of a config server"),
            format!("it is written 10.0.0.1:{CONFIG_PORT}; `pollux host invite` tells it"),
        )
        .into()
    })
}

/// The machine's own name, in the letters that names of hosts have.
pub(crate) fn host_name() -> Result<String> {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let letter = |c: char| match c.to_ascii_lowercase() {
        c @ ('a'..='z' | '0'..='9' | '.' | '-') => c,
        _ => '-',
    };
    let name: String = name.trim().chars().map(letter).take(api::NAME_BYTES_MAX).collect();
    if name.is_empty() || name.starts_with("localhost") {
        bail!(Trouble::usage(
            "this machine has no name of its own",
            "give the host one with --name"
        ));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_config_server_may_lack_its_port() {
        for (text, expect) in [
            ("10.0.0.1", "10.0.0.1:7379"),
            ("10.0.0.1:80", "10.0.0.1:80"),
            ("[::1]:80", "[::1]:80"),
            ("::1", "[::1]:7379"),
            ("[::1]", "[::1]:7379"),
        ] {
            assert_eq!(address_of(text).unwrap().to_string(), expect, "{text}");
        }
        assert!(address_of("").is_err());
    }

    #[test]
    fn the_way_to_a_server_tells_the_own_address() {
        let server = "127.0.0.1:9".parse().unwrap();
        assert_eq!(address::towards(server).unwrap(), IpAddr::from([127, 0, 0, 1]));
    }
}
