//! An instance without a disk: its data outlives everything except the restart of all nodes of a shard.

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Response;
use testkit::cluster::{self, Instance, list};
use testkit::dataset::Dataset;
use testkit::site::{Site, files_in, is_in_sync, master, pid, signal};
use testkit::wait::until;

use super::POLLUX;

/// More than the ring of this `maxmemory` holds, so an empty node needs a full sync. The hash is walked in parts.
const DATA: Dataset = Dataset { keys: 60_000, fields: 20_000 };
const CACHE: [&str; 3] = ["--no-disk", "--set", "maxmemory=24mb"];

/// The segments and snapshots of all nodes.
fn data_files(site: &Site) -> Vec<String> {
    let files = files_in(&site.data().join("nodes")).into_iter();
    let names = files.map(|file| file.to_string_lossy().into_owned());
    names
        .filter(|name| [".binlog", ".rdb", ".part"].iter().any(|end| name.ends_with(end)))
        .collect()
}

fn wait_whole(site: &Site, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    site.wait_shard(what, |shard| {
        let is_level = |node: &Value| node["opid"] == master(shard)["opid"];
        is_in_sync(shard) && list(&shard["nodes"]).iter().all(is_level) && condition(shard)
    })
}

#[test]
fn a_cache_keeps_its_data_through_failovers_and_gets_a_disk() {
    let mut site = Site::running(POLLUX, &CACHE);
    site.wait_ready();
    DATA.fill(&mut site.client());
    // The second master got its data from memory, and passes the data on.
    for _ in 0..2 {
        let before = wait_whole(&site, "two copies", |_| true);
        signal(pid(master(&before)), Signal::KILL);
        wait_whole(&site, "a failover", |shard| shard["master"] != before["master"]);
        assert_eq!(DATA.missing(&mut site.client()), 0, "{}", site.everything_printed());
    }
    site.run_line("instance verify default");
    assert!(site.everything_printed().contains("snapshot streamed"));
    assert_eq!(data_files(&site), [""; 0]);
    let refused = site.client().call(&[b"BGSAVE"]).unwrap();
    assert!(matches!(&refused, Response::Error(text) if text.contains("no disk")), "{refused:?}");
    let refused = String::from_utf8(site.pollux(&["backup", "create", "default"]).stderr).unwrap();
    assert!(refused.contains("instance set default --disk"), "{refused}");

    site.run_line("instance set default --disk");
    // The backup may be ordered before the first checkpoint.
    site.run_line("backup create default");
    until("both checkpoints", || {
        data_files(&site).iter().filter(|it| it.ends_with(".rdb")).count() >= 2
    });
    site.stop();
    site.up(&[]);
    site.wait_ready();
    assert_eq!(DATA.missing(&mut site.client()), 0, "{}", site.everything_printed());

    let refused = site.client().call(&[b"CONFIG", b"SET", b"persistence", b"none"]).unwrap();
    assert!(matches!(refused, Response::Error(_)), "a client has removed the disk");
    site.run_line("instance set default --no-disk --yes");
    until("the files are gone", || data_files(&site).is_empty());
    assert_eq!(DATA.missing(&mut site.client()), 0);
    site.kill_all();
    site.up(&[]);
    site.wait_ready();
    assert_eq!(site.client().call(&[b"DBSIZE"]).unwrap(), Response::Integer(0));
}

#[test]
fn journey_shards_without_a_disk_scale_and_begin_again_one_by_one() {
    let site = cluster::running(POLLUX, &[&CACHE[..], &["--shards", "1"]].concat());
    let data = Dataset { fields: 0, ..DATA };
    data.fill(&mut site.client());
    site.run_line("instance scale default --shards 2 --yes");
    let instance = Instance::ready(&site, "default");
    assert_eq!(data.missing(&mut instance.client()), 0);
    assert_eq!(data_files(&site), [""; 0]);

    let lost = instance.wait_ready()["shards"][1].clone();
    for which in [Signal::STOP, Signal::KILL] {
        list(&lost["nodes"]).iter().for_each(|node| signal(pid(node), which));
    }
    instance.wait("a new beginning", |it| it["shards"][1]["epoch"] != lost["epoch"]);
    instance.wait_ready();
    let missing = data.missing(&mut instance.client());
    assert!((data.keys / 3..data.keys * 2 / 3).contains(&missing), "{missing} keys are missing");
    data.fill(&mut instance.client());
    site.run_line("instance scale default --shards 1 --yes");
    assert_eq!(data.missing(&mut Instance::ready(&site, "default").client()), 0);
}
