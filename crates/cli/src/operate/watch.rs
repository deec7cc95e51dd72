//! Looks at an instance after a change was ordered. The change goes on whatever happens to the config servers.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::InstanceStatus;
use api::client::{Client, ClientError};

use crate::out::{Trouble, say};

/// How long the config servers may be without a leader before a command stops waiting.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const ASK_EVERY: Duration = Duration::from_millis(500);

/// The status of the instance. Waits while the config servers elect a leader or restart.
pub(super) async fn look(client: &Client, name: &str) -> Result<InstanceStatus> {
    let (begun, mut is_told) = (Instant::now(), false);
    loop {
        let error = match client.instance(name).await {
            Ok(instance) => return Ok(instance),
            Err(ClientError::Refused(refusal)) if !refusal.is_retryable() => bail!(refusal),
            Err(error) => error,
        };
        if begun.elapsed() >= OUTAGE_MAX {
            bail!(Trouble::new(
                format!("stopped waiting: {error}"),
                format!(
                    "the change of {name} is ordered, and goes on when the config servers have a leader: see `pollux config list`"
                ),
            ));
        }
        if !std::mem::replace(&mut is_told, true) {
            say(format_args!("{name}: the change is ordered; waiting for the config servers"));
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}
