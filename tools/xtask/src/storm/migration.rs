//! A real redis-server is migrated into shards, and the writes go back to that server.

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::list;

use super::import::{PORT, REPLY_TIME, compare, start_source, write};
use super::interruptions::{self, Interruption};
use super::operator::Operator;
use super::values;

/// With `how`, a comparison and both switches are interrupted.
pub(super) fn run(operator: &mut Operator<'_>, how: Option<Interruption>) -> Result<()> {
    let (_redis, mut source, address) = start_source(operator)?;
    write(&mut source, 1)?;
    let name = format!("migrated-{}", operator.counts.operations);
    let options = format!(
        "--port {PORT} --edition cluster --shards 2 --durability sync --set protected-mode=no"
    );
    reach(
        operator,
        &name,
        &format!("start {name} --from redis://{address} {options}"),
        Some("following"),
        None,
    )?;
    let limit = *operator.random.pick(&[0, 100_000, 1_000_000]);
    operator.command(&format!("migrate set {name} --bytes-per-second {limit}"))?;
    write(&mut source, 2)?;
    verify(operator, &name, how)?;
    let options = &operator.insist(|it| it.json(&format!("migrate status {name}")))?["options"];
    ensure!(options["bytes_per_second"] == limit, "the limit is not {limit}: {options}");
    let expected = values::contents(&mut source)?;
    reach(operator, &name, &format!("cutover {name}"), Some("cut-over"), how)?;
    let (found, _) = operator.read(PORT)?;
    compare(operator, &name, &found, &expected)?;

    // A repeated write does no harm, because the instance is read afterwards.
    operator.insist(|operator| {
        let mut clients = operator
            .storm
            .hosts()
            .into_iter()
            .map(|host| Client::connect_within(&format!("{host}:{PORT}"), REPLY_TIME));
        write(&mut clients.find_map(Result::ok).context("no endpoint")?, 3)
    })?;
    let (expected, _) = operator.read(PORT)?;
    verify(operator, &name, None)?;
    if operator.random.chance(50) {
        write_behind_the_fence(operator, &name, &mut source)?;
    }
    reach(operator, &name, &format!("back {name}"), Some("following"), how)?;
    compare(operator, "the old server", &values::contents(&mut source)?, &expected)?;
    operator.insist(|_| write(&mut source, 4))?;
    reach(operator, &name, &format!("finish {name} --without-cutover"), None, None)?;
    operator.insist(Operator::delete_others)
}

/// A user admits the writers of the old server by hand. Their key must stay until a repair.
fn write_behind_the_fence(
    operator: &mut Operator<'_>,
    name: &str,
    source: &mut Client,
) -> Result<()> {
    operator.storm.log(format_args!("a user lifts the fence of the old server"));
    source.call(&[b"CONFIG", b"SET", b"min-replicas-to-write", b"0"])?;
    // A write of the migration raises the fence again for a moment.
    operator.insist(|_| {
        let reply = source.call(&[b"SET", b"foreign", b"1"])?;
        ensure!(!matches!(reply, Response::Error(_)), "the old server refuses: {reply:?}");
        Ok(())
    })?;
    operator.insist(|operator| {
        let status = operator.json(&format!("migrate status {name}"))?;
        status["paused"].as_str().map(drop).context("the migration is not paused")
    })?;
    let mut has_key = || anyhow::Ok(source.call(&[b"EXISTS", b"foreign"])? == Response::Integer(1));
    ensure!(has_key()?, "the migration has removed the key of another client");
    operator.command(&format!("migrate verify {name} --repair"))?;
    ensure!(!has_key()?, "the repair has left the key of another client");
    Ok(())
}

/// A fault may make the comparison fail, but the comparison must never find a difference.
fn verify(operator: &mut Operator<'_>, name: &str, how: Option<Interruption>) -> Result<()> {
    let line = format!("migrate verify {name}");
    if let Some(how) = how {
        interruptions::run(operator, &line, how)?;
    }
    operator.storm.log(format_args!("pollux {line}"));
    let found = operator.insist(|operator| match operator.json(&line) {
        Err(error) if !error.to_string().contains("and the old server differ") => Err(error),
        verdict => Ok(verdict),
    })??;
    ensure!(found["equal"].as_u64() > Some(0), "no key was compared: {found}");
    Ok(())
}

/// Runs `pollux migrate` until the migration has this stage. A command that has failed may still have had its effect.
fn reach(
    operator: &mut Operator<'_>,
    name: &str,
    words: &str,
    stage: Option<&str>,
    how: Option<Interruption>,
) -> Result<()> {
    let line = format!("migrate {words}");
    if let Some(how) = how {
        interruptions::run(operator, &line, how)?;
    }
    operator.storm.log(format_args!("pollux {line}"));
    let is_reached = |operator: &mut Operator<'_>| {
        let status = operator.json("status")?;
        let instance = list(&status["instances"]).iter().find(|it| it["name"] == name);
        anyhow::Ok(instance.and_then(|it| it["migration"]["stage"].as_str()) == stage)
    };
    operator.insist(|operator| {
        if !is_reached(operator)? {
            operator.run(&line)?;
            ensure!(is_reached(operator)?, "`pollux {line}` has succeeded without its effect");
        }
        Ok(())
    })
}
