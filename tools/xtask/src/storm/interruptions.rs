//! An operation is interrupted in the middle: its leader is killed, a config server is replaced, hosts restart or swap their
//! addresses, or a user cancels the operation.
//!
//! Other faults go on meanwhile, so the operation may fail. But it must stay known, and it must end.

use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testkit::cluster::list;

use super::operator::Operator;
use super::{config_servers, hosts};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The interruption comes up to this many ms after the operation was first seen, so that it meets different phases.
const DELAY_MS_MAX: usize = 1_500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Interruption {
    KillLeader,
    ReplaceServer,
    SwapAddresses,
    RestartHost,
    Cancel,
}

/// Runs a command and interrupts its operation. Returns the operation after its end; `None`: it was never seen running.
pub(super) fn run(
    operator: &mut Operator<'_>,
    line: &str,
    interruption: Interruption,
) -> Result<Option<Value>> {
    // Lock before the command starts, so that no fault delays a restart past the end of the operation.
    let restarts = matches!(interruption, Interruption::SwapAddresses | Interruption::RestartHost);
    let machines = restarts.then(|| operator.hold_machines());
    operator.storm.log(format_args!("pollux {line}, then {interruption:?}"));
    let terminals = operator.terminals;
    let terminal = operator.random.pick(terminals);
    let (id, output) = thread::scope(|scope| {
        let command = scope.spawn(|| Operator::run_on(terminal, line));
        let mut id = None;
        while id.is_none() && !command.is_finished() {
            thread::sleep(LOOK_EVERY);
            let running = operator.json("operation list --running").unwrap_or_default();
            id = list(&running)
                .iter()
                .find(|it| it["is_durable"] == true)
                .and_then(|operation| operation["id"].as_u64());
        }
        if let Some(id) = id {
            thread::sleep(Duration::from_millis(operator.random.between(0, DELAY_MS_MAX) as u64));
            // A cancellation may come too late, and another fault may have taken the leader already.
            let interrupted = match interruption {
                Interruption::Cancel => operator.run(&format!("operation cancel {id}")).map(drop),
                Interruption::KillLeader => kill_leader(operator),
                Interruption::SwapAddresses => {
                    hosts::swap_addresses(operator, machines.expect("held for this interruption"))?;
                    Ok(())
                }
                Interruption::RestartHost => {
                    hosts::restart(operator, machines.expect("held for this interruption"))?;
                    Ok(())
                }
                Interruption::ReplaceServer => {
                    config_servers::replace(operator)?;
                    Ok(())
                }
            };
            if let Err(error) = interrupted {
                operator.storm.log(format_args!("not interrupted: {error:#}"));
            }
        }
        anyhow::Ok((id, command.join().expect("the thread of the command does not panic")))
    })?;
    let Some(id) = id else { return Ok(None) };
    let said = output.unwrap_or_else(|error| error.to_string());
    ensure!(!said.contains(&format!("operation {id} is not known")), "{said}");
    let ended = operator.insist(|operator| {
        let operation = operator.json(&format!("operation show {id}"))?;
        ensure!(
            !operation["ended_ms"].is_null(),
            "operation {id} still runs: {}",
            operation["doing"]
        );
        Ok(operation)
    })?;
    operator.storm.log(format_args!("operation {id} is {} {}", ended["state"], ended["error"]));
    operator.counts.interrupted += 1;
    Ok(Some(ended))
}

fn kill_leader(operator: &mut Operator<'_>) -> Result<()> {
    let servers = operator.json("config list")?;
    let leader = list(&servers["members"]).iter().find(|member| member["leader"] == true);
    let address = leader.and_then(|member| member["address"].as_str()).context("no leader")?;
    let host =
        operator.storm.hosts().into_iter().position(|ip| address.starts_with(&format!("{ip}:")));
    operator.terminals[host.context("the leader is on no host")?].kill("config");
    Ok(())
}
