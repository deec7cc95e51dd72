//! The change feeds of the instance, and their readers at this node.

use base::{ShardId, SlotSet};
use feed::Readers;
use protocol::feeds::{Feed, Feeds};

/// The database with the keys of feeds.
pub(crate) const FEED_DB: u16 = 0;

#[derive(Debug, Default)]
pub(crate) struct FeedState {
    pub(crate) all: Feeds,
    pub(crate) readers: Readers,
    /// The keys of deleted feeds, which the master has yet to remove.
    pub(super) obsolete: Vec<String>,
    /// The node's shard, if the node belongs to an instance.
    pub(crate) shard: Option<ShardId>,
    /// The slots that this master has fenced for a move.
    pub(crate) fenced: Option<SlotSet>,
}

impl FeedState {
    pub(crate) fn configure(&mut self, feeds: &Feeds) {
        let deleted = self.all.iter().filter(|feed| feeds.get(&feed.name).is_none());
        self.obsolete.extend(deleted.map(Feed::key));
        self.readers.retain(feeds, |_, _| true);
        self.all.clone_from(feeds);
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.all.is_empty() && self.obsolete.is_empty()
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.shard.unwrap_or(ShardId(0))
    }
}
