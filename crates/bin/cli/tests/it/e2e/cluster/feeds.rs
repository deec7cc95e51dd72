//! Change feeds over several shards: with real clients, and while the instance changes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};
use testkit::feed::{Clients, Entry, PATTERN, read_all};
use testkit::followers::Programs;
use testkit::site::Site;
use testkit::wait::{eventually, until, until_ok};

use super::failures::replace_master;
use super::{POLLUX, ok};
use crate::e2e::clients::run;

const GUIDE: &str = include_str!("../../../../../../../docs/guides/feeds.md");
const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/clients");
const STREAM: &str = "pollux:feed:users";

/// Each client reads the first entry of the feed `users`, which is about `user:first`.
fn real_clients_read(site: &Site) {
    let (port, Programs { python, node }) = (site.port().to_string(), Programs::from_environment());
    let mut programs = Vec::new();
    if let Some(python) = python {
        programs.push((python.into_os_string(), Path::new(CLIENTS).join("feed.py")));
    }
    if let Some(folder) = node {
        // Modules are looked for beside the script.
        let script = folder.join(format!("feed-{port}.mjs"));
        std::fs::copy(Path::new(CLIENTS).join("feed.mjs"), &script).unwrap();
        programs.push(("node".into(), script));
    }
    for (program, script) in programs {
        let printed = run(Command::new(program).arg(script).args([&port, STREAM]), site);
        assert_eq!(printed, "user:first\nuser:first\n");
    }
    for protocol in ["-2", "-3"] {
        let words =
            [protocol, "-p", &port, "XREAD", "COUNT", "1", "BLOCK", "0", "STREAMS", STREAM, "0"];
        assert!(run(Command::new("redis-cli").args(words), site).contains("key\nuser:first\n"));
    }
    let lines = site.run_line("changes users");
    let first: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!([&first["key"], &first["fields"]["name"]], ["user:first", "Ada"]);
}

/// Gives each master a clock that is an hour behind the clock of the master before it.
fn skew_clocks(instance: &Instance<'_>) {
    for (hours, address) in instance.masters().iter().rev().enumerate() {
        let line = format!("DEBUG POLLUX-CLOCK {}", (hours + 1) * 3_600_000);
        assert_eq!(Client::connect(address).unwrap().say(&line), ok());
    }
}

#[test]
fn readers_rebuild_the_data_while_the_instance_is_scaled_regroups_and_fails_over() {
    let settings = ["keep-together-auto=no", "enable-debug-command=yes"].map(|it| ["--set", it]);
    let site = running(POLLUX, &[&["--shards", "1"], settings.as_flattened()].concat());
    let instance = Instance::ready(&site, "default");
    instance.client().say("SET user:earlier 1");
    site.run_line("feed create users --keys user:*");
    site.run_line(&format!("feed create all --keys {PATTERN} --snapshot"));
    instance.client().say("HSET user:first name Ada");
    real_clients_read(&site);

    let clients = Clients::new("all", || Client::connect(&site.endpoint())).unwrap();
    let write_some = || {
        let before = clients.counts().0;
        until("more writes", || clients.counts().0 >= before + 300);
    };
    let compare = || {
        let _paused = clients.pause();
        until_ok("the copies equal the instance", || clients.compare());
    };
    clients.beside(93, || {
        write_some();
        skew_clocks(&instance);
        site.run_line("instance scale default --shards 3 --yes");
        write_some();
        real_clients_read(&site);
        compare();
        assert_eq!(instance.client().say("FLUSHALL"), ok());
        site.run_line("instance set default keep-together=in:l*,pollux:* --yes");
        write_some();
        let home = super::key_groups::shard_of(&instance, "pollux:feed:all");
        for shard in [home, (home + 1) % 3] {
            replace_master(&instance, shard, |pid| site.signal(pid, Signal::KILL));
            write_some();
        }
        compare();
        // The reader of `users` sleeps through the removal of two shards.
        let keys = Vec::from_iter((0..20).map(|it| format!("user:{it}")));
        let mut position = "0".to_owned();
        until_ok("the feed is read", || {
            read_all(&mut instance.client(), "users", &mut position).map(drop)
        });
        keys.iter()
            .for_each(|key| assert_eq!(instance.client().say(&format!("SET {key} 1")), ok()));
        site.run_line("instance scale default --shards 1 --yes");
        write_some();
        compare();
        // The home has a window at `position`, but not just before that.
        let since = format!("{}-0", position.split_once('-').unwrap().0);
        assert_eq!(
            BTreeSet::from_iter(set_keys(&site, "users", since, 20)),
            BTreeSet::from_iter(keys)
        );
        // The consumers must still run: one may have died between its last entry and its acknowledgement.
        let _paused = clients.pause();
        until("the group has no lag", || {
            let feeds: Value = serde_json::from_str(&site.run_line("feed list --json")).unwrap();
            feeds[0]["groups"][0]["lag_ms"] == 0 && feeds[0]["groups"][0]["pending"] == 0
        });
    });
}

/// The keys of the next `count` strings that are set after a position.
fn set_keys(site: &Site, feed: &str, mut position: String, count: usize) -> Vec<String> {
    let (mut client, mut keys) = (site.client(), Vec::new());
    until("the entries have come", || {
        let line = format!("XREAD BLOCK 1000 STREAMS pollux:feed:{feed} {position}");
        for entry in Entry::all_of(&client.say(&line)).unwrap() {
            keys.extend(
                (entry.get("op") == b"set")
                    .then(|| String::from_utf8_lossy(entry.get("key")).into_owned()),
            );
            position = entry.id;
        }
        keys.len() >= count
    });
    keys
}

#[test]
fn a_slow_reader_goes_on_in_the_archive_and_gets_a_gap_before_it() {
    let site = running(POLLUX, &["--shards", "1", "--replicas", "0"]);
    let mut client = Instance::ready(&site, "default").client();
    // The archive begins after the feed, with a checkpoint that has no change of the feed's time.
    let store = site.data().join("store");
    client.say("INCR round");
    site.run_line("feed create users --keys user:*");
    for command in [&format!("XGROUP CREATE {STREAM} g 0"), "SAVE"] {
        assert_eq!(client.say(command), ok());
    }
    site.run_line(&format!("backup policy default --store {}", store.display()));
    // A backup waits for the archive.
    site.run_line("backup create default");
    let keys = Vec::from_iter((0..70).map(|it| format!("user:{it}")));
    for key in &keys {
        assert_eq!(client.call(&[b"SET", b"other", &vec![b'x'; 1 << 20]]).unwrap(), ok());
        assert_eq!(client.say(&format!("SET {key} 1")), ok());
    }
    let master = site.shard().unwrap()["master"].clone();
    let first =
        site.data().join(format!("nodes/{}/binlog/{:020}.binlog", master.as_str().unwrap(), 1));
    assert!(first.exists());
    site.run_line("backup create default");
    site.run_line("instance set default log-consumer-bytes-max=0 log-retention-bytes=0");
    until("the master has dropped its first segment", || {
        client.say("INCR round");
        client.say("SAVE");
        !first.exists()
    });
    assert_eq!(set_keys(&site, "users", "0".to_owned(), keys.len()), keys);

    site.run(&["feed", "create", "again", "--from", "1h ago"]);
    let reply = client.say("XREAD BLOCK 0 STREAMS pollux:feed:again 0");
    assert!(
        matches!(&reply, Response::Error(text) if text.contains("nor an archive")),
        "{reply:?}"
    );
}

/// The program of the guide. Dropping this value kills the program.
struct Copier(Child);

impl Drop for Copier {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

#[test]
fn the_program_of_the_guide_keeps_a_table_equal_and_notices_a_restore() {
    let Some(python) = testkit::needs::python() else { return };
    let site = Site::running(POLLUX, &[]);
    let program = GUIDE.split("```python\n").nth(1).and_then(|it| it.split("```").next()).unwrap();
    let (port, table) = (site.port().to_string(), site.data().join("copy.db"));
    let start = || {
        let mut command = Command::new(&python);
        Copier(
            command
                .args(["-c", program, &port, "users"])
                .arg(&table)
                .stdin(Stdio::null())
                .spawn()
                .unwrap(),
        )
    };
    let expect = |rows: &str| {
        let query = "import sqlite3, sys\n\
                     rows = sqlite3.connect(sys.argv[1]).execute('SELECT * FROM data ORDER BY 1, 2')\n\
                     print(*(b'/'.join(row).decode() for row in rows), end='')";
        until_ok("the table is equal", || {
            let found =
                Command::new(&python).args(["-c", query]).arg(&table).output().unwrap().stdout;
            if found == rows.as_bytes() {
                Ok(())
            } else {
                Err(String::from_utf8_lossy(&found).into_owned())
            }
        });
    };
    let write = |commands: &[&str]| commands.iter().for_each(|it| drop(site.client().say(it)));
    write(&["HSET user:1 name Ada", "SET other 1"]);
    site.run_line("feed create users --keys user:* --snapshot");
    let copier = start();
    expect("user:1/name/Ada");
    drop(copier);
    write(&[
        "HSET user:1 city Rome",
        "HDEL user:1 name",
        "INCR user:2",
        "SET user:3 a",
        "RENAME user:3 user:4",
    ]);
    let copier = start();
    expect("user:1/city/Rome user:2//1 user:4//a");

    let backup: Value =
        serde_json::from_str(&site.run_line("backup create default --json")).unwrap();
    write(&["DEL user:1", "APPEND user:4 b"]);
    expect("user:2//1 user:4//ab");
    let mut position = "0".to_owned();
    read_all(&mut site.client(), "users", &mut position).unwrap();
    drop(copier);
    site.run_line(&format!(
        "restore default --backup {} --in-place",
        backup["id"].as_str().unwrap()
    ));
    let reply = eventually("an answer", || {
        Client::connect(&site.endpoint())
            .ok()?
            .call(&[b"XREAD", b"STREAMS", STREAM.as_bytes(), position.as_bytes()])
            .ok()
    });
    assert!(matches!(&reply, Response::Error(text) if text.starts_with("FEEDGAP")), "{reply:?}");
    let _copier = start();
    expect("user:1/city/Rome user:2//1 user:4//a");
}
