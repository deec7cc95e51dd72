//! Decides when an instance grows or shrinks by itself. Pure. See `docs/guides/scaling.md`.
//!
//! ```text
//!   a Sample each second --> Watch --> a Step with candidate sizes, best first --> the leader commits the first that passes its checks
//! ```
//!
//! | step | when |
//! |---|---|
//! | twice the `maxmemory`, or else more shards | the fullest shard is above the target, or will be within a minute |
//! | more shards | the masters have been above the CPU target for half a minute |
//! | a quarter fewer shards, or less `maxmemory` | the smaller size would have been a fifth below both targets for a long time |
//!
//! The gap between the two limits keeps a steady load from causing steps in both directions.
//! A growth soon after a shrink doubles the time before the next shrink, so a load that comes and goes does not either.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use api::{Autoscaling, AutoscalingStatus, Bounds, Edition, UpgradeStage};
use base::text::size;
use base::{NodeId, Tick};

use crate::exclusions::Feature;
use crate::instances::fit::{self, Room};
use crate::observed::Observed;
use crate::state::{Instance, State};

/// The growth of the data is measured over this time, and projected over the time that a scaling may take, ms.
const TREND_MS: u64 = 5_000;
const LEAD_MS: u64 = 60_000;
/// How long the masters must be above the CPU target, ms.
const BUSY_MS: u64 = 30_000;
/// The pause after a step until reports show the new size, and after a step that was refused, ms.
const SETTLE_MS: u64 = 2_000;
const RETRY_MS: u64 = 15_000;
/// A smaller size is enough if it stays below this percentage of each target.
const SHRINK_PERCENT: u64 = 80;
/// The time before a shrink is doubled at most this often.
const DOUBLINGS_MAX: u32 = 4;
const MIB: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    pub shards: u64,
    /// Of each shard. 0: no limit.
    pub maxmemory: u64,
}

/// The policy and the load of an instance at one instant.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub policy: Autoscaling,
    /// The size that the instance has, or is on its way to.
    pub size: Size,
    pub data_bytes: u64,
    /// The data of the instance if each shard were as full as the fullest shard.
    pub peak_bytes: u64,
    /// The memory of a node without data.
    pub base_bytes: u64,
    /// The CPU time of all masters, in percent of a core. `None`: a master has not reported it.
    pub cpu_percent: Option<u64>,
    /// Slots move, which takes CPU time and makes the sizes of shards inexact.
    pub is_scaling: bool,
    pub may_shrink: bool,
}

/// A change that is due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The leader takes the first size that passes its checks. Empty: the instance should grow, and has its greatest size.
    pub sizes: Vec<Size>,
    pub reason: String,
}

impl Sample {
    /// `None`: autoscaling is off, or must wait. `cpu_us`: the CPU time of a node in each second.
    pub fn of(
        (desired, observed, now): (&State, &Observed, Tick),
        instance: &Instance,
        cpu_us: impl Fn(NodeId) -> Option<f64>,
    ) -> Option<Sample> {
        let mut policy = instance.autoscaling.filter(|_| !instance.deleting)?;
        policy.shards = policy.shards.filter(|_| instance.edition == Edition::Cluster);
        let waits =
            [Feature::EditionChange, Feature::RestoreInPlace, Feature::Loading, Feature::Import];
        if waits.into_iter().any(|feature| desired.uses(instance, feature))
            || desired.limits.contains_key(&instance.name)
            || desired.upgrades.open.as_ref().is_some_and(|it| it.stage != UpgradeStage::Trial)
        {
            return None;
        }
        let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
        let (mut total, mut fullest, mut cpu) = (api::Usage::default(), 0, Some(0.0));
        for shard in shards.filter(|shard| !shard.slots.is_empty()) {
            let master = observed.live_master(desired, shard, now)?;
            let usage = fit::usage_of(observed, shard)?;
            (total, fullest) = (total.plus(usage), usage.data_bytes.max(fullest));
            cpu = cpu.zip(cpu_us(master.node)).map(|(sum, us)| sum + us / 10_000.0);
        }
        let shards =
            fit::parts(desired, instance).values().filter(|slots| **slots > 0).count() as u64;
        let is_scaling = desired.uses(instance, Feature::Scaling);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a rounded percentage"
        )]
        Some(Sample {
            policy,
            size: Size {
                shards: shards.max(1),
                maxmemory: Room::of(desired, instance).final_maxmemory(),
            },
            data_bytes: total.data_bytes,
            peak_bytes: if is_scaling { total.data_bytes } else { fullest.saturating_mul(shards) },
            base_bytes: total.base_bytes,
            cpu_percent: cpu.map(|percent| percent.round() as u64),
            is_scaling,
            may_shrink: !desired.uses(instance, Feature::Migration),
        })
    }

    /// The memory of the fullest shard with this much data and this many shards.
    fn used(&self, bytes: u64, shards: u64) -> u64 {
        self.base_bytes.saturating_add(bytes / shards)
    }

    /// The memory at which a shard is at its target.
    fn target(&self, maxmemory: u64) -> u64 {
        if maxmemory == 0 {
            u64::MAX
        } else {
            maxmemory / 100 * u64::from(self.policy.memory_percent)
        }
    }

    /// Whether the load would be well below the targets at this size.
    fn is_enough(&self, size: Size) -> bool {
        let cpu_max = u64::from(self.policy.cpu_percent) * size.shards * SHRINK_PERCENT / 100;
        self.used(self.peak_bytes, size.shards)
            <= self.target(size.maxmemory) / 100 * SHRINK_PERCENT
            && (size.shards == self.size.shards || self.cpu_percent.is_some_and(|it| it <= cpu_max))
    }

    /// The sizes with more shards: as many as wanted but at most twice as many, and then one more.
    fn with_more_shards(&self, wanted: u64) -> Vec<Size> {
        let (present, most) = (self.size.shards, self.policy.shards.map_or(0, |it| it.max));
        let mut counts = vec![wanted.clamp(present + 1, present * 2).min(most), present + 1];
        counts.dedup();
        counts.retain(|count| (present + 1..=most).contains(count));
        counts.into_iter().map(|shards| Size { shards, ..self.size }).collect()
    }

    /// The step into the bounds, after a user has changed the size or the policy.
    fn correction(&self) -> Option<Step> {
        let within = |bounds: Option<Bounds>, value: u64| {
            bounds.map_or(value, |it| value.clamp(it.min, it.max))
        };
        let Size { shards, maxmemory } = self.size;
        let enough = self.used(self.peak_bytes, shards).saturating_mul(200)
            / u64::from(self.policy.memory_percent);
        let first = if maxmemory == 0 && self.policy.maxmemory.is_some() {
            enough.next_multiple_of(MIB)
        } else {
            maxmemory
        };
        let sizes = [
            Size { shards, maxmemory: within(self.policy.maxmemory, first) },
            Size { shards: within(self.policy.shards, shards), maxmemory },
        ];
        let sizes = Vec::from_iter(sizes.into_iter().filter(|size| *size != self.size));
        (!sizes.is_empty())
            .then(|| Step { sizes, reason: "the size is outside of its bounds".to_owned() })
    }
}

/// The leader's memory of one instance. A new leader begins again, and so shrinks later.
#[derive(Debug, Default)]
pub struct Watch {
    /// The policy and the size that the timers are about.
    seen: Option<(Autoscaling, Size)>,
    /// The size of the data in the last [`TREND_MS`].
    trend: VecDeque<(Tick, u64)>,
    /// Since when the masters are above the CPU target, with their least CPU time since then.
    busy: Option<(Tick, u64)>,
    /// Since when fewer shards, and less `maxmemory`, would have been enough.
    enough_since: [Option<Tick>; 2],
    paused_until: Tick,
    shrunk_at: Option<Tick>,
    doublings: u32,
}

impl Watch {
    /// Takes a sample, and returns the step that is due. `None` as the sample restarts the timers.
    pub fn look(&mut self, sample: Option<&Sample>, now: Tick) -> Option<Step> {
        let seen = sample.map(|it| (it.policy, it.size));
        if seen != self.seen || sample.is_some_and(|it| it.is_scaling) {
            (self.seen, self.busy, self.enough_since) = (seen, None, [None; 2]);
            self.trend.clear();
        }
        let sample = sample?;
        let step = self.for_memory(sample, now);
        let step = match sample.is_scaling {
            // Slots that move to fewer shards turn back if the data no longer fits.
            true => step,
            false => {
                let others = [self.for_cpu(sample, now), self.shrink(sample, now)];
                sample.correction().or(step).or(others.into_iter().flatten().next())
            }
        };
        step.filter(|_| !self.is_paused(now))
    }

    pub fn is_paused(&self, now: Tick) -> bool {
        now < self.paused_until
    }

    /// Records the outcome of a step. `size`: `None` if no size has passed the checks.
    pub fn note(&mut self, size: Option<Size>, now: Tick) {
        self.paused_until = now.plus_ms(if size.is_some() { SETTLE_MS } else { RETRY_MS });
        self.enough_since = [None; 2];
        let Some((size, (policy, former))) = size.zip(self.seen) else { return };
        let is_soon =
            self.shrunk_at.is_some_and(|at| now.ms_since(at) < 2 * self.patience_ms(&policy));
        if size.shards < former.shards || size.maxmemory < former.maxmemory {
            self.shrunk_at = Some(now);
        } else if self.shrunk_at.take().is_some() {
            self.doublings = if is_soon { (self.doublings + 1).min(DOUBLINGS_MAX) } else { 0 };
        }
    }

    fn patience_ms(&self, policy: &Autoscaling) -> u64 {
        (policy.shrink_after_seconds * 1000) << self.doublings
    }

    fn for_memory(&mut self, sample: &Sample, now: Tick) -> Option<Step> {
        self.trend.retain(|(at, _)| now.ms_since(*at) <= TREND_MS);
        self.trend.push_back((now, sample.data_bytes));
        let Size { shards, maxmemory } = sample.size;
        let (used, target) = (sample.used(sample.peak_bytes, shards), sample.target(maxmemory));
        // A short burst into a nearly empty instance is no trend.
        let oldest = self
            .trend
            .front()
            .filter(|(at, _)| now.ms_since(*at) >= TREND_MS / 2 && used > target / 2);
        let rate = oldest.map_or(0, |(at, bytes)| {
            sample.data_bytes.saturating_sub(*bytes).saturating_mul(1000) / now.ms_since(*at)
        });
        let projected = sample.peak_bytes.saturating_add(rate.saturating_mul(LEAD_MS / 1000));
        if sample.used(projected, shards) <= target {
            return None;
        }
        let most = sample.policy.maxmemory.map_or(0, |bounds| bounds.max);
        let larger =
            [maxmemory.saturating_mul(2), maxmemory + maxmemory / 4].map(|it| it.min(most));
        let mut sizes = Vec::from_iter(
            larger
                .into_iter()
                .filter(|it| *it > maxmemory)
                .map(|maxmemory| Size { shards, maxmemory }),
        );
        sizes.dedup();
        // More shards do not help a node whose own memory is above the target.
        let room = target.checked_sub(sample.base_bytes).filter(|room| *room > 0);
        sizes.extend(
            room.into_iter().flat_map(|room| sample.with_more_shards(projected.div_ceil(room))),
        );
        let [used_text, limit, rate] = [used, maxmemory, rate].map(|bytes| size(bytes as f64));
        let growth = if used > target {
            String::new()
        } else {
            format!(", and the data grows by {rate} a second")
        };
        let reason = format!("the fullest shard uses {used_text} of {limit}{growth}");
        (used > target || !sizes.is_empty()).then_some(Step { sizes, reason })
    }

    fn for_cpu(&mut self, sample: &Sample, now: Tick) -> Option<Step> {
        let (target, shards) = (u64::from(sample.policy.cpu_percent), sample.size.shards);
        let cpu =
            sample.cpu_percent.filter(|it| sample.policy.shards.is_some() && *it > target * shards);
        self.busy =
            cpu.map(|cpu| self.busy.map_or((now, cpu), |(since, least)| (since, least.min(cpu))));
        let (_, least) = self.busy.filter(|(since, _)| now.ms_since(*since) >= BUSY_MS)?;
        let reason = format!(
            "each master has used {} % of a core or more for {} s",
            least / shards,
            BUSY_MS / 1000
        );
        Some(Step { sizes: sample.with_more_shards(least.div_ceil(target)), reason })
    }

    fn shrink(&mut self, sample: &Sample, now: Tick) -> Option<Step> {
        let (present, policy) = (sample.size, &sample.policy);
        let less = |value: u64, bounds: Bounds, unit: u64| {
            (value - value.div_ceil(4 * unit).saturating_mul(unit).min(value)).max(bounds.min)
        };
        let smaller = [
            policy.shards.map(|it| Size { shards: less(present.shards, it, 1), ..present }),
            policy
                .maxmemory
                .map(|it| Size { maxmemory: less(present.maxmemory, it, MIB), ..present }),
        ];
        let (patience_ms, mut sizes) = (self.patience_ms(policy), Vec::new());
        for (size, since) in smaller.into_iter().zip(&mut self.enough_since) {
            let size =
                size.filter(|it| *it != present && sample.may_shrink && sample.is_enough(*it));
            *since = size.map(|_| since.unwrap_or(now));
            sizes.extend(
                size.filter(|_| since.is_some_and(|since| now.ms_since(since) >= patience_ms)),
            );
        }
        let reason =
            format!("the smaller size would have been enough for {} s", patience_ms / 1000);
        (!sizes.is_empty()).then_some(Step { sizes, reason })
    }
}

pub(crate) fn status(observed: &Observed, instance: &Instance) -> Option<AutoscalingStatus> {
    let obstacle = || observed.autoscaling_obstacles.get(&instance.name).cloned();
    instance.autoscaling.map(|policy| AutoscalingStatus { policy, obstacle: obstacle() })
}
