//! `pollux migrate` with real servers of Redis.

mod events;
mod files;
mod guest;
mod imports;
mod load;
mod refusals;
mod sources;

use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::differential::RedisServer;
use testkit::needs::needs;
use testkit::site::Site;
use testkit::wait::eventually;

use super::POLLUX;

/// A redis-server with these options. `None`: the program is missing.
fn redis(options: &str) -> Option<RedisServer> {
    let words = Vec::from_iter(options.split_whitespace().map(str::to_owned));
    needs("redis-server", RedisServer::start_with(&words))
}

/// Sends commands that are separated by semicolons, and returns the last reply.
#[track_caller]
fn send(address: &str, commands: &str) -> Response {
    let (mut client, mut last) = (Client::connect(address).unwrap(), Response::Null);
    for command in commands.split(';') {
        assert!(!matches!(last, Response::Error(_)), "{last:?} before {command}");
        last = client.say(command.trim());
    }
    last
}

/// The last reply as text. Of an error, only the first word.
#[track_caller]
fn text(address: &str, commands: &str) -> String {
    match send(address, commands) {
        Response::Error(why) => why.split(' ').next().unwrap().to_owned(),
        reply => load::words(reply).join(" "),
    }
}

#[track_caller]
fn wait_for(address: &str, commands: &str, expect: &str) {
    eventually(&format!("{commands}: {expect}"), || {
        text(address, commands).contains(expect).then_some(())
    });
}

/// Runs a command that must fail with this text. Returns its standard output.
#[track_caller]
fn refused(site: &Site, line: &str, expect: &str) -> String {
    let output = site.pollux(&Vec::from_iter(line.split(' ')));
    let why = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && why.contains(expect), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[track_caller]
fn json(site: &Site, line: &str) -> Value {
    serde_json::from_str(&site.run_line(&format!("{line} --json"))).unwrap()
}
