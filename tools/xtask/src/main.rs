//! The project's own tools: `cargo xtask <task>`.

#![expect(clippy::print_stdout, reason = "tasks print their results")]

mod alarms;
mod awake;
mod clients;
mod compat;
mod crash_states;
mod crashes;
mod cuts;
mod fleet;
mod follow;
mod instructions;
mod measure;
mod mistakes;
mod package;
mod servers;
mod storm;
mod suite;

use std::process::ExitCode;

use clap::Parser;
use tidy::root;

/// The tools of the Pollux project. docs/internals/development.md lists them by purpose
// A variant without a doc comment takes its help text from its options.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    Alarms(alarms::Options),
    /// Print the largest circle of imports in each crate that has layers
    Circles,
    Clients(clients::Options),
    Compat(compat::Options),
    CrashStates(crash_states::Options),
    Crashes(crashes::Options),
    Cuts(cuts::Options),
    Fleet(fleet::Options),
    Follow(follow::Options),
    Instructions(instructions::Options),
    #[command(name = awake::TASK, hide = true)]
    KeepAwake,
    Measure(measure::Options),
    Mistakes(mistakes::Options),
    Package(package::Options),
    Storm(storm::Options),
    Suite(suite::Options),
    /// Check what rustfmt and clippy cannot: imports, file lengths, module docs, words, links
    Tidy,
}

fn main() -> ExitCode {
    // Measurements and storms are about the product as it is shipped.
    testkit::leases::use_short_leases();
    let root = &root();
    let outcome = match &Task::parse() {
        Task::Alarms(options) => alarms::run(root, options),
        Task::Circles => tidy::print_circles(root),
        Task::Clients(options) => clients::run(root, options),
        Task::Compat(options) => compat::run(root, options),
        Task::CrashStates(options) => crash_states::run(options),
        Task::Crashes(options) => crashes::run(root, options),
        Task::Cuts(options) => cuts::run(root, options),
        Task::Fleet(options) => fleet::run(root, options),
        Task::Follow(options) => follow::run(root, options),
        Task::Instructions(options) => instructions::run(root, options),
        Task::KeepAwake => awake::run(),
        Task::Measure(options) => awake::during(|| measure::run(root, options)),
        Task::Mistakes(options) => mistakes::run(root, options),
        Task::Package(options) => package::run(root, options),
        Task::Storm(options) => storm::run(root, options),
        Task::Suite(options) => suite::run(root, options),
        Task::Tidy => tidy::run(root),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_lines_of_scripts_and_docs_are_accepted() {
        Task::command().debug_assert();
        for line in [
            "storm --minutes 2 --busy 1 --bin pollux",
            "storm --regions 3 --minutes 30",
            "instructions --save true",
            "suite --server pollux --jobs 3 --without unit/geo --without unit/hyperloglog",
            "suite --mode spawn --server pollux unit/acl unit/auth",
            "compat --proxy true",
            "storm --script failover-stop --durability sync --rounds 3",
            "storm --list",
            "measure --quick --bin pollux",
            "measure sweep BITOP --before older",
            "measure --large --write",
            awake::TASK,
            "alarms",
            "clients",
            "compat",
            "crash-states",
            "crashes",
            "cuts",
            "fleet --hosts 100",
            "instructions",
            "storm",
        ] {
            let parsed = Task::try_parse_from(["xtask"].into_iter().chain(line.split(' ')));
            assert_eq!(parsed.err().map(|error| error.to_string()), None, "{line}");
        }
    }
}
