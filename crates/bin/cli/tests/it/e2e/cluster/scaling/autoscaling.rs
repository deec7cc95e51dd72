//! An instance that grows and shrinks by itself, while a client writes.

use std::ops::Range;
use std::time::Duration;

use testkit::client::Response;
use testkit::cluster::running;
use testkit::site::Site;
use testkit::wait::{eventually, until};

use crate::e2e::{POLLUX, load};

/// Sends the command for each of the keys, with a value of 64 KiB after SET. So 16 keys are 1 MiB.
fn for_keys(site: &Site, command: &str, keys: Range<u32>) {
    let (mut client, value) = (site.client(), vec![b'x'; 64 << 10]);
    for key in keys.map(|number| format!("load:{number}")) {
        let all = [command.as_bytes(), key.as_bytes(), &value];
        let reply = client.call(&all[..if command == "SET" { 3 } else { 2 }]).expect("a reply");
        assert!(!matches!(reply, Response::Error(_)), "{key}: {reply:?}");
    }
}

fn wait_for_shards(site: &Site, wanted: Range<usize>) {
    site.wait_instance("default", &format!("{wanted:?} shards"), |instance| {
        let shards = instance["shards"].as_array().map_or(0, Vec::len);
        wanted.contains(&shards) && instance["scaling"].is_null()
    });
}

#[test]
fn a_single_node_gets_more_maxmemory_and_says_why_it_stops() {
    let site = Site::running(POLLUX, &["--edition", "single", "--set", "maxmemory=32mb"]);
    let refused = site.pollux(&["instance", "autoscale", "default", "--shards", "1-4"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--edition cluster"), "{refused:?}");
    site.run_line("instance autoscale default --maxmemory 32mb-64mb --memory-target 50");
    for_keys(&site, "SET", 0..18 * 16);
    eventually("more maxmemory", || {
        site.client().info_field::<u64>("memory", "maxmemory").ok().filter(|it| *it == 64 << 20)
    });
    for_keys(&site, "SET", 18 * 16..36 * 16);
    site.wait_instance("default", "an obstacle", |it| it["autoscaling"]["obstacle"].is_string());
    let events = site.run_line("events");
    assert!(events.contains("from 32 MiB to 64 MiB, because the fullest shard uses"), "{events}");
    assert!(site.run_line("instance autoscale default").contains("it has its greatest size"));
    assert!(site.run_line("instance autoscale default --off").contains("off"));
}

#[test]
fn journey_an_instance_grows_to_four_shards_and_back_without_an_eviction_or_an_error() {
    let limits = ["--set", "maxmemory=64mb", "--set", "maxmemory-policy=allkeys-lru"];
    let site = running(POLLUX, &[&["--shards", "1"], &limits[..]].concat());
    site.run_line("instance autoscale default --shards 1-4 --memory-target 50 --shrink-after 10s");
    let counters = Vec::from_iter((0..16).map(|number| format!("counter:{number}")));
    let counting = load::count(site.client(), &counters, Duration::from_millis(5));
    // Each load is above the target of the former size, and fits into that size.
    for (keys, shards) in [(0..34 * 16, 2..5), (34 * 16..68 * 16, 3..5), (68 * 16..102 * 16, 4..5)]
    {
        for_keys(&site, "SET", keys);
        wait_for_shards(&site, shards);
    }
    let mut client = site.client();
    let is_there =
        |number| client.say(&format!("STRLEN load:{number}")) == Response::Integer(64 << 10);
    assert!((0..102 * 16).all(is_there), "a key was evicted");
    for_keys(&site, "DEL", 0..102 * 16);
    for most in [3, 2, 1] {
        wait_for_shards(&site, 1..most + 1);
    }
    counting();
    let events = site.run_line("events --limit 1000");
    assert!(events.contains("from 2 to 1 shards, because the smaller size"), "{events}");
}

#[test]
fn journey_no_second_shard_is_added_that_would_slow_down_transactions() {
    let site = running(POLLUX, &["--shards", "1"]);
    let mut client = site.client();
    let transfers = load::repeat(move |number| {
        let [from, to] = [number, number + 1].map(|it| format!("INCR account:{}", it % 1000));
        client.ask_all(&["MULTI", &from, &to, "EXEC"]);
        (0..4).for_each(|_| drop(client.hear()));
    });
    let change = ["instance", "scale", "default", "--shards", "2", "--dry-run"];
    until("the cost is known", || {
        let output = site.pollux(&change);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains("round trips")
    });
    site.run_line("instance autoscale default --shards 2-4");
    let instance = site
        .wait_instance("default", "an obstacle", |it| it["autoscaling"]["obstacle"].is_string());
    transfers();
    let obstacle = instance["autoscaling"]["obstacle"].to_string();
    assert!(obstacle.contains("run `pollux instance scale default --shards 2`"), "{obstacle}");
    assert_eq!(instance["shards"].as_array().map(Vec::len), Some(1));
}
