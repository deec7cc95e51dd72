//! The time from two shards to three, while a client writes about 1,000 times a second.
//!
//! Pollux also starts the new nodes in that time. The third master of Valkey is there before.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use base::Slot;
use testkit::client::{Client, Response};
use testkit::wait::try_within;

use super::deployment::{Deployment, Peer, WAIT_MAX, say, slots_of};
use super::load::wait_quiet;
use crate::footprint::send_lines;
use crate::servers::Program;

/// A hash tag of slot 3,300, which stays in the first shard.
const STAYS: &str = "{b}";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Data {
    /// 600,000 strings.
    Strings,
    /// 15,000 strings, and a hash of 500,000 fields that stays.
    LargeHash,
}

pub(super) fn time(program: Program<'_>, data: Data) -> Result<Duration> {
    let deployment = match program {
        Program::Pollux(_) => Deployment::start(program, 2)?,
        Program::Redis(path) => Deployment::Peer(Peer::start(path, 2, 1)?),
    };
    fill(&deployment, data)?;
    wait_quiet(&deployment)?;
    let mut client = Client::connect(&format!("127.0.0.1:{}", deployment.port()))?;
    scope(|scope| {
        let scaling = scope.spawn(|| {
            let begun = Instant::now();
            match &deployment {
                Deployment::Pollux(site) => {
                    drop(site.run_line("instance scale default --shards 3"))
                }
                Deployment::Peer(peer) => migrate(peer)?,
            }
            Ok(begun.elapsed())
        });
        while !scaling.is_finished() {
            let reply = client.say(&format!("SET {STAYS}written value"));
            ensure!(matches!(reply, Response::Simple(_)), "a write is refused: {reply:?}");
            sleep(Duration::from_millis(1));
        }
        scaling.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn fill(deployment: &Deployment, data: Data) -> Result<()> {
    let (strings, fields) = if data == Data::Strings { (600_000, 0) } else { (15_000, 500_000) };
    for shard in 0..2 {
        let port = match deployment {
            Deployment::Pollux(site) => site.port(),
            Deployment::Peer(peer) => peer.masters[usize::from(shard)].port,
        };
        let is_here = |key: &String| slots_of(shard, 2).contains(&Slot::of(key.as_bytes()).index());
        let keys: Vec<_> = (0..strings).map(|key| format!("key:{key}")).filter(is_here).collect();
        send_lines(port, keys.len() as u64, |at| format!("SET {} {at:064}", keys[at as usize]))?;
    }
    send_lines(deployment.port(), fields, |at| format!("HSET {STAYS}hash field:{at} {at:064}"))
}

/// Both masters of Valkey give a third of their slots to the third master, at the same time.
fn migrate(peer: &Peer) -> Result<()> {
    let taker = say(&peer.masters[2], "CLUSTER MYID")?;
    let givers = [(&peer.masters[0], slots_of(2, 6)), (&peer.masters[1], slots_of(5, 6))];
    for (giver, slots) in &givers {
        let (first, last) = (slots.start, slots.end - 1);
        say(giver, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {taker}"))?;
    }
    for (giver, slots) in givers {
        let range = format!(" {}-{}", slots.start, slots.end - 1);
        let has_moved =
            || say(giver, "CLUSTER NODES").map(|nodes| nodes.contains(&range).then_some(()));
        try_within(WAIT_MAX, Duration::from_millis(10), "the slots have moved", has_moved)?;
    }
    Ok(())
}
