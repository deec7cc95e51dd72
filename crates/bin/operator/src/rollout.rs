//! Lets an update of the StatefulSet mend pods that cannot start.
//!
//! Kubernetes replaces one pod, and waits until that pod is ready. No pod is ready without a majority, so the update would
//! never reach the other broken pods. The operator deletes these pods, and Kubernetes creates them from the new template.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Preconditions};

use crate::context::{Context, Error, LATER, in_time, repeat};

const CONTAINER: &str = "pollux";

pub(crate) async fn follow(context: &Context) {
    let mut suspects = BTreeSet::new();
    repeat(LATER, "the update of the pods is not checked", async || {
        update(context, &mut suspects).await
    })
    .await;
}

/// `suspects`: the UIDs of the pods that were stuck at the previous call. A pod must be stuck twice.
async fn update(context: &Context, suspects: &mut BTreeSet<Option<String>>) -> Result<(), Error> {
    let before = std::mem::take(suspects);
    let set = context.hosts().await?;
    let Some(revision) = wanted_revision(&set) else { return Ok(()) };
    let pods = context.pods(&set).await?;
    for pod in stuck(&pods, revision, context.pollux().is_ok()) {
        suspects.insert(pod.uid());
        if before.contains(&pod.uid()) {
            tracing::info!(pod = pod.name_any(), "replacing a pod that blocks the update");
            let unchanged =
                Preconditions { uid: pod.uid(), resource_version: pod.resource_version() };
            let params = DeleteParams::default().preconditions(unchanged);
            in_time(context.api::<Pod>().delete(&pod.name_any(), &params)).await?;
        }
    }
    Ok(())
}

/// `None` while the status is outdated, or a user holds the update back.
fn wanted_revision(set: &StatefulSet) -> Option<&str> {
    let rolling = set.spec.as_ref()?.update_strategy.as_ref()?.rolling_update.as_ref()?;
    let status =
        set.status.as_ref().filter(|it| it.observed_generation == set.metadata.generation)?;
    status.update_revision.as_deref().filter(|_| rolling.partition.unwrap_or(0) == 0)
}

/// The outdated pods that serve no client, unless the new template fails too: an outdated pod may still recover.
fn stuck<'a>(pods: &'a [Pod], revision: &str, has_cluster: bool) -> Vec<&'a Pod> {
    let is_new =
        |pod: &&Pod| pod.labels().get("controller-revision-hash").is_some_and(|it| it == revision);
    let is_ending = |pod: &Pod| pod.metadata.deletion_timestamp.is_some();
    let (new, mut outdated): (Vec<_>, Vec<_>) = pods.iter().partition(is_new);
    let is_promising = match new.is_empty() {
        true => !pods.iter().any(is_ending),
        false => new.into_iter().any(is_running),
    };
    let may_serve = has_cluster || pods.iter().filter_map(container).any(|it| it.ready);
    outdated.retain(|pod| is_promising && !is_ending(pod) && !(may_serve && is_running(pod)));
    outdated
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.iter().flatten().find(|it| it.name == CONTAINER)
}

fn is_running(pod: &Pod) -> bool {
    container(pod).and_then(|it| it.state.as_ref()).is_some_and(|it| it.running.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(words: &str) -> Pod {
        let (revision, word) = words.split_once(' ').unwrap();
        let state = if word == "waiting" { word } else { "running" };
        let deleted = (word == "ending").then_some("2027-01-01T00:00:00Z");
        let pod = serde_json::json!({
            "metadata": {"labels": {"controller-revision-hash": revision}, "deletionTimestamp": deleted},
            "status": {"containerStatuses": [{"name": CONTAINER, "ready": word == "ready", "state": {state: {}}}]},
        });
        serde_json::from_value(pod).unwrap()
    }

    #[test]
    fn only_pods_that_serve_no_client_are_replaced() {
        for (pods, has_cluster, expected) in [
            (["old waiting", "old waiting", "new running"], true, 2),
            (["old ready", "old ready", "old waiting"], true, 1),
            (["old waiting", "old ready", "old ending"], true, 0),
            (["old waiting", "old running", "new waiting"], true, 0),
            (["old running", "old running", "new running"], true, 0),
            (["old running", "old running", "new running"], false, 2),
            (["old ready", "old running", "new running"], false, 0),
        ] {
            assert_eq!(stuck(&pods.map(pod), "new", has_cluster).len(), expected, "{pods:?}");
        }
    }
}
