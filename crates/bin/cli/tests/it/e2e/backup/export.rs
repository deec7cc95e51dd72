//! A backup as a file for other programs.

use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::differential::{RedisServer, Script, contents};
use testkit::site::Site;
use testkit::wait::eventually;

use super::{Own, fill, new_instance, told, wait};

const SEED: u64 = 22;
const STEPS: usize = 2_000;

pub(super) fn redis_and_other_instances_load_what_is_exported(site: &Site) {
    let archive = Own::create(site, "archive", "single");
    // The only backup is the one that is asked for.
    site.run(&["backup", "policy", "archive", "--schedule", "off"]);
    Script::generate(SEED, STEPS).write_to(&mut archive.client()).unwrap();
    // Whatever the script has left.
    fill(&mut archive.client());
    let live = contents(&mut archive.client()).unwrap();

    let backup = told(site, &["backup", "create", "archive"]);
    let id = backup["id"].as_str().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("archive.rdb");
    site.run(&["backup", "export", id, file.to_str().unwrap()]);
    let redis = RedisServer::start_from(&file).unwrap();
    let loaded = eventually("the data in redis-server", || {
        contents(&mut Client::connect(&redis.address()).ok()?).ok()
    });
    assert_eq!(loaded, live);
    let from = ["restore", "archive", "--from", file.to_str().unwrap(), "--as", "archive-again"];
    assert_eq!(contents(&mut new_instance(site, &from)).unwrap(), live);

    site.run(&["backup", "delete", id]);
    wait("the backup to be gone", || {
        list(&told(site, &["backup", "list", "archive"])).is_empty().then_some(())
    });
}

#[test]
fn several_shards_become_one_file() {
    let site = Site::running(super::POLLUX, &["--edition", "cluster"]);
    let mut client = site.client();
    let library = b"#!lua name=l\nredis.register_function('one', function() return 1 end)";
    client.call(&[b"FUNCTION", b"LOAD", library]).unwrap();
    for (db, n) in [3, 0].into_iter().flat_map(|db| (0..30).map(move |n| (db, n))) {
        client.say(&format!("SELECT {db}"));
        client.say(&format!("SET text:{n} {db} EXAT 4000000000"));
        client.say(&format!("HSETEX hash:{n} EXAT 4000000000 FIELDS 1 f {db}"));
    }
    let live = contents(&mut client).unwrap();

    let backup = told(&site, &["backup", "create", "default"]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("all.rdb");
    let path = file.to_str().unwrap();
    let exported = told(&site, &["backup", "export", backup["id"].as_str().unwrap(), path]);
    assert_eq!(exported["keys"], 120, "{exported}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);

    let redis = RedisServer::start_from(&file).unwrap();
    let loaded = eventually("the data in redis-server", || {
        contents(&mut Client::connect(&redis.address()).ok()?).ok()
    });
    assert_eq!(loaded, live);
    let mut again = new_instance(&site, &["restore", "default", "--from", path, "--as", "again"]);
    assert_eq!(contents(&mut again).unwrap(), live);
    assert_eq!(again.say("FCALL one 0"), Response::Integer(1));
}
