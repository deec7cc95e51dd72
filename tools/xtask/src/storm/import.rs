//! An instance imports a real redis-server, and replaces it by a cutover.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::differential::RedisServer;

use super::interruptions::{self, Interruption};
use super::ledger::Contents;
use super::operator::Operator;
use super::values::{self, NEWER, Request, TYPES};

pub(super) const PORT: u16 = 6900;
const KEYS_OF_EACH_TYPE: usize = 50;
/// The machine is short of CPU.
pub(super) const REPLY_TIME: Duration = Duration::from_secs(60);

/// With `how`, either the import or the cutover is interrupted. The instance must end with all keys of the source.
pub(super) fn run(operator: &mut Operator<'_>, how: Option<Interruption>) -> Result<()> {
    let (_redis, mut source, address) = start_source(operator)?;
    write(&mut source, 1)?;

    let (of_import, of_cutover) =
        if operator.random.chance(50) { (how, None) } else { (None, how) };
    let name = format!("imported-{}", operator.counts.operations);
    let line = format!(
        "instance create {name} --port {PORT} --durability sync --set protected-mode=no --from redis://{address}"
    );
    let ended =
        of_import.map(|how| interruptions::run(operator, &line, how)).transpose()?.flatten();
    if !ended.is_some_and(|it| it["instance"] == name && it["state"] == "done") {
        operator.storm.log(format_args!("pollux {line}"));
        operator.insist(|operator| {
            operator.delete_others()?;
            operator.run(&line)
        })?;
    }

    // These writes arrive in the stream, after the image.
    write(&mut source, 2)?;
    let expected = values::contents(&mut source)?;
    cut_over(operator, &name, of_cutover)?;
    let (found, _) = operator.read(PORT)?;
    compare(operator, &name, &found, &expected)?;
    operator.insist(Operator::delete_others)
}

/// Returns the server, a client of it, and the address at which the hosts reach it.
pub(super) fn start_source(operator: &Operator<'_>) -> Result<(RedisServer, Client, String)> {
    let redis = RedisServer::start().context("cannot start redis-server")?;
    let mut source = Client::connect_within(&redis.address(), REPLY_TIME)?;
    let address = redis.address().replace("127.0.0.1", &operator.storm.clients);
    let bind = format!("127.0.0.1 {}", operator.storm.clients);
    for (name, value) in
        [("protected-mode", "no"), ("repl-diskless-sync-delay", "1"), ("bind", bind.as_str())]
    {
        let reply = source.call(&[b"CONFIG", b"SET", name.as_bytes(), value.as_bytes()])?;
        ensure!(!matches!(reply, Response::Error(_)), "CONFIG SET {name}: {reply:?}");
    }
    Ok((redis, source, address))
}

pub(super) fn compare(
    operator: &mut Operator<'_>,
    subject: &str,
    found: &Contents,
    expected: &Contents,
) -> Result<()> {
    let keys = expected.keys().chain(found.keys().filter(|key| !expected.contains_key(*key)));
    let wrong = keys.filter(|key| found.get(*key) != expected.get(*key));
    let wrong: Vec<String> = wrong.map(|key| format!("{key}: {:?}", found.get(key))).collect();
    operator.accept(subject, &wrong)
}

/// Adds a serial to every key of the types that Redis 7.0 can write.
pub(super) fn write(source: &mut Client, serial: u64) -> Result<()> {
    for kind in TYPES.iter().filter(|kind| !kind.name.starts_with(NEWER)) {
        for number in 0..KEYS_OF_EACH_TYPE {
            let reply = Request::write(&format!("{}:{number}", kind.name), serial).call(source)?;
            ensure!(!matches!(reply, Response::Error(_)), "the source refuses a write: {reply:?}");
        }
    }
    Ok(())
}

fn cut_over(operator: &mut Operator<'_>, name: &str, how: Option<Interruption>) -> Result<()> {
    let line = format!("instance cutover {name}");
    if let Some(how) = how {
        interruptions::run(operator, &line, how)?;
    }
    operator.storm.log(format_args!("pollux {line}"));
    // A cutover that has failed or was interrupted may still have had its effect.
    operator.insist(|operator| {
        let status = operator.json("status")?;
        let instance = list(&status["instances"]).iter().find(|it| it["name"] == name);
        match instance.context("the imported instance is gone")?["source"].is_null() {
            true => Ok(()),
            false => operator.run(&line).map(drop),
        }
    })
}
