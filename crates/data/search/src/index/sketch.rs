//! A rough copy of a vector, with one byte for each number.
//!
//! A walk through a graph waits mostly for memory, and a sketch has a quarter of the bytes of its vector.
//! Sketches only choose the way. Each distance in a reply comes from the vector itself.

use wire::vector;

use super::graph::Neighbour;
use crate::schema::Metric;

/// The walk is trusted if the distances of its results spread over this many mean errors.
const SPREAD_ERRORS_MIN: f32 = 4.0;

#[derive(Default, Debug)]
pub(super) struct Sketch {
    codes: Box<[i8]>,
    /// A number is about its code times this factor.
    scale: f32,
    /// The square of the vector's length.
    square: f32,
}

impl Sketch {
    pub(super) fn new(numbers: &[f32]) -> Sketch {
        let largest = numbers.iter().fold(0.0, |largest, number| number.abs().max(largest));
        let factor = f64::from(i8::MAX) / f64::from(largest.max(f32::MIN_POSITIVE));
        let (mut square, mut product) = (0.0, 0.0);
        let encode = |number: &f32| {
            let number = f64::from(*number);
            let code = (number * factor + 0.5_f64.copysign(number)) as i8;
            square += number * number;
            product += number * f64::from(code);
            code
        };
        let codes = numbers.iter().map(encode).collect();
        // With this scale, the sketch reaches exactly as far as the vector in the vector's direction.
        let scale = if product > 0.0 { square / product } else { 0.0 };
        Sketch { codes, scale: scale as f32, square: square as f32 }
    }

    #[inline]
    pub(super) fn codes(&self) -> &[i8] {
        &self.codes
    }

    /// About the distance of the two vectors, and never NaN. Meanwhile, the processor loads `next` into its cache.
    #[inline]
    pub(super) fn distance(&self, metric: Metric, other: &Sketch, next: &[i8]) -> f32 {
        let scale = f64::from(self.scale) * f64::from(other.scale);
        let dot = scale * f64::from(vector::dot_bytes(&self.codes, &other.codes, next));
        let distance = match metric {
            Metric::L2 => f64::from(self.square) + f64::from(other.square) - 2.0 * dot,
            Metric::InnerProduct | Metric::Cosine => 1.0 - dot,
        };
        distance as f32
    }
}

/// Replaces the estimates of a walk by the true distances, nearest first.
///
/// `None`: sketches cannot tell these vectors apart, so the walk may have missed nearer vectors.
/// For example, (1000.1, 1000.2) and (1000.2, 1000.1) have the same codes.
pub(super) fn refine(estimates: &[Neighbour], mut exact: Vec<Neighbour>) -> Option<Vec<Neighbour>> {
    let errors = estimates.iter().zip(&exact).map(|(a, b)| (a.distance - b.distance).abs());
    let error = errors.sum::<f32>() / exact.len() as f32;
    exact.sort_unstable();
    // The middle half, because a single duplicate or outlier says nothing about the other vectors.
    let quartile = |number: usize| exact.get(exact.len() * number / 4).map(|it| it.distance);
    (quartile(3)? - quartile(1)? > SPREAD_ERRORS_MIN * error).then_some(exact)
}
