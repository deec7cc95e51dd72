//! Judging a collection by some of its items: random picks without repetition (HRANDFIELD, SRANDMEMBER,
//! ZRANDMEMBER), and sizes (MEMORY USAGE).

use std::collections::BTreeSet;

use wire::listpack::Element;

use crate::Rng;

/// A third of a collection or more is picked from a copy of all references, less by drawing again.
const DENSE_SHARE: usize = 3;
/// Draws that may repeat an item, beyond one for each wanted item. Even draws repeat at most one in four.
const REPEATS_MAX: usize = 32;

/// Picks `count` distinct items of a collection of `length`; all of them in their order if `count` reaches
/// it. `draw` gives random ones, `name` tells them apart.
pub(crate) fn distinct<'a, T>(
    length: usize,
    count: usize,
    rng: &mut Rng,
    all: impl Iterator<Item = T>,
    mut draw: impl FnMut(&mut Rng) -> Option<T>,
    name: impl Fn(&T) -> Element<'a>,
) -> Vec<T> {
    if count >= length {
        return all.collect();
    }
    if count * DENSE_SHARE < length {
        let mut seen = BTreeSet::new();
        let draws = (0..2 * count + REPEATS_MAX).map_while(|_| draw(rng));
        let mut items = Vec::with_capacity(count);
        items.extend(draws.filter(|item| seen.insert(name(item))).take(count));
        if items.len() == count {
            return items;
        }
    }
    shuffled(all.collect(), count, rng)
}

/// `count` of the items in a random order, or all.
pub(crate) fn shuffled<T>(mut items: Vec<T>, count: usize, rng: &mut Rng) -> Vec<T> {
    let length = items.len();
    for at in 0..count.min(length) {
        items.swap(at, at + rng.index(length - at));
    }
    items.truncate(count);
    items
}

/// The sum of `sizes`, of which there are `length`, judged by the first `samples` (0: by all).
pub(crate) fn extrapolate(
    sizes: impl Iterator<Item = usize>,
    length: usize,
    samples: usize,
) -> usize {
    if samples == 0 || samples >= length {
        return sizes.sum();
    }
    sizes.take(samples).sum::<usize>().saturating_mul(length) / samples
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pick_ends_although_the_draws_reach_too_few_items() {
        let draw = |rng: &mut Rng| Some(rng.index(10) as i64);
        let name = |item: &i64| Element::Integer(*item);
        let picked = distinct(1_000, 100, &mut Rng::new(1), 0..1_000, draw, name);
        assert_eq!(BTreeSet::from_iter(picked).len(), 100);
    }
}
