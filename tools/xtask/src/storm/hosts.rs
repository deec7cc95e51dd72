//! Hosts restart in good order, with other addresses, or with an empty or an older disk.

use std::sync::MutexGuard;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::{Launch, Machines, NAMES};

use super::config_servers::{check_voters, id_on, invite};
use super::operator::Operator;
use super::{instance, locked};

/// How long clients write after a snapshot. The config servers store a confirmed position within this time.
const SNAPSHOT_AGE: Duration = Duration::from_secs(3);
/// How long the host with the current copy stays away: longer than a failover waits for a silent node.
const ABSENCE: Duration = Duration::from_secs(12);

/// Two hosts lose power, and each starts with the address of the other host. So every outdated address leads to a wrong process.
pub(super) fn swap_addresses(
    operator: &mut Operator<'_>,
    mut machines: MutexGuard<'_, Machines>,
) -> Result<()> {
    let first = operator.random.between(0, NAMES.len() - 1);
    let hosts = [first, (first + 1) % NAMES.len()];
    let servers = |operator: &mut Operator<'_>| {
        anyhow::Ok([id_on(operator, hosts[0])?, id_on(operator, hosts[1])?])
    };
    let before = operator.insist(servers)?;
    operator.storm.log(format_args!("hosts {:?} swap their addresses", hosts.map(|it| NAMES[it])));
    hosts.iter().for_each(|host| machines.lose_power(*host));
    machines.swap_addresses(hosts);
    *locked(&operator.storm.hosts) = machines.addresses();
    hosts.iter().for_each(|host| drop(machines.start(*host)));
    drop(machines);
    operator.wait(|operator| {
        ensure!(
            servers(operator)? == before,
            "config servers {before:?} have not moved with their hosts"
        );
        check_voters(operator)
    })
}

/// A host gets SIGTERM and starts again, as in a rolling update.
pub(super) fn restart(
    operator: &mut Operator<'_>,
    mut machines: MutexGuard<'_, Machines>,
) -> Result<()> {
    // `pollux agent` leaves its nodes running.
    let last = if machines.launch == Launch::HostRun { NAMES.len() - 1 } else { 0 };
    let host = operator.random.between(0, last);
    operator.storm.log(format_args!("host {} shuts down", NAMES[host]));
    ensure!(machines.shut_down(host), "host {} has not ended in time", NAMES[host]);
    operator.storm.log(format_args!("host {} starts again", NAMES[host]));
    machines.start(host);
    Ok(())
}

/// A host loses all its files, and gets its name, its vote and copies back.
pub(super) fn empty_disk(operator: &mut Operator<'_>) -> Result<()> {
    // Without faults no copy falls behind, so the disk has no write that the other hosts lack.
    let mut machines = operator.hold_machines();
    await_whole(operator, &mut machines)?;
    // `pollux up` cannot join a cluster.
    let is_invited = machines.launch == Launch::Invited;
    let host = operator.random.between(usize::from(is_invited), NAMES.len() - 1);
    machines.wipe_host(host, &invite(operator)?);
    operator.storm.log(format_args!("host {} has lost its disk", NAMES[host]));
    if is_invited {
        operator.command(&format!("host remove {} --lost", NAMES[host]))?;
    }
    drop(machines);
    operator.wait(|operator| {
        Operator::run_on(&operator.terminals[host], "status")?;
        check_whole(operator)
    })
}

/// One, two or all hosts lose power. The first starts from a snapshot of its disk, and the second starts late.
pub(super) fn old_disk(operator: &mut Operator<'_>) -> Result<()> {
    let mut machines = operator.hold_machines();
    let (old, step) = (operator.random.between(0, NAMES.len() - 1), operator.random.between(1, 2));
    let hosts = [0, 1, 2].map(|at| (old + at * step) % NAMES.len());
    let hosts = &hosts[..*operator.random.pick(&[1, 2, 2, 3, 3])];
    machines.snapshot_disk(old);
    await_whole(operator, &mut machines)?;
    sleep(SNAPSHOT_AGE);
    // Each shard needs a current copy on another host.
    await_whole(operator, &mut machines)?;
    hosts.iter().for_each(|host| machines.lose_power(*host));
    machines.put_disk_back(old);
    let names = Vec::from_iter(hosts.iter().map(|host| NAMES[*host]));
    operator
        .storm
        .log(format_args!("hosts {names:?} lose power; the disk of {} goes back", names[0]));
    hosts.iter().step_by(2).for_each(|host| drop(machines.start(*host)));
    if hosts.len() > 1 {
        sleep(ABSENCE);
    }
    await_whole(operator, &mut machines)
}

/// Starts all hosts, and waits for [`check_whole`].
fn await_whole(operator: &mut Operator<'_>, machines: &mut Machines) -> Result<()> {
    operator.wait(|operator| {
        (0..NAMES.len()).for_each(|host| drop(machines.start(host)));
        check_whole(operator)
    })
}

/// Fails unless all config servers vote, and each shard has copies in sync on two hosts.
fn check_whole(operator: &mut Operator<'_>) -> Result<()> {
    check_voters(operator)?;
    let status = operator.json("status")?;
    for shard in list(&instance(&status)["shards"]) {
        let nodes = list(&shard["nodes"]);
        let is_in_sync = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
        let is_spread = nodes.iter().any(|node| node["host"] != nodes[0]["host"]);
        ensure!(is_spread && nodes.iter().all(is_in_sync), "a copy is missing: {shard}");
    }
    Ok(())
}
