//! Applies the rules of [`planner::instances::auto_groups`] while this config server leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use browser::{Browser, InstanceClient, RequestKind};
use futures_util::future::join_all;
use planner::instances::auto_groups::{Facts, LOOK_MS, Step, Watch};
use planner::state::Command;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::debug;

use crate::controller::Controller;
use crate::metrics::Metrics;

/// The next look at all instances waits for the slowest measurement.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs until the future is dropped.
pub(crate) async fn run(controller: Arc<Controller>, metrics: Arc<Metrics>, browser: Arc<Browser>) {
    let (mut looks, mut watches) = (interval(Duration::from_millis(LOOK_MS)), BTreeMap::new());
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let mut tasks = Vec::new();
        for facts in all_facts(&controller, &metrics).await {
            let mut watch: Watch = watches.remove(&facts.name).unwrap_or_default();
            let (controller, browser) = (&controller, &browser);
            tasks.push(async move {
                if let Some(command) = next_command(&mut watch, &facts, browser).await
                    && let Err(error) = controller.commit(&command).await
                {
                    debug!(instance = facts.name, ?error, "key groups are not changed");
                }
                (facts.name, watch)
            });
        }
        watches = BTreeMap::from_iter(join_all(tasks).await);
    }
}

/// Empty if this server does not lead.
async fn all_facts(controller: &Controller, metrics: &Arc<Metrics>) -> Vec<Facts> {
    let is_needed =
        controller.with(|state, _, _| state.instances.values().any(|it| Facts::concern(state, it)));
    if !is_needed.unwrap_or(false) || controller.given_up().is_some() {
        return Vec::new();
    }
    let metrics = Arc::clone(metrics);
    let latest = controller.pace().aside(move || metrics.latest_for_alarms()).await;
    let facts = controller.survey(move |state, observed, now| {
        let instances = state.instances.values().filter(|it| Facts::concern(state, it));
        Vec::from_iter(instances.map(|it| Facts::of((state, observed, now), &latest, it)))
    });
    facts.await.unwrap_or_default()
}

async fn next_command(watch: &mut Watch, facts: &Facts, browser: &Arc<Browser>) -> Option<Command> {
    let groups = match watch.look(facts)? {
        Step::Commit(command) => return Some(*command),
        Step::Measure(groups) => groups,
    };
    let measure = async {
        let client = InstanceClient::begin(browser, &facts.name, RequestKind::Read).await?;
        browser::measure_groups(&client, &facts.grouping, &groups).await
    };
    let sizes = timeout(MEASURE_TIMEOUT, measure).await;
    debug!(instance = facts.name, ?sizes, "sizes of key groups");
    watch.decide(facts, &sizes.ok()?.ok()?)
}
