//! Checks a change of an instance before it is committed: see [`cluster::instances::fit`].

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode};
use base::clock;
use cluster::instances::fit::{self, Findings};
use cluster::placement::resources;
use cluster::state::{Command, Rejected};

use super::app::App;
use super::commit::not_proposed;
use crate::consensus::ProposeError;

/// How long a check waits for figures that are newer than the request, and how often it looks.
const FRESH_TIMEOUT: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Refuses commands that the state would reject, and finds what else speaks against them.
pub(super) async fn check(
    app: &App,
    name: &str,
    commands: &[Command],
) -> Result<Findings, ApiError> {
    if commands.is_empty() {
        return Ok(Findings::default());
    }
    until_measured(app, name).await?;
    let before = app.controller.consensus.state();
    let after = fit::after(&before, commands).map_err(|rejected| refusal(app, rejected))?;
    app.controller.with(|_, observed, now| fit::check(&before, &after, observed, name, now))
}

/// The answer to a command that the state rejects.
pub(super) fn refusal(app: &App, rejected: Rejected) -> ApiError {
    let is_full = matches!(rejected, Rejected::FewHosts { .. });
    let error = not_proposed(app, ProposeError::Rejected(rejected));
    if is_full { error.hint("let more hosts join first") } else { error }
}

/// Refuses a change with obstacles, unless it is forced. Returns the warnings for the user.
pub(super) fn judge(findings: Findings, force: bool) -> Result<Vec<String>, ApiError> {
    if force || findings.obstacles.is_empty() {
        return Ok(findings.into_warnings());
    }
    Err(ApiError::new(ErrorCode::Conflict, findings.obstacles.join("; "))
        .hint("nothing was changed; remove the cause, or go on anyway with --force (`force`)"))
}

/// Waits a moment for the masters to report their size: data may just have been written, or this leader may be new.
async fn until_measured(app: &App, name: &str) -> Result<(), ApiError> {
    let (asked, deadline) = (clock::tick(), Instant::now() + FRESH_TIMEOUT);
    loop {
        let is_measured = app.controller.with(|state, observed, _| {
            let shards = state.shards.values().filter(|shard| shard.instance == name);
            shards.filter_map(|shard| shard.master()).all(|master| {
                observed.nodes.get(&master).is_some_and(|seen| {
                    let measures = seen.state.as_ref().is_some_and(|state| state.usage.is_some());
                    !measures || seen.answered_at > asked
                })
            })
        })?;
        if is_measured || Instant::now() >= deadline {
            return Ok(());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Hosts that get no node of a new shard with so many nodes.
pub(super) fn avoided_hosts(app: &App, nodes: usize) -> Result<BTreeSet<String>, ApiError> {
    app.controller
        .with(|state, observed, now| resources::avoided_hosts(state, observed, nodes, now))
}
