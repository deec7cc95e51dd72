//! The nearest vectors by a scan and by a graph, against sorting all distances.

use search::Kind;
use store::Rng;

use crate::shards::Shards;

const COUNT: usize = 1500;

type Vector = [f32; 12];

fn vector(rng: &mut Rng) -> Vector {
    std::array::from_fn(|_| rng.index(20_000) as f32 / 1000.0)
}

fn bytes(vector: &Vector) -> Vec<u8> {
    vector.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn new(count: usize, algorithm: &str, options: &str) -> Shards {
    let options = format!("TYPE FLOAT32 DIM 12 DISTANCE_METRIC L2{options}");
    Shards::new(
        count,
        &format!("SCHEMA n NUMERIC v VECTOR {algorithm} {} {options}", options.split(' ').count()),
    )
}

/// Gives each key a new vector.
fn fill(shards: &mut Shards, rng: &mut Rng) -> Vec<Vector> {
    let put = |at: usize| {
        let vector = vector(rng);
        shards.put(&at.to_string(), &[("n", at.to_string().as_bytes()), ("v", &bytes(&vector))]);
        if at.is_multiple_of(100) {
            shards.settle();
        }
        vector
    };
    (0..COUNT).map(put).collect()
}

/// The share of the nearest 10 among the first `matching` keys that queries find.
fn recall(shards: &mut Shards, vectors: &[Vector], matching: usize, rng: &mut Rng) -> f64 {
    let mut hits = 0;
    for probe in (0..20).map(|_| vector(rng)) {
        let distance =
            |at: &usize| vectors[*at].iter().zip(probe).map(|(a, b)| (a - b).powi(2)).sum::<f32>();
        let mut nearest = Vec::from_iter(0..matching);
        nearest.sort_by_cached_key(|at| distance(at).to_bits());
        let filter = if matching == COUNT { "*".to_owned() } else { format!("@n:[0 ({matching}]") };
        let query = format!("({filter})=>[KNN 10 @v $v]");
        let found = shards
            .ask(Kind::Search, &query, "NOCONTENT DIALECT 2 PARAMS 2 v", &[&bytes(&probe)])
            .unwrap();
        assert_eq!(found.len(), 11, "a filter never shortens the answer");
        hits += nearest[..10].iter().filter(|at| found[1..].contains(&at.to_string())).count();
    }
    hits as f64 / 200.0
}

#[test]
fn a_scan_finds_exactly_the_nearest_vectors_on_several_shards() {
    let (rng, mut shards) = (&mut Rng::new(1), new(3, "FLAT", ""));
    let vectors = fill(&mut shards, rng);
    for matching in [COUNT, COUNT / 2, COUNT / 100] {
        assert!(recall(&mut shards, &vectors, matching, rng) >= 1.0, "{matching}");
    }
}

#[test]
fn a_graph_keeps_its_recall_and_its_size_while_all_vectors_are_replaced() {
    let (rng, mut shards) = (&mut Rng::new(1), new(1, "HNSW", " M 8 EF_CONSTRUCTION 32"));
    let mut first_size = None;
    for round in 0..3 {
        let vectors = fill(&mut shards, rng);
        for matching in [COUNT, COUNT / 2, COUNT / 100] {
            let recall = recall(&mut shards, &vectors, matching, rng);
            assert!(recall >= 0.95, "{recall} with {matching} matches in round {round}");
        }
        let size = shards.size();
        assert!(size <= 1.2 * *first_size.get_or_insert(size), "{size} after {first_size:?}");
    }
}
