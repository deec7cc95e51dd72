//! An upgrade during the storm. A fault may make the upgrade go back, but the upgrade must always end.

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::cluster::list;

use super::operator::Operator;
use crate::servers::scratch;

pub(super) fn run(operator: &mut Operator<'_>) -> Result<()> {
    // The build is a script with a new SHA-256. In some builds one role does not start.
    let broken = *operator.random.pick(&["none", "none", "none", "config", "agent", "node"]);
    let program = std::path::absolute(operator.terminals[0].binary())?;
    let (dir, serial) = (scratch()?, operator.random.next_u64());
    let (path, program) = (dir.path().join(format!("broken-{broken}")), program.display());
    let script =
        format!("#!/bin/sh\n[ $1 = {broken} ] && exit 1\nexec '{program}' \"$@\" # {serial}\n");
    std::fs::write(&path, script)?;

    leave(operator, None, &format!("upgrade --to {} --no-wait --force", path.display()))?;
    if until_ended(operator)?["stage"] == "trial" {
        ensure!(broken == "none", "the upgrade has succeeded although {broken} does not start");
        let line = *operator.random.pick(&["upgrade finish", "upgrade back"]);
        leave(operator, Some("trial"), line)?;
    }
    let status = until_ended(operator)?;
    ensure!(status["stage"].is_null(), "the upgrade is still open: {status}");
    let mut reports = list(&status["services"]).iter().map(|service| &service["report"]);
    let sha256 = sha256_of(&path)?;
    let runs_build = reports.any(|report| report["running"] == sha256);
    ensure!(broken == "none" || !runs_build, "the broken build still runs: {status}");
    Ok(())
}

/// Opens the maintenance window, or removes it. No new program is installed, so an open window must begin no upgrade.
pub(super) fn window(operator: &mut Operator<'_>) -> Result<()> {
    let before = operator.insist(|operator| operator.json("upgrade status"))?;
    let opens = before["window"].is_null();
    // Tabs keep the schedule in one argument.
    let schedule = if opens { "0\t*\t*\t*\t* --length 1h" } else { "never" };
    operator.command(&format!("upgrade window {schedule}"))?;
    operator.compare()?;
    let after = operator.insist(|operator| operator.json("upgrade status"))?;
    ensure!(after["window"].is_object() == opens, "the window has not changed: {after}");
    ensure!(after["stage"].is_null(), "the window has begun an upgrade: {after}");
    Ok(())
}

fn sha256_of(path: &std::path::Path) -> Result<String> {
    let output = std::process::Command::new("sha256sum").arg(path).output()?;
    Ok(String::from_utf8(output.stdout)?.chars().take(64).collect())
}

/// Repeats a command until the upgrade has left this stage. A failed command may have had its effect.
fn leave(operator: &mut Operator<'_>, stage: Option<&str>, line: &str) -> Result<()> {
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| match operator.json("upgrade status")?["stage"].as_str() == stage {
        true => operator.run(line).map(drop),
        false => Ok(()),
    })
}

/// Waits while the operation makes progress, and returns the status of the upgrade.
fn until_ended(operator: &mut Operator<'_>) -> Result<Value> {
    let mut seen = Vec::new();
    loop {
        let (status, operation) = operator.wait(|operator| {
            let status = operator.json("upgrade status")?;
            let operation = operator.json(&format!("operation show {}", status["operation"]))?;
            let progress = format!("{} {} %", status["stage"], operation["percent"]);
            ensure!(!seen.contains(&progress), "the upgrade waits: {}", operation["doing"]);
            seen.push(progress);
            Ok((status, operation))
        })?;
        if status["stage"] != "forward" && status["stage"] != "back" {
            let outcome = operation["error"].get("message").unwrap_or(&operation["result"]);
            operator.storm.log(format_args!("{outcome}"));
            return Ok(status);
        }
    }
}
