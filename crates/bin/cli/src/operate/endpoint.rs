//! The endpoint of an instance as a user needs it: `pollux connect`, and warnings about an address that does not last.

use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use api::client::Client;
use api::{Edition, HostStatus, InstanceSettings, InstanceStatus};
use planner::access::has_password;
use planner::placement::addresses::is_tls_required;

use super::connection::connect;
use crate::args::{login as args, variable};
use crate::contexts::{Cluster, Url};
use crate::out::{Trouble, say};

/// The programs that `pollux connect` tries, in this order.
const PROMPTS: [&str; 2] = ["redis-cli", "valkey-cli"];
/// A drain names at most this many instances.
const NAMED_MAX: usize = 5;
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
    let words = options(args, &instance, &settings, url.as_ref())?;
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
    if args.no_tls && is_tls_required(&settings.params) {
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

/// The address at which this host serves the instance, unless that address moves with the instance.
fn address_on(instance: &InstanceStatus, host: &HostStatus) -> Option<SocketAddr> {
    let own: IpAddr = host.place.address.filter(|_| instance.vip.is_none())?;
    instance.serving_addresses().into_iter().find(|address| address.ip() == own)
}

/// Says so if the endpoint of a new instance is the address of one host among several.
pub(super) async fn tell_if_transient(client: &Client, instance: &InstanceStatus) {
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

/// Names the addresses that a drain of this host ends.
pub(super) fn warn_of_drain(instances: &[InstanceStatus], host: &HostStatus) {
    let ending =
        instances.iter().filter_map(|it| Some(format!("{} ({})", address_on(it, host)?, it.name)));
    let mut ending = Vec::from_iter(ending);
    if ending.len() > NAMED_MAX {
        let more = ending.split_off(NAMED_MAX).len();
        ending.push(format!("and {more} more"));
    }
    if !ending.is_empty() {
        say(format_args!(
            "warning: these endpoints end with the drain: {}. {LASTING}",
            ending.join(", ")
        ));
    }
}
