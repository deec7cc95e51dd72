//! Cutover: an instance replaces the server whose data it has imported. Decides when that is safe, which facts are kept in case
//! the source is lost, and how a cutover ends if its operation was lost with the leader.
//!
//! ```text
//!   operation:  SetEnding(Fence) --> is_complete --> EndSource        anything else: SetEnding(No)
//!   no operation is known:   [`step`] of the next leader does one or the other
//!   the source dies:         NoteCopy --> a person says so --> LoseSource
//! ```

use api::{Ending, SourceState, SourceStop};
use base::Tick;

use crate::observed::{Observed, SeenNode};
use crate::state::{Command, Shard, State};

/// How long a cutover without a request waits for the last write, ms. Nobody can write meanwhile.
const ORPHAN_MS: u64 = 10_000;
/// A source that says nothing for so long does not answer. It is asked once a second.
pub const LOST_MS: u64 = 3_000;
/// The same while its connection stands: it may be busy with a long command.
const HUNG_MS: u64 = 10_000;

/// What the master of the instance says of the source; `None`: the master does not answer.
pub fn report<'a>(
    desired: &State,
    observed: &'a Observed,
    name: &str,
    now: Tick,
) -> Option<&'a SourceState> {
    let instance = desired.instances.get(name)?;
    let shard = desired.shards.get(instance.shards.first()?)?;
    observed.live_master(desired, shard, now)?.source.as_ref()
}

/// Whether the source takes no more writes, and the instance has the last one.
pub fn is_complete(desired: &State, observed: &Observed, name: &str, now: Tick) -> bool {
    let ending = desired.sources.get(name).map(|source| source.ending);
    let told = report(desired, observed, name, now);
    let Some((ending, told)) = ending.zip(told) else { return false };
    ending != Ending::No
        && told.ending == ending
        && told.is_complete
        && told.differing_keys == Some(0)
        && is_of_this_order(desired, observed, name)
}

/// Whether the source has confirmed, since the cutover was given up, that it takes writes again.
pub fn is_unfenced(desired: &State, observed: &Observed, name: &str, now: Tick) -> bool {
    report(desired, observed, name, now).is_some_and(|told| told.is_unfenced)
        && is_of_this_order(desired, observed, name)
}

/// An answer from before the order may be of an earlier cutover, after which the source took writes again.
fn is_of_this_order(desired: &State, observed: &Observed, name: &str) -> bool {
    let ordered = desired.copies.get(name).map_or(0, |copy| copy.ordered);
    let instance = desired.instances.get(name);
    let shard = instance.and_then(|it| desired.shards.get(it.shards.first()?));
    let master = shard.and_then(Shard::master);
    let seen: Option<&SeenNode> = master.and_then(|node| observed.nodes.get(&node));
    seen.is_some_and(|seen| seen.revision >= ordered)
}

/// For people: what is wrong with the source of the instance, and what to do if it does not come back.
pub(crate) fn concern(desired: &State, name: &str, source: &SourceState) -> Option<String> {
    let copy = desired.copies.get(name).copied().unwrap_or_default();
    let what = source.concern();
    if matches!(source.stopped, Some(SourceStop::WriteFailed | SourceStop::PartOfCluster))
        && copy.lost_at.is_none()
    {
        return what.map(|what| format!("{what}. {}", remedy_of_stop(name, source)));
    }
    if copy.lost_at.is_none() {
        return what;
    }
    let SourceState { host, port, .. } = source;
    let what = what.unwrap_or_else(|| format!("redis://{host}:{port} does not answer"));
    let remedy = match copy.is_whole {
        true => format!(
            "let the instance take writes with the data that it has: `pollux instance cutover {name} --source-lost`"
        ),
        false => format!(
            "remove the instance, which does not have all data: `pollux instance delete {name} --yes`"
        ),
    };
    Some(format!("{what}. If that server is gone for good, {remedy}"))
}

/// What a person can do about an instance that has stopped following.
pub fn remedy_of_stop(name: &str, source: &SourceState) -> String {
    let delete = format!("`pollux instance delete {name} --yes`");
    match source.stopped {
        Some(SourceStop::SourceEmptied) => format!(
            "To keep the data of the instance: `pollux instance cutover {name} --source-lost`. To take that of the source: {delete}, and create it again"
        ),
        Some(SourceStop::PartOfCluster) => {
            format!(
                "A Redis Cluster with several shards cannot be imported: {delete}, then `pollux migrate start`"
            )
        }
        Some(SourceStop::WriteFailed) | None => format!(
            "The source is as it was. Remove the instance with {delete}, stop the writers that send such commands, and create it again"
        ),
    }
}

/// The next commands for all instances that follow a source.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let mut plan = Vec::new();
    for (name, source) in &desired.sources {
        plan.extend(note(desired, observed, name, now));
        let tables = [&desired.operations, &observed.work.operations];
        if source.ending == Ending::No || tables.iter().any(|table| table.has_cutover(name)) {
            continue;
        }
        let is_sound = |told: &SourceState| told.overflow().or(told.difference()).is_none();
        if is_complete(desired, observed, name, now)
            && report(desired, observed, name, now).is_some_and(is_sound)
        {
            plan.push(Command::EndSource { name: name.clone() });
        } else if now.ms_since(observed.leading_since) >= ORPHAN_MS {
            plan.push(Command::SetEnding { name: name.clone(), ending: Ending::No });
        }
    }
    plan
}

/// What is to be known of the copy when the source is lost, and perhaps the master that followed it as well.
fn note(desired: &State, observed: &Observed, name: &str, now: Tick) -> Option<Command> {
    let told = report(desired, observed, name, now)?;
    let known = desired.copies.get(name).copied().unwrap_or_default();
    let is_part = told.stopped == Some(SourceStop::PartOfCluster);
    let is_whole = !is_part && (told.is_following() || (known.is_whole && !told.is_replacing));
    // A server answers at that address, but the data is gone from there.
    let is_emptied = told.stopped == Some(SourceStop::SourceEmptied);
    let was_lost = known.lost_at.is_some();
    let is_lost = match told.silent_ms {
        _ if is_emptied => true,
        Some(ms) if told.is_following() => ms >= HUNG_MS,
        Some(ms) => ms >= LOST_MS,
        // This master has never heard it, and may not have tried yet.
        None => !told.is_following() && (told.problem.is_some() || was_lost),
    };
    if (is_whole, is_lost) == (known.is_whole, was_lost) {
        return None;
    }
    let lost_ms = is_lost.then(|| told.silent_ms.unwrap_or(0));
    let keys = told.source_keys.filter(|_| !is_emptied);
    Some(Command::NoteCopy { name: name.to_owned(), is_whole, lost_ms, keys })
}
