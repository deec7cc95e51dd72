//! Runs the examples of `docs/reference/conflicts.md`, and compares the page with them.

mod table;

use std::fmt::Write as _;

use merge::{KeyFilter, Mode, RESENT_BYTES_MAX, Redo, Refusal};

use crate::trio::{A, B, C, START, Trio};
use table::{Example, INTRODUCTION, RETURN_RULES, RETURNS, SECTIONS};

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
        assert!(trio.has_equal_digests(), "{before} | {first} | {second}");
        for region in [A, B, C] {
            assert_eq!(
                trio.show(region),
                expected,
                "{before} | {first} | {second}: region {region}"
            );
        }
    }
}

/// C was shut out, and returns a minute later. Returns whether it sets its value aside.
fn check_return([before, away, others, expected]: Example) -> bool {
    let (mut trio, later) = (Trio::new(&KeyFilter::default()), START.plus_ms(60_000));
    trio.run(A, before);
    trio.settle();
    trio.run(C, away);
    trio.run(A, others);
    let [a, _, c] = &mut trio.nodes;
    let (unsent, _) = c.shard.unsent(&c.data.store, &a.shard.receipt(c.member), later);
    // A stands for the copy that C has taken.
    let redo = Redo::new(&unsent, a.entry(0, "k"));
    redo.writes.iter().for_each(|write| _ = a.shard.redo(&mut a.data, write, later).unwrap());
    assert_eq!(trio.show(A), expected, "{before} | {away} | {others}");
    redo.is_partial
}

fn cells(example: Example) -> String {
    let cells = example.map(|cell| match cell {
        "" | "no key" => cell.into(),
        _ => format!("`{}`", cell.replace("; ", "`, `")),
    });
    cells.join(" | ")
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
            "a change inside a JSON document beyond 4 MiB",
            Mode::Writable,
            format!("JSON.SET k $ [0,\"{large}\"]"),
            "JSON.SET k $[0] 1",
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
        ("adding to a Bloom filter", Mode::Writable, String::new(), "BF.ADD k item"),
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
fn each_example_holds_and_the_page_is_current() {
    let mut page = String::from(INTRODUCTION);
    for (title, rules, examples) in SECTIONS {
        write!(page, "\n## {title}\n\n{rules}").unwrap();
        if !examples.is_empty() {
            page += "\n| before | region A | region B, later | all regions |\n|---|---|---|---|\n";
        }
        for example in *examples {
            check(*example);
            writeln!(page, "| {} |", cells(*example)).unwrap();
        }
    }
    write!(page, "\n## After a shut-out\n\n{RETURN_RULES}\n").unwrap();
    page += "| before | the region that was shut out | the others | all regions | set aside |\n";
    page += "|---|---|---|---|---|\n";
    for (example, is_set_aside) in RETURNS {
        assert_eq!(check_return(*example), *is_set_aside, "{example:?}");
        let answer = if *is_set_aside { "yes" } else { "no" };
        writeln!(page, "| {} | {answer} |", cells(*example)).unwrap();
    }
    page += "\n## What is refused\n\n| write | error |\n|---|---|\n";
    refusals()
        .into_iter()
        .for_each(|(what, refusal)| writeln!(page, "| {what} | {refusal} |").unwrap());
    tidy::pages::check("reference/conflicts.md", &page);
}
