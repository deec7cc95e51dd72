//! A proxy whose routes are old, or whose nodes are silent.

use base::SlotSet;
use transactions::message::{Numbered, Response, encode};

use super::UNKNOWN;
use super::bench::Bench;

/// Routes of version 9 with the three shards of the bench.
const SAME: &str = "*10\r\n:9\r\n:0\r\n:0\r\n:1\r\n:1\r\n:1\r\n:1\r\n:2\r\n:2\r\n:1\r\n";

/// The proxy knows only the first two shards, and the first one knows better. Returns the routes that it lacks.
fn forget_a_shard(bench: &mut Bench) -> Vec<base::routes::ShardRoute> {
    let all = bench.routes.shards.clone();
    bench.shards[0].map = SAME;
    bench.change_routes(|routes| {
        routes.shards.pop();
        for (place, shard) in routes.shards.iter_mut().enumerate() {
            shard.slots = SlotSet::part(place, 2);
        }
    });
    all
}

fn listens(bench: &Bench) -> bool {
    bench.listens().is_some()
}

#[test]
fn a_command_for_all_shards_waits_for_one_that_the_routes_lack() {
    let mut bench = Bench::new(&[]);
    (0..3).for_each(|shard| bench.answers(shard, |_| Some(":1\r\n".to_owned())));
    let all = forget_a_shard(&mut bench);
    let mut client = bench.connect();
    client.send(&["DBSIZE"]);
    bench.until("it waits for routes", |bench| !bench.worker.relay.gathers.unrouted.is_empty());
    bench.change_routes(|routes| routes.shards = all);
    bench.expect(&mut client, ":3\r\n");
    assert!((0..3).all(|shard| bench.heard(shard) == ["DBSIZE"]), "each is asked once");
}

#[test]
fn dbsize_runs_again_as_a_transaction_if_a_shard_has_other_key_groups() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, |words| match words {
            "DBSIZE" => Some(":0\r\n".to_owned()),
            "INCR a" => Some(":7\r\n".to_owned()),
            _ => count_one_key(words),
        });
    }
    bench.shards[1].map = "+REGROUPED\r\n";
    let mut client = bench.connect();
    client.send(&["DBSIZE", "INCR a"]);
    bench.expect(&mut client, ":3\r\n:7\r\n");
    let heard = bench.heard(2);
    assert!(heard[0] == "DBSIZE" && heard[1].starts_with("STEP"), "{heard:?}");
}

/// A node refuses to lock all keys if the proxy's routes have a lower version, even if the routes are equal.
#[test]
fn a_transaction_claims_a_newer_version_only_for_the_same_shards() {
    for knows_all in [true, false] {
        let mut bench = Bench::new(&[("cross-slot-transactions", "atomic")]);
        bench.shards[0].map = SAME;
        if knows_all {
            bench.pass_seconds_until("a probe", |bench| bench.hub.view().health.confirmed == 9);
        } else {
            forget_a_shard(&mut bench);
            bench.pass_seconds_until("some probes", |bench| bench.hub.now_ms() > 5000);
        }
        (0..3).for_each(|shard| bench.answers(shard, count_one_key));
        let mut client = bench.connect();
        client.send(&["MULTI", "DBSIZE", "EXEC"]);
        bench.expect(
            &mut client,
            &format!("+OK\r\n+QUEUED\r\n*1\r\n:{}\r\n", bench.routes.shards.len()),
        );
        let version = if knows_all { 9 } else { bench.routes.version };
        assert_eq!(bench.heard(0)[0], format!("STEP {version} 1"));
    }
}

/// A shard's response to a coordinator whose only command is DBSIZE.
fn count_one_key(request: &str) -> Option<String> {
    let replies = Vec::from_iter(request.ends_with(" 1").then(|| b":1\r\n".to_vec()));
    let response =
        encode(&Numbered { number: 0, message: Response::Done { replies, has_written: false } });
    Some(format!("${}\r\n{}\r\n", response.len(), str::from_utf8(&response).ok()?))
}

fn page(text: &'static str) -> impl Fn(&str) -> Option<String> {
    move |_| Some(format!("${}\r\n{text}\r\n", text.len()))
}

#[test]
fn info_waits_for_a_loading_shard_but_not_for_ever() {
    const LOADED: &str = "# Keyspace\r\ndb0:keys=5\r\n";
    const LOADING: &str = "# Keyspace\r\ndb0:keys=1\r\n\r\n# Persistence\r\nloading:1\r\n";
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    for ends in [true, false] {
        (0..3).for_each(|shard| bench.answers(shard, page([LOADED, LOADING, LOADED][shard])));
        client.send(&["INFO keyspace"]);
        bench.until("INFO waits", |bench| !bench.worker.relay.gathers.unrouted.is_empty());
        if ends {
            bench.answers(1, page(LOADED));
        }
        bench.skip(if ends { 200 } else { 10_000 });
        let reply = bench.read(&mut client, |text| text.ends_with("\r\n\r\n"));
        assert!(reply.contains(if ends { "keys=15" } else { "keys=11" }), "{reply}");
        assert_eq!(reply.contains("loading:1"), !ends, "{reply}");
    }
}

#[test]
fn without_these_routes_it_fails() {
    let mut bench = Bench::new(&[]);
    forget_a_shard(&mut bench);
    let mut client = bench.connect();
    client.send(&["FLUSHALL"]);
    bench.until("it waits for routes", |bench| !bench.worker.relay.gathers.unrouted.is_empty());
    bench.skip(11_000);
    let reply = bench.read(&mut client, |text| text.ends_with('\n'));
    assert!(reply.starts_with("-ERR this proxy does not know all shards"), "{reply}");
}

#[test]
fn a_proxy_with_old_routes_has_no_clients_until_it_gets_new_ones() {
    let mut bench = Bench::new(&[]);
    let all = forget_a_shard(&mut bench);
    let mut client = bench.connect();
    client.send(&["PING"]);
    bench.expect(&mut client, "+PONG\r\n");
    bench.pass_seconds_until("it stops listening", |bench| !listens(bench));
    assert!(bench.hub.now_ms() >= 10_000);
    bench.expect_end(&mut client);
    assert!(bench.hub.reports().trouble.is_some_and(|text| text.contains("newer routes")));
    bench.change_routes(|routes| routes.shards = all);
    bench.pass_seconds_until("it listens again", listens);
    // A newer version that says the same is no reason.
    let until_ms = bench.hub.now_ms() + 15_000;
    bench.pass_seconds_until("time passes", |bench| bench.hub.now_ms() > until_ms);
    assert!(listens(&bench) && bench.hub.view().health.confirmed == 9);
}

#[test]
fn requests_for_a_silent_master_fail_and_others_go_on() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = bench.connect();
    client.send(&["INCR b", "GET b"]);
    bench.until("both are asked", |bench| bench.heard(0).len() == 2);
    bench.shards[0].is_frozen = true;
    bench.skip(1000);
    bench.pass_seconds_until("it is silent", |bench| {
        !bench.worker.relay.env.view.health.silent.is_empty()
    });
    client.send(&["GET a"]);
    let text = "shard-0 has had no master for 10 s: the command was not carried out";
    bench.expect(&mut client, &format!("{UNKNOWN}-CLUSTERDOWN {text}\r\n+OK\r\n"));
    assert!(listens(&bench));
}

#[test]
fn a_proxy_that_reaches_no_master_has_no_clients_until_one_answers() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["BRPOP a 0"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 1);
    bench.shards.iter_mut().for_each(|shard| shard.is_frozen = true);
    bench.pass_seconds_until("it stops listening", |bench| !listens(bench));
    bench.expect_end(&mut client);
    bench.shards[1].is_frozen = false;
    bench.pass_seconds_until("it listens again", listens);
}

#[test]
fn a_proxy_at_a_routed_address_stops_listening_when_no_master_has_a_lease() {
    let pass = |bench: &mut Bench| {
        let until_ms = bench.hub.now_ms() + 15_000;
        bench.pass_seconds_until("time passes", |bench| bench.hub.now_ms() > until_ms);
    };
    let mut plain = Bench::new(&[]);
    plain.shards.iter_mut().for_each(|shard| shard.has_no_lease = true);
    pass(&mut plain);
    assert!(listens(&plain), "no route leads clients to it");

    let mut bench = Bench::new(&[("bind", "-127.0.0.1")]);
    bench.shards[..2].iter_mut().for_each(|shard| shard.has_no_lease = true);
    pass(&mut bench);
    assert!(listens(&bench), "one master serves");
    bench.shards[2].has_no_lease = true;
    bench.pass_seconds_until("it stops listening", |bench| !listens(bench));
    assert!(bench.hub.reports().trouble.is_some_and(|text| text.contains("it reaches serves")));
    bench.shards[0].has_no_lease = false;
    bench.pass_seconds_until("it listens again", listens);
}

#[test]
fn with_the_setting_only_clients_whose_commands_fail_lose_their_connections() {
    let mut bench = Bench::new(&[
        ("proxy-disconnect-on-failure", "yes"),
        ("cross-slot-transactions", "atomic"),
    ]);
    bench.answers(0, |_| None);
    let mut clients = ["GET b", "INCR b", "MSET a 1 b 2", "RENAME b a"].map(|line| {
        let mut client = bench.connect();
        client.send(&[line]);
        client
    });
    bench.until("all are asked", |bench| bench.heard(0).len() == 4);
    bench.answers(0, |words| words.starts_with("GET").then(|| "+read\r\n".to_owned()));
    bench.shards[0].hang_up();
    let [reader, writer, split, transaction] = &mut clients;
    bench.expect(reader, "+read\r\n");
    bench.expect_end(writer);
    bench.expect_end(split);
    bench.until("the second attempt", |bench| bench.heard(0).len() == 6);
    bench.skip(11_000);
    bench.expect_end(transaction);
}
