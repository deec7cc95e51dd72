//! A backup as a file for other programs.

use testkit::client::Client;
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
