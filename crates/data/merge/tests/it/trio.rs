//! Three regions of one shard each, for tests that decide what arrives when.

use base::UnixMs;
use merge::{ALL_SLOTS, Hold, KeyFilter, Membership, Via};
use store::{Entry, Kind, Value};

use crate::groups::{done_of, stream_of};
use crate::node::{Node, count_of, elements_of, list_of, member, text};

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;
pub(crate) const START: UnixMs = UnixMs(1_000_000);

pub(crate) struct Trio {
    pub(crate) nodes: [Node; 3],
}

impl Trio {
    pub(crate) fn new(filter: &KeyFilter) -> Trio {
        let mut nodes = [A, B, C].map(|region| Node::new(member(region, 1), filter));
        let Node { shard, data, .. } = &mut nodes[A];
        shard.change_membership(data, Membership::Found(ALL_SLOTS));
        for joiner in [B, C] {
            for Node { shard, data, .. } in &mut nodes[..joiner] {
                shard.change_membership(data, Membership::Admit(member(joiner, 1)));
            }
            let Node { shard, data, .. } = &mut nodes[A];
            let image = shard.export(data, &ALL_SLOTS, UnixMs(0));
            let Node { shard, data, .. } = &mut nodes[joiner];
            shard.load(data, &image).unwrap();
        }
        let mut trio = Trio { nodes };
        trio.set_time(START);
        trio
    }

    pub(crate) fn set_time(&mut self, now: UnixMs) {
        self.nodes.iter_mut().for_each(|node| node.now = now);
    }

    /// Runs commands that are separated by `; `.
    pub(crate) fn run(&mut self, region: usize, commands: &str) {
        for command in commands.split("; ").filter(|command| !command.is_empty()) {
            self.nodes[region].run(0, command).unwrap();
        }
    }

    /// Ends the open batch, and sends all batches of a region. Returns the number of writes merged.
    pub(crate) fn send(&mut self, from: usize, to: usize) -> Result<usize, Hold> {
        self.nodes[from].mark();
        let batches = self.nodes[from].batches(self.nodes[from].member.region);
        batches.iter().map(|batch| self.nodes[to].receive(batch, Via::Origin)).sum()
    }

    pub(crate) fn exchange(&mut self) {
        for (from, to) in [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)] {
            self.send(from, to).unwrap();
        }
    }

    /// Exchanges until all data is at rest.
    pub(crate) fn settle(&mut self) {
        // Three rounds settle a write, and its merge may cause two repairs in turn.
        (0..5).for_each(|_| self.exchange());
        for node in &mut self.nodes {
            node.shard.collect(usize::MAX);
            assert_eq!((node.shard.stamped_keys(), node.shard.stamp_bytes()), (0, 0));
        }
    }

    /// Whether the key `k` has the same bytes in all regions.
    pub(crate) fn has_equal_digests(&self) -> bool {
        let [a, b, c] = self.nodes.each_ref().map(|node| node.entry(0, "k").map(merge::digest));
        a == b && b == c
    }

    /// All keys of a region.
    pub(crate) fn show(&self, region: usize) -> String {
        let mut keys: Vec<String> = self.nodes[region].data.store.db(0).iter().map(show).collect();
        keys.sort();
        if keys.is_empty() { "no key".into() } else { keys.join("; ") }
    }
}

/// Deadlines are shown in whole seconds after `START`, and consumer groups with their open entries.
fn show(entry: &Entry) -> String {
    let ttl = |at: Option<UnixMs>| {
        at.map_or(String::new(), |at| format!(" (TTL {})", (at.0 - START.0) / 1000))
    };
    let elements = elements_of(Some(entry)).into_iter().map(|(name, value)| match entry.value() {
        Value::String(_) | Value::Typed(_) => value,
        Value::Set(_) => name,
        Value::Hash(hash) => format!("{name}: {value}{}", ttl(hash.deadline(name.as_bytes()))),
        _ => format!("{name}: {value}"),
    });
    let elements = elements.chain(list_of(Some(entry))).collect::<Vec<_>>().join(", ");
    let value = match entry.kind() {
        Kind::String => count_of(entry).map_or(elements, |count| format!("PFCOUNT {count}")),
        Kind::Json => elements,
        Kind::List => format!("[{elements}]"),
        _ => format!("{{{elements}}}"),
    };
    let groups = stream_of(Some(entry)).into_iter().flat_map(|it| it.groups()).map(|(name, _)| {
        let done = done_of(Some(entry), &text(name)).unwrap();
        let open =
            Vec::from_iter(elements_of(Some(entry)).into_keys().filter(|id| !done.contains(id)));
        format!(
            " ({}: {})",
            text(name),
            if open.is_empty() { "none".into() } else { open.join(" ") }
        )
    });
    let groups: String = groups.collect();
    format!("{} = {value}{groups}{}", text(entry.key()), ttl(entry.expiry()))
}
