//! The edits for JSON.SET and JSON.MERGE, which can also add a member.

use crate::edit::{Change, Edit};
use crate::location::{Location, Step};
use crate::packed::{self, OBJECT};
use crate::path::{Found, Path};
use crate::value::{Json, Object};
use crate::{Document, Error, Packed};

/// When JSON.SET writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Always,
    IfMissing,
    IfPresent,
}

/// Gives all matches the value. Without a match, the last name of the path becomes a new member.
/// `None`: the condition does not hold, or there is no object for that member.
pub fn set(
    document: Option<&Document>,
    path: &Path<'_>,
    value: &Packed,
    condition: Condition,
) -> Result<Option<Edit>, Error> {
    let (only, found) = match document {
        Some(document) if path.is_singular() => (path.find_only(document), Vec::new()),
        Some(document) => (None, Found::outermost(path.find(document)?)),
        None => (None, Vec::new()),
    };
    let mut edit = Edit::default();
    match (only.is_none() && found.is_empty(), condition) {
        (true, Condition::IfPresent) | (false, Condition::IfMissing) => return Ok(None),
        (true, _) => return add(document, path, value),
        (false, _) => {}
    }
    for found in only.iter().chain(&found) {
        edit.push(found.location(), Change::Set(value.as_bytes()))?;
    }
    Ok(Some(edit))
}

/// Applies a merge patch (RFC 7396) to all matches. The rest is as in [`set`].
pub fn merge(
    document: Option<&Document>,
    path: &Path<'_>,
    patch: &Packed,
) -> Result<Option<Edit>, Error> {
    let found = document.map_or(Ok(Vec::new()), |it| path.find(it))?;
    let mut edit = Edit::default();
    if found.is_empty() {
        let added = add(document, path, &without_nulls(patch.value()))?;
        let removes_nothing = document.is_some() && patch.value() == Json::Null;
        return Ok(added.map(|added| if removes_nothing { edit } else { added }));
    }
    // Each match reads the whole patch, also if nothing changes there.
    if found.len().saturating_mul(patch.as_bytes().len()) > crate::DOCUMENT_BYTES_MAX {
        return Err(Error::TooMuchWork);
    }
    for found in Found::outermost(found) {
        merge_at(&mut edit, found.location(), found.value, patch.value())?;
    }
    Ok(Some(edit))
}

fn add(
    document: Option<&Document>,
    path: &Path<'_>,
    value: &Packed,
) -> Result<Option<Edit>, Error> {
    let mut edit = Edit::default();
    let Some(document) = document else {
        path.is_root().then_some(()).ok_or(Error::NotAtRoot)?;
        edit.push(Location::ROOT, Change::Set(value.as_bytes()))?;
        return Ok(Some(edit));
    };
    let Some((parent, name)) = path.find_parent(document)? else { return Ok(None) };
    let Json::Object(_) = parent.value else { return Ok(None) };
    let mut member = Vec::new();
    packed::put_member(&mut member, name, value.value());
    edit.push(parent.location(), Change::Add { before: None, members: &member })?;
    Ok(Some(edit))
}

fn merge_at(
    edit: &mut Edit,
    location: Location<'_>,
    target: Json<'_>,
    patch: Json<'_>,
) -> Result<(), Error> {
    let (Json::Object(object), Json::Object(members)) = (target, patch) else {
        let is_member = matches!(location.last(), Some(Step::Name(_)));
        return match patch {
            Json::Null if is_member => edit.push(location, Change::Remove),
            _ => edit.push(location, Change::Set(without_nulls(patch).as_bytes())),
        };
    };
    let mut added = Vec::new();
    for (name, patch) in members.iter() {
        match object.get(name) {
            Some(old) => merge_at(edit, Location(&location.with(Step::Name(name))), old, patch)?,
            None => put_unless_null(&mut added, name, patch),
        }
    }
    match added.is_empty() {
        true => Ok(()),
        false => edit.push(location, Change::Add { before: None, members: &added }),
    }
}

/// The result of a patch for a missing value.
fn without_nulls(patch: Json<'_>) -> Packed {
    let Json::Object(members) = patch else { return Packed::of(patch) };
    let mut bytes = Vec::new();
    put_object(&mut bytes, members);
    Packed(bytes)
}

fn put_object(out: &mut Vec<u8>, members: Object<'_>) {
    let start = packed::begin(out, OBJECT);
    members.iter().for_each(|(name, patch)| put_unless_null(out, name, patch));
    packed::end(out, start);
}

fn put_unless_null(out: &mut Vec<u8>, name: &[u8], patch: Json<'_>) {
    match patch {
        Json::Null => {}
        Json::Object(members) => {
            packed::put_string(out, name);
            put_object(out, members);
        }
        _ => packed::put_member(out, name, patch),
    }
}
