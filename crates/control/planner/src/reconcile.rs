//! Compares what is desired with what was seen and says what to commit. Pure: the same input gives the same plan,
//! whoever leads; nothing is remembered between two calls but what is in the arguments.
//!
//! Every command carries the epoch for which it was made, so a plan that comes too late changes nothing.

use base::Tick;

use crate::certificates::rotation;
use crate::config_recovery::{recall, settle, takeover};
use crate::import::cutover;
use crate::instances::skew;
use crate::mastership::plan::look_after;
use crate::mastership::preference;
use crate::observed::Observed;
use crate::placement::facts::note_facts;
use crate::placement::{proxies, refill, relocation};
use crate::restore::{lost, recovery, recycle_bin};
use crate::state::{Command, State};
use crate::{backups, capabilities, drills, edition, global, resharding};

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
    plan.extend(skew::step(desired, observed));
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
    plan.extend(takeover::forget_host(desired, observed, now));
    plan.extend(capabilities::step(desired, observed));
    plan.extend(global::plan::step(desired, observed, now));
    plan.extend(drills::end(desired, observed, now));
    plan.extend(cutover::step(desired, observed, now));
    plan.extend(crate::migration::view::step(desired, observed, now));
    plan.extend(backups::step(desired, observed, now));
    plan.extend(recovery::step(desired, observed, now));
    plan.extend(recycle_bin::step(desired, observed, now));
    for instance in desired.instances.values().filter(|instance| instance.deleting) {
        if relocation::left(desired, observed, instance, now).next().is_none() {
            plan.push(Command::PurgeInstance { name: instance.name.clone() });
        }
    }
    plan.retain(|command| !takeover::drops_writes(desired, observed, command, now));
    if plan.is_empty() {
        let next = refill::step(desired, observed, now);
        plan.extend(next.or_else(|| preference::spread(desired, observed, now)));
    }
    plan
}
