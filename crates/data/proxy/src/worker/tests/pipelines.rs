//! What a client has sent is carried out, whether it reads the replies or not.

use super::bench::Bench;

#[test]
fn a_client_may_send_everything_before_it_reads() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    // More than the sockets hold, in both directions.
    let (text, count) = ("x".repeat(100_000), 300);
    let echo = format!("ECHO {text}");
    bench.send_all(&mut client, &[vec![echo.as_str(); count], vec!["SET a 1"]].concat());
    bench.until("the last is carried out", |bench| bench.heard(2) == ["SET a 1"]);
    let length = count * format!("$100000\r\n{text}\r\n").len() + "+OK\r\n".len();
    bench.read(&mut client, |heard| heard.len() == length);
}

#[test]
fn the_output_limit_bounds_such_a_client() {
    let mut bench = Bench::new(&[("client-output-buffer-limit", "normal 2mb 0 0")]);
    let mut client = bench.connect();
    bench.send_all(&mut client, &[&format!("CLIENT SETNAME {}", "x".repeat(100_000))]);
    bench.expect(&mut client, "+OK\r\n");
    client.send(&["CLIENT LIST"; 1000]);
    bench.until("it is closed", |bench| bench.worker.relay.clients.iter().count() == 0);
}

#[test]
fn the_automatic_bound_of_clients_closes_such_a_client() {
    let mut bench = Bench::new(&[("maxmemory-clients", "auto"), ("maxmemory", "16mb")]);
    let mut client = bench.connect();
    bench.send_all(&mut client, &[&format!("CLIENT SETNAME {}", "x".repeat(100_000))]);
    bench.expect(&mut client, "+OK\r\n");
    client.send(&["CLIENT LIST"; 1000]);
    bench
        .pass_seconds_until("it is closed", |bench| bench.worker.relay.clients.iter().count() == 0);
}

#[test]
fn requests_of_a_client_that_has_closed_are_carried_out() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&[vec!["SELECT 1"], vec!["SET a 1"; 1000]].concat());
    drop(client);
    bench.until("all are carried out", |bench| bench.heard(2).len() == 1000);
    bench.until("it is forgotten", |bench| bench.worker.relay.clients.iter().count() == 0);
}
