//! Reads that replicas answer.

use super::bench::{Bench, Client};

/// The nodes of the shard that has the key `a`.
const MASTER: usize = 2;
const REPLICA: usize = 5;

const SHARED: &[(&str, &str)] = &[("read-replicas", "yes")];
/// Masters answer only what replicas do not.
const REPLICAS_ONLY: &[(&str, &str)] =
    &[("read-replicas", "yes"), ("read-replicas-weight-master", "0")];

/// Every node says what it is.
fn bench(params: &[(&str, &str)]) -> Bench {
    let mut bench = Bench::new(params);
    for shard in 0..6 {
        let reply = if shard < 3 { "+master\r\n" } else { "+replica\r\n" };
        bench.answers(shard, move |_| Some(reply.to_owned()));
    }
    bench
}

fn ask(bench: &mut Bench, client: &mut Client, line: &str) -> String {
    client.send(&[line]);
    bench.read(client, |text| text.ends_with("\r\n"))
}

/// A client for which the replica has answered: until its link is ready, the master does.
fn reader(bench: &mut Bench) -> Client {
    let mut client = bench.connect();
    bench.until("the replica answers", |bench| ask(bench, &mut client, "GET a") == "+replica\r\n");
    client
}

#[test]
fn reads_are_spread_by_weight() {
    let mut bench = bench(SHARED);
    let mut client = reader(&mut bench);
    let mut count = |bench: &mut Bench| {
        let answers: Vec<String> = (0..128).map(|_| ask(bench, &mut client, "GET a")).collect();
        answers.iter().filter(|answer| *answer == "+replica\r\n").count()
    };
    let shared = count(&mut bench);
    // While a replica is not ready the master takes its turn.
    assert!((32..=96).contains(&shared), "{shared} of 128");
    assert_eq!(bench.shards[REPLICA].greetings[2], "POLLUX READ 0-0 1000");
    // It is changed while clients are served.
    bench.change_settings(&[], 1);
    bench.turn();
    assert_eq!(count(&mut bench), 0);
}

#[test]
fn only_reads_go_to_replicas() {
    let mut bench = bench(REPLICAS_ONLY);
    let mut client = reader(&mut bench);
    for line in ["SET a 1", "EVAL x 1 a", "HSCAN a 0", "GETDEL a"] {
        assert_eq!(ask(&mut bench, &mut client, line), "+master\r\n", "{line}");
    }
    // What it reads now must not be older than the keys that it watches.
    assert_eq!(ask(&mut bench, &mut client, "WATCH a"), "+master\r\n");
    for _ in 0..20 {
        assert_eq!(ask(&mut bench, &mut client, "GET a"), "+master\r\n");
    }
    let mut other = bench.connect();
    bench.until("each replica has answered its part", |bench| {
        ask(bench, &mut other, "EXISTS a b");
        bench.heard(REPLICA).contains(&"exists a".to_owned())
            && bench.heard(3).contains(&"exists b".to_owned())
    });
}

#[test]
fn a_client_that_tracks_keys_reads_from_masters() {
    let mut bench = bench(REPLICAS_ONLY);
    let mut client = reader(&mut bench);
    assert_eq!(ask(&mut bench, &mut client, "CLIENT TRACKING ON"), "+OK\r\n");
    for _ in 0..20 {
        assert_eq!(ask(&mut bench, &mut client, "GET a"), "+master\r\n");
    }
    assert_eq!(ask(&mut bench, &mut client, "CLIENT TRACKING OFF"), "+OK\r\n");
    bench.until("the replica answers again", |bench| {
        ask(bench, &mut client, "GET a") == "+replica\r\n"
    });
}

#[test]
fn a_client_reads_its_own_writes() {
    let mut bench = bench(SHARED);
    let mut client = reader(&mut bench);
    bench.shards[MASTER].position = 7;
    assert_eq!(ask(&mut bench, &mut client, "SET a 1"), "+master\r\n");
    for _ in 0..40 {
        assert_eq!(ask(&mut bench, &mut client, "GET a"), "+master\r\n");
    }
    let terms = "POLLUX READ 1-7 1000".to_owned();
    assert!(bench.shards[REPLICA].greetings.contains(&terms), "the replica was asked as well");
    bench.shards[REPLICA].position = 7;
    bench.until("the replica has it", |bench| ask(bench, &mut client, "GET a") == "+replica\r\n");
}

#[test]
fn a_write_does_not_overtake_a_read() {
    let mut bench = bench(REPLICAS_ONLY);
    let mut client = reader(&mut bench);
    bench.answers(REPLICA, |_| None);
    let before = bench.heard(REPLICA).len();
    client.send(&["GET a", "SET a 1", "GET a"]);
    bench.until("the replica is asked", |bench| bench.heard(REPLICA).len() > before);
    bench.turn();
    assert!(!bench.heard(MASTER).contains(&"SET a 1".to_owned()), "the read could see it");
    // Its answer, and how new that is.
    bench.shards[REPLICA].say("+old\r\n+1-0\r\n");
    bench.expect(&mut client, "+old\r\n+master\r\n+master\r\n");
}

#[test]
fn the_master_answers_for_a_replica_that_is_gone_or_hangs() {
    for is_gone in [true, false] {
        let mut bench = bench(REPLICAS_ONLY);
        let mut client = reader(&mut bench);
        bench.answers(REPLICA, |_| None);
        let before = bench.heard(REPLICA).len();
        client.send(&["GET a"]);
        bench.until("the replica is asked", |bench| bench.heard(REPLICA).len() > before);
        if is_gone {
            bench.shards[REPLICA].hang_up();
        }
        bench.expect(&mut client, "+master\r\n");
        // Nobody asks it again at once.
        assert_eq!(ask(&mut bench, &mut client, "GET a"), "+master\r\n");
    }
}

#[test]
fn a_replica_that_is_no_longer_in_the_routes_gets_no_reads() {
    let mut bench = bench(REPLICAS_ONLY);
    let mut client = reader(&mut bench);
    bench.change_routes(|routes| routes.shards[MASTER].replicas.clear());
    bench.until("its link is closed", |bench| bench.shards[REPLICA].left == 1);
    assert_eq!(ask(&mut bench, &mut client, "GET a"), "+master\r\n");
}

#[test]
fn info_tells_who_has_answered() {
    let mut bench = bench(REPLICAS_ONLY);
    let mut client = reader(&mut bench);
    for shard in 0..3 {
        bench.answers(shard, |_| Some("$7\r\n# One\r\n\r\n".to_owned()));
    }
    bench.until("the reads are counted", |bench| {
        client.send(&["INFO"]);
        let page = bench.read(&mut client, |text| text.ends_with("\r\n\r\n"));
        page.contains("# Reads\r\n") && page.contains("node-102:role=replica,reads=1\r\n")
    });
    client.send(&["INFO server"]);
    let page = bench.read(&mut client, |text| text.ends_with("\r\n\r\n"));
    assert!(!page.contains("# Reads"), "{page}");
}
