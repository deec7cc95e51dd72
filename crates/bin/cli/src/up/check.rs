//! What `up` makes sure of before it starts anything; every refusal says what to do.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use agent::directory::{DirectoryLock, LockError};
use anyhow::{Context as _, Result, bail};
use api::Edition;

use super::first;
use crate::layout::{self, ConfigPorts, Found, INSTANCE, Layout, LayoutError, UP_LOCK};
use crate::membership::{CONFIG_PORT, host_name};
use crate::out::Trouble;
use crate::ports::{self, Holder, Port};
use crate::shape::Shape;
use crate::{address, args, authority, unit};

const PORT_DEFAULT: u16 = 6379;

/// Takes the directory and finds or makes its identity. The flag tells whether it is new. `params`: those of the first instance.
pub(crate) async fn prepare(
    dir: &Path,
    args: &args::Up,
    params: &BTreeMap<String, String>,
) -> Result<(DirectoryLock, Layout, bool)> {
    // The lock makes the directory, and would write into someone else's: what can be refused is refused before.
    let planned = match find(dir)? {
        Found::Foreign { example } => bail!(layout::foreign(dir, &example)),
        Found::Nothing => Some(plan(dir, args, params)?),
        Found::Ours(_) => None,
    };
    // The next check takes seconds. Meanwhile the lock shows other commands that the cluster is starting.
    let lock = DirectoryLock::take(dir, UP_LOCK).map_err(|error| locked(dir, error))?;
    if let Some(planned) = planned.as_ref().filter(|_| args.listen.is_some() && !args.new_cluster) {
        check_not_called(dir, planned).await?;
    }
    let (mut layout, is_changed, is_new) = match (find(dir)?, planned) {
        (Found::Ours(layout), _) => {
            check_config_servers(dir, &layout)?;
            let mut layout = *layout;
            let moved = address::after_move(layout.listen, args.listen);
            if let Some(new) = moved {
                layout.move_to(new);
            }
            let is_changed = complete(dir, &mut layout, args, false)?;
            (layout, is_changed || moved.is_some(), false)
        }
        (Found::Nothing | Found::Foreign { .. }, Some(planned)) => (planned, true, true),
        (Found::Nothing | Found::Foreign { .. }, None) => (plan(dir, args, params)?, true, true),
    };
    let is_moved = place(&mut layout, args);
    if is_changed || is_moved {
        layout.save(dir).map_err(|error| {
            Trouble::new(error.to_string(), "free some space or name another directory with --dir")
        })?;
    }
    if layout.encrypted {
        authority::provide(dir, &layout).map_err(|error| {
            let remedy = "free some space, or look at the permissions of the directory";
            Trouble::new(format!("no authority for the cluster: {error}"), remedy)
        })?;
    }
    Ok((lock, layout, is_new))
}

/// A new cluster, if nothing speaks against it.
fn plan(dir: &Path, args: &args::Up, params: &BTreeMap<String, String>) -> Result<Layout> {
    let mut layout = create(args)?;
    let tls_port = first::check_params(&layout, params)?;
    complete(dir, &mut layout, args, true)?;
    first::check_ports(&layout, tls_port)?;
    if let Some(port) = tls_port {
        let remedy = "stop that process, or choose another port with --set tls-port=PORT";
        check_port("the endpoint with TLS", SocketAddr::new(layout.bind, port), dir, remedy)?;
    }
    Ok(layout)
}

/// An empty directory may be a volume that was not mounted. Clients of the old cluster would then find an empty master here.
async fn check_not_called(dir: &Path, layout: &Layout) -> Result<()> {
    let caller =
        control::calling_cluster(&layout.config_servers, control::LISTEN_FOR_CLUSTER).await;
    let Some(caller) = caller.context("cannot listen at the ports of the config servers")? else {
        return Ok(());
    };
    bail!(Trouble::new(
        format!(
            "{} is empty, but this host belongs to a cluster: {caller} calls it as a config server. A new cluster would be a \
             second, empty master for the same clients",
            dir.display()
        ),
        format!(
            "mount the volume, or name the right --dir. If the disk is lost, run `pollux host remove {} --lost` on another host \
             and join again (`pollux help hosts`). --new-cluster founds a new cluster anyway",
            layout.host
        ),
    ))
}

/// Makes sure that all ports can be had. Returns whether ports were added or changed: a directory of an earlier version
/// has no Sentinel ports, and none for regions.
fn complete(dir: &Path, layout: &mut Layout, args: &args::Up, is_new: bool) -> Result<bool> {
    // First: whatever is wrong with the address is wrong with all other ports, too.
    check_endpoint(dir, layout, is_new)?;
    let lacks_sentinels = layout.sentinels.is_empty();
    if lacks_sentinels {
        let no_port =
            |error: LayoutError| Trouble::new(error.to_string(), "choose one with --sentinel-port");
        layout.place_sentinels(args.sentinel_port).map_err(no_port)?;
        layout.sentinel_password.clone_from(&args.sentinel_password);
    }
    let region_ports = layout.region_ports.clone();
    if region_ports.is_empty() || args.region_port.is_some() {
        let no_port =
            |error: LayoutError| Trouble::new(error.to_string(), "choose one with --region-port");
        layout.place_gateways(args.region_port).map_err(no_port)?;
    }
    check_ports(dir, layout)?;
    Ok(lacks_sentinels || layout.region_ports != region_ports)
}

fn find(dir: &Path) -> Result<Found> {
    Layout::find(dir).map_err(|error| {
        let remedy = match &error {
            LayoutError::Damaged { .. } | LayoutError::Format { .. } => {
                "bring the file back from a backup; it cannot be made anew, because it names the cluster"
            }
            _ => "check its permissions, or name another directory with --dir",
        };
        Trouble::new(error.to_string(), remedy).into()
    })
}

fn locked(dir: &Path, error: LockError) -> Trouble {
    match error {
        LockError::Held { holder, .. } => {
            let status = format!("pollux status{}", layout::dir_option(dir));
            let stop = match unit::recorded(dir) {
                Some(unit) => format!("`{}` or `kill {holder}`", unit.command("stop")),
                None => format!("`kill {holder}`"),
            };
            Trouble::new(
                format!("another `pollux up` (process {holder}) runs on {}", dir.display()),
                format!("see it with `{status}`, stop it with {stop}, or name another --dir"),
            )
        }
        LockError::Io { path, source } => Trouble::new(
            format!("cannot write {}: {source}", path.display()),
            match source.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "free some space",
                _ => "name a directory that you may write to with --dir",
            },
        ),
    }
}

fn create(args: &args::Up) -> Result<Layout> {
    let shape = args.shape.complete()?;
    let ip = args.listen.unwrap_or(Ipv4Addr::LOCALHOST.into());
    let bind = args.bind.unwrap_or(ip);
    let port = args.port.unwrap_or(PORT_DEFAULT);
    let config_ports = ConfigPorts {
        count: args.config_servers.unwrap_or(1),
        ip,
        // Others must find it again, and firewalls let it through.
        first: args.config_port.or(args.listen.map(|_| CONFIG_PORT)),
    };
    let mut layout = Layout::create(config_ports, bind, port, shape).map_err(|error| {
        Trouble::new(error.to_string(), "this machine lacks something that every program needs")
    })?;
    match (&args.name, args.listen) {
        (Some(name), _) => layout.host.clone_from(name),
        (None, Some(_)) => layout.host = host_name()?,
        (None, None) => {}
    }
    layout.regions = args.regions;
    if args.regions.is_some() {
        super::regions::NAMES[0].clone_into(&mut layout.region);
    }
    // On one machine there is nobody to listen to them.
    layout.encrypted = args.encrypt || (args.listen.is_some() && !args.plain);
    Ok(layout)
}

/// Takes over what is said of the host's place; true when that is new.
fn place(layout: &mut Layout, args: &args::Up) -> bool {
    let mut is_new = false;
    for (held, said) in [(&mut layout.zone, &args.zone), (&mut layout.region, &args.region)] {
        if let Some(said) = said.as_ref().filter(|said| *said != held) {
            held.clone_from(said);
            is_new = true;
        }
    }
    if args.ports.is_some() && args.ports != layout.ports {
        layout.ports.clone_from(&args.ports);
        is_new = true;
    }
    if args.dns.is_some() && args.dns != layout.dns {
        layout.dns.clone_from(&args.dns);
        is_new = true;
    }
    is_new
}

/// What a later start says of options that count at the first one only. They may stand in a unit file, so none of them ends the
/// start.
pub(super) fn ignored(layout: &Layout, args: &args::Up) -> Vec<String> {
    let (mut same, mut lines) = (Vec::new(), Vec::new());
    for (option, is_same, fact) in
        [layout_options(layout, args), shape_options(layout, args), secret_options(layout, args)]
            .concat()
    {
        match is_same {
            None => {}
            Some(true) => same.push(option),
            Some(false) => lines.push(format!("{option} is ignored: {fact}")),
        }
    }
    if !same.is_empty() {
        lines.push(format!("as at the first start: {}", same.join(" ")));
    }
    lines
}

/// An option; whether it says what holds since the first start, if it is given; what to know if it does not.
type Repeated = (&'static str, Option<bool>, String);

fn layout_options(layout: &Layout, args: &args::Up) -> Vec<Repeated> {
    let servers = layout.config_servers.len();
    let config_port = layout.config_servers.first().map_or(0, SocketAddr::port);
    let sentinel_port = layout.sentinels.first().map_or(0, SocketAddr::port);
    let Layout { listen, host, port, bind, .. } = layout;
    vec![
        (
            "--listen",
            args.listen.map(|said| said == *listen),
            format!("the address of this host stays {listen}"),
        ),
        ("--name", args.name.as_ref().map(|said| said == host), format!("this host stays {host}")),
        (
            "--config-port",
            args.config_port.map(|said| said == config_port),
            format!("the port of the first config server stays {config_port}"),
        ),
        (
            "--sentinel-port",
            args.sentinel_port.map(|said| said == sentinel_port),
            format!("the first Sentinel port stays {sentinel_port}"),
        ),
        (
            "--port",
            // A unit file may go on naming the one of the first start.
            args.port.map(|said| said == *port || layout.first_port == Some(said)),
            format!("it is {port}; `pollux instance set {INSTANCE} --port N` changes it"),
        ),
        (
            "--bind",
            args.bind.map(|said| said == *bind),
            format!(
                "the endpoint stays at {bind}; `pollux instance set {INSTANCE} --vip IP` gives it an address that moves"
            ),
        ),
        (
            "--regions",
            args.regions.map(|said| Some(said) == layout.regions),
            format!("it stays {}; `pollux global join` adds a region", layout.regions.unwrap_or(1)),
        ),
        (
            "--config-servers",
            args.config_servers.map(|said| usize::from(said) == servers),
            format!("it stays {servers} here; `pollux config --join` adds one on another host"),
        ),
    ]
}

fn shape_options(layout: &Layout, args: &args::Up) -> Vec<Repeated> {
    let Shape { edition, replicas, shards, proxies } = layout.shape;
    let other = "`pollux instance create` makes another instance";
    let scale = |option: &str| format!("`pollux instance scale {INSTANCE} {option} N` changes it");
    let is_cluster = edition == Edition::Cluster;
    let of_cluster = |option: &str| match is_cluster {
        true => scale(option),
        false => format!("it is for the cluster edition; {other}"),
    };
    vec![
        (
            "--edition",
            args.shape.edition.map(|said| said == edition),
            match args.shape.edition {
                Some(Edition::Single) => format!("it was created as {edition}; {other}"),
                _ => format!(
                    "it was created as {edition}; `pollux instance set {INSTANCE} --edition NAME` changes it"
                ),
            },
        ),
        (
            "--replicas",
            args.shape.replicas.map(|said| said == replicas),
            match is_cluster {
                true => scale("--replicas"),
                false => format!("it stays {replicas}; {other}"),
            },
        ),
        ("--shards", args.shape.shards.map(|said| Some(said) == shards), of_cluster("--shards")),
        (
            "--proxies",
            args.shape.proxies.map(|said| Some(said) == proxies),
            of_cluster("--proxies"),
        ),
    ]
}

fn secret_options(layout: &Layout, args: &args::Up) -> Vec<Repeated> {
    let password = args.sentinel_password.as_ref();
    vec![
        (
            "--encrypt",
            args.encrypt.then_some(layout.encrypted),
            "links stay PLAIN; only a new cluster, in another --dir, can encrypt them".to_owned(),
        ),
        ("--plain", args.plain.then_some(!layout.encrypted), "links stay encrypted".to_owned()),
        (
            "--sentinel-password",
            password.map(|said| layout.sentinel_password.as_ref() == Some(said)),
            "Sentinel ports keep that of the first start (sentinel_password in pollux.json)"
                .to_owned(),
        ),
    ]
}

/// What the cluster is stands in the directories of its config servers. Without a majority of them a start
/// would make a new, empty cluster, whose orders would end every node.
fn check_config_servers(dir: &Path, layout: &Layout) -> Result<()> {
    let lost = layout.lost_config_servers(dir);
    let servers = layout.config_servers.len();
    if 2 * (servers - lost.len()) > servers {
        return Ok(());
    }
    let names: Vec<String> = lost.iter().map(|id| format!("config-{id}")).collect();
    bail!(Trouble::new(
        format!("{} lacks {}, which knows who is master", dir.display(), names.join(" and ")),
        "bring it back from where it went, or from a backup; the data of the nodes is untouched",
    ))
}

/// The port of the endpoint is free, or held by a survivor of an earlier `up` on this directory.
fn check_endpoint(dir: &Path, layout: &Layout, is_new: bool) -> Result<()> {
    let remedy = if is_new {
        "stop that process, or choose another port with --port"
    } else {
        "stop that process; the port belongs to this directory"
    };
    check_port("the endpoint", layout.endpoint(), dir, remedy)
}

/// The same of all other ports.
fn check_ports(dir: &Path, layout: &Layout) -> Result<()> {
    for address in &layout.config_servers {
        check_port(
            "a config server",
            *address,
            dir,
            "stop that process, or choose another port with --config-port on the first start",
        )?;
    }
    for address in &layout.sentinels {
        let remedy =
            "stop that process, or choose other ports with --sentinel-port on the first start";
        check_port("a Sentinel port", *address, dir, remedy)?;
    }
    Ok(())
}

fn check_port(what: &str, address: SocketAddr, dir: &Path, remedy: &str) -> Result<()> {
    match ports::probe(address) {
        Port::Free => Ok(()),
        Port::Taken(Some(holder)) if is_survivor(&holder, dir) => Ok(()),
        Port::Taken(holder) => {
            let by = holder.map_or("another process".to_owned(), |holder| holder.to_string());
            bail!(Trouble::new(format!("{address} ({what}) is in use by {by}"), remedy))
        }
        Port::Impossible(error) => {
            let remedy = if is_local(address.ip()) {
                "choose another port with --port (below 1024 needs privileges)"
            } else {
                "--bind and --listen take an address of this machine; 0.0.0.0 stands for all of them with --bind"
            };
            bail!(Trouble::new(format!("cannot listen on {address} ({what}): {error}"), remedy))
        }
    }
}

fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || ip.is_unspecified()
}

/// Whether a process was started by an earlier `up` on `dir`: its command line names a path in there.
fn is_survivor(holder: &Holder, dir: &Path) -> bool {
    use std::os::unix::ffi::OsStrExt;
    holder
        .arguments()
        .split(|&byte| byte == 0)
        .any(|arg| Path::new(std::ffi::OsStr::from_bytes(arg)).starts_with(dir))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, Command};

    fn up(options: &str) -> args::Up {
        let line = format!("pollux up {options}");
        match Cli::try_parse_from(line.split_whitespace()).unwrap().command {
            Command::Up(args) => args,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_later_start_goes_on_whatever_the_unit_file_says() {
        let first = "--listen 127.0.0.1 --name a --zone a --config-port 7379 --sentinel-port 26379 --requirepass s";
        let mut layout = create(&up(first)).unwrap();
        layout.place_sentinels(Some(26379)).unwrap();
        let said = |options: &str| ignored(&layout, &up(options));
        assert_eq!(said(""), [""; 0]);
        assert_eq!(said("--zone b --dns db.example.org"), [""; 0], "these count at every start");
        let same = "as at the first start: --listen --name --config-port --sentinel-port";
        assert_eq!(said(first), [same]);
        for (options, says) in [
            ("--listen 127.0.0.2", "stays 127.0.0.1"),
            ("--name b", "stays a"),
            ("--config-port 1", "stays 7379"),
            ("--sentinel-port 1", "stays 26379"),
            ("--port 7000", "`pollux instance set default --port N`"),
            ("--bind 127.0.0.2", "--vip"),
            ("--config-servers 3", "`pollux config --join`"),
            ("--replicas 2", "`pollux instance create`"),
            ("--edition single", "`pollux instance create`"),
            ("--shards 3", "for the cluster edition"),
            ("--listen 127.0.0.1 --plain", "stay encrypted"),
            ("--sentinel-password s", "sentinel_password in pollux.json"),
        ] {
            let lines = said(options);
            assert!(lines[0].contains(says), "{options}: {lines:?}");
        }
        let layout = create(&up("--edition cluster --shards 5")).unwrap();
        let lines = ignored(&layout, &up("--edition cluster --shards 5 --proxies 3"));
        assert_eq!(
            lines,
            [
                "--proxies is ignored: `pollux instance scale default --proxies N` changes it",
                "as at the first start: --edition --shards",
            ]
        );
    }
}
