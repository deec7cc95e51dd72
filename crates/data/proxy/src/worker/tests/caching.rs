//! Client-side caching: what shards are asked to remember, and what clients are told.

use super::bench::{Bench, Client};

const EVERYTHING: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// What a shard says when this key has changed, and a client in RESP3 hears.
fn changed(key: &str) -> String {
    format!(">2\r\n$10\r\ninvalidate\r\n*1\r\n${}\r\n{key}\r\n", key.len())
}

/// A client that speaks RESP3.
fn connect(bench: &mut Bench) -> Client {
    let mut client = bench.connect();
    client.send(&["HELLO 3"]);
    bench.read(&mut client, |text| text.ends_with("modules\r\n*0\r\n"));
    client
}

#[test]
fn a_client_hears_of_what_it_has_read() {
    let mut bench = Bench::new(&[]);
    let mut client = connect(&mut bench);
    client.send(&["CLIENT TRACKING ON NOLOOP", "GET a", "CLIENT GETREDIR"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n:0\r\n");
    assert_eq!(bench.shards[2].greetings[1], "POLLUX SERVE default 0 3 ON NOLOOP");
    bench.shards[2].say(&changed("a"));
    bench.expect(&mut client, &changed("a"));
    // Nobody knows any more what it has read.
    bench.shards[2].hang_up();
    bench.expect(&mut client, EVERYTHING);
    client.send(&["CLIENT TRACKING OFF", "GET a"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    assert_eq!(bench.shards[2].greetings.last().unwrap(), "POLLUX SERVE default 0 3");
}

#[test]
fn a_new_master_remembers_nothing() {
    let mut bench = Bench::new(&[]);
    let mut client = connect(&mut bench);
    client.send(&["CLIENT TRACKING ON", "GET a"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    let successor = bench.routes.shards[0].master.clone().unwrap();
    bench.change_routes(|routes| {
        routes.shards[2].master.as_mut().unwrap().address = successor.address;
    });
    // Once when the new master is known, and once when the former one can say no more.
    bench.expect(&mut client, &EVERYTHING.repeat(2));
    client.send(&["GET a"]);
    bench.expect(&mut client, "+OK\r\n");
    assert_eq!(bench.heard(0), ["GET a"]);
}

#[test]
fn a_change_is_told_behind_the_reply_that_it_makes_outdated() {
    let mut bench = Bench::new(&[]);
    bench.answers(0, |_| None);
    let mut client = connect(&mut bench);
    client.send(&["CLIENT TRACKING ON", "GET b", "GET a"]);
    bench.expect(&mut client, "+OK\r\n");
    bench.until("the reply to the second is here", |bench| {
        bench.worker.relay.clients.iter().any(|client| client.replies.has_early())
    });
    bench.shards[2].say(&changed("a"));
    bench.expect(&mut client, &changed("a"));
    bench.shards[0].say("$1\r\nb\r\n");
    bench.expect(&mut client, &format!("$1\r\nb\r\n+OK\r\n{}", changed("a")));
}

#[test]
fn caching_is_said_with_the_command_that_it_is_for() {
    let mut bench = Bench::new(&[]);
    let mut client = connect(&mut bench);
    client.send(&["CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES", "GET a", "GET a"]);
    bench.expect(&mut client, &"+OK\r\n".repeat(4));
    assert_eq!(bench.heard(2), ["CLIENT CACHING YES", "GET a", "GET a"]);
    bench.answers(2, |words| {
        let reply = if words == "EXEC" { "*1\r\n:1\r\n" } else { "+QUEUED\r\n" };
        Some(reply.to_owned())
    });
    client.send(&["CLIENT CACHING YES", "MULTI", "GET a", "EXEC", "CLIENT CACHING NO"]);
    bench.expect(
        &mut client,
        "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n-ERR CLIENT CACHING NO is only valid when tracking is \
         enabled in OPTOUT mode.\r\n",
    );
    assert_eq!(bench.heard(2)[3..], ["CLIENT CACHING YES", "MULTI", "GET a", "EXEC"]);
}

#[test]
fn all_shards_tell_of_prefixes() {
    let mut bench = Bench::new(&[]);
    let mut client = connect(&mut bench);
    client.send(&["CLIENT TRACKING ON BCAST PREFIX x"]);
    bench.expect(&mut client, "+OK\r\n");
    for shard in &bench.shards[..3] {
        assert_eq!(shard.greetings[1], "POLLUX SERVE default 0 3 ON BCAST PREFIX x");
    }
    bench.shards[1].say(&changed("xy"));
    bench.expect(&mut client, &changed("xy"));
    // What has changed while a shard was not heard is not known.
    bench.shards[1].hang_up();
    bench.expect(&mut client, &EVERYTHING.repeat(2));
    client.send(&["CLIENT TRACKING ON BCAST PREFIX z"]);
    bench.expect(&mut client, "+OK\r\n");
    assert_eq!(bench.heard(0), ["CLIENT TRACKING ON BCAST PREFIX z"]);
}

#[test]
fn another_client_can_be_told() {
    let mut bench = Bench::with_threads(&[], 2);
    let mut listener = bench.connect_to_other();
    listener.send(&["CLIENT ID", "SUBSCRIBE __redis__:invalidate"]);
    bench.read(&mut listener, |text| text.ends_with(":1\r\n") && text.len() > 10);
    let mut reader = bench.connect();
    reader.send(&["CLIENT TRACKING ON REDIRECT 9", "CLIENT TRACKING ON REDIRECT 1", "GET a"]);
    let missing = "-ERR The client ID you want redirect to does not exist\r\n";
    bench.expect(&mut reader, &format!("{missing}+OK\r\n+OK\r\n"));
    bench.shards[2].say(&changed("a"));
    let told = "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\na\r\n";
    bench.expect(&mut listener, told);
    drop(listener);
    bench.until("it is gone", |bench| bench.others[0].relay.clients.iter().count() == 0);
    bench.shards[2].say(&changed("a"));
    bench.until("the reader knows", |bench| {
        let mut clients = bench.worker.relay.clients.iter();
        clients.any(|client| client.tracked().is_some_and(|it| it.is_redirect_broken))
    });
}
