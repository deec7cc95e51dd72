//! Pollux beside the current releases of Redis and Valkey: their newer commands, their images, and their stream of writes.

use testkit::client::{Client, Response};
use testkit::differential::{Duel, Peer, Script};
use testkit::wait::until;

use crate::idempotence::{copy, send};
use crate::interop::{ask, assert_equal, come_to_rest, connect, replicaof, write_some};
use crate::save::with_node;
use crate::server::Server;

const STEPS: usize = 3000;

fn call(client: &mut Client, words: &[Vec<u8>]) -> Response {
    client.call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap()
}

#[test]
fn newer_commands_get_the_same_replies() {
    for peer in Peer::ALL {
        let (server, pollux) = (peer.start().unwrap(), Server::start());
        let (mut theirs, mut ours) = (connect(&server.address()), pollux.connect());
        for words in peer.newer_commands(1, 10 * STEPS) {
            match (call(&mut theirs, &words), call(&mut ours, &words)) {
                // Pollux has the error texts of Redis.
                (Response::Error(_), Response::Error(_)) if peer == Peer::Valkey => {}
                (expected, found) => {
                    assert_eq!(found, expected, "{peer:?}: {}", words.join(&b' ').escape_ascii());
                }
            }
        }
        assert_equal(&server.address(), pollux.address());
    }
}

#[test]
fn commands_are_described_in_our_own_words() {
    for peer in Peer::ALL {
        let server = peer.start().unwrap();
        crate::metadata::assert_own_words(Server::start().address(), &server.address());
    }
}

/// Writes all types with old and newer commands. Then a field has a deadline, and a group has pending entries.
fn write(master: &mut Client, peer: Peer, seed: u64) {
    write_some(master, seed, STEPS);
    ask(master, "SELECT 0");
    peer.newer_commands(seed, STEPS).iter().for_each(|words| drop(call(master, words)));
    assert_eq!(ask(master, "HSETEX h EXAT 4000000000 FIELDS 1 a 1"), ":1\r\n");
    ask(master, "XGROUP CREATE jobs g 0 MKSTREAM");
    ask(master, &format!("XADD jobs {seed} a 1"));
    ask(master, "XREADGROUP GROUP g alice STREAMS jobs >");
}

/// Compares the details that [`assert_equal`] leaves out.
fn assert_equal_details(theirs: &mut Client, ours: &mut Client) {
    for question in ["HPEXPIRETIME h FIELDS 3 a b c", "XPENDING jobs g"] {
        assert_eq!(ask(ours, question), ask(theirs, question), "{question}");
    }
}

#[test]
fn their_image_and_their_writes_arrive() {
    for peer in Peer::ALL {
        let (server, dir) = (peer.start().unwrap(), tempfile::tempdir().unwrap());
        let mut master = connect(&server.address());
        write(&mut master, peer, 1);
        with_node(dir.path(), |address, replica| {
            replicaof(replica, &server.address());
            for seed in 2..5 {
                come_to_rest(&mut master, replica);
                assert_equal(&server.address(), address);
                assert_equal_details(&mut master, replica);
                write(&mut master, peer, seed);
            }
        });
    }
}

#[test]
fn deadlines_that_only_valkey_accepts_arrive() {
    let (server, dir) = (Peer::Valkey.start().unwrap(), tempfile::tempdir().unwrap());
    let mut master = connect(&server.address());
    let never = |field| format!("HSETEX h PXAT {} FIELDS 1 {field} 1", i64::MAX);
    assert_eq!(ask(&mut master, &never("loaded")), ":1\r\n");
    with_node(dir.path(), |address, replica| {
        replicaof(replica, &server.address());
        come_to_rest(&mut master, replica);
        for write in [
            &never("followed"),
            "HSET h a 1",
            "HSETEX h EXAT 4000000000 FIELDS 2 b 1 c 1",
            "HEXPIREAT h 3900000000 XX LT FIELDS 2 a b",
            "HEXPIREAT h 4100000000 GT XX FIELDS 2 a c",
        ] {
            assert!(ask(&mut master, write).ends_with(":1\r\n"), "{write}");
        }
        come_to_rest(&mut master, replica);
        assert_equal(&server.address(), address);
        assert_equal_details(&mut master, replica);
    });
}

#[test]
fn each_follows_the_newer_commands_of_the_other() {
    for (peer, other) in [(Peer::Redis, Peer::Valkey), (Peer::Valkey, Peer::Redis)] {
        let (server, dir) = (peer.start().unwrap(), tempfile::tempdir().unwrap());
        let mut replica = connect(&server.address());
        with_node(dir.path(), |address, master| {
            replicaof(&mut replica, address);
            until("the link is up", || ask(&mut replica, "INFO").contains("link_status:up"));
            write(master, other, 1);
            come_to_rest(master, &mut replica);
            assert_equal(&server.address(), address);
            assert_equal_details(&mut replica, master);
        });
    }
}

#[test]
fn their_payloads_are_restored() {
    for peer in Peer::ALL {
        let (server, pollux) = (peer.start().unwrap(), Server::start());
        let (mut theirs, mut ours) = (connect(&server.address()), pollux.connect());
        write(&mut theirs, peer, 1);
        let address = pollux.address().replace(':', " ");
        let copied = ask(&mut theirs, &format!("MIGRATE {address}  0 60000 COPY KEYS h jobs"));
        assert_eq!(copied, "+OK\r\n", "{peer:?}");
        assert_equal_details(&mut theirs, &mut ours);
    }
}

#[test]
fn all_commands_get_the_same_replies() {
    for peer in Peer::ALL {
        let (server, pollux) =
            (peer.start().unwrap(), Server::start_with(&[("enable-debug-command", "local")]));
        let duel = Duel { redis: server.address(), pollux: pollux.address().to_owned() };
        for seed in 1..4 {
            let found =
                duel.run(&Script::generate_for(Some(peer), seed, STEPS)).unwrap().differences;
            assert!(found.is_empty(), "{peer:?}: {}", found[0]);
        }
        // This comparison comes last, because it changes the settings of the peer.
        let found = crate::uses::differences(&server.address(), Some(peer), 1);
        assert!(found.is_empty(), "{peer:?}: {found:#?}");
    }
}

#[test]
fn messages_of_producers_come_from_redis_and_go_back() {
    let (server, dir) = (Peer::Redis.start().unwrap(), tempfile::tempdir().unwrap());
    let mut redis = connect(&server.address());
    let loaded = send(&mut redis, "loaded");
    let auto = "XADD sent IDMPAUTO p * a 1";
    ask(&mut redis, auto);
    with_node(dir.path(), |address, pollux| {
        replicaof(pollux, &server.address());
        come_to_rest(&mut redis, pollux);
        let followed = send(&mut redis, "followed");
        // Redis passes this repetition on, and Pollux lacks its fingerprint.
        ask(&mut redis, auto);
        come_to_rest(&mut redis, pollux);
        assert_eq!(ask(pollux, "XINFO STREAM sent"), ask(&mut redis, "XINFO STREAM sent"));
        ask(pollux, "REPLICAOF NO ONE");
        assert_eq!([&send(pollux, "loaded"), &send(pollux, "followed")], [&loaded, &followed]);

        let dumped = send(pollux, "dumped");
        copy(pollux, &mut redis);
        assert_eq!(send(&mut redis, "dumped"), dumped);
        replicaof(&mut redis, address);
        come_to_rest(pollux, &mut redis);
        let returned = send(pollux, "returned");
        come_to_rest(pollux, &mut redis);
        ask(&mut redis, "REPLICAOF NO ONE");
        assert_eq!(send(&mut redis, "returned"), returned);
    });
}
