//! The agent's part in an upgrade: fetches the program, and finds the nodes and proxies that run another program.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{ProcessId, ProgramOrder, ProgramReport, ProgramState, Sha256};
use programs::{FetchError, Programs, program_of};

use crate::basics::task::OwnTask;
use crate::nodes::supervisor::Host;
use crate::processes::process;

#[derive(Debug)]
pub(crate) struct Upgrader {
    programs: Arc<Programs>,
    /// The program of the open upgrade.
    new: Option<Sha256>,
    /// The start of this agent, in clock ticks. Younger nodes and proxies run the agent's program.
    started: u64,
    _task: OwnTask,
}

impl Upgrader {
    pub(crate) fn begin(programs: Arc<Programs>, host: Arc<Host>) -> Upgrader {
        let fetch = move |sha256: Sha256, offset: u64| {
            let host = Arc::clone(&host);
            async move {
                let part = host.client.download_program(&host.name, &sha256, offset).await;
                part.map_err(|error| FetchError::Temporary(error.to_string()))
            }
        };
        let task = OwnTask::spawn(Arc::clone(&programs).keep(fetch));
        let started = process::started(std::process::id()).unwrap_or(u64::MAX);
        Upgrader { programs, new: None, started, _task: task }
    }

    pub(crate) fn receive(&mut self, order: Option<ProgramOrder>) {
        self.new = order.as_ref().map(|order| order.sha256.clone());
        self.programs.receive(order, true);
    }

    /// `processes`: the running nodes and proxies, by name.
    pub(crate) fn report(&self, processes: &BTreeMap<String, ProcessId>) -> ProgramReport {
        let report = self.programs.report();
        if !matches!(report.state, ProgramState::New | ProgramState::Previous) {
            return report;
        }
        let is_new = report.running == self.new;
        let outdated = processes.iter().filter(|(_, process)| {
            process.started <= self.started && (program_of(process.pid) == self.new) != is_new
        });
        ProgramReport { outdated: outdated.map(|(name, _)| name.clone()).collect(), ..report }
    }
}
