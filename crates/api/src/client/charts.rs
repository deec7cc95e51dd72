//! Asks for figures over time. Each config server answers by itself, so there is no leader to wait for.

use std::time::Duration;

use reqwest::Method;

use super::{Client, ClientError, Manner, PLAIN};
use crate::{LatestMetrics, MetricName, MetricsAnswer};

const ANY_SERVER: Manner = Manner { wait: Some(Duration::ZERO), ..PLAIN };

/// What a chart shows.
#[derive(Clone, Debug, Default)]
pub struct ChartRequest<'a> {
    /// `instance/shop`, `node-3`, `proxy-1`, `host/a`, `config-1`.
    pub subjects: &'a [&'a str],
    pub names: &'a [&'a str],
    /// Unix time. `None`: an hour before the end.
    pub from_ms: Option<u64>,
    /// `None`: now.
    pub to_ms: Option<u64>,
    /// At most; `None`: as many as the server finds right.
    pub points: Option<u64>,
}

impl ChartRequest<'_> {
    fn path(&self) -> String {
        let numbers = [("from_ms", self.from_ms), ("to_ms", self.to_ms), ("points", self.points)];
        let numbers = numbers.into_iter().filter_map(|(name, it)| Some(format!("&{name}={}", it?)));
        let (subjects, names) = (listed(self.subjects), listed(self.names));
        format!("/v1/metrics?subjects={subjects}&names={names}{}", numbers.collect::<String>())
    }
}

fn listed(names: &[&str]) -> String {
    base::percent::encode_value(&names.join(","))
}

impl Client {
    /// `GET /v1/metrics/latest`
    pub async fn latest_metrics(&self) -> Result<LatestMetrics, ClientError> {
        self.call(Method::GET, "/v1/metrics/latest", None::<&()>, &ANY_SERVER).await
    }

    /// `GET /v1/metrics`
    pub async fn metrics(&self, chart: &ChartRequest<'_>) -> Result<MetricsAnswer, ClientError> {
        self.call(Method::GET, &chart.path(), None::<&()>, &ANY_SERVER).await
    }

    /// `GET /v1/metrics/names`
    pub async fn metric_names(&self) -> Result<Vec<MetricName>, ClientError> {
        self.call(Method::GET, "/v1/metrics/names", None::<&()>, &ANY_SERVER).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_one_whatever_the_names() {
        let (subjects, names) = (&["instance/shop", "a&names=x"][..], &["keys"][..]);
        let chart = ChartRequest { subjects, names, points: Some(9), ..ChartRequest::default() };
        let expect = "/v1/metrics?subjects=instance%2Fshop%2Ca%26names%3Dx&names=keys&points=9";
        assert_eq!(chart.path(), expect);
    }
}
