//! The nearest vectors by a scan and by a graph, against sorting all distances.

use search::Kind;
use store::Rng;

use crate::shards::Shards;

const COUNT: usize = 3200;
/// With more effort, a query would scan so few vectors. This effort also walks the graph if only half of the keys match.
const EFFORT: usize = 32;
/// A small graph is built quickly.
const GRAPH: &str = " M 8 EF_CONSTRUCTION 32";

/// A kind of vectors. Like an embedding, a long vector has few independent numbers.
#[derive(Clone, Copy, Debug)]
struct Space {
    dimensions: usize,
    metric: &'static str,
    /// The middle of each number's range.
    centre: f32,
}

const SHORT: Space = Space { dimensions: 12, metric: "L2", centre: 10.0 };
/// A graph walks by sketches of these vectors.
const LONG: Space = Space { dimensions: 70, metric: "L2", centre: 0.0 };

fn bytes(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|number| number.to_le_bytes()).collect()
}

impl Space {
    fn vector(self, rng: &mut Rng) -> Vec<f32> {
        let numbers = [(); 12].map(|()| self.centre - 10.0 + rng.index(20_000) as f32 / 1000.0);
        numbers.into_iter().cycle().take(self.dimensions).collect()
    }

    /// Has the order of the distances from `probe`.
    fn rank(self, probe: &[f32], vector: &[f32]) -> f32 {
        let dot = |other: &[f32]| vector.iter().zip(other).map(|(a, b)| a * b).sum::<f32>();
        match self.metric {
            "IP" => -dot(probe),
            "COSINE" => -dot(probe) / dot(vector).sqrt(),
            _ => vector.iter().zip(probe).map(|(a, b)| (a - b) * (a - b)).sum(),
        }
    }

    fn shards(self, count: usize, algorithm: &str, options: &str) -> Shards {
        let Space { dimensions, metric, .. } = self;
        let options = format!("TYPE FLOAT32 DIM {dimensions} DISTANCE_METRIC {metric}{options}");
        let words = options.split(' ').count();
        Shards::new(count, &format!("SCHEMA n NUMERIC v VECTOR {algorithm} {words} {options}"))
    }

    /// Gives each key a new vector.
    fn fill(self, shards: &mut Shards, rng: &mut Rng) -> Vec<Vec<f32>> {
        let put = |at: usize| {
            let (key, vector) = (at.to_string(), self.vector(rng));
            shards.put(&key, &[("n", key.as_bytes()), ("v", &bytes(&vector))]);
            if at.is_multiple_of(100) {
                shards.settle();
            }
            vector
        };
        (0..COUNT).map(put).collect()
    }

    /// The share of the nearest 10 among the first `matching` keys that queries find.
    fn recall(
        self,
        shards: &mut Shards,
        vectors: &[Vec<f32>],
        matching: usize,
        rng: &mut Rng,
    ) -> f64 {
        let mut hits = 0;
        for probe in (0..20).map(|_| self.vector(rng)) {
            let mut nearest =
                Vec::from_iter(vectors[..matching].iter().map(|it| self.rank(&probe, it)).zip(0..));
            nearest.select_nth_unstable_by(10, |a: &(f32, usize), b| a.0.total_cmp(&b.0));
            let filter =
                if matching == COUNT { "*".to_owned() } else { format!("@n:[0 ({matching}]") };
            let query = format!("({filter})=>[KNN 10 @v $v EF_RUNTIME {EFFORT}]");
            let found = shards
                .ask(Kind::Search, &query, "NOCONTENT DIALECT 2 PARAMS 2 v", &[&bytes(&probe)])
                .unwrap();
            assert_eq!(found.len(), 11, "a filter never shortens the answer");
            hits +=
                nearest[..10].iter().filter(|(_, at)| found[1..].contains(&at.to_string())).count();
        }
        hits as f64 / 200.0
    }
}

#[test]
fn a_scan_finds_exactly_the_nearest_vectors_on_several_shards() {
    let (rng, mut shards) = (&mut Rng::new(1), SHORT.shards(3, "FLAT", ""));
    let vectors = SHORT.fill(&mut shards, rng);
    for matching in [COUNT, COUNT / 2, COUNT / 100] {
        assert!(SHORT.recall(&mut shards, &vectors, matching, rng) >= 1.0, "{matching}");
    }
}

#[test]
fn a_graph_keeps_its_recall_and_its_size_while_all_vectors_are_replaced() {
    for space in [SHORT, LONG] {
        let (rng, mut shards) = (&mut Rng::new(1), space.shards(1, "HNSW", GRAPH));
        let mut first_size = None;
        for round in 0..3 {
            let vectors = space.fill(&mut shards, rng);
            for matching in [COUNT, COUNT / 2, COUNT / 100] {
                let recall = space.recall(&mut shards, &vectors, matching, rng);
                assert!(
                    recall >= 0.95,
                    "{recall} with {matching} matches in round {round} of {space:?}"
                );
            }
            let size = shards.size();
            assert!(size <= 1.2 * *first_size.get_or_insert(size), "{size} after {first_size:?}");
        }
    }
}

#[test]
fn a_graph_finds_long_vectors_by_each_metric_and_far_from_the_origin() {
    // Around 10,000, all vectors have the same sketch.
    for space in [
        Space { metric: "IP", ..LONG },
        Space { metric: "COSINE", ..LONG },
        Space { centre: 1e4, ..LONG },
    ] {
        let (rng, mut shards) = (&mut Rng::new(1), space.shards(1, "HNSW", GRAPH));
        let vectors = space.fill(&mut shards, rng);
        let recall = space.recall(&mut shards, &vectors, COUNT, rng);
        assert!(recall >= 0.95, "{recall} in {space:?}");
    }
}

#[test]
fn copies_of_a_vector_are_all_found_and_hide_no_other_documents() {
    let (rng, mut shards) = (&mut Rng::new(1), SHORT.shards(1, "HNSW", GRAPH));
    let common = Vec::from_iter((0..10).map(|_| SHORT.vector(rng)));
    let vectors = Vec::from_iter(
        (0..COUNT)
            .map(|at| if at % 4 == 0 { common[at % 40 / 4].clone() } else { SHORT.vector(rng) }),
    );
    for (at, vector) in vectors.iter().enumerate() {
        shards.put(&at.to_string(), &[("v", &bytes(vector))]);
    }
    let mut nearest = |vector: &[f32], count: usize| {
        let (query, options) = (
            format!("*=>[KNN {count} @v $v EF_RUNTIME {EFFORT}]"),
            "NOCONTENT LIMIT 0 99 DIALECT 2 PARAMS 2 v",
        );
        let found = shards.ask(Kind::Search, &query, options, &[&bytes(vector)]).unwrap();
        Vec::from_iter(found[1..].iter().map(|key| key.parse::<usize>().unwrap()))
    };
    let copies = nearest(&common[0], COUNT / 40);
    assert!(copies.len() == COUNT / 40 && copies.iter().all(|at| at % 40 == 0), "{copies:?}");
    let missed = (1..COUNT).step_by(8).filter(|at| nearest(&vectors[*at], 1) != [*at]).count();
    assert!(missed <= 8, "{missed} of 400");
}
