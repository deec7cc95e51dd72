//! Checks a change of an instance before it is committed: see [`cluster::instances::fit`].

use std::collections::BTreeSet;
use std::time::Duration;

use api::{ApiError, ErrorCode};
use base::clock;
use cluster::instances::fit::{self, Findings};
use cluster::placement::resources;
use cluster::state::{Command, Rejected};

use super::commit::not_proposed;
use crate::consensus::ProposeError;
use crate::controller::Controller;

/// How long a check waits for reports that are newer than the request.
const FRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Refuses commands that the state would reject. Returns the other obstacles and warnings.
pub(crate) async fn check(
    controller: &Controller,
    name: &str,
    commands: &[Command],
) -> Result<Findings, ApiError> {
    if commands.is_empty() {
        return Ok(Findings::default());
    }
    until_measured(controller, name).await?;
    let before = controller.consensus.state();
    let after = fit::after(&before, commands).map_err(|rejected| refusal(controller, rejected))?;
    controller.with(|_, observed, now| fit::check(&before, &after, observed, name, now))
}

/// The answer to a command that the state rejects.
pub(crate) fn refusal(controller: &Controller, rejected: Rejected) -> ApiError {
    let is_full = matches!(rejected, Rejected::FewHosts { .. });
    let error = not_proposed(controller, ProposeError::Rejected(rejected));
    if is_full { error.hint("let more hosts join first") } else { error }
}

/// Refuses a change with obstacles, unless it is forced. Returns the warnings for the user.
pub(crate) fn judge(findings: Findings, force: bool) -> Result<Vec<String>, ApiError> {
    if force || findings.obstacles.is_empty() {
        return Ok(findings.into_warnings());
    }
    Err(ApiError::new(ErrorCode::Conflict, findings.obstacles.join("; "))
        .hint("nothing was changed; remove the cause, or go on anyway with --force (`force`)"))
}

/// Waits a moment for the masters to report their size: data may just have been written, or this leader may be new.
async fn until_measured(controller: &Controller, name: &str) -> Result<(), ApiError> {
    let asked = clock::tick();
    let measured = controller.wait(FRESH_TIMEOUT, |state, observed, _| {
        let shards = state.shards.values().filter(|shard| shard.instance == name);
        shards.filter_map(|shard| shard.master()).all(|master| {
            observed.nodes.get(&master).is_some_and(|seen| {
                let measures = seen.state.as_ref().is_some_and(|state| state.usage.is_some());
                !measures || seen.answered_at > asked
            })
        })
    });
    measured.await
}

/// The hosts to avoid when placing a new shard with this number of nodes.
pub(crate) fn avoided_hosts(
    controller: &Controller,
    nodes: usize,
) -> Result<BTreeSet<String>, ApiError> {
    controller.with(|state, observed, now| resources::avoided_hosts(state, observed, nodes, now))
}
