//! The endpoint of an instance as a user needs it: `pollux connect`, its addresses, its TLS port, and warnings about an address that does not last.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use api::client::Client;
use api::{Edition, HostStatus, InstanceSettings, InstanceStatus};
use planner::access::has_password;
use rustix::fs::{MemfdFlags, memfd_create};

use super::connection::connect;
use crate::args::{login as args, variable};
use crate::contexts::{Cluster, Url};
use crate::out::{Trouble, say};

/// The programs that `pollux connect` tries, in this order.
const PROMPTS: [&str; 2] = ["redis-cli", "valkey-cli"];
/// A drain names at most this many instances.
const NAMED_MAX: usize = 5;
/// A line names at most this many addresses.
const ADDRESSES_MAX: usize = 6;
const LASTING: &str =
    "Clients need Sentinel, a load balancer, --vip or --dns: see `pollux help addresses`";

/// Replaces this process by the prompt.
pub(crate) async fn prompt(args: &args::Connect) -> Result<()> {
    let client = connect(&args.at)?;
    let (instance, settings) =
        (client.instance(&args.name).await?, client.instance_settings(&args.name).await?);
    let url = match Cluster::find(&args.at)? {
        Cluster::Remote { context, .. } => Some(context.url),
        Cluster::Directory(_) => None,
    };
    let mut words = options(args, &instance, &settings, url.as_ref())?;
    let _ca_file = match instance.tls_by_cluster && !args.no_tls && args.cacert.is_none() {
        true => {
            let file = inherited_file(&client.client_ca().await?.pem)
                .context("cannot keep the CA for redis-cli")?;
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            words.splice(..0, ["--cacert".into(), path.into()]);
            Some(file)
        }
        false => None,
    };
    for program in PROMPTS {
        let error = Command::new(program).args(&words).exec();
        if error.kind() != io::ErrorKind::NotFound {
            return Err(error).with_context(|| format!("cannot start {program}"));
        }
    }
    let line = words.join(" ".as_ref());
    bail!(Trouble::new(
        "neither redis-cli nor valkey-cli is installed",
        format!(
            "install one (on Debian: redis-tools). The command is: redis-cli {}",
            line.display()
        ),
    ))
}

/// A file in memory that stays open in the program that replaces this process.
fn inherited_file(text: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("ca.pem", MemfdFlags::empty())?);
    file.write_all(text.as_bytes())?;
    Ok(file)
}

/// `url`: the address by which this machine reaches the cluster, if this machine is no host of the cluster.
fn options(
    args: &args::Connect,
    instance: &InstanceStatus,
    settings: &InstanceSettings,
    url: Option<&Url>,
) -> Result<Vec<OsString>> {
    let name = &instance.name;
    let Some(address) = instance.serving_addresses().pop_first() else {
        bail!(Trouble::new(
            format!("{name} serves no clients now"),
            format!("see `pollux status {name}`")
        ));
    };
    // A virtual IP outlasts the address of a proxy's host.
    let address =
        instance.endpoint.parse().ok().filter(|_| instance.vip.is_some()).unwrap_or(address);
    // The address by which this machine reaches the cluster is known to work, also where the master's host is not reached.
    let is_called = |at: &&SocketAddr| {
        url.is_some_and(|url| url.host().trim_matches(['[', ']']).parse() == Ok(at.ip()))
    };
    let address = instance.addresses.iter().find(is_called).copied().unwrap_or(address);
    let host = match url {
        Some(url) if address.ip().is_unspecified() => url.host().to_owned(),
        Some(url) if address.ip().is_loopback() && !url.is_loopback() => bail!(Trouble::new(
            format!("{name} listens at {address}, so only its own host reaches it"),
            "run the command on that host, or use the data browser of the console",
        )),
        None if address.ip().is_unspecified() => Ipv4Addr::LOCALHOST.to_string(),
        _ => address.ip().to_string(),
    };
    let tls_port = instance.tls_port.filter(|_| !args.no_tls);
    if args.no_tls && instance.tls_required {
        bail!(Trouble::usage(format!("{name} takes only TLS connections"), "leave out --no-tls"));
    }
    if args.cacert.is_some() && tls_port.is_none() {
        bail!(Trouble::usage(
            format!("{name} has no TLS port"),
            "leave out --cacert, or see `pollux help secure`"
        ));
    }
    let port = tls_port.unwrap_or(address.port()).to_string();
    let mut words = Vec::from(["-h", &host, "-p", &port].map(OsString::from));
    words.extend(tls_port.map(|_| "--tls".into()));
    words.extend(args.cacert.iter().flat_map(|file| ["--cacert".into(), file.into()]));
    words.extend(args.user.iter().flat_map(|user| ["--user".into(), user.into()]));
    let needs_password = args.user.is_some() || has_password(&settings.params, &settings.users);
    if needs_password && variable("REDISCLI_AUTH").is_none() {
        words.push("--askpass".into());
    }
    Ok([words, args.words.clone()].concat())
}

/// `6380 (required)`. `None`: the instance has no TLS.
pub(super) fn tls_text(instance: &InstanceStatus) -> Option<String> {
    let mode = if instance.tls_required { "required" } else { "optional" };
    Some(format!("{} ({mode})", instance.tls_port?))
}

fn addresses_text(addresses: impl Iterator<Item = SocketAddr>) -> String {
    shortened(addresses.map(|address| address.to_string()).collect(), ADDRESSES_MAX)
}

fn shortened(mut items: Vec<String>, count_max: usize) -> String {
    if items.len() > count_max {
        let more = items.split_off(count_max).len();
        items.push(format!("and {more} more"));
    }
    items.join(", ")
}

/// The lines that follow the endpoint in a status.
pub(super) fn details(instance: &InstanceStatus) -> impl Iterator<Item = String> {
    let addresses = match instance.addresses.as_slice() {
        [] if instance.endpoints.len() > 1 && instance.edition != Edition::Cluster => {
            Some("the address of the endpoint changes in a failover".to_owned())
        }
        [] | [_] => None,
        all => Some(format!("lasting addresses {}", addresses_text(all.iter().copied()))),
    };
    addresses.into_iter().chain(tls_text(instance).map(|text| format!("TLS port {text}")))
}

pub(super) fn tell_tls(instance: &InstanceStatus) {
    let name = &instance.name;
    match tls_text(instance) {
        None => say(format_args!("{name} has no TLS port")),
        Some(text) if instance.tls_by_cluster => say(format_args!(
            "TLS port of {name}: {text}. Clients need the cluster's CA: pollux trust ca > ca.pem"
        )),
        Some(text) => say(format_args!("TLS port of {name}: {text}")),
    }
}

/// The address at which this host serves the instance, unless that address moves with the instance.
fn address_on(instance: &InstanceStatus, host: &HostStatus) -> Option<SocketAddr> {
    let own: IpAddr = host.place.address.filter(|_| instance.vip.is_none())?;
    let all = instance.serving_addresses().into_iter().chain(instance.addresses.iter().copied());
    all.into_iter().find(|address| address.ip() == own)
}

/// Says how long the endpoint of a new instance lasts, if there are several hosts.
pub(super) async fn tell_addresses(client: &Client, instance: &InstanceStatus) {
    if instance.addresses.len() > 1 {
        return say(format_args!(
            "each of these addresses leads to {}, as long as its host lives: {}\n\
             Put them behind one DNS name or a TCP load balancer: see `pollux help addresses`",
            instance.name,
            addresses_text(instance.addresses.iter().copied())
        ));
    }
    let Ok(status) = client.status().await else { return };
    if status.hosts.len() > 1
        && status.hosts.iter().any(|host| address_on(instance, host).is_some())
    {
        let server = if instance.edition == Edition::Cluster { "a proxy" } else { "the master" };
        say(format_args!(
            "note: {} is on the host of {server}, so this address changes in a failover or a drain. {LASTING}",
            instance.endpoint
        ));
    }
}

/// Names the addresses that a drain of this host ends. `is_peer`: the host has a config server, so it goes on passing clients on.
pub(super) fn warn_of_drain(instances: &[InstanceStatus], host: &HostStatus, is_peer: bool) {
    let ending = instances.iter().filter(|it| !is_peer || it.addresses.is_empty());
    let ending = ending.filter_map(|it| Some(format!("{} ({})", address_on(it, host)?, it.name)));
    let ending = shortened(ending.collect(), NAMED_MAX);
    if !ending.is_empty() {
        say(format_args!("warning: these endpoints end with the drain: {ending}. {LASTING}"));
    }
}
