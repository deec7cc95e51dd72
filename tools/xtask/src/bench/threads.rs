//! The executor's own CPU time with and without an I/O thread. With enough cores, that time bounds the throughput of a node.
//!
//! The server may use the first two cores, and shares the second with the load. On one core its threads would interrupt each other.

use std::path::Path;

use anyhow::{Result, ensure};
use testkit::client::Response;

use super::cases::{Case, simple};
use super::load::Generator;
use super::subjects::Programs;
use super::{Bench, Length, RATE_EXPECTED, begin, sample};
use crate::bounds::median;
use crate::servers::{pin, scratch};

pub(super) fn run(pollux: &Path, bench: &Bench) -> Result<()> {
    let programs = Programs { pollux: pollux.to_owned(), rivals: Vec::new(), before: None };
    println!(
        "| CPU µs/op | executor, `io-threads 1` | executor, `io-threads 2` | ratio | all threads, ratio |"
    );
    println!("|---|---|---|---|---|");
    for is_tls in [false, true] {
        let scratch = scratch()?;
        let mut subjects = programs.start(is_tls, scratch.path())?;
        pin(subjects[0].pids[0], "0,1")?;
        for case in simple(if is_tls { &[1] } else { &[1, 16] }) {
            let case = Case { is_tls, ..case };
            begin(bench, &mut subjects, &case)?;
            let with = |threads: &[u8]| {
                let reply = subjects[0].call(&[b"CONFIG", b"SET", b"io-threads", threads])?;
                ensure!(!matches!(reply, Response::Error(_)), "CONFIG SET io-threads: {reply:?}");
                let length = Length::Time(bench.time, RATE_EXPECTED);
                sample(bench, &subjects[0], &case, Generator::Own, length)
            };
            let rounds = (0..bench.rounds).map(|_| Ok((with(b"1")?, with(b"2")?)));
            let rounds = rounds.collect::<Result<Vec<_>>>()?;
            println!(
                "| {case} | {:.2} | {:.2} | {:.2} | {:.2} |",
                median(rounds.iter().map(|(one, _)| one.main_thread_us)),
                median(rounds.iter().map(|(_, two)| two.main_thread_us)),
                median(rounds.iter().map(|(one, two)| two.main_thread_us / one.main_thread_us)),
                median(rounds.iter().map(|(one, two)| two.cpu_us / one.cpu_us)),
            );
        }
    }
    Ok(())
}
