//! `pollux instance autoscale`: shows, changes or ends the autoscaling of an instance.

use anyhow::Result;
use api::{Autoscaling, InstanceStatus};

use super::connection::connect;
use crate::args;
use crate::out::{say_error, show};

pub(super) async fn autoscale(args: &args::Autoscale) -> Result<()> {
    let (client, name) = (connect(&args.at)?, &args.name);
    let present = client.instance(name).await?;
    let instance = match changed(present.autoscaling.as_ref().map(|it| it.policy), args) {
        _ if args.off => client.end_autoscaling(name).await?,
        Some(policy) => client.set_autoscaling(name, &policy).await?,
        None => present,
    };
    instance.effects.iter().for_each(|warning| say_error(format_args!("warning: {warning}")));
    show(args.at.json, &instance.autoscaling, text(&instance));
    Ok(())
}

/// The policy with the values of the options. `None`: no option names a value.
fn changed(present: Option<Autoscaling>, args: &args::Autoscale) -> Option<Autoscaling> {
    let args::Autoscale { shards, maxmemory, memory_target, cpu_target, shrink_after, .. } = *args;
    let is_changed = shards.or(maxmemory).is_some()
        || memory_target.or(cpu_target).is_some()
        || shrink_after.is_some();
    let present = present.unwrap_or_default();
    is_changed.then_some(Autoscaling {
        shards: shards.or(present.shards),
        maxmemory: maxmemory.or(present.maxmemory),
        memory_percent: memory_target.unwrap_or(present.memory_percent),
        cpu_percent: cpu_target.unwrap_or(present.cpu_percent),
        shrink_after_seconds: shrink_after.unwrap_or(present.shrink_after_seconds),
    })
}

fn text(instance: &InstanceStatus) -> String {
    let name = &instance.name;
    let Some(status) = &instance.autoscaling else { return format!("autoscaling of {name}: off") };
    let obstacle = status.obstacle.as_ref().map(|why| format!("\nwarning: {why}"));
    format!("autoscaling of {name}: {}{}", status.policy, obstacle.unwrap_or_default())
}
