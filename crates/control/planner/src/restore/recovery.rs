//! Recovery: what hosts can restore together, the instance that gets it, and when it takes the place of another one. Pure.
//!
//! ```text
//!   RecoveryPlan of each host --join--> one plan --restoration--> command --> nodes with seeds --step--> Exchange
//! ```

use std::collections::{BTreeMap, BTreeSet};

use api::{Description, Edition, KeysOutcome, NodePhase, RecoveryPlan, Seed, ShardPlan, is_shared};
use base::{NodeId, ShardId, SlotSet, Tick, UnixMs};

use crate::backups::model::BackupChange;
use crate::mastership::vip;
use crate::observed::Observed;
use crate::placement::model::Proxy;
use crate::restore;
use crate::restore::model::{Restoration, SeededShard};
use crate::state::{Command, Instance, Shard, State};

/// An instance that is to take the place of `NAME` is called `NAME` with this behind it, which nobody else can be.
const STAND_IN: &str = ".restored";

/// The name of the instance that is to take the place of another one.
pub fn stand_in(name: &str) -> String {
    format!("{name}{STAND_IN}")
}

/// What several hosts can restore together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joined {
    pub plan: RecoveryPlan,
    /// By shard of the plan: hosts that say that they have its data.
    pub hosts: BTreeMap<ShardId, BTreeSet<String>>,
}

/// The newest time as of which the hosts have all slots. Plans of a later time are to be made again for it. `None`: slots are missing.
pub fn common_time(plans: &BTreeMap<String, RecoveryPlan>) -> Option<UnixMs> {
    let times: BTreeSet<UnixMs> = plans.values().map(|plan| plan.at_ms).collect();
    let has_all = |time: &UnixMs| {
        let mut slots = SlotSet::default();
        let shards =
            plans.values().filter(|plan| plan.at_ms >= *time).flat_map(|plan| &plan.shards);
        shards.flat_map(|shard| shard.slots.iter()).for_each(|slot| slots.insert(slot));
        slots == SlotSet::all()
    };
    times.into_iter().rev().find(has_all)
}

/// Puts the plans of hosts together that are of the newest common time. `None`: slots are missing.
pub fn join(plans: &BTreeMap<String, RecoveryPlan>) -> Option<Joined> {
    let time = common_time(plans)?;
    let of_then = || plans.iter().filter(move |(_, plan)| plan.at_ms == time);
    let mut shards: BTreeMap<ShardId, ShardPlan> = BTreeMap::new();
    for shard in of_then().flat_map(|(_, plan)| &plan.shards) {
        // An archive may end before that of another host.
        let known = shards.entry(shard.shard).or_insert_with(|| shard.clone());
        if shard.end > known.end {
            *known = shard.clone();
        }
    }
    let has = |plan: &RecoveryPlan, wanted: &ShardPlan| plan.shards.contains(wanted);
    let hosts = shards.values().map(|shard| {
        let hosts = of_then().filter(|(_, plan)| has(plan, shard)).map(|(host, _)| host.clone());
        (shard.shard, hosts.collect())
    });
    let hosts: BTreeMap<ShardId, BTreeSet<String>> = hosts.collect();
    let (_, first) = of_then().next()?;
    let plan = RecoveryPlan { shards: shards.into_values().collect(), ..first.clone() };
    let joined = Joined { plan, hosts };
    let parts = joined.by_host();
    let bytes = parts.keys().filter_map(|host| plans.get(host)).map(|plan| plan.bytes).sum();
    Some(Joined { plan: RecoveryPlan { bytes, ..joined.plan }, hosts: joined.hosts })
}

impl Joined {
    /// Goes on without this copy. `false`: it was the only one.
    pub fn do_without(&mut self, damage: &Damage) -> bool {
        let hosts = self.hosts.get_mut(&damage.shard);
        hosts.is_some_and(|hosts| hosts.remove(&damage.host) && !hosts.is_empty())
    }

    /// For work that hosts do beside each other: as few of them as possible, each with its part of the plan.
    pub fn by_host(&self) -> BTreeMap<String, RecoveryPlan> {
        let mut left: BTreeMap<ShardId, &ShardPlan> =
            self.plan.shards.iter().map(|shard| (shard.shard, shard)).collect();
        let mut parts = BTreeMap::new();
        while !left.is_empty() {
            let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
            for shard in left.keys() {
                self.hosts.get(shard).into_iter().flatten().for_each(|host| {
                    *counts.entry(host).or_default() += 1;
                });
            }
            let Some((host, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else { break };
            let is_there =
                |shard: &ShardId| self.hosts.get(shard).is_some_and(|it| it.contains(host));
            let shards: Vec<ShardPlan> = left
                .values()
                .filter(|shard| is_there(&shard.shard))
                .map(|shard| (*shard).clone())
                .collect();
            left.retain(|shard, _| !is_there(shard));
            parts.insert(host.clone(), RecoveryPlan { shards, ..self.plan.clone() });
        }
        parts
    }
}

/// What a recovery is to become.
#[derive(Clone, Copy, Debug)]
pub struct Wish<'a> {
    pub name: &'a str,
    pub endpoint: &'a str,
    /// The instance whose place it takes.
    pub replaces: Option<&'a str>,
    /// From which store, and of which cluster.
    pub store: &'a str,
    pub cluster: base::ClusterId,
    /// Deadlines of keys are later by so much.
    pub shift_ms: u64,
    /// Hosts that were not heard of lately, and ports that other programs have.
    pub silent: &'a BTreeSet<String>,
    pub taken: &'a BTreeSet<u16>,
}

/// The instance that gets the data. One that takes the place of another has the size and the settings that this one has now; else they are
/// as they were.
pub fn restoration(desired: &State, joined: &Joined, wish: Wish<'_>) -> Restoration {
    let RecoveryPlan { instance: then, shards, at_ms, .. } = &joined.plan;
    let replaced = wish.replaces.and_then(|name| desired.instances.get(name));
    let now = replaced.and_then(|instance| desired.description_of(instance));
    let described: &Description = now.as_ref().unwrap_or(then);
    let edition = if shards.len() > 1 { Edition::Cluster } else { described.edition };
    let mut params = described.params.clone();
    // It would be another one's as long as both are there.
    params.remove("tls-port");
    params.remove("tls-required");
    // A new instance has no readers. In place, the exchange passes the feeds on.
    params.remove(protocol::parameters::FEEDS);
    let is_cluster = edition == Edition::Cluster;
    let mut specs = desired.all_specs().into_iter();
    let spec = specs.find(|spec| Some(&spec.name) == described.spec.as_ref());
    let spec = spec.filter(|spec| (spec.edition() == Edition::Cluster) == is_cluster);
    let seeded = |shard: &ShardPlan| SeededShard {
        seed: Seed {
            store: wish.store.to_owned(),
            cluster: wish.cluster,
            timeline: then.timeline,
            shard: shard.shard,
            end: shard.end,
            shift_ms: wish.shift_ms,
        },
        slots: shard.slots.clone(),
        hosts: match is_shared(wish.store) {
            true => BTreeSet::new(),
            false => joined.hosts.get(&shard.shard).cloned().unwrap_or_default(),
        },
    };
    Restoration {
        instance: Command::CreateInstance {
            name: wish.name.to_owned(),
            edition,
            replicas: described.replicas,
            endpoint: wish.endpoint.to_owned(),
            params,
            durability: described.durability,
            hash_seed: then.hash_seed,
            // After the loss of a site there may be fewer hosts. They are spread when others join.
            share_hosts: true,
            silent: wish.silent.clone(),
        },
        shards: shards.iter().map(seeded).collect(),
        proxies: if is_cluster { described.proxies.max(1) } else { 0 },
        users: described.users.clone(),
        spec,
        policy: described.policy.clone().unwrap_or_default(),
        taken: wish.taken.clone(),
        replaces: wish.replaces.map(str::to_owned),
        what: format!("the data of {} as of {}", then.name, base::calendar::DateTime::of(*at_ms)),
        access_of: wish.replaces.unwrap_or(&then.name).to_owned(),
    }
}

/// Instances that take the place of others now.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let ready = desired.replacing.iter().filter(|(name, replaced)| {
        let instances = desired.instances.get(*name).zip(desired.instances.get(*replaced));
        instances.is_some_and(|(new, old)| is_as_safe(desired, observed, new, old, now))
    });
    let exchange = |(name, _): (&String, &String)| BackupChange::Exchange { name: name.clone() };
    ready.map(exchange).map(Command::ChangeBackups).collect()
}

fn shards<'a>(desired: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a Shard> {
    instance.shards.iter().filter_map(|id| desired.shards.get(id))
}

/// Whether the new instance serves, and has as many complete copies of its data as it should, or as the other one has.
fn is_as_safe(
    desired: &State,
    observed: &Observed,
    new: &Instance,
    old: &Instance,
    now: Tick,
) -> bool {
    let copies = |shard: &Shard| {
        let is_complete = |id: &&NodeId| shard.in_sync.contains(id);
        shard.nodes.iter().filter(is_complete).count()
    };
    let before = shards(desired, old).map(copies).min().unwrap_or(0).max(1);
    let has_enough = |shard: &Shard| copies(shard) >= shard.nodes_wanted().min(before);
    !new.deleting
        && !old.deleting
        && !desired.is_loading_file(&new.name)
        && !restore::has_lapsed(desired, new, observed.backups.time)
        && serves(desired, observed, new, now)
        && restore::has_same_proxies(desired, observed, new, now)
        && shards(desired, new).all(has_enough)
}

/// Whether clients would be served at the endpoint of the instance.
pub fn serves(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> bool {
    let is_cluster = instance.edition == Edition::Cluster;
    let has_master = |shard: &Shard| {
        let master = observed.live_master(desired, shard, now);
        master.is_some_and(|master| {
            master.phase == NodePhase::Ready && (is_cluster || observed.is_open(desired, master))
        })
    };
    let is_at_endpoint = |proxy: &Proxy| {
        let seen = observed.proxies.get(&proxy.id).filter(|seen| seen.serves());
        let listens = seen.and_then(|seen| seen.state.as_ref()?.listens);
        listens.is_some_and(|at| desired.address_on(instance, &proxy.host) == Some(at))
    };
    let is_reached = || {
        desired.proxies_of(&instance.name).any(is_at_endpoint)
            && vip::status(observed, instance, now).is_none_or(|vip| !vip.hosts.is_empty())
    };
    shards(desired, instance).all(has_master) && (!is_cluster || is_reached())
}

/// How far an instance is that gets its data from a store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    pub percent: u8,
    pub text: String,
    /// What a host says that keeps it from going on.
    pub trouble: Option<String>,
    /// Of its first data: to try again is of no use.
    pub damage: Option<Damage>,
}

/// A file of a store is damaged or missing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    /// Where it was read.
    pub host: String,
    /// Whose data it was, of those in the store.
    pub shard: ShardId,
    /// It names the file.
    pub why: String,
}

/// What keeps a node of the instance from its first data for good.
fn damage(desired: &State, observed: &Observed, instance: &Instance) -> Option<Damage> {
    shards(desired, instance).find_map(|shard| {
        let seed = desired.seeds.get(&shard.id)?;
        shard.nodes.iter().find_map(|id| {
            let seen = observed.nodes.get(id).filter(|seen| !seen.lost_data)?;
            let (why, host) = (seen.damage.clone()?, desired.nodes.get(id)?.host.clone());
            Some(Damage { host, shard: seed.shard, why })
        })
    })
}

/// See [`Progress`]. Half of the way is behind it when each shard has a master, the rest when the replicas are complete.
pub fn progress(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> Progress {
    let all = instance.shards.len().max(1);
    let nodes = || {
        let ids = shards(desired, instance).flat_map(|shard| &shard.nodes);
        ids.filter_map(|id| Some((*id, observed.nodes.get(id)?)))
    };
    let trouble = nodes().find_map(|(id, seen)| {
        let told = seen.state.as_ref().and_then(|state| state.error.as_ref());
        seen.error.as_ref().or(told).map(|error| format!("{id}: {error}"))
    });
    let damage = damage(desired, observed, instance);
    let led = shards(desired, instance);
    let led = led.filter(|shard| observed.live_master(desired, shard, now).is_some()).count();
    if led < all {
        let under_way = || nodes().filter_map(|(_, seen)| seen.seeding.as_ref());
        let mut text = match all {
            1 => "gets its data from the store".to_owned(),
            all => format!("gets its data from the store: {led} of {all} shards have it"),
        };
        if let Some(seeding) = under_way().min_by_key(|seeding| seeding.percent) {
            text.push_str(&format!("; {}, {} %", seeding.doing, seeding.percent));
        }
        let done = led * 100 + under_way().map(|it| usize::from(it.percent)).sum::<usize>();
        return Progress { percent: share(done, all * 100, 10, 50), text, trouble, damage };
    }
    let wanted: usize = shards(desired, instance).map(Shard::nodes_wanted).sum();
    let complete: usize = shards(desired, instance)
        .map(|shard| shard.nodes.iter().filter(|id| shard.in_sync.contains(id)).count())
        .sum();
    let text = format!("has its data; {complete} of {wanted} copies are complete");
    Progress { percent: share(complete, wanted.max(1), 50, 99), text, trouble, damage }
}

/// A part of the way between two percentages.
fn share(done: usize, all: usize, from: usize, to: usize) -> u8 {
    u8::try_from(from + (to - from) * done.min(all) / all).unwrap_or(100)
}

/// What several hosts did to the keys of an instance.
pub fn sum(outcomes: impl IntoIterator<Item = KeysOutcome>) -> KeysOutcome {
    let add = |mut sum: KeysOutcome, one: KeysOutcome| {
        sum.added += one.added;
        sum.changed += one.changed;
        sum.removed += one.removed;
        sum.equal += one.equal;
        sum.examples.added.extend(one.examples.added);
        sum.examples.changed.extend(one.examples.changed);
        sum.examples.removed.extend(one.examples.removed);
        restore::add_memory(&mut sum.memory, one.memory);
        for warning in one.warnings {
            if !sum.warnings.contains(&warning) {
                sum.warnings.push(warning);
            }
        }
        sum
    };
    outcomes.into_iter().fold(KeysOutcome::default(), add)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Plans of hosts: `a@5 0:7 1:9` is one of host a as of 5 ms, with shards up to these ops. Of two shards each has half of the slots.
    fn plans(text: &str) -> BTreeMap<String, RecoveryPlan> {
        let plan = |text: &str| {
            let mut words = text.split_whitespace();
            let (host, at) = words.next().and_then(|word| word.split_once('@')).expect("HOST@TIME");
            let shards = words.map(|word| {
                let (shard, op) = word.split_once(':').expect("SHARD:OP");
                let shard: u32 = shard.parse().expect("a number");
                let slots = SlotSet::part(shard as usize, 2);
                json!({"shard": ShardId(shard), "end": format!("1-{op}"), "slots": slots})
            });
            let shards: Vec<serde_json::Value> = shards.collect();
            let plan = json!({
                "instance": {
                    "name": "shop", "timeline": "shard-0", "edition": "cluster", "durability": "async", "replicas": 1,
                    "params": {}, "users": {}, "hash_seed": 1, "shards": [],
                },
                "shards": shards, "at_ms": at.parse::<u64>().expect("ms"), "bytes": 10,
            });
            (host.to_owned(), serde_json::from_value(plan).expect("a plan"))
        };
        text.split(',').map(plan).collect()
    }

    #[test]
    fn hosts_restore_together_what_none_has_alone() {
        for (text, expect) in [
            ("a@5 0:7 1:9", "5: 0-7 on a, 1-9 on a; 10 bytes"),
            ("a@5 0:7, b@5 1:9", "5: 0-7 on a, 1-9 on b; 20 bytes"),
            // One that was away has an older time, and is not needed.
            ("a@5 0:7 1:9, b@3 0:4 1:5", "5: 0-7 on a, 1-9 on a; 10 bytes"),
            // Its archive ends earlier, though it is of the same time.
            ("a@5 0:7 1:9, b@5 0:6 1:9", "5: 0-7 on a, 1-9 on a+b; 10 bytes"),
            ("a@5 0:7", "slots are missing"),
        ] {
            let found = join(&plans(text)).map(|Joined { plan, hosts }| {
                let shards = plan.shards.iter().map(|shard| {
                    let hosts: Vec<&str> = hosts[&shard.shard].iter().map(String::as_str).collect();
                    format!("{}-{} on {}", shard.shard.0, shard.end.opid, hosts.join("+"))
                });
                let shards: Vec<String> = shards.collect();
                format!("{}: {}; {} bytes", plan.at_ms.0, shards.join(", "), plan.bytes)
            });
            assert_eq!(found.as_deref().unwrap_or("slots are missing"), expect, "{text}");
        }
    }

    #[test]
    fn another_host_stands_in_for_a_damaged_copy() {
        let mut joined = join(&plans("a@5 0:7 1:9, b@5 0:7")).expect("a plan");
        let damage = |host: &str, shard: u32| {
            let (host, why) = (host.to_owned(), String::new());
            Damage { host, shard: ShardId(shard), why }
        };
        assert!(!joined.do_without(&damage("a", 1)), "nobody else has it");
        assert!(joined.do_without(&damage("a", 0)));
        assert!(!joined.do_without(&damage("b", 0)));
    }

    #[test]
    fn hosts_whose_times_differ_agree_on_the_newest_that_is_enough() {
        for (text, expect) in [
            ("a@5 0:7, b@4 1:9", Some(4)),
            ("a@5 0:7, b@5 1:9, c@4 0:1 1:1", Some(5)),
            ("a@5 0:7, b@3 1:9, c@4 1:9", Some(4)),
            ("a@5 0:7, b@4 0:9", None),
        ] {
            assert_eq!(common_time(&plans(text)).map(|time| time.0), expect, "{text}");
        }
    }
}
