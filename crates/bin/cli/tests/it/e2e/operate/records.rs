//! What somebody did, and what happened then, can be read months later: here a minute later, after a restart.

use api::{AuditEntry, Event};
use serde::de::DeserializeOwned;
use testkit::site::Site;
use testkit::wait::eventually;

use crate::POLLUX;

/// What a command prints as JSON; `None`: it was refused.
fn json<T: DeserializeOwned>(site: &Site, words: &[&str]) -> Option<T> {
    let output = site.pollux(words);
    output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("JSON"))
}

#[test]
fn a_change_is_in_the_audit_log_and_among_the_events() {
    let site = Site::running(POLLUX, &[]);
    site.run(&["instance", "set", "default", "maxmemory=64mb"]);
    let is_change = |entry: &AuditEntry| {
        entry.what == "PATCH /v1/instances/default" && entry.details.contains("maxmemory")
    };
    let entry = eventually("the change in the audit log", || {
        let entries: Vec<AuditEntry> = json(&site, &["audit", "--since", "10m ago", "--json"])?;
        entries.into_iter().find(is_change)
    });
    assert_eq!((entry.instance.as_deref(), entry.result.as_str()), (Some("default"), "ok"));
    assert!(entry.who.starts_with("cluster secret"), "{}", entry.who);
    let of_other: Vec<AuditEntry> =
        json(&site, &["audit", "--instance", "other", "--json"]).expect("an answer");
    assert!(of_other.is_empty(), "{of_other:?}");
    let events: Vec<Event> =
        json(&site, &["events", "--since", "10m ago", "--json"]).expect("an answer");
    assert!(events.iter().any(|event| event.message.contains("maxmemory")), "{events:?}");
    let lines = site.pollux(&["audit", "--jsonl"]).stdout;
    let lines = String::from_utf8(lines).expect("text");
    let mut entries = lines.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    assert!(entries.any(|found: AuditEntry| found == entry));
}
