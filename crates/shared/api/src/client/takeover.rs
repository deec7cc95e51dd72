//! Requests for a takeover. There is no leader then, so each request names its config server.

use std::time::Duration;

use super::{Client, ClientError, Request};
use crate::routes::{PREVIEW_TAKEOVER, TAKE_OVER};
use crate::{TakeoverPlan, TakeoverRequest};

/// The server probes the lost zone, and writes its whole state to the disk.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// What a takeover by the config server at `address` would lose.
    pub async fn preview_takeover(
        &self,
        address: &str,
        request: &TakeoverRequest,
    ) -> Result<TakeoverPlan, ClientError> {
        self.call_server(address, &Request::new(PREVIEW_TAKEOVER, &[], request)?, TIMEOUT).await
    }

    /// Has the config server at `address` found a new group. The masters are named after the response.
    pub async fn take_over(
        &self,
        address: &str,
        request: &TakeoverRequest,
    ) -> Result<TakeoverPlan, ClientError> {
        match self.call_server(address, &Request::new(TAKE_OVER, &[], request)?, TIMEOUT).await {
            Err(ClientError::Unreachable { tried, last }) => {
                Err(ClientError::Unknown { address: tried, last })
            }
            answer => answer,
        }
    }
}
