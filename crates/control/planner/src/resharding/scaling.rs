//! What has to be done to give an instance another size, or why that cannot be. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::{Edition, PROXIES, SHARDS, ScaleRequest};
use base::text::size;
use base::{Durability, ShardId, SlotSet};

use crate::exclusions::Feature;
use crate::instances::fit;
use crate::observed::Observed;
use crate::resharding::balance::{self, Transfer};
use crate::resharding::model::SlotChange;
use crate::state::{Command, Instance, Shard, State};

/// The way from one size to another.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    pub commands: Vec<Command>,
    /// The same in words.
    pub steps: Vec<String>,
}

impl Plan {
    fn add(&mut self, command: Command, step: String) {
        self.commands.push(command);
        self.steps.push(step);
    }
}

/// Only what differs from how the instance is meant to be already. The error is for the person who asked.
pub fn plan(desired: &State, instance: &Instance, wanted: &ScaleRequest) -> Result<Plan, String> {
    let mut plan = Plan::default();
    if let Some(shards) = wanted.shards {
        change_shards(desired, instance, shards, &mut plan)?;
    }
    if let Some(replicas) = wanted.replicas {
        change_replicas(desired, instance, replicas, &mut plan)?;
    }
    if let Some(proxies) = wanted.proxies {
        change_proxies(instance, proxies, &mut plan)?;
    }
    Ok(plan)
}

/// The proposer adds what new shards need.
fn change_shards(
    desired: &State,
    instance: &Instance,
    wanted: u16,
    plan: &mut Plan,
) -> Result<(), String> {
    let (name, edition) = (&instance.name, instance.edition);
    if edition != Edition::Cluster {
        return match wanted {
            1 => Ok(()),
            _ => Err(format!(
                "instance {name} is of the {edition} edition, which has one shard: `pollux instance set {name} --edition cluster` first"
            )),
        };
    }
    if !SHARDS.contains(&wanted) {
        return Err(format!("shards: {} to {}", SHARDS.start(), SHARDS.end()));
    }
    if desired.unsure.contains(name) {
        return Err(format!(
            "the config servers know an older state of instance {name}, and wait for all hosts to say which shard has which slots"
        ));
    }
    desired.check_may_begin(instance, Feature::Scaling).map_err(|refusal| refusal.to_string())?;
    if !desired.is_scaled_to(instance, wanted.into()) {
        let (silent, taken) = (BTreeSet::new(), BTreeSet::new());
        let (name, hash_seeds) = (name.clone(), Vec::new());
        let change = SlotChange::SetShards { name, shards: wanted, hash_seeds, silent, taken };
        let scaling = desired.scalings.get(&instance.name);
        let now = scaling.map_or(instance.shards.len(), |scaling| scaling.parts.len());
        plan.add(Command::ChangeSlots(change), format!("shards: {now} -> {wanted}"));
    }
    Ok(())
}

/// Which slots change their shard until there are `shards` of them, in words, with about how much data that is.
pub fn moves(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    shards: u16,
) -> Vec<String> {
    let wanted = usize::from(shards);
    let its = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let mut slots: BTreeMap<ShardId, SlotSet> =
        its.map(|shard| (shard.id, shard.slots.clone())).collect();
    for one in desired.moves.values().filter(|one| instance.shards.contains(&one.from)) {
        balance::give(&mut slots, one.from, one.to, &one.slots);
    }
    // The numbers that new ones will have.
    let missing = u32::try_from(wanted.saturating_sub(slots.len())).unwrap_or(0);
    let next = (0..missing).map(|more| ShardId(desired.shards_made + more));
    slots.extend(next.map(|id| (id, SlotSet::default())));
    let held: BTreeMap<ShardId, usize> =
        slots.iter().map(|(id, slots)| (*id, slots.len())).collect();
    let known = desired.scalings.get(&instance.name).filter(|scaling| scaling.given_up.is_none());
    let known = known.map(|scaling| &scaling.parts);
    let known = known.filter(|parts| parts.len() == wanted).cloned();
    let parts = known.unwrap_or_else(|| balance::parts(&held, wanted));
    let mut told = Vec::new();
    for transfer @ Transfer { from, to, slots: count } in balance::transfers(&held, &parts) {
        let moved = balance::carry_out(&mut slots, transfer);
        let bytes = bytes_of(desired, observed, from, count);
        let about = bytes.map_or(String::new(), |bytes| format!(", about {}", size(bytes as f64)));
        told.push(format!("{from} -> {to}: {count} slots{about} ({moved})"));
    }
    told
}

/// What so many slots of the shard take in memory, if they are like its others.
fn bytes_of(desired: &State, observed: &Observed, id: ShardId, slots: usize) -> Option<u64> {
    let shard: &Shard = desired.shards.get(&id)?;
    let usage = fit::usage_of(observed, shard)?.part(slots as u64, shard.slots.len() as u64);
    Some(usage.data_bytes).filter(|bytes| *bytes > 0)
}

fn change_replicas(
    desired: &State,
    instance: &Instance,
    wanted: u8,
    plan: &mut Plan,
) -> Result<(), String> {
    let wanted = instance.edition.replicas(Some(wanted)).map_err(|error| error.to_string())?;
    if wanted == 0 && instance.durability == Durability::Strict {
        return Err("durability strict needs a replica: without one nothing is written".to_owned());
    }
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let replicas: Vec<usize> = shards.map(|shard| shard.nodes_wanted().saturating_sub(1)).collect();
    if replicas.iter().all(|replicas| *replicas == usize::from(wanted)) {
        return Ok(());
    }
    let now = replicas.iter().max().copied().unwrap_or(0);
    let command = Command::SetReplicas { name: instance.name.clone(), replicas: wanted };
    plan.add(command, format!("replicas of each shard: {now} -> {wanted}"));
    Ok(())
}

fn change_proxies(instance: &Instance, wanted: u16, plan: &mut Plan) -> Result<(), String> {
    if instance.edition != Edition::Cluster {
        return Err(format!(
            "instance {} is of the {} edition, which has no proxies",
            instance.name, instance.edition
        ));
    }
    if !PROXIES.contains(&wanted) {
        return Err(format!("proxies: {} to {}", PROXIES.start(), PROXIES.end()));
    }
    if wanted != instance.proxies {
        let command = Command::SetProxies { name: instance.name.clone(), proxies: wanted };
        plan.add(command, format!("proxies: {} -> {wanted}", instance.proxies));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use api::Place;
    use base::{Tick, UnixMs};

    use super::*;
    use crate::state::Proposal;

    /// `shop` has two shards with a replica each, and two proxies, on hosts a and b; `cache` is of the standard edition.
    fn state() -> State {
        let mut state = State::default();
        let mut apply = |command| {
            state.apply(&Proposal { at: UnixMs(1), command }).expect("a good command");
        };
        for (host, last) in [("a", 1), ("b", 2)] {
            let place = Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
            apply(Command::JoinHost { host: host.into(), place });
        }
        let create = |name: &str, edition: Edition, port: u16| Command::CreateInstance {
            name: name.into(),
            edition,
            replicas: 1,
            endpoint: format!("host:{port}"),
            params: BTreeMap::new(),
            durability: Durability::Strict,
            hash_seed: 1,
            share_hosts: false,
            silent: Default::default(),
        };
        apply(create("cache", Edition::Standard, 6379));
        apply(Command::CreateCluster {
            instance: Box::new(create("shop", Edition::Cluster, 6400)),
            hash_seeds: vec![1, 2],
            proxies: 2,
            taken: Default::default(),
        });
        state
    }

    #[test]
    fn people_see_which_slots_will_move() {
        let (state, observed) = (state(), Observed::new(Tick(0)));
        let moves = |shards: u16| moves(&state, &observed, &state.instances["shop"], shards);
        assert_eq!(moves(2), [""; 0]);
        assert_eq!(moves(1), ["shard-2 -> shard-1: 8192 slots (8192-16383)"]);
        let grown = moves(4);
        assert_eq!(grown.len(), 2, "{grown:?}");
        assert_eq!(grown[0], "shard-1 -> shard-3: 4096 slots (4096-8191)");
    }

    #[test]
    fn only_what_differs_is_done_and_only_what_is_possible() {
        let size = |shards, replicas, proxies| ScaleRequest {
            shards,
            replicas,
            proxies,
            ..ScaleRequest::default()
        };
        let mut state = state();
        for (name, wanted, expect) in [
            ("shop", size(None, None, None), Ok("")),
            ("shop", size(Some(2), Some(1), Some(2)), Ok("")),
            ("shop", size(None, None, Some(3)), Ok("proxies: 2 -> 3")),
            ("shop", size(None, Some(2), None), Ok("replicas of each shard: 1 -> 2")),
            ("shop", size(Some(5), None, Some(3)), Ok("shards: 2 -> 5, proxies: 2 -> 3")),
            ("shop", size(Some(0), None, None), Err("1 to 1024")),
            ("shop", size(None, None, Some(0)), Err("1 to 1024")),
            ("shop", size(None, Some(6), None), Err("0 to 5")),
            ("shop", size(None, Some(0), None), Err("strict needs a replica")),
            ("cache", size(Some(1), Some(1), None), Ok("")),
            ("cache", size(Some(2), None, None), Err("set cache --edition cluster")),
            ("cache", size(None, None, Some(1)), Err("has no proxies")),
            ("cache", size(None, Some(0), None), Err("1 to 5")),
        ] {
            let found = plan(&state, &state.instances[name], &wanted);
            match (found, expect) {
                (Ok(plan), Ok(steps)) => assert_eq!(plan.steps.join(", "), steps, "{wanted:?}"),
                (Err(why), Err(expect)) => assert!(why.contains(expect), "{wanted:?}: {why}"),
                (found, _) => panic!("{name} {wanted:?}: {found:?}, not {expect:?}"),
            }
        }
        // There are only two hosts, and nobody has said that nodes may share one.
        let more = plan(&state, &state.instances["shop"], &size(None, Some(2), None));
        let [command] = &more.expect("possible").commands[..] else { panic!("one command") };
        let refused = state.apply(&Proposal { at: UnixMs(1), command: command.clone() });
        assert!(refused.expect_err("too few hosts").to_string().contains("need 3 hosts"));
    }
}
