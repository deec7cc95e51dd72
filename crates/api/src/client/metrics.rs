//! Requests about figures over time.

use std::time::Duration;

use reqwest::Method;

use super::{Client, ClientError, host};
use crate::MetricsReport;

/// An agent reports once a second, and a report that comes later is worth nothing.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// `host:port` of the config servers that are known.
    pub fn servers(&self) -> Vec<String> {
        self.addresses().iter().cloned().collect()
    }

    /// `POST /v1/hosts/{host}/metrics` of one server: each keeps figures for itself.
    pub async fn tell_metrics(
        &self,
        address: &str,
        report: &MetricsReport,
    ) -> Result<(), ClientError> {
        let path = format!("{}/metrics", host(&report.host));
        let told = self
            .ask::<_, serde_json::Value>(
                address,
                &Method::POST,
                &path,
                Some(report),
                REPORT_TIMEOUT,
            )
            .await;
        match told {
            Ok(answer) => answer.map(drop).map_err(ClientError::Refused),
            Err(error) => {
                Err(ClientError::Unreachable { tried: address.to_owned(), last: error.why() })
            }
        }
    }
}
