//! Requests about single shards.

use reqwest::Method;

use super::{Client, ClientError, ONCE, instance};
use crate::{JobStatus, RestoreShard};

impl Client {
    /// `POST /v1/instances/{name}/restore-shard`; the result is a [`ShardRestored`](crate::ShardRestored).
    pub async fn restore_shard(
        &self,
        name: &str,
        request: &RestoreShard,
    ) -> Result<JobStatus, ClientError> {
        let path = format!("{}/restore-shard", instance(name));
        self.call(Method::POST, &path, Some(request), &ONCE).await
    }
}
