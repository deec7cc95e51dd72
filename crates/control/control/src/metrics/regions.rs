//! The metrics of a global instance, from its status.

use api::{ChannelStatus, GlobalStatus, HealthConditions};
use protocol::global::ChannelPhase;

use super::row;

/// Puts them into the row of the instance.
pub(super) fn fill(global: &GlobalStatus, row: &mut [u64]) {
    let Some(own) = global.region_named(&global.region) else { return };
    let outgoing = global.channels.iter().filter(|channel| channel.from == own.name);
    let highest = |value: fn(&ChannelStatus) -> u64| outgoing.clone().map(value).max().unwrap_or(0);
    let channels = global.channels.iter().filter(|it| it.from == own.name || it.to == own.name);
    let down = channels.filter(|channel| channel.phase > ChannelPhase::Paused).count();
    let numbers = [
        ("region_lag_ms", global.health(&own.name, HealthConditions::default()).lag_ms),
        ("channel_lag_ms", highest(|channel| channel.lag_ms)),
        ("channel_lag_ops", highest(|channel| channel.lag_ops)),
        ("channel_lag_bytes", highest(|channel| channel.lag_bytes)),
        ("channels_down", down as u64),
        ("region_conflicts", own.metrics.conflicts),
        ("region_stamp_bytes", own.metrics.stamp_bytes),
        ("region_log_bytes", own.metrics.kept_log_bytes),
    ];
    for (name, number) in numbers {
        row[row::place(name).expect("`base::metric` has this name")] = number;
    }
}
