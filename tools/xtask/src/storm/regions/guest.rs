//! The whole life of a second global instance: two regions join, one may be promoted, and they part.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};

use super::{REPLY_TIME, Region};
use crate::storm::PORT;
use crate::storm::operator::Operator;

const NAME: &str = "guest";
const GUEST_PORT: u16 = PORT + 50;
const ARRIVAL_TIME: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// A step that a fault breaks makes all begin again. A wrong value is final.
pub(super) fn run<'s>(first: &mut Region<'s>, second: &mut Region<'s>) -> Result<()> {
    let door = first.door.clone();
    let wrong = first.operator.insist(|operator| {
        let mut first = Side { operator, door: &door };
        let mut second = Side { operator: &mut second.operator, door: &second.door };
        first.clear()?;
        second.clear()?;
        let wrong = live(&mut first, &mut second)?;
        first.clear()?;
        second.clear()?;
        Ok(wrong)
    })?;
    ensure!(wrong.is_none(), "{wrong:?}");
    Ok(())
}

/// Returns the replies of a region that are wrong.
fn live<'r, 's>(first: &mut Side<'r, 's>, second: &mut Side<'r, 's>) -> Result<Option<String>> {
    let is_read_only = first.operator.random.chance(50);
    for side in [&mut *first, &mut *second] {
        side.run(&format!(
            "instance create {NAME} --port {GUEST_PORT} --edition single --set protected-mode=no"
        ))?;
    }
    first.call("MSET count 10 removed 1")?;
    first.run(&format!("global create {NAME} --instance {NAME}"))?;
    let token = first.operator.run(&format!("global token {NAME}"))?;
    let mode = if is_read_only { " --read-only" } else { "" };
    second.operator.run(&format!("global join {} --instance {NAME}{mode}", token.trim()))?;
    first.call("INCR count")?;
    first.call("DEL removed")?;
    if is_read_only {
        second.run(&format!("global promote {NAME} --keep-writable --yes"))?;
    }
    second.call("INCRBY count 100")?;
    for side in [&*first, &*second] {
        side.call(&format!("SET done:{} 1", side.operator.storm.region))?;
    }
    first.await_key(&format!("done:{}", second.operator.storm.region))?;
    second.await_key(&format!("done:{}", first.operator.storm.region))?;
    match first.operator.random.chance(50) {
        true => second.run(&format!("global leave {NAME} --yes"))?,
        false => {
            first.run(&format!("global remove {NAME} {} --yes", second.operator.storm.region))?
        }
    }
    let wanted = Response::Array(vec![Response::Bulk(b"111".to_vec()), Response::Null]);
    let found = [first.call("MGET count removed")?, second.call("MGET count removed")?];
    Ok(found.iter().any(|it| *it != wanted).then(|| format!("the regions hold {found:?}")))
}

struct Side<'r, 's> {
    operator: &'r mut Operator<'s>,
    door: &'r testkit::network::Door,
}

impl Side<'_, '_> {
    fn run(&mut self, line: &str) -> Result<()> {
        self.operator.storm.log(format_args!("pollux {line}"));
        self.operator.run(line).map(drop)
    }

    fn call(&self, command: &str) -> Result<Response> {
        let address = format!("{}:{GUEST_PORT}", self.operator.storm.hosts()[0]);
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let reply = self.door.on(|| Client::connect_within(&address, REPLY_TIME)?.call(&words));
        let reply = reply.with_context(|| command.to_owned())?;
        ensure!(!matches!(reply, Response::Error(_)), "{command}: {reply:?}");
        Ok(reply)
    }

    fn await_key(&self, key: &str) -> Result<()> {
        let begun = Instant::now();
        while self.call(&format!("GET {key}"))? == Response::Null {
            ensure!(begun.elapsed() < ARRIVAL_TIME, "{key} does not arrive");
            thread::sleep(POLL);
        }
        Ok(())
    }

    fn clear(&mut self) -> Result<()> {
        let globals = self.operator.json("global list")?;
        if testkit::cluster::list(&globals).iter().any(|global| global["name"] == NAME) {
            self.run(&format!("global leave {NAME} --force --yes"))?;
        }
        self.operator.delete_others()
    }
}
