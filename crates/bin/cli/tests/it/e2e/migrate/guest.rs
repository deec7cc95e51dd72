//! A migration leaves no fence behind, and keeps the libraries of other applications.

use std::fs;

use testkit::client::Client;
use testkit::differential::RedisServer;
use testkit::site::Site;

use super::{POLLUX, redis, send, text, wait_for};

/// Loads a library with one function, which returns the library's name.
fn load(address: &str, library: &str, function: &str) {
    let code = format!(
        "#!lua name={library}\nredis.register_function('{function}', function() return '{library}' end)"
    );
    let reply = Client::connect(address).unwrap().call(&[b"FUNCTION", b"LOAD", code.as_bytes()]);
    assert_eq!(reply.unwrap().as_bytes(), Some(library.as_bytes()));
}

#[test]
fn own_libraries_stay_and_the_way_back_lifts_every_fence() {
    let Some(server) = redis("--repl-diskless-sync-delay 0") else { return };
    let (old, dir) = (server.address(), tempfile::tempdir().unwrap());
    let conf = format!("replicaof {}\n", old.replace(':', " "));
    let files = ["rewritten", "untouched"].map(|name| dir.path().join(name));
    let replicas = files.each_ref().map(|file| {
        fs::write(file, &conf).unwrap();
        RedisServer::start_with_file(file).unwrap()
    });
    let site = Site::running(POLLUX, &["--edition", "single"]);
    let new = site.endpoint();
    wait_for(&old, "SET cart:1 a; WAIT 2 100", "2");
    load(&new, "own", "shared");
    load(&old, "rival", "shared");
    load(&old, "v1", "add");
    load(&old, "gone", "unused");
    let plan = site.run_line(&format!("migrate start default --from redis://{old} --keys cart:*"));
    assert!(plan.contains("the same names: own") && plan.contains("three reads"), "{plan}");
    send(&old, "FUNCTION DELETE v1; FUNCTION DELETE gone");
    load(&old, "v2", "add");
    send(&old, "ACL SETUSER default -eval");
    let cutover = "migrate cutover default --stop-all-writers";
    let plan = site.run_line(&format!("{cutover} --dry-run"));
    assert!(plan.contains("no rollback while the source refuses EVAL"), "{plan}");
    send(&old, "ACL SETUSER default +eval");
    let mut subscriber = Client::connect(&old).unwrap();
    subscriber.say("SUBSCRIBE news");
    let told = site.run_line(cutover);
    assert!(told.contains("do not reach 1 subscriber") && !told.contains("no rollback"), "{told}");
    let mut reader = Client::connect(&replicas[0].address()).unwrap();
    reader.say("GET cart:1");
    let plan = site.run_line("migrate finish default --dry-run");
    assert!(plan.contains("1 client (127.0.0.1) last read from the source"), "{plan}");
    assert_eq!([text(&new, "FCALL add 0"), text(&new, "FCALL shared 0")], ["v2", "own"]);
    assert_eq!(text(&new, "FCALL unused 0"), "ERR");

    let fence = "CONFIG GET min-replicas-to-write";
    replicas.iter().for_each(|it| wait_for(&it.address(), fence, "1000000"));
    assert_eq!(text(&replicas[0].address(), "CONFIG REWRITE"), "OK");
    send(&new, "SET cart:1 b");
    wait_for(&replicas[0].address(), "GET cart:1", "b");
    site.run_line("migrate back default");
    for replica in &replicas {
        assert_eq!(text(&replica.address(), fence), "min-replicas-to-write 0");
    }
    let [rewritten, untouched] = files.map(|file| fs::read_to_string(file).unwrap());
    assert!(!rewritten.contains("to-write 1000000"), "{rewritten}");
    assert_eq!(untouched, conf);
}
