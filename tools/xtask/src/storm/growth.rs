//! The hosts are rebalanced, and the instance is scaled by its autoscaling.

use anyhow::{Result, bail};
use testkit::cluster::list;
use testkit::machines::NAMES;

use super::INSTANCE;
use super::interruptions::{self, Interruption};
use super::operator::Operator;

/// The rebalance meets the moves that give an undrained host its share.
pub(super) fn rebalance(operator: &mut Operator<'_>, how: Option<Interruption>) -> Result<()> {
    let (host, shards) = (*operator.random.pick(&NAMES), operator.random.between(3, 6));
    operator
        .command(&format!("instance scale {INSTANCE} --replicas 1 --shards {shards} --force"))?;
    operator.command(&format!("host drain {host}"))?;
    operator.command(&format!("host undrain {host}"))?;
    if let Some(how) = how {
        interruptions::run(operator, "host rebalance", how)?;
    }
    operator.command("host rebalance")
}

/// Raises the least number of shards above the present number, and then lets the instance shrink.
pub(super) fn autoscale(operator: &mut Operator<'_>) -> Result<()> {
    let shards = operator.random.between(1, 4);
    operator.command(&format!("instance scale {INSTANCE} --shards {shards} --force"))?;
    for (least, expected) in [(shards + 1, shards + 1), (shards, shards)] {
        let bounds = format!("--shards {least}-{} --cpu-target 95 --shrink-after 10s", shards + 1);
        operator.command(&format!("instance autoscale {INSTANCE} {bounds}"))?;
        operator.wait(|operator| {
            let status = operator.look()?;
            let has_arrived =
                list(&status["shards"]).len() == expected && status["scaling"].is_null();
            // The product may refuse a step because of a wrong clock, a full disk or the storm's transactions.
            let obstacle = status["autoscaling"]["obstacle"].as_str();
            match obstacle {
                _ if has_arrived => {
                    operator.storm.log(format_args!("autoscaled to {expected} shards"))
                }
                Some(why) => operator.storm.log(format_args!("not autoscaled: {why}")),
                None => bail!("{INSTANCE} has not got {expected} shards"),
            }
            Ok(())
        })?;
        operator.compare()?;
    }
    operator.command(&format!("instance autoscale {INSTANCE} --off"))
}
