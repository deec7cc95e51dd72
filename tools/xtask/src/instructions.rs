//! How many instructions the most common commands take, and whether that is no more than it was.
//!
//! ```text
//!   hot_path (an example of `node`) --callgrind--> instructions of the executor for each command <= bound in FILE
//! ```
//!
//! Unlike time they hardly differ from run to run, whatever else the machine does.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::servers::{build_example_of, scratch};

/// The bounds; each line is a command, a pipeline, and instructions.
const FILE: &str = "tools/xtask/instructions.txt";
const COMMANDS: [&str; 5] = ["get", "set", "incr", "hset", "zadd"];
const PIPELINES: [u64; 2] = [1, 16];
/// What a bound has more than was counted, per cent. Writes at pipeline 1 take up to 1.5 % more on a busy machine.
const SPARE_PERCENT: u64 = 5;

type Counts = BTreeMap<(String, u64), u64>;

/// Count the instructions of common commands: fails above tools/xtask/instructions.txt
///
/// Counts GET, SET, INCR, HSET and ZADD at pipeline 1 and 16. Needs valgrind.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Write new bounds instead: the present counts plus 5 %
    #[arg(long, action = clap::ArgAction::Set, default_value_t = false)]
    save: bool,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    if Command::new("valgrind").arg("--version").output().is_err() {
        bail!("valgrind is not installed (Debian: valgrind)");
    }
    let program = build_example_of(root, "--package=node", "hot_path")?;
    let scratch = scratch()?;
    let mut counts = Counts::new();
    for command in COMMANDS {
        for pipeline in PIPELINES {
            let count = count(&program, scratch.path(), command, pipeline)?;
            counts.insert((command.to_owned(), pipeline), count);
        }
    }
    if options.save {
        let bounds: Counts = counts
            .into_iter()
            .map(|(name, count)| (name, count * (100 + SPARE_PERCENT) / 100))
            .collect();
        return fs::write(root.join(FILE), text(&bounds)).context(FILE);
    }
    // Without the file nothing has a bound, which is told below.
    let bounds = fs::read_to_string(root.join(FILE)).unwrap_or_default();
    compare(&counts, &parse(&bounds)?)
}

/// Instructions of the executor for one command.
fn count(program: &Path, scratch: &Path, command: &str, pipeline: u64) -> Result<u64> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--toggle-collect=hot_path::counted"])
        .arg(format!("--callgrind-out-file={}", scratch.join("callgrind.out").display()))
        .arg(program)
        .args([command, &pipeline.to_string()])
        .output()?;
    let told = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command} at pipeline {pipeline}:\n{told}");
    let collected = told.lines().find_map(|line| line.split_once("Collected :"));
    let instructions: u64 = collected.context("callgrind tells no count")?.1.trim().parse()?;
    let commands: u64 = String::from_utf8_lossy(&output.stdout).trim().parse()?;
    ensure!(instructions > 0, "callgrind does not find the function `counted` of hot_path");
    Ok(instructions / commands)
}

fn compare(counts: &Counts, bounds: &Counts) -> Result<()> {
    println!("| command | pipeline | instructions | bound |\n|---|---|---|---|");
    let mut faults = Vec::new();
    for (name, count) in counts {
        let (command, pipeline) = name;
        let bound = bounds.get(name);
        let shown = bound.map_or_else(|| "none".to_owned(), u64::to_string);
        println!("| {} | {pipeline} | {count} | {shown} |", command.to_uppercase());
        if bound.is_none_or(|bound| count > bound) {
            faults.push(format!("{command} at pipeline {pipeline}"));
        }
    }
    if faults.is_empty() {
        return Ok(());
    }
    bail!(
        "more instructions than {FILE} allows, or no bound: {}. If that is meant to be: cargo xtask instructions --save true",
        faults.join(", ")
    )
}

fn text(bounds: &Counts) -> String {
    let line = |((command, pipeline), bound): (&(String, u64), &u64)| {
        format!("{command} {pipeline} {bound}\n")
    };
    bounds.iter().map(line).collect()
}

fn parse(text: &str) -> Result<Counts> {
    let line = |line: &str| -> Result<((String, u64), u64)> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [command, pipeline, bound] = words[..] else { bail!("{FILE}: {line:?}") };
        Ok(((command.to_owned(), pipeline.parse()?), bound.parse()?))
    };
    text.lines().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_hold_what_is_counted_and_no_more() {
        let bounds = parse("get 1 3000\nget 16 900\n").unwrap();
        assert_eq!(parse(&text(&bounds)).unwrap(), bounds);
        let counts = |first: u64| Counts::from([(("get".to_owned(), 1), first)]);
        compare(&counts(3000), &bounds).unwrap();
        let told = |counts: &Counts, bounds: &Counts| {
            compare(counts, bounds).unwrap_err().to_string().contains("get at pipeline 1")
        };
        assert!(told(&counts(3001), &bounds) && told(&counts(1), &Counts::new()));
        assert!(parse("get 1").is_err());
    }
}
