//! A worker between clients and shards.

mod access;
mod bench;
mod caching;
mod channels;
mod counts;
mod cut_off;
mod endpoint;
mod giving;
mod locks;
mod order;
mod peers;
mod pipelines;
mod replicas;
mod scripts;
mod waits;

use base::SlotSet;
use bench::Bench;

/// An error reply of the proxy, as far as it says what became of the command.
const UNKNOWN: &str = "-ERR shard-0 was lost: the command may have been carried out\r\n";

#[test]
fn requests_go_to_the_shards_of_their_keys() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, move |_| Some(format!(":{shard}\r\n")));
    }
    let mut client = bench.connect();
    client.send(&["GET a", "GET b", "PING", "SET c 1", "GET a"]);
    bench.expect(&mut client, ":2\r\n:0\r\n+PONG\r\n:1\r\n:2\r\n");
    assert_eq!(bench.heard(2), ["GET a", "GET a"]);
    let greetings = bench.shards[1].greetings.clone();
    let cluster = "00000000000000000000000000000001";
    let hello = format!("POLLUX HELLO 1 {cluster} shard-1 proxy-1 1 0 secret");
    assert_eq!(greetings, [hello, "POLLUX SERVE default 0 2".to_owned()]);
}

#[test]
fn a_silent_shard_delays_those_who_ask_it() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let (mut patient, mut other) = (bench.connect(), bench.connect());
    patient.send(&["GET b", "GET a"]);
    bench.until("both have asked", |bench| bench.heard(0).len() + bench.heard(2).len() == 2);
    other.send(&["GET a"]);
    bench.expect(&mut other, "+OK\r\n");
    bench.expect(&mut patient, "");
    bench.shards[0].say("$1\r\nb\r\n");
    bench.expect(&mut patient, "$1\r\nb\r\n+OK\r\n");
}

#[test]
fn what_a_node_does_not_serve_is_asked_elsewhere() {
    let mut bench = Bench::new(&[]);
    // Clients reach the master of shard 1 at this address.
    bench.answers(0, |_| Some("-MOVED 3300 127.0.0.1:7001\r\n".to_owned()));
    bench.answers(1, |words| Some(format!("+{words}\r\n")));
    let mut client = bench.connect();
    client.send(&["SET b 1", "SET b 2"]);
    bench.expect(&mut client, "+SET b 1\r\n+SET b 2\r\n");
    client.send(&["GET b"]);
    bench.expect(&mut client, "+GET b\r\n");
    assert_eq!(bench.heard(0).len(), 2, "it is asked no more");
}

#[test]
fn a_node_that_cannot_serve_yet_is_asked_again() {
    let mut bench = Bench::new(&[]);
    let mut refusals = 3;
    bench.answers(0, move |_| {
        refusals -= 1;
        let text = if refusals >= 0 { "-LOADING Redis is loading\r\n" } else { ":1\r\n" };
        Some(text.to_owned())
    });
    let mut client = bench.connect();
    client.send(&["INCR b"]);
    bench.expect(&mut client, ":1\r\n");
}

#[test]
fn later_requests_do_not_overtake_one_that_was_refused() {
    let mut bench = Bench::new(&[]);
    let mut is_loading = true;
    bench.answers(0, move |_| {
        let text = if is_loading { "-LOADING Redis is loading\r\n" } else { "+OK\r\n" };
        is_loading = false;
        Some(text.to_owned())
    });
    let mut client = bench.connect();
    client.send(&["SET b 1"]);
    bench.until("it was refused", |bench| bench.worker.relay.retries.next_ms().is_some());
    client.send(&["SET b 2"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    assert_eq!(bench.heard(0), ["SET b 1", "SET b 1", "SET b 2"]);
}

#[test]
fn requests_in_another_database_wait_for_those_before() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| (!words.starts_with("MOVE")).then(|| "+OK\r\n".to_owned()));
    let mut client = bench.connect();
    client.send(&["MOVE a 1", "SELECT 1", "GET a"]);
    bench.until("the first is asked", |bench| !bench.heard(2).is_empty());
    bench.turn();
    assert_eq!(bench.heard(2), ["MOVE a 1"]);
    bench.shards[2].say(":1\r\n");
    bench.expect(&mut client, ":1\r\n+OK\r\n+OK\r\n");
}

#[test]
fn of_a_lost_link_only_reads_are_repeated() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = bench.connect();
    client.send(&["GET b", "INCR b", "GET b"]);
    bench.until("all are asked", |bench| bench.heard(0).len() == 3);
    bench.answers(0, |words| Some(format!("+{words}\r\n")));
    bench.shards[0].hang_up();
    bench.expect(&mut client, &format!("+GET b\r\n{UNKNOWN}+GET b\r\n"));
    assert_eq!(bench.heard(0)[3..], ["GET b", "GET b"]);
}

#[test]
fn a_request_that_breaks_its_link_is_not_repeated_for_ever() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = bench.connect();
    client.send(&["GET b"]);
    bench.until("it is asked", |bench| bench.heard(0).len() == 1);
    bench.shards[0].hang_up();
    bench.until("it is asked again", |bench| bench.heard(0).len() == 2);
    bench.skip(11_000);
    bench.shards[0].hang_up();
    let text = "shard-0 has had no master for 10 s: the command was not carried out";
    bench.expect(&mut client, &format!("-CLUSTERDOWN {text}\r\n"));
}

#[test]
fn a_client_that_has_filled_the_queue_of_a_shard_has_to_wait() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = bench.connect();
    let set = format!("MSET a 1 b {}", "x".repeat(9 << 20));
    bench.send_all(&mut client, &[&set, &set, "GET c"]);
    bench.until("both are asked", |bench| bench.shards[0].heard.len() == 2);
    bench.turn();
    assert!(bench.heard(1).is_empty(), "nothing more is asked");
    bench.shards[0].say("+OK\r\n+OK\r\n");
    bench.expect(&mut client, "+OK\r\n+OK\r\n+OK\r\n");
}

#[test]
fn clients_go_on_when_the_link_is_lost_that_they_have_filled() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = bench.connect();
    let set = format!("SET b {}", "x".repeat(9 << 20));
    bench.send_all(&mut client, &[&set, &set, "PING"]);
    bench.until("both are asked", |bench| bench.shards[0].heard.len() == 2);
    bench.expect(&mut client, "");
    bench.shards[0].hang_up();
    bench.expect(&mut client, &format!("{UNKNOWN}{UNKNOWN}+PONG\r\n"));
}

#[test]
fn requests_wait_for_a_master() {
    let mut bench = Bench::new(&[]);
    let master = bench.routes.shards[0].master.take();
    bench.change_routes(|_| {});
    let mut client = bench.connect();
    client.send(&["SET b 1", "PING"]);
    bench.until("it waits", |bench| !bench.worker.relay.links.to_send.is_empty());
    assert!(bench.heard(0).is_empty());
    bench.change_routes(|routes| routes.shards[0].master = master);
    bench.expect(&mut client, "+OK\r\n+PONG\r\n");
}

#[test]
fn commands_over_several_shards_have_one_reply() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, move |words| match words {
            "MGET a" => Some("*1\r\n$1\r\n1\r\n".to_owned()),
            "MGET b" => Some("*1\r\n$-1\r\n".to_owned()),
            other => Some(format!("-ERR {shard} heard {other}\r\n")),
        });
    }
    let mut client = bench.connect();
    client.send(&["MGET b a", "PING"]);
    bench.expect(&mut client, "*2\r\n$-1\r\n$1\r\n1\r\n+PONG\r\n");
    client.send(&["RENAME a b"]);
    bench.expect(&mut client, "-CROSSSLOT Keys in request don't hash to the same slot\r\n");
}

#[test]
fn a_transaction_goes_in_one_piece() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| {
        let reply = match words {
            "MULTI" => "+OK\r\n",
            "EXEC" => "*2\r\n+OK\r\n:2\r\n",
            _ => "+QUEUED\r\n",
        };
        Some(reply.to_owned())
    });
    let mut client = bench.connect();
    client.send(&["MULTI", "SET a 1", "INCR a"]);
    bench.expect(&mut client, "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    assert!(bench.heard(2).is_empty(), "nothing is asked before EXEC");
    client.send(&["EXEC"]);
    bench.expect(&mut client, "*2\r\n+OK\r\n:2\r\n");
    assert_eq!(bench.heard(2), ["MULTI", "SET a 1", "INCR a", "EXEC"]);

    client.send(&["MULTI", "SET a 1", "SET b 1", "EXEC"]);
    let refused = "+OK\r\n+QUEUED\r\n-CROSSSLOT Keys in request don't hash to the same slot\r\n\
        -EXECABORT Transaction discarded because of previous errors.\r\n";
    bench.expect(&mut client, refused);
}

#[test]
fn a_lost_watch_counts_as_a_change() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&["WATCH a"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.shards[2].hang_up();
    bench.until("the link is lost", |bench| {
        let mut clients = bench.worker.relay.clients.iter();
        clients.any(|client| client.watch.as_ref().is_some_and(|watch| watch.is_broken))
    });
    client.send(&["MULTI", "SET a 1", "EXEC", "GET a"]);
    bench.expect(&mut client, "+OK\r\n+QUEUED\r\n*-1\r\n+OK\r\n");
}

#[test]
fn an_unanswered_watch_outlives_its_link() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["WATCH a", "MULTI", "EXEC"]);
    bench.until("the shard has the WATCH", |bench| bench.heard(2).len() == 1);
    bench.answers(2, |words| Some(if words == "EXEC" { "*0\r\n" } else { "+OK\r\n" }.to_owned()));
    bench.shards[2].hang_up();
    bench.expect(&mut client, "+OK\r\n+OK\r\n*0\r\n");
    assert_eq!(bench.heard(2), ["WATCH a", "WATCH a", "MULTI", "EXEC"]);
}

#[test]
fn a_redirected_watch_begins_at_the_new_shard() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| Some("-MOVED 3300 127.0.0.1:7001\r\n".to_owned()));
    bench.answers(1, |words| Some(if words == "EXEC" { "*0\r\n" } else { "+OK\r\n" }.to_owned()));
    let mut client = bench.connect();
    client.send(&["WATCH b", "MULTI", "EXEC"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n*0\r\n");
    assert_eq!(bench.heard(1), ["WATCH b", "MULTI", "EXEC"]);
}

#[test]
fn nobody_waits_behind_a_client_that_blocks() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| (!words.starts_with("BLPOP")).then(|| "+OK\r\n".to_owned()));
    let (mut blocked, mut other) = (bench.connect(), bench.connect());
    blocked.send(&["BLPOP a 0"]);
    bench.until("it blocks", |bench| bench.heard(2).len() == 1);
    other.send(&["GET a"]);
    bench.expect(&mut other, "+OK\r\n");
    // Who goes takes its request along: nothing is popped for it.
    drop(blocked);
    bench.until("the link is closed", |bench| bench.shards[2].left == 1);
}

#[test]
fn a_script_that_holds_its_link_up_can_be_ended() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |words| (!words.starts_with("EVAL")).then(|| "+OK\r\n".to_owned()));
    let (mut busy, mut other) = (bench.connect(), bench.connect());
    busy.send(&["EVAL x 0"]);
    bench.until("the script runs", |bench| bench.heard(0).len() == 1);
    other.send(&["SCRIPT KILL"]);
    bench.expect(&mut other, "+OK\r\n");
    bench.expect(&mut busy, "");
}

#[test]
fn who_has_blocked_for_long_waits_for_the_next_master_too() {
    const HOUR_MS: u64 = 3_600_000;
    const POPPED: &str = "*2\r\n$1\r\na\r\n$1\r\nx\r\n";
    let are_ready = |bench: &Bench| {
        let mut links = bench.worker.relay.links.iter().map(|(_, link)| &link.connection);
        links.all(|connection| connection.as_ref().is_some_and(|node| node.greetings == 0))
    };
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["BLPOP a 0"]);
    bench.until("it blocks", |bench| bench.heard(2).len() == 1 && are_ready(bench));
    bench.skip(HOUR_MS);
    // The slot has moved. Clients reach the master of shard 1 at this address.
    bench.answers(1, |_| Some(POPPED.to_owned()));
    bench.shards[2].say("-MOVED 15495 127.0.0.1:7001\r\n");
    bench.expect(&mut client, POPPED);

    // The same where several shards are asked in turn, because a node refuses the peek.
    bench.answers(0, |_| None);
    let mut replies = ["*-1\r\n", "-LOADING Redis is loading\r\n", POPPED].into_iter();
    bench.answers(
        1,
        move |words| if words.contains("PEEK") { None } else { replies.next().map(str::to_owned) },
    );
    client.send(&["BLPOP a b 0"]);
    bench.until("the other is asked", |bench| bench.heard(0).len() == 1 && are_ready(bench));
    bench.skip(HOUR_MS);
    bench.shards[0].say("-ERR timeout is not a float or out of range\r\n");
    bench.expect(&mut client, POPPED);
}

#[test]
fn messages_follow_their_confirmation() {
    const MESSAGE: &str = "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n";
    let mut bench = Bench::new(&[]);
    for shard in [1, 2] {
        bench.answers(shard, |words| {
            let name = words.strip_prefix("SUBSCRIBE ")?;
            let confirmed = format!(">3\r\n$9\r\nsubscribe\r\n$1\r\n{name}\r\n:1\r\n");
            let message = format!(">3\r\n$7\r\nmessage\r\n$1\r\n{name}\r\n$2\r\nhi\r\n");
            Some(confirmed + &message)
        });
    }
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a c"]);
    let expect =
        "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:2\r\n";
    let is_whole = |text: &str| text.len() == expect.len() + 2 * MESSAGE.len();
    let text = bench.read(&mut client, is_whole);
    assert!(text.starts_with(expect) && text.contains(MESSAGE), "{text:?}");
    client.send(&["GET a"]);
    bench.expect(
        &mut client,
        "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context\r\n",
    );
    // A subscriber whose shard breaks is subscribed again.
    bench.shards[2].hang_up();
    bench.expect(&mut client, MESSAGE);
}

#[test]
fn messages_do_not_pile_up_before_a_confirmation() {
    let mut bench = Bench::new(&[("client-output-buffer-limit", "pubsub 1kb 0 0")]);
    bench.answers(0, |_| None);
    bench.answers(2, |_| {
        let message = format!(">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$900\r\n{}\r\n", "x".repeat(900));
        Some(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n".to_owned() + &message.repeat(2))
    });
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a b"]);
    bench.until("a client", |bench| bench.worker.relay.clients.iter().count() == 1);
    bench.until("it is closed", |bench| bench.worker.relay.clients.iter().count() == 0);
    bench.expect(&mut client, "");
}

#[test]
fn each_new_link_is_told_once_what_a_client_listens_to() {
    const CONFIRMED: &str = "3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| Some(format!(">{CONFIRMED}")));
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a"]);
    bench.expect(&mut client, &format!("*{CONFIRMED}"));
    bench.answers(2, |_| None);
    for links in 1..4 {
        bench.shards[2].hang_up();
        bench.until("a new link", |bench| bench.heard(2).len() > links);
    }
    assert_eq!(bench.heard(2), ["SUBSCRIBE a"; 4]);
}

#[test]
fn a_subscription_that_is_not_confirmed_follows_its_slot() {
    const CONFIRMED: &str = "3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    const MESSAGE: &str = "3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(1, |_| Some(format!(">{CONFIRMED}")));
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a"]);
    bench.until("it is asked", |bench| bench.heard(2).len() == 1);
    bench.change_routes(|routes| {
        routes.shards.pop();
        for (place, shard) in routes.shards.iter_mut().enumerate() {
            shard.slots = SlotSet::part(place, 2);
        }
    });
    bench.until("it has moved", |bench| bench.heard(1) == ["SUBSCRIBE a"]);
    // The former shard is gone, and says nothing any more.
    bench.skip(2_000);
    bench.expect(&mut client, &format!("*{CONFIRMED}"));
    bench.shards[1].say(&format!(">{MESSAGE}"));
    bench.expect(&mut client, &format!("*{MESSAGE}"));
}

#[test]
fn users_and_databases_have_links_of_their_own() {
    let mut bench = Bench::new(&[("requirepass", "x")]);
    let mut client = bench.connect();
    client.send(&["GET a", "AUTH y", "AUTH x", "SELECT 3", "GET a"]);
    bench.expect(
        &mut client,
        "-NOAUTH Authentication required.\r\n-WRONGPASS invalid username-password pair or user is \
         disabled.\r\n+OK\r\n+OK\r\n+OK\r\n",
    );
    assert_eq!(bench.shards[2].greetings[1], "POLLUX SERVE default 3 2");
}

#[test]
fn a_client_cannot_speak_for_the_proxy() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&["POLLUX SERVE admin 0 2"]);
    let expect =
        "-ERR unknown command 'POLLUX', with args beginning with: 'SERVE' 'admin' '0' '2' \r\n";
    bench.expect(&mut client, expect);
    assert!(bench.shards.iter().all(|shard| shard.greetings.is_empty()));
}

#[test]
fn a_client_that_has_said_everything_hears_everything() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&["GET a", "GET b", "QUIT", "GET c"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n+OK\r\n");
    bench.until("it is closed", |bench| bench.worker.relay.clients.iter().count() == 0);
    assert!(bench.heard(1).is_empty(), "nothing behind QUIT is looked at");
}

#[test]
fn who_wants_no_replies_hears_them_after_reset() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    client.send(&["CLIENT REPLY OFF", "GET a", "PING", "MGET a b", "RESET", "GET a"]);
    bench.expect(&mut client, "+RESET\r\n+OK\r\n");
}

#[test]
fn clients_are_listed_and_killed() {
    let mut bench = Bench::new(&[]);
    let (mut one, mut other) = (bench.connect(), bench.connect());
    other.send(&["CLIENT SETNAME other"]);
    bench.expect(&mut other, "+OK\r\n");
    one.send(&["CLIENT LIST"]);
    let list = bench.read(&mut one, |text| text.ends_with("\n\r\n"));
    assert_eq!(list.matches(" addr=").count(), 2, "{list}");
    assert!(list.contains(" name=other ") && list.contains(" cmd=client|list "), "{list}");
    one.send(&["CLIENT KILL TYPE normal", "PING"]);
    bench.expect(&mut one, ":1\r\n+PONG\r\n");
    assert_eq!(bench.worker.relay.clients.iter().count(), 1);
}

#[test]
fn lists_of_clients_do_not_pile_up() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    bench.send_all(&mut client, &[&format!("CLIENT SETNAME {}", "x".repeat(100_000))]);
    bench.expect(&mut client, "+OK\r\n");
    let token = bench.worker.relay.clients.iter().next().unwrap().token;
    client.send(&["CLIENT LIST"; 1000]);
    let unread = |bench: &Bench| bench.worker.relay.net.output_pending(token);
    // The system may take some at any moment; below half of the bound the proxy goes on.
    bench.until("it leaves much unread", |bench| unread(bench) > 1 << 19);
    assert!(unread(&bench) < 2 << 20);
}

#[test]
fn a_paused_proxy_holds_what_may_write() {
    let mut bench = Bench::new(&[]);
    let (mut one, mut other) = (bench.connect(), bench.connect());
    one.send(&["CLIENT PAUSE 600000 WRITE"]);
    bench.expect(&mut one, "+OK\r\n");
    other.send(&["GET a", "SET a 1"]);
    bench.expect(&mut other, "+OK\r\n");
    assert_eq!(bench.heard(2), ["GET a"]);
    one.send(&["CLIENT UNPAUSE"]);
    bench.expect(&mut one, "+OK\r\n");
    bench.expect(&mut other, "+OK\r\n");
}
