//! Effects on sorted sets.

use super::{ApplyError, Outcome, Target};
use crate::Zset;
use crate::graveyard::Remains;
use crate::snapshot::Change;
use crate::value::{Body, Kind};

pub(super) fn add(mut target: Target<'_>, members: &[(f64, &[u8])]) -> Result<Outcome, ApplyError> {
    let limits = target.env.thresholds;
    if let Some(entry) = target.find(Kind::Zset, &Change::Scores(members))? {
        return Ok(Outcome::count(entry.edit(|zset: &mut Zset| zset.add_all(members, &limits))));
    }
    let mut zset = Zset::new();
    let added = zset.add_all(members, &limits);
    if added > 0 {
        target.create(Body::Zset(zset));
    }
    Ok(Outcome::count(added))
}

pub(super) fn remove(mut target: Target<'_>, members: &[&[u8]]) -> Result<Outcome, ApplyError> {
    let change = Change::Elements(members);
    let Some(entry) = target.find(Kind::Zset, &change)? else { return Ok(Outcome(0)) };
    let mut remains = Remains::new();
    let (removed, is_empty) = entry.edit(|zset: &mut Zset| {
        let removed = members.iter().filter(|member| zset.remove_into(member, &mut remains));
        (removed.count(), zset.is_empty())
    });
    if is_empty {
        target.remove();
    }
    remains.bury(&target.env.graveyard);
    Ok(Outcome::count(removed))
}
