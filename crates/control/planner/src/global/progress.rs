//! How far each operation on a global instance has come.

use api::progress::Progress;
use api::{ApiError, ErrorCode};
use protocol::global::{ChannelPhase, Origin};

use super::members::removal_held_by;
use super::model::{Departure, Global};
use super::orders::{next_order, shard_order};
use super::phase::GlobalPhase;
use super::report::Region;
use super::roster::Step;

/// `region`: `None` if the instance is no longer global. The result is a text for the user.
pub fn of(phase: &GlobalPhase, region: Option<Region<'_>>) -> Result<Progress<String>, ApiError> {
    let ended = |text: &str| Err(ApiError::new(ErrorCode::Conflict, text));
    let is_leaving = matches!(phase, GlobalPhase::Drain { .. } | GlobalPhase::Depart);
    let Some(region) = region.filter(|it| is_leaving || !it.global.is_removed()) else {
        return match is_leaving {
            true => Ok(Progress::Done(
                "this region has left, and its instance keeps its data".to_owned(),
            )),
            false => ended("this region has left the global instance meanwhile, or was removed"),
        };
    };
    let global @ Global { name, roster, .. } = region.global;
    let silence = || global.peers().find_map(|member| region.silence_of(&member.site));
    Ok(match phase {
        GlobalPhase::Found | GlobalPhase::Join if global.departure == Some(Departure::Leave) => {
            return ended("this region leaves the global instance");
        }
        GlobalPhase::Found | GlobalPhase::Join if global.origin == Origin::Established => {
            end_of_join(region)
        }
        GlobalPhase::Found => Progress::Waiting(0, waits_for_shard(region).unwrap_or_default()),
        GlobalPhase::Join => {
            let report = region.report();
            Progress::Waiting(
                report.metrics.copied_percent.min(99),
                report.held_by.unwrap_or_default(),
            )
        }
        GlobalPhase::Follow { result } => {
            match waits_for_shard(region).or_else(|| waits_for_channel(region)) {
                Some(why) => Progress::Waiting(0, why),
                None => Progress::Done(result.clone()),
            }
        }
        GlobalPhase::Drain { until } => {
            let is_sent = region.least(|it| Some(it.stable)).is_some_and(|stable| stable >= *until);
            if is_sent || !global.is_active() || global.departure.is_some() {
                return Ok(Progress::Done(String::new()));
            }
            let channels = region.report().channels;
            let is_paused = channels.iter().any(|channel| channel.phase == ChannelPhase::Paused);
            let why = silence().or(is_paused.then(|| "a channel is paused".to_owned()));
            let why =
                why.map(|why| format!(": {why}; --force leaves without them")).unwrap_or_default();
            Progress::Waiting(0, format!("waits until all regions have this region's writes{why}"))
        }
        GlobalPhase::Depart => {
            Progress::Waiting(90, silence().unwrap_or_else(|| "tells the other regions".to_owned()))
        }
        GlobalPhase::Remove { site } => match roster.newest(site).map(|member| member.step) {
            None | Some(Step::Retired) if roster.is_removed(site) => {
                match roster.newest(site).is_some_and(|member| region.may_count(member.id)) {
                    true => {
                        Progress::Waiting(90, "waits until the shards have retired it".to_owned())
                    }
                    false => Progress::Done(format!(
                        "region {} is removed from {name}",
                        roster.name_of(site)
                    )),
                }
            }
            _ if roster.is_removed(site) => {
                Progress::Waiting(50, removal_held_by(region).unwrap_or_default())
            }
            _ => {
                return ended(
                    "the other regions have shut this region out, so the removal is void",
                );
            }
        },
    })
}

/// The last part of a join: the data is copied, and the shards must follow the new order.
fn end_of_join(region: Region<'_>) -> Progress<String> {
    // The shards may have refused writes during the copy.
    if let Some(why) = waits_for_shard(region) {
        return Progress::Waiting(99, why);
    }
    let global @ Global { name, instance, .. } = region.global;
    let metrics = region.report().metrics;
    let mut text =
        format!("{instance} has joined global instance `{name}` as region {}", global.region());
    if metrics.set_aside > 0 {
        let (count, files) = (metrics.set_aside, metrics.set_aside_files.join(", "));
        text += &format!("; {count} of its values were replaced, and are kept in {files}");
    }
    Progress::Done(text)
}

fn waits_for_shard(region: Region<'_>) -> Option<String> {
    let version = region.global.order.as_ref()?.version;
    if next_order(region).is_some() {
        return Some("tells the shards".to_owned());
    }
    let follows =
        |shard: &_| region.master(shard).is_some_and(|it| it.global_order == Some(version));
    let slow = match region.global.origin {
        Origin::Found => region.shard_without_order(),
        _ => region.serving_shards().find(|shard| !follows(shard)),
    };
    slow.map(|shard| format!("waits for the master of {}", shard.id))
}

/// Waits for channels that are not yet paused or resumed as ordered.
fn waits_for_channel(region: Region<'_>) -> Option<String> {
    region.serving_shards().find_map(|shard| {
        let targets = shard_order(region.desired, shard)?.channels.targets;
        let is_slow = region.channels(shard).iter().any(|channel| {
            let is_paused = channel.phase == ChannelPhase::Paused;
            targets.iter().any(|it| it.member == channel.to && it.is_paused != is_paused)
        });
        is_slow.then(|| format!("waits for the channels of {}", shard.id))
    })
}
