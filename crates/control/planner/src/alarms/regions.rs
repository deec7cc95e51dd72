//! Signs of global instances: their channels and regions.

use api::{
    ChannelStatus, EventKind, GlobalStatus, OperationKind, RegionComparison, RegionState,
    RegionStatus,
};
use base::text::{lasted, size};
use protocol::global::ChannelPhase;

use super::load::percent;
use super::scene::{Scene, TOLD_MS};
use super::sign::Sign;
use crate::global::shut_out::{AWAY_MS_MAX, LOG_BYTES_MAX, stamp_bytes_max};
use crate::operations::model::{Outcome, Phase};

/// At most one sign for each global instance.
fn signs(scene: &Scene<'_>, look: impl Fn(&GlobalStatus) -> Option<Sign>) -> Vec<Sign> {
    scene.instances().filter_map(|instance| look(instance.global.as_deref()?)).collect()
}

fn sign(global: &GlobalStatus, message: String) -> Sign {
    Sign::of_instance(&global.instance, message)
}

/// One sign with all messages. `None`: there is no message.
fn joined(global: &GlobalStatus, messages: impl Iterator<Item = String>) -> Option<Sign> {
    let messages: Vec<String> = messages.collect();
    (!messages.is_empty()).then(|| sign(global, messages.join("; ")))
}

/// The channels between this region and the other active regions. A join shows its own progress.
fn channels(global: &GlobalStatus) -> impl Iterator<Item = &ChannelStatus> {
    let is_active =
        |name: &str| global.region_named(name).is_some_and(|it| it.state == RegionState::Active);
    let own =
        global.channels.iter().filter(|it| it.from == global.region || it.to == global.region);
    own.filter(move |channel| is_active(&channel.from) && is_active(&channel.to))
}

pub(super) fn channel_down(scene: &Scene<'_>) -> Vec<Sign> {
    let message = |ChannelStatus { from, to, held_by, .. }: &ChannelStatus| {
        let why = held_by.as_deref().unwrap_or("it does not advance");
        format!("the channel from region {from} to region {to} is held up: {why}")
    };
    signs(scene, |global| {
        joined(global, channels(global).filter(|it| it.phase > ChannelPhase::Paused).map(message))
    })
}

pub(super) fn channel_lags(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let sending = channels(global).filter(|channel| channel.phase < ChannelPhase::Paused);
        let ChannelStatus { from, to, lag_ms, lag_ops, .. } = sending.max_by_key(|it| it.lag_ms)?;
        let message = format!("region {to} is {lag_ms} ms ({lag_ops} writes) behind region {from}");
        let value = *lag_ms as f64;
        scene.bound.is_near(value).then(|| sign(global, message).with(value))
    })
}

pub(super) fn shut_out_near(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let stopped = channels(global).filter(|channel| channel.phase >= ChannelPhase::Paused);
        let ChannelStatus { from, to, lag_ms, .. } = stopped.max_by_key(|it| it.lag_ms)?;
        let away = if *from == global.region { to } else { from };
        let own = &global.region_named(&global.region)?.metrics;
        let (stamps, log) = (own.stamp_bytes as f64, own.kept_log_bytes as f64);
        // The bounds are for each shard, and shards are about equal.
        let shards = f64::from(own.shards);
        let stamps_max = stamp_bytes_max(scene.facts.desired, &global.instance) as f64;
        let value = percent(*lag_ms as f64, AWAY_MS_MAX as f64)
            .max(percent(stamps, shards * stamps_max))
            .max(percent(log, shards * LOG_BYTES_MAX as f64));
        let (time, stamps, log) = (lasted(lag_ms / 1000), size(stamps), size(log));
        let message = format!(
            "region {away} is {time} behind, and this region keeps {stamps} of stamps and {log} of log: {value:.0} % of the bound"
        );
        scene.bound.is_near(value).then(|| sign(global, message).with(value))
    })
}

pub(super) fn shut_out(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let out = global.regions.iter().filter(|region| region.state == RegionState::ShutOut);
        joined(global, out.map(|region| format!("region {} is shut out", region.name)))
    })
}

pub(super) fn removed(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let GlobalStatus { name, region, .. } = global;
        let message = format!("region {region} was removed from the global instance {name}");
        global.region_named(region)?.is_removed.then(|| sign(global, message))
    })
}

pub(super) fn clock_off(scene: &Scene<'_>) -> Vec<Sign> {
    let message =
        |it: &RegionStatus| format!("region {} refuses writes: its clock is off", it.name);
    signs(scene, |global| {
        joined(global, global.regions.iter().filter(|region| region.is_clock_off).map(message))
    })
}

pub(super) fn values_set_aside(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let RegionStatus { member, metrics, .. } = global.region_named(&global.region)?;
        // The count stays as long as the master runs. It is news only after the join.
        let is_recent = scene.facts.desired.events.iter().any(|event| {
            event.kind == EventKind::RegionChanged
                && event.instance.as_ref() == Some(&global.instance)
                && scene.facts.age_ms(event.at_ms) < TOLD_MS
        });
        let (count, files) = (metrics.set_aside, metrics.set_aside_files.join(", "));
        let message = format!("the join has set {count} values of this region aside: {files}");
        (is_recent && count > 0)
            .then(|| Sign { occasion: member.timeline, ..sign(global, message) })
    })
}

pub(super) fn differ(scene: &Scene<'_>) -> Vec<Sign> {
    signs(scene, |global| {
        let own = scene.facts.desired.operations.all().filter(|operation| {
            operation.kind == OperationKind::GlobalVerify
                && operation.instance.as_ref() == Some(&global.instance)
        });
        let results = own.filter_map(|operation| match &operation.phase {
            Phase::Ended { outcome: Outcome::Done(result), .. } => {
                serde_json::from_value::<Vec<RegionComparison>>(result.clone()).ok()
            }
            _ => None,
        });
        let results: Vec<RegionComparison> = results.flatten().collect();
        let messages = global.regions.iter().filter_map(|RegionStatus { name, .. }| {
            let newest = results.iter().rfind(|result| result.region == *name)?;
            let left = newest.differing_keys.saturating_sub(newest.repaired_keys);
            (left > 0).then(|| format!("{left} keys differ between this region and region {name}"))
        });
        joined(global, messages)
    })
}
