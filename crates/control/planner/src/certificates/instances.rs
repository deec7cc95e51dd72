//! The certificates that instances show to their clients: where each comes from, and which names it has.
//!
//! ```text
//!   tls-pem            the user's certificate, which the orders bring to the hosts
//!   tls-cert-file      the user's files, which must be on each host
//!   neither            each host makes a key, and the CA for clients signs it
//! ```

use std::collections::{BTreeMap, BTreeSet};

use api::{Capability, CertificateOrder};
use sha2::{Digest as _, Sha256};

use crate::placement::addresses::{TLS_NAMES, TLS_PEM};
use crate::placement::relays;
use crate::resharding::routes::instances_on;
use crate::state::{Instance, State};

/// A user may give this many names. A certificate names as many other hosts of its instance.
const NAMES_MAX: usize = 100;

fn param<'a>(instance: &'a Instance, name: &str) -> Option<&'a String> {
    instance.params.get(name).filter(|value| !value.is_empty())
}

/// Whether the instance has TLS with a certificate of the CA for clients.
pub fn is_signed_by_cluster(instance: &Instance) -> bool {
    instance.tls_port().is_some()
        && [TLS_PEM, "tls-cert-file"].iter().all(|name| param(instance, name).is_none())
}

/// Whether the host has a node or a proxy of the instance.
pub fn is_on_host(desired: &State, instance: &Instance, host: &str) -> bool {
    relays::hosts_of(desired, instance).contains(host)
}

/// The certificates that a host needs, by instance. `zone`: the DNS zone of the config servers.
pub fn orders(
    desired: &State,
    host: &str,
    zone: Option<&str>,
) -> BTreeMap<String, CertificateOrder> {
    let order = |name: &str| {
        let instance = desired.instances.get(name).filter(|it| it.tls_port().is_some())?;
        let pem = param(instance, TLS_PEM).cloned();
        let version = match &pem {
            Some(pem) => digest(pem),
            None if is_signed_by_cluster(instance) => {
                version(desired, &names(desired, instance, host, zone))
            }
            None => return None,
        };
        Some((name.to_owned(), CertificateOrder { version, pem }))
    };
    if !desired.capabilities.does_not_lack(Capability::InstanceCertificates) {
        return BTreeMap::new();
    }
    instances_on(desired, host).into_iter().filter_map(order).collect()
}

/// The [`CertificateOrder::version`] of a certificate with these names, by the CA that signs now.
pub fn version(desired: &State, names: &[String]) -> String {
    let signer = desired.client_authorities.first().map_or("", |it| &it.certificate);
    digest(&format!("{signer}{}", names.join(" ")))
}

fn digest(text: &str) -> String {
    base::hex::encode(&Sha256::digest(text)[..16])
}

/// The names and addresses by which clients reach the processes of the instance on this host.
pub fn names(desired: &State, instance: &Instance, host: &str, zone: Option<&str>) -> Vec<String> {
    let others = relays::hosts_of(desired, instance).into_iter().take(NAMES_MAX);
    let hosts = [host].into_iter().chain(relays::peers(desired)).chain(others);
    let fixed = instance.fixed().map(|it| it.address.ip()).filter(|ip| !ip.is_unspecified());
    let addresses = hosts.filter_map(|host| desired.hosts.get(host)?.place.address).chain(fixed);
    // An instance that replaces another instance takes over its name.
    let name = desired.replacing.get(&instance.name).unwrap_or(&instance.name);
    let in_zone = zone.into_iter().flat_map(|zone| {
        let zone = zone.trim_end_matches('.');
        [format!("{name}.{zone}"), format!("replicas.{name}.{zone}"), format!("*.global.{zone}")]
    });
    let names = addresses
        .map(|address| address.to_string())
        .chain(["localhost", "127.0.0.1"].map(String::from))
        .chain(in_zone.filter(|name| trust::is_server_name(name)))
        .chain(given_names(instance).map(String::from));
    BTreeSet::from_iter(names).into_iter().collect()
}

/// The names in `tls-names`.
pub fn given_names(instance: &Instance) -> impl Iterator<Item = &str> {
    param(instance, TLS_NAMES).into_iter().flat_map(|names| split(names))
}

fn split(names: &str) -> impl Iterator<Item = &str> {
    names.split([' ', ',']).filter(|name| !name.is_empty())
}

/// Refuses a value of `tls-pem` or `tls-names` with which no client could be served.
pub(crate) fn check_param(name: &str, value: &str) -> Result<(), String> {
    match name {
        TLS_PEM if !value.is_empty() => trust::server_of_pem(value).map(drop),
        TLS_NAMES if split(value).count() > NAMES_MAX => Err(format!("at most {NAMES_MAX} names")),
        TLS_NAMES => match split(value).find(|name| !trust::is_server_name(name)) {
            Some(name) => Err(format!("{name:?} is neither a DNS name nor an IP address")),
            None => Ok(()),
        },
        _ => Ok(()),
    }
}
