//! Figures over time, as agents tell them and people see them.

use std::collections::BTreeMap;

use api::{LatestMetrics, MetricName, MetricsAnswer, MetricsReport, MetricsSample, SECRET_HEADER};
use base::UnixMs;
use control::Server;
use trust::Name;

use crate::world::{
    CLUSTER, Host, SECRET, Single, eventually, http, instance, leader, now, options,
};

/// 100 commands a second, counted from a fixed time.
fn report(at: UnixMs, begun: UnixMs) -> MetricsReport {
    let reads = (at.0 - begun.0) / 10;
    let values = [("commands_read", reads), ("keys", 7), ("latency_read_us/20", reads)];
    let values: BTreeMap<String, u64> =
        values.map(|(name, number)| (name.to_owned(), number)).into();
    let sample = |subject: &str| MetricsSample {
        subject: subject.into(),
        process: 1,
        values: values.clone(),
    };
    // It has no node-99, and config servers speak for themselves.
    let samples = ["node-1", "host/h", "node-99", "config-1"].map(sample).into();
    MetricsReport { cluster: CLUSTER, host: "h".into(), at_ms: at, samples }
}

/// Asks as an agent, which has a certificate.
struct Caller<'a> {
    world: &'a Single,
    http: reqwest::Client,
}

impl Caller<'_> {
    fn url(&self, path: &str) -> String {
        format!("https://127.0.0.1:{}{path}", self.world.ports[0])
    }

    async fn tell(&self, report: &MetricsReport) -> u16 {
        let request = self.http.post(self.url("/v1/hosts/h/metrics")).json(report);
        let request = request.header(SECRET_HEADER, SECRET);
        let request = request.header("x-pollux-cluster", CLUSTER.to_string());
        request.send().await.expect("an answer").status().as_u16()
    }

    async fn text(&self, path: &str) -> String {
        let answer = self.http.get(self.url(path)).send().await.expect("an answer");
        answer.text().await.expect("text")
    }

    async fn latest(&self) -> LatestMetrics {
        serde_json::from_str(&self.text("/v1/metrics/latest").await).expect("the newest figures")
    }
}

#[tokio::test]
async fn figures_of_agents_come_to_people() {
    let world = crate::world::single().await;
    let mut host = Host::new("h");
    host.exchange(&world.client).await.expect("join");
    world.client.create_instance(&instance("cache", 0, 7000)).await.expect("create");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    let http = http(Name::agent(CLUSTER, "h"));
    let caller = Caller { world: &world, http };
    // A TLS handshake would delay the first report, which looks like a clock that is behind.
    caller.latest().await;
    let begun = now();
    let latest = eventually("figures of the instance", async || {
        assert_eq!(caller.tell(&report(now(), begun)).await, 200);
        let latest = caller.latest().await;
        (latest.subjects.contains_key("instance/cache") && latest.subjects.contains_key("config-1"))
            .then_some(latest)
    })
    .await;
    let cache = &latest.subjects["instance/cache"];
    assert_eq!(cache["keys"], 7.0);
    assert!((cache["commands_read"] - 100.0).abs() < 10.0, "{cache:?}");
    assert!(cache["latency_read_us_p99"] > 0.0 && !latest.subjects.contains_key("node-99"));
    let own = &latest.subjects["config-1"];
    assert!(own["is_leader"] == 1.0 && own["state_bytes"] > 0.0 && !own.contains_key("keys"));
    let exposition = caller.text("/metrics").await;
    for line in [
        r#"pollux_keys{instance="cache",shard="shard-0",node="node-1",host="h",role="master"} 7"#,
        r#"pollux_up{instance="cache",shard="shard-0",node="node-1",host="h",role="master"} 1"#,
        r#"pollux_up{host="h",role="host"} 1"#,
    ] {
        assert!(exposition.lines().any(|found| found == line), "{line}\n{exposition}");
    }
    let names: Vec<MetricName> =
        serde_json::from_str(&caller.text("/v1/metrics/names").await).expect("names");
    assert!(names.iter().any(|name| name.name == "latency_read_us_p99"));
    // After a minute it is on disk; until then it is in memory.
    let path = "/v1/metrics?subjects=instance/cache,node-1&names=keys,commands_read&points=2000";
    let chart = eventually("a chart", async || {
        let answer: MetricsAnswer =
            serde_json::from_str(&caller.text(path).await).expect("a chart");
        let is_drawn = |values: &[Option<f64>]| values.iter().any(Option::is_some);
        answer.series.iter().all(|series| is_drawn(&series.values)).then_some(answer)
    })
    .await;
    assert_eq!((chart.series.len(), chart.step_ms), (4, 2_000));
    let unknown = caller.text("/v1/metrics?subjects=node-1&names=kyes").await;
    assert!(unknown.contains("there is no metric kyes"), "{unknown}");
    let mut foreign = report(now(), begun);
    foreign.host = "other".into();
    assert_eq!(caller.tell(&foreign).await, 400);
    world.server.stop().await;
}

#[tokio::test]
async fn a_damaged_file_of_figures_stops_no_config_server() {
    let world = crate::world::single().await;
    world.server.stop().await;
    let figures = world.dir.path().join("config-1/metrics");
    std::fs::write(figures.join("names"), [0xff; 9]).expect("written");
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("started");
    leader(&world.client).await;
    assert!(figures.with_extension("damaged").join("names").exists());
    server.stop().await;
}
