//! Who may connect to a proxy.

use base::access::{AccessLimits, AccessRules};

use super::bench::Bench;

fn rules(network: &str, limits: AccessLimits) -> AccessRules {
    AccessRules { version: 7, networks: vec![network.parse().unwrap()], limits }
}

#[test]
fn clients_that_are_not_allowed_any_more_are_closed() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&["GET a"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.change_access(&rules("127.0.0.0/8", AccessLimits::default()));
    client.send(&["GET a"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.change_access(&rules("192.0.2.0/24", AccessLimits::default()));
    bench.until("it is closed", |bench| bench.worker.relay.clients.iter().count() == 0);
    let mut next = bench.connect();
    bench.expect(&mut next, "-ERR illegal address\r\n");
    assert_eq!(bench.heard(2).len(), 2, "shards are asked nothing by it");
}

#[test]
fn wrong_passwords_are_limited_for_an_address() {
    const WRONG: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
    const ENOUGH: &str =
        "-ERR too many wrong passwords from this address, try again in a minute\r\n";
    let mut bench = Bench::with_threads(&[("requirepass", "x")], 2);
    let limits = AccessLimits { failures_per_minute: 2, ..AccessLimits::default() };
    bench.change_access(&rules("127.0.0.0/8", limits));
    bench.turn();
    let (mut guesser, mut other) = (bench.connect(), bench.connect_to_other());
    // Both are in before anybody is refused.
    for client in [&mut guesser, &mut other] {
        client.send(&["GET a"]);
        bench.expect(client, "-NOAUTH Authentication required.\r\n");
    }
    guesser.send(&["AUTH a", "AUTH a", "AUTH b", "AUTH c"]);
    bench.expect(&mut guesser, &WRONG.repeat(3));
    other.send(&["AUTH x"]);
    bench.expect(&mut other, ENOUGH);
    let mut next = bench.connect_to_other();
    bench.expect(&mut next, ENOUGH);
}

#[test]
fn a_client_that_logs_in_makes_room_for_the_next() {
    let mut bench = Bench::new(&[("requirepass", "x")]);
    let limits = AccessLimits { unauthenticated: 1, ..AccessLimits::default() };
    bench.change_access(&rules("127.0.0.0/8", limits));
    bench.turn();
    let mut first = bench.connect();
    first.send(&["AUTH x"]);
    bench.expect(&mut first, "+OK\r\n");
    let mut second = bench.connect();
    second.send(&["GET a"]);
    bench.expect(&mut second, "-NOAUTH Authentication required.\r\n");
    let mut third = bench.connect();
    bench.expect(&mut third, "-ERR too many clients of this address have not authenticated\r\n");
}
