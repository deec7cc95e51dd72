//! Values as text.

use triomphe::Arc;

use crate::Error;
use crate::tree::{Body, Node, Tree};
use crate::value::{Array, Json, Number, Object};

/// The longest text for a client. Indentation, or a path that repeats a value, could otherwise fill the memory.
pub const REPLY_BYTES_MAX: usize = 512 << 20;

/// The options of JSON.GET. All are empty by default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style<'s> {
    pub indent: &'s [u8],
    pub newline: &'s [u8],
    /// Follows the colon after a name.
    pub space: &'s [u8],
}

/// Appends text to a buffer.
#[derive(Debug)]
pub struct Printer<'p> {
    out: &'p mut Vec<u8>,
    style: Style<'p>,
    bytes_max: usize,
    depth: usize,
    /// The innermost array or object has nothing in it yet.
    is_empty: bool,
}

impl<'p> Printer<'p> {
    pub fn new(out: &'p mut Vec<u8>, style: Style<'p>) -> Printer<'p> {
        Printer { bytes_max: REPLY_BYTES_MAX, ..Printer::unbounded(out, style) }
    }

    fn unbounded(out: &'p mut Vec<u8>, style: Style<'p>) -> Printer<'p> {
        Printer { out, style, bytes_max: usize::MAX, depth: 0, is_empty: true }
    }

    /// Fails if the text was cut off at its bound.
    pub fn finish(self) -> Result<(), Error> {
        if self.is_full() { Err(Error::TooLong) } else { Ok(()) }
    }

    fn is_full(&self) -> bool {
        self.out.len() > self.bytes_max
    }

    pub fn value(&mut self, value: Json<'_>) {
        match value {
            _ if self.is_full() => {}
            Json::Null => self.out.extend_from_slice(b"null"),
            Json::Bool(true) => self.out.extend_from_slice(b"true"),
            Json::Bool(false) => self.out.extend_from_slice(b"false"),
            Json::Number(number) => put_number(self.out, number),
            Json::String(text) => put_quoted(self.out, text),
            Json::Array(array) => self.array(array.iter()),
            Json::Object(object) => self.object(object.iter(), Printer::value),
        }
    }

    pub fn array<'v>(&mut self, elements: impl Iterator<Item = Json<'v>>) {
        self.open(b'[');
        self.elements(elements);
        self.close(b']');
    }

    pub fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        print: impl Fn(&mut Self, T),
    ) {
        self.open(b'{');
        for (name, value) in members {
            self.name(name);
            print(self, value);
        }
        self.close(b'}');
    }

    fn elements<'v>(&mut self, elements: impl Iterator<Item = Json<'v>>) {
        for element in elements {
            self.separate();
            self.value(element);
        }
    }

    fn open(&mut self, bracket: u8) {
        self.out.push(bracket);
        (self.depth, self.is_empty) = (self.depth + 1, true);
    }

    fn close(&mut self, bracket: u8) {
        self.depth -= 1;
        if !std::mem::take(&mut self.is_empty) {
            self.break_line();
        }
        self.out.push(bracket);
    }

    fn name(&mut self, name: &[u8]) {
        self.separate();
        if !self.is_full() {
            put_quoted(self.out, name);
            self.out.push(b':');
            self.out.extend_from_slice(self.style.space);
        }
    }

    fn separate(&mut self) {
        if !std::mem::take(&mut self.is_empty) {
            self.out.push(b',');
        }
        self.break_line();
    }

    #[inline]
    fn break_line(&mut self) {
        let Style { indent, newline, .. } = self.style;
        if !indent.is_empty() || !newline.is_empty() {
            for part in std::iter::once(newline).chain(std::iter::repeat_n(indent, self.depth)) {
                if !self.is_full() {
                    self.out.extend_from_slice(part);
                }
            }
        }
    }
}

impl Json<'_> {
    /// The text without white space.
    pub fn text(self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.packed_bytes() * 3 / 2);
        Printer::unbounded(&mut text, Style::default()).value(self);
        text
    }
}

/// A float always has a point or an exponent, so its text is read as a float again.
fn put_number(out: &mut Vec<u8>, number: Number) {
    match number {
        Number::Integer(it) => out.extend_from_slice(itoa::Buffer::new().format(it).as_bytes()),
        Number::Unsigned(it) => out.extend_from_slice(itoa::Buffer::new().format(it).as_bytes()),
        Number::Float(it) => {
            out.extend_from_slice(zmij::Buffer::new().format_finite(it).as_bytes())
        }
    }
}

pub(crate) fn put_quoted(out: &mut Vec<u8>, mut text: &[u8]) {
    out.reserve(text.len() + 2);
    out.push(b'"');
    while let Some(at) = crate::parse::find_special(text, b'"') {
        out.extend_from_slice(&text[..at]);
        match text[at] {
            byte @ (b'"' | b'\\') => out.extend([b'\\', byte]),
            byte @ (8..=10 | 12 | 13) => out.extend([b'\\', b"btn-fr"[usize::from(byte - 8)]]),
            byte => {
                let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
                out.extend([b'\\', b'u', b'0', b'0', digit(byte >> 4), digit(byte & 15)]);
            }
        }
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
    out.push(b'"');
}

/// Prints a document node by node. Changes of the document meanwhile do not show.
#[derive(Debug)]
pub struct TextPieces {
    root: Option<Node>,
    /// The open arrays and objects, each with the position of its next node.
    open: Vec<(Arc<Tree>, usize)>,
    is_empty: bool,
}

impl TextPieces {
    pub(crate) fn of(root: Node) -> TextPieces {
        TextPieces { root: Some(root), open: Vec::new(), is_empty: true }
    }

    /// Appends the next piece. Returns `false` when the text is complete.
    pub fn print_next(&mut self, out: &mut Vec<u8>) -> bool {
        let (depth, is_empty) = (self.open.len(), self.is_empty);
        let mut printer = Printer { depth, is_empty, ..Printer::unbounded(out, Style::default()) };
        let inner = match (self.root.take(), self.open.last_mut()) {
            (Some(Node::Tree(tree)), _) => Some(tree),
            (Some(packed), _) => {
                printer.value(packed.value(false));
                None
            }
            (None, Some((tree, position))) => {
                *position += 1;
                print_node(&mut printer, tree, *position - 1)
            }
            (None, None) => None,
        };
        self.open.truncate(printer.depth);
        if let Some(tree) = inner {
            printer.open(if let Body::Array(_) = tree.body { b'[' } else { b'{' });
            self.open.push((tree, 0));
        }
        self.is_empty = printer.is_empty;
        !self.open.is_empty()
    }
}

/// Prints a packed node of a tree, or the end of the tree. A node that is a tree itself is returned instead.
fn print_node(printer: &mut Printer<'_>, tree: &Tree, position: usize) -> Option<Arc<Tree>> {
    match &tree.body {
        Body::Array(array) => match array.pieces().get(position).map(|piece| &piece.node) {
            Some(Node::Packed(run)) => printer.elements(Array::packed(run).iter()),
            Some(Node::Tree(inner)) => {
                printer.separate();
                return Some(inner.clone());
            }
            None => printer.close(b']'),
        },
        Body::Object(object) => match object.members().get(position) {
            Some(Node::Packed(member)) => {
                for (name, value) in Object::packed(member).iter() {
                    printer.name(name);
                    printer.value(value);
                }
            }
            Some(Node::Tree(inner)) => {
                printer.name(inner.name());
                return Some(inner.clone());
            }
            None => printer.close(b'}'),
        },
    }
    None
}
