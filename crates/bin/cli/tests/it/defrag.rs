//! `activedefrag` with the real allocator: pages that deleted data has left sparse are given up.

use testkit::client::{Client, Response};
use testkit::wait::until;

use crate::server::Server;

const NUMBERS: u32 = 30_000;

fn figure(client: &mut Client, name: &str) -> u64 {
    client.info_field("default", name).unwrap()
}

/// Sends the commands for each of the numbers, which stands in place of `#`.
fn for_each(client: &mut Client, numbers: impl Iterator<Item = u32>, commands: &[&str]) {
    let value = "v".repeat(150);
    for number in numbers.collect::<Vec<u32>>().chunks(200) {
        let filled = |number: &u32| {
            let (number, value) = (number.to_string(), &value);
            commands.iter().map(move |line| line.replace('#', &number).replace('@', value))
        };
        let lines: Vec<String> = number.iter().flat_map(filled).collect();
        client.ask_all(&lines);
        for line in &lines {
            let reply = client.hear();
            assert!(!matches!(reply, Response::Error(_)), "{line}: {reply:?}");
        }
    }
}

#[test]
fn sparse_pages_are_given_up_and_the_data_stays() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--appendonly", "no", "--save", "", "--enable-debug-command", "local"];
    let server = Server::start(dir.path(), &options);
    let client = &mut server.client();
    let fill = [
        "SET string:# @ EX 100000",
        "RPUSH list:# @ @",
        "HSET hash field:# @",
        "SADD set #:@",
        "ZADD zset # #:@",
        "XADD stream:# 1-1 field @",
    ];
    for_each(client, 0..NUMBERS, &fill);
    let thin =
        ["DEL string:# list:# stream:#", "HDEL hash field:#", "SREM set #:@", "ZREM zset #:@"];
    for_each(client, (0..NUMBERS).filter(|number| number % 4 != 0), &thin);
    let (digest, wasted) = (client.say("DEBUG DIGEST"), figure(client, "allocator_frag_bytes"));
    assert!(wasted > 30 << 20, "only {wasted} bytes are wasted");
    assert_eq!(figure(client, "active_defrag_hits"), 0, "it is off by default");

    let on =
        "CONFIG SET activedefrag yes active-defrag-ignore-bytes 1mb active-defrag-cycle-min 25";
    assert_eq!(client.say(on), Response::Simple("OK".to_owned()));
    until("nine tenths of the waste are gone", || {
        figure(client, "allocator_frag_bytes") < wasted / 10
    });
    assert!(figure(client, "active_defrag_key_hits") > u64::from(NUMBERS / 4));
    assert_eq!(client.say("DEBUG DIGEST"), digest);
}
