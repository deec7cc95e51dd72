//! Clean at rest: when writers and faults have stopped, nothing is left over, and operations can begin again.
//!
//! Equal data does not show this. A shard that waits for a member which is gone has the right data, and never frees a key.

use std::collections::BTreeMap;
use std::io::{self, Error};
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use serde_json::Value;

use crate::client::{Client, Response};
use crate::cluster::list;
use crate::machines::Terminal;
use crate::site::{Site, files_in};
use crate::wait::{DEADLINE, within};

const POLL: Duration = Duration::from_millis(250);
const COMMAND_TIME: Duration = Duration::from_secs(180);
/// Enough keys to reach every shard.
const PROBE_KEYS: usize = 64;
/// The fields of an instance's status that describe work in progress.
const IN_PROGRESS: [&str; 7] =
    ["operation", "scaling", "regrouping", "becomes", "restoring", "migration", "source"];

/// A cluster whose endpoints and nodes the calling thread can reach.
pub trait Cluster {
    fn pollux(&self, args: &[&str]) -> Output;
    fn node_files(&self) -> Vec<PathBuf>;
}

impl Cluster for Site {
    fn pollux(&self, args: &[&str]) -> Output {
        Site::pollux(self, args)
    }

    fn node_files(&self) -> Vec<PathBuf> {
        files_in(&self.data().join("nodes"))
    }
}

/// The terminals of all hosts.
impl Cluster for &[Terminal] {
    fn pollux(&self, args: &[&str]) -> Output {
        self[0].pollux(args, COMMAND_TIME)
    }

    fn node_files(&self) -> Vec<PathBuf> {
        self.iter().flat_map(Terminal::node_files).collect()
    }
}

/// Waits until no stamp, lock, expired key, unfinished operation or temporary file is left. The error lists the leftovers.
pub fn check(cluster: &impl Cluster, name: &str) -> io::Result<()> {
    let (mut left, mut is_probed) = (Vec::new(), false);
    let mut look = || -> io::Result<Vec<String>> {
        let instance = instance(cluster, name)?;
        if !is_probed {
            probe(&instance)?;
            is_probed = true;
        }
        let in_data =
            [expired_keys(&instance)?, locks(&instance)?, in_regions(&instance["global"])].concat();
        Ok([
            in_data,
            unequal_definitions(&instance)?,
            unfinished(cluster, &instance)?,
            temporary_files(cluster),
        ]
        .concat())
    };
    let waited = within(DEADLINE, POLL, "rest", || {
        left = look().unwrap_or_else(|error| vec![error.to_string()]);
        left.is_empty().then_some(())
    });
    waited.map_err(|_| Error::other(format!("{name} is not clean at rest: {}", left.join("; "))))
}

/// Like [`check`], and then runs each kind of operation that the instance has. Each must succeed at once, and leave nothing.
pub fn check_with_operations(cluster: &impl Cluster, name: &str) -> io::Result<()> {
    check(cluster, name)?;
    let instance = instance(cluster, name)?;
    let (shards, global) = (list(&instance["shards"]), &instance["global"]);
    let backup = json(cluster, &format!("backup create {name}"))?;
    let mut lines =
        vec![format!("restore {name} --backup {} --keys at-rest:*", text(&backup["id"]))];
    if let Some(replica) =
        list(&shards[0]["nodes"]).iter().find(|it| it["id"] != shards[0]["master"])
    {
        lines.push(format!("instance verify {name}"));
        lines.push(format!("instance failover {name} --target {}", text(&replica["id"])));
    }
    if instance["edition"] == "cluster" {
        let count = if shards.len() > 1 { shards.len() - 1 } else { 2 };
        lines.push(format!("instance scale {name} --shards {count}"));
    }
    if list(&global["regions"]).len() > 1 {
        lines.extend(
            ["pause", "resume", "verify"]
                .map(|verb| format!("global {verb} {}", text(&global["name"]))),
        );
    }
    lines.iter().try_for_each(|line| run(cluster, line).map(drop))?;
    check(cluster, name)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn run(cluster: &impl Cluster, line: &str) -> io::Result<Vec<u8>> {
    let Output { status, stdout, stderr } = cluster.pollux(&Vec::from_iter(line.split(' ')));
    match status.success() {
        true => Ok(stdout),
        false => Err(Error::other(format!(
            "`pollux {line}` fails: {}",
            String::from_utf8_lossy(&stderr)
        ))),
    }
}

fn json(cluster: &impl Cluster, line: &str) -> io::Result<Value> {
    Ok(serde_json::from_slice(&run(cluster, &format!("{line} --json"))?)?)
}

fn instance(cluster: &impl Cluster, name: &str) -> io::Result<Value> {
    let status = json(cluster, "status")?;
    let found = list(&status["instances"]).iter().find(|instance| instance["name"] == name);
    found.cloned().ok_or_else(|| Error::other(format!("there is no instance {name}")))
}

fn call(client: &mut Client, line: &str) -> io::Result<Response> {
    match client.call(&Vec::from_iter(line.split(' ').map(str::as_bytes)))? {
        Response::Error(why) => Err(Error::other(format!("{line}: {why}"))),
        reply => Ok(reply),
    }
}

/// Writes keys that expire at once. They show a shard that frees no key and forgets no stamp, whatever was written before.
fn probe(instance: &Value) -> io::Result<()> {
    let global = &instance["global"];
    if list(&global["regions"])
        .iter()
        .any(|it| it["name"] == global["region"] && it["is_read_only"] == true)
    {
        return Ok(());
    }
    let prefix = text(&global["keys"][0]).trim_end_matches('*');
    let mut client = Client::connect(text(&instance["endpoint"]))?;
    (0..PROBE_KEYS).try_for_each(|number| {
        call(&mut client, &format!("SET {prefix}at-rest:{number} 1 PX 1")).map(drop)
    })
}

/// DBSIZE counts expired keys, and KEYS hides them.
fn expired_keys(instance: &Value) -> io::Result<Vec<String>> {
    let (mut client, mut left) = (Client::connect(text(&instance["endpoint"]))?, Vec::new());
    let info = client.info("keyspace")?;
    for (db, _) in info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')) {
        call(&mut client, &format!("SELECT {db}"))?;
        let (Response::Integer(stored), Response::Array(living)) =
            (call(&mut client, "DBSIZE")?, call(&mut client, "KEYS *")?)
        else {
            return Err(Error::other("DBSIZE or KEYS has a reply of another type"));
        };
        if usize::try_from(stored) != Ok(living.len()) {
            left.push(format!(
                "database {db} stores {stored} keys, of which {} are alive",
                living.len()
            ));
        }
    }
    Ok(left)
}

fn locks(instance: &Value) -> io::Result<Vec<String>> {
    let mut left = Vec::new();
    for shard in list(&instance["shards"]) {
        let master = list(&shard["nodes"]).iter().find(|node| node["id"] == shard["master"]);
        let master =
            master.ok_or_else(|| Error::other(format!("{} has no master", shard["id"])))?;
        let address = if instance["edition"] == "cluster" {
            &master["readable"]
        } else {
            &instance["endpoint"]
        };
        let mut client = Client::connect(text(address))?;
        for field in ["pollux_open_transactions", "pollux_writes_held"] {
            let count: u64 = client.info_field("everything", field)?;
            left.extend((count > 0).then(|| format!("{} has {field}:{count}", shard["id"])));
        }
    }
    Ok(left)
}

/// All nodes with a port for clients must have the same functions, indexes and aliases.
fn unequal_definitions(instance: &Value) -> io::Result<Vec<String>> {
    let nodes = list(&instance["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
    let mut digests = BTreeMap::<String, Vec<&str>>::new();
    for node in nodes.filter(|node| node["readable"].is_string()) {
        let mut client = Client::connect(text(&node["readable"]))?;
        // A rollback ends on the last release, which has no such digest.
        if client.info_field::<String>("pollux", "pollux_version")? == "0.5.0" {
            continue;
        }
        let digest = client.info_field("pollux", "pollux_definitions_digest")?;
        digests.entry(digest).or_default().push(text(&node["id"]));
    }
    let unequal = (digests.len() > 1).then(|| format!("the definitions differ: {digests:?}"));
    Ok(Vec::from_iter(unequal))
}

fn in_regions(global: &Value) -> Vec<String> {
    let problems = list(&global["problems"]).iter().map(Value::to_string);
    let regions = list(&global["regions"]).iter().filter_map(|region| {
        let (name, state, stamped) =
            (&region["name"], &region["state"], &region["metrics"]["stamped_keys"]);
        (state != "active" || stamped != 0)
            .then(|| format!("region {name} is {state}, with the stamps of {stamped} keys"))
    });
    let busy = list(&global["channels"])
        .iter()
        .filter(|it| it["phase"] != "streaming" || it["lag_ops"] != 0);
    problems.chain(regions).chain(busy.map(|channel| format!("channel {channel}"))).collect()
}

fn unfinished(cluster: &impl Cluster, instance: &Value) -> io::Result<Vec<String>> {
    let of_shards = list(&instance["shards"])
        .iter()
        .flat_map(|shard| ["switchover", "problem"].map(|field| (field, &shard[field])));
    let fields = IN_PROGRESS.map(|field| (field, &instance[field])).into_iter().chain(of_shards);
    let fields = fields
        .filter(|(_, value)| !value.is_null())
        .map(|(field, value)| format!("{field}: {value}"));
    let operations = json(cluster, "operation list")?;
    let operations = operations.as_array().ok_or_else(|| Error::other("operations are no list"))?;
    let running = operations.iter().filter(|operation| operation["ended_ms"].is_null());
    Ok(fields
        .chain(running.map(|it| format!("operation {}: {}", it["description"], it["doing"])))
        .collect())
}

fn temporary_files(cluster: &impl Cluster) -> Vec<String> {
    let paths = cluster.node_files().into_iter().map(|path| path.display().to_string());
    paths
        .filter(|path| {
            path.ends_with(".tmp") || path.ends_with(".part") || path.contains("/binlog.new/")
        })
        .collect()
}
