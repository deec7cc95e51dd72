//! `client-bytes-per-second`: a bound on what all clients send and get together.

use std::time::{Duration, Instant};

use testkit::client::Response::{Bulk, Simple};

use crate::server::Server;

const VALUE_BYTES: usize = 64 << 10;
const VALUES: usize = 32;

#[test]
fn all_clients_together_get_no_more_than_they_may() {
    let server = Server::start();
    let mut clients = [server.connect(), server.connect()];
    let value = "v".repeat(VALUE_BYTES);
    let ok = Simple("OK".to_owned());
    assert_eq!(clients[0].say(&format!("SET large {value}")), ok);
    assert_eq!(clients[0].say("CONFIG SET client-bytes-per-second 4mb"), ok);
    let began = Instant::now();
    for number in 0..VALUES {
        assert_eq!(clients[number % 2].say("GET large"), Bulk(value.clone().into_bytes()));
    }
    // 2 MiB take half a second. What was not used before may be used at once, and nobody waits after the last value.
    assert!(began.elapsed() > Duration::from_millis(300), "{:?}", began.elapsed());
    assert_eq!(clients[0].say("CONFIG SET client-bytes-per-second 0"), ok);
    assert_eq!(clients[1].say("GET large"), Bulk(value.into_bytes()));
}
