//! Moves an instance to the recycle bin when its `PolluxInstance` is gone.
//!
//! A finalizer would block the deletion of the namespace for ever, because the operator ends first.
//! So a ConfigMap records which resource owns each instance. The record counts only while it belongs to the present StatefulSet:
//! a new installation, or a restore that has not brought the resources back yet, deletes no instance.

use std::collections::BTreeMap;

use api::ErrorCode;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use crate::context::{Context, Error, LATER, SOON, repeat};
use crate::resources::PolluxInstance;

/// Resources of version 0.4.0 have this finalizer.
const FINALIZER: &str = "pollux.dev/recycle-bin";

/// Maps the name of each instance to the UID of its resource.
type Record = BTreeMap<String, String>;

pub(crate) async fn follow(context: &Context) {
    repeat(SOON, "deleted resources are not handled", async || {
        let failures = update(context).await?;
        if !failures.is_empty() {
            tokio::time::sleep(LATER).await;
        }
        failures.into_values().next().map_or(Ok(()), Err)
    })
    .await;
}

/// Updates the record at once. Fails while a deleted resource still has an instance of this name.
pub(crate) async fn settle(context: &Context, name: &str) -> Result<(), Error> {
    match update(context).await {
        // The chart of 0.4.0 allows no record.
        Err(Error::Kubernetes(kube::Error::Api(status))) if status.is_forbidden() => Ok(()),
        failures => failures?.remove(name).map_or(Ok(()), Err),
    }
}

/// Returns the errors of the instances that could not be deleted. These instances stay in the record.
async fn update(context: &Context) -> Result<BTreeMap<String, Error>, Error> {
    let _only = context.owners.lock().await;
    let name = format!("{}-instances", context.stateful_set);
    let mut map: ConfigMap = context.get(&name).await?.unwrap_or_default();
    let resources = context.list::<PolluxInstance>("").await?;
    let set = Vec::from_iter(context.hosts().await?.owner_ref(&()));
    let former = map.data.take().filter(|_| map.owner_references() == set).unwrap_or_default();
    let owners = resources.iter().filter(|resource| resource.has_instance());
    let mut record = Record::from_iter(owners.filter_map(|it| Some((it.name_any(), it.uid()?))));
    let mut failures = BTreeMap::new();
    for (instance, uid) in &former {
        let is_kept = record.contains_key(instance)
            || resources.iter().any(|it| it.uid().as_ref() == Some(uid));
        // Volumes that outlive their namespace keep their instances.
        if !is_kept
            && !context.is_namespace_deleted().await?
            && let Err(error) = delete(context, instance).await
        {
            record.insert(instance.clone(), uid.clone());
            failures.insert(instance.clone(), error);
        }
    }
    if record != former {
        (map.data, map.metadata.owner_references) = (Some(record), Some(set));
        context.save(&name, map).await?;
    }
    for resource in resources.iter().filter(|it| it.metadata.deletion_timestamp.is_none()) {
        remove_finalizer(context, resource).await?;
    }
    Ok(failures)
}

/// Completes the deletion of a resource that still has the finalizer.
pub(crate) async fn finalize(context: &Context, resource: &PolluxInstance) -> Result<(), Error> {
    if resource.has_instance() && resource.finalizers().iter().any(|it| it == FINALIZER) {
        delete(context, &resource.name_any()).await?;
    }
    remove_finalizer(context, resource).await
}

async fn remove_finalizer(context: &Context, resource: &PolluxInstance) -> Result<(), Error> {
    let others = Vec::from_iter(resource.finalizers().iter().filter(|it| *it != FINALIZER));
    if others.len() == resource.finalizers().len() {
        return Ok(());
    }
    context.edit(resource, json!({"metadata": {"finalizers": others}})).await
}

async fn delete(context: &Context, name: &str) -> Result<(), Error> {
    let pollux = context.pollux()?;
    // Deleting an unknown name would give up nodes that restored config servers do not know.
    match pollux.instance(name).await {
        Ok(_) => pollux.delete_instance(name).await?,
        Err(error) if error.code() == Some(ErrorCode::NotFound) => {}
        Err(error) => return Err(error.into()),
    }
    tracing::info!(name, "instance deleted");
    Ok(())
}
