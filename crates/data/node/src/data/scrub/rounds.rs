//! Runs the scrub: decides when a master begins a round, and gives the walk a slice of each turn.

use base::Tick;
use store::digest::Differences;
use wire::effect::Effect;

use super::{Round, Scrub};
use crate::basics::clock::monotonic_clock;
use crate::basics::pacer::Others;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::roles::Replication;

/// Begins a round if one is due, and walks for one slice. Called in every turn.
pub(crate) fn poll(env: &Environment, role: Option<&Replication>, keys: &mut Keyspace) {
    if role.is_none() && !keys.scrub.is_walking() {
        // A standalone node has no other node to compare with.
        return;
    }
    let now = monotonic_clock();
    if !keys.scrub.is_walking() && is_due(&mut keys.scrub, env, role, now) {
        begin(env, role, keys, now);
    }
    let others = Others::of(&env.counters, keys.followed_op());
    let (store, scrub) = keys.store_and_scrub();
    if scrub.step(store, others) {
        scrub.compare(env.now);
    }
    log_digests(env, role, keys, now);
}

/// Begins a round on a master, unless something blocks the round.
fn begin(env: &Environment, role: Option<&Replication>, keys: &mut Keyspace, now: Tick) {
    if !role.is_some_and(|role| role.may_mark(env, keys, now)) || keys.store().is_snapshot_running()
    {
        return;
    }
    let order = keys.scrub.wanted;
    let round = Round { at: keys.newest_op(), order, is_ours: true };
    keys.mark(&Effect::DigestBegin { at: round.at, order });
    let (store, scrub) = keys.store_and_scrub();
    scrub.begin(store, round).expect("nothing is walking, which was looked at above");
    scrub.begun_at = Some(now);
    tracing::info!(op = round.at, order, "scrub: begins");
}

/// Writes the master's digests to the log when its walk is done.
fn log_digests(env: &Environment, role: Option<&Replication>, keys: &mut Keyspace, now: Tick) {
    if !matches!(&keys.scrub.own, Some((round, _)) if round.is_ours)
        || !role.is_some_and(|role| role.may_mark(env, keys, now))
    {
        return;
    }
    let Some((round, digests)) = keys.scrub.own.take() else { return };
    keys.mark(&Effect::DigestEnd { at: round.at, digests: &digests.encode() });
    keys.scrub.answered = keys.scrub.answered.max(round.order);
    keys.scrub.note(round, digests.filled(), &Differences::default(), env.now);
}

/// Whether a master should begin a round: a round was ordered, or the last round is too old.
fn is_due(scrub: &mut Scrub, env: &Environment, role: Option<&Replication>, now: Tick) -> bool {
    let Some(replication) = role.filter(|role| role.is_master()) else {
        (scrub.begun_at, scrub.wanted) = (None, 0);
        return false;
    };
    let begun_at = *scrub.begun_at.get_or_insert(now);
    // Only digests that this node took as master block a new round. Those from its time as a replica will never be compared.
    if now < scrub.not_before || scrub.own.as_ref().is_some_and(|(round, _)| round.is_ours) {
        return false;
    }
    if scrub.wanted > scrub.answered {
        return true;
    }
    let every_ms = u64::from(env.config.settings().scrub_interval_seconds) * 1000;
    let has_replicas = || replication.acknowledged(0, false) > 0;
    every_ms > 0 && now.ms_since(begun_at) >= every_ms && has_replicas()
}
