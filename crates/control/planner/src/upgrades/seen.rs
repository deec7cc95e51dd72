//! The leader's memory of the programs of config servers and agents.

use std::collections::BTreeMap;

use api::ProgramReport;
use base::Tick;

use super::model::Service;

/// A service counts as silent after this long without a report, ms.
const FRESH_MS: u64 = 3_000;

#[derive(Clone, Debug, Default)]
pub struct SeenPrograms {
    /// The config server that leads.
    pub leader: u64,
    reports: BTreeMap<Service, (Tick, ProgramReport)>,
}

impl SeenPrograms {
    /// `None`: the service has not answered, or its version has no upgrades.
    pub fn note(&mut self, service: Service, report: Option<ProgramReport>, now: Tick) {
        match report {
            Some(report) => self.reports.insert(service, (now, report)),
            None => self.reports.remove(&service),
        };
    }

    pub(crate) fn of(&self, service: &Service, now: Tick) -> Option<&ProgramReport> {
        let (at, report) = self.reports.get(service)?;
        (now.ms_since(*at) <= FRESH_MS).then_some(report)
    }
}
