//! Some keys of a running instance become what they were.

use serde_json::json;
use testkit::client::Response;
use testkit::differential::contents;
use testkit::oracle::{Oracle, judge};
use testkit::site::Site;
use testkit::wait::until;

use super::{Own, moment, ok, told};

pub(super) fn some_keys_come_back_and_others_stay(site: &Site) {
    let carts = Own::create(site, "carts", "single");
    let mut client = carts.client();
    assert_eq!(client.say("MSET cart:1 a cart:2 b cart:3 c user:1 x"), ok());
    client.say("RPUSH cart:list 1 2");
    let before = contents(&mut client).unwrap();
    let then = moment();
    for change in ["DEL cart:1", "SET cart:2 x", "SET cart:4 new", "SET user:1 y", "SET user:2 z"] {
        client.say(change);
    }
    let mut after = contents(&mut client).unwrap();

    let writer = Oracle::start(&carts.address, 1);
    let mut now = || {
        let mut now = contents(&mut client).unwrap();
        now.retain(|name, _| !name.contains("oracle:"));
        now
    };
    let restore = ["restore", "carts", "--at", &then, "--keys", "cart:*"];
    let changes = json!({
        "added": 1, "changed": 1, "removed": 1, "equal": 2,
        "examples": { "added": ["cart:1"], "changed": ["cart:2"], "removed": ["cart:4"] },
    });
    assert_eq!(told(site, &[&restore[..], &["--dry-run"]].concat()), changes);
    assert_eq!(now(), after, "it was only asked");

    assert_eq!(told(site, &restore), changes);
    after.retain(|name, _| !name.contains("cart:"));
    after.extend(before.into_iter().filter(|(name, _)| name.contains("cart:")));
    assert_eq!(now(), after);
    writer.wait_for(50);
    let accounts = writer.stop();
    assert!(judge(&mut client, &accounts).is_clean() && accounts[0].disconnected == 0);
}

pub(super) fn a_restore_of_keys_deletes_nothing_by_mistake(site: &Site) {
    let odd = Own::create(site, "odd", "single");
    let mut client = odd.client();
    assert_eq!(client.call(&[b"SET", b"", b"has no name"]).unwrap(), ok());
    client.say("HSET hash short-lived 1");
    client.say("HPEXPIRE hash 2000 FIELDS 1 short-lived");
    let then = moment();
    until("the field to expire", || client.say("HGET hash short-lived") == Response::Null);
    client.say("HSET hash new 1");
    let before = contents(&mut client).unwrap();
    // On a slow machine the field may have expired before that moment: the hash is new then.
    told(site, &["restore", "odd", "--at", &then, "--keys", "hash", "--keep-new"]);
    assert_eq!(contents(&mut client).unwrap(), before);
    let found = told(site, &["restore", "odd", "--at", &moment(), "--keys", "*"]);
    assert_eq!((&found["removed"], contents(&mut client).unwrap()), (&json!(0), before));
}
