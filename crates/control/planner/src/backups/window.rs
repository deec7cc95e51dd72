//! The recovery window of a shard, over the stores of all hosts. A restore asks each host, so a gap in one store is no gap yet.
//!
//! ```text
//!   host a    =========           =========     the shard has left a, and has returned
//!   host b         ==================           b has that part, also when b has no node of the shard any more
//!   window    =============================
//! ```

use api::{ArchiveState, Point};

use super::seen::SeenBackups;

/// A part of a history, from its first point to its second.
type Span = (Point, Point);

pub(super) struct Window {
    pub(super) begin: Point,
    pub(super) gaps: Vec<Span>,
}

impl Window {
    /// Completes `archive` with the other archives of its shard. `store`: as the policy names it.
    pub(super) fn of(seen: &SeenBackups, archive: &ArchiveState, store: &str) -> Option<Window> {
        let (begin, _) = archive.reach?;
        let written = seen.archives_of(archive.shard).map(|(_, other)| other);
        let written = written.filter(|other| other.timeline == archive.timeline).flat_map(spans);
        let left = seen.left_archives_of(archive.shard);
        let left = left.filter(|other| other.timeline == archive.timeline && other.store == store);
        let mut others =
            Vec::from_iter(written.chain(left.flat_map(|it| it.spans.iter().copied())));
        // The begin moves back from span to span, so the span that ends last comes first.
        others.sort_unstable_by_key(|(_, to)| std::cmp::Reverse(to.position));
        let mut window = Window { begin, gaps: archive.gaps.clone() };
        others.into_iter().for_each(|span| window.add(span));
        Some(window)
    }

    /// Compares positions, because an archive whose node is cut off reports that its last op holds until now.
    fn add(&mut self, (from, to): Span) {
        if from.position < self.begin.position && self.begin.position <= to.position {
            self.begin = from;
        }
        let without_span = |(first, last): Span| {
            if to.position <= first.position || last.position <= from.position {
                return vec![(first, last)];
            }
            let inside = |point: Point| Point {
                at_ms: point.at_ms.max(first.at_ms).min(last.at_ms),
                ..point
            };
            let rests = [(first, inside(from)), (inside(to), last)];
            rests.into_iter().filter(|(first, last)| first.position < last.position).collect()
        };
        self.gaps = self.gaps.drain(..).flat_map(without_span).collect();
    }
}

/// The reach of an archive without its gaps.
fn spans(archive: &ArchiveState) -> impl Iterator<Item = Span> {
    archive.reach.into_iter().flat_map(|(begin, end)| {
        let gaps = archive.gaps.iter().filter(move |(first, _)| first.position < end.position);
        let begins = [begin].into_iter().chain(gaps.clone().map(|(_, last)| *last));
        begins.zip(gaps.map(|(first, _)| *first).chain([end]))
    })
}

#[cfg(test)]
mod tests {
    use base::{ShardId, Tick};
    use serde_json::{Value, json};

    use super::*;

    fn span((from, to): (u64, u64)) -> Value {
        json!([from, to].map(|op| json!({"position": format!("1-{op}"), "at_ms": op})))
    }

    fn written(reach: (u64, u64), gaps: &[(u64, u64)]) -> Value {
        json!({"archives": [{
            "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data",
            "reach": span(reach), "gaps": Vec::from_iter(gaps.iter().copied().map(span)),
        }]})
    }

    fn left(timeline: &str, store: &str, reach: (u64, u64)) -> Value {
        json!({"left": [{"shard": "shard-0", "timeline": timeline, "store": store, "spans": [span(reach)]}]})
    }

    #[test]
    fn a_gap_counts_only_where_no_host_has_the_history() {
        let own = |reach| left("shard-0", "", reach);
        for (others, begin, gaps) in [
            (vec![], 20, vec![(40, 60)]),
            (vec![written((30, 90), &[(70, 80)])], 20, vec![]),
            (vec![written((30, 90), &[(50, 80)])], 20, vec![(50, 60)]),
            (vec![own((35, 65))], 20, vec![]),
            (vec![own((45, 50))], 20, vec![(40, 45), (50, 60)]),
            (vec![own((1, 12)), own((10, 25))], 1, vec![(40, 60)]),
            (vec![own((1, 12))], 20, vec![(40, 60)]),
            // A restore reads neither another timeline nor a former store.
            (
                vec![left("shard-7", "", (1, 90)), left("shard-0", "/old", (1, 90))],
                20,
                vec![(40, 60)],
            ),
        ] {
            let mut seen = SeenBackups::default();
            for (host, report) in [written((20, 90), &[(40, 60)])].iter().chain(&others).enumerate()
            {
                let report = serde_json::from_value(report.clone()).expect("a report");
                seen.hear(&host.to_string(), report, Tick(0));
            }
            let (_, archive) = seen.archives_of(ShardId(0)).next().expect("the first host has one");
            let window = Window::of(&seen, archive, "").expect("the archive has begun");
            let found = window.gaps.iter().map(|(first, last)| (first.at_ms.0, last.at_ms.0));
            assert_eq!((window.begin.at_ms.0, Vec::from_iter(found)), (begin, gaps), "{others:?}");
        }
    }
}
