//! Gathers the workload of an instance, and names what a change costs: see [`planner::instances::consequences`].

use std::sync::Arc;
use std::time::Duration;

use api::ApiError;
use browser::{Browser, InstanceClient, RequestKind};
use planner::instances::consequences::{self, Needs, Shape, Sharing, Workload, memory};
use planner::state::Command;

use super::facts::{TOP_KEYS_MAX, ask_for_top_keys, no_instance};
use crate::controller::Controller;

/// How long the nodes may take to report their commands and clients, and then to search their keys.
const ACTIVITY_TIMEOUT: Duration = Duration::from_millis(2500);
const KEYS_TIMEOUT: Duration = Duration::from_secs(4);
/// Agents measure their hosts each second.
const MEASURED_TIMEOUT: Duration = Duration::from_secs(2);

/// The check of one instance.
#[derive(Clone, Copy)]
pub(crate) struct Check<'a> {
    pub(crate) controller: &'a Controller,
    pub(crate) browser: &'a Arc<Browser>,
    pub(crate) name: &'a str,
}

impl Check<'_> {
    /// The consequences of these commands. The commit reports why the state rejects a command.
    pub(crate) async fn of_commands(self, commands: &[Command]) -> Result<Vec<String>, ApiError> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let (before, Ok(after)) = self.controller.trial(commands).await else {
            return Ok(Vec::new());
        };
        let shapes = Shape::of(&before, self.name).zip(Shape::of(&after, self.name));
        let found = self
            .controller
            .survey(move |_, seen, now| memory::of_change(&before, &after, seen, now));
        let mut found = found.await?;
        if let Some((before, after)) = shapes {
            found.extend(self.of_shapes(&before, &after).await?);
        }
        Ok(found)
    }

    /// The consequences of a new instance. The first instance of a cluster comes before its host has reported its memory.
    pub(crate) async fn of_creation(
        self,
        command: &Command,
        has_maxmemory: bool,
    ) -> Result<Vec<String>, ApiError> {
        let measured = self.controller.wait(MEASURED_TIMEOUT, |state, observed, _| {
            let mut hosts = state.hosts.keys();
            !has_maxmemory || hosts.any(|host| observed.resources.of(host).memory_bytes.is_some())
        });
        measured.await?;
        self.of_commands(std::slice::from_ref(command)).await
    }

    /// The consequences of sharing keys with other regions in this way.
    pub(crate) async fn of_sharing(self, sharing: Sharing) -> Result<Vec<String>, ApiError> {
        let before = self.shape()?;
        self.of_shapes(&before, &Shape { sharing: Some(sharing), ..before.clone() }).await
    }

    fn shape(self) -> Result<Shape, ApiError> {
        Shape::of(&self.controller.consensus.state(), self.name)
            .ok_or_else(|| no_instance(self.name))
    }

    async fn of_shapes(self, before: &Shape, after: &Shape) -> Result<Vec<String>, ApiError> {
        let (needs, mut workload) = (consequences::needs(before, after), Workload::default());
        if needs == Needs::Nothing {
            return Ok(Vec::new());
        }
        let why = within(ACTIVITY_TIMEOUT, self.add_activity(&mut workload)).await;
        let is_answered = why.is_none();
        workload
            .unchecked
            .extend(why.map(|why| format!("the commands of clients were not checked: {why}")));
        if let Some(sharing) =
            after.sharing.as_ref().filter(|_| needs == Needs::KeysToo && is_answered)
        {
            let why = within(KEYS_TIMEOUT, self.add_keys(sharing, &mut workload)).await;
            workload.unchecked.extend(why.map(|why| format!("the keys were not checked: {why}")));
        }
        Ok(consequences::check(before, after, &workload))
    }

    async fn add_activity(self, workload: &mut Workload) -> Result<(), ApiError> {
        self.controller.with(|state, observed, _| {
            let reports = state
                .proxies_of(self.name)
                .filter_map(|it| observed.proxies.get(&it.id)?.state.as_ref());
            workload
                .calls
                .extend(reports.flat_map(|it| &it.used_commands).map(|name| (name.clone(), 0)));
        })?;
        let client = InstanceClient::begin(self.browser, self.name, RequestKind::Read).await?;
        browser::add_activity(&client, workload).await
    }

    async fn add_keys(self, sharing: &Sharing, workload: &mut Workload) -> Result<(), ApiError> {
        let client = InstanceClient::begin(self.browser, self.name, RequestKind::Read).await?;
        browser::add_filters(&client, &sharing.patterns, workload).await?;
        let number = ask_for_top_keys(self.controller, self.name).await?;
        workload.large = self.controller.with(|state, observed, _| {
            observed.top_keys.big(state, self.name, number, TOP_KEYS_MAX).by_memory
        })?;
        Ok(())
    }
}

/// Why the question has no answer in time.
async fn within(
    limit: Duration,
    asked: impl Future<Output = Result<(), ApiError>>,
) -> Option<String> {
    match tokio::time::timeout(limit, asked).await {
        Ok(answer) => answer.err().map(|error| error.message),
        Err(_) => Some("the nodes do not answer".to_owned()),
    }
}
