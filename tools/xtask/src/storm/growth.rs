//! The hosts are rebalanced, and the instance is scaled by its autoscaling.

use anyhow::{Result, ensure};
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
            // A wrong clock, a full disk or the storm's transactions are good reasons against a step.
            let obstacle = status["autoscaling"]["obstacle"].as_str();
            obstacle.inspect(|why| operator.storm.log(format_args!("{why}")));
            ensure!(has_arrived || obstacle.is_some(), "{INSTANCE} has not got {expected} shards");
            Ok(())
        })?;
        operator.compare()?;
    }
    operator.command(&format!("instance autoscale {INSTANCE} --off"))
}
