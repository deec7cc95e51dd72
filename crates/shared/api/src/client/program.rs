//! Uploads and downloads the parts of a program. These bodies are bytes, not JSON.

use std::time::Duration;

use super::answer::Unanswered;
use super::{Client, ClientError, foreign_answer, target};
use crate::routes::{HOST_PROGRAM, Route, UPLOAD_PROGRAM};
use crate::{ApiError, ErrorCode, Sha256};

/// One part gets through a line of 300 kbit/s in this time.
const PART_TIMEOUT: Duration = Duration::from_secs(120);

impl Client {
    pub async fn upload_program(
        &self,
        sha256: &Sha256,
        offset: u64,
        part: &[u8],
    ) -> Result<(), ClientError> {
        let arguments = [("sha256", sha256.as_str()), ("offset", &offset.to_string())];
        self.call_raw(&UPLOAD_PROGRAM.route, &arguments, part).await.map(drop)
    }

    /// A part that is shorter than [`crate::PROGRAM_PART_BYTES`] is the last part.
    pub async fn download_program(
        &self,
        host: &str,
        sha256: &Sha256,
        offset: u64,
    ) -> Result<Vec<u8>, ClientError> {
        let offset = offset.to_string();
        let arguments = [("host", host), ("sha256", sha256.as_str()), ("offset", &offset)];
        self.call_raw(&HOST_PROGRAM.route, &arguments, &[]).await
    }

    /// Asks the server that answered last, and then the leader that this server names.
    async fn call_raw(
        &self,
        route: &Route,
        arguments: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, ClientError> {
        let target = target::of(route, arguments)?;
        let first = self.addresses().front().cloned().unwrap_or_default();
        match self.ask_raw(&first, route, &target, body).await {
            Err(ClientError::Refused(ApiError {
                code: ErrorCode::NotLeader,
                leader: Some(leader),
                ..
            })) => self.ask_raw(&leader, route, &target, body).await,
            answer => answer,
        }
    }

    async fn ask_raw(
        &self,
        address: &str,
        route: &Route,
        target: &str,
        body: &[u8],
    ) -> Result<Vec<u8>, ClientError> {
        let unanswered = |error| ClientError::Unreachable {
            tried: address.to_owned(),
            last: Unanswered::Http(error).why(),
        };
        let request = self.request(address, route.method, target, PART_TIMEOUT);
        let response = request.body(body.to_vec()).send().await.map_err(unanswered)?;
        let status = response.status();
        let bytes = response.bytes().await.map_err(unanswered)?;
        if status.is_success() {
            return Ok(bytes.into());
        }
        let refusal = serde_json::from_slice(&bytes);
        Err(refusal.unwrap_or_else(|_| foreign_answer(address, status)).into())
    }
}
