//! Entries that come late, from another region. Each costs the rewriting of one node.

use triomphe::Arc;
use wire::stream::node::{self, Limits};
use wire::stream::{Node, StreamId};

use super::{Stream, node_limits, node_of};
use crate::Thresholds;
use crate::apply::ApplyError;

type OwnedEntry = (StreamId, Vec<Vec<u8>>);

impl Stream {
    /// Puts an entry in its place among the others, or in place of the entry with its ID.
    pub(crate) fn insert(
        &mut self,
        id: StreamId,
        pairs: &[&[u8]],
        limits: &Thresholds,
    ) -> Result<(), ApplyError> {
        if id > self.0.last_id || id == StreamId::MIN {
            return self.add(id, pairs, limits);
        }
        if !node::has_room_for(pairs) {
            return Err(ApplyError::BadNode);
        }
        let nodes = &mut self.0.nodes;
        let around =
            nodes.range(..=id).next_back().or(nodes.first_key_value()).map(|(key, _)| *key);
        let old = around.and_then(|key| nodes.remove_entry(&key));
        let mut entries = old.map(|(key, node)| live_entries(key, &node)).unwrap_or_default();
        let new = (id, pairs.iter().map(|text| text.to_vec()).collect());
        match entries.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(at) => entries[at] = new,
            Err(at) => {
                entries.insert(at, new);
                self.0.length += 1;
                self.0.entries_added = self.0.entries_added.wrapping_add(1);
            }
        }
        self.pack(&entries, node_limits(limits));
        self.find_first();
        Ok(())
    }

    /// Entries that do not fit one node are halved, so that later insertions find room.
    fn pack(&mut self, entries: &[OwnedEntry], limits: Limits) {
        let key = entries[0].0;
        let mut node = node_of(key, &borrowed(&entries[0].1));
        for (id, pairs) in &entries[1..] {
            let pairs = borrowed(pairs);
            if !node.has_room(&pairs, limits) {
                let (lower, upper) = entries.split_at(entries.len() / 2);
                self.pack(lower, limits);
                return self.pack(upper, limits);
            }
            node.append(key, *id, &pairs);
        }
        self.0.nodes.insert(key, Arc::new(node));
    }
}

fn borrowed(texts: &[Vec<u8>]) -> Vec<&[u8]> {
    texts.iter().map(Vec::as_slice).collect()
}

fn live_entries(key: StreamId, node: &Node) -> Vec<OwnedEntry> {
    let view = node.view(key);
    let all = std::iter::successors(view.entry(view.first()), |at| view.entry(at.end()));
    let texts = |entry: &node::Entry<'_>| {
        entry.pairs().flat_map(|(field, value)| [field.to_vec(), value.to_vec()]).collect()
    };
    all.filter(|entry| !entry.is_deleted).map(|entry| (entry.id, texts(&entry))).collect()
}
