//! Instances on small disks: an archive gives way to the nodes, and a master whose disk stays full makes way for a replica.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use base::UnixMs;
use base::calendar::DateTime;
use testkit::client::Client;
use testkit::ports::free_address;
use testkit::random::Random;
use testkit::site::{Site, master};
use testkit::small_disk::SmallDisk;
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

const MB: u64 = 1 << 20;

fn set(client: &mut Client, key: &str) -> Option<Response> {
    client.call(&[b"SET", key.as_bytes(), b"value"]).ok()
}

/// Writes a script that runs the program, so that it sees `disk`.
fn write_script(script: &Path, disk: Option<&SmallDisk>) {
    let enter =
        disk.map_or(String::new(), |disk| format!("{:?}", disk.command()).replace('"', "'"));
    fs::write(script, format!("#!/bin/sh\nexec {enter} '{POLLUX}' \"$@\"\n")).unwrap();
    fs::set_permissions(script, fs::Permissions::from_mode(0o700)).unwrap();
}

#[test]
fn journey_an_archive_gives_way_and_its_window_can_be_restored() {
    let tools = tempfile::tempdir().unwrap();
    let script = tools.path().join("pollux-here");
    write_script(&script, None);
    let options = [
        "--set",
        "disk-low-bytes=8mb",
        "--set",
        "disk-reserve-bytes=1mb",
        "--set",
        "auto-aof-rewrite-min-size=8mb",
    ];
    let mut site = Site::running(script.to_str().unwrap(), &options);
    assert!(site.stop().success());
    // Both nodes and the store share a small disk.
    let (nodes, moved) = (site.data().join("nodes"), tools.path().join("nodes"));
    fs::rename(&nodes, &moved).unwrap();
    fs::create_dir(&nodes).unwrap();
    let Some(disk) = SmallDisk::mount(&nodes, 160 * MB) else { return };
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(moved.join("."))
            .arg(disk.inside())
            .status()
            .unwrap()
            .success()
    );
    write_script(&script, Some(&disk));
    site.up(&[]);
    site.wait_ready();
    site.run_line(&format!("backup policy default --store {}", nodes.join("store").display()));

    let (mut client, mut random) = (site.client(), Random::new(1));
    let mut round = || {
        for number in 0..100 {
            let reply = client.call(&[
                b"SET",
                format!("key:{}", number % 50).as_bytes(),
                &random.bytes(100_000),
            ]);
            assert_eq!(reply.unwrap(), Response::Simple("OK".into()));
        }
        let written = Some(base::clock::unix_ms().0);
        site.wait_instance("default", "the writes are archived", |it| {
            it["recovery"]["to_ms"].as_u64() > written
        })
    };
    let is_cut = |instance: &serde_json::Value| {
        instance["recovery"]["warnings"].to_string().contains("the recovery window is about")
    };
    let recovery =
        &(0..16).map(|_| round()).find(is_cut).expect("the window gets shorter")["recovery"];
    assert_eq!(
        recovery["gaps"],
        serde_json::json!([]),
        "{recovery}\n{}",
        site.everything_printed()
    );

    let (from, copy) =
        (DateTime::of(UnixMs(recovery["from_ms"].as_u64().unwrap())), free_address());
    // The copy needs space of its own.
    disk.resize(1024 * MB);
    site.run_line(&format!("restore default --at {from} --as copy --port {}", copy.port()));
    assert_eq!(Client::connect(&copy.to_string()).unwrap().say("DBSIZE"), Response::Integer(50));
    assert!(!disk.inside().join("node-1/dump.rdb").exists());
}

#[test]
fn a_master_whose_disk_stays_full_makes_way() {
    let tools = tempfile::tempdir().unwrap();
    let script = tools.path().join("pollux-here");
    write_script(&script, None);
    let mut site = Site::running(script.to_str().unwrap(), &[]);
    assert!(site.stop().success());
    // The directory of one node moves to a small disk.
    let (node, moved) = (site.data().join("nodes/node-1"), tools.path().join("node-1"));
    fs::rename(&node, &moved).unwrap();
    fs::create_dir(&node).unwrap();
    let Some(disk) = SmallDisk::mount(&node, 240 * MB) else { return };
    let copied = Command::new("cp").arg("-a").arg(moved.join(".")).arg(disk.inside()).status();
    assert!(copied.unwrap().success());
    write_script(&script, Some(&disk));

    site.up(&[]);
    let before = site.wait_ready();
    assert_eq!(before["master"], "node-1", "the smallest number among equals");
    let mut client = site.client();
    assert!(matches!(set(&mut client, "before"), Some(Response::Simple(_))));

    disk.fill(0);
    eventually("a refusal that says why", || match set(&mut client, "refused") {
        Some(Response::Error(text)) => text.contains("disk of this node is full").then_some(()),
        _ => None,
    });
    let after = site.wait_shard("another master", |shard| shard["master"] == "node-2");
    assert!(after["epoch"].as_u64() > before["epoch"].as_u64());
    let mut client = eventually("writes are taken", || {
        let mut client = site.client();
        matches!(set(&mut client, "after"), Some(Response::Simple(_))).then_some(client)
    });
    let kept = client.call(&[b"GET", b"before"]).unwrap();
    assert_eq!(kept, Response::Bulk(b"value".to_vec()));
    assert_eq!(master(&after)["id"], "node-2");
    let events = site.pollux(&["events"]);
    let told = String::from_utf8(events.stdout).unwrap();
    assert!(told.contains("the disk of the master has been full for"), "{told}");
    let status = String::from_utf8(site.pollux(&["status"]).stdout).unwrap();
    assert!(status.contains("its disk is nearly full"), "{status}");
}
