//! The parts of a snapshot that go from the thread of the store to the thread that writes.
//!
//! ```text
//!   small keys        Trunk   [select | record | record | ...]    whole records: they may stand in the file in any order
//!   a large value     Strand  [select | head | elements] [elements] ... [elements, end]
//!                             its deadlines, if it is a hash with some, are a section before it
//!   lists, streams    Trunk   [select | head] + nodes, shared with the store: encoded by the writing thread
//!   document, filter  Trunk   [select | head] + the shared value, if large: encoded by the writing thread
//! ```
//!
//! Invariants
//! - Each piece of the trunk, and the first section of each strand, begins by selecting its database.
//! - Pieces of a section are numbered by their order in the file. They may arrive in another order.

use store::list::SharedList;
use store::stream::SharedNodes;
use store::{Held, SnapshotMemory, StrandId};
use wire::rdb::save::{Records, Writer};

use super::encode;

/// A part of a snapshot.
#[derive(Debug)]
pub struct Piece {
    pub(super) place: PiecePlace,
    pub(super) content: Content,
    /// What it takes in memory. Nodes that are shared with the store count only with their pointers.
    pub(super) held: Held,
}

/// Where a piece belongs in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PiecePlace {
    Trunk,
    Strand {
        id: StrandId,
        section: Section,
        /// Among the pieces of this section.
        number: u64,
        /// The strand has no other section, so it can go into the file as it comes.
        is_only: bool,
        is_end: bool,
    },
}

/// Parts of a strand, in the order in which they stand in the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Section {
    Deadlines,
    Body,
}

#[derive(Debug)]
pub(super) enum Content {
    Records(Records),
    /// Head, nodes.
    List(Records, SharedList),
    /// Head, nodes, what follows the nodes.
    Stream(Box<(Records, SharedNodes, Records)>),
    /// Head, value.
    Typed(Records, store::Typed),
}

/// Shared nodes are encoded in chunks of this many bytes.
const ENCODED_BYTES: usize = 64 << 10;

impl Piece {
    /// `left_bytes`: memory of nodes that the store is about to remove, so that only this piece has them.
    pub(super) fn new(
        place: PiecePlace,
        content: Content,
        left_bytes: usize,
        memory: &SnapshotMemory,
    ) -> Piece {
        let held = memory.hold(content.memory_bytes() + left_bytes);
        Piece { place, content, held }
    }

    /// Memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        self.held.bytes()
    }

    /// Roughly the number of allocations that dropping it frees.
    pub(super) fn free_effort(&self) -> usize {
        match &self.content {
            Content::Records(_) => 1,
            Content::List(_, nodes) => nodes.len(),
            Content::Stream(parts) => parts.1.iter().len(),
            Content::Typed(..) => usize::MAX,
        }
    }
}

impl Content {
    /// Shared nodes count only with their pointers.
    fn memory_bytes(&self) -> usize {
        match self {
            Content::Records(records) | Content::Typed(records, _) => records.memory_bytes(),
            Content::List(head, nodes) => head.memory_bytes() + nodes.len() * size_of::<usize>(),
            Content::Stream(parts) => {
                let (head, nodes, rest) = &**parts;
                let pointers = nodes.iter().len() * size_of::<usize>();
                head.memory_bytes() + pointers + rest.memory_bytes()
            }
        }
    }

    /// Passes the records to `take` one by one. Shared nodes are encoded on the way.
    pub(super) fn records<E>(
        self,
        is_compressing: bool,
        mut take: impl FnMut(Records) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut writer = Writer::for_records(is_compressing);
        match self {
            Content::Records(records) => take(records),
            Content::Typed(head, typed) => {
                take(head)?;
                crate::encode::put_typed(&mut writer, &typed);
                take(writer.take_records())
            }
            Content::List(head, nodes) => {
                take(head)?;
                for node in nodes.iter() {
                    writer.list_node(encode::list_node(node));
                    if writer.pending_bytes() >= ENCODED_BYTES {
                        take(writer.take_records())?;
                    }
                }
                take(writer.take_records())
            }
            Content::Stream(parts) => {
                let (head, nodes, rest) = *parts;
                take(head)?;
                for (key, node) in nodes.iter() {
                    writer.stream_node(key, node.as_listpack());
                    if writer.pending_bytes() >= ENCODED_BYTES {
                        take(writer.take_records())?;
                    }
                }
                take(writer.take_records())?;
                take(rest)
            }
        }
    }
}
