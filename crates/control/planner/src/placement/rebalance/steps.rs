//! Carries out a plan. The state shows how far each step is, so a new leader goes on without a record of its own.

use std::collections::BTreeSet;

use api::progress::Progress;
use api::{Cause, Edition, Handover, NodeMove, RebalancePlan};
use base::Tick;

use super::plan::Draft;
use super::{is_calm, may_move, seats};
use crate::mastership::preference::may_follow;
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::observed::Observed;
use crate::operations::model::Phase;
use crate::placement::ledger::{Ledger, has_node, need};
use crate::placement::model::PlacementChange;
use crate::placement::ports;
use crate::state::{Command, Shard, State};

/// How far one move or handover is.
enum Stage {
    Due(Box<Command>),
    UnderWay(String),
    Waiting(String),
    /// The cluster has changed, and the step would do no good any more.
    LeftOut(String),
    Done,
}

/// The next commands of the running rebalance.
pub(crate) fn step<'a>(
    desired: &'a State,
    observed: &'a Observed,
    ledger: &mut Ledger<'a>,
    now: Tick,
) -> Vec<Command> {
    let mut running = desired.operations.running().filter(|it| it.cancelled_by.is_none());
    let plan = running.find_map(|operation| match &operation.phase {
        Phase::Rebalance(plan) => Some(plan),
        _ => None,
    });
    let stages = plan.map(|plan| Run { desired, observed, ledger, now }.stages(plan));
    let due = stages.into_iter().flatten().filter_map(|stage| match stage {
        Stage::Due(command) => Some(*command),
        _ => None,
    });
    due.collect()
}

/// The progress of a rebalance, and its result in words.
pub fn progress(
    desired: &State,
    observed: &Observed,
    plan: &RebalancePlan,
    now: Tick,
) -> Progress<String> {
    let ledger = &mut Ledger::new(desired, observed, now);
    let stages = Run { desired, observed, ledger, now }.stages(plan);
    let count = |is_so: fn(&Stage) -> bool| stages.iter().filter(|it| is_so(it)).count();
    let (done, left_out) =
        (count(|it| matches!(it, Stage::Done)), count(|it| matches!(it, Stage::LeftOut(_))));
    let all = stages.len();
    let first = |text: fn(&Stage) -> Option<&String>| stages.iter().find_map(text);
    if done + left_out == all {
        let why = first(|it| if let Stage::LeftOut(why) = it { Some(why) } else { None });
        let rest = why.map(|why| format!("; {left_out} were left out, such as this one: {why}"));
        return Progress::Done(format!(
            "{done} of {all} moves and handovers are done{}",
            rest.unwrap_or_default()
        ));
    }
    let doing = first(|it| if let Stage::UnderWay(text) = it { Some(text) } else { None })
        .or_else(|| first(|it| if let Stage::Waiting(text) = it { Some(text) } else { None }));
    let doing = doing.map_or("the next step begins", String::as_str);
    let percent = u8::try_from((done + left_out) * 100 / all).unwrap_or(100);
    Progress::Waiting(percent, format!("{done} of {all} steps are done; {doing}"))
}

/// The next move to a host that takes nodes again after a drain, or the end of these moves. There is none while other data moves.
pub(crate) fn refill<'a>(
    desired: &'a State,
    observed: &'a Observed,
    ledger: &mut Ledger<'a>,
    now: Tick,
) -> Option<Command> {
    let is_moving = |shard: &Shard| shard.nodes.len() > shard.nodes_wanted();
    let is_rebalancing =
        desired.operations.running().any(|it| matches!(it.phase, Phase::Rebalance(_)));
    if desired.undrained.is_empty() || is_rebalancing || desired.shards.values().any(is_moving) {
        return None;
    }
    // Nobody has asked for these moves, so a master moves only if proxies hide that, and no replica could move instead.
    let is_alone = |shard: &Shard| {
        shard.nodes_wanted() == 1
            && desired.instance_of(shard.id).is_some_and(|it| it.edition == Edition::Cluster)
    };
    let is_target = |host: &str| desired.undrained.contains(host);
    let Some(next) = Draft::new(desired, observed, ledger, now).moves(is_target, is_alone, 1).pop()
    else {
        let is_there =
            |host: &String| !desired.hosts.contains_key(host) || ledger.open_host(host).is_some();
        let is_over = desired.undrained.iter().all(is_there)
            && desired.nodes.values().all(|node| !node.retired)
            && desired.shards.values().all(|shard| is_calm(desired, observed, shard, now));
        return is_over.then(|| PlacementChange::EndRefill.into());
    };
    let reason = format!("host {} takes nodes again, and is emptier than others", next.to);
    match (Run { desired, observed, ledger, now }).of_move(&next, reason) {
        Stage::Due(command) => Some(*command),
        _ => None,
    }
}

struct Run<'a, 'b> {
    desired: &'a State,
    observed: &'a Observed,
    ledger: &'b mut Ledger<'a>,
    now: Tick,
}

impl Run<'_, '_> {
    /// A shard makes one move at a time. The handovers follow the moves, one at a time on each host.
    fn stages(&mut self, plan: &RebalancePlan) -> Vec<Stage> {
        let is_open = |stage: &Stage| !matches!(stage, Stage::Done | Stage::LeftOut(_));
        let (mut stages, mut moving, mut handing_over) =
            (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for one in &plan.moves {
            let stage = match moving.contains(&one.shard) {
                true => Stage::Waiting(format!("{} waits for another node of its shard", one.node)),
                false => self
                    .of_move(one, format!("a rebalance moves {} from host {}", one.node, one.from)),
            };
            moving.extend(is_open(&stage).then_some(one.shard));
            stages.push(stage);
        }
        for one in &plan.handovers {
            let stage = match moving.is_empty() && !handing_over.contains(&one.from) {
                true => self.of_handover(one),
                false => Stage::Waiting(format!("the master of {} waits for its turn", one.shard)),
            };
            handing_over.extend(is_open(&stage).then_some(&one.from));
            stages.push(stage);
        }
        stages
    }

    /// Books the new node if the move is due.
    fn of_move(&mut self, one: &NodeMove, reason: String) -> Stage {
        let (Run { desired, observed, now, .. }, NodeMove { node, to, instance, .. }) =
            (&*self, one);
        let Some(shard) = desired.shards.get(&one.shard) else { return Stage::Done };
        let seats = seats(desired, shard);
        let Some(at) = seats.iter().position(|(it, _)| it.id == *node) else { return Stage::Done };
        if let Some((new, _)) = seats.iter().find(|(it, _)| it.replaces == Some(*node)) {
            let state = observed.nodes.get(&new.id).and_then(|seen| seen.state.as_ref());
            let percent = state.map_or(0, |state| state.phase_percent / 10 * 10);
            return Stage::UnderWay(format!(
                "{node} of {instance} moves to host {to}, {percent} %"
            ));
        }
        let Some(target) = self.ledger.open_host(to) else {
            // A new leader has not heard of all hosts yet.
            let is_gone = !desired.hosts.contains_key(to)
                || desired.is_draining(to)
                || observed.host_silent_ms(to, *now) >= desired.timing.host_silent_ms;
            let text = format!("host {to} takes no nodes");
            return if is_gone { Stage::LeftOut(text) } else { Stage::Waiting(text) };
        };
        let need = need(desired, observed, shard);
        if !is_calm(desired, observed, shard, *now) || desired.drill.is_some() {
            return Stage::Waiting(format!(
                "{node} waits until all nodes of {instance} are in sync and at rest"
            ));
        }
        if target.load.is_busy() {
            return Stage::Waiting(format!("{node} waits for other copies to host {to}"));
        }
        if let Some(why) = target.load.shortage(need) {
            return Stage::LeftOut(format!("host {to} {why}"));
        }
        if !may_move((desired, observed), shard, (&seats, at), target)
            || has_node(desired, to, shard)
        {
            return Stage::LeftOut(format!(
                "{node} of {instance} may not move to host {to} any more"
            ));
        }
        let taken = ports::foreign(observed, &[], [to.as_str()].into_iter());
        let (shard, epoch, node, host) = (shard.id, shard.epoch, *node, to.clone());
        self.ledger.book(to, need);
        Stage::Due(Box::new(
            PlacementChange::Move { shard, epoch, node, host, reason, taken }.into(),
        ))
    }

    /// A switchover that has failed is not tried again: [`may_follow`] refuses it for a minute.
    fn of_handover(&self, Handover { instance, shard, from, to }: &Handover) -> Stage {
        let Run { desired, observed, now, .. } = *self;
        let Some(shard) = desired.shards.get(shard) else { return Stage::Done };
        let master = shard.master().and_then(|id| desired.nodes.get(&id));
        if shard.switchover.is_some() {
            return Stage::UnderWay(format!("the master of {} of {instance} hands over", shard.id));
        }
        if master.is_some_and(|master| master.host == *to) {
            return Stage::Done;
        }
        let has_reported = |host: &String| observed.hosts.contains_key(host);
        if !(has_reported(from) && has_reported(to))
            && now.ms_since(observed.leading_since) < desired.timing.gather_ms
        {
            return Stage::Waiting("waits for reports".to_owned());
        }
        let mut nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
        let pair =
            master.filter(|master| master.host == *from).zip(nodes.find(|it| it.host == *to));
        match pair.filter(|pair| may_follow(desired, observed, shard, *pair, now)) {
            None => {
                Stage::LeftOut(format!("host {to} cannot take over {} of {instance} now", shard.id))
            }
            Some((_, target)) => Stage::Due(Box::new(Command::StartSwitchover {
                shard: shard.id,
                epoch: shard.epoch,
                target: target.id,
                timeout_ms: TIMEOUT_DEFAULT_MS,
                cause: Cause::Requested,
                reason: format!("a rebalance moves masters from host {from} to host {to}"),
            })),
        }
    }
}
