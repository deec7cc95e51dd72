//! Effects with their times by another clock: what one shard has written is applied in another, or later than it was written.
//!
//! The clock of a key ([`Effect::SetClock`]) counts by the time of its shard and stays as it is. Who shifts leaves it out.

use super::{Claim, Effect, Expiry};

/// The effect with all of its times later by so much.
pub fn shifted(effect: Effect<'_>, shift_ms: i64) -> Effect<'_> {
    if shift_ms == 0 {
        return effect;
    }
    match effect {
        Effect::StreamSetConsumer { key, group, consumer, seen, active } => {
            let (seen, active) = (seen.shifted(shift_ms), active.map(|at| at.shifted(shift_ms)));
            Effect::StreamSetConsumer { key, group, consumer, seen, active }
        }
        Effect::StreamDeliver { key, group, consumer, at, last_id, entries_read, ids } => {
            let at = at.shifted(shift_ms);
            Effect::StreamDeliver { key, group, consumer, at, last_id, entries_read, ids }
        }
        Effect::StreamClaim { key, group, consumer, claims } => {
            let claims = claims.into_iter();
            let claims = claims.map(|claim| Claim { at: claim.at.shifted(shift_ms), ..claim });
            Effect::StreamClaim { key, group, consumer, claims: claims.collect() }
        }
        effect => with_later_deadlines(&effect, shift_ms).unwrap_or(effect),
    }
}

/// The effect with its deadlines later by so much; `None`: it sets none.
pub fn with_later_deadlines<'a>(effect: &Effect<'a>, shift_ms: i64) -> Option<Effect<'a>> {
    Some(match effect {
        Effect::ExpireAt { key, at } => Effect::ExpireAt { key, at: at.shifted(shift_ms) },
        Effect::SetString { key, value, expiry: Expiry::At(at) } => {
            Effect::SetString { key, value, expiry: Expiry::At(at.shifted(shift_ms)) }
        }
        Effect::HashExpire { key, fields } => {
            let fields = fields.iter().map(|(at, field)| (at.shifted(shift_ms), *field));
            Effect::HashExpire { key, fields: fields.collect() }
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use base::UnixMs;

    use super::*;
    use crate::stream::StreamId;

    #[test]
    fn every_time_of_an_effect_is_later() {
        let (key, group, consumer) = (b"k".as_slice(), b"g".as_slice(), b"c".as_slice());
        let (id, value) = (StreamId::new(9000, 0), b"v".as_slice());
        let all_at = |ms: u64| {
            let at = UnixMs(ms);
            vec![
                Effect::ExpireAt { key, at },
                Effect::SetString { key, value, expiry: Expiry::At(at) },
                Effect::HashExpire { key, fields: vec![(at, b"f"), (at, b"g")] },
                Effect::StreamSetConsumer { key, group, consumer, seen: at, active: Some(at) },
                Effect::StreamClaim {
                    key,
                    group,
                    consumer,
                    claims: vec![Claim { id, at, count: 1 }],
                },
                Effect::StreamDeliver {
                    key,
                    group,
                    consumer,
                    at,
                    last_id: id,
                    entries_read: None,
                    ids: vec![id],
                },
            ]
        };
        for shift_ms in [-500, 0, 500] {
            let expect = all_at(9000_u64.saturating_add_signed(shift_ms));
            let shifted: Vec<Effect<'_>> =
                all_at(9000).into_iter().map(|effect| shifted(effect, shift_ms)).collect();
            assert_eq!(shifted, expect);
        }
    }

    #[test]
    fn what_has_no_time_stays() {
        for effect in [
            Effect::Delete { key: b"k" },
            Effect::SetClock { key: b"k", clock: 7 },
            Effect::SetString { key: b"k", value: b"v", expiry: Expiry::Keep },
        ] {
            assert_eq!(with_later_deadlines(&effect, 500), None);
            assert_eq!(shifted(effect.clone(), 500), effect);
        }
    }
}
