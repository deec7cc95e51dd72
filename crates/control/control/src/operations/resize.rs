//! The last step of a restore in place: the instance gets the edition, size and specification that it had at the exchange.

use std::time::Duration;

use api::{ApiError, Edition, ScaleRequest};
use planner::instances::model::SpecChange;
use planner::restore::{Resize, resize};
use planner::state::Command;

use super::runner::{Runner, is_interruption};
use super::scale;
use crate::changes::commit::commit;
use crate::changes::facts::silent_hosts;

/// The longest wait for proxies to start, before the instance can be scaled.
const CONVERSION_MAX: Duration = Duration::from_secs(30);

/// Orders the changes, and returns warnings for the user. `then`: the number of shards of the restored data.
pub(super) async fn order(runner: &Runner, then: usize) -> Result<Vec<String>, ApiError> {
    let (controller, name, by) = (&runner.controller, runner.name(), &runner.operation.by);
    let Resize { edition, size, spec } =
        resize(&controller.consensus.state(), name).unwrap_or_default();
    let mut warnings = Vec::new();
    let mut note = |fact: String, command: &str, ordered: Result<(), ApiError>| {
        warnings.push(match ordered {
            Ok(()) => format!("{fact}: it gets that back while it serves; see `pollux status`"),
            // The next leader tries again.
            Err(error) if is_interruption(&error) => return Err(error),
            Err(error) => format!(
                "{fact}. It stays so, because {}: see `pollux instance {command}`",
                error.message
            ),
        });
        Ok(())
    };
    let of_edition = |edition| format!("{name} was of the {edition} edition before the restore");
    // Only the cluster edition can be scaled freely, so the instance enters that edition first and leaves it last.
    if edition == Some(Edition::Cluster) {
        let converted = convert(runner, Edition::Cluster, size.proxies).await;
        note(of_edition(Edition::Cluster), "set", converted)?;
    }
    if size != ScaleRequest::default() {
        let fact = match size.shards.map(usize::from).filter(|now| *now != then) {
            Some(now) => other_shards(name, then, now),
            None => format!("{name} had another size before the restore"),
        };
        note(fact, "scale", scale::order(controller, name, &size, by, None).await.map(drop))?;
    }
    if let Some(edition) = edition.filter(|edition| *edition != Edition::Cluster) {
        note(of_edition(edition), "set", convert(runner, edition, None).await)?;
    }
    // The slots of several shards are still moving, and the specification of an instance without proxies does not fit them.
    if let Some(spec) = spec.filter(|_| then == 1 || edition.is_none()) {
        let limit = SpecChange::Limit { instance: name.to_owned(), spec, by: by.clone() };
        let fact = format!("{name} had another specification before the restore");
        note(fact, "set", commit(controller, limit).await.map(drop))?;
    }
    Ok(warnings)
}

fn other_shards(name: &str, then: usize, now: usize) -> String {
    format!(
        "the data comes back in the shards of then ({then}), and {name} had {now} before the restore"
    )
}

/// The warning of a dry run whose data has another number of shards than the instance.
pub(super) fn foresee(runner: &Runner, then: usize) -> Option<String> {
    let (name, state) = (runner.name(), runner.controller.consensus.state());
    let instance = state.instances.get(name)?;
    let now = state.scalings.get(name).map_or(instance.shards.len(), |it| it.parts.len());
    let fact = other_shards(name, then, now);
    (now != then).then(|| format!("{fact}: it would be scaled to {now} afterwards"))
}

async fn convert(runner: &Runner, edition: Edition, proxies: Option<u16>) -> Result<(), ApiError> {
    let (controller, name) = (&runner.controller, runner.name());
    let state = controller.consensus.state();
    // A former leader may have ordered the conversion.
    if state.becomes(runner.instance(&state)?) != Some(edition) {
        let (name, proxies, silent) =
            (name.to_owned(), proxies.unwrap_or(1), silent_hosts(controller)?);
        commit(controller, Command::StartConversion { name, edition, proxies, silent }).await?;
    }
    let converted = controller.wait(CONVERSION_MAX, |state, _, _| {
        state.instances.get(name).is_none_or(|instance| state.becomes(instance).is_none())
    });
    converted.await
}
