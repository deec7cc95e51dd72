//! The leader calls each other region about once a second, and answers their calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, ErrorCode, GlobalToken};
use gateway::Client;
use planner::global::message::Message;
use planner::global::model::Global;
use planner::global::report::Region;
use planner::state::State;
use protocol::global::GlobalAccess;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use crate::controller::Controller;

const CALL_EVERY: Duration = Duration::from_secs(1);
/// The same during a join or a removal, whose steps wait for each other.
const CALL_EVERY_IN_CHANGE: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A user waits this long for the region that made a token.
const LOOK_TIMEOUT: Duration = Duration::from_secs(8);

/// The sites of this region and of the other region.
type Pair = (String, String);

/// Keeps a task for each other region, so that a silent region delays no other. Runs until it is dropped.
pub(super) async fn run(controller: &Arc<Controller>) {
    let (mut tasks, mut by_pair) = (JoinSet::new(), BTreeMap::<Pair, AbortHandle>::new());
    loop {
        let changed = controller.changed_in_background();
        let pairs = controller.with(|state, _, _| pairs(state)).unwrap_or_default();
        by_pair.extract_if(.., |pair, _| !pairs.contains(pair)).for_each(|(_, task)| task.abort());
        while tasks.try_join_next().is_some() {}
        for pair in pairs {
            let calls = keep_calling(Arc::clone(controller), pair.clone());
            by_pair.entry(pair).or_insert_with(|| tasks.spawn(calls));
        }
        changed.await;
    }
}

fn pairs(state: &State) -> Vec<Pair> {
    let of = |global: &Global| -> Vec<Pair> {
        let others = global.roster.present().filter(|(site, _)| *site != global.site);
        others.map(|(site, _)| (global.site.clone(), site.to_owned())).collect()
    };
    state.globals.values().filter(|global| !global.is_removed()).flat_map(of).collect()
}

async fn keep_calling(controller: Arc<Controller>, (own, other): Pair) {
    let mut link = None;
    loop {
        let begun = Instant::now();
        let call = controller.with(|desired, observed, now| {
            let global = desired.global_of_site(&own)?;
            let gateways = global.roster.sites.get(&other)?.gateways.value.clone();
            Some((
                global.access.clone(),
                gateways,
                Region { desired, observed, global, now }.message(),
            ))
        });
        let mut pause = CALL_EVERY;
        if let Ok(Some((access, gateways, message))) = call {
            if message.member.is_none() || message.roster.is_changing() {
                pause = CALL_EVERY_IN_CHANGE;
            }
            let reply =
                exchange(&mut link, (&access, &gateways), Some(&message), CALL_TIMEOUT).await;
            // A server that no longer leads has no use for the reply.
            _ = controller.with(|state, observed, now| {
                let Some(global) = state.global_of_site(&own) else { return };
                match reply {
                    Ok((reply, offset_ms)) => {
                        observed.regions.hear(global, reply, Some(offset_ms), now)
                    }
                    Err(error) => observed.regions.note_failure(global, &other, error),
                }
            });
        }
        sleep_until(begun + pause).await;
    }
}

/// Returns the reply, and how far the clock of its sender is ahead. A call without a message changes nothing there.
async fn exchange(
    link: &mut Option<Client>,
    (access, gateways): (&GlobalAccess, &[String]),
    message: Option<&Message>,
    limit: Duration,
) -> Result<(Message, i64), String> {
    let request = serde_json::to_vec(&message).map_err(|error| error.to_string())?;
    // Only a link that has answered is used again.
    let open = link.take().filter(|client| !client.is_closed());
    let call = async {
        let client = match open {
            Some(client) => client,
            None => Client::connect(access, gateways).await?,
        };
        let answer = client.control(request).await?;
        Ok::<_, gateway::Error>((client, answer))
    };
    let called = timeout(limit, call)
        .await
        .map_err(|_| format!("no answer within {} s", limit.as_secs()))?;
    let (client, answer) = called.map_err(|error| error.to_string())?;
    let reply: Message = serde_json::from_slice(&answer.bytes)
        .map_err(|error| format!("its reply is not understood: {error}"))?;
    *link = Some(client);
    Ok((reply, answer.lead_ms.saturating_neg()))
}

/// Asks the region that made a token what it knows.
pub(crate) async fn look(token: &GlobalToken) -> Result<(Message, i64), ApiError> {
    let mut link = None;
    let reply = exchange(&mut link, (&token.access, &token.gateways), None, LOOK_TIMEOUT).await;
    reply.map_err(|error| {
        let text = format!("the region that made the token does not answer at {}: {error}", token.gateways.join(", "));
        ApiError::new(ErrorCode::Conflict, text)
            .hint("open that port for the hosts of this cluster, or give that region another address with --advertise")
    })
}

/// Answers a call from a region that has proved the secret of the global instance `id`.
pub(crate) fn answer(
    controller: &Controller,
    id: &str,
    message: Option<Message>,
) -> Result<Message, ApiError> {
    let reply = controller.with(|desired, observed, now| {
        let global = desired.global_with_id(id)?;
        if let Some(message) = message {
            observed.regions.hear(global, message, None, now);
        }
        Some(Region { desired, observed, global, now }.message())
    });
    reply?.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "it has left the global instance"))
}
