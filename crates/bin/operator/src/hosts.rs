//! Drains and removes the hosts that the StatefulSet no longer has. Their pods wait for the drain before they end.

use std::collections::BTreeSet;

use api::{ChangeHost, HostStatus, HostWord};
use k8s_openapi::api::apps::v1::StatefulSet;

use crate::context::{Context, Error, SOON, repeat};
use crate::status::Feed;

/// A host that has been silent for this long has ended. A running host would join again after its removal.
const ENDED_MS: u64 = 6_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Drain,
    Undrain,
    Remove,
}

pub(crate) async fn follow(context: &Context, feed: &Feed) {
    let mut drained = BTreeSet::new();
    let step = async || update(context, &feed.next().await.hosts, &mut drained).await;
    repeat(SOON, "the hosts are not compared with the StatefulSet", step).await;
}

/// `drained`: the hosts whose drain this process has ordered. The status of a silent host does not show its drain.
async fn update(
    context: &Context,
    hosts: &[HostStatus],
    drained: &mut BTreeSet<String>,
) -> Result<(), Error> {
    let pollux = context.pollux()?;
    drained.retain(|name| hosts.iter().any(|host| host.name == *name));
    let set: Option<StatefulSet> = context.get(&context.stateful_set).await?;
    let replicas = set.and_then(|set| usize::try_from(set.spec?.replicas?).ok());
    // With fewer pods than peers the cluster is paused, and keeps all its hosts.
    let Some(replicas) = replicas.filter(|it| *it >= context.peers.len()) else { return Ok(()) };
    let prefix = format!("{}-", context.stateful_set);
    for host in hosts {
        let Some(Ok(ordinal)) = host.name.strip_prefix(&prefix).map(str::parse::<usize>) else {
            continue;
        };
        let Some(step) = step(host, ordinal < replicas, drained.contains(&host.name)) else {
            continue;
        };
        let change = ChangeHost { draining: Some(step == Step::Drain) };
        let answer = match step {
            Step::Drain | Step::Undrain => pollux.change_host(&host.name, &change).await,
            Step::Remove => pollux.remove_host(&host.name, true).await,
        };
        // Continue after an error: the other pods wait only briefly for their drains.
        let Ok(answer) =
            answer.inspect_err(|error| tracing::warn!(host = host.name, ?step, %error))
        else {
            continue;
        };
        tracing::info!(host = host.name, ?step, warning = answer.backups_warning);
        drained.remove(&host.name);
        drained.extend((step == Step::Drain).then(|| host.name.clone()));
    }
    Ok(())
}

fn step(host: &HostStatus, is_wanted: bool, was_drained: bool) -> Option<Step> {
    let is_draining = match host.state {
        HostWord::Draining | HostWord::Drained => true,
        HostWord::Silent => was_drained,
        HostWord::Alive => false,
    };
    let has_data = !host.nodes.is_empty() || !host.deleted.is_empty();
    let has_ended = host.silent_ms.is_none_or(|ms| ms >= ENDED_MS);
    match (is_wanted, is_draining) {
        (true, true) => Some(Step::Undrain),
        (true, false) => None,
        (false, false) => Some(Step::Drain),
        (false, true) => (has_ended && !has_data).then_some(Step::Remove),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_surplus_host_is_removed_only_when_it_is_empty_and_has_ended() {
        for (state, silent_ms, nodes, is_wanted, expected) in [
            ("alive", 0, &["node-1"][..], true, None),
            ("alive", 0, &["node-1"], false, Some(Step::Drain)),
            ("draining", 0, &["node-1"], true, Some(Step::Undrain)),
            ("silent", 60_000, &["node-1"], false, None),
            ("drained", 0, &[], false, None),
            ("drained", 60_000, &[], false, Some(Step::Remove)),
        ] {
            let host = serde_json::json!({"name": "a", "state": state, "silent_ms": silent_ms, "nodes": nodes});
            assert_eq!(
                step(&serde_json::from_value(host).unwrap(), is_wanted, true),
                expected,
                "{state}"
            );
        }
    }
}
