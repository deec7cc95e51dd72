//! Memory use by key prefix, estimated from a sample.
//!
//! A key's slot is a hash of its name, so keys from evenly spaced slots are a fair sample.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{ApiError, Bytes, ErrorCode, FindPrefixes, Prefix, Prefixes};
use base::Slot;
use wire::resp::response::Response;

use crate::client::{InstanceClient, SendOptions};
use crate::keys::Walk;
use crate::link::Batch;
use crate::reply::number;
use crate::target::Access;

/// The size of the sample. A smaller database is scanned completely.
const SAMPLE_KEYS: u64 = 50_000;
/// Places where the sample is taken.
const PLACES: u64 = 256;
const STEP_KEYS: usize = 200;
/// Keys whose size is asked at once.
const SIZES_AT_ONCE: usize = 50;
const PREFIXES_COUNT_MAX: usize = 200;
const DEPTH_MAX: u8 = 8;

/// The totals of the sampled keys with one prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct PrefixTotals {
    keys: u64,
    bytes: u64,
    without_expiry: u64,
}

/// Estimates the memory of each key prefix. `report_progress` gets a percentage and a text.
pub async fn find_prefixes(
    client: &InstanceClient,
    request: &FindPrefixes,
    report_progress: impl Fn(u8, &str) -> Result<(), ApiError>,
) -> Result<Prefixes, ApiError> {
    let invalid = |text: String| Err(ApiError::new(ErrorCode::Invalid, text));
    if request.separator.is_empty() {
        return invalid("separator: at least one character".to_owned());
    }
    if !(1..=DEPTH_MAX).contains(&request.depth) {
        return invalid(format!("depth: 1 to {DEPTH_MAX}"));
    }
    let total = client.total(request.db).await;
    let mut shares = BTreeMap::new();
    let mut sampled = 0;
    let places = places(total);
    // The total is that of the shards that have answered: a single place may have many more keys.
    let wanted = SAMPLE_KEYS / places.len() as u64;
    for (place, (start, end)) in places.into_iter().enumerate() {
        let mut walk = Walk::new(request.db, b"", "", start.cursor());
        let mut here = 0;
        while here < wanted && !walk.has_passed(end) {
            let Some(step) = walk.step(client, STEP_KEYS).await? else { break };
            for keys in step.keys.chunks(SIZES_AT_ONCE) {
                let mut batch = Batch::default();
                for key in keys {
                    batch.add(&[b"MEMORY", b"USAGE", key]);
                    batch.add(&[b"PTTL", key]);
                }
                let options = SendOptions::new(request.db, Access::Read);
                let received = client.send(step.selector, options, &batch).await?;
                for (key, answers) in keys.iter().zip(received.replies.as_chunks::<2>().0) {
                    let prefix = prefix(key, request.separator.as_bytes(), request.depth);
                    let share: &mut PrefixTotals = shares.entry(prefix.to_vec()).or_default();
                    share.keys += 1;
                    share.bytes += number(&answers[0]);
                    share.without_expiry += u64::from(answers[1] == Response::Integer(-1));
                }
            }
            here += step.keys.len() as u64;
        }
        sampled += here;
        let percent = u8::try_from(place as u64 * 100 / PLACES).unwrap_or(100);
        report_progress(percent, &format!("{sampled} of {total} keys looked at"))?;
    }
    Ok(estimated(shares, sampled, total.max(sampled)))
}

/// Where samples begin, and the slot at which each must end: all keys in one go where there are few.
fn places(total: u64) -> Vec<(Slot, Option<Slot>)> {
    let slot = |number: u64| u16::try_from(number).ok().and_then(Slot::new);
    let count = if total <= SAMPLE_KEYS { 1 } else { PLACES };
    let width = Slot::COUNT as u64 / count;
    let places = (0..count).map(|place| Some((slot(place * width)?, slot((place + 1) * width))));
    places.flatten().collect()
}

/// The first parts of a name with the separators after them; empty: the name has no separator.
fn prefix<'a>(key: &'a [u8], separator: &[u8], depth: u8) -> &'a [u8] {
    let mut end = 0;
    for _ in 0..depth {
        let rest = &key[end..];
        let found = rest.windows(separator.len()).position(|window| window == separator);
        let Some(at) = found else { break };
        end += at + separator.len();
    }
    &key[..end]
}

/// Extrapolates from the sample to all keys.
fn estimated(shares: BTreeMap<Vec<u8>, PrefixTotals>, sampled: u64, total: u64) -> Prefixes {
    let scaled = |part: u64| {
        let whole = u128::from(part) * u128::from(total) / u128::from(sampled.max(1));
        u64::try_from(whole).unwrap_or(u64::MAX)
    };
    let prefix = |(prefix, share): (Vec<u8>, PrefixTotals)| Prefix {
        prefix: Bytes::of(&prefix),
        keys: scaled(share.keys),
        memory_bytes: scaled(share.bytes),
        without_expiry: scaled(share.without_expiry),
    };
    let mut prefixes: Vec<Prefix> = shares.into_iter().map(prefix).collect();
    prefixes.sort_by_key(|prefix| Reverse(prefix.memory_bytes));
    prefixes.truncate(PREFIXES_COUNT_MAX);
    Prefixes { sampled, total, prefixes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_of_names() {
        let check = |key: &str, depth: u8, expect: &str| {
            let found = prefix(key.as_bytes(), b":", depth);
            assert_eq!(found, expect.as_bytes(), "{key} {depth}");
        };
        check("user:1:name", 1, "user:");
        check("user:1:name", 2, "user:1:");
        check("user:1:name", 8, "user:1:");
        check("counter", 1, "");
        check(":", 1, ":");
        check("", 3, "");
        assert_eq!(prefix(b"a--b-c", b"--", 2), b"a--");
    }

    #[test]
    fn a_sample_stands_for_all_keys() {
        let share = |keys, bytes, without_expiry| PrefixTotals { keys, bytes, without_expiry };
        let shares = BTreeMap::from([
            (b"a:".to_vec(), share(30, 300, 30)),
            (b"b:".to_vec(), share(70, 7_000, 0)),
        ]);
        let Prefixes { prefixes, .. } = estimated(shares, 100, 1_000);
        let seen: Vec<(u64, u64, u64)> =
            prefixes.iter().map(|it| (it.keys, it.memory_bytes, it.without_expiry)).collect();
        assert_eq!(seen, [(700, 70_000, 0), (300, 3_000, 300)]);
        assert_eq!(estimated(BTreeMap::new(), 0, 0), Prefixes::default());
    }

    #[test]
    fn samples_come_from_all_over_the_slots() {
        assert_eq!(places(10), [(Slot::new(0).unwrap(), None)]);
        let places = places(5_000_000);
        assert_eq!(places.len(), 256);
        assert_eq!(places[1], (Slot::new(64).unwrap(), Slot::new(128)));
        assert_eq!(places[255], (Slot::new(16_320).unwrap(), None));
    }
}
