//! Checks a change of an instance before it is committed: see [`planner::instances::fit`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, ErrorCode};
use base::clock;
use browser::{Browser, InstanceClient, RequestKind};
use futures_util::future::try_join_all;
use planner::instances::fit::{self, Findings, LargeSlots};
use planner::placement::resources;
use planner::state::{Command, Rejected, State};

use super::commit::not_proposed;
use crate::consensus::ProposeError;
use crate::controller::Controller;

/// How long a check waits for reports that are newer than the request.
const FRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the search for large slots may take. A client waits for the answer meanwhile.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

/// Refuses commands that the state would reject. Returns the other obstacles and warnings.
/// With a `browser`, nodes are asked how the data is spread over their slots, if that matters.
pub(crate) async fn check(
    controller: &Controller,
    name: &str,
    commands: &[Command],
    browser: Option<&Arc<Browser>>,
) -> Result<Findings, ApiError> {
    if commands.is_empty() {
        return Ok(Findings::default());
    }
    until_measured(controller, name).await?;
    let (before, after) = controller.trial(commands).await;
    let after = after.map_err(|rejected| refusal(controller, rejected))?;
    let check = |large: &LargeSlots| {
        controller
            .with(|_, observed, now| fit::check(&before, &after, observed, (name, large), now))
    };
    let mut findings = check(&LargeSlots::new())?;
    let is_open = findings.obstacles.is_empty()
        && controller.with(|_, seen, _| fit::depends_on_spread(&before, &after, seen, name))?;
    let Some(browser) = browser.filter(|_| is_open) else { return Ok(findings) };
    match tokio::time::timeout(SEARCH_TIMEOUT, large_slots(browser, &before, name)).await {
        Ok(Ok(large)) => {
            findings = check(&large)?;
            if !findings.obstacles.is_empty() && !large.is_empty() {
                findings.obstacles.push("the data is spread unevenly over the slots".to_owned());
            }
        }
        Ok(Err(_)) | Err(_) => {
            let text =
                "a node does not answer: the data is taken to be spread evenly over the slots";
            findings.unchecked.push(text.to_owned());
        }
    }
    Ok(findings)
}

async fn large_slots(
    browser: &Arc<Browser>,
    state: &State,
    name: &str,
) -> Result<LargeSlots, ApiError> {
    let client = InstanceClient::begin(browser, name, RequestKind::Read).await?;
    let mut searches = Vec::new();
    for shard in state.shards.values().filter(|shard| shard.instance == name) {
        searches.push(browser::large_slots(&client, shard.id, shard.slots.iter().collect()));
    }
    Ok(try_join_all(searches).await?.into_iter().flatten().collect())
}

/// Refuses an import for which the hosts have no room. `create` makes the instance `name`.
pub(crate) async fn check_import(
    controller: &Controller,
    (name, create): (&str, &Command),
    data_bytes: u64,
) -> Result<(), ApiError> {
    // The commit of the command reports why the state rejects it.
    let Ok(after) = controller.trial(std::slice::from_ref(create)).await.1 else {
        return Ok(());
    };
    judge(controller.with(|_, seen, _| fit::check_import(&after, seen, name, data_bytes))?, false)
        .map(drop)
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
pub(crate) async fn until_measured(controller: &Controller, name: &str) -> Result<(), ApiError> {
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

/// Waits a moment until the hosts that report have been measured, and have reported to this leader.
pub(crate) async fn until_hosts_measured(controller: &Controller) -> Result<(), ApiError> {
    let measured = controller.wait(FRESH_TIMEOUT, |state, observed, now| {
        state.hosts.keys().all(|host| {
            observed.hosts.contains_key(host) && observed.resources.of(host).memory_bytes.is_some()
                || observed.host_silent_ms(host, now) >= state.timing.host_silent_ms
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
