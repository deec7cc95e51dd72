//! The reader, against scripted replies.

use api::ApiError;
use clap::Parser as _;

use super::*;
use crate::args::{Cli, Command};

type Step = (&'static str, Result<Reply, ClientError>);

fn text(text: &str) -> Reply {
    Reply::Bulk(Bytes::Text(text.to_owned()))
}

fn stream(entries: Vec<Reply>) -> Reply {
    Reply::Map(vec![(text("k"), Reply::Array(entries))])
}

/// Entries with the IDs `TIME-1`.
fn at(times: &[u64]) -> Reply {
    let entry = |time: &u64| {
        let fields = Reply::Array(vec![text("time"), text(&time.to_string())]);
        Reply::Array(vec![text(&format!("{time}-1")), fields])
    };
    stream(times.iter().map(entry).collect())
}

fn error(text: &str) -> Reply {
    Reply::Error(text.to_owned())
}

fn lost() -> ClientError {
    ApiError::new(ErrorCode::Timeout, "node-1 broke off").into()
}

/// Runs `pollux changes a OPTIONS` at 5000 ms. The reader must send exactly the commands of `steps`.
async fn run(options: &str, steps: Vec<Step>, out: &mut impl Write) -> Result<()> {
    let words = ["pollux", "changes", "a"].into_iter().chain(options.split_whitespace());
    let Command::Changes(args) = Cli::parse_from(words).command else { unreachable!() };
    let time = ("TIME", Ok(Reply::Array(vec![text("5"), text("0")])));
    let mut steps = std::iter::once(time).chain(steps);
    let send = async |words: Vec<String>| {
        let (expected, reply) =
            steps.next().unwrap_or_else(|| panic!("one more command: {words:?}"));
        assert_eq!(words.join(" "), expected);
        reply
    };
    let outcome = Reader::new(&args, "k".to_owned(), send).run(out).await;
    assert_eq!(steps.next().map(|(command, _)| command), None);
    outcome
}

/// The times in the printed lines.
fn times(out: &[u8]) -> Vec<u64> {
    let time = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["time"].as_u64();
    str::from_utf8(out).unwrap().lines().map(|line| time(line).unwrap()).collect()
}

#[tokio::test]
async fn a_read_ends_at_the_present_also_while_clients_write() {
    for last in [Reply::Nil, at(&[9000])] {
        let count = if last == Reply::Nil { 2 } else { 3 };
        let steps = vec![
            ("XREAD COUNT 1000 STREAMS k 0", Ok(at(&[1, 2]))),
            ("XREAD COUNT 1000 STREAMS k 2-1", Ok(last)),
        ];
        let mut out = Vec::new();
        run("", steps, &mut out).await.unwrap();
        assert_eq!(times(&out), [1, 2, 9000][..count]);
    }
}

#[tokio::test]
async fn a_follower_goes_on_after_a_failover_and_ends_at_a_gap() {
    let (first, next) = (
        "XREAD COUNT 1000 BLOCK 2000 STREAMS k 5000-0",
        "XREAD COUNT 1000 BLOCK 2000 STREAMS k 9000-1",
    );
    let steps = vec![
        (first, Ok(Reply::Nil)),
        (first, Ok(at(&[9000]))),
        (next, Err(lost())),
        (next, Ok(error("TRYAGAIN no master"))),
        (next, Ok(error("FEEDGAP the log is gone"))),
    ];
    let mut out = Vec::new();
    let failure = run("--follow --from now", steps, &mut out).await.unwrap_err().to_string();
    assert!(failure.contains("FEEDGAP") && failure.contains("copy the data again"), "{failure}");
    assert_eq!(times(&out), [9000]);
}

#[tokio::test]
async fn a_consumer_reads_its_pending_entries_after_a_lost_reply() {
    let (pending, new) = (
        "XREADGROUP GROUP g pollux COUNT 1000 STREAMS k 0",
        "XREADGROUP GROUP g pollux COUNT 1000 STREAMS k >",
    );
    let steps = vec![
        ("XGROUP CREATE k g 0", Ok(error("BUSYGROUP exists"))),
        (pending, Ok(at(&[]))),
        (new, Err(lost())),
        (pending, Ok(at(&[1, 2]))),
        ("XACK k g 1-1 2-1", Err(lost())),
        ("XACK k g 1-1 2-1", Ok(Reply::Integer(2))),
        (pending, Ok(at(&[]))),
        (new, Ok(Reply::Nil)),
    ];
    let mut out = Vec::new();
    run("--group g", steps, &mut out).await.unwrap();
    assert_eq!(times(&out), [1, 2]);
}

#[tokio::test]
async fn a_reply_that_is_too_large_is_read_in_parts() {
    let cut = || Ok(stream(vec![Reply::Cut(1)]));
    let steps = vec![
        ("XREAD COUNT 1000 STREAMS k 0", cut()),
        ("XREAD COUNT 1 STREAMS k 0", Ok(at(&[1]))),
        ("XREAD COUNT 2 STREAMS k 1-1", cut()),
        ("XREAD COUNT 1 STREAMS k 1-1", cut()),
    ];
    let mut out = Vec::new();
    assert!(run("", steps, &mut out).await.unwrap_err().to_string().contains("too large"));
    assert_eq!(times(&out), [1]);
}

/// An output whose flush fails.
struct Failing(io::ErrorKind);

impl Write for Failing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Err(self.0.into())
    }
}

#[tokio::test]
async fn a_line_that_is_not_written_is_not_acknowledged() {
    for (kind, is_quiet) in [(io::ErrorKind::BrokenPipe, true), (io::ErrorKind::StorageFull, false)]
    {
        let steps = vec![
            ("XGROUP CREATE k g 7-0", Ok(Reply::Status("OK".to_owned()))),
            ("XREADGROUP GROUP g c COUNT 1000 STREAMS k 0", Ok(at(&[8]))),
        ];
        let options = "--follow --from 7-0 --group g --consumer c";
        let outcome = run(options, steps, &mut Failing(kind)).await;
        assert_eq!(outcome.is_ok(), is_quiet, "{kind}");
    }
}
