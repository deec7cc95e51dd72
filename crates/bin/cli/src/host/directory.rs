//! The directory of `pollux host run`. The agent and the config server read their options from its files.
//!
//! ```text
//!   <dir>/host.lock                    held by the running `pollux host run`
//!   <dir>/host.json, agent/, nodes/    as for `pollux agent`
//!   <dir>/config.json, config/         as for `pollux config`
//!   <dir>/former/<time>/               the same files of a member that the cluster has removed
//! ```

use std::net::IpAddr;
use std::path::PathBuf;
use std::{fs, io};

use agent::directory::{DirectoryLock, create_private};
use anyhow::{Context as _, Result, bail};
use api::client::greeting::{Greeting, seeds};
use api::{JoinAnswer, JoiningHost, Place};
use base::clock;

use crate::config_server::ConfigServer;
use crate::layout::{Found, Layout};
use crate::membership::{self, Membership};
use crate::out::Trouble;
use crate::{args, authority, child};

const FORMER: &str = "former";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----\n";

pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// The name of the host. The first start decides the name.
    pub(super) name: String,
    pub(super) args: args::RunHost,
    /// The host had another address at its previous start.
    pub(super) has_moved: bool,
    _lock: DirectoryLock,
}

impl Directory {
    pub(super) fn open(args: args::RunHost) -> Result<Directory> {
        let path = std::path::absolute(&args.dir).context("the working directory is gone")?;
        if matches!(Layout::find(&path)?, Found::Ours(_)) {
            let text = format!("{} is a directory of `pollux up`", path.display());
            bail!(Trouble::usage(text, "start it with `pollux up`, or name another --dir"));
        }
        let known = Membership::read(&path, membership::FILE)?;
        if known.is_none() && !path.join("host.lock").exists() {
            membership::check_own(&path)?;
        }
        let is_loopback = |peer: &String| peer.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let needs_network = known.as_ref().is_some_and(|it| !it.listen.is_loopback())
            || args.peers.len() > 1 && !args.peers.iter().all(is_loopback);
        if args.listen.is_loopback() && needs_network {
            let text = format!("the other hosts cannot reach this host at {}", args.listen);
            bail!(Trouble::new(text, "bring the network up, or name an address with --listen"));
        }
        let has_moved = known.as_ref().is_some_and(|it| it.listen != args.listen);
        let name = match (known, &args.name) {
            (Some(known), Some(name)) if known.host != *name => {
                let text = format!("{} belongs to host {}, not {name}", path.display(), known.host);
                bail!(Trouble::usage(text, "mount the right volume, or correct --name"));
            }
            (Some(known), _) => known.host,
            (None, Some(name)) => name.clone(),
            (None, None) => membership::host_name()?,
        };
        let lock = DirectoryLock::take(&path, "host")?;
        child::create_folders(&path)?;
        Ok(Directory { path, name, args, has_moved, _lock: lock })
    }

    pub(super) fn greeting(&self, position: Option<usize>) -> Result<Greeting> {
        let server = ConfigServer::find(&self.path)?.map(|it| it.server);
        Ok(Greeting { host: self.name.clone(), position, cluster: self.cluster()?, server })
    }

    /// Whether the cluster has ever removed or replaced a member in this directory.
    pub(super) fn has_former_files(&self) -> bool {
        self.path.join(FORMER).exists()
    }

    /// The credentials of the cluster to which the agent or the config server in this directory belongs.
    fn cluster(&self) -> Result<Option<JoinAnswer>> {
        let of_agent = Membership::read(&self.path, membership::FILE)?;
        let known = of_agent.or(Membership::read(&self.path, membership::CONFIG_FILE)?);
        let Some(Membership { cluster, secret, .. }) = known else { return Ok(None) };
        let file = authority::known_file(&self.path).context("the directory has no authorities")?;
        let text =
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let authorities = text.split_inclusive(CERTIFICATE_END).map(str::to_owned).collect();
        let config_servers = seeds(&self.args.peers);
        Ok(Some(JoinAnswer {
            cluster,
            secret,
            config_servers,
            sentinel_password: None,
            authorities,
        }))
    }

    pub(super) fn joining(&self) -> JoiningHost {
        let [zone, region] =
            [&self.args.zone, &self.args.region].map(|it| it.clone().unwrap_or_default());
        let place = Place { zone, region, address: Some(self.args.listen), port: None };
        JoiningHost { name: self.name.clone(), place }
    }

    /// Records that the cluster has accepted this host.
    pub(super) fn join(&self, cluster: JoinAnswer) -> Result<()> {
        authority::believe(&self.path, &cluster.authorities.concat())?;
        Membership::new(cluster, self.name.clone(), self.args.listen).save(&self.path)
    }

    /// Writes the options of this start for the agent. `None`: the host has not joined.
    pub(super) fn prepare_agent(&self) -> Result<Option<Membership>> {
        let Some(known) = Membership::read(&self.path, membership::FILE)? else { return Ok(None) };
        let (args, mut new) = (&self.args, known.clone());
        new.zone = args.zone.clone().unwrap_or(new.zone);
        new.region = args.region.clone().unwrap_or(new.region);
        (new.listen, new.ports, new.seeds) =
            (args.listen, Some(args.ports.clone()), seeds(&args.peers));
        if new != known {
            new.save(&self.path)?;
        }
        Membership::find(&self.path)
    }

    /// Writes the options of this start for the config server, and returns its number. `None`: the host has no config server.
    pub(super) fn prepare_server(&self) -> Result<Option<u64>> {
        let Some(known) = ConfigServer::find(&self.path)? else { return Ok(None) };
        let mut new = known.clone();
        new.move_to(self.args.listen);
        new.membership.seeds = seeds(&self.args.peers);
        new.dns = self.args.dns.clone().or(new.dns);
        if new != known {
            new.save(&self.path)?;
        }
        Ok(Some(new.server))
    }

    /// Returns the folder that has the files now.
    pub(super) fn set_agent_aside(&self) -> Result<PathBuf> {
        self.set_aside(&["nodes", "proxies", "agent", membership::FILE])
    }

    /// Returns the folder that has the files now.
    pub(super) fn set_server_aside(&self) -> Result<PathBuf> {
        self.set_aside(&["config", membership::CONFIG_FILE])
    }

    /// The file of the membership must be the last name: after a crash the removal is then noticed again.
    fn set_aside(&self, names: &[&str]) -> Result<PathBuf> {
        let folder = self.path.join(FORMER).join(clock::unix_ms().0.to_string());
        create_private(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        for name in names {
            match fs::rename(self.path.join(name), folder.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                moved => {
                    moved.with_context(|| format!("cannot move {name} to {}", folder.display()))?
                }
            }
        }
        Ok(folder)
    }
}
