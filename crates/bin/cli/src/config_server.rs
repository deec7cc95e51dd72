//! `pollux config` without `pollux up`: joins or founds the group of config servers, and stores the membership in `config.json`.
//!
//! ```text
//!   <dir>/config.json   number, addresses, cluster and secret; written atomically, mode 0600
//!   <dir>/config/       Raft's log and state, and the authorities of the cluster
//! ```

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use agent::directory::create_private;
use anyhow::{Context as _, Result, bail};
use api::client::Client;
use api::{AddServer, JoinAnswer, JoinRequest, Trust};
use base::{ClusterId, clock, random};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use trust::Authority;

use crate::dns::Zone;
use crate::layout::raft_dir;
use crate::membership::{self, CONFIG_FILE as FILE, CONFIG_PORT, Membership};
use crate::out::Trouble;
use crate::{address, args};

/// The port of Redis Sentinel.
const SENTINEL_PORT: u16 = 26379;
/// Between two questions while the other config servers have no leader.
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// The contents of `config.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ConfigServer {
    /// Also read by itself, by the commands of a host that is nothing else.
    #[serde(flatten)]
    pub(crate) membership: Membership,
    /// Its number.
    pub(crate) server: u64,
    /// Address of REST and Raft.
    address: SocketAddr,
    sentinel: SocketAddr,
    sentinel_password: Option<String>,
    /// It answers for the names of instances in this zone.
    #[serde(default)]
    pub(crate) dns: Option<Zone>,
    /// The port for other regions, unless it is the default.
    #[serde(default)]
    region_port: Option<u16>,
    /// `pollux host run` has founded the cluster with this server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_founder: bool,
}

/// Whether `dir` has a config server that does not belong to `pollux up`.
pub(crate) fn is_there(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

impl ConfigServer {
    /// What a config server at `address` has to remember.
    pub(crate) fn new(
        answer: JoinAnswer,
        server: u64,
        address: SocketAddr,
        sentinel_port: Option<u16>,
    ) -> ConfigServer {
        let sentinel_password = answer.sentinel_password.clone();
        let name = membership::host_name().unwrap_or_default();
        let membership = Membership::new(answer, name, address.ip());
        let sentinel = SocketAddr::new(address.ip(), sentinel_port.unwrap_or(SENTINEL_PORT));
        ConfigServer {
            membership,
            server,
            address,
            sentinel,
            sentinel_password,
            dns: None,
            region_port: None,
            is_founder: false,
        }
    }

    /// Prepares `dir` for the first server of a new cluster. The cluster exists when the result is saved.
    pub(crate) fn found(dir: &Path, address: SocketAddr) -> Result<ConfigServer> {
        let cluster = ClusterId(u128::from_le_bytes(random::bytes()?));
        let authorities = vec![Authority::create(cluster, clock::unix_ms())?];
        let trust = Trust { authorities, ..Trust::default() };
        control::join(&raft_dir(dir), cluster, 1, None)?;
        control::hold(&raft_dir(dir), &trust)?;
        let answer = JoinAnswer {
            cluster,
            secret: random::token::<32>()?,
            config_servers: vec![address.to_string()],
            sentinel_password: None,
            authorities: trust.certificates(),
        };
        Ok(ConfigServer { is_founder: true, ..ConfigServer::new(answer, 1, address, None) })
    }

    /// Adds a server to the group, and prepares `dir` for that server. The caller saves the result.
    pub(crate) async fn add(
        dir: &Path,
        answer: JoinAnswer,
        address: SocketAddr,
        sentinel_port: Option<u16>,
    ) -> Result<ConfigServer> {
        let client = Client::joined(&answer)?;
        let new = ConfigServer::new(answer, 0, address, sentinel_port);
        let request = AddServer { address: address.to_string(), sentinel: Some(new.sentinel) };
        let added = client
            .add_server(&request)
            .await
            .context("the cluster does not take the config server")?;
        let group = added.group.map(control::GroupId);
        control::join(&raft_dir(dir), new.membership.cluster, added.server, group)?;
        if new.membership.encrypted {
            control::hold(&raft_dir(dir), &added.trust)?;
        }
        tracing::info!(server = added.server, %address, "joined the config servers");
        Ok(ConfigServer { server: added.server, ..new })
    }

    pub(crate) fn move_to(&mut self, ip: IpAddr) {
        self.membership.listen = ip;
        self.address.set_ip(ip);
        self.sentinel.set_ip(ip);
    }

    /// How it founds a group of its own in `dir`.
    pub(crate) fn founder(&self, dir: &Path) -> Result<control::Options> {
        let raft = raft_dir(dir);
        create_private(&raft).with_context(|| format!("cannot create {}", raft.display()))?;
        let members = control::Members::Founders([(self.server, self.address.to_string())].into());
        Ok(control::Options { members, ..self.clone().options(dir)? })
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<()> {
        let json = serde_json::to_vec_pretty(self).expect("plain data always has a JSON form");
        base::file::replace(&dir.join(FILE), &json)
            .with_context(|| format!("cannot write {}", dir.join(FILE).display()))
    }

    /// The one that was set up in `dir`, if one was.
    pub(crate) fn find(dir: &Path) -> Result<Option<ConfigServer>> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => {
                let found = serde_json::from_slice(&bytes);
                Ok(Some(found.with_context(|| format!("{} is damaged", path.display()))?))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// What a later start says of options that count at the first one only: they may stand in a unit file.
    fn ignored(&self, args: &args::Config) -> Vec<String> {
        let (address, sentinel) = (self.address, self.sentinel.port());
        let differs = [
            ("--listen", args.listen.is_some_and(|said| said != address.ip()), address.to_string()),
            ("--port", args.port.is_some_and(|said| said != address.port()), address.to_string()),
            (
                "--sentinel-port",
                args.sentinel_port.is_some_and(|said| said != sentinel),
                format!("Sentinel port {sentinel}"),
            ),
        ];
        let differing = differs.into_iter().filter(|(_, differs, _)| *differs);
        let line = |option: &str, held: &str| {
            format!(
                "{option} is ignored: config server {0} stays at {held}. To move it: `pollux config remove {0}`, then let another one join",
                self.server
            )
        };
        differing.map(|(option, _, held)| line(option, &held)).collect()
    }

    /// How it is run.
    fn options(self, dir: &Path) -> Result<control::Options> {
        let raft = raft_dir(dir);
        if !raft.exists() {
            // It has voted, and may have promised what it does not know any more.
            bail!(Trouble::new(
                format!(
                    "{} is gone, and config server {} cannot be started as if it were new",
                    raft.display(),
                    self.server
                ),
                format!(
                    "take it out with `pollux config remove {}`, and let a new one join in a new directory",
                    self.server
                ),
            ));
        }
        let encrypted = self.membership.encrypted;
        let known = (1..).zip(self.membership.config_servers.iter().cloned());
        Ok(control::Options {
            dir: raft.clone(),
            listen: self.address,
            server_id: self.server,
            members: match self.is_founder {
                true => control::Members::Founders(known.collect()),
                false => control::Members::Known(known.collect()),
            },
            seeds: self.membership.seeds,
            cluster: self.membership.cluster,
            secret: self.membership.secret,
            // It was told them when it joined.
            authority: encrypted.then(|| raft.join(control::AUTHORITIES_FILE)),
            sentinel: control::SentinelOptions {
                addresses: [(self.server, self.sentinel)].into(),
                password: self.sentinel_password,
                dns: self.dns.map(|zone| zone.options(self.address.ip())),
            },
            region_port: self.region_port,
            probes: true,
            programs: None,
        })
    }
}

/// How the config server of `dir` is run, if it joined or is to join now; `None` where `pollux up` founded the cluster.
pub(crate) async fn options(args: &args::Config) -> Result<Option<control::Options>> {
    if let Some(mut known) = ConfigServer::find(&args.dir)? {
        if let Some(ip) = address::after_move(known.address.ip(), args.listen) {
            known.move_to(ip);
            known.save(&args.dir)?;
        }
        if args.dns.is_some() && known.dns != args.dns {
            known.dns.clone_from(&args.dns);
            known.save(&args.dir)?;
        }
        if args.region_port.is_some() && known.region_port != args.region_port {
            known.region_port = args.region_port;
            known.save(&args.dir)?;
        }
        known.ignored(args).iter().for_each(|line| tracing::warn!("{line}"));
        match known.membership.client(&args.dir) {
            Ok(client) => drop(tokio::spawn(tell_if_removed(client, known.server))),
            Err(error) => tracing::debug!(%error, "the other config servers are not asked"),
        }
        // The other servers may have moved, too.
        if let Some(Ok(server)) = args.join.as_deref().map(membership::address_of) {
            known.membership.seeds.push(server.to_string());
        }
        return known.options(&args.dir).map(Some);
    }
    match &args.join {
        Some(server) => join(args, server).await?.options(&args.dir).map(Some),
        None => Ok(None),
    }
}

/// Asks the others once whether `server` is still one of them. Nobody calls a server that was removed, so it would wait in silence.
async fn tell_if_removed(client: Client, server: u64) {
    loop {
        if let Ok(group) = client.cluster().await
            && group.leader.is_some()
        {
            if !group.members.iter().any(|member| member.id == server) {
                tracing::error!(
                    "config server {server} was removed from the cluster and does nothing: end it. \
                     Another one can join with a new token and a new --dir"
                );
            }
            return;
        }
        client.turn_away();
        sleep(ASK_AGAIN).await;
    }
}

async fn join(args: &args::Config, server: &str) -> Result<ConfigServer> {
    let server = membership::address_of(server)?;
    let Some(token) = args.token.clone() else {
        bail!(Trouble::usage(
            "--join needs --token",
            "`pollux host invite` on a host of the cluster makes one"
        ));
    };
    membership::check_own(&args.dir)?;
    let ip: IpAddr = membership::listen(args.listen, server)?;
    let address = SocketAddr::new(ip, args.port.unwrap_or(CONFIG_PORT));
    // Before anything is asked for: what has joined must be able to listen, and to remember it.
    drop(
        std::net::TcpListener::bind(address)
            .with_context(|| format!("cannot listen on {address}"))?,
    );
    create_private(&raft_dir(&args.dir))
        .with_context(|| format!("cannot create {}", args.dir.display()))?;
    let machine = agent::machine_id(&raft_dir(&args.dir))?;
    let answer = membership::ask(server, &JoinRequest { token, host: None }, machine).await?;
    let mut joined = ConfigServer::add(&args.dir, answer, address, args.sentinel_port).await?;
    joined.dns.clone_from(&args.dns);
    joined.region_port = args.region_port;
    joined.save(&args.dir)?;
    Ok(joined)
}
