//! The cluster edition: plain clients at the proxies, cluster-aware ones at the nodes, and failures.
//!
//! A cluster takes some seconds to start, so all checks that break nothing share one. Each has its own keys.

mod cache;
mod commands;
mod direct;
mod failures;
mod feeds;
mod key_groups;
mod keyspace;
mod many_shards;
mod messages;
mod moves;
mod one_server;
mod operations;
mod page;
mod replicas;
mod scaling;
mod search;
mod second;
mod sessions;
mod top_keys;
mod transactions;

use std::panic::{AssertUnwindSafe, catch_unwind};

use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};

use super::{POLLUX, clients};

type Check = fn(&Instance<'_>);

const CHECKS: &[&[Check]] = &[
    commands::CHECKS,
    keyspace::CHECKS,
    sessions::CHECKS,
    messages::CHECKS,
    direct::CHECKS,
    top_keys::CHECKS,
    second::CHECKS,
];
/// Instances of older releases have this setting.
const WITHOUT_TRANSACTIONS: &[&str] = &["--set", "cross-slot-transactions=no"];

#[test]
fn clients_use_all_shards_as_if_they_were_one_server() {
    let atomic: &[Check] = &[messages::scripts_count_the_subscribers_of_all_shards];
    run_checks(&[], &[CHECKS, &[atomic]].concat());
}

#[test]
fn commands_and_sessions_work_without_transactions_over_shards() {
    let refusals: &[Check] = &[commands::what_cannot_be_split_is_refused];
    run_checks(WITHOUT_TRANSACTIONS, &[refusals, commands::CHECKS, sessions::CHECKS]);
}

#[test]
fn journey_clients_use_all_shards_without_transactions_over_shards() {
    run_checks(WITHOUT_TRANSACTIONS, CHECKS);
}

/// A check that fails does not keep the next checks from running. The panics say which have failed, and why.
fn run_checks(options: &[&str], checks: &[&[Check]]) {
    let site = running(POLLUX, &[&["--shards", "3", "--proxies", "2"], options].concat());
    let instance = Instance::ready(&site, "default");
    let fails = |check: &&Check| catch_unwind(AssertUnwindSafe(|| check(&instance))).is_err();
    let failed = checks.concat().iter().filter(fails).count();
    assert_eq!(failed, 0, "see the panics above\n{}", site.everything_printed());
}

/// `cargo xtask compat --proxy true` does this for longer.
#[test]
fn a_proxy_answers_random_and_malformed_commands() {
    let proxy = testkit::differential::ThroughProxy::start(POLLUX);
    for seed in 1..=2 {
        let answered = proxy.play(seed, 3000).unwrap_or_else(|error| panic!("{error}"));
        assert!(answered > 2500, "{answered}");
    }
}

fn ok() -> Response {
    Response::Simple("OK".to_owned())
}

fn queued() -> Response {
    Response::Simple("QUEUED".to_owned())
}

fn text(text: &str) -> Response {
    Response::Bulk(text.as_bytes().to_vec())
}

fn texts(items: &[&str]) -> Response {
    Response::Array(items.iter().map(|item| text(item)).collect())
}

/// An error that begins like this.
fn error(code: &str) -> Response {
    Response::Error(code.to_owned())
}

fn is_error(reply: &Response, code: &str) -> bool {
    matches!(reply, Response::Error(text) if text.starts_with(code))
}

/// A string in a reply.
fn string(reply: &Response) -> String {
    let bytes = reply.as_bytes().unwrap_or_else(|| panic!("no string: {reply:?}"));
    String::from_utf8_lossy(bytes).into_owned()
}

/// The strings of a list in a reply.
fn strings(reply: &Response) -> Vec<String> {
    let Response::Array(items) = reply else { panic!("no list: {reply:?}") };
    items.iter().map(string).collect()
}

/// Says one command after the other and compares the replies; `@` stands for `key`.
#[track_caller]
fn expect(client: &mut Client, key: &str, dialogue: &[(&str, Response)]) {
    for (command, expected) in dialogue {
        let command = command.replace('@', key);
        let reply = client.say(&command);
        let is_expected = match expected {
            Response::Error(code) => is_error(&reply, code),
            other => reply == *other,
        };
        assert!(is_expected, "{command}\n     got {reply:?}\nexpected {expected:?}");
    }
}
