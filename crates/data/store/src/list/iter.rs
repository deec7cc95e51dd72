//! Walking a list from any index towards either end.

use wire::effect::End;
use wire::listpack::{Element, Listpack, Place};

use super::{Form, List, NodeRef, find_node};

/// The elements of a list from an index towards an end.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    list: &'a List,
    /// Number of the node that is walked.
    node: usize,
    rest: Rest<'a>,
    towards: End,
    /// Elements still to come.
    left: usize,
}

/// What is still to come of a node.
#[derive(Clone, Copy, Debug)]
enum Rest<'a> {
    Nothing,
    Plain(&'a [u8]),
    /// What is on the wanted side of the place.
    Pack(&'a Listpack, Place),
}

impl<'a> Iter<'a> {
    pub(super) fn new(list: &'a List, index: usize, towards: End) -> Iter<'a> {
        if index >= list.length {
            return Iter { list, node: 0, rest: Rest::Nothing, towards, left: 0 };
        }
        let (node, offset) = match &list.form {
            Form::Listpack(_) => (0, index),
            Form::Quicklist(nodes) => find_node(nodes, index, list.length),
        };
        let (edge, left) = match towards {
            End::Head => (offset + 1, index + 1),
            End::Tail => (offset, list.length - index),
        };
        let rest = match list.node(node) {
            Some(NodeRef::Pack(pack)) => Rest::Pack(pack, pack.at(edge).unwrap_or(pack.end())),
            Some(NodeRef::Plain(value)) => Rest::Plain(value),
            None => Rest::Nothing,
        };
        Iter { list, node, rest, towards, left }
    }

    /// The next element of the node that is walked.
    #[inline]
    fn next_of_node(&mut self) -> Option<Element<'a>> {
        match (self.rest, self.towards) {
            (Rest::Pack(pack, end), End::Head) => {
                let place = pack.before(end)?;
                self.rest = Rest::Pack(pack, place);
                pack.get(place)
            }
            (Rest::Pack(pack, place), End::Tail) => {
                let element = pack.get(place)?;
                self.rest = Rest::Pack(pack, pack.after(place));
                Some(element)
            }
            (Rest::Plain(value), _) => {
                self.rest = Rest::Nothing;
                Some(Element::Bytes(value))
            }
            (Rest::Nothing, _) => None,
        }
    }

    /// Goes on to the next node; `None` at the end of the list.
    fn enter_next(&mut self) -> Option<()> {
        self.node = match self.towards {
            End::Head => self.node.checked_sub(1)?,
            End::Tail => self.node + 1,
        };
        self.rest = match (self.list.node(self.node)?, self.towards) {
            (NodeRef::Pack(pack), End::Head) => Rest::Pack(pack, pack.end()),
            (NodeRef::Pack(pack), End::Tail) => Rest::Pack(pack, pack.begin()),
            (NodeRef::Plain(value), _) => Rest::Plain(value),
        };
        Some(())
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.left = self.left.checked_sub(1)?;
        loop {
            if let Some(element) = self.next_of_node() {
                return Some(element);
            }
            self.enter_next()?;
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Iter<'_> {}
