//! A slow lock holds up only the client that waits for that lock.

use protocol::proxied::Note;

use super::bench::Bench;

#[test]
fn a_waiting_client_leaves_the_shared_link_with_all_of_its_requests() {
    let text = |note: Note| String::from_utf8(note.encode()).unwrap();
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let (mut waiter, mut other) = (bench.connect(), bench.connect());
    waiter.send(&["MULTI", "INCR a", "EXEC", "INCR {a}later"]);
    bench.until("the waiter's commands", |bench| bench.heard(2).len() == 4);
    other.send(&["INCR {a}free"]);
    bench.until("the other command", |bench| bench.heard(2).len() == 5);

    bench.shards[2].heard.clear();
    bench.answers(2, move |words| match words {
        "POLLUX REWIND" => Some(text(Note::Skipped(vec![1, 0, 0]))),
        "INCR {a}free" => Some(":7\r\n".to_owned()),
        _ => None,
    });
    bench.shards[2].say(&format!("+OK\r\n+QUEUED\r\n{}", text(Note::Locked)));
    bench.expect(&mut other, ":7\r\n");
    waiter.send(&["INCR {a}last"]);
    other.send(&["INCR {a}free"]);
    bench.expect(&mut other, ":7\r\n");
    bench.until("the waiter's own link", |bench| bench.heard(2).len() >= 6);
    bench.shards[2].heard.retain(|words| words != "INCR {a}free");
    assert_eq!(bench.heard(2), ["MULTI", "INCR a", "EXEC", "INCR {a}later"]);
}
