//! The region to which the DNS server sends the clients of a global instance.
//!
//! Only the leader hears from other regions, so each server asks the leader regularly.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::{GlobalStatus, HealthConditions};
use base::{Tick, clock};
use reqwest::Method;
use tokio::sync::watch;

use crate::freshness::AGE_MAX;
use crate::server::ConfigServer;

const ASK_EVERY: Duration = Duration::from_millis(250);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The leader's last response, with the time of the request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Globals(Option<(Tick, Arc<[GlobalStatus]>)>);

impl Globals {
    /// `None`: the leader has not answered lately.
    pub(crate) fn fresh(&self) -> Option<Arc<[GlobalStatus]>> {
        let (asked, all) = self.0.as_ref()?;
        (clock::tick().since(*asked) <= AGE_MAX).then(|| Arc::clone(all))
    }
}

/// Runs until the future is dropped.
pub(crate) async fn ask_regularly(server: &dyn ConfigServer, globals: watch::Sender<Globals>) {
    loop {
        let asked = clock::tick();
        if !server.state().globals.is_empty()
            && let Some(all) = ask(server).await
        {
            globals.send_replace(Globals(Some((asked, all.into()))));
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

async fn ask(server: &dyn ConfigServer) -> Option<Vec<GlobalStatus>> {
    let path = api::routes::GLOBALS.route.path;
    let request = server.request(Method::GET, &server.leader_address()?, path);
    request.timeout(ASK_TIMEOUT).send().await.ok()?.error_for_status().ok()?.json().await.ok()
}

/// Reads the labels before the name of a global instance: `writable` and `lag-MS`. `None`: a label is neither.
pub(crate) fn conditions(labels: &[&str]) -> Option<HealthConditions> {
    labels.iter().try_fold(HealthConditions::default(), |all, label| match *label {
        "writable" => Some(HealthConditions { writable: true, ..all }),
        _ => {
            let ms = label.strip_prefix("lag-")?.parse().ok()?;
            Some(HealthConditions { lag_ms_max: Some(ms), ..all })
        }
    })
}

/// The addresses of this region if it is healthy, and else those of the first healthy region by name.
/// The order does not depend on lag, so that clients do not switch back and forth.
pub(crate) fn addresses(global: &GlobalStatus, conditions: HealthConditions) -> Vec<IpAddr> {
    let regions = global.region_named(&global.region).into_iter().chain(&global.regions);
    let healthy = regions.filter(|region| global.health(&region.name, conditions).is_healthy);
    let mut addresses = healthy.map(|region| {
        let endpoints = region.metrics.endpoints.iter();
        let ips = endpoints.filter_map(|it| Some(it.parse::<SocketAddr>().ok()?.ip()));
        ips.filter(|ip| !ip.is_unspecified()).collect::<Vec<IpAddr>>()
    });
    addresses.find(|ips| !ips.is_empty()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Region `b` asks. It is read-only, and 700 ms behind region `a`.
    fn global() -> GlobalStatus {
        let region = |name: &str, number: u8| {
            json!({"name": name, "member": {"region": number, "timeline": 1}, "state": "active", "gateways": [],
                "is_read_only": name == "b", "heard_ms_ago": 0, "is_clock_off": false,
                "metrics": {"is_serving": true, "endpoints": [format!("10.0.0.{number}:6379")]}})
        };
        let channel = json!({"from": "a", "to": "b", "phase": "streaming", "lag_ops": 1, "lag_bytes": 1, "lag_ms": 700,
            "sent_ops": 0, "sent_bytes": 0, "conflicts": 0, "bytes_per_second": 0});
        let global = json!({"name": "orders", "instance": "default", "region": "b", "keys": [], "problems": [],
            "regions": [region("a", 1), region("b", 2)], "channels": [channel]});
        serde_json::from_value(global).unwrap()
    }

    #[test]
    fn clients_stay_in_their_region_while_it_meets_their_conditions() {
        let answer = |global: &GlobalStatus, labels: &[&str]| {
            Some(format!("{:?}", addresses(global, conditions(labels)?)))
        };
        let mut global = global();
        for (labels, wanted) in [
            (&[][..], Some("[10.0.0.2]")),
            (&["lag-700"], Some("[10.0.0.2]")),
            (&["lag-500"], Some("[10.0.0.1]")),
            (&["lag-900", "writable"], Some("[10.0.0.1]")),
            (&["lag-soon"], None),
            (&["other"], None),
        ] {
            assert_eq!(answer(&global, labels).as_deref(), wanted, "{labels:?}");
        }
        global.regions[0].heard_ms_ago = None;
        assert_eq!(answer(&global, &["writable"]).as_deref(), Some("[]"));
    }
}
