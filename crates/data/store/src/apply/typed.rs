//! The effect on a value of a [`DataType`].

use wire::data_type::DataType;

use super::{ApplyError, Outcome, Target};
use crate::Typed;
use crate::dict::Entry;
use crate::value::Body;

pub(super) fn apply(
    mut target: Target<'_>,
    kind: DataType,
    edit: &[u8],
) -> Result<Outcome, ApplyError> {
    let entry = target.db.find_mut(target.env, target.place, target.key, kind.into())?;
    match entry.and_then(Entry::typed_mut) {
        Some(typed) => typed.apply(edit, &target.env.graveyard).map(|()| Outcome(0)),
        None => {
            target.create(Body::Typed(Typed::create(kind, edit)?));
            Ok(Outcome(1))
        }
    }
}
