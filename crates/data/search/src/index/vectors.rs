//! The vectors of one field, as 32-bit floats. For the cosine, each vector has the length 1.
//!
//! Invariant: each vector of an HNSW field is in the graph, or else is *unlinked*. A search scans the unlinked vectors.

use std::collections::BinaryHeap;

use roaring::RoaringBitmap;
use wire::vector;

use super::budget::{Budget, Halt};
use super::graph::{Graph, Neighbour};
use super::sketch::Sketch;
use super::{Id, place};
use crate::query::Nearest;
use crate::schema::{Metric, NumberType, VectorSpec};

/// A search of a graph reads about this many vectors for each unit of its effort, counted as vectors of a scan.
const READS_PER_EFFORT: u64 = 24;
/// A shorter vector fills few cache lines, so a sketch saves no time.
const SKETCH_DIMENSIONS_MIN: usize = 64;

#[derive(Debug)]
pub(super) struct Vectors {
    space: Space,
    graph: Option<Graph>,
    present: RoaringBitmap,
    unlinked: RoaringBitmap,
}

/// The vectors, and their distances.
#[derive(Debug)]
pub(super) struct Space {
    spec: VectorSpec,
    /// Empty for a document without a vector.
    by_document: Vec<Box<[f32]>>,
    /// By document. Only for a graph of long vectors.
    sketches: Option<Vec<Sketch>>,
}

/// The vector in the bytes of a hash field or a parameter. Numbers are little-endian.
pub(crate) fn of_bytes(spec: &VectorSpec, bytes: &[u8]) -> Result<Box<[f32]>, String> {
    fn read<const N: usize>(
        spec: &VectorSpec,
        bytes: &[u8],
        number: impl Fn([u8; N]) -> f32,
    ) -> Result<Box<[f32]>, String> {
        let (found, expected) = (bytes.len(), N * spec.dimensions);
        if found != expected {
            return Err(format!(
                "vector blob size ({found}) does not match index's expected size ({expected})"
            ));
        }
        of_numbers(spec, bytes.as_chunks().0.iter().map(|chunk| number(*chunk)))
    }
    match spec.number {
        NumberType::Float32 => read(spec, bytes, f32::from_le_bytes),
        NumberType::Float64 => read(spec, bytes, |it| f64::from_le_bytes(it) as f32),
        NumberType::Float16 => read(spec, bytes, |it| of_half(u16::from_le_bytes(it))),
        NumberType::BrainFloat16 => {
            read(spec, bytes, |[low, high]| f32::from_le_bytes([0, 0, low, high]))
        }
        NumberType::Int8 => read(spec, bytes, |it| i8::from_le_bytes(it).into()),
        NumberType::Uint8 => read(spec, bytes, |[byte]| byte.into()),
    }
}

/// A number in the format binary16 of IEEE 754.
fn of_half(bits: u16) -> f32 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f32::from(bits & 0x3ff) / 1024.0);
    let magnitude = match exponent {
        0 => fraction * 2_f32.powi(-14),
        0x1f => f32::INFINITY,
        _ => (1.0 + fraction) * 2_f32.powi(exponent - 15),
    };
    if bits >> 15 == 1 { -magnitude } else { magnitude }
}

pub(crate) fn of_numbers(
    spec: &VectorSpec,
    numbers: impl Iterator<Item = f32>,
) -> Result<Box<[f32]>, String> {
    let mut vector: Box<[f32]> = numbers.collect();
    if vector.len() != spec.dimensions {
        return Err(format!(
            "the vector has {} numbers instead of {}",
            vector.len(),
            spec.dimensions
        ));
    }
    // Then no distance is NaN.
    let square: f64 = vector.iter().map(|number| f64::from(*number).powi(2)).sum();
    if !square.is_finite()
        || spec.metric == Metric::InnerProduct && square > f64::from(f32::MAX) / 2.0
    {
        return Err("the length of the vector is not finite".to_owned());
    }
    if spec.metric == Metric::Cosine && square > 0.0 {
        let factor = square.sqrt().recip();
        vector.iter_mut().for_each(|number| *number = (f64::from(*number) * factor) as f32);
    }
    Ok(vector)
}

impl Space {
    #[inline]
    pub(super) fn get(&self, id: Id) -> &[f32] {
        self.by_document.get(id as usize).map_or(&[], |vector| vector)
    }

    /// The document must have a vector.
    #[inline]
    pub(super) fn neighbour(&self, from: &[f32], id: Id) -> Neighbour {
        self.neighbour_before(from, id, None)
    }

    /// Also loads the vector of `next`, whose distance is needed next.
    #[inline]
    pub(super) fn neighbour_before(&self, from: &[f32], id: Id, next: Option<Id>) -> Neighbour {
        let (own, next) = (self.get(id), next.map_or(&[][..], |next| self.get(next)));
        let distance = match self.spec.metric {
            Metric::L2 => vector::squared_distance(from, own, next),
            Metric::InnerProduct | Metric::Cosine => 1.0 - vector::dot(from, own, next),
        };
        Neighbour { distance, id }
    }

    /// The sketch of `from`, if the documents have sketches.
    pub(super) fn sketch(&self, from: &[f32]) -> Option<Sketch> {
        self.sketches.is_some().then(|| Sketch::new(from))
    }

    /// The documents must have sketches.
    #[inline]
    pub(super) fn sketch_of(&self, id: Id) -> &Sketch {
        &self.sketches.as_deref().unwrap_or_default()[id as usize]
    }

    /// As [`Space::neighbour_before`], from sketches.
    #[inline]
    pub(super) fn estimate_before(&self, from: &Sketch, id: Id, next: Option<Id>) -> Neighbour {
        let next = next.map_or(&[][..], |next| self.sketch_of(next).codes());
        Neighbour { distance: from.distance(self.spec.metric, self.sketch_of(id), next), id }
    }

    /// The work of one distance.
    pub(super) fn units(&self) -> usize {
        8 + self.spec.dimensions / 16
    }

    /// The work of one estimate, or else of one distance.
    pub(super) fn estimate_units(&self) -> usize {
        if self.sketches.is_some() { 8 + self.spec.dimensions / 64 } else { self.units() }
    }
}

impl Vectors {
    pub(super) fn new(spec: VectorSpec) -> Vectors {
        let (present, unlinked) = Default::default();
        let has_sketches = spec.graph.is_some() && spec.dimensions >= SKETCH_DIMENSIONS_MIN;
        Vectors {
            space: Space { spec, by_document: Vec::new(), sketches: has_sketches.then(Vec::new) },
            graph: spec.graph.map(Graph::new),
            present,
            unlinked,
        }
    }

    pub(super) fn set(&mut self, id: Id, vector: Option<Box<[f32]>>) {
        let vector = vector.unwrap_or_default();
        if self.space.get(id) == &*vector {
            return;
        }
        if self.present.remove(id) && !self.unlinked.remove(id) {
            self.graph.iter_mut().for_each(|graph| graph.remove(&self.space, id));
        }
        if !vector.is_empty() {
            self.present.insert(id);
            self.unlinked.extend(self.graph.is_some().then_some(id));
        }
        if let Some(sketches) = &mut self.space.sketches {
            *place(sketches, id) = Sketch::new(&vector);
        }
        *place(&mut self.space.by_document, id) = vector;
    }

    pub(super) fn unlinked(&self) -> u64 {
        self.unlinked.len()
    }

    pub(super) fn link_next(&mut self) -> bool {
        let Some((id, graph)) = self.unlinked.min().zip(self.graph.as_mut()) else { return false };
        graph.insert(&self.space, id);
        self.unlinked.remove(id)
    }

    pub(super) fn distance(&self, from: &[f32], id: Id) -> Option<f32> {
        (!self.space.get(id).is_empty()).then(|| self.space.neighbour(from, id).distance)
    }

    /// Always exact.
    pub(super) fn in_range(
        &self,
        from: &[f32],
        radius: f64,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Halt> {
        let is_near = |id| f64::from(self.space.neighbour(from, id).distance) <= radius;
        let matches = within & &self.present;
        budget.expect(matches.len().saturating_mul(self.space.units() as u64))?;
        super::matching::keep(&matches, budget, |id| (is_near(id), self.space.units()))
    }

    /// The nearest documents among `within`, in no order. The result has `count` documents if as many match, and more if the
    /// farthest of these documents have equal distances.
    pub(super) fn nearest(
        &self,
        from: &[f32],
        wanted: Nearest,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let (matches, all) = (within & &self.present, self.present.len());
        if let Some(graph) = self.graph.as_ref().filter(|_| !wanted.is_exact) {
            // Sketches may put the last of the wanted documents behind some others.
            let effort_min = wanted.count + wanted.count / 4;
            let effort = wanted.effort.unwrap_or(graph.spec.ef_runtime).max(effort_min);
            let unlinked = &matches & &self.unlinked;
            let linked = matches.len() - unlinked.len();
            // A narrower filter makes the walk through the graph longer, and the scan shorter.
            let reads = (READS_PER_EFFORT * effort as u64).saturating_mul(all) / linked.max(1);
            if linked > reads {
                budget.expect(reads.saturating_mul(self.space.estimate_units() as u64))?;
                let filter = (matches.len() < all).then_some(&matches);
                let found = graph.search(&self.space, from, effort, filter, budget)?;
                if found.len() >= wanted.count {
                    return self.scan(from, wanted.count, found, &unlinked, budget);
                }
            }
        }
        self.scan(from, wanted.count, Vec::new(), &matches, budget)
    }

    fn scan(
        &self,
        from: &[f32],
        count: usize,
        known: Vec<Neighbour>,
        ids: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Halt> {
        let (mut best, mut ties) = (BinaryHeap::<Neighbour>::new(), Vec::new());
        let mut offer = |new: Neighbour| {
            if best.len() >= count && best.peek().is_none_or(|worst| new.distance > worst.distance)
            {
                return;
            }
            best.push(new);
            if let Some(dropped) = (best.len() > count).then(|| best.pop()).flatten() {
                match best.peek().is_some_and(|worst| worst.distance == dropped.distance) {
                    true => ties.push(dropped),
                    false => ties.clear(),
                }
            }
        };
        known.into_iter().for_each(&mut offer);
        budget.expect(ids.len().saturating_mul(self.space.units() as u64))?;
        let mut ahead = ids.iter().skip(1);
        for id in ids {
            budget.spend(self.space.units())?;
            offer(self.space.neighbour_before(from, id, ahead.next()));
        }
        ties.extend(best);
        Ok(ties)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let vector = base::allocation::size_class(self.space.spec.dimensions * size_of::<f32>());
        let linked = (self.present.len() - self.unlinked.len()) as usize;
        let sketches = self.space.sketches.as_ref().map_or(0, |sketches| {
            self.present.len() as usize * base::allocation::size_class(self.space.spec.dimensions)
                + sketches.capacity() * size_of::<Sketch>()
        });
        self.present.len() as usize * vector
            + sketches
            + self.space.by_document.capacity() * size_of::<Box<[f32]>>()
            + self.graph.as_ref().map_or(0, |graph| graph.memory_bytes(linked))
    }
}
