//! The keys that are used most, and the largest: those of all shards together.

use serde_json::Value;
use testkit::cluster::{Instance, list};
use testkit::wait::eventually;

use super::{Check, ok};

pub(super) const CHECKS: &[Check] = &[top_keys_of_all_shards_are_told_together];

/// What a command says of the instance, three keys in each list.
fn told(instance: &Instance<'_>, command: &str) -> Value {
    let words = ["instance", command, instance.name, "--limit", "3", "--json"];
    serde_json::from_str(&instance.site.run(&words)).expect("JSON")
}

fn names(keys: &Value) -> Vec<&str> {
    list(keys).iter().filter_map(|key| key["key"].as_str()).collect()
}

fn top_keys_of_all_shards_are_told_together(instance: &Instance<'_>) {
    let keys = instance.keys("top");
    let mut client = instance.client();
    // The last one is the largest.
    for (megabytes, key) in (8..).zip(&keys) {
        let value = "v".repeat(megabytes << 20);
        assert_eq!(client.say(&format!("SET {key} {value}")), ok());
    }
    let largest: Vec<&str> = keys.iter().rev().map(String::as_str).collect();
    eventually("the largest keys of all shards", || {
        (names(&told(instance, "bigkeys")["by_memory"]) == largest).then_some(())
    });
    // The first one is used most.
    let uses = keys.iter().zip([900, 600, 300]);
    let uses: Vec<String> =
        uses.flat_map(|(key, times)| vec![format!("EXISTS {key}"); times]).collect();
    eventually("the most used keys of all shards", || {
        client.ask_all(&uses);
        uses.iter().for_each(|_| drop(client.hear()));
        (names(&told(instance, "hotkeys")["by_ops"]) == keys).then_some(())
    });
    let words = ["instance", "hotkeys", instance.name];
    let shown = String::from_utf8_lossy(&instance.site.pollux(&words).stdout).into_owned();
    assert!(shown.contains("by commands") && shown.contains(&keys[0]), "{shown}");

    keys.iter().for_each(|key| drop(client.say(&format!("DEL {key}"))));
    eventually("keys that are gone to leave the list", || {
        let told = told(instance, "bigkeys");
        let left = names(&told["by_memory"]);
        (!left.iter().any(|left| largest.contains(left))).then_some(())
    });
}
