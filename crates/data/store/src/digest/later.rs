//! Long lists, streams and JSON documents: their digests depend on order, so they are taken from the first node to the last, a few nodes
//! at a time, of nodes that are shared with the value as it was.

use json::TextPieces;
use triomphe::Arc;
use wire::stream::{Node as StreamNode, StreamId};

use super::slots::Head;
use super::{PIECE_BYTES, Times, mix, of_next, of_next_entry, of_piece, of_rest, of_string};
use crate::list::{Node, NodeRef};
use crate::typed::Typed;
use crate::value::Value;

/// Streams with more nodes than this are not digested at once: some 64 KiB.
const STREAM_NODES_MAX: usize = 16;

/// A value that is being digested node by node. Nodes are let go of as they are done.
#[derive(Debug)]
pub(super) struct Later {
    head: Option<Head>,
    nodes: Nodes,
}

#[derive(Debug)]
enum Nodes {
    List(std::vec::IntoIter<Node>),
    Stream {
        nodes: std::vec::IntoIter<(StreamId, Arc<StreamNode>)>,
        /// Digest of what a stream has beside entries.
        rest: u64,
    },
    Json {
        pieces: TextPieces,
        /// The printed text that is in no digest yet, and the number of pieces before that text.
        text: Vec<u8>,
        number: u64,
    },
    /// With the iterator of the next chunk.
    Bloom(crate::bloom::Filter, u64),
}

impl Later {
    /// `None`: the value is small, or of a type that comes in parts.
    pub(super) fn of(value: Value<'_>, times: Times, head: impl FnOnce() -> Head) -> Option<Later> {
        let nodes = match value {
            Value::List(list) => Nodes::List(list.share()?.into_nodes()),
            Value::Stream(stream) if stream.nodes().len() > STREAM_NODES_MAX => {
                let nodes = stream.share_nodes().into_nodes();
                Nodes::Stream { nodes, rest: of_rest(stream, times) }
            }
            Value::Typed(typed @ Typed::Json(document)) if typed.is_large() => {
                Nodes::Json { pieces: document.text_pieces(), text: Vec::new(), number: 0 }
            }
            Value::Typed(typed @ Typed::Bloom(filter)) if typed.is_large() => {
                Nodes::Bloom(filter.clone(), 0)
            }
            Value::String(_)
            | Value::Typed(_)
            | Value::Hash(_)
            | Value::Set(_)
            | Value::Zset(_)
            | Value::Stream(_) => return None,
        };
        Some(Later { head: Some(head()), nodes })
    }

    /// Digests the next node. At the end: the head, with the digest of everything.
    pub(super) fn step(&mut self) -> Option<Head> {
        let head = self.head.as_mut()?;
        match &mut self.nodes {
            Nodes::List(nodes) => match nodes.next() {
                Some(node) => {
                    head.digest = match node.as_ref() {
                        NodeRef::Pack(pack) => pack.iter().fold(head.digest, of_next),
                        NodeRef::Plain(value) => {
                            of_next(head.digest, wire::listpack::Element::Bytes(value))
                        }
                    };
                    None
                }
                None => self.head.take(),
            },
            Nodes::Bloom(filter, iterator) => match filter.chunk(*iterator, PIECE_BYTES) {
                Some((next, bytes)) => {
                    (head.digest, *iterator) =
                        (head.digest.wrapping_add(of_piece(next, &bytes)), next);
                    None
                }
                None => self.head.take(),
            },
            // The result is `of_string` of the whole text.
            Nodes::Json { pieces, text, number } => {
                let has_more = pieces.print_next(text);
                if !has_more && *number == 0 {
                    head.digest = of_string(text);
                    return self.head.take();
                }
                let whole = text.len().saturating_sub(1) / PIECE_BYTES * PIECE_BYTES;
                let done = if has_more { whole } else { text.len() };
                for piece in text[..done].chunks(PIECE_BYTES) {
                    head.digest = head.digest.wrapping_add(of_piece(*number, piece));
                    *number += 1;
                }
                text.drain(..done);
                self.head.take_if(|_| !has_more)
            }
            Nodes::Stream { nodes, rest } => match nodes.next() {
                Some((key, node)) => {
                    let view = node.view(key);
                    let mut place = view.first();
                    while let Some(entry) = view.entry(place) {
                        place = entry.end();
                        if !entry.is_deleted {
                            head.digest = of_next_entry(head.digest, entry);
                        }
                    }
                    None
                }
                None => {
                    head.digest = mix(&[&head.digest.to_le_bytes(), &rest.to_le_bytes()]);
                    self.head.take()
                }
            },
        }
    }
}
