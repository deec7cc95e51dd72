//! `cargo xtask measure`: measures Pollux beside Redis and Valkey, and checks the bounds of SPECIFICATION.md.
//!
//! ```text
//!   topics/  tables of cases --> runner: each setup in turn, for some rounds --> report: medians, bounds, the page
//!                                   |
//!                   deployment (starts a setup), load, meters
//! ```
//!
//! To measure something new, add a [`case::Case`] to a topic.

mod case;
mod deployment;
mod latency;
mod load;
mod meters;
mod report;
mod runner;
mod setup;
mod topics;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use case::{Case, Size, Topic};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use setup::Lab;

use crate::servers::Binary;

/// Compare speed and memory with Redis and Valkey. Fails if a bound of SPECIFICATION.md is violated
///
/// Needs redis-server, redis-benchmark, and micromamba to install Redis 8 and Valkey. Timings need an otherwise idle machine.
#[derive(clap::Args)]
#[command(after_help = topics::help())]
pub(crate) struct Options {
    /// Only these topics. Other words select the cases whose names contain them: `sweep BITOP`
    #[arg(value_name = "WORD")]
    words: Vec<String>,
    /// Run each case once with little data, to see that it works. Checks only the bounds that do not depend on time
    #[arg(long, conflicts_with_all = ["large", "write"])]
    quick: bool,
    /// More cases, more data and longer rounds. The bounds of `stalls` need this size
    #[arg(long)]
    large: bool,
    /// Rounds of each case [default: as the case says, usually 3]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// An older pollux, which gets a column of its own
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Write the tables of the measured topics into docs/reference/performance.md
    #[arg(long, conflicts_with_all = ["before", "rounds"])]
    write: bool,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let size = match (options.quick, options.large) {
        (true, _) => Size::Quick,
        (_, true) => Size::Large,
        _ => Size::Normal,
    };
    let chosen = choose(&options.words, size);
    ensure!(!chosen.is_empty(), "no case has such a name\n{}", topics::help());
    ensure!(
        !options.write || options.words.iter().all(|word| is_topic(word)),
        "--write takes only whole topics\n{}",
        topics::help()
    );
    let before = options.before.as_ref().map(std::path::absolute).transpose()?;
    let lab = Lab::new(root, options.bin.path(root)?, before, size);
    // Some cases open many connections. The servers inherit this limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .context("cannot raise the limit of open files")?;
    let mut sections = Vec::new();
    for (topic, cases) in chosen {
        let outcomes = runner::run(&lab, topic, cases, options.rounds);
        let section = report::Section { topic, outcomes, size };
        println!("{}", section.for_terminal());
        sections.push(section);
    }
    if options.write {
        report::write_page(root, &lab, &topics::ALL, &sections)?;
    }
    report::verdict(&sections)
}

fn is_topic(word: &str) -> bool {
    topics::ALL.iter().any(|topic| topic.name.eq_ignore_ascii_case(word))
}

/// The cases that the words of the command line select.
fn choose(words: &[String], size: Size) -> Vec<(&'static Topic, Vec<Case>)> {
    let words = words.iter().map(|word| word.to_lowercase());
    let (names, filters): (Vec<_>, Vec<_>) = words.partition(|word| is_topic(word));
    let is_wanted = |case: &Case| {
        filters.is_empty() || filters.iter().any(|word| case.name.to_lowercase().contains(word))
    };
    let topics = topics::ALL.iter();
    topics
        .filter(|topic| names.is_empty() || names.iter().any(|name| name == topic.name))
        .map(|topic| (topic, Vec::from_iter((topic.cases)(size).into_iter().filter(is_wanted))))
        .filter(|(_, cases)| !cases.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_select_topics_and_cases() {
        let names = |words: &[&str]| {
            let words = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
            let cases = choose(&words, Size::Normal).into_iter().flat_map(|(_, cases)| cases);
            Vec::from_iter(cases.map(|case| case.name))
        };
        assert_eq!(names(&["commands", "mget"]), ["MGET of 10, pipeline 16"]);
        assert_eq!(names(&["wakes", "hot-key"]).len(), 6);
        assert!(names(&["nothing-of-that-name"]).is_empty());
    }

    /// Each `measure` command in SPECIFICATION.md must select a bound. Otherwise it would pass without checking anything.
    #[test]
    fn each_guard_of_the_specification_checks_a_bound() {
        let text = std::fs::read_to_string(tidy::root().join("SPECIFICATION.md")).unwrap();
        let rows = text.lines().filter(|line| line.ends_with("` |"));
        let guards =
            rows.filter_map(|row| row.rsplit_once("`cargo xtask measure ")?.1.split('`').next());
        let guards = Vec::from_iter(guards);
        assert!(!guards.is_empty());
        for guard in guards {
            let size = if guard.contains("--large") { Size::Large } else { Size::Normal };
            let words = guard.split(' ').filter(|word| !word.starts_with("--"));
            let cases = choose(&Vec::from_iter(words.map(str::to_owned)), size);
            let mut bounds = cases.iter().flat_map(|(_, cases)| cases).flat_map(|it| &it.bounds);
            assert!(bounds.any(|bound| bound.from <= size), "{guard}");
        }
    }
}
