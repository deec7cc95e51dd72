//! Instances that were deleted: from the recycle bin, and when they are gone from there, from the store.

use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::differential::contents;
use testkit::site::Site;
use testkit::wait::until;

use super::{Own, connect, fill, new_instance, ok, own_address, refused, told, wait_archived};

pub(super) fn a_deleted_instance_comes_back(site: &Site) {
    let jobs = Own::create(site, "jobs", "single");
    fill(&mut jobs.client());
    let before = contents(&mut jobs.client()).unwrap();
    assert_eq!(site.client().say("GET number"), Response::Null, "it lives beside the first one");
    let address = own_address();
    let port = address.port().to_string();
    let again = refused(site, &["instance", "create", "jobs", "--port", &port]);
    assert!(again.contains("jobs"), "{again}");
    wait_archived(site, "jobs");

    let status = site.instance("jobs").unwrap();
    let node = status["shards"][0]["nodes"][0]["id"].as_str().unwrap();
    let directory = site.data().join("nodes").join(node);
    let said = site.run(&["instance", "delete", "jobs", "--yes"]);
    assert!(said.contains("`pollux instance undelete jobs`"), "{said}");
    assert!(Client::connect(&jobs.address).is_err() && site.instance("jobs").is_none());
    assert!(directory.is_dir(), "its data is kept");
    let deleted = told(site, &["instance", "list", "--deleted"]);
    assert!(list(&deleted).iter().any(|instance| instance["name"] == "jobs"), "{deleted}");
    site.run(&["instance", "undelete", "jobs", "--as", "old-jobs", "--port", &port]);
    let mut back = connect(site, &address.to_string());
    assert_eq!(contents(&mut back).unwrap(), before);

    // The deletion waits until the archive has the last write, and with it the new name.
    assert_eq!(back.say("SET last 1"), ok());
    let before = contents(&mut back).unwrap();
    let said = site.run(&["instance", "delete", "old-jobs", "--now", "--yes"]);
    assert!(!said.contains("warning"), "{said}");
    until("its data is removed", || !directory.exists());
    let mut restored = new_instance(site, &["restore", "old-jobs"]);
    assert_eq!(contents(&mut restored).unwrap(), before);
}
