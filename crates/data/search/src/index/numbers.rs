//! The numbers or the points of one field. Points are ordered by their latitudes.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

use roaring::RoaringBitmap;

use super::budget::{Budget, Halt};
use super::{Id, place};

/// The mean radius that the geo commands use, metres.
const EARTH_RADIUS: f64 = 6_372_797.560_856;

#[derive(Debug)]
pub(super) struct Numbers {
    /// Numbers in one value: 1, or 2 for a point.
    width: usize,
    ordered: BTreeSet<(i64, Id)>,
    by_document: Vec<Values>,
}

#[derive(Debug, Default)]
enum Values {
    #[default]
    None,
    One(f64),
    Many(Box<[f64]>),
}

/// An integer with the order of the number.
fn rank(number: f64) -> i64 {
    let bits = (number + 0.0).to_bits() as i64;
    bits ^ ((bits >> 63) as u64 >> 1) as i64
}

/// Metres between two points, by the haversine formula. A point is latitude and longitude.
pub(crate) fn distance(one: [f64; 2], other: [f64; 2]) -> f64 {
    let [north, east] = [0, 1].map(|at| ((other[at] - one[at]).to_radians() / 2.0).sin().powi(2));
    let haversine = north + one[0].to_radians().cos() * other[0].to_radians().cos() * east;
    2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
}

impl Numbers {
    pub(super) fn new(width: usize) -> Numbers {
        Numbers { width, ordered: BTreeSet::new(), by_document: Vec::new() }
    }

    pub(super) fn of(&self, id: Id) -> &[f64] {
        match self.by_document.get(id as usize) {
            None | Some(Values::None) => &[],
            Some(Values::One(number)) => std::slice::from_ref(number),
            Some(Values::Many(numbers)) => numbers,
        }
    }

    pub(super) fn set(&mut self, id: Id, numbers: &[f64]) {
        let (old, width) = (self.of(id).to_vec(), self.width);
        if old == numbers {
            return;
        }
        old.iter().step_by(width).for_each(|number| _ = self.ordered.remove(&(rank(*number), id)));
        self.ordered.extend(numbers.iter().step_by(width).map(|number| (rank(*number), id)));
        *place(&mut self.by_document, id) = match numbers {
            [] => Values::None,
            [number] => Values::One(*number),
            _ => Values::Many(numbers.into()),
        };
    }

    pub(super) fn in_circle(
        &self,
        center: [f64; 2],
        meters: f64,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let degrees = (meters / EARTH_RADIUS).to_degrees() + 1e-9;
        let band = (Bound::Included(center[0] - degrees), Bound::Included(center[0] + degrees));
        let is_inside =
            |id| self.of(id).as_chunks().0.iter().any(|point| distance(center, *point) <= meters);
        let candidates = self.in_range(band, within, budget)?;
        super::matching::keep(&candidates, budget, |id| (is_inside(id), 16 * self.of(id).len()))
    }

    /// Walks the range, unless the range turns out to be longer than `within`.
    pub(super) fn in_range(
        &self,
        range: (Bound<f64>, Bound<f64>),
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let start = match range.0 {
            Bound::Included(low) => Bound::Included((rank(low), 0)),
            Bound::Excluded(low) => Bound::Excluded((rank(low), Id::MAX)),
            Bound::Unbounded => Bound::Unbounded,
        };
        let below_end = (Bound::Unbounded, range.1.map(rank));
        let entries = self
            .ordered
            .range((start, Bound::Unbounded))
            .take_while(|(it, _)| below_end.contains(it));
        // An entry of the range must be sorted, and costs several looks at a document.
        let (mut ids, walked_max) = (Vec::new(), within.len() as usize / 8 + 16);
        for (_, id) in entries.take(walked_max + 1) {
            budget.spend(8)?;
            ids.push(*id);
        }
        if ids.len() > walked_max {
            let is_inside =
                |id| self.of(id).iter().step_by(self.width).any(|number| range.contains(number));
            return super::matching::keep(within, budget, |id| (is_inside(id), self.of(id).len()));
        }
        ids.sort_unstable();
        ids.dedup();
        Ok(RoaringBitmap::from_sorted_iter(ids).expect("the ids ascend") & within)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.ordered.len() * 24 + self.by_document.capacity() * size_of::<Values>()
    }
}
