//! `pollux config backup` and `restore`: the state of the config servers as a file, and new config servers from it.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use agent::directory::create_private;
use anyhow::{Context as _, Result, bail};
use api::JoinAnswer;
use api::client::{Client, ClientError};
use control::backup::Backup;
use trust::{Credentials, Identity};

use super::connection::{absolute, connect};
use crate::config_server::{self, ConfigServer};
use crate::layout::{self, Found, Layout};
use crate::membership::{self, CONFIG_PORT, Membership};
use crate::out::{Trouble, say, utc};
use crate::{args, named_file, roles, unit};

/// A config server that lives answers within this.
const LIFE_SIGN: Duration = Duration::from_secs(2);

pub(super) async fn backup(file: &Path, at: &args::At) -> Result<()> {
    let text = connect(at)?.backup().await?;
    // What cannot be read again is no backup.
    let backup = Backup::decode(&text).context("the config server sent something else")?;
    named_file::write(file, text.as_bytes())
        .with_context(|| format!("cannot write {}", file.display()))?;
    say(format_args!("{}: {}", file.display(), contents(&backup)));
    if !backup.is_newest {
        say("note: the config servers have no leader at present, so newer changes may be missing");
    }
    let what = match backup.state.trust.authorities.is_empty() {
        true => "",
        false => ": it holds the key of its authority",
    };
    say(format_args!(
        "keep it safe (only you may read it): whoever has it can take over the cluster{what}"
    ));
    Ok(())
}

fn contents(backup: &Backup) -> String {
    let (instances, hosts) = (backup.state.instances.len(), backup.state.hosts.len());
    format!(
        "the state of {} (revision {}): {instances} instances, {hosts} hosts",
        utc(backup.taken_at.0),
        backup.state.revision
    )
}

pub(super) async fn restore(args: &args::Restore) -> Result<()> {
    let file = args.file.display();
    let text = base::text_file::read_to_string(&args.file)
        .with_context(|| format!("cannot read {file}"))?;
    let backup = Backup::decode(&text).with_context(|| file.to_string())?;
    check_lost(&backup).await?;
    let from = contents(&backup);
    let dir = &args.dir;
    let options = match Layout::find(dir)? {
        Found::Ours(layout) => in_place(dir, &layout, &backup)?,
        Found::Nothing | Found::Foreign { .. } => {
            let joined = elsewhere(args, &backup)?;
            let options = joined.founder(dir)?;
            control::backup::restore(&options, backup, from.clone()).await?;
            // Last: what names it is what makes the directory one of a config server.
            joined.save(dir)?;
            return told(dir, &options, &from, &unit::start_config(&absolute(dir)));
        }
    };
    control::backup::restore(&options, backup, from.clone()).await?;
    told(dir, &options, &from, &unit::start_up(&absolute(dir)))
}

fn told(dir: &Path, options: &control::Options, from: &str, start: &str) -> Result<()> {
    let (server, address) = (options.server_id, options.listen);
    let option = layout::dir_option(&absolute(dir));
    say(format_args!(
        "config server {server} has {from}\n\
         start it with `{start}`; then\n\
         - hosts of the cluster find it by themselves; one that does not is told by a start of its agent:\n    \
           pollux agent --join {address} --token TOKEN    (`pollux host invite{option}` makes the token)\n\
         - `pollux status{option}` tells what it waits for, if it does not know a master yet\n\
         - let others join, so that there are three again: `pollux config --help`"
    ));
    Ok(())
}

/// Two groups of config servers would name two masters.
async fn check_lost(backup: &Backup) -> Result<()> {
    let (cluster, authorities) = (backup.cluster, backup.state.trust.certificates());
    let believing = match authorities.is_empty() {
        true => None,
        false => Some(Credentials::new(Identity { cluster, authorities, own: None })?),
    };
    let servers = backup.config_servers.clone();
    let client = Client::with(servers, cluster, &backup.secret, believing.as_ref());
    for address in &backup.config_servers {
        match tokio::time::timeout(LIFE_SIGN, client.health(address)).await {
            Ok(Ok(health)) if health.ready => bail!(Trouble::new(
                format!("config server {address} is alive and has a leader: nothing is lost"),
                "let others join instead: see `pollux config --help`",
            )),
            // It may have got another authority since the backup.
            Ok(Err(error @ ClientError::Stranger { .. })) => bail!(Trouble::new(
                format!(
                    "something answers where a config server was, and it is not certain what: {error}"
                ),
                "take a newer backup, or switch off what listens there",
            )),
            Ok(Ok(_) | Err(_)) | Err(_) => {}
        }
    }
    Ok(())
}

/// Where `pollux up` founded the cluster: the first of its config servers begins anew, at the address that everybody knows.
fn in_place(dir: &Path, layout: &Layout, backup: &Backup) -> Result<control::Options> {
    if layout.cluster != backup.cluster {
        bail!(Trouble::new(
            format!("{} is a directory of another cluster", dir.display()),
            "name the one of this cluster, or a new one, with --dir",
        ));
    }
    for id in (1..).take(layout.config_servers.len()) {
        let old = layout::config_dir(dir, id);
        if old.exists() {
            bail!(Trouble::new(
                format!("{} is still there, and may hold a newer state", old.display()),
                format!("try `{}` first; if that is of no use, move it away", unit::start_up(dir)),
            ));
        }
    }
    let mut options = roles::founder(dir, 1)?;
    let own = [(1, options.listen.to_string())];
    options.members = control::Members::Founders(own.into());
    Ok(options)
}

/// A config server in a directory that had none.
fn elsewhere(args: &args::Restore, backup: &Backup) -> Result<ConfigServer> {
    membership::check_own(&args.dir)?;
    if config_server::is_there(&args.dir) {
        bail!(Trouble::new(
            format!("{} has a config server already", args.dir.display()),
            "name a new directory with --dir, or let that server go on alone: `pollux config takeover`",
        ));
    }
    let known = Membership::find(&args.dir)?.map(|host| host.listen);
    let Some(ip): Option<IpAddr> = args.listen.or(known) else {
        bail!(Trouble::usage(
            "the address of this host for the others is not known",
            "say it with --listen IP"
        ));
    };
    let address = SocketAddr::new(ip, args.port.unwrap_or(CONFIG_PORT));
    let answer = JoinAnswer {
        cluster: backup.cluster,
        secret: backup.secret.clone(),
        config_servers: vec![address.to_string()],
        sentinel_password: backup.sentinel_password.clone(),
        authorities: backup.state.trust.certificates(),
    };
    create_private(&args.dir).with_context(|| format!("cannot create {}", args.dir.display()))?;
    // A number that none of the lost ones had.
    let server = backup.highest_server.max(backup.state.servers_made) + 1;
    Ok(ConfigServer::new(answer, server, address, args.sentinel_port))
}
