//! Somebody empties an instance by mistake.

use testkit::cluster::list;
use testkit::differential::contents;
use testkit::site::Site;
use testkit::wait::eventually;

use super::{Own, connect, fill, moment, ok, refused, told, wait};

pub(super) fn the_command_in_the_event_undoes_a_flushall(site: &Site) {
    let orders = Own::create(site, "orders", "standard");
    let mut client = orders.client();
    fill(&mut client);
    let before = contents(&mut client).unwrap();
    assert_eq!(client.say("ACL SETUSER alice on nopass allkeys allcommands"), ok());
    eventually("a user", || (client.say("AUTH alice any") == ok()).then_some(()));
    assert_eq!(client.say("FLUSHALL"), ok());
    assert_eq!(client.say("SET later 1"), ok());
    let emptied = contents(&mut client).unwrap();

    let message = wait("the event", || {
        let events = told(site, &["events", "--limit", "1000"]);
        let mut events = list(&events).iter();
        let is_it = |event: &&serde_json::Value| {
            event["kind"] == "keys-removed" && event["instance"] == "orders"
        };
        events.find(is_it)?["message"].as_str().map(str::to_owned)
    });
    let (port, keys) = (client.port().unwrap(), before.len());
    let what = format!(
        "FLUSHALL by user alice from 127.0.0.1:{port} removed {keys} of {keys} keys of orders. "
    );
    assert!(message.starts_with(&what), "{what}: {message}");
    let command = message.split('`').nth(1).and_then(|command| command.strip_prefix("pollux "));
    let words: Vec<&str> = command.expect("a command").split(' ').collect();
    assert!(words.contains(&"--op"), "{words:?}");

    let done = site.run(&words);
    assert!(done.contains("`pollux restore orders --undo`"), "{done}");
    // The connections of before have ended.
    let now = || contents(&mut connect(site, &orders.address)).unwrap();
    assert_eq!(now(), before);
    site.run(&["restore", "orders", "--undo"]);
    assert_eq!(now(), emptied);
    assert_eq!(connect(site, &orders.address).say("SET after 1"), ok());
}

/// What a restore in place has replaced belongs to its instance, whatever has the name later.
pub(super) fn the_past_stays_with_its_instance(site: &Site) {
    let first = Own::create(site, "twin", "single");
    fill(&mut first.client());
    site.run(&["restore", "twin", "--at", &moment(), "--in-place"]);
    site.run(&["instance", "delete", "twin", "--yes"]);
    site.run(&["instance", "undelete", "twin", "--as", "renamed-twin"]);
    refused(site, &["instance", "erase", "twin", "--yes"]);
    let deleted = told(site, &["instance", "list", "--deleted"]);
    assert!(list(&deleted).iter().any(|instance| instance["name"] == "twin"), "{deleted}");

    Own::create(site, "twin", "single");
    let why = refused(site, &["restore", "twin", "--undo"]);
    assert!(why.contains("nothing of twin was replaced"), "{why}");
}
