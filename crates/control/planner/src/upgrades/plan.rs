//! Chooses the next step of an upgrade.
//!
//! Both directions have the same order: config servers, agents, proxies, replicas, masters.
//! Each step forward needs a healthy cluster. A step back needs only the health of the processes that it affects.
//!
//! In a fleet, a step is a wave. A wave covers a tenth of the hosts at most, and takes one node of a shard and one proxy of an
//! instance at most. A wave of agents is no larger than all earlier waves together, so a bad program reaches few hosts.

use std::collections::BTreeSet;

use api::{
    Capability, Cause, LastExit, ProcessId, ProgramOrder, ProgramState, ProgramTask, UpgradeStage,
};
use base::{ProxyId, ShardId, Tick};

use super::health::Survey;
use super::model::{Service, Step, Upgrade};
use crate::mastership::successor::successor;
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::observed::Observed;
use crate::placement::model::PlacementChange;
use crate::placement::{ports, proxies};
use crate::state::{Command, Mastership, Node, Shard, State};

/// A wave covers at most this part of the hosts.
const WAVE_PART: usize = 10;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    Wait(String),
    Take(Step),
    /// Masters hand over before their restart, or get the new nodes that replace them.
    Switchover(Vec<Command>),
    GoBack(String),
    Done,
}

/// The order for a service. `None`: no upgrade is open.
pub fn order(desired: &State, service: &Service) -> Option<ProgramOrder> {
    let open = desired.upgrades.open.as_ref()?;
    let task = match open.stage {
        _ if !is_ordered(open, service) => ProgramTask::Prepare,
        UpgradeStage::Back => ProgramTask::RunPrevious,
        UpgradeStage::Forward | UpgradeStage::Trial => ProgramTask::RunNew,
    };
    let mut restarts =
        open.step.iter().flat_map(Step::parts).filter_map(|it| restarting(desired, it));
    let restart = restarts.find(|(host, _)| matches!(service, Service::Agent(own) if own == host));
    let restart = restart.map(|(_, process)| process);
    Some(ProgramOrder { upgrade: open.number, sha256: open.terms.sha256.clone(), task, restart })
}

/// Whether the newest step changes the program of the service.
fn is_ordered(open: &Upgrade, service: &Service) -> bool {
    open.step
        .iter()
        .flat_map(Step::parts)
        .any(|it| matches!(it, Step::Service(due) if due == service))
}

/// The host and the process of the node or proxy that the step restarts.
fn restarting<'a>(desired: &'a State, step: &Step) -> Option<(&'a str, ProcessId)> {
    match step {
        Step::Service(_) | Step::ReplaceProxy { .. } | Step::Wave(_) => None,
        Step::Proxy(id, process) => Some((&desired.proxies.get(id)?.host, *process)),
        Step::Node(id, process) => Some((&desired.nodes.get(id)?.host, *process)),
    }
}

/// The percentage that is done, and the next action. `is_overdue`: the timeout has passed without progress.
pub fn next(
    desired: &State,
    observed: &Observed,
    open: &Upgrade,
    is_overdue: bool,
    now: Tick,
) -> (u8, Next) {
    let planner = Planner { survey: Survey { desired, observed, now }, open };
    let seconds = open.terms.timeout_ms / 1000;
    let next = match open.stage {
        // A new leader learns the config servers with its first decision.
        _ if observed.server_capabilities.is_empty() => Next::Wait("waits for reports".to_owned()),
        UpgradeStage::Back => planner.back(is_overdue),
        UpgradeStage::Forward | UpgradeStage::Trial => match planner.forward() {
            Next::Wait(why) if is_overdue => {
                Next::GoBack(format!("no progress for {seconds} s: {why}"))
            }
            next => next,
        },
    };
    (planner.percent(), next)
}

/// The shard of a command of [`Next::Switchover`].
pub fn shard_of(switchover: &Command) -> Option<ShardId> {
    match switchover {
        Command::StartSwitchover { shard, .. }
        | Command::ChangePlacement(PlacementChange::Move { shard, .. }) => Some(*shard),
        _ => None,
    }
}

/// The action instead of a switchover that keeps failing. The way back must end, so there the master restarts in place.
pub fn without_switchover(desired: &State, open: &Upgrade, switchover: &Command) -> Option<Next> {
    let shard = desired.shards.get(&shard_of(switchover)?)?;
    let Mastership::Held { node, process } = shard.mastership else {
        return None;
    };
    Some(match open.stage {
        UpgradeStage::Back => Next::Take(Step::Node(node, process)),
        UpgradeStage::Forward | UpgradeStage::Trial => {
            Next::GoBack(format!("{node} cannot hand over"))
        }
    })
}

#[derive(Clone, Copy)]
struct Planner<'a> {
    survey: Survey<'a>,
    open: &'a Upgrade,
}

impl Planner<'_> {
    fn forward(self) -> Next {
        let Planner { survey, open } = self;
        let failure = survey.services().find_map(|service| survey.failure(open, &service));
        if let Some(why) = failure.or_else(|| self.crash()) {
            return Next::GoBack(why);
        }
        let obstacle = self.unfinished_step().or_else(|| survey.trouble());
        if let Some(why) = obstacle.or_else(|| self.preparation()) {
            return Next::Wait(why);
        }
        let left = survey.services().filter(|service| !self.has_arrived(service));
        let switched = open.switched.iter().filter(|it| matches!(it, Service::Agent(_))).count();
        let next = self.switch(left, switched.clamp(1, self.wave_size()));
        next.or_else(|| self.restart(false)).unwrap_or(Next::Done)
    }

    /// The most hosts in one step. The previous program must know waves too, because it carries out the way back.
    fn wave_size(self) -> usize {
        let has_waves = self.open.terms.allowed.has(Capability::UpgradeWaves);
        if has_waves { (self.survey.desired.hosts.len() / WAVE_PART).max(1) } else { 1 }
    }

    /// The step for the first of these services: a config server alone, or agents whose hosts have no shard in common.
    fn switch(self, mut services: impl Iterator<Item = Service>, count_max: usize) -> Option<Next> {
        let first = services.next()?;
        let count = if matches!(first, Service::Agent(_)) { count_max } else { 1 };
        let mut shards = BTreeSet::new();
        let is_apart = |service: &Service| {
            let Service::Agent(host) = service else { return count == 1 };
            let own = self.survey.desired.shards_on(host);
            let is_apart = own.is_disjoint(&shards);
            shards.extend(own.into_iter().filter(|_| is_apart));
            is_apart
        };
        take([first].into_iter().chain(services).filter(is_apart).take(count).map(Step::Service))
    }

    /// The new program may be the cause of any trouble, so no trouble delays a step beyond the timeout.
    fn back(self, is_overdue: bool) -> Next {
        let Planner { survey, open } = self;
        if let Some(why) = self.unfinished_step().filter(|_| !is_overdue) {
            return Next::Wait(why);
        }
        let is_silent = |service: &Service| survey.report_on(open, service).is_none();
        let is_server = |service: &Service| matches!(service, Service::Server(_));
        let lacks_server = survey.services().any(|it| is_server(&it) && is_silent(&it));
        let left: Vec<Service> = survey.services().filter(|it| !self.has_arrived(it)).collect();
        let due = left.iter().filter(|service| {
            // The restart of a second config server could cost the majority.
            let is_risky = is_server(service) && lacks_server && !is_overdue;
            !is_silent(service) && !is_ordered(open, service) && !is_risky
        });
        if let Some(next) = self.switch(due.cloned(), self.wave_size()) {
            return next;
        }
        self.restart(is_overdue).unwrap_or_else(|| match left.first() {
            None => Next::Done,
            Some(first) => Next::Wait(match survey.services().find(is_silent) {
                Some(silent) => format!("{silent} does not report"),
                None => survey.failure(open, first).unwrap_or(format!("{first} restarts")),
            }),
        })
    }

    /// Whether a service works with the program of this direction.
    fn has_arrived(self, service: &Service) -> bool {
        let state = self.survey.report_on(self.open, service).map(|report| report.state);
        match self.open.stage {
            UpgradeStage::Back => {
                !self.open.switched.contains(service) || state == Some(ProgramState::Previous)
            }
            UpgradeStage::Forward | UpgradeStage::Trial => state == Some(ProgramState::New),
        }
    }

    /// Whether a node or proxy must restart. `None`: its agent has not changed its program yet.
    fn is_outdated(self, host: &str, name: &impl ToString) -> Option<bool> {
        let agent = Service::Agent(host.to_owned());
        let report = self.survey.report_on(self.open, &agent);
        // An agent that ran the new program before the upgrade has no previous program for its processes.
        let is_back = self.open.stage == UpgradeStage::Back;
        let report =
            report.filter(|it| !is_back || it.running.as_ref() != Some(&self.open.terms.sha256));
        let is_named = report.is_some_and(|report| report.outdated.contains(&name.to_string()));
        self.has_arrived(&agent).then_some(is_named)
    }

    fn percent(self) -> u8 {
        let State { nodes, proxies, .. } = self.survey.desired;
        let nodes = nodes.values().map(|node| self.is_outdated(&node.host, &node.id));
        let proxies = proxies.values().map(|proxy| self.is_outdated(&proxy.host, &proxy.id));
        let services = self.survey.services().map(|service| self.has_arrived(&service));
        let all: Vec<bool> =
            nodes.chain(proxies).map(|it| it == Some(false)).chain(services).collect();
        let done = all.iter().filter(|is_done| **is_done).count();
        u8::try_from(done * 100 / all.len().max(1)).unwrap_or(100)
    }

    /// The progress of the first service that does not have both programs yet.
    fn preparation(self) -> Option<String> {
        self.survey.services().find_map(|service| {
            match self.survey.report_on(self.open, &service) {
                None => Some(format!("{service} gets its orders")),
                Some(report) => (report.state == ProgramState::Preparing)
                    .then(|| format!("{service} {}", report.details)),
            }
        })
    }

    /// A node or proxy that has ended unasked under a new agent. An agent knows only the ends since its own start.
    fn crash(self) -> Option<String> {
        let Survey { desired, observed, .. } = self.survey;
        let crash = |name: String, host: &str, exit: &LastExit| {
            let is_switched = self.open.switched.contains(&Service::Agent(host.to_owned()));
            (exit.is_unexpected && is_switched && self.is_outdated(host, &name) == Some(false))
                .then(|| format!("{name} on host {host} {}", exit.how))
        };
        let mut nodes = desired.nodes.values().filter_map(|node| {
            crash(
                node.id.to_string(),
                &node.host,
                observed.nodes.get(&node.id)?.last_exit.as_ref()?,
            )
        });
        let mut proxies = desired.proxies.values().filter_map(|proxy| {
            let exit = observed.proxies.get(&proxy.id)?.last_exit.as_ref()?;
            crash(proxy.id.to_string(), &proxy.host, exit)
        });
        nodes.next().or_else(|| proxies.next())
    }

    /// Why the newest step is not complete.
    fn unfinished_step(self) -> Option<String> {
        self.unfinished(self.open.step.as_ref()?)
    }

    fn unfinished(self, step: &Step) -> Option<String> {
        let Survey { desired, observed, .. } = self.survey;
        let (has_restarted, trouble) = match step {
            Step::Wave(steps) => return steps.iter().find_map(|step| self.unfinished(step)),
            Step::Service(service) => {
                let is_removed = || self.survey.services().all(|other| other != *service);
                (self.has_arrived(service) || is_removed(), None)
            }
            Step::Proxy(id, old) => {
                let seen = observed.proxies.get(&desired.proxies.get(id)?.id);
                let has_ended = seen.is_some_and(|seen| seen.process.proves_death_of(*old));
                (has_ended, self.survey.proxy_trouble(*id))
            }
            Step::ReplaceProxy { old, .. } => {
                let mut ending = proxies::ending(desired, observed, self.survey.now);
                (!desired.proxies.contains_key(old) && ending.all(|id| id != *old), None)
            }
            Step::Node(id, old) => {
                let is_living =
                    |shard: &&Shard| desired.instance_of(shard.id).is_some_and(|it| !it.deleting);
                let shard =
                    desired.shard_of(*id).filter(is_living).filter(|it| it.nodes.contains(id))?;
                let seen = observed.nodes.get(id);
                let has_ended = seen.is_some_and(|seen| seen.process.proves_death_of(*old));
                (has_ended, self.survey.shard_trouble(shard))
            }
        };
        if has_restarted { trouble } else { Some(format!("{step} restarts")) }
    }

    /// The action for the next outdated proxies, or else nodes.
    fn restart(self, is_forced: bool) -> Option<Next> {
        self.restart_proxies(is_forced).or_else(|| self.restart_nodes(is_forced))
    }

    fn restart_proxies(self, is_forced: bool) -> Option<Next> {
        let Survey { desired, observed, .. } = self.survey;
        let (mut hosts, mut instances) = (BTreeSet::new(), BTreeSet::new());
        let outdated =
            desired.proxies.values().filter(|it| self.is_outdated(&it.host, &it.id) == Some(true));
        let steps = outdated.filter_map(|proxy| {
            let process = observed.proxies.get(&proxy.id)?.process.running()?;
            let hands_over = self.open.terms.allowed.has(Capability::ProxyHandover)
                && proxies::is_replaceable(desired, proxy);
            (instances.insert(&proxy.instance) && hosts.insert(&proxy.host)).then_some({
                if hands_over && !is_forced {
                    Step::ReplaceProxy { old: proxy.id, newest: ProxyId(desired.proxies_made) }
                } else {
                    Step::Proxy(proxy.id, process)
                }
            })
        });
        take(steps.take(self.wave_size()))
    }

    /// Replicas come first. A wave has only restarts, or only switchovers.
    fn restart_nodes(self, is_forced: bool) -> Option<Next> {
        let survey = self.survey;
        let nodes = survey.shards().flat_map(|it| survey.nodes(it).map(move |node| (it, node)));
        let mut outdated = Vec::from_iter(nodes.filter_map(|(shard, node)| {
            let process = survey.observed.nodes.get(&node.id)?.process.running()?;
            self.is_outdated(&node.host, &node.id)?.then_some((shard, node, process))
        }));
        outdated.sort_by_cached_key(|(shard, node, _)| {
            (shard.master() == Some(node.id), !survey.is_behind(shard, node.id))
        });
        let (mut hosts, mut shards) = (BTreeSet::new(), BTreeSet::new());
        outdated.retain(|(shard, node, _)| shards.insert(shard.id) && hosts.insert(&node.host));
        let mut actions = outdated.into_iter().map(|it| self.restart_node(it, is_forced));
        let first = actions.next()?;
        let others = actions.take(self.wave_size() - 1);
        match first {
            Next::Take(step) => {
                let others = others
                    .filter_map(|it| if let Next::Take(step) = it { Some(step) } else { None });
                take([step].into_iter().chain(others))
            }
            Next::Switchover(mut commands) => {
                let others = others.filter_map(|it| {
                    if let Next::Switchover(more) = it { Some(more) } else { None }
                });
                commands.extend(others.flatten());
                Some(Next::Switchover(commands))
            }
            other => Some(other),
        }
    }

    fn restart_node(
        self,
        (shard, node, process): (&Shard, &Node, ProcessId),
        is_forced: bool,
    ) -> Next {
        let take = Next::Take(Step::Node(node.id, process));
        // The restart of a replica that is not in sync takes no copy away.
        let is_needed = !self.survey.is_behind(shard, node.id);
        let must_wait = shard.switchover.is_some() || (is_needed && !is_forced);
        match self.survey.shard_trouble(shard).filter(|_| must_wait) {
            Some(why) => Next::Wait(why),
            None if shard.master() == Some(node.id) => match self.hand_over(shard) {
                Some(Next::Wait(_)) if is_forced => take,
                next => next.unwrap_or(take),
            },
            None => take,
        }
    }

    /// `None`: no replica may lead, and the user has accepted that the master restarts in place.
    fn hand_over(self, shard: &Shard) -> Option<Next> {
        let Survey { desired, observed, now } = self.survey;
        if let Some(master) = self.survey.replaceable_master(shard) {
            let change = PlacementChange::Move {
                shard: shard.id,
                epoch: shard.epoch,
                node: master.id,
                host: master.host.clone(),
                reason: "an upgrade replaces the master, which has no disk".to_owned(),
                taken: ports::foreign(observed, &[], [master.host.as_str()].into_iter()),
            };
            return Some(Next::Switchover(vec![change.into()]));
        }
        let may_lead = |node: &Node| self.survey.may_lead(shard, node);
        let Some(target) = successor(desired, observed, shard, now, may_lead) else {
            let none = || format!("no replica of {} of {} can take over", shard.id, shard.instance);
            let why = self.survey.indexing(shard).unwrap_or_else(none);
            let must_wait = !self.open.terms.force || self.survey.nodes(shard).any(may_lead);
            return must_wait.then_some(Next::Wait(why));
        };
        Some(Next::Switchover(vec![Command::StartSwitchover {
            shard: shard.id,
            epoch: shard.epoch,
            target,
            timeout_ms: TIMEOUT_DEFAULT_MS,
            cause: Cause::Requested,
            reason: "an upgrade restarts the master".to_owned(),
        }]))
    }
}

/// A single step stays a single step, which every version can read.
fn take(steps: impl Iterator<Item = Step>) -> Option<Next> {
    let mut steps = Vec::from_iter(steps);
    if steps.len() > 1 { Some(Step::Wave(steps)) } else { steps.pop() }.map(Next::Take)
}
