//! The goals of the whole service, and the tables that compare measurements with them.

use super::deployment::STANDARD;
use super::load::Load;
use super::scale::Data;
use super::{Metric, Metrics};

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Section {
    /// Short SETs, with 1 to 16 shards
    Wakes,
    /// Long values
    Copies,
    /// Memory of small keys
    Bytes,
    /// Scaling, keep-together, and the join of a region
    Moves,
    /// Idle instances, and INFO
    Rest,
}

/// The divisor of a metric.
#[derive(Clone, Copy)]
enum Base {
    One,
    /// The same metric of the better peer.
    Peer,
    /// The CPU time of the same program and load in the standard edition.
    Standard,
}

pub(super) struct Goal {
    section: Section,
    name: &'static str,
    metric: Metric,
    base: Base,
    most: f64,
}

/// A program's name, and its measurements.
type Column<'a> = (&'a str, Metrics);

/// The goals of these sections; all goals if none is named.
pub(super) fn of(sections: &[Section]) -> Vec<Goal> {
    use Base::{One, Peer, Standard};
    use Metric::{Cpu, Idle, Scale, Sleeps};
    use Section::{Bytes, Copies, Moves, Rest, Wakes};
    #[rustfmt::skip]
    let all = [
        (Wakes, "SET, 16 shards, no proxy, µs", Cpu(16, Load::SetDirect), Peer, 0.9),
        (Wakes, "sleeps for a SET through a proxy, 3 shards", Sleeps(3, Load::Set), One, 0.4),
        (Wakes, "sleeps for a SET through a proxy, 16 shards", Sleeps(16, Load::Set), One, 1.5),
        (Wakes, "SET through a proxy, 3 shards, µs", Cpu(3, Load::Set), Standard, 1.8),
        (Wakes, "SET through a proxy, 16 shards, µs", Cpu(16, Load::Set), Standard, 5.0),
        (Wakes, "one shard of 16 at full load, µs", Cpu(16, Load::SetPipelined), Standard, 1.25),
        (Wakes, "SET, µs", Cpu(STANDARD, Load::Set), Peer, 0.8),
        (Wakes, "SET at pipeline 16, µs", Cpu(STANDARD, Load::SetPipelined), Peer, 0.5),
        (Copies, "SET of 16 KiB, µs", Cpu(STANDARD, Load::Set16Kib), Peer, 0.9),
        (Copies, "SET of 1 MB, µs", Cpu(STANDARD, Load::Set1Mb), Peer, 0.9),
        (Copies, "GET of 1 MB, µs", Cpu(STANDARD, Load::Get1Mb), Peer, 0.9),
        (Bytes, "string of 14 + 64 bytes, resident bytes", Metric::StringBytes, One, 100.0),
        (Bytes, "hash of 3 fields, used bytes", Metric::HashBytes, One, 95.0),
        (Bytes, "set of 3 members, used bytes", Metric::SetBytes, One, 70.0),
        (Moves, "2 to 3 shards, 600,000 strings, s", Scale(Data::Strings), Peer, 1.0),
        (Moves, "2 to 3 shards, few keys beside a large hash, s", Scale(Data::LargeHash), Peer, 1.5),
        (Moves, "`keep-together` of 100,000 keys, s", Metric::KeepTogether, One, 12.0),
        (Moves, "join of a region with 2 million keys, s", Metric::Join, One, 19.5),
        (Rest, "idle, % of a core", Idle(STANDARD), One, 1.0),
        (Rest, "idle, 16 shards, % of a core", Idle(16), One, 6.0),
        (Rest, "INFO, µs", Cpu(STANDARD, Load::Info), Peer, 1.2),
    ];
    let all =
        all.map(|(section, name, metric, base, most)| Goal { section, name, metric, base, most });
    all.into_iter().filter(|goal| sections.is_empty() || sections.contains(&goal.section)).collect()
}

impl Goal {
    pub(super) fn metrics(&self) -> impl Iterator<Item = Metric> {
        std::iter::once(self.metric).chain(self.standard())
    }

    fn standard(&self) -> Option<Metric> {
        match (self.base, self.metric) {
            (Base::Standard, Metric::Cpu(_, load)) => Some(Metric::Cpu(STANDARD, load)),
            _ => None,
        }
    }

    /// The number that is compared with the goal.
    fn result(&self, own: &Metrics, peers: &[Column<'_>]) -> f64 {
        let peers = peers.iter().filter_map(|(_, peer)| peer.get(&self.metric).copied());
        let base = match self.base {
            Base::Peer => peers.fold(f64::NAN, f64::min),
            Base::One | Base::Standard => self.standard().map_or(1.0, |metric| own[&metric]),
        };
        own[&self.metric] / base
    }
}

/// Three significant digits, or all digits before the point.
fn rounded(value: f64) -> String {
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    format!("{value:.decimals$}")
}

/// The last column of `own` decides whether a goal is met.
pub(super) fn table(goals: &[Goal], peers: &[Column<'_>], own: &[Column<'_>]) -> String {
    let names: Vec<&str> = peers.iter().chain(own).map(|(name, _)| *name).collect();
    let mut missed =
        format!("| | {} | goal | |\n|{}\n", names.join(" | "), "---|".repeat(names.len() + 3));
    let mut met = String::new();
    for goal in goals {
        let plain =
            |(_, it): &Column<'_>| it.get(&goal.metric).copied().map(rounded).unwrap_or_default();
        let with_ratio = |column: &Column<'_>| match goal.base {
            Base::One => plain(column),
            _ => format!("{} ({:.2} x)", plain(column), goal.result(&column.1, peers)),
        };
        let cells: Vec<String> =
            peers.iter().map(plain).chain(own.iter().map(with_ratio)).collect();
        let unit = match goal.base {
            Base::One => "",
            Base::Peer => " x the better peer",
            Base::Standard => " x the standard edition",
        };
        let is_met = own.last().is_some_and(|(_, it)| goal.result(it, peers) <= goal.most);
        let (rows, verdict) = if is_met { (&mut met, "met") } else { (&mut missed, "**missed**") };
        *rows += &format!(
            "| {} | {} | {}{unit} | {verdict} |\n",
            goal.name,
            cells.join(" | "),
            goal.most
        );
    }
    missed + &met
}

/// The throughput of many shards, calculated from the one shard at full load. Empty if that was not measured.
pub(super) fn throughput(own: &[Column<'_>]) -> String {
    let mut rows = String::new();
    for (name, metrics) in own {
        let of = |metric: fn(u16, Load) -> Metric, shards| {
            metrics.get(&metric(shards, Load::SetPipelined))
        };
        let (Some(node), Some(proxy), Some(standard)) =
            (of(Metric::NodeCpu, 16), of(Metric::ProxyCpu, 16), of(Metric::NodeCpu, STANDARD))
        else {
            return String::new();
        };
        for shards in [8.0, 16.0] {
            let millions = shards / node;
            let (gain, cores) = (millions * standard, millions * proxy);
            rows += &format!("| {name} | {shards} | {millions:.2} | {gain:.1} | {cores:.1} |\n");
        }
    }
    format!(
        "\nCalculated from the shard at full load, with one core for each node:\n\n\
         | | shards | million SETs a second | to the standard edition | cores for proxies |\n\
         |---|---|---|---|---|\n{rows}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_goals_come_first_and_the_better_peer_counts() {
        let goals = of(&[Section::Copies]);
        let column =
            |values: [f64; 3]| ("", goals.iter().map(|goal| goal.metric).zip(values).collect());
        let peers = [column([10.0, 10.0, 20.0]), column([20.0, 10.0, 10.0])];
        let table = table(&goals, &peers, &[column([9.0, 5.0, 15.0])]);
        let first = "| GET of 1 MB, µs | 20.0 | 10.0 | 15.0 (1.50 x) | 0.9 x the better peer | **missed** |";
        assert_eq!((table.lines().nth(2), table.matches("| met |").count()), (Some(first), 2));
    }
}
