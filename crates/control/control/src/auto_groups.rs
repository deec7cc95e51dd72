//! Applies the rules of [`planner::instances::auto_groups`] while this config server leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::KeyGroup;
use browser::{Browser, InstanceClient, RequestKind};
use futures_util::future::join_all;
use planner::instances::auto_groups::{Facts, GroupSizes, LOOK_MS, Step, Watch};
use planner::instances::key_groups;
use planner::state::Command;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tracing::debug;

use crate::controller::Controller;

/// The next look at all instances waits for the slowest measurement.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs until the future is dropped.
pub(crate) async fn run(controller: Arc<Controller>, browser: Arc<Browser>) {
    let (mut looks, mut watches) = (interval(Duration::from_millis(LOOK_MS)), BTreeMap::new());
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let mut tasks = Vec::new();
        for facts in all_facts(&controller).await {
            let mut watch: Watch = watches.remove(&facts.name).unwrap_or_default();
            let (controller, browser) = (&controller, &browser);
            tasks.push(async move {
                commit(controller, next_command(&mut watch, &facts, browser).await).await;
                (facts.name, watch)
            });
        }
        watches = BTreeMap::from_iter(join_all(tasks).await);
    }
}

/// Empty if this server does not lead.
async fn all_facts(controller: &Controller) -> Vec<Facts> {
    let is_needed =
        controller.with(|state, _, _| state.instances.values().any(|it| Facts::concern(state, it)));
    if !is_needed.unwrap_or(false) || controller.given_up().is_some() {
        return Vec::new();
    }
    let facts = controller.survey(move |state, observed, now| {
        let instances = state.instances.values().filter(|it| Facts::concern(state, it));
        Vec::from_iter(instances.map(|it| Facts::of((state, observed, now), it)))
    });
    facts.await.unwrap_or_default()
}

/// Forms the groups for an instance's queues before a scaling from one shard. If that fails, the groups form after the scaling.
pub(crate) async fn before_scaling(controller: &Controller, browser: &Arc<Browser>, name: &str) {
    let command = async {
        let facts = controller.with(|state, observed, now| {
            Some(Facts::of((state, observed, now), state.instances.get(name)?))
        });
        let facts = facts.ok()?.filter(Facts::may_group_before_scaling)?;
        let client = InstanceClient::begin(browser, name, RequestKind::Read).await.ok()?;
        let (report, ms) = browser::watch_queues(&client).await.ok()?;
        drop(client);
        let (mut watch, groups) = Watch::before_scaling(&facts, key_groups::sum([&report]), ms);
        let sizes = measure(browser, &facts, Some(&groups).filter(|it| !it.is_empty())?).await;
        watch.decide(&facts, &sizes?)
    };
    commit(controller, command.await).await;
}

async fn next_command(watch: &mut Watch, facts: &Facts, browser: &Arc<Browser>) -> Option<Command> {
    match watch.look(facts)? {
        Step::Commit(command) => Some(*command),
        Step::Measure(groups) => watch.decide(facts, &measure(browser, facts, &groups).await?),
    }
}

async fn measure(browser: &Arc<Browser>, facts: &Facts, groups: &[KeyGroup]) -> Option<GroupSizes> {
    let measure = async {
        let client = InstanceClient::begin(browser, &facts.name, RequestKind::Read).await?;
        let sizes = browser::measure_groups(&client, &facts.grouping, groups).await;
        client.close_links();
        sizes
    };
    let sizes = timeout(MEASURE_TIMEOUT, measure).await;
    debug!(instance = facts.name, ?sizes, "sizes of key groups");
    sizes.ok()?.ok()
}

async fn commit(controller: &Controller, command: Option<Command>) {
    if let Some(command) = command
        && let Err(error) = controller.commit(&command).await
    {
        debug!(?command, ?error, "key groups are not changed");
    }
}
