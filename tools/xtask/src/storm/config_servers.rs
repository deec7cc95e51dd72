//! A config server is replaced while faults go on. The change must end with three living voters.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::NAMES;

use super::operator::Operator;

/// A config server that has answered within this time counts as alive, ms.
const SILENT_MS_MAX: u64 = 3_000;

/// A config server is removed or loses its disk, and a new server joins at its address.
pub(super) fn replace(operator: &mut Operator<'_>) -> Result<()> {
    // The server of the first host is a part of `pollux up`.
    let host = operator.random.between(1, NAMES.len() - 1);
    let old = operator.insist(|operator| id_on(operator, host)?.context("no config server"))?;
    if operator.random.chance(50) {
        let line = format!("config remove {old}");
        operator.storm.log(format_args!("pollux {line}"));
        // A command that has failed may still have had its effect.
        operator.insist(|operator| match id_on(operator, host)? {
            Some(id) if id == old => operator.run(&line).map(drop),
            Some(_) | None => Ok(()),
        })?;
    }
    let token = invite(operator)?;
    let mut machines = operator.hold_machines();
    machines.wipe_config_server(host, &token);
    // `pollux host run` may have replaced the removed server already.
    let old = id_on(operator, host).ok().flatten().map_or(old, |id| id.max(old));
    drop(machines);
    operator.storm.log(format_args!("config server {old} on {} has lost its disk", NAMES[host]));
    operator.counts.replaced_servers += 1;
    operator.wait(|operator| {
        ensure!(id_on(operator, host)? > Some(old), "no new config server has joined");
        check_voters(operator)
    })
}

/// Returns the token of a new invitation.
pub(super) fn invite(operator: &mut Operator<'_>) -> Result<String> {
    let invitation = operator.insist(|operator| operator.json("host invite"))?;
    Ok(invitation["token"].as_str().context("an invitation has a token")?.to_owned())
}

/// Fails unless each host has a config server that votes and answers.
pub(super) fn check_voters(operator: &mut Operator<'_>) -> Result<()> {
    let members = &operator.json("config list")?["members"];
    let votes = |it: &&Value| it["voter"] == true && it["silent_ms"].as_u64() < Some(SILENT_MS_MAX);
    let voters = list(members).iter().filter(votes).count();
    ensure!(voters == NAMES.len(), "{voters} config servers vote: {members}");
    Ok(())
}

pub(super) fn id_on(operator: &mut Operator<'_>, host: usize) -> Result<Option<u64>> {
    let prefix = format!("{}:", operator.storm.hosts()[host]);
    let is_there = |it: &&Value| it["address"].as_str().is_some_and(|at| at.starts_with(&prefix));
    let servers = operator.json("config list")?;
    Ok(list(&servers["members"]).iter().find(is_there).and_then(|member| member["id"].as_u64()))
}
