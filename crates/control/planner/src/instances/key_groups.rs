//! `keep-together` as the config servers see it. They store the parameter; the proxies move the keys, and report.

use std::collections::BTreeMap;

use api::Regrouping;
use base::{Grouping, Slot, Tick};
use protocol::message::ProxyState;

use crate::observed::Observed;
use crate::state::{Instance, State};

/// The reports of the instance's proxies on hosts that are heard.
fn reports<'o>(
    desired: &State,
    observed: &'o Observed,
    name: &str,
    now: Tick,
) -> Vec<&'o ProxyState> {
    let heard = desired
        .proxies_of(name)
        .filter(|it| observed.host_silent_ms(&it.host, now) < desired.timing.host_silent_ms);
    heard.filter_map(|proxy| observed.proxies.get(&proxy.id)?.state.as_ref()).collect()
}

/// The groupings of all masters, beginning with the grouping by which the proxy routes.
fn reported(report: &ProxyState) -> impl Iterator<Item = Grouping> {
    report
        .grouping
        .iter()
        .chain(&report.other_groupings)
        .filter_map(|text| Grouping::parse(text.as_bytes()))
}

/// The grouping that is in force. Without a report, the parameter is the best guess.
pub fn grouping(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> Grouping {
    let reports = reports(desired, observed, &instance.name, now);
    reports.into_iter().flat_map(reported).next().unwrap_or_else(|| instance.key_groups().into())
}

/// The progress of a change at the slowest master. `None`: the parameter is in force, or there are no proxies.
pub(crate) fn status(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<Regrouping> {
    desired.proxies_of(&instance.name).next()?;
    let (wanted, reports) =
        (instance.key_groups(), reports(desired, observed, &instance.name, now));
    let mut known = Vec::from_iter(reports.iter().copied().flat_map(reported));
    known.extend(known.is_empty().then_some(Grouping::NONE));
    let done = known.iter().filter_map(|it| it.first_difference(&wanted)).min()?;
    let error = reports.iter().find_map(|report| report.regroup_error.clone());
    Some(Regrouping { done_percent: 100 * done / Slot::COUNT, error })
}

pub(crate) fn concern(Regrouping { done_percent, error }: &Regrouping) -> Option<String> {
    Some(format!("keep-together has stopped at {done_percent} %: {}", error.as_ref()?))
}

/// The sums of [`ProxyState::spread_queues`].
pub fn spread_queues(
    desired: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::<String, u64>::new();
    for (prefix, count) in
        reports(desired, observed, name, now).iter().flat_map(|it| &it.spread_queues)
    {
        let sum = sums.entry(prefix.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
    sums
}
