//! Compares what is desired with what was seen and says what to commit. Pure: the same input gives the same plan,
//! whoever leads; nothing is remembered between two calls but what is in the arguments.
//!
//! Every command carries the epoch for which it was made, so a plan that comes too late changes nothing.

use api::{Cause, MoveRecord, NodeRole, NodeState};
use base::{NodeId, Tick};

use crate::backups;
use crate::certificates::rotation;
use crate::config_recovery::recall;
use crate::config_recovery::settle;
use crate::drills;
use crate::edition;
use crate::import::cutover;
use crate::mastership::disk;
use crate::mastership::failover::{self, Rule, Verdict, choose, timing};
use crate::mastership::lease;
use crate::mastership::preference;
use crate::mastership::switchover;
use crate::mastership::vip;
use crate::observed::{Observed, SeenNode};
use crate::placement::proxies;
use crate::placement::refill;
use crate::placement::relocation;
use crate::resharding;
use crate::restore::lost;
use crate::restore::recovery;
use crate::restore::recycle_bin;
use crate::state::{Command, Mastership, Mismatch, Node, NotedSync, Shard, State, SwitchoverPhase};

/// The last phase in the record of a promotion. It is added when the new master serves.
const SERVES: &str = "promote and bind the endpoint";

/// The next commands, in order.
pub fn decide(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let mut plan = Vec::new();
    for (host, seen) in &observed.hosts {
        let place = seen.place.clone();
        match desired.hosts.get(host) {
            None => plan.push(Command::JoinHost { host: host.clone(), place }),
            Some(known) if known.place != place => {
                plan.push(Command::PlaceHost { host: host.clone(), place });
            }
            Some(_) => {}
        }
    }
    plan.extend(rotation::advance(desired, observed, now));
    // Before masters change: what one has given up to its fence is complete, whether it lives or not.
    plan.extend(resharding::step(desired, observed, now));
    for shard in desired.shards.values() {
        let deleting = desired.instances.get(&shard.instance).is_some_and(|i| i.deleting);
        if !deleting {
            note_facts(desired, observed, shard, &mut plan);
            match shard.unsettled {
                true if !recall::agrees(desired, observed, shard, now) => {}
                true => plan.extend(settle::step(desired, observed, shard, now)),
                false => look_after(desired, observed, shard, now, &mut plan),
            }
        }
    }
    plan.extend(lost::step(desired, observed, now));
    plan.extend(relocation::forget(desired, observed));
    plan.extend(proxies::step(desired, observed, now));
    plan.extend(edition::step(desired, observed, now));
    plan.extend(recall::step(desired, observed, now));
    plan.extend(settle::adopt(desired, observed));
    plan.extend(drills::end(desired, observed, now));
    plan.extend(cutover::step(desired, observed, now));
    plan.extend(backups::step(desired, observed, now));
    plan.extend(recovery::step(desired, observed, now));
    plan.extend(recycle_bin::step(desired, observed, now));
    for instance in desired.instances.values().filter(|instance| instance.deleting) {
        if relocation::left(desired, observed, instance, now).next().is_none() {
            plan.push(Command::PurgeInstance { name: instance.name.clone() });
        }
    }
    if plan.is_empty() {
        let next = refill::step(desired, observed, now);
        plan.extend(next.or_else(|| preference::spread(desired, observed, now)));
    }
    plan
}

/// Facts that must outlive this leader.
fn note_facts(desired: &State, observed: &Observed, shard: &Shard, plan: &mut Vec<Command>) {
    for id in &shard.nodes {
        let (Some(node), Some(seen)) = (desired.nodes.get(id), observed.nodes.get(id)) else {
            continue;
        };
        if let Some(address) = &seen.address
            && node.address.as_ref() != Some(address)
        {
            plan.push(Command::SetAddress { node: *id, address: address.clone() });
        }
        let Some(state) = &seen.state else { continue };
        // A replica that serves nobody at the moment keeps its port, and is not in sync.
        if let Some(address) = &state.readable
            && node.readable.as_ref() != Some(address)
        {
            plan.push(Command::SetReadable { node: *id, address: address.clone() });
        }
        if state.opid > 0 && !node.had_data {
            plan.push(Command::NoteData { node: *id });
        }
        if state.discarded_ops > node.discarded_ops {
            let (total, last) = (state.discarded_ops, state.last_discarded_ops);
            plan.push(Command::NoteDiscarded { node: *id, total, last });
        }
        note_full_sync(node, seen, state, plan);
        note_scrub(shard, node, state, plan);
    }
}

/// A replica needed all of its master's data although it had some. That of an empty one was foreseen, and is told already.
fn note_full_sync(node: &Node, seen: &SeenNode, state: &NodeState, plan: &mut Vec<Command>) {
    let (Some(process), Some(full)) = (seen.process.running(), &state.full_sync) else { return };
    let known = node.full_sync.filter(|known| known.process == process);
    if full.reason != "empty" && known.is_none_or(|known| known.number < full.number) {
        let noted = NotedSync { process, number: full.number };
        plan.push(Command::NoteFullSync { node: node.id, noted, why: full.why.clone() });
    }
}

/// What a node has found when it compared its data with its master's. It forgets that when it is started anew.
fn note_scrub(shard: &Shard, node: &Node, state: &NodeState, plan: &mut Vec<Command>) {
    let (scrub, order) = (&state.scrub, state.scrub.order);
    // A report from before the promotion names an order that the node has only read.
    let is_master = shard.master() == Some(node.id) && state.role == NodeRole::Master;
    if shard.is_verifying && is_master && order >= shard.verify_order {
        plan.push(Command::NoteVerified { shard: shard.id, order });
    }
    if scrub.at_ms == 0 {
        return;
    }
    let found = scrub.is_different().then(|| Mismatch {
        op: scrub.op,
        differing: scrub.differing,
        slots: scrub.differing_slots.clone(),
        libraries: scrub.libraries_differ,
    });
    if found != node.mismatch {
        plan.push(Command::NoteMismatch { node: node.id, mismatch: found });
    }
}

fn look_after(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) {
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
                // Whoever is chosen waits until its promises are over.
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
                tend(desired, observed, shard, now, plan);
            }
        }
    }
}

/// The master is certainly gone: names its successor, or says once why there is none.
fn replace(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    cause: Cause,
    proof: &str,
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let choice = choose(desired, observed, shard, now, Rule::InSync);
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
                Some(chosen) if chosen.reason == failover::FOLLOWED => "that followed to the end",
                Some(_) | None => "in sync",
            };
            record.decision = format!("{proof}; {node} holds the newest history of those {why}");
            let report = observed.newest_report(desired, node);
            let (shard, from_epoch) = (shard.id, shard.epoch);
            plan.push(Command::Promote { shard, from_epoch, node, process, report, record });
        }
        Verdict::Refused(why) => {
            // Before anything was heard there is nothing to refuse, and a refusal is said once, not every tick.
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

/// Whether a master that may be alive can keep its mastership by the promises of others, although it gets no lease here. As
/// long as that is so the shard is not vacant, and nobody who has not promised may be made master, even by a person.
fn may_be_kept(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let Some((master, process)) = shard.mastership.holder() else { return false };
    let seen = |id: &NodeId| observed.nodes.get(id);
    if seen(&master).is_some_and(|seen| seen.process.proves_death_of(process)) {
        return false;
    }
    let lease_ms = desired.timing.lease_ms + lease::MARGIN_MS;
    let is_long_dead = |seen: &SeenNode| {
        seen.process.running().is_none() && now.ms_since(seen.answered_at) >= lease_ms
    };
    let mut others = shard.in_sync.iter().filter(|id| **id != master).peekable();
    others.peek().is_none() || !others.all(|id| seen(id).is_some_and(is_long_dead))
}

/// Whether a member of the in-sync set is only being started again, as after a restart of the cluster or when a deleted instance
/// comes back. Nothing has failed then, unless it takes too long.
fn may_return(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let since = observed.shards.get(&shard.id).and_then(|seen| seen.masterless_since);
    let is_early = now.ms_since(since.unwrap_or(now)) < desired.timing.gather_ms;
    let is_paused = |id: &NodeId| observed.nodes.get(id).is_none_or(SeenNode::is_paused);
    is_early && shard.in_sync.iter().any(is_paused)
}

/// Each host of the shard has reported to this leader, or had the time to.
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

/// How many masters in a row were replaced for their silence before this one, which has not served yet either; 4 at most. Each
/// doubles the time that a new master gets: where all disks are slow, masters would else replace each other for ever.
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

/// A master that may be alive is given up only for someone who can take over.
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
    let choice = choose(desired, observed, &others, now, Rule::InSync);
    if !matches!(choice.verdict, Verdict::Refused(_)) {
        let mut record = failover::record(observed, shard, cause, why, now);
        record.candidates = choice.candidates;
        plan.push(Command::Suspect { shard: shard.id, epoch: shard.epoch, cause, record });
    }
}

/// The master is in good standing: keep the in-sync set true, and take the switchover a step further.
fn tend(desired: &State, observed: &Observed, shard: &Shard, now: Tick, plan: &mut Vec<Command>) {
    if observed.live_master(desired, shard, now).is_some() {
        tend_emptied(desired, observed, shard, plan);
        tend_in_sync(desired, observed, shard, now, plan);
        complete_move(desired, observed, shard, now, plan);
        let moves = disk::make_way(desired, observed, shard, now)
            .or_else(|| preference::hand_over(desired, observed, shard, now))
            .or_else(|| relocation::step(desired, observed, shard, now));
        plan.extend(moves);
    }
    if let Some(switchover) = &shard.switchover {
        plan.extend(switchover::step(desired, observed, shard, switchover, now));
    }
}

/// A replica whose directory was emptied, or is damaged, fetches everything from the living master. It leaves the in-sync set
/// before it starts: an empty node that counts as a member could become master of nothing.
fn tend_emptied(desired: &State, observed: &Observed, shard: &Shard, plan: &mut Vec<Command>) {
    let (id, epoch) = (shard.id, shard.epoch);
    for node in shard.nodes.iter().copied().filter(|node| shard.master() != Some(*node)) {
        let had_data = desired.nodes.get(&node).is_some_and(|node| node.had_data);
        let seen = observed.nodes.get(&node).filter(|seen| had_data && seen.lost_data);
        let Some(seen) = seen else { continue };
        let damage = seen.damage.clone();
        if shard.in_sync.contains(&node) {
            let reason = if damage.is_some() { "its data is damaged" } else { "its data is gone" };
            let reason = reason.to_owned();
            plan.push(Command::RemoveInSync { shard: id, epoch, node, reason });
        }
        plan.push(Command::NoteDataLost { shard: id, epoch, node, damage });
    }
}

/// Only under the eyes of a living master: when the master is gone, links are down everywhere, and that must not
/// cost the replicas their right to succeed it.
fn tend_in_sync(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let (id, epoch) = (shard.id, shard.epoch);
    // While writes are held nobody can fall behind.
    let is_fencing = |node| {
        shard.switchover.is_some_and(|switchover| {
            switchover.target == node && switchover.phase != SwitchoverPhase::CatchUp
        })
    };
    let held = observed.live_master(desired, shard, now).map_or(0, |master| master.set_held);
    let waits = desired.durability_of(shard).waits();
    for node in shard.nodes.iter().copied().filter(|node| shard.master() != Some(*node)) {
        let is_member = shard.in_sync.contains(&node);
        let joining = shard.joining.get(&node).copied();
        match observed.why_behind(desired, shard, node, now) {
            None if is_member => {}
            None => match joining {
                None => plan.push(Command::JoinInSync { shard: id, epoch, node }),
                Some(version) if held >= version => {
                    let reason = "its link is up and its lag is small".to_owned();
                    plan.push(Command::AddInSync { shard: id, epoch, node, version, reason });
                }
                // The master has not heard of it, or waits for what this node still lacks.
                Some(_) => {}
            },
            Some(reason)
                if (is_member || joining.is_some())
                    && !is_fencing(node)
                    && observed.is_led(desired, shard, now) =>
            {
                let seen = observed.nodes.get(&node);
                let since = seen.and_then(|seen| seen.behind_since);
                // As long as the master answered: when its host is lost, links break at the moment in which it falls silent.
                let since = since.unwrap_or(observed.leading_since);
                let master = shard.master().and_then(|node| observed.nodes.get(&node));
                let behind_ms = master
                    .map_or(0, |master| master.at.ms_since(since).saturating_sub(master.silent_ms));
                // Writers wait for it, and it is certain that they wait for nothing.
                let is_gone = waits && seen.is_some_and(|seen| seen.process.running().is_none());
                if is_gone || behind_ms >= desired.timing.drop_ms {
                    plan.push(Command::RemoveInSync { shard: id, epoch, node, reason });
                }
            }
            Some(_) => {}
        }
    }
}

/// The new master serves: completes the record of how it became master.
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
    if state.is_some_and(|state| vip::is_open(desired, observed, state)) {
        let timings = vec![
            timing("commit", moving.committed.ms_since(moving.decided)),
            timing(SERVES, now.ms_since(moving.committed)),
        ];
        plan.push(Command::CompleteMove { event: moving.event, timings });
    }
}
