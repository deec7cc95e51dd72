//! Scripts belong to the instance.

use super::bench::Bench;

/// EVALSHA of the script `x`.
fn call(key: &str) -> String {
    format!("EVALSHA {} 1 {key}", str::from_utf8(&lua::sha1_hex(b"x")).unwrap())
}

#[test]
fn each_connection_gets_a_script_once_before_its_first_call() {
    let mut bench = Bench::new(&[]);
    let (mut client, b, c) = (bench.connect(), call("b"), call("c"));
    client.send(&["EVAL x 1 a", &b, "GET b", &b]);
    bench.expect(&mut client, &"+OK\r\n".repeat(4));
    assert_eq!(bench.heard(0), ["LEARN x 0", &b, "GET b", &b]);
    client.send(&["MULTI", &c, "EXEC"]);
    bench.expect(&mut client, "+OK\r\n+QUEUED\r\n+OK\r\n");
    assert_eq!(bench.heard(1), ["LEARN x 0", "MULTI", &c, "EXEC"]);
}

#[test]
fn the_next_master_gets_the_script_of_a_request_that_is_repeated() {
    let mut bench = Bench::new(&[]);
    let (mut client, read) = (bench.connect(), call("b").replace("EVALSHA", "EVALSHA_RO"));
    client.send(&["SCRIPT LOAD x"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.answers(0, |_| None);
    client.send(&[&read]);
    bench.until("it is asked", |bench| bench.heard(0).len() == 3);
    bench.answers(0, |_| Some(":1\r\n".to_owned()));
    bench.shards[0].hang_up();
    bench.expect(&mut client, ":1\r\n");
    assert_eq!(bench.heard(0)[3..], ["LEARN x 1", &read]);
}

#[test]
fn a_script_that_another_proxy_got_is_found_at_the_shards() {
    let mut bench = Bench::new(&[]);
    bench.answers(1, |_| Some("*2\r\n$1\r\nx\r\n:1\r\n".to_owned()));
    let (mut client, b) = (bench.connect(), call("b"));
    client.send(&[&b, "GET b"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    assert_eq!(bench.heard(0), ["LEARN x 1", &b, "GET b"]);
}

#[test]
fn a_flushed_script_is_gone_and_a_silent_shard_does_not_hold_up_the_answer() {
    let mut bench = Bench::new(&[]);
    let (mut client, b) = (bench.connect(), call("b"));
    client.send(&["EVAL x 1 a", "SCRIPT FLUSH"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    bench.answers(1, |_| None);
    client.send(&[&b]);
    bench.expect(&mut client, "+OK\r\n");
    assert_eq!(bench.heard(0), ["SCRIPT FLUSH", &b]);
}
