//! Shuts out members that are away, before their stamps and log use up this region's memory and disk.
//!
//! Only a side with more than half of the members may do so, or one with exactly half and the oldest member.
//! So of two sides of a cut, at most one shuts the other out.

use base::size::parse as parse_size;
use protocol::global::time_of;

use super::model::{Departure, Global};
use super::report::Region;
use super::roster::{Member, Step};
use crate::placement::resources::is_disk_short;
use crate::state::{Command, Shard, State};

/// A member from which no write or heartbeat has arrived for this long is shut out, ms.
pub(crate) const AWAY_MS_MAX: u64 = 7 * 24 * 3_600_000;
/// The same for a member that is silent during its join, ms.
const JOINER_SILENT_MS_MAX: u64 = 600_000;
/// A leader shuts a member out only after observing its absence for this long, ms.
const SEEN_AWAY_MS: u64 = 60_000;
/// The most stamps of a shard, in bytes. A lower `maxmemory` is the bound instead, but never less than the second value.
const STAMP_BYTES_MAX: u64 = 4 << 30;
const STAMP_BYTES_ALLOWED: u64 = 64 << 20;
/// The most log that a shard keeps for other regions, in bytes; the second value while its disk is nearly full.
pub(crate) const LOG_BYTES_MAX: u64 = 64 << 30;
const LOG_BYTES_ALLOWED: u64 = 1 << 30;

pub(super) fn step(region: Region<'_>) -> Option<Command> {
    let global = region.global;
    let (member, why) = overdue(region)?;
    if !global.is_active() || global.is_clock_off || !may_shut_out(region) {
        return None;
    }
    let mut roster = global.roster.clone();
    roster.advance(member.id, Step::Sealed);
    let event = format!("region {} is shut out: {why}", roster.name_of(&member.site));
    Some(Global { roster, ..global.clone() }.store(Some(event)))
}

fn away_ms(region: Region<'_>, member: &Member) -> Option<u64> {
    let peer = region.observed.regions.peer(region.global, &member.site)?;
    Some(region.now.ms_since(peer.away_since?))
}

/// A member that should be shut out, and the reason.
pub(super) fn overdue(region: Region<'_>) -> Option<(&Member, String)> {
    region.global.peers().find_map(|member| {
        let seen_ms = away_ms(region, member).filter(|ms| *ms >= SEEN_AWAY_MS)?;
        // The position outlasts a change of the leader. A timeline is the time of its admission.
        let received = region.received(member.id).map(|it| time_of(it).0.max(member.id.timeline));
        let now_ms = region.observed.backups.time.0;
        let why = if received.is_some_and(|ms| now_ms.saturating_sub(ms) >= AWAY_MS_MAX) {
            "nothing has arrived from it for 7 days".to_owned()
        } else if member.step == Step::Joining
            && seen_ms >= JOINER_SILENT_MS_MAX
            && region.silence_of(&member.site).is_some()
        {
            "it has been silent for 10 minutes of its join".to_owned()
        } else {
            region.shards().find_map(|shard| excess(region, shard))?
        };
        Some((member, why))
    })
}

/// The most stamps that a shard of this instance may keep, in bytes.
pub(crate) fn stamp_bytes_max(desired: &State, instance_name: &str) -> u64 {
    let params = desired.instances.get(instance_name).map(|it| desired.params_of_nodes(it));
    let memory = params.and_then(|params| parse_size(params.get("maxmemory")?));
    let memory = memory.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
    memory.clamp(STAMP_BYTES_ALLOWED, STAMP_BYTES_MAX)
}

/// What a shard keeps too much of.
fn excess(region: Region<'_>, shard: &Shard) -> Option<String> {
    let Region { desired, observed, .. } = region;
    let progress = region.progress(shard)?;
    let host = &desired.nodes.get(&shard.master()?)?.host;
    let log =
        if is_disk_short(desired, observed, host) { LOG_BYTES_ALLOWED } else { LOG_BYTES_MAX };
    let (what, bytes) = if progress.stamp_bytes > stamp_bytes_max(desired, &shard.instance) {
        ("stamps", progress.stamp_bytes)
    } else if progress.kept_log_bytes > log {
        ("log", progress.kept_log_bytes)
    } else {
        return None;
    };
    Some(format!("{} keeps {} MiB of {what} for it", shard.id, bytes >> 20))
}

/// Whether this region is on the side that may shut others out.
pub(super) fn may_shut_out(region: Region<'_>) -> bool {
    let global = region.global;
    // Sealed members count until they are retired: regions that have not heard of the seal still count them.
    let counted = || global.roster.members.values().filter(|member| member.step < Step::Retired);
    let is_here = |member: &Member| {
        member.site == global.site || member.is_live() && away_ms(region, member).is_none()
    };
    let (here, all) = (counted().filter(|member| is_here(member)).count(), counted().count());
    // The other side may have let a leaving region go, and then rightly counts without it.
    global.departure != Some(Departure::Leave)
        && (here * 2 > all || here * 2 == all && counted().next().is_some_and(is_here))
}
