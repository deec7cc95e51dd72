//! The inverse of an edit. An inverse is about as large as the values that the edit removes or replaces.

use crate::edit::{Change, Changes, Edit};
use crate::location::{Location, Step};
use crate::value::{Array, Json, Object};
use crate::{Document, Packed, packed};

/// The edits that restore `document` after `edit`, in the order in which they must be applied. `None`: the edit does not fit.
pub fn undo(document: &Document, edit: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut changes = Changes::of(edit).ok().filter(|it| it.fit(document.root()))?.peekable();
    // The inverse of a later change must know the earlier changes.
    let (mut changed, mut edits) = (document.clone(), Vec::new());
    while let Some((location, change)) = changes.next() {
        invert(changed.root(), location, change, &mut edits)?;
        if changes.peek().is_some() {
            changed.change(location, change, &mut Vec::new());
        }
    }
    edits.reverse();
    Some(edits)
}

/// Appends the inverse of one change, last edit first.
fn invert(
    root: Json<'_>,
    location: Location<'_>,
    change: Change<'_>,
    edits: &mut Vec<Vec<u8>>,
) -> Option<()> {
    let old = location.resolve(root)?;
    let mut remove =
        |step| edits.push(Edit::of_one(Location(&location.with(step)), Change::Remove));
    match (change, old) {
        (Change::Set(_) | Change::Append(_), _) => {
            edits.push(Edit::of_one(location, Change::Set(Packed::of(old).as_bytes())));
        }
        (Change::Remove, _) => {
            let ((parent, step), mut bytes) = (location.split_last()?, Vec::new());
            let change = match (step, parent.resolve(root)?) {
                (Step::Name(name), Json::Object(object)) => {
                    packed::put_member(&mut bytes, name, old);
                    let before = object.iter_from(name).nth(1).map(|(next, _)| next);
                    Change::Add { before, members: &bytes }
                }
                (Step::Index(at), _) => {
                    packed::put(&mut bytes, old);
                    Change::Insert { at, elements: &bytes }
                }
                _ => return None,
            };
            edits.push(Edit::of_one(parent, change));
        }
        (Change::Insert { at, elements }, Json::Array(array)) => {
            let at = at.min(array.len());
            (at..at + Array::packed(elements).len()).map(Step::Index).for_each(remove);
        }
        (Change::Keep { start, count }, Json::Array(array)) => {
            let start = start.min(array.len());
            for (at, length) in [(start + count, usize::MAX), (0, start)] {
                let mut bytes = Vec::new();
                array.iter_from(at).take(length).for_each(|it| packed::put(&mut bytes, it));
                if !bytes.is_empty() {
                    edits.push(Edit::of_one(location, Change::Insert { at, elements: &bytes }));
                }
            }
        }
        (Change::Add { members, .. }, _) => {
            Object::packed(members).iter().for_each(|(name, _)| remove(Step::Name(name)));
        }
        _ => return None,
    }
    Some(())
}
