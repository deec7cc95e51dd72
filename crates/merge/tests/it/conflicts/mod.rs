//! Runs the examples of `docs/conflicts.md`, and compares the page with them. `UPDATE=1` rewrites it.

mod table;

use std::fmt::Write as _;
use std::path::Path;

use merge::{KeyFilter, Mode, RESENT_BYTES_MAX, Refusal};

use crate::trio::{A, B, C, START, Trio};
use table::{Example, INTRODUCTION, SECTIONS};

/// The data before is at rest or still has stamps, and a third region hears of either write first.
fn check([before, first, second, expected]: Example) {
    for (is_at_rest, order) in [(true, [A, B]), (true, [B, A]), (false, [A, B]), (false, [B, A])] {
        let mut trio = Trio::new(&KeyFilter::default());
        trio.run(C, before);
        if is_at_rest {
            trio.settle()
        } else {
            trio.exchange()
        }
        trio.set_time(START.plus_ms(1));
        trio.run(A, first);
        trio.set_time(START.plus_ms(2));
        trio.run(B, second);
        order.into_iter().for_each(|from| _ = trio.send(from, C).unwrap());
        trio.settle();
        for region in [A, B, C] {
            assert_eq!(
                trio.show(region),
                expected,
                "{before} | {first} | {second}: region {region}"
            );
        }
    }
}

/// Tries each kind of write that is refused. Returns what it was, and the answer.
fn refusals() -> Vec<(&'static str, Refusal)> {
    let large = "x".repeat(RESENT_BYTES_MAX + 1);
    let cases = [
        ("SWAPDB", Mode::Writable, String::new(), "SWAPDB 0 1"),
        (
            "APPEND, SETRANGE and SETBIT beyond 4 MiB",
            Mode::Writable,
            format!("SET k {large}"),
            "APPEND k x",
        ),
        (
            "LINSERT with more than 4 MiB on each side",
            Mode::Writable,
            format!("RPUSH k {large} p {large}"),
            "LINSERT k AFTER p x",
        ),
        (
            "an increment beyond the range of counters",
            Mode::Writable,
            "SET k 1e22".into(),
            "INCRBYFLOAT k 1",
        ),
        ("any write in a read-only region", Mode::ReadOnly, String::new(), "SET k v"),
        ("any write in a region whose clock is wrong", Mode::ClockOff, String::new(), "SET k v"),
    ];
    let refuse = |(what, mode, before, command): (&'static str, Mode, String, &str)| {
        let mut trio = Trio::new(&KeyFilter::default());
        trio.run(A, &before);
        let node = &mut trio.nodes[A];
        let logged = node.data.log.len();
        node.shard.mode = mode;
        let refusal = node.run(0, command).unwrap_err();
        assert_eq!(node.data.log.len(), logged, "{what}");
        (what, refusal)
    };
    cases.into_iter().map(refuse).collect()
}

#[test]
fn each_example_ends_as_the_page_says() {
    let mut page = String::from(INTRODUCTION);
    for (title, rules, examples) in SECTIONS {
        write!(page, "\n## {title}\n\n{rules}").unwrap();
        if !examples.is_empty() {
            page += "\n| before | region A | region B, later | all regions |\n|---|---|---|---|\n";
        }
        for example in *examples {
            check(*example);
            let cells = example.map(|cell| match cell {
                "" | "no key" => cell.into(),
                _ => format!("`{}`", cell.replace("; ", "`, `")),
            });
            writeln!(page, "| {} |", cells.join(" | ")).unwrap();
        }
    }
    page += "\n## What is refused\n\n| write | error |\n|---|---|\n";
    refusals()
        .into_iter()
        .for_each(|(what, refusal)| writeln!(page, "| {what} | {refusal} |").unwrap());
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/conflicts.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap() == page,
        "docs/conflicts.md is out of date: UPDATE=1 rewrites it"
    );
}
