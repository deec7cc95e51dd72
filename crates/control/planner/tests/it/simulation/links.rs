//! The links between nodes: logs, acknowledgements and promises.

use api::NodeRole;

use super::Chance;
use super::host::Host;
use super::node::{Disk, Op};

/// One step of replication in all shards.
pub(super) fn replicate(disks: &mut [Disk], hosts: &[Host], chance: &mut Chance, now: u64) {
    for disk in disks.iter_mut() {
        // Now and then it takes a while.
        if !chance.once_in(4) {
            disk.write_down();
        }
    }
    for at in 0..disks.len() {
        let Some((from, leads)) = source(disks, at) else { continue };
        let (here, there) = (&hosts[at], &hosts[from]);
        let data = leads && there.is_heard(now) && here.hears(now);
        let words = leads && here.is_heard(now) && there.hears(now);
        // A link begins with words both ways.
        let has_link = disks[at].held().is_some();
        let log: Vec<Op> = std::mem::take(&mut disks[from].log);
        let is_slow = now < hosts[at].slow_until;
        let reached = data && (words || has_link);
        disks[at].replicate(reached.then_some(&log), is_slow, now);
        disks[from].log = log;
        let (node, held) = (disks[at].id, disks[at].held());
        match held {
            Some(held) if words => disks[from].hear(node, held, None, now),
            Some(_) => {}
            None => disks[from].lose(node),
        }
    }
}

/// The number of the node that this one follows, and whether that one leads.
fn source(disks: &[Disk], at: usize) -> Option<(usize, bool)> {
    let process = disks[at].process.as_ref()?;
    let master = process.master.filter(|_| process.role == NodeRole::Replica)?;
    let from = disks.iter().position(|disk| disk.id == master)?;
    Some((from, disks[from].leads_in(process.epoch)))
}

/// Masters ask, and hear in the next step what was promised.
pub(super) fn promise(disks: &mut [Disk], hosts: &[Host], now: u64) {
    for from in 0..disks.len() {
        let Some((asked, epoch, ttl_ms)) = disks[from].ask(now) else { continue };
        for at in 0..disks.len() {
            let follows = source(disks, at).is_some_and(|(source, _)| source == from);
            let (here, there) = (&hosts[at], &hosts[from]);
            let is_asked = there.is_heard(now) && here.hears(now);
            if !follows || !is_asked || !disks[at].promise(epoch, ttl_ms, now) {
                continue;
            }
            if hosts[at].is_heard(now)
                && hosts[from].hears(now)
                && let Some(held) = disks[at].held()
            {
                let node = disks[at].id;
                disks[from].hear(node, held, Some(asked), now);
            }
        }
    }
}
