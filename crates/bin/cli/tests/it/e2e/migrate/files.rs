//! `pollux restore --from FILE --in-place`, which copies the keys by a migration, and files with unknown types.

use std::fs;

use rustix::process::Signal;
use testkit::client::Client;
use testkit::cluster::{self, list};
use testkit::differential::{Peer, RedisServer, Script};
use testkit::site::{Site, kill, signal};
use testkit::wait::eventually;

use super::load::{detailed_contents, words};
use super::{POLLUX, json, redis, refused, send, text};

/// Runs the commands, and returns the path of the server's RDB file.
fn saved(server: &RedisServer, commands: &str) -> String {
    let dir = text(&server.address(), &format!("{commands}; SAVE; CONFIG GET dir"));
    format!("{}/dump.rdb", dir.strip_prefix("dir ").unwrap())
}

fn in_place(file: &str) -> String {
    format!("restore default --in-place --from {file}")
}

fn wait_for_instances(site: &Site, count: usize) {
    eventually("the number of instances", || {
        (list(&site.status()?["instances"]).len() == count).then_some(())
    });
}

fn restore_and_undo(site: &Site, shards: usize) {
    let Some(old) = redis("") else { return };
    let mut client = Client::connect(&old.address()).unwrap();
    Script::generate(22, 2_000).write_to(&mut client).unwrap();
    let library = b"#!lua name=l\nredis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}";
    client.call(&[b"FUNCTION", b"LOAD", library]).unwrap();
    let file = saved(&old, "SET both file; SELECT 3; SET far v PXAT 40000000000123");
    let endpoint = site.endpoint();
    send(&endpoint, "SET both instance; SET own 1");
    let before = detailed_contents(&endpoint);

    assert!(json(site, &(in_place(&file) + " --dry-run"))["endpoint"].is_null());
    assert_eq!(detailed_contents(&endpoint), before);
    let restored = json(site, &in_place(&file));
    assert!(restored["endpoint"] == endpoint && restored["warnings"].is_null(), "{restored}");
    assert_eq!(detailed_contents(&endpoint), detailed_contents(&old.address()));
    assert_eq!(text(&endpoint, "SET a 1; SET b 1; FCALL one 1 a; FCALL one 1 b"), "1");
    assert_eq!(list(&site.instance("default").unwrap()["shards"]).len(), shards);
    site.run_line("backup create default");

    // An open transaction keeps a replaced proxy running for some seconds.
    let (mut holder, replaced) = (site.client(), site.pids_of("proxy"));
    assert_eq!(words(holder.say("MULTI")), ["OK"]);
    assert_eq!(replaced.is_empty(), shards == 1);
    site.run_line("restore default --undo");
    assert!(site.pids().iter().all(|pid| !replaced.contains(pid)), "a replaced proxy runs");
    assert_eq!(detailed_contents(&endpoint), before);

    send(&endpoint, "FT.CREATE i SCHEMA t TAG; FT.ALIASADD name i");
    let plan = site.run_line(&(in_place(&file) + " --dry-run"));
    assert!(plan.contains("loses them: the search index i, the alias name"), "{plan}");
    let backup = json(site, "backup create default")["id"].take();
    send(&endpoint, "FLUSHALL");
    let restore = format!("restore default --backup {} --keys", backup.as_str().unwrap());
    assert!(site.run_line(&format!("{restore} own")).contains("the search index i is gone"));
    assert!(site.run_line(&format!("{restore} *")).contains("the alias name is back"));
    assert!(text(&endpoint, "FT.SEARCH name @t:{none} NOCONTENT").starts_with('0'));
}

#[test]
fn a_file_replaces_the_data_of_one_shard_until_the_undo() {
    restore_and_undo(&Site::running(POLLUX, &[]), 1);
}

#[test]
fn a_file_replaces_the_data_of_two_shards_until_the_undo() {
    restore_and_undo(&cluster::running(POLLUX, &["--shards", "2"]), 2);
}

#[test]
fn a_refused_file_changes_nothing() {
    let Some(old) = redis("--databases 40") else { return };
    let site = Site::running(POLLUX, &[]);
    send(&site.endpoint(), "SET own 1");
    let file = saved(&old, "SELECT 33; SET k v");
    refused(&site, &format!("restore other --in-place --from {file}"), "there is no instance");
    refused(&site, &(in_place(&file) + " --force"), "database 33 has keys");
    fs::write(&file, &fs::read(&file).unwrap()[..60]).unwrap();
    refused(&site, &in_place(&file), "cannot be loaded");
    refused(&site, &(in_place(&file) + " --skip-unknown-types"), "cut off");
    site.run_line("instance set default maxmemory=16mb maxmemory-policy=noeviction");
    saved(&old, "FLUSHALL; SETRANGE large 20000000 x");
    refused(&site, &in_place(&file), "--force");
    assert_eq!(text(&site.endpoint(), "KEYS *"), "own");
    wait_for_instances(&site, 1);

    assert!(site.run_line(&(in_place(&file) + " --force")).contains("warning"));
    assert_eq!(text(&site.endpoint(), "STRLEN large"), "20000001");
}

#[test]
fn the_restore_of_a_file_is_cancelled_by_ctrl_c_and_survives_its_leader() {
    let Some(old) = redis("") else { return };
    let (site, line) = (Site::running(POLLUX, &[]), in_place(&saved(&old, "SET k file")));
    // The new instance inherits this setting, so its copy cannot end while it has one replica.
    send(&site.endpoint(), "SET k own");
    site.run_line("instance set default min-replicas-to-write=2");
    let begin = || {
        let command = site.begin(&Vec::from_iter(line.split(' ')));
        wait_for_instances(&site, 2);
        command
    };
    let command = begin();
    refused(&site, &line, "pollux operation cancel");
    signal(command.id(), Signal::INT);
    let output = command.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("default is as it was"), "{output:?}");
    wait_for_instances(&site, 1);
    assert_eq!(text(&site.endpoint(), "GET k"), "own");

    let command = begin();
    kill(site.leading_config_server().unwrap());
    wait_for_instances(&site, 2);
    site.run_line("instance set default.restored min-replicas-to-write=0");
    let output = command.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(text(&site.endpoint(), "GET k"), "file");
}

#[test]
fn peers_arrays_and_vector_sets_of_a_file_are_named_or_left_out() {
    let (site, old) = (Site::running(POLLUX, &[]), Peer::Redis.start().unwrap());
    let file = saved(
        &old,
        "SET k v; ARSET array 3 a 7 2.5 a-long-string; ARINSERT array x; EXPIRE array 100000; SELECT 2; VADD vectors VALUES 2 1 0 e; SET k w",
    );
    refused(&site, &in_place(&file), "key \"array\" cannot be loaded: it is an array");
    send(&old.address(), "DEL array; SELECT 2; DEL vectors");
    let new = testkit::ports::free_address();
    let create = format!("instance create new --port {} --from {file}", new.port());
    for (line, endpoint) in [(create, new.to_string()), (in_place(&file), site.endpoint())] {
        refused(&site, &line, "--skip-unknown-types");
        let printed = site.run_line(&(line + " --skip-unknown-types"));
        for key in [
            "\"array\" in database 0: an array",
            "\"vectors\" in database 2: a value of the module vectorset",
        ] {
            assert!(printed.contains(key), "{printed}");
        }
        assert_eq!(detailed_contents(&endpoint), detailed_contents(&old.address()));
    }
}
