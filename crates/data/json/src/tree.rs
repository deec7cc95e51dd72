//! How a document lies in memory, and how it changes.
//!
//! ```text
//!   small array or object, or scalar   Packed   the packed bytes, with everything inside
//!   large array                        Tree     pieces: runs of packed elements, or one tree each
//!   large object                       Tree     one node for each member, in order, and a hash table of their positions
//! ```
//!
//! So a change rewrites a few hundred bytes, wherever it is. A tree never becomes packed again.

use std::hash::BuildHasher;
use std::mem;
use std::ops::Range;
use std::sync::LazyLock;

use base::allocation::size_class;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use triomphe::Arc;

use crate::edit::Change;
use crate::location::{Location, Step};
use crate::packed::{self, ARRAY, LONG_HEAD_BYTES, OBJECT, take_name, take_raw};
use crate::value::{Array, Json, Object};

/// A longer array or object is a tree. A run of elements is no longer either, unless it is one string.
const PACKED_BYTES_MAX: usize = 512;
/// An element is found by walking its run.
const RUN_ELEMENTS_MAX: usize = 64;

const FITS: &str = "the change fits the document";

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);

/// Takes the nodes that a change has replaced or removed.
type Discard<'d> = dyn FnMut(Node) + 'd;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) packed: usize,
    pub(crate) memory: usize,
}

impl Size {
    fn add(&mut self, other: Size) {
        (self.packed, self.memory) = (self.packed + other.packed, self.memory + other.memory);
    }

    fn subtract(&mut self, other: Size) {
        (self.packed, self.memory) = (self.packed - other.packed, self.memory - other.memory);
    }
}

/// The root, a member with its name in front, or a piece of an array.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Packed(Arc<[u8]>),
    Tree(Arc<Tree>),
}

#[derive(Clone, Debug)]
pub(crate) struct Tree {
    /// The packed name of a member, or nothing.
    name: Box<[u8]>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Array(LargeArray),
    Object(LargeObject),
}

impl Node {
    /// Freeing more memory than this is worth a thread.
    pub(crate) const LARGE_BYTES: usize = 16 << 10;

    pub(crate) fn new(bytes: &[u8], has_name: bool) -> Node {
        let (name, value) = split_name(bytes, has_name);
        let body = match packed::first(value) {
            _ if value.len() <= PACKED_BYTES_MAX => None,
            Json::Array(array) => array.as_packed().map(|it| Body::Array(LargeArray::new(it))),
            Json::Object(object) => object.as_packed().map(|it| Body::Object(LargeObject::new(it))),
            _ => None,
        };
        match body {
            Some(body) => Node::Tree(Arc::new(Tree { name: name.into(), body })),
            None => Node::Packed(Arc::from(bytes)),
        }
    }

    pub(crate) fn value(&self, has_name: bool) -> Json<'_> {
        match self {
            Node::Packed(bytes) => packed::first(split_name(bytes, has_name).1),
            Node::Tree(tree) => tree.value(),
        }
    }

    /// `None`: the member was removed.
    fn name(&self) -> Option<&[u8]> {
        take_name(&mut match self {
            Node::Packed(bytes) => bytes,
            Node::Tree(tree) => &tree.name,
        })
    }

    pub(crate) fn size(&self) -> Size {
        let counted = |bytes: usize| size_class(size_of::<usize>() + bytes);
        match self {
            Node::Packed(bytes) => Size { packed: bytes.len(), memory: counted(bytes.len()) },
            Node::Tree(tree) => Size {
                packed: tree.name.len() + tree.value().packed_bytes(),
                memory: counted(size_of::<Tree>()) + tree.name.len() + tree.value().memory_bytes(),
            },
        }
    }

    /// Replaces a value by a value of the same length, inside of a small node that nobody shares.
    #[inline]
    fn overwrite(&mut self, has_name: bool, location: Location<'_>, new: &[u8]) -> Option<()> {
        let Node::Packed(bytes) = self else { return None };
        let bytes = Arc::get_mut(bytes).filter(|bytes| bytes.len() <= PACKED_BYTES_MAX)?;
        let mut old = split_name(bytes, has_name).1;
        for step in location {
            let mut rest = match (packed::first(old), step) {
                (Json::Array(array), Step::Index(index)) => split_run(array.as_packed()?, index).1,
                (Json::Object(object), Step::Name(name)) => {
                    split_name(split_members(object.as_packed()?, Some(name)).1, true).1
                }
                _ => return None,
            };
            old = take_raw(&mut rest)?;
        }
        let start = old.as_ptr().addr() - bytes.as_ptr().addr();
        (old.len() == new.len()).then(|| bytes[start..start + new.len()].copy_from_slice(new))
    }

    /// Changes a root or a member.
    pub(crate) fn change(
        &mut self,
        has_name: bool,
        location: Location<'_>,
        change: Change<'_>,
        discard: &mut Discard<'_>,
    ) {
        if let Change::Set(value) = change
            && self.overwrite(has_name, location, value).is_some()
        {
            return;
        }
        let mut bytes = Vec::new();
        let new = match (&mut *self, change) {
            (_, Change::Set(value)) if location.is_root() && !has_name => value,
            (Node::Tree(tree), Change::Set(value)) if location.is_root() => {
                bytes = [&tree.name, value].concat();
                &bytes
            }
            (Node::Tree(tree), _) => return Arc::make_mut(tree).change(location, change, discard),
            (Node::Packed(old), _) => {
                let (name, value) = split_name(old, has_name);
                bytes.reserve(old.len().min(PACKED_BYTES_MAX) + 8 * LONG_HEAD_BYTES);
                bytes.extend_from_slice(name);
                rewrite(&mut bytes, value, location, change);
                &bytes
            }
        };
        discard(mem::replace(self, Node::new(new, has_name)));
    }
}

impl Tree {
    pub(crate) fn name(&self) -> &[u8] {
        take_name(&mut &self.name[..]).unwrap_or_default()
    }

    pub(crate) fn value(&self) -> Json<'_> {
        match &self.body {
            Body::Array(array) => Json::Array(Array::large(array)),
            Body::Object(object) => Json::Object(Object::large(object)),
        }
    }

    fn change(&mut self, mut rest: Location<'_>, change: Change<'_>, discard: &mut Discard<'_>) {
        match (&mut self.body, rest.next(), change) {
            (Body::Array(array), None, Change::Insert { at, elements }) => {
                let at = at.min(array.len());
                array.splice(at..at, elements, discard);
            }
            (Body::Array(array), None, Change::Keep { start, count }) => {
                array.splice((start + count).min(array.len())..array.len(), &[], discard);
                array.splice(0..start.min(array.len()), &[], discard);
            }
            (Body::Array(array), Some(Step::Index(index)), _) => {
                array.change(index, rest, change, discard);
            }
            (Body::Object(object), None, Change::Add { before, members }) => {
                object.add(before, members);
            }
            (Body::Object(object), Some(Step::Name(name)), _) => {
                object.change(name, rest, change, discard);
            }
            _ => unreachable!("{FITS}"),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LargeArray {
    /// No piece is empty.
    pieces: Vec<Piece>,
    /// Of the pieces.
    pub(crate) size: Size,
}

#[derive(Clone, Debug)]
pub(crate) struct Piece {
    /// The index after the last element of this piece.
    end: usize,
    pub(crate) node: Node,
}

impl LargeArray {
    fn new(elements: &[u8]) -> LargeArray {
        let mut array = LargeArray::default();
        array.splice(0..0, elements, &mut drop);
        array.pieces.shrink_to_fit();
        array
    }

    pub(crate) fn len(&self) -> usize {
        self.start_of(self.pieces.len())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.size.memory + self.pieces.capacity() * size_of::<Piece>()
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// The pieces from the piece with this index on, and the place of the index in that piece.
    pub(crate) fn pieces_from(&self, index: usize) -> (&[Piece], usize) {
        let at = self.piece_of(index);
        (&self.pieces[at..], index - self.start_of(at))
    }

    fn piece_of(&self, index: usize) -> usize {
        self.pieces.partition_point(|piece| piece.end <= index)
    }

    fn start_of(&self, piece: usize) -> usize {
        piece.checked_sub(1).map_or(0, |previous| self.pieces[previous].end)
    }

    fn change(
        &mut self,
        index: usize,
        rest: Location<'_>,
        change: Change<'_>,
        discard: &mut Discard<'_>,
    ) {
        let at = self.piece_of(index);
        let (skipped, mut bytes) = (index - self.start_of(at), Vec::new());
        let node = &mut self.pieces[at].node;
        let before = node.size();
        let new = match (&mut *node, change) {
            (_, Change::Remove) if rest.is_root() => &[],
            (_, Change::Set(value)) if rest.is_root() => value,
            (Node::Packed(run), _) => {
                let value = take_raw(&mut split_run(run, skipped).1).expect(FITS);
                rewrite(&mut bytes, value, rest, change);
                &bytes[..]
            }
            (Node::Tree(tree), _) => {
                Arc::make_mut(tree).change(rest, change, discard);
                self.size.subtract(before);
                return self.size.add(node.size());
            }
        };
        self.splice(index..index + 1, new, discard);
    }

    /// Replaces a range of elements. The runs at both ends of the range are built again.
    fn splice(&mut self, range: Range<usize>, elements: &[u8], discard: &mut Discard<'_>) {
        if range.is_empty() && elements.is_empty() {
            return;
        }
        // Short runs next to the range are joined, so that single inserts and removals leave no tiny pieces.
        let (mut first, mut end) = (self.piece_of(range.start), self.piece_of(range.end));
        if first > 0 && range.start == self.start_of(first) && self.is_short_run(first - 1) {
            first -= 1;
        }
        let (mut index, skipped) = (self.start_of(first), range.end - self.start_of(end));
        let (head, mut tail) = (split_run(self.run(first), range.start - index).0, &[][..]);
        if skipped > 0 || self.is_short_run(end) {
            (tail, end) = (split_run(self.run(end), skipped).1, end + 1);
        }
        let joined;
        let mut rest = elements;
        if !head.is_empty() || !tail.is_empty() {
            joined = [head, elements, tail].concat();
            rest = &joined;
        }
        let (old_end, mut pieces) = (self.start_of(end), Vec::new());
        while !rest.is_empty() {
            let (run, count) = take_run(&mut rest);
            let node =
                if count == 1 { Node::new(run, false) } else { Node::Packed(Arc::from(run)) };
            index += count;
            self.size.add(node.size());
            pieces.push(Piece { end: index, node });
        }
        if index != old_end {
            self.pieces[end..].iter_mut().for_each(|piece| piece.end = piece.end + index - old_end);
        }
        for piece in self.pieces.splice(first..end, pieces) {
            self.size.subtract(piece.node.size());
            discard(piece.node);
        }
        if self.pieces.len() < self.pieces.capacity() / 4 {
            self.pieces.shrink_to(2 * self.pieces.len());
        }
    }

    /// Nothing if the piece is a tree, or does not exist.
    fn run(&self, piece: usize) -> &[u8] {
        if let Some(Piece { node: Node::Packed(run), .. }) = self.pieces.get(piece) {
            run
        } else {
            &[]
        }
    }

    fn is_short_run(&self, piece: usize) -> bool {
        (1..PACKED_BYTES_MAX * 3 / 4).contains(&self.run(piece).len())
            && self.pieces[piece].end - self.start_of(piece) < RUN_ELEMENTS_MAX * 3 / 4
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LargeObject {
    /// A removed member leaves an empty node, until half of the nodes are empty.
    members: Vec<Node>,
    positions: HashTable<u32>,
    /// Of the members.
    pub(crate) size: Size,
}

impl LargeObject {
    fn new(members: &[u8]) -> LargeObject {
        let count = Object::packed(members).len();
        let (nodes, positions) = (Vec::with_capacity(count), HashTable::with_capacity(count));
        let mut object = LargeObject { members: nodes, positions, size: Size::default() };
        object.add(None, members);
        object
    }

    pub(crate) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let own = self.members.capacity() * size_of::<Node>() + self.positions.allocation_size();
        self.size.memory + own
    }

    pub(crate) fn members(&self) -> &[Node] {
        &self.members
    }

    pub(crate) fn position(&self, name: &[u8]) -> Option<usize> {
        let is_it = |at: &u32| self.members[*at as usize].name() == Some(name);
        self.positions.find(HASHER.hash_one(name), is_it).map(|at| *at as usize)
    }

    fn add(&mut self, before: Option<&[u8]>, mut rest: &[u8]) {
        let (place, count) = (before.and_then(|name| self.position(name)), self.members.len());
        while let Some((name, member)) = take_member(&mut rest) {
            // Only foreign bytes can repeat a name.
            if self.position(name).is_none() {
                let node = Node::new(member, true);
                self.size.add(node.size());
                self.members.push(node);
                self.index(self.members.len() - 1);
            }
        }
        if let Some(place) = place {
            let added = self.members.len() - count;
            self.members[place..].rotate_right(added);
            let [place, count, added] = [place, count, added].map(|it| it as u32);
            for at in self.positions.iter_mut().filter(|at| **at >= place) {
                *at = if *at >= count { *at - count + place } else { *at + added };
            }
        }
    }

    fn index(&mut self, at: usize) {
        let hash =
            |at: &u32| HASHER.hash_one(self.members[*at as usize].name().unwrap_or_default());
        self.positions.insert_unique(hash(&(at as u32)), at as u32, hash);
    }

    fn change(
        &mut self,
        name: &[u8],
        rest: Location<'_>,
        change: Change<'_>,
        discard: &mut Discard<'_>,
    ) {
        let at = self.position(name).expect(FITS);
        let member = &mut self.members[at];
        self.size.subtract(member.size());
        if !rest.is_root() || change != Change::Remove {
            member.change(true, rest, change, discard);
            return self.size.add(member.size());
        }
        discard(mem::replace(member, Node::Packed(Arc::from(&[][..]))));
        let entry = self.positions.find_entry(HASHER.hash_one(name), |it| *it as usize == at);
        entry.expect("the position was found").remove();
        if self.len() < self.members.len() / 2 {
            self.members.retain(|member| member.name().is_some());
            self.members.shrink_to_fit();
            self.positions = HashTable::with_capacity(self.members.len());
            (0..self.members.len()).for_each(|at| self.index(at));
        }
    }
}

/// Appends a packed value with a change at a location inside of that value.
fn rewrite(out: &mut Vec<u8>, value: &[u8], mut rest: Location<'_>, change: Change<'_>) {
    let (tag, body) = match (packed::first(value), change) {
        (_, Change::Set(new)) if rest.is_root() => return out.extend_from_slice(new),
        (Json::String(text), Change::Append(more)) => {
            return packed::put_string(out, &[text, more].concat());
        }
        (Json::Array(array), _) => (ARRAY, array.as_packed().expect(FITS)),
        (Json::Object(object), _) => (OBJECT, object.as_packed().expect(FITS)),
        _ => unreachable!("{FITS}"),
    };
    let start = packed::begin(out, tag);
    match (rest.next(), change) {
        (Some(step), _) => {
            let (head, mut tail) = match step {
                Step::Index(index) => split_run(body, index),
                Step::Name(name) => split_members(body, Some(name)),
            };
            let name = if tag == OBJECT { take_raw(&mut tail).expect(FITS) } else { &[] };
            let child = take_raw(&mut tail).expect(FITS);
            out.extend_from_slice(head);
            if !rest.is_root() || change != Change::Remove {
                out.extend_from_slice(name);
                rewrite(out, child, rest, change);
            }
            out.extend_from_slice(tail);
        }
        (None, Change::Insert { at, elements }) => put_between(out, split_run(body, at), elements),
        (None, Change::Add { before, members }) => {
            put_between(out, split_members(body, before), members);
        }
        (None, Change::Keep { start, count }) => {
            out.extend_from_slice(split_run(split_run(body, start).1, count).0);
        }
        (None, _) => unreachable!("{FITS}"),
    }
    packed::end(out, start);
}

fn put_between(out: &mut Vec<u8>, (head, tail): (&[u8], &[u8]), middle: &[u8]) {
    [head, middle, tail].into_iter().for_each(|part| out.extend_from_slice(part));
}

/// The packed name, and the value.
fn split_name(bytes: &[u8], has_name: bool) -> (&[u8], &[u8]) {
    split_run(bytes, has_name.into())
}

/// Splits packed values after `count` values, or at their end.
fn split_run(run: &[u8], count: usize) -> (&[u8], &[u8]) {
    let mut rest = run;
    (0..count).map_while(|_| packed::skip(&mut rest)).for_each(drop);
    run.split_at(run.len() - rest.len())
}

/// Splits packed members before the member with this name, or at their end.
fn split_members<'m>(members: &'m [u8], name: Option<&[u8]>) -> (&'m [u8], &'m [u8]) {
    let (mut rest, mut left) = (members, members.len());
    while take_member(&mut rest).is_some_and(|(found, _)| Some(found) != name) {
        left = rest.len();
    }
    members.split_at(members.len() - left)
}

/// Takes a member from the front. Returns its name and all of its bytes.
pub(crate) fn take_member<'m>(input: &mut &'m [u8]) -> Option<(&'m [u8], &'m [u8])> {
    let (all, name) = (*input, take_name(input)?);
    packed::skip(input)?;
    Some((name, &all[..all.len() - input.len()]))
}

/// Takes the elements of one piece from the front, and counts them.
fn take_run<'r>(input: &mut &'r [u8]) -> (&'r [u8], usize) {
    let (all, mut rest, mut count) = (*input, *input, 0);
    while count < RUN_ELEMENTS_MAX
        && packed::take(&mut rest).is_some()
        && (count == 0 || all.len() - rest.len() <= PACKED_BYTES_MAX)
    {
        (*input, count) = (rest, count + 1);
    }
    (&all[..all.len() - input.len()], count)
}
