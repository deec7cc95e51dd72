//! Vectors as 32-bit floats, and their distances. For the cosine, each vector has the length 1.

use std::sync::Arc;

use base::allocation::size_class;
use wire::vector;

use super::graph::Neighbour;
use super::sketch::Sketch;
use super::{NodeId, place};
use crate::schema::{Metric, NumberType, VectorSpec};

/// A shorter vector fills few cache lines, so a sketch saves no time.
const SKETCH_DIMENSIONS_MIN: usize = 64;

/// An index and its graph share each vector. With the counters in the same allocation, the usual sizes would just exceed a
/// size class, and take a sixth more memory.
pub(super) type Vector = Arc<Box<[f32]>>;

/// The vectors of the nodes of a graph.
#[derive(Debug)]
pub(super) struct Space {
    spec: VectorSpec,
    vectors: Vec<Option<Vector>>,
    /// Only for long vectors.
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

impl VectorSpec {
    /// Meanwhile, the processor loads `next` into its cache.
    #[inline]
    pub(super) fn distance(&self, from: &[f32], to: &[f32], next: &[f32]) -> f32 {
        match self.metric {
            Metric::L2 => vector::squared_distance(from, to, next),
            Metric::InnerProduct | Metric::Cosine => 1.0 - vector::dot(from, to, next),
        }
    }

    fn has_sketches(&self) -> bool {
        self.graph.is_some() && self.dimensions >= SKETCH_DIMENSIONS_MIN
    }

    /// The work of one distance.
    pub(super) fn units(&self) -> usize {
        8 + self.dimensions / 16
    }

    /// The work of one estimate, or else of one distance.
    pub(super) fn estimate_units(&self) -> usize {
        if self.has_sketches() { 8 + self.dimensions / 64 } else { self.units() }
    }

    /// About the memory of one vector in an index, with its place in the graph.
    pub(crate) fn vector_bytes(&self) -> usize {
        /// The counters of the vector, and its entries in the lists and trees of the index.
        const ENTRY_BYTES: usize = 128;
        let of_node = |m: usize| size_class((2 * m + 1) * size_of::<NodeId>()) + 32;
        let sketch = size_class(self.dimensions) + size_of::<Sketch>();
        ENTRY_BYTES
            + size_class(self.dimensions * size_of::<f32>())
            + self.graph.map_or(0, |graph| of_node(graph.m))
            + if self.has_sketches() { sketch } else { 0 }
    }
}

impl Space {
    pub(super) fn new(spec: VectorSpec) -> Space {
        Space { spec, vectors: Vec::new(), sketches: spec.has_sketches().then(Vec::new) }
    }

    #[inline]
    pub(super) fn spec(&self) -> &VectorSpec {
        &self.spec
    }

    /// `None` removes the vector.
    pub(super) fn set(&mut self, id: NodeId, vector: Option<Vector>) {
        if let Some(sketches) = &mut self.sketches {
            *place(sketches, id) = vector.as_deref().map(|it| Sketch::new(it)).unwrap_or_default();
        }
        *place(&mut self.vectors, id) = vector;
    }

    /// Empty for a removed node.
    #[inline]
    pub(super) fn get(&self, id: NodeId) -> &[f32] {
        self.vectors.get(id as usize).and_then(Option::as_deref).map_or(&[], |vector| vector)
    }

    #[inline]
    pub(super) fn neighbour(&self, from: &[f32], id: NodeId) -> Neighbour {
        self.neighbour_before(from, id, None)
    }

    /// Also loads the vector of `next`, whose distance is needed next.
    #[inline]
    pub(super) fn neighbour_before(
        &self,
        from: &[f32],
        id: NodeId,
        next: Option<NodeId>,
    ) -> Neighbour {
        let next = next.map_or(&[][..], |next| self.get(next));
        Neighbour { distance: self.spec.distance(from, self.get(id), next), id }
    }

    /// The sketch of `from`, if the nodes have sketches.
    pub(super) fn sketch(&self, from: &[f32]) -> Option<Sketch> {
        self.sketches.is_some().then(|| Sketch::new(from))
    }

    /// The nodes must have sketches.
    #[inline]
    pub(super) fn sketch_of(&self, id: NodeId) -> &Sketch {
        &self.sketches.as_deref().unwrap_or_default()[id as usize]
    }

    /// As [`Space::neighbour_before`], from sketches.
    #[inline]
    pub(super) fn estimate_before(
        &self,
        from: &Sketch,
        id: NodeId,
        next: Option<NodeId>,
    ) -> Neighbour {
        let next = next.map_or(&[][..], |next| self.sketch_of(next).codes());
        Neighbour { distance: from.distance(self.spec.metric, self.sketch_of(id), next), id }
    }
}
