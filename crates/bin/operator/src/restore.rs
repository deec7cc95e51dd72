//! Carries out a `PolluxRestore`, at most once: a second restore in place would take back the writes since the first.
//!
//! ```text
//!   status: Starting --> request --> status: operation --> Complete or Failed
//! ```
//!
//! Only the pass that has written `Starting` sends the request. A later pass looks for the operation, by the resource's UID.

use std::sync::Arc;

use api::client::Client;
use api::{Destination, OperationState, OperationStatus, RestoreRequest, Restored, Target, routes};
use base::UnixMs;
use base::calendar::DateTime;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;

use crate::context::{Context, Error, LATER, RESTORED, SOON};
use crate::instance::free_port;
use crate::resources::{Condition, PolluxRestore, RestoreSpec, RestoreState};

/// The reason of the conditions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Starting,
    Running,
    Complete,
    Failed,
}

pub(crate) async fn reconcile(
    cached: Arc<PolluxRestore>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let has_ended =
        |it: &PolluxRestore| it.status.iter().flat_map(|it| &it.conditions).any(Condition::holds);
    let Some(mut resource) = context.get(&cached.name_any()).await?.filter(|it| !has_ended(it))
    else {
        return Ok(Action::await_change());
    };
    let uid = resource.uid().unwrap_or_default();
    let pollux = context.pollux_as(&format!("PolluxRestore/{}/{uid}", resource.name_any()))?;
    let operation = match &resource.status {
        None => begin(&context, &pollux, &mut resource).await,
        Some(RestoreState { operation: Some(id), .. }) => {
            pollux.operation(*id).await.map_err(Error::from)
        }
        Some(_) => find(&pollux, &uid).await,
    };
    match operation {
        Ok(operation) => {
            record(&context, &mut resource, Some(operation.id), outcome(operation)).await?
        }
        Err(error) if error.is_refusal() => {
            record(&context, &mut resource, None, (Phase::Failed, error.to_string())).await?
        }
        Err(error) => return Err(error),
    }
    Ok(Action::requeue(SOON))
}

async fn begin(
    context: &Context,
    pollux: &Client,
    resource: &mut PolluxRestore,
) -> Result<OperationStatus, Error> {
    if resource.labels().contains_key(RESTORED) {
        return Err(Error::Invalid(
            "this resource comes from a backup of the namespace, and is not carried out again"
                .into(),
        ));
    }
    let request = request(&resource.spec, pollux).await?;
    // Tools that keep manifests applied create a deleted resource again.
    let caller = format!("PolluxRestore/{}/", resource.name_any());
    let operations = pollux.call(routes::OPERATIONS, &[], &()).await?;
    if let Some(earlier) =
        operations.iter().find(|it| it.by.contains(&caller) && it.error.is_none())
    {
        let id = earlier.id;
        return Err(Error::Invalid(format!(
            "operation {id} has carried out a restore of this name: use another name"
        )));
    }
    record(context, resource, None, (Phase::Starting, String::new())).await?;
    let job = pollux.restore(&resource.spec.instance, &request).await?;
    Ok(pollux.operation(job.id).await?)
}

/// The operation of a request whose answer was lost.
async fn find(pollux: &Client, uid: &str) -> Result<OperationStatus, Error> {
    // The request may still be on its way.
    tokio::time::sleep(LATER).await;
    let operations = pollux.call(routes::OPERATIONS, &[], &()).await?;
    operations.into_iter().find(|operation| operation.by.contains(uid)).ok_or_else(|| {
        Error::Invalid(
            "the start was interrupted: see `pollux operation list`, then create another restore"
                .into(),
        )
    })
}

async fn request(spec: &RestoreSpec, pollux: &Client) -> Result<RestoreRequest, Error> {
    let time = || u64::try_from(spec.at.as_ref()?.parse::<Timestamp>().ok()?.as_millisecond()).ok();
    let target =
        spec.backup.clone().map(Target::Backup).or_else(|| Some(Target::At(UnixMs(time()?))));
    let into = match spec.into.clone() {
        Some(name) => {
            let endpoint = Some(api::endpoint(api::HOST_BIND, free_port(pollux).await?));
            Destination::New { name, endpoint, port: None }
        }
        None => Destination::InPlace,
    };
    let cluster = spec.cluster.as_deref().map(str::parse).transpose();
    Ok(RestoreRequest {
        target: target
            .ok_or_else(|| Error::Invalid("at: a time such as 2027-01-31T09:30:00Z".into()))?,
        store: spec.store.clone(),
        cluster: cluster.map_err(|_| Error::Invalid("cluster: 32 hexadecimal digits".into()))?,
        timeline: None,
        shard_ops: [].into(),
        force: false,
        into,
        shift_expiry: false,
        dry_run: false,
    })
}

fn outcome(operation: OperationStatus) -> (Phase, String) {
    match operation.state {
        OperationState::Running | OperationState::Cancelling => {
            (Phase::Running, format!("{} %: {}", operation.percent, operation.doing))
        }
        OperationState::Done => {
            let restored =
                operation.result.and_then(|it| serde_json::from_value::<Restored>(it).ok());
            let lines =
                restored.into_iter().flat_map(|Restored { instance, at_ms, warnings, .. }| {
                    [format!("{instance} has the data of {}", DateTime::of(at_ms))]
                        .into_iter()
                        .chain(warnings)
                });
            (Phase::Complete, Vec::from_iter(lines).join("; "))
        }
        OperationState::Failed | OperationState::Cancelled => {
            (Phase::Failed, operation.error.map(|error| error.to_string()).unwrap_or_default())
        }
    }
}

async fn record(
    context: &Context,
    resource: &mut PolluxRestore,
    operation: Option<u64>,
    (phase, message): (Phase, String),
) -> Result<(), Error> {
    let former = resource.status.clone().unwrap_or_default();
    let conditions = [Phase::Complete, Phase::Failed].map(|end| {
        Condition::new(&format!("{end:?}"), Some(phase == end), &format!("{phase:?}"), &message)
            .after(&former.conditions, resource.metadata.generation)
    });
    let state = RestoreState { conditions: conditions.into(), operation };
    if state != former {
        tracing::info!(name = resource.name_any(), ?phase, "{message:?}");
        *resource = context.set_status(resource, &state).await?;
    }
    Ok(())
}
