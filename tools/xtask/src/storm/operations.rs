//! The operations of a storm, as a table. A new operation of Pollux gets a row here.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testkit::bank::Bank;
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::differential::RedisServer;
use testkit::machines::NAMES;

use super::interruptions::{self, Interruption};
use super::ledger::Window;
use super::operator::Operator;
use super::{
    INSTANCE, PORT, auto_groups, churn, feed, growth, hosts, import, instance, locked, lost_zone,
    migration, no_disk, tls, upgrade, values,
};

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    /// How often it is chosen, beside the others.
    weight: usize,
    run: fn(&mut Operator<'_>) -> Result<()>,
}

pub(super) const OPERATIONS: &[Operation] = &[
    Operation { name: "shards", what: "1 to 6 shards", weight: 8, run: shards },
    Operation { name: "size", what: "more or fewer proxies and replicas", weight: 1, run: size },
    Operation { name: "edition", what: "the standard edition, and back", weight: 1, run: edition },
    Operation { name: "drain", what: "a host is drained and undrained", weight: 1, run: drain },
    Operation {
        name: "rebalance",
        what: "a host that was empty gets its share",
        weight: 2,
        run: |one| growth::rebalance(one, None),
    },
    Operation {
        name: "autoscale",
        what: "the instance grows and shrinks by itself",
        weight: 2,
        run: growth::autoscale,
    },
    Operation { name: "zones", what: "a zone is failed over and back", weight: 1, run: zones },
    Operation { name: "failover", what: "a master hands over", weight: 2, run: failover },
    Operation {
        name: "tls",
        what: "TLS opens at all hosts, gets a new CA, and closes",
        weight: 1,
        run: tls::run,
    },
    Operation { name: "parameter", what: "encodings change", weight: 1, run: parameter },
    Operation {
        name: "proxy-mode",
        what: "the rules for order and transactions change",
        weight: 1,
        run: proxy_mode,
    },
    Operation {
        name: "groups",
        what: "keys are kept together, or spread again",
        weight: 4,
        run: groups,
    },
    Operation {
        name: "auto-groups",
        what: "a group forms by itself and dissolves, under the bank",
        weight: 3,
        run: |one| auto_groups::run(one, RESTORED_PORTS[0]),
    },
    Operation {
        name: "churn",
        what: "a cache writes more than the disks have free",
        weight: 1,
        run: |one| churn::run(one, RESTORED_PORTS[0]),
    },
    Operation {
        name: "no-disk",
        what: "a cache without a disk scales, fails over, and gets a disk",
        weight: 2,
        run: |one| no_disk::run(one, RESTORED_PORTS[0]),
    },
    Operation {
        name: "feed",
        what: "consumers that die at random rebuild an instance from its change feed",
        weight: 2,
        run: |one| feed::run(one, RESTORED_PORTS[0]),
    },
    Operation { name: "backup", what: "a backup", weight: 2, run: |one| backup(one).map(drop) },
    Operation { name: "restore", what: "a backup becomes a new instance", weight: 3, run: restore },
    Operation { name: "in-place", what: "a restore in place", weight: 1, run: in_place },
    Operation { name: "file", what: "an export is restored in place", weight: 1, run: file },
    Operation { name: "keys", what: "a restore of keys", weight: 1, run: keys },
    Operation { name: "clone", what: "a clone, which is then erased", weight: 1, run: clone },
    Operation {
        name: "last-write",
        what: "a clone is written, deleted for good, and restored",
        weight: 1,
        run: last_write,
    },
    Operation { name: "bank", what: "transfers between shards, with audits", weight: 3, run: bank },
    Operation { name: "undelete", what: "into the recycle bin and back", weight: 1, run: undelete },
    Operation { name: "lost-shard", what: "a shard loses all files", weight: 1, run: lost_shard },
    Operation {
        name: "upgrade",
        what: "another build, kept or taken back",
        weight: 1,
        run: upgrade::run,
    },
    Operation {
        name: "window",
        what: "the window for upgrades opens or goes",
        weight: 1,
        run: upgrade::window,
    },
    Operation {
        name: "import",
        what: "a redis-server is imported, and cut over",
        weight: 1,
        run: |one| import::run(one, None),
    },
    Operation {
        name: "migrate",
        what: "a redis-server is migrated into shards, and back",
        weight: 1,
        run: |one| migration::run(one, None),
    },
    Operation {
        name: "migrate-cut",
        what: "the same, with a killed leader or a cancellation in each step",
        weight: 1,
        run: |one| {
            let how = *one.random.pick(&[Interruption::KillLeader, Interruption::Cancel]);
            migration::run(one, Some(how))
        },
    },
    Operation {
        name: "export",
        what: "redis-server loads an exported backup",
        weight: 1,
        run: export,
    },
    Operation {
        name: "version",
        what: "another version of Redis is shown",
        weight: 1,
        run: version,
    },
    Operation {
        name: "new-leader",
        what: "the leader is killed during an operation",
        weight: 2,
        run: |one| interrupted(one, Interruption::KillLeader),
    },
    Operation {
        name: "new-server",
        what: "a config server is replaced during an operation",
        weight: 1,
        run: |one| interrupted(one, Interruption::ReplaceServer),
    },
    Operation {
        name: "restart",
        what: "a host shuts down and starts again during an operation",
        weight: 1,
        run: |one| interrupted(one, Interruption::RestartHost),
    },
    Operation {
        name: "new-address",
        what: "two hosts swap their addresses during an operation",
        weight: 1,
        run: |one| interrupted(one, Interruption::SwapAddresses),
    },
    Operation {
        name: "empty-disk",
        what: "a host loses all files",
        weight: 1,
        run: hosts::empty_disk,
    },
    Operation {
        name: "old-disk",
        what: "a disk goes back in time, and its host starts before the other hosts",
        weight: 3,
        run: hosts::old_disk,
    },
    Operation {
        name: "lost-zone",
        what: "the home zone is lost during an operation, and the standby zone goes on",
        weight: 3,
        run: lose_zone,
    },
    Operation {
        name: "cancel",
        what: "an operation is cancelled",
        weight: 2,
        run: |one| interrupted(one, Interruption::Cancel),
    },
];

const SHARDS_MAX: usize = 6;
/// Restored instances take turns in these ports. Their nodes listen 10000 above, so the ports are far apart.
const RESTORED_PORTS: [u16; 4] = [6500, 6600, 6700, 6800];
/// The key that a restore into the running instance has to remove. It is in no ledger.
const MISTAKE: &str = "mistake";
const CLONE: &str = "clone";

/// Runs operations until `time` has passed, and compares the data after each of them.
pub(super) fn run(operator: &mut Operator<'_>, from: &[&Operation], time: Duration) -> Result<()> {
    let lots: Vec<&Operation> = from.iter().flat_map(|one| vec![*one; one.weight]).collect();
    let end = operator.storm.now() + time;
    operator.look()?;
    while operator.storm.now() < end && !operator.storm.has_failed() {
        let operation = *operator.random.pick(&lots);
        (operation.run)(operator)
            .and_then(|()| operator.look())
            .and_then(|_| operator.compare())
            .with_context(|| format!("operation {}", operation.name))?;
        operator.counts.operations += 1;
    }
    Ok(())
}

fn shards(operator: &mut Operator<'_>) -> Result<()> {
    let line = other_shards(operator)?;
    operator.command(&line)
}

/// The command that scales the instance to another number of shards.
fn other_shards(operator: &mut Operator<'_>) -> Result<String> {
    let now = list(&operator.look()?["shards"]).len();
    let others: Vec<usize> = (1..=SHARDS_MAX).filter(|count| *count != now).collect();
    let wanted = *operator.random.pick(&others);
    // Without the flag a wrong clock or a full disk refuses the scaling, and no move meets them.
    let force = if operator.random.chance(50) { " --force" } else { "" };
    Ok(format!("instance scale {INSTANCE} --shards {wanted}{force}"))
}

fn size(operator: &mut Operator<'_>) -> Result<()> {
    // With more proxies than hosts, a removed proxy hands its clients over.
    let (proxies, replicas) = (operator.random.between(1, 5), operator.random.between(1, 2));
    operator
        .command(&format!("instance scale {INSTANCE} --proxies {proxies} --replicas {replicas}"))
}

fn edition(operator: &mut Operator<'_>) -> Result<()> {
    operator.command(&format!("instance scale {INSTANCE} --shards 1"))?;
    for (edition, options) in [("standard", ""), ("cluster", " --proxies 2")] {
        let line = format!("instance set {INSTANCE} --edition {edition}{options}");
        operator.storm.log(format_args!("pollux {line}"));
        operator.insist(|operator| {
            let status = operator.look()?;
            match status["edition"] == edition && status["becomes"].is_null() {
                true => Ok(()),
                false => operator.run(&line).map(drop),
            }
        })?;
        operator.compare()?;
    }
    Ok(())
}

fn drain(operator: &mut Operator<'_>) -> Result<()> {
    // With two replicas each of the three hosts is needed.
    operator.command(&format!("instance scale {INSTANCE} --replicas 1"))?;
    let host = *operator.random.pick(&NAMES);
    operator.command(&format!("host drain {host}"))?;
    operator.command(&format!("host undrain {host}"))
}

/// Gives the instance two zones, and returns the hosts of the home zone and of the standby zone.
fn set_zones(operator: &mut Operator<'_>) -> Result<[usize; 2]> {
    // Each host is a zone of the same name, so two zones hold one replica.
    operator.command(&format!("instance scale {INSTANCE} --replicas 1 --proxies 2"))?;
    let home = operator.random.between(0, NAMES.len() - 1);
    let hosts = [home, (home + operator.random.between(1, 2)) % NAMES.len()];
    let [home, standby] = hosts.map(|host| NAMES[host]);
    operator.command(&format!("instance set {INSTANCE} --zones {home},{standby}"))?;
    Ok(hosts)
}

fn zones(operator: &mut Operator<'_>) -> Result<()> {
    let [_, standby] = set_zones(operator)?;
    operator.command(&format!("zone failover {}", NAMES[standby]))?;
    fail_back(operator)
}

/// Loses the home zone during a scaling, a backup, a clone or a planned failover.
fn lose_zone(operator: &mut Operator<'_>) -> Result<()> {
    let [home, standby] = set_zones(operator)?;
    // Without the command the masters would move only after a minute.
    operator.command("zone failback")?;
    let line = match operator.random.between(1, 8) {
        1 => format!("backup create {INSTANCE}"),
        2 => format!("instance clone {INSTANCE} {CLONE} --port {}", RESTORED_PORTS[0]),
        3 => format!("zone failover {}", NAMES[standby]),
        _ => other_shards(operator)?,
    };
    let storm = operator.storm;
    locked(&storm.losses).push(Window { from: storm.now(), until: Duration::MAX });
    lost_zone::run(operator, [home, standby], &line)?;
    locked(&storm.losses).last_mut().expect("added above").until = storm.now();
    operator.insist(Operator::delete_others)?;
    fail_back(operator)
}

fn fail_back(operator: &mut Operator<'_>) -> Result<()> {
    operator.compare()?;
    operator.command("zone failback")?;
    operator.command(&format!("instance set {INSTANCE} --zones any"))
}

pub(super) fn failover(operator: &mut Operator<'_>) -> Result<()> {
    failover_of(operator, Operator::look)
}

/// Moves one master of the instance whose status `look` gives.
pub(super) fn failover_of<'s>(
    operator: &mut Operator<'s>,
    look: impl Fn(&mut Operator<'s>) -> Result<Value>,
) -> Result<()> {
    operator.insist(|operator| {
        let status = look(operator)?;
        let name = status["name"].as_str().context("no instance")?;
        let shard = operator.random.pick(list(&status["shards"]));
        let replica = list(&shard["nodes"]).iter().find(|node| node["id"] != shard["master"]);
        let target = replica.and_then(|node| node["id"].as_str()).context("no replica")?;
        let line = format!("instance failover {name} --target {target}");
        operator.storm.log(format_args!("pollux {line}"));
        operator.run(&line).map(drop)
    })
}

pub(super) fn parameter(operator: &mut Operator<'_>) -> Result<()> {
    let name = *operator.random.pick(&["hash", "set", "zset"]);
    let entries = *operator.random.pick(&[0, 4, 128]);
    let threads = *operator.random.pick(&["1", "2", "4", "auto"]);
    operator.command(&format!(
        "instance set {INSTANCE} {name}-max-listpack-entries={entries} io-threads={threads}"
    ))
}

/// The order stays for the next operations. Transactions become atomic again, because the bank needs that.
fn proxy_mode(operator: &mut Operator<'_>) -> Result<()> {
    let order = *operator.random.pick(&["data-first", "wakeups", "full", "shard"]);
    let [mode, disconnects] = [(); 2].map(|()| *operator.random.pick(&["no", "yes"]));
    operator.command(&format!(
        "instance set {INSTANCE} proxy-order={order} cross-slot-transactions={mode} proxy-disconnect-on-failure={disconnects}"
    ))?;
    shards(operator)?;
    operator.command(&format!("instance set {INSTANCE} cross-slot-transactions=atomic"))
}

/// The groups stay for the next operations. The patterns cover all types, and the hot keys.
fn groups(operator: &mut Operator<'_>) -> Result<()> {
    let mut patterns =
        vec!["s*", "list:*,zset:*", "hash:*", "transaction:*", "deadline:*,newer*", "hot:*"];
    if operator.random.chance(50) {
        patterns = vec!["s{*}:*", "{list}:*,zset:*", "hash:{*}:*", "account-{*}:*", "{hot}:*"];
    }
    patterns.retain(|_| operator.random.chance(50));
    // A space would end the argument.
    operator.command(&format!("instance set {INSTANCE} keep-together={}", patterns.join("\t")))
}

fn version(operator: &mut Operator<'_>) -> Result<()> {
    let version = *operator.random.pick(&["7.0", "7.2", "7.4", "8.0", "8.6"]);
    operator.command(&format!("instance set {INSTANCE} --redis-version {version}"))?;
    operator.wait(|operator| {
        let mut clients = operator.storm.endpoints.iter().map(|address| Client::connect(address));
        let shown: String = clients
            .find_map(Result::ok)
            .context("no endpoint")?
            .info_field("server", "redis_version")?;
        ensure!(shown.starts_with(version), "the endpoint shows {shown}");
        Ok(())
    })
}

/// One host must be able to read all shards.
fn allow_export(operator: &mut Operator<'_>) -> Result<()> {
    match operator.store.contains("shared:") {
        true => Ok(()),
        false => operator.command(&format!("instance scale {INSTANCE} --shards 1")),
    }
}

/// Each attempt gets a new file, because a failed command may still write its file.
fn export_to(operator: &mut Operator<'_>, id: &str, dir: &Path) -> Result<PathBuf> {
    operator.storm.log(format_args!("pollux backup export {id}"));
    operator.insist(|operator| {
        let file = dir.join(format!("{}.rdb", operator.random.next_u64()));
        operator.run(&format!("backup export {id} {}", file.display())).map(|_| file)
    })
}

fn export(operator: &mut Operator<'_>) -> Result<()> {
    allow_export(operator)?;
    let (id, dir) = (backup(operator)?, tempfile::tempdir()?);
    let redis = RedisServer::start_from(&export_to(operator, &id, dir.path())?)?;
    let contents =
        operator.wait(|_| Ok(values::contents(&mut Client::connect(&redis.address())?)?))?;
    let wrong = locked(&operator.storm.ledger).judge_cut(&contents, operator.backups[&id]);
    operator.accept(&format!("the export of {id}"), &wrong)
}

/// Makes a backup, and returns its id.
pub(super) fn backup(operator: &mut Operator<'_>) -> Result<String> {
    operator.storm.log(format_args!("pollux backup create {INSTANCE}"));
    // A repeated command may get the backup that the first command began.
    let from = operator.storm.now();
    let made = operator.insist(|operator| operator.json(&format!("backup create {INSTANCE}")))?;
    let id = made["id"].as_str().context("a backup has an id")?.to_owned();
    operator.backups.insert(id.clone(), Window { from, until: operator.storm.now() });
    Ok(id)
}

fn restore(operator: &mut Operator<'_>) -> Result<()> {
    let made: Vec<String> = operator.backups.keys().cloned().collect();
    let id = match made.is_empty() || operator.random.chance(50) {
        true => backup(operator)?,
        false => operator.random.pick(&made).clone(),
    };
    restore_and_compare(operator, &id)
}

/// Restores every complete backup that the store lists.
pub(super) fn restore_all(operator: &mut Operator<'_>) -> Result<()> {
    let line = format!("backup list {INSTANCE} {}", operator.store);
    let listed = operator.insist(|operator| operator.json(&line))?;
    let complete = list(&listed).iter().filter(|backup| backup["is_complete"] == true);
    let mut ids: Vec<&str> = complete.filter_map(|backup| backup["id"].as_str()).collect();
    ids.sort_unstable();
    ids.dedup();
    for id in operator.backups.keys() {
        ensure!(ids.contains(&id.as_str()), "backup {id} was made, and is not listed: {ids:?}");
    }
    ids.iter().try_for_each(|id| restore_and_compare(operator, id))
}

/// Restores a backup as a new instance, compares the instance with the ledger, and deletes it.
fn restore_and_compare(operator: &mut Operator<'_>, id: &str) -> Result<()> {
    let port = restore_as_new(operator, id)?;
    compare_restored(operator, id, port)
}

/// Returns the port of the new instance.
fn restore_as_new(operator: &mut Operator<'_>, id: &str) -> Result<u16> {
    let number = operator.counts.restores;
    let port = RESTORED_PORTS[number as usize % RESTORED_PORTS.len()];
    let line = format!("restore {INSTANCE} --backup {id} --as restored-{number} --port {port}");
    operator.storm.log(format_args!("pollux {line}"));
    operator.insist(|operator| {
        operator.delete_others()?;
        operator.run(&line)
    })?;
    Ok(port)
}

fn compare_restored(operator: &mut Operator<'_>, id: &str, port: u16) -> Result<()> {
    let (contents, read) = operator.read(port)?;
    // Pollux makes backups by itself, too: those may be of any earlier moment.
    let any_time = Window { from: Duration::ZERO, until: read.from };
    let window = operator.backups.get(id).copied().unwrap_or(any_time);
    let mut wrong = locked(&operator.storm.ledger).judge_cut(&contents, window);
    wrong.retain(|line| operator.backups.contains_key(id) || !line.starts_with(MISTAKE));
    operator.accept(&format!("backup {id}"), &wrong)?;
    operator.counts.restores += 1;
    operator.insist(Operator::delete_others)
}

fn in_place(operator: &mut Operator<'_>) -> Result<()> {
    undo_mistake(operator, |_, id| Ok(format!("--backup {id} --in-place")))?;
    remove_replaced(operator)
}

fn file(operator: &mut Operator<'_>) -> Result<()> {
    allow_export(operator)?;
    let dir = tempfile::tempdir()?;
    undo_mistake(operator, |operator, id| {
        Ok(format!("--from {} --in-place", export_to(operator, id, dir.path())?.display()))
    })?;
    remove_replaced(operator)
}

/// The replaced instance would keep its disk space for a day.
fn remove_replaced(operator: &mut Operator<'_>) -> Result<()> {
    let line = format!("instance delete {INSTANCE} --deleted --yes");
    operator.insist(|operator| match list(&operator.json("instance list --deleted")?) {
        [] => Ok(()),
        _ => operator.run(&line).map(drop),
    })
}

fn keys(operator: &mut Operator<'_>) -> Result<()> {
    undo_mistake(operator, |_, id| Ok(format!("--backup {id} --keys *")))
}

/// Makes a backup and then a mistake, and restores the backup into the running instance. The writers pause, so the ledger stays true.
/// `options` returns the options of `pollux restore` for the ID of the backup.
fn undo_mistake(
    operator: &mut Operator<'_>,
    options: impl FnOnce(&mut Operator<'_>, &str) -> Result<String>,
) -> Result<()> {
    let storm = operator.storm;
    let _paused = storm.pause_writers();
    let id = backup(operator)?;
    let (contents, _) = operator.read(PORT)?;
    let victim = contents.keys().find(|key| key.contains(":rest:")).context("no resting key")?;
    let commands: [&[&[u8]]; 2] =
        [&[b"SET", MISTAKE.as_bytes(), b"1"], &[b"DEL", victim.as_bytes()]];
    for command in commands {
        operator.insist(|_| {
            let mut clients = storm.endpoints.iter().map(|address| Client::connect(address));
            let reply = clients.find_map(Result::ok).context("no endpoint")?.call(command)?;
            ensure!(!matches!(reply, Response::Error(_)), "{reply:?}");
            Ok(())
        })?;
    }
    let options = options(operator, &id)?;
    operator.command(&format!("restore {INSTANCE} {options}"))?;
    operator.counts.restores += 1;
    operator.look().map(drop)
}

fn clone(operator: &mut Operator<'_>) -> Result<()> {
    let port = RESTORED_PORTS[operator.counts.restores as usize % RESTORED_PORTS.len()];
    let line = format!("instance clone {INSTANCE} {CLONE} --port {port}");
    operator.storm.log(format_args!("pollux {line}"));
    let from = operator.storm.now();
    let made = operator.insist(|operator| {
        operator.delete_others()?;
        operator.json(&line)
    })?;
    let window = Window { from, until: operator.storm.now() };
    // A fault may keep the shards from a common moment for longer than a clone waits. The clone must say so.
    match list(&made["warnings"]).iter().find(|text| text.to_string().contains("left out")) {
        Some(warning) => operator.storm.log(format_args!("the clone is not compared: {warning}")),
        None => {
            let (contents, _) = operator.read(port)?;
            let wrong = locked(&operator.storm.ledger).judge_cut(&contents, window);
            operator.accept("the clone", &wrong)?;
            operator.counts.restores += 1;
        }
    }
    erase(operator, CLONE)
}

/// The write just before `instance delete --now` must be in the archive, unless a command has warned.
fn last_write(operator: &mut Operator<'_>) -> Result<()> {
    let [port, restored_port, ..] = RESTORED_PORTS;
    let make = |operator: &mut Operator<'_>, line: String| {
        operator.storm.log(format_args!("pollux {line}"));
        operator.insist(|operator| operator.delete_others().and_then(|()| operator.json(&line)))
    };
    make(operator, format!("instance clone {INSTANCE} {CLONE} --port {port}"))?;
    operator.wait(|operator| {
        let mut clients = operator
            .storm
            .hosts()
            .into_iter()
            .map(|host| Client::connect(&format!("{host}:{port}")));
        let reply =
            clients.find_map(Result::ok).context("no endpoint")?.call(&[b"SET", b"last", b"1"])?;
        ensure!(!matches!(reply, Response::Error(_)), "{reply:?}");
        Ok(())
    })?;
    match operator.run(&format!("instance delete {CLONE} --now --yes")) {
        Ok(said) if !said.contains("warning") => {
            let name = format!("restored-{}", operator.counts.restores);
            let made =
                make(operator, format!("restore {CLONE} --as {name} --port {restored_port}"))?;
            let is_kept = operator.read(restored_port)?.0.contains_key("last");
            ensure!(
                is_kept || made["warnings"].to_string().contains("left out"),
                "the last write is lost: {made}"
            );
            operator.counts.restores += 1;
        }
        said => operator.storm.log(format_args!("the last write is not checked: {said:?}")),
    }
    erase(operator, CLONE)
}

/// Deletes all other instances, and erases the instance `name`.
pub(super) fn erase(operator: &mut Operator<'_>, name: &str) -> Result<()> {
    operator.insist(Operator::delete_others)?;
    // Its archive may not have begun, or an earlier attempt may have had its effect.
    operator.insist(|operator| match operator.run(&format!("instance erase {name} --yes")) {
        Err(error) if !error.to_string().contains("nothing of a deleted instance") => Err(error),
        Ok(_) | Err(_) => Ok(()),
    })
}

/// Fails unless each client has a success. A fault may have cut a client off since the bank opened.
pub(super) fn close_bank(operator: &mut Operator<'_>, bank: &mut Bank) -> Result<()> {
    let served = operator.insist(|_| {
        let successes = bank.successes();
        ensure!(!successes.contains(&0), "a client of the bank had no success: {successes:?}");
        Ok(())
    });
    bank.close();
    served.with_context(|| format!("the bank's last error: {:?}", bank.take_errors().last()))
}

/// Transactions over shards run during a scaling, a failover and a backup. The total must be 0 at all times, and in the backup.
fn bank(operator: &mut Operator<'_>) -> Result<()> {
    let (storm, number) = (operator.storm, operator.counts.operations);
    let mut bank = Bank::open(&format!("account-{number}"), &storm.endpoints).with_statements();
    shards(operator)?;
    failover(operator)?;
    let id = backup(operator)?;
    close_bank(operator, &mut bank)?;
    let port = restore_as_new(operator, &id)?;
    for port in [port, PORT] {
        let balances = operator.insist(|_| {
            let mut read =
                storm.hosts().into_iter().map(|host| bank.balances_at(&format!("{host}:{port}")));
            read.find_map(Result::ok).context("the accounts cannot be read")
        })?;
        ensure!(balances.iter().sum::<i64>() == 0, "the accounts at port {port} hold {balances:?}");
    }
    // KEYS locks all shards. That needs the routes after the scaling and the failover.
    let script = "redis.call('select', 1) local total = 0 \
                  for _, key in ipairs(redis.call('keys', ARGV[1])) do total = total + redis.call('get', key) end \
                  return total";
    let pattern = format!("account-{number}:*");
    let total = operator.insist(|_| {
        let words = ["EVAL", script, "0", &pattern].map(str::as_bytes);
        let mut replies =
            storm.endpoints.iter().filter_map(|it| Client::connect(it).ok()?.call(&words).ok());
        replies
            .find(|reply| matches!(reply, Response::Integer(_)))
            .context("no proxy can lock all shards")
    })?;
    ensure!(total == Response::Integer(0), "a script over all shards has read the total {total:?}");
    let (wrong, successes) = (bank.wrong_totals(), bank.successes());
    ensure!(wrong.is_empty(), "audits have read the totals {wrong:?}");
    storm.log(format_args!(
        "the bank: {successes:?} transactions, {} errors",
        bank.take_errors().len()
    ));
    compare_restored(operator, &id, port)
}

fn undelete(operator: &mut Operator<'_>) -> Result<()> {
    // A command that has failed may still have had its effect.
    for (verb, is_wanted) in [("delete --yes", false), ("undelete", true)] {
        let line = format!("instance {verb} {INSTANCE}");
        operator.storm.log(format_args!("pollux {line}"));
        operator.insist(|operator| {
            let status = operator.json("status")?;
            let found = instance(&status);
            match (found.is_object() && found["deleting"] != true) == is_wanted {
                true => Ok(()),
                false => operator.run(&line).map(drop),
            }
        })?;
    }
    Ok(())
}

/// Destroys a shard right after a backup. The shard comes back from its archive, or begins empty and gets its keys from the backup.
fn lost_shard(operator: &mut Operator<'_>) -> Result<()> {
    let storm = operator.storm;
    let _paused = storm.pause_writers();
    let backup = backup(operator)?;
    let status = operator.look()?;
    let shard = operator.random.pick(list(&status["shards"]));
    operator.destroy(shard)?;
    let begins_empty = operator.random.chance(50);
    let line = match shard["id"].as_str().context("a shard has an id")? {
        _ if begins_empty => format!("instance failover {INSTANCE} --accept-data-loss"),
        id => format!("restore {INSTANCE} --shard {id}"),
    };
    storm.log(format_args!("pollux {line}"));
    // The command is needless if a node has survived, or if an earlier attempt has had its effect.
    operator.insist(|operator| match operator.run(&line) {
        Ok(_) => operator.read_once(PORT),
        Err(refused) => operator.read_once(PORT).map_err(|_| refused),
    })?;
    if begins_empty {
        operator.command(&format!("restore {INSTANCE} --backup {backup} --keys *"))?;
    }
    operator.counts.restores += 1;
    operator.look().map(drop)
}

/// Interrupts a scaling, a drain, an import, a cutover or a restore, and then brings the cluster back to a known shape.
fn interrupted(operator: &mut Operator<'_>, how: Interruption) -> Result<()> {
    match operator.random.between(0, 5) {
        0 => growth::rebalance(operator, Some(how)),
        1 => {
            let line = other_shards(operator)?;
            interruptions::run(operator, &line, how)?;
            operator.compare()?;
            operator.command(&line)
        }
        2 => {
            operator.command(&format!("instance scale {INSTANCE} --replicas 1"))?;
            let host = *operator.random.pick(&NAMES);
            interruptions::run(operator, &format!("host drain {host}"), how)?;
            operator.command(&format!("host undrain {host}"))
        }
        3 => import::run(operator, Some(how)),
        4 => migration::run(operator, Some(how)),
        _ => {
            let (id, number) = (backup(operator)?, operator.counts.operations);
            let port = RESTORED_PORTS[operator.counts.restores as usize % RESTORED_PORTS.len()];
            let line =
                format!("restore {INSTANCE} --backup {id} --as interrupted-{number} --port {port}");
            match interruptions::run(operator, &line, how)? {
                Some(ended) if ended["kind"] == "restore" && ended["state"] == "done" => {
                    compare_restored(operator, &id, port)
                }
                Some(_) | None => operator.insist(Operator::delete_others),
            }
        }
    }
}
