//! Commands that are split by their keys.

use base::Slot;
use base::number::parse_i64;
use catalog::{Args, CommandSpec};
use wire::resp::reply::ErrorReply;

use super::merge::Merge;
use super::{Combiner, NOT_SERVED, Part, Round, Shards, pass, scored, sets, sketches};

const CROSS_SLOT: ErrorReply =
    ErrorReply::new("CROSSSLOT Keys in request don't hash to the same slot");

/// Where some keys are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Places {
    /// Each shard once, in the order in which the keys lead to them.
    pub(super) shards: Vec<usize>,
    /// For each key the position of its shard in `shards`.
    pub(super) of_keys: Vec<usize>,
}

impl Places {
    pub(super) fn find(keys: &[&[u8]], shards: &dyn Shards) -> Result<Places, ErrorReply> {
        let mut places = Places { shards: Vec::new(), of_keys: Vec::with_capacity(keys.len()) };
        for key in keys {
            let shard = shards.of(shards.slot_of(key)).ok_or(NOT_SERVED)?;
            let known = places.shards.iter().position(|known| *known == shard);
            if known.is_none() {
                places.shards.push(shard);
            }
            places.of_keys.push(known.unwrap_or(places.shards.len() - 1));
        }
        Ok(places)
    }

    /// A command for each shard: `name` with the words of its keys.
    pub(super) fn grouped<'w, const WORDS: usize>(
        &self,
        name: &'w [u8],
        words_of_keys: impl Iterator<Item = [&'w [u8]; WORDS]>,
    ) -> Vec<Part> {
        let parts = self.shards.iter().zip(self.with_keys(name, words_of_keys));
        parts.map(|(shard, words)| Part::of(*shard, &words)).collect()
    }

    /// The words of those commands.
    fn with_keys<'w, const WORDS: usize>(
        &self,
        name: &'w [u8],
        words_of_keys: impl Iterator<Item = [&'w [u8]; WORDS]>,
    ) -> Vec<Vec<&'w [u8]>> {
        let mut requests = vec![vec![name]; self.shards.len()];
        for (place, words) in self.of_keys.iter().zip(words_of_keys) {
            requests[*place].extend(words);
        }
        requests
    }

    /// A command for each key.
    pub(super) fn one_by_one<'w, const WORDS: usize>(
        &self,
        requests: impl Iterator<Item = [&'w [u8]; WORDS]>,
    ) -> Vec<Part> {
        let mut parts: Vec<Part> = self.shards.iter().map(|shard| Part::new(*shard)).collect();
        for (place, words) in self.of_keys.iter().zip(requests) {
            parts[*place].add(&words);
        }
        parts
    }
}

/// MSETEX: each shard gets its pairs, and all options.
fn set_with_options(
    args: &Args<'_>,
    places: &Places,
    positions: &[usize],
) -> Result<Round, ErrorReply> {
    let options = 2 + 2 * positions.len();
    if options > args.len() {
        return Ok(pass(places.shards[0], args));
    }
    // As with MSETNX, a condition on the keys cannot hold across shards.
    if (options..args.len()).any(|at| args.is(at, "nx") || args.is(at, "xx")) {
        return Err(CROSS_SLOT);
    }
    let mut pairs = vec![Vec::new(); places.shards.len()];
    for (place, at) in places.of_keys.iter().zip(positions) {
        pairs[*place].extend([args.key(*at), args.key(at + 1)]);
    }
    let parts = places.shards.iter().zip(pairs).map(|(shard, pairs)| {
        let count = (pairs.len() / 2).to_string();
        let head = vec![b"MSETEX".as_slice(), count.as_bytes()];
        Part::of(*shard, &[head, pairs, args.from(options)].concat())
    });
    Ok((Combiner::Merge(Merge::First), parts.collect()))
}

pub(super) fn begin(
    spec: &CommandSpec,
    args: &Args<'_>,
    shards: &dyn Shards,
) -> Result<Round, ErrorReply> {
    if spec.name.starts_with("cluster|") {
        return of_slot(args, shards);
    }
    let mut positions = Vec::new();
    let are_known = catalog::keys(spec, args, |at, _| positions.push(at)).is_ok();
    let keys: Vec<&[u8]> = positions.iter().map(|at| args.key(*at)).collect();
    let places = Places::find(&keys, shards)?;
    if !are_known || places.shards.len() < 2 {
        // A shard also knows best what is wrong with words that do not say what the keys are.
        return Ok(pass(places.shards.first().copied().unwrap_or(0), args));
    }
    match spec.name {
        "mget" => {
            let parts = places.grouped(b"MGET", keys.iter().map(|key| [*key]));
            Ok((Combiner::Merge(Merge::Pick(places.of_keys)), parts))
        }
        "json.mget" => {
            let requests = places.with_keys(b"JSON.MGET", keys.iter().map(|key| [*key]));
            let path = args.key(args.len() - 1);
            let parts = places.shards.iter().zip(requests);
            let parts = parts
                .map(|(shard, words)| Part::of(*shard, &[words, vec![path]].concat()))
                .collect();
            Ok((Combiner::Merge(Merge::Pick(places.of_keys)), parts))
        }
        "mset" if args.len().is_multiple_of(2) => Err(ErrorReply::wrong_arity("mset")),
        "mset" => {
            let pairs = positions.iter().map(|at| [args.key(*at), args.key(at + 1)]);
            Ok((Combiner::Merge(Merge::First), places.grouped(b"MSET", pairs)))
        }
        // Another client could create a key between the check at one shard and the write at the other.
        "msetnx" => Err(CROSS_SLOT),
        "msetex" => set_with_options(args, &places, &positions),
        "pfcount" | "pfmerge" => sketches::begin(spec.name, &keys, shards),
        name if name.starts_with('s') => sets::begin(name, args, &keys, shards),
        name if name.starts_with('z') => scored::begin(name, args, &keys, shards),
        // DEL, EXISTS, TOUCH, UNLINK
        name => {
            let parts = places.grouped(name.as_bytes(), keys.iter().map(|key| [*key]));
            Ok((Combiner::Merge(Merge::Sum), parts))
        }
    }
}

/// `CLUSTER COUNTKEYSINSLOT slot`, `CLUSTER GETKEYSINSLOT slot count`
fn of_slot(args: &Args<'_>, shards: &dyn Shards) -> Result<Round, ErrorReply> {
    let number = parse_i64(args.key(2)).and_then(|number| u16::try_from(number).ok());
    let shard = match number.and_then(Slot::new) {
        Some(slot) => shards.of(slot).ok_or(NOT_SERVED)?,
        // Any shard says that there is no such slot.
        None => 0,
    };
    Ok(pass(shard, args))
}
