//! The first instance: what `up` asks the config servers for. What they would refuse is found before anything is made.

use std::collections::BTreeMap;

use api::{CreateInstance, HOST_BIND, Place};
use base::Durability;
use planner::hosts::model::Host;
use planner::instances::settings::first_params;
use planner::placement::{addresses, ports};
use planner::state::State;

use crate::layout::{INSTANCE, Layout};
use crate::out::Trouble;
use crate::shape::Shape;

pub(super) fn request(layout: &Layout, params: BTreeMap<String, String>) -> CreateInstance {
    let Shape { edition, replicas, shards, proxies } = layout.shape;
    CreateInstance {
        name: INSTANCE.to_owned(),
        edition,
        replicas: Some(replicas),
        shards,
        proxies,
        port: layout.port,
        // The endpoint goes with the master from host to host, unless it is bound elsewhere than all the rest.
        bind: match layout.bind == layout.listen {
            true => HOST_BIND.to_owned(),
            false => layout.bind.to_string(),
        },
        params,
        durability: Durability::Async,
        // One host is where everybody begins. The nodes move apart when others join.
        share_hosts: true,
        zones: Vec::new(),
        spec: None,
    }
}

/// Refuses parameters that the instance cannot have. Returns the `tls-port` among them.
pub(super) fn check_params(
    layout: &Layout,
    params: &BTreeMap<String, String>,
) -> Result<Option<u16>, Trouble> {
    let refused =
        |why| Trouble::usage(why, "`pollux help settings` names the parameters of an instance");
    let valid = request(layout, params.clone()).validate();
    valid.map_err(|error| refused(error.to_string()))?;
    let params = first_params(params).map_err(refused)?;
    Ok(addresses::tls_port(&params))
}

/// Refuses ports at which this cluster itself is to listen.
pub(super) fn check_ports(layout: &Layout, tls_port: Option<u16>) -> Result<(), Trouble> {
    let place = Place { address: Some(layout.listen), ..Place::default() };
    let cluster = State {
        hosts: [(layout.host.clone(), Host { place, draining: false })].into(),
        sentinels: (1..).zip(layout.sentinels.iter().copied()).collect(),
        ..State::default()
    };
    let endpoint = request(layout, BTreeMap::new()).endpoint();
    let refusal = ports::refusal(&cluster, &layout.config_addresses(), &endpoint, tls_port);
    refusal.map_or(Ok(()), |why| {
        let remedy = "--port, --config-port, --sentinel-port and --set tls-port=PORT name them";
        Err(Trouble::usage(why, remedy))
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::layout::ConfigPorts;

    fn layout() -> Layout {
        let ip = Ipv4Addr::LOCALHOST.into();
        let ports = ConfigPorts { count: 1, ip, first: Some(7379) };
        let mut layout = Layout::create(ports, ip, 6379, Shape::default()).unwrap();
        layout.place_sentinels(Some(26379)).unwrap();
        layout
    }

    #[test]
    fn parameters_that_no_instance_can_have_are_refused() {
        let layout = Layout { shape: Shape { replicas: 1, ..Shape::default() }, ..layout() };
        for (name, value, expect) in [
            ("maxmemory", "1gb", Ok(None)),
            ("tls-port", "6380", Ok(Some(6380))),
            ("no-such-parameter", "1", Err("no-such-parameter")),
            ("maxmemory", "much", Err("maxmemory")),
        ] {
            let params = BTreeMap::from([(name.to_owned(), value.to_owned())]);
            match (check_params(&layout, &params), expect) {
                (Ok(found), Ok(expect)) => assert_eq!(found, expect, "{name}"),
                (Err(trouble), Err(part)) => {
                    assert!(trouble.is_usage && trouble.what.contains(part), "{trouble}");
                }
                (found, expect) => panic!("{name}={value}: {found:?}, not {expect:?}"),
            }
        }
    }

    #[test]
    fn ports_of_the_cluster_itself_are_refused() {
        for (port, tls_port, owner) in [
            (6379, None, None),
            (6379, Some(6380), None),
            (6379, Some(7379), Some("a config server")),
            (26379, None, Some("the Sentinel port")),
        ] {
            let found = check_ports(&Layout { port, ..layout() }, tls_port);
            let what = found.err().map(|trouble| trouble.what);
            assert_eq!(what.is_some(), owner.is_some(), "{port} {tls_port:?}: {what:?}");
            assert!(what.unwrap_or_default().contains(owner.unwrap_or_default()));
        }
    }
}
