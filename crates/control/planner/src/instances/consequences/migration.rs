//! The consequences of the start, the cutover and the end of a migration.

use std::collections::BTreeMap;

use api::{ServerUse, Survey, SwitchMigration};

use super::{Shape, Workload, check, counted};

/// Hosts that a sentence names.
const HOSTS_MAX: usize = 5;

/// Warns about commands in use at the source that would fail or cost much more at an instance of this shape.
pub fn of_start(survey: &Survey, after: &Shape) -> Vec<String> {
    let masters = survey.cluster_masters;
    let before = Shape { has_proxies: masters > 0, shards: masters.max(1), ..after.clone() };
    let mut workload = Workload::default();
    workload.add_calls(&survey.statistics);
    check(&before, after, &workload)
}

pub fn of_cutover(request: &SwitchMigration, usage: &ServerUse) -> Vec<String> {
    let fences = !request.writers_stopped;
    let mut found = Vec::new();
    if fences && usage.refused.contains("CONFIG SET") {
        found.push(
            "the source refuses CONFIG SET, so the cutover needs --writers-stopped".to_owned(),
        );
    }
    if request.finish {
        found.extend(of_finish(usage));
        return found;
    }
    // Behind a fence, each write is a script.
    let needed = ["DEL", "MULTI"].into_iter().chain(fences.then_some("EVAL"));
    let lacking = Vec::from_iter(needed.filter(|it| usage.refused.contains(*it)));
    if !lacking.is_empty() {
        found.push(format!(
            "there is no rollback while the source refuses {}: new writes cannot be copied there",
            lacking.join(" and ")
        ));
    }
    found.extend(of_subscribers(usage));
    found
}

/// After a cutover.
pub fn of_finish(usage: &ServerUse) -> Vec<String> {
    let readers = match (clients(&usage.readers, "client"), usage.reads) {
        (Some(clients), _) => Some(format!("{clients} last read from the source")),
        (None, 0) => None,
        (None, reads) => Some(format!("the source has just answered {}", counted(reads, "read"))),
    };
    let frozen = readers
        .map(|text| format!("{text}. Its values no longer change when the migration has ended"));
    let hidden = usage
        .hides_clients
        .then(|| "the source refuses CLIENT LIST, so its clients are not named".to_owned());
    [frozen, of_subscribers(usage), hidden].into_iter().flatten().collect()
}

fn of_subscribers(usage: &ServerUse) -> Option<String> {
    let subscribers = clients(&usage.subscribers, "subscriber")?;
    Some(format!(
        "messages that are published at the instance do not reach {subscribers} of the source"
    ))
}

/// `3 clients (10.0.0.1, 10.0.0.2)`; `None` without clients.
fn clients(by_host: &BTreeMap<String, u64>, noun: &str) -> Option<String> {
    let count = by_host.values().copied().reduce(u64::saturating_add)?;
    let hosts = Vec::from_iter(by_host.keys().take(HOSTS_MAX).map(String::as_str)).join(", ");
    let more = if by_host.len() > HOSTS_MAX { ", ..." } else { "" };
    Some(format!("{} ({hosts}{more})", counted(count, noun)))
}

#[cfg(test)]
mod tests {
    use protocol::parameters::Values;

    use super::*;

    #[test]
    fn a_start_names_what_shards_make_dearer_than_on_the_old_server() {
        let after =
            Shape { has_proxies: true, shards: 3, values: Values::default(), sharing: None };
        for (cluster_masters, expect) in [(0, true), (3, false)] {
            let survey = Survey {
                statistics: "cmdstat_exec:calls=7".into(),
                cluster_masters,
                ..Survey::default()
            };
            assert_eq!(of_start(&survey, &after).concat().contains("7 calls of EXEC"), expect);
        }
    }

    #[test]
    fn only_the_way_back_behind_a_fence_needs_scripts() {
        let usage = ServerUse { refused: ["EVAL".into()].into(), reads: 2, ..ServerUse::default() };
        for (writers_stopped, finish, expect) in [
            (false, false, Some("no rollback while the source refuses EVAL")),
            (true, false, None),
            (false, true, Some("has just answered 2 reads")),
        ] {
            let found = of_cutover(
                &SwitchMigration { writers_stopped, finish, ..Default::default() },
                &usage,
            );
            assert_eq!(found.len(), usize::from(expect.is_some()), "{found:?}");
            assert!(found.concat().contains(expect.unwrap_or_default()), "{found:?}");
        }
    }
}
