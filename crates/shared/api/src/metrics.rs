//! Figures over time: what agents send each second, and what people and charts ask for. The names are those of
//! [`base::metric`].

use std::collections::BTreeMap;

use base::{ClusterId, NodeId, UnixMs};
use protocol::message::TopKeys;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /v1/hosts/{host}/metrics`, once a second, to every config server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetricsReport {
    pub cluster: ClusterId,
    pub host: String,
    /// By the clock of the host, which nobody relies on.
    pub at_ms: UnixMs,
    pub samples: Vec<MetricsSample>,
}

/// The figures of one process or host. Counters count from the start of the process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MetricsSample {
    /// `node-3`, `proxy-1`, `host/a`, `config-1`.
    pub subject: String,
    /// Another number: another process, whose counters begin at 0.
    #[serde(default)]
    pub process: u64,
    /// By name; what is 0 may be left out.
    pub values: BTreeMap<String, u64>,
}

/// Body of `POST /v1/hosts/{host}/topkeys`: a node's reply to the request for top keys that has this number.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TopKeysAnswer {
    pub node: NodeId,
    pub number: u64,
    pub keys: TopKeys,
}

/// `GET /v1/metrics?subjects=a,b&names=x,y&from_ms=&to_ms=&points=`. A subject may also be `instance/shop`: all of its
/// processes together.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MetricsAnswer {
    pub from_ms: u64,
    /// Between two points: 1 s, 10 s, a minute, or a multiple of these.
    pub step_ms: u64,
    pub series: Vec<Series>,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Series {
    pub subject: String,
    pub name: String,
    /// Counters: per second. `None`: not known.
    pub values: Vec<Option<f64>>,
    /// The highest value within each step, where steps are longer than a second and the metric is a gauge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub highest: Vec<Option<f64>>,
}

/// `GET /v1/metrics/latest`: the newest figures of everything, by subject and name. Counters: per second.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LatestMetrics {
    pub at_ms: u64,
    pub subjects: BTreeMap<String, BTreeMap<String, f64>>,
}

/// `GET /v1/metrics/names`
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetricName {
    pub name: String,
    /// `counter`, `gauge` or `percentile`.
    pub kind: String,
    /// `bytes`, `microseconds`, `percent`, or empty: a number of things.
    pub unit: String,
    pub about: String,
}
