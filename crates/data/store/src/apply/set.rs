//! Effects on sets.

use super::{ApplyError, Outcome, Target};
use crate::Set;
use crate::graveyard::Remains;
use crate::snapshot::Change;
use crate::value::{Body, Kind};

pub(super) fn add(mut target: Target<'_>, members: &[&[u8]]) -> Result<Outcome, ApplyError> {
    let limits = target.env.thresholds;
    if let Some(entry) = target.find(Kind::Set, &Change::Elements(members))? {
        return Ok(Outcome::count(entry.edit(|set: &mut Set| set.add_all(members, &limits))));
    }
    let mut set = Set::new();
    let added = set.add_all(members, &limits);
    if added > 0 {
        target.create(Body::Set(set));
    }
    Ok(Outcome::count(added))
}

pub(super) fn remove(mut target: Target<'_>, members: &[&[u8]]) -> Result<Outcome, ApplyError> {
    let change = Change::Elements(members);
    let Some(entry) = target.find(Kind::Set, &change)? else { return Ok(Outcome(0)) };
    let mut remains = Remains::new();
    let (removed, is_empty) = entry.edit(|set: &mut Set| {
        let removed = members.iter().filter(|member| set.remove_into(member, &mut remains));
        (removed.count(), set.is_empty())
    });
    if is_empty {
        target.remove();
    }
    remains.bury(&target.env.graveyard);
    Ok(Outcome::count(removed))
}
