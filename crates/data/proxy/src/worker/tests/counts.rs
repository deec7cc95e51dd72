//! What a worker counts for charts.

use std::collections::BTreeMap;

use super::bench::Bench;

fn told(bench: &Bench) -> BTreeMap<String, u64> {
    bench.hub.metrics().by_name().clone()
}

#[test]
fn requests_and_replies_are_counted_where_clients_are_served() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| match words {
        "GET a" => Some("$1\r\n1\r\n".to_owned()),
        _ => Some("-WRONGTYPE no\r\n".to_owned()),
    });
    let mut client = bench.connect();
    client.send(&["GET a", "LPUSH a x", "PING"]);
    bench.expect(&mut client, "$1\r\n1\r\n-WRONGTYPE no\r\n+PONG\r\n");
    bench.until("the worker has told it", |bench| {
        let told = told(bench);
        told["commands_other"] == 1 && told["clients_memory_bytes"] > 0
    });
    let told = told(&bench);
    let names = ["commands_read", "commands_write", "errors", "clients", "connections"];
    assert_eq!(names.map(|name| told[name]), [1, 1, 1, 1, 1]);
    assert_eq!(told["bytes_out"], 29);
    assert!(told["bytes_in"] > 30 && told["clients_blocked"] == 0, "{told:?}");
    let times = told.keys().filter(|name| name.starts_with("latency_"));
    assert_eq!(times.count(), 3, "{told:?}");
}
