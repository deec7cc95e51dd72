//! The conversation of one simulated host: reports to the leader, and metrics to all config servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use api::HostOrders;
use base::clock::unix_ms;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::http::Connection;
use crate::nodes::{self, Template};
use crate::{Host, Shared, locked};

/// As a real agent: the pause between an answer and the next report, the pause after a failure, and the wait for an answer.
const PACE: Duration = Duration::from_millis(10);
const RETRY: Duration = Duration::from_millis(100);
const DEADLINE: Duration = Duration::from_secs(2);

struct Agent {
    shared: Arc<Shared>,
    host: Arc<Host>,
    /// The part of the last answer that names nodes and proxies, and the number of losses that the report shows.
    obeyed: (String, u64),
    orders: HostOrders,
    revision: u64,
    report: Template,
    metrics: watch::Sender<Arc<Template>>,
    metrics_seconds: Arc<AtomicU64>,
}

/// Runs until the host is lost.
pub(crate) async fn run(shared: Arc<Shared>, host: Arc<Host>, number: u64) {
    let (joined, orders) = (&shared.joined, HostOrders::new(shared.joined.cluster, 0));
    let connections = |what: &str| {
        let path = format!("/v1/hosts/{}/{what}", host.name);
        Vec::from_iter(joined.config_servers.iter().map(|it| Connection::new(it, &path, joined)))
    };
    let mut agent = Agent {
        report: nodes::report(&shared, &host, &orders),
        metrics: watch::Sender::new(Arc::new(nodes::metrics(&host, &orders))),
        metrics_seconds: Arc::new(AtomicU64::new(1)),
        obeyed: (String::new(), 0),
        revision: 0,
        orders,
        shared: Arc::clone(&shared),
        host: Arc::clone(&host),
    };
    for connection in connections("metrics") {
        tokio::spawn(send_metrics(
            connection,
            agent.metrics.subscribe(),
            Arc::clone(&agent.metrics_seconds),
            number,
        ));
    }
    let (mut servers, mut count) = (connections("sync"), 0);
    while !shared.is_lost(host.place.address) {
        count += 1;
        let answer =
            timeout(DEADLINE, servers[0].post(&agent.report.filled(count, agent.revision))).await;
        if let Ok(Ok(answer)) = answer {
            agent.take(&answer).expect("orders as this version of the simulation knows them");
            sleep(PACE).await;
        } else {
            servers.rotate_left(1);
            sleep(RETRY).await;
        }
    }
}

/// Ends with the agent. The hosts take turns, as real hosts do by chance.
async fn send_metrics(
    mut connection: Connection,
    metrics: watch::Receiver<Arc<Template>>,
    seconds: Arc<AtomicU64>,
    number: u64,
) {
    while metrics.has_changed().is_ok() {
        let report = metrics.borrow().filled(unix_ms().0 / 100 % 1_000_000_000, 0);
        drop(timeout(DEADLINE, connection.post(&report)).await);
        let period_ms = seconds.load(Ordering::Relaxed) * 1000;
        sleep(Duration::from_millis(period_ms - (unix_ms().0 + number * 37) % period_ms)).await;
    }
}

/// The number after the last `"name":` in a JSON text.
fn number_after(text: &str, name: &str) -> Option<u64> {
    let (_, rest) = text.rsplit_once(name)?;
    rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

impl Agent {
    fn take(&mut self, answer: &str) -> Result<()> {
        self.shared.reports.fetch_add(1, Ordering::Relaxed);
        let (revision, rest) = answer.split_once(',').context("no revision")?;
        let (processes, rest) = rest.split_once(r#","routes":"#).context("no slot maps")?;
        self.revision = number_after(revision, ":").context("no revision")?;
        self.metrics_seconds.store(
            number_after(rest, r#""metrics_seconds":"#).unwrap_or(1).max(1),
            Ordering::Relaxed,
        );
        let losses = self.shared.losses.load(Ordering::Relaxed);
        let is_news = processes != self.obeyed.0;
        if is_news {
            let mut orders: HostOrders =
                serde_json::from_str(&format!("{revision},{processes}}}"))?;
            if orders.nodes_version.is_some() && orders.nodes_version == self.orders.nodes_version {
                orders.nodes = std::mem::take(&mut self.orders.nodes);
            }
            self.orders = orders;
            self.metrics.send_replace(Arc::new(nodes::metrics(&self.host, &self.orders)));
        }
        if is_news || losses != self.obeyed.1 {
            self.report = nodes::report(&self.shared, &self.host, &self.orders);
            self.obeyed = (processes.to_owned(), losses);
            nodes::note_masters(&self.orders, &mut locked(&self.host.seen));
        }
        let (mut seen, now) = (locked(&self.host.seen), unix_ms().0);
        if seen.masters.is_empty() || rest.contains(r#""ttl_ms""#) {
            let gap_ms = if seen.leased_at == 0 { 0 } else { now.saturating_sub(seen.leased_at) };
            (seen.leased_at, seen.lease_gap_ms_max) = (now, gap_ms.max(seen.lease_gap_ms_max));
        }
        Ok(())
    }
}
