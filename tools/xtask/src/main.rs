//! The project's own tools: `cargo xtask <task>`.

#![expect(clippy::print_stdout, reason = "tasks print their results")]

mod alarms;
mod awake;
mod bounds;
mod busy_cache;
mod clients;
mod compat;
mod crash_states;
mod crashes;
mod cuts;
mod faults;
mod follow;
mod instructions;
mod mastership;
mod measure;
mod mistakes;
mod moves;
mod package;
mod recovery;
mod scaling;
mod servers;
mod storm;
mod suite;
mod upgrade;

use std::process::ExitCode;

use clap::Parser;
use tidy::{pages, root};

/// The tools of the Pollux project. docs/development.md lists them by purpose
// A variant without a doc comment takes its help text from its options.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    Alarms(alarms::Options),
    /// Write the table of docs/alarms.md
    AlarmTable,
    BusyCache(busy_cache::Options),
    /// Print the largest circle of imports in each crate that has layers
    Circles,
    Clients(clients::Options),
    /// Write the tables of docs/commands.md
    Commands,
    Compat(compat::Options),
    CrashStates(crash_states::Options),
    Crashes(crashes::Options),
    Cuts(cuts::Options),
    /// Kill or stop the master under write load, and measure the failover
    ///
    /// Fails if a write is lost that the status does not report, or if a time is longer than SPECIFICATION.md promises.
    Failover(mastership::Options),
    Faults(faults::Options),
    Follow(follow::Options),
    Instructions(instructions::Options),
    #[command(name = awake::TASK, hide = true)]
    KeepAwake,
    Measure(measure::Options),
    Mistakes(mistakes::Options),
    /// Write the table of docs/monitoring.md
    Monitoring,
    Moves(moves::Options),
    Package(package::Options),
    Recovery(recovery::Options),
    Scaling(scaling::Options),
    Storm(storm::Options),
    Suite(suite::Options),
    /// Move the master under write load, and measure the longest wait of a writer
    ///
    /// Fails if an acknowledged write is lost.
    Switchover(mastership::Options),
    /// Check what rustfmt and clippy cannot: imports, file lengths, module docs, words, links
    Tidy,
    Upgrade(upgrade::Options),
}

fn main() -> ExitCode {
    // Measurements and storms are about the product as it is shipped.
    testkit::leases::use_short_leases();
    let root = &root();
    let outcome = match &Task::parse() {
        Task::Alarms(options) => alarms::run(root, options),
        Task::AlarmTable => pages::alarms::PAGE.write(root),
        Task::BusyCache(options) => busy_cache::run(root, options),
        Task::Circles => tidy::print_circles(root),
        Task::Clients(options) => clients::run(root, options),
        Task::Commands => pages::commands::PAGE.write(root),
        Task::Compat(options) => compat::run(root, options),
        Task::CrashStates(options) => crash_states::run(options),
        Task::Crashes(options) => crashes::run(root, options),
        Task::Cuts(options) => cuts::run(root, options),
        Task::Failover(options) => mastership::failover(root, options),
        Task::Faults(options) => faults::run(root, options),
        Task::Follow(options) => follow::run(root, options),
        Task::Instructions(options) => instructions::run(root, options),
        Task::KeepAwake => awake::run(),
        Task::Measure(options) => awake::during(|| measure::run(root, options)),
        Task::Mistakes(options) => mistakes::run(root, options),
        Task::Monitoring => pages::monitoring::PAGE.write(root),
        Task::Moves(options) => moves::run(root, options),
        Task::Package(options) => package::run(root, options),
        Task::Recovery(options) => recovery::run(root, options),
        Task::Scaling(options) => awake::during(|| scaling::run(root, options)),
        Task::Storm(options) => storm::run(root, options),
        Task::Suite(options) => suite::run(root, options),
        Task::Switchover(options) => mastership::switchover(root, options),
        Task::Tidy => tidy::run(root),
        Task::Upgrade(options) => upgrade::run(root, options),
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
            "failover --signal stop --durability sync",
            "moves --binary pollux",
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
            "failover",
            "faults",
            "instructions",
            "moves",
            "recovery",
            "scaling",
            "storm",
            "switchover",
        ] {
            let parsed = Task::try_parse_from(["xtask"].into_iter().chain(line.split(' ')));
            assert_eq!(parsed.err().map(|error| error.to_string()), None, "{line}");
        }
    }
}
