//! Decides whether the master of a shard stays, is suspected or is replaced. Pure.

use api::{Cause, MoveRecord};
use base::{NodeId, Tick};

use crate::mastership::failover::{self, Choice, Rule, Verdict, choose, timing};
use crate::mastership::in_sync::{tend_emptied, tend_in_sync};
use crate::mastership::seen::MARGIN_MS;
use crate::mastership::{disk, preference, switchover};
use crate::observed::{Observed, SeenNode};
use crate::state::{Command, Mastership, Shard, State};

/// The last phase in the record of a promotion. The phase is added when the new master serves.
const SERVES: &str = "promote and bind the endpoint";

/// A shard whose master is healthy and stays. Its nodes may move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calm {
    /// The plan changes the in-sync set.
    pub(crate) set_changes: bool,
}

/// Adds the next commands for the mastership of `shard` to `plan`.
pub(crate) fn look_after(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) -> Option<Calm> {
    match shard.mastership {
        Mastership::Vacant => {
            let cause = match desired.is_new(shard) {
                true => Cause::First,
                false => Cause::ProcessDied,
            };
            replace(desired, observed, shard, cause, "nobody is master", now, plan);
        }
        Mastership::Ending { node, process, cause } => {
            let seen = observed.nodes.get(&node);
            if seen.is_some_and(|seen| seen.process.proves_death_of(process)) {
                let proof = seen.map(|seen| seen.end_of(process)).unwrap_or_default();
                replace(desired, observed, shard, cause, &proof, now, plan);
            } else if observed.leases.have_ended(shard.id, desired.timing.lease_ms, now) {
                // The chosen node waits until its promises to the old master have expired.
                replace(desired, observed, shard, cause, "its lease has ended", now, plan);
            }
        }
        Mastership::Held { node, process } => {
            let seen = observed.nodes.get(&node);
            if let Some(seen) = seen.filter(|seen| seen.process.proves_death_of(process)) {
                let proof = seen.end_of(process);
                replace(desired, observed, shard, Cause::ProcessDied, &proof, now, plan);
            } else if let Some((cause, why)) = why_suspect(desired, observed, shard, now) {
                suspect(desired, observed, shard, (cause, why), now, plan);
            } else {
                return tend(desired, observed, shard, now, plan);
            }
        }
    }
    None
}

/// Handles a master that is certainly gone: names its successor, or reports once why there is no successor.
fn replace(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    cause: Cause,
    proof: &str,
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let (choice, rule) = choose_successor(desired, observed, shard, now);
    let is_refused = matches!(choice.verdict, Verdict::Refused(_));
    let newest = is_refused.then(|| choose_newest_copy(desired, observed, shard, now)).flatten();
    let went_back = newest.is_some();
    let (choice, rule) = newest.map_or((choice, rule), |choice| (choice, Rule::AcceptDataLoss));
    let cause = if rule == Rule::InSync { cause } else { Cause::Forced };
    let mut record = failover::record(observed, shard, cause, String::new(), now);
    record.candidates = choice.candidates;
    if let Some(since) = observed.shards.get(&shard.id).and_then(|seen| seen.masterless_since) {
        record.timings.push(timing("choose", now.ms_since(since)));
    }
    match choice.verdict {
        Verdict::Wait(_) => {}
        Verdict::Chosen { node, process } => {
            let chosen = record.candidates.iter().find(|candidate| candidate.node == node);
            let why = match chosen {
                _ if went_back && !desired.has_disk(shard) => {
                    "that are left: the instance has no disk, and all nodes in sync have restarted"
                }
                _ if went_back => &format!(
                    "that are left: the in-sync set had confirmed op {}, and has only older copies now",
                    observed.confirmed.of(shard.id).written
                ),
                _ if rule == Rule::AcceptDataLoss => {
                    "that are left, and a user has accepted the loss"
                }
                Some(chosen) if chosen.reason == failover::FOLLOWED => "that followed to the end",
                Some(_) | None => "in sync",
            };
            record.decision = format!("{proof}; {node} holds the newest history of those {why}");
            let report = observed.newest_report(desired, node);
            let (shard, from_epoch) = (shard.id, shard.epoch);
            plan.push(Command::Promote { shard, from_epoch, node, process, report, record });
        }
        Verdict::Refused(why) => {
            // A refusal is recorded only after the hosts have reported, and only once.
            let new = desired.is_new(shard);
            let said = shard.mastership == Mastership::Vacant && shard.problem.is_some();
            let is_over = !may_be_kept(desired, observed, shard, now)
                && !may_return(desired, observed, shard, now);
            if !new && !said && is_over && all_heard(desired, observed, shard, now) {
                record.decision = format!("{proof}; {why}");
                plan.push(Command::Vacate { shard: shard.id, epoch: shard.epoch, record });
            }
        }
    }
}

/// Chooses among the in-sync set. If no member can take over and a user has accepted the loss, chooses among all nodes.
fn choose_successor(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> (Choice, Rule) {
    let choice = choose(desired, observed, shard, now, Rule::InSync);
    if matches!(choice.verdict, Verdict::Refused(_)) && desired.is_loss_accepted(shard) {
        let forced = choose(desired, observed, shard, now, Rule::AcceptDataLoss);
        if matches!(forced.verdict, Verdict::Chosen { .. }) {
            return (forced, Rule::AcceptDataLoss);
        }
    }
    (choice, Rule::InSync)
}

/// Chooses among all nodes when all of them answer, and the whole in-sync set has gone back in time. Waiting brings no newer copy.
/// With `sync` and `strict`, only a user gives up confirmed ops. Without a disk, no repair can bring them back.
fn choose_newest_copy(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<Choice> {
    let live = |id: &NodeId| observed.live_state(desired, *id, now);
    let has_disk = desired.has_disk(shard);
    let is_older = |id: &NodeId| match live(id) {
        Some(copy) if copy.opid == 0 && !has_disk => true,
        Some(copy) => observed.missed_position(desired, shard, copy, now).is_some(),
        None => !has_disk && observed.nodes.get(id).is_some_and(|seen| seen.lost_data),
    };
    if !shard.in_sync.iter().all(is_older) || may_be_kept(desired, observed, shard, now) {
        return None;
    }
    let choice = choose(desired, observed, shard, now, Rule::AcceptDataLoss);
    let Verdict::Chosen { node, .. } = choice.verdict else { return None };
    let end = live(&node).filter(|copy| copy.opid > 0 || !has_disk)?.position();
    // A cache does not stay down for a silent node that was not in sync.
    let since = observed.shards.get(&shard.id).and_then(|seen| seen.masterless_since);
    let gives_up = !has_disk && now.ms_since(since.unwrap_or(now)) >= desired.timing.gather_ms;
    let mut counted = shard.nodes.iter().filter(|id| !gives_up || live(id).is_some());
    let is_newest = counted.clone().all(|id| live(id).is_some_and(|it| it.position() <= end));
    let is_enough = end >= observed.confirmed.of(shard.id).written
        || !desired.durability_of(shard).waits()
        || !has_disk;
    // A delayed report also shows an old position. A new leader recognizes such a report by its old revision.
    let is_late = |id: &&NodeId| {
        let host = desired.nodes.get(id).and_then(|node| observed.hosts.get(&node.host));
        host.is_none_or(|seen| seen.revision < desired.revision)
    };
    let verdict = match counted.find(is_late) {
        Some(late) => Verdict::Wait(format!("a current report of {late}")),
        None => choice.verdict,
    };
    (is_newest && is_enough).then_some(Choice { verdict, ..choice })
}

/// Whether a possibly live master can stay master through the promises of its replicas, without a lease from this leader.
/// In that case the shard is not vacant, and not even a user may promote a node that has made no promise.
fn may_be_kept(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let Some((master, process)) = shard.mastership.holder() else { return false };
    let seen = |id: &NodeId| observed.nodes.get(id);
    if seen(&master).is_some_and(|seen| seen.process.proves_death_of(process)) {
        return false;
    }
    let lease_ms = desired.timing.lease_ms + MARGIN_MS;
    let is_long_dead = |seen: &SeenNode| {
        seen.process.running().is_none() && now.ms_since(seen.answered_at) >= lease_ms
    };
    let mut others = shard.in_sync.iter().filter(|id| **id != master).peekable();
    others.peek().is_none() || !others.all(|id| seen(id).is_some_and(is_long_dead))
}

/// Whether a member of the in-sync set is merely restarting, for example after a restart of the cluster or an undelete.
/// A restart does not count as a failure, unless it takes too long.
fn may_return(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let since = observed.shards.get(&shard.id).and_then(|seen| seen.masterless_since);
    let is_early = now.ms_since(since.unwrap_or(now)) < desired.timing.gather_ms;
    let is_paused = |id: &NodeId| observed.nodes.get(id).is_none_or(SeenNode::is_paused);
    is_early && shard.in_sync.iter().any(is_paused)
}

/// Whether each host of the shard has reported to this leader, or has had the time to report.
fn all_heard(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let heard = shard.nodes.iter().all(|id| observed.nodes.contains_key(id));
    heard || now.ms_since(observed.leading_since) >= desired.timing.gather_ms
}

/// Signs that the master does not serve although its death is not proven.
fn why_suspect(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<(Cause, String)> {
    let master = shard.master()?;
    let host = &desired.nodes.get(&master)?.host;
    let silent_ms = observed.host_silent_ms(host, now);
    let timing = &desired.timing;
    let (limit_ms, others) = match observed.is_master_heard(desired, shard, now) {
        Some(true) => (timing.host_vouched_ms, ", though its replicas hear their master"),
        Some(false) => (timing.host_lost_ms, ", nor do its replicas hear their master"),
        None => (timing.host_silent_ms, ""),
    };
    if silent_ms >= limit_ms {
        let why = format!("nothing was heard of host {host} for {silent_ms} ms{others}");
        return Some((Cause::HostSilent, why));
    }
    let seen = observed.nodes.get(&master)?;
    let unwilling = observed.shards.get(&shard.id).and_then(|seen| seen.unwilling_since);
    if let Some(since) = unwilling.filter(|since| now.ms_since(*since) >= desired.timing.hung_ms) {
        let error = seen.state.as_ref().and_then(|state| state.error.as_deref());
        let ms = now.ms_since(since);
        let why = format!("it has not become master in {ms} ms: {}", error.unwrap_or_default());
        return Some((Cause::MasterHung, why));
    }
    (seen.silent_ms >= desired.timing.hung_ms << failed_starts(desired, observed, shard)).then(
        || (Cause::MasterHung, format!("it has not answered its agent for {} ms", seen.silent_ms)),
    )
}

/// How many masters in a row were replaced as silent before they served (at most 4). 0 once the current master serves.
/// Each failed start doubles the time that a new master gets. Otherwise masters on slow disks would replace each other for ever.
fn failed_starts(desired: &State, observed: &Observed, shard: &Shard) -> usize {
    if observed.shards.get(&shard.id).is_none_or(|seen| seen.moving.is_none()) {
        return 0;
    }
    let events = desired.events.iter().rev().filter(|event| event.shard == Some(shard.id));
    let promotions = events.filter_map(|event| event.record.as_ref()).filter(|it| it.to.is_some());
    let has_failed = |record: &&MoveRecord| {
        record.cause == Cause::MasterHung && record.timings.iter().all(|it| it.phase != SERVES)
    };
    promotions.take_while(has_failed).take(4).count()
}

/// Suspects a master that may be alive, but only if another node can take over.
fn suspect(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    (cause, why): (Cause, String),
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let mut others = shard.clone();
    if let Some((node, process)) = shard.mastership.holder() {
        others.mastership = Mastership::Ending { node, process, cause };
    }
    let (choice, _) = choose_successor(desired, observed, &others, now);
    if !matches!(choice.verdict, Verdict::Refused(_)) {
        let mut record = failover::record(observed, shard, cause, why, now);
        record.candidates = choice.candidates;
        plan.push(Command::Suspect { shard: shard.id, epoch: shard.epoch, cause, record });
    }
}

/// Handles a healthy master: updates the in-sync set, and advances the switchover.
fn tend(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) -> Option<Calm> {
    let mut calm = None;
    if observed.live_master(desired, shard, now).is_some() {
        let planned = plan.len();
        tend_emptied(desired, observed, shard, plan);
        tend_in_sync(desired, observed, shard, now, plan);
        let set_changes = plan.len() > planned;
        complete_move(desired, observed, shard, now, plan);
        let switchover = disk::make_way(desired, observed, shard, now)
            .or_else(|| preference::hand_over(desired, observed, shard, now));
        calm = switchover.is_none().then_some(Calm { set_changes });
        plan.extend(switchover);
    }
    if let Some(switchover) = &shard.switchover {
        plan.extend(switchover::step(desired, observed, shard, switchover, now));
    }
    calm
}

/// Completes the record of a promotion when the new master serves.
fn complete_move(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let Some(moving) = observed.shards.get(&shard.id).and_then(|seen| seen.moving) else {
        return;
    };
    let state = shard.master().and_then(|node| observed.nodes.get(&node)?.state.as_ref());
    if state.is_some_and(|state| observed.is_open(desired, state)) {
        let timings = vec![
            timing("commit", moving.committed.ms_since(moving.decided)),
            timing(SERVES, now.ms_since(moving.committed)),
        ];
        plan.push(Command::CompleteMove { event: moving.event, timings });
    }
}
