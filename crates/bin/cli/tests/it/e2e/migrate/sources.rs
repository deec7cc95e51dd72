//! Migrates from each kind of source and back, under load. `MIGRATION_KILLS` and `MIGRATION_SECONDS` make the runs longer.

use std::fs;
use std::time::Instant;

use base::Slot;
use serde_json::Value;
use testkit::certificates::Authority;
use testkit::cluster::{self, is_ready, list};
use testkit::differential::{Peer, RedisServer};
use testkit::ports::free_address;
use testkit::site::{Site, is_in_sync, kill, master, pid};
use testkit::wait::eventually;

use super::load::Load;
use super::{POLLUX, json, redis, refused, send, text, wait_for};

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// The agent's child that copies the keys.
pub(super) fn copier(site: &Site) -> Option<u32> {
    let parent = format!("PPid:\t{}\n", site.pid_of("agent")?);
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let read = |name: &str| fs::read_to_string(entry.path().join(name)).ok();
        let is_copier =
            read("cmdline")?.contains("--migration") && read("status")?.contains(&parent);
        entry.file_name().to_str()?.parse().ok().filter(|_| is_copier)
    })
}

/// Kills the copying process, the last master, the first master, the agent and the config server in turn.
fn kill_one(site: &Site, turn: u64) {
    let whole = || {
        site.wait_instance("default", "all nodes in sync", |it| {
            list(&it["shards"]).iter().all(|shard| is_in_sync(shard) && !shard["master"].is_null())
                && (it["edition"] != "cluster" || is_ready(it))
        })
    };
    let instance = whole();
    let shards = list(&instance["shards"]);
    let victim = eventually("the process", || match turn % 5 {
        0 => copier(site),
        1 => shards.last().map(master).map(pid),
        2 => shards.first().map(master).map(pid),
        3 => site.pid_of("agent"),
        _ => site.leading_config_server(),
    });
    kill(victim);
    site.wait_instance("default", "the end of the process", |it| {
        list(&it["shards"])
            .iter()
            .flat_map(|shard| list(&shard["nodes"]))
            .all(|node| node["pid"] != victim)
    });
    whole();
}

/// `meanwhile` runs while the instance follows, and returns the masters of the source.
fn there_and_back(site: &Site, load: &Load, old: &str, meanwhile: impl FnOnce() -> Vec<String>) {
    let (endpoint, kills) = (site.endpoint(), setting("MIGRATION_KILLS", 3));
    // A switch would repair keys that were copied wrongly, and so hide the fault.
    let switch = |verb: &str| {
        let switched = json(site, &format!("migrate {verb} default"));
        assert_eq!(switched["comparison"]["differing"]["count"], 0, "{switched}");
        println!("{verb}: no writes for {} ms", switched["unavailable_ms"]);
    };
    load.fill(old);
    let masters = load.during(old, || {
        site.run_line(&format!("migrate start default --from redis://{old}"));
        assert_eq!(text(&endpoint, "SET early 1"), "READONLY");
        for turn in 0..kills {
            kill_one(site, turn);
            load.wait_for(300);
            site.run_line("migrate verify default");
        }
        let masters = meanwhile();
        load.wait_for(500);
        switch("cutover");
        masters
    });
    load.check(std::slice::from_ref(&endpoint));

    load.during(&endpoint, || {
        kill_one(site, 0);
        let begun = Instant::now();
        while begun.elapsed().as_secs() < setting("MIGRATION_SECONDS", 0) {
            load.wait_for(1000);
        }
        site.run_line("migrate verify default");
        masters.iter().for_each(|master| assert_eq!(text(master, "FLUSHALL"), "NOREPLICAS"));
        switch("back");
    });
    load.check(&masters);

    load.during(old, || switch("cutover"));
    site.run_line("migrate finish default");
    load.check(&[endpoint]);
    eventually("the end of the process", || copier(site).is_none().then_some(()));
}

fn from_one_server(site: &Site, old: &RedisServer, judge: RedisServer) {
    send(&old.address(), "CONFIG SET repl-diskless-sync-delay 0");
    there_and_back(site, &Load::new(judge), &old.address(), || vec![old.address()]);
}

#[test]
fn a_server_moves_to_shards_and_back_with_one_fork() {
    let Some((old, judge)) = redis("").zip(redis("")) else { return };
    from_one_server(&cluster::running(POLLUX, &["--shards", "2"]), &old, judge);
    assert!(text(&old.address(), "INFO stats").contains(r"total_forks:1\r"));
}

/// How often the server has run these commands.
fn calls(address: &str, commands: &[&str]) -> u64 {
    let statistics = text(address, "INFO commandstats");
    let of =
        |name: &&str| statistics.split_once(&format!("cmdstat_{name}:calls="))?.1.split_once(',');
    commands.iter().filter_map(of).map(|(count, _)| count.parse::<u64>().unwrap()).sum()
}

#[test]
fn a_change_of_a_large_key_is_sent_as_a_change_in_both_directions() {
    const FILL: &str = "EVAL for\ti=1,9000\tdo\tredis.call('RPUSH','l',i)redis.call('ZADD','z',i,i)\
        redis.call('XADD','s','*','f',i)redis.call('SET',i%1000,i,'EX',9999)end 0; XGROUP CREATE s g 0";
    const CHANGES: &str =
        "RPOPLPUSH l l; XADD s * f v; XREADGROUP GROUP g c COUNT 1 STREAMS s >; ZINCRBY z 1 new";
    const READS: [&str; 5] = ["dump", "memory|usage", "lrange", "zscan", "xrange"];
    let Some(server) = redis("--repl-diskless-sync-delay 0") else { return };
    let (site, old) = (Site::running(POLLUX, &[]), server.address());
    let new = site.endpoint();
    let change = |from: &str, to: &str| {
        let reads = calls(from, &READS);
        for _ in 0..3 {
            wait_for(to, "ZSCORE z new", &text(from, CHANGES));
        }
        assert_eq!(calls(from, &READS), reads);
    };
    send(&old, FILL);
    site.run_line(&format!("migrate start default --from redis://{old}"));
    assert!(calls(&old, &READS) < 100, "the first copy is the snapshot");
    change(&old, &new);
    assert_eq!(json(&site, "migrate cutover default")["comparison"]["equal"], 1003);
    change(&new, &old);
    let sets = calls(&old, &["config|set"]);
    assert_eq!(json(&site, "migrate verify default")["equal"], 1003);
    assert_eq!(calls(&old, &["config|set"]), sets, "a repeated fence could undo a user's lifting");
    writes_by_hand_are_kept(&site, &old);
}

/// After the cutover, a user lifts the source's fence and writes there. These writes must be saved to a file.
fn writes_by_hand_are_kept(site: &Site, old: &str) {
    const FENCE: &str = "CONFIG SET min-replicas-to-write";
    let saved = |comparison: &Value| {
        let file = fs::read_to_string(comparison["set_aside"].as_str().unwrap()).unwrap();
        Vec::from_iter(file.lines().filter(|line| !line.starts_with(['*', '$']))).join(" ")
    };
    send(old, &format!("{FENCE} 0; SELECT 2; RPUSH orders 7"));
    refused(site, "migrate back default", "takes writes from other clients");
    assert_eq!(text(old, "SELECT 2; RPUSH orders 8"), "2");
    assert!(refused(site, "migrate verify default", "differ").contains("orders"));
    let repaired = json(site, "migrate verify default --repair");
    assert_eq!([text(old, "SELECT 2; EXISTS orders"), text(old, "DEL z")], ["0", "NOREPLICAS"]);
    assert_eq!(saved(&repaired), "SELECT 2 UNLINK orders RPUSH orders 7 8");

    // One transaction lifts and raises the fence, so the migration never finds the fence lifted.
    let write = "EVAL redis.call('RPUSH','orders',9) 0";
    send(old, &format!("MULTI; {FENCE} 0; {write}; {FENCE} 1000000; EXEC"));
    let switched = json(site, "migrate back default");
    assert_eq!(saved(&switched["comparison"]), "SELECT 0 UNLINK orders RPUSH orders 9");
}

#[test]
fn a_server_without_psync_is_followed_by_its_events() {
    let Some((old, judge)) = redis("--rename-command PSYNC hidden").zip(redis("")) else { return };
    from_one_server(&Site::running(POLLUX, &[]), &old, judge);
}

#[test]
fn peers_redis_8_moves_and_comes_back() {
    let [old, judge] = [(); 2].map(|()| Peer::Redis.start().unwrap());
    from_one_server(&Site::running(POLLUX, &[]), &old, judge);
}

#[test]
fn peers_valkey_moves_and_comes_back() {
    let [old, judge] = [(); 2].map(|()| Peer::Valkey.start().unwrap());
    from_one_server(&cluster::running(POLLUX, &["--shards", "2"]), &old, judge);
}

/// MIGRATE sends the time that is left, which delays the deadline by the time of the transfer. So the deadline is set again.
fn move_key(key: &str, from: &str, to: &str) {
    let deadline = text(from, &format!("PEXPIRETIME {key}"));
    send(from, &format!("MIGRATE {} {key} 0 60000", to.replace(':', " ")));
    if deadline.parse::<u64>().is_ok() {
        assert_eq!(text(to, &format!("ASKING; PEXPIREAT {key} {deadline}")), "1");
    }
}

#[test]
fn a_redis_cluster_is_followed_through_a_failover_and_a_resharding() {
    let Some(judge) = redis("") else { return };
    let buses = [(); 4].map(|()| free_address().port());
    let options = "--cluster-enabled yes --repl-diskless-sync-delay 0 --cluster-port";
    let nodes = buses.map(|bus| redis(&format!("{options} {bus}")).unwrap());
    let addresses = nodes.each_ref().map(RedisServer::address);
    let [a, b, c, replica] = &addresses;
    let ids = addresses.each_ref().map(|node| text(node, "CLUSTER MYID"));
    for (epoch, (node, slots)) in (1..).zip([(a, "0 5000"), (b, "5001 10000"), (c, "10001 16383")])
    {
        assert_eq!(
            text(node, &format!("CLUSTER SET-CONFIG-EPOCH {epoch}; CLUSTER ADDSLOTSRANGE {slots}")),
            "OK"
        );
    }
    for node in &addresses {
        for (other, bus) in addresses.iter().zip(buses).filter(|(other, _)| *other != node) {
            send(node, &format!("CLUSTER MEET {} {bus}", other.replace(':', " ")));
        }
    }
    addresses.iter().for_each(|node| wait_for(node, "CLUSTER INFO", "cluster_state:ok"));
    assert_eq!(text(replica, &format!("CLUSTER REPLICATE {}", ids[2])), "OK");
    addresses.iter().for_each(|node| wait_for(node, "CLUSTER NODES", "slave"));
    wait_for(replica, "INFO replication", "master_link_status:up");

    let (site, load) = (cluster::running(POLLUX, &["--shards", "2"]), Load::new(judge));
    there_and_back(&site, &load, a, || {
        assert_eq!(text(replica, "CLUSTER FAILOVER"), "OK");
        wait_for(c, "INFO replication", "role:slave");
        let slots = (1..=40).map(|tag| Slot::of(tag.to_string().as_bytes()).get());
        for slot in slots.filter(|slot| *slot <= 5000).take(2) {
            assert_eq!(text(b, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", ids[0])), "OK");
            assert_eq!(text(a, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", ids[1])), "OK");
            for count in [3, 100_000] {
                let keys = text(a, &format!("CLUSTER GETKEYSINSLOT {slot} {count}"));
                keys.split_whitespace().for_each(|key| load.paused(|| move_key(key, a, b)));
                site.run_line("migrate verify default");
            }
            for node in [b, a, replica] {
                assert_eq!(text(node, &format!("CLUSTER SETSLOT {slot} NODE {}", ids[1])), "OK");
            }
        }
        vec![a.clone(), b.clone(), replica.clone()]
    });
}

#[test]
fn the_master_of_a_sentinel_is_followed_by_its_name() {
    let Some(first) = redis("--repl-diskless-sync-delay 0") else { return };
    let second = redis(&format!("--replicaof {}", first.address().replace(':', " "))).unwrap();
    wait_for(&second.address(), "INFO replication", "master_link_status:up");
    let sentinel = RedisServer::start_sentinel("shop", &first.address()).unwrap();
    let (site, at) = (Site::running(POLLUX, &[]), sentinel.address());
    send(&first.address(), "SET k before");
    let start = format!("migrate start default --from redis://{at}");
    refused(&site, &format!("{start} --master-name other"), "--master-name: shop");
    site.run_line(&start);
    assert_eq!(text(&site.endpoint(), "GET k"), "before");

    wait_for(&at, "SENTINEL FAILOVER shop", "OK");
    wait_for(&at, "SENTINEL get-master-addr-by-name shop", &second.address().replace(':', " "));
    drop(first);
    assert_eq!(text(&second.address(), "SET k after"), "OK");
    site.run_line("migrate cutover default --finish");
    assert_eq!(text(&site.endpoint(), "GETSET k here"), "after");
    assert_eq!(text(&second.address(), "SET k late"), "NOREPLICAS");
}

#[test]
fn a_new_instance_takes_users_settings_and_functions_over_tls() {
    let (dir, authority, tls) =
        (tempfile::tempdir().unwrap(), Authority::new("authority"), free_address());
    let identity = authority.issue(dir.path(), "old");
    let files = [authority.write(dir.path(), "old"), identity.certificate_file, identity.key_file];
    let [ca, cert, key] = files.map(|file| file.display().to_string());
    let options = format!(
        "--tls-port {} --tls-ca-cert-file {ca} --tls-cert-file {cert} --tls-key-file {key}",
        tls.port()
    );
    let own = "--databases 40 --maxmemory-policy volatile-lru --appendfsync always --rename-command KEYS other";
    let Some(old) = redis(&format!("{options} {own}")) else { return };
    let library = b"#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
    testkit::client::Client::connect(&old.address())
        .unwrap()
        .call(&[b"FUNCTION", b"LOAD", library])
        .unwrap();
    let setup = "SELECT 33; SET app:k v; ACL SETUSER app on >apple ~app:* +get +select; CONFIG SET requirepass s3cret";
    assert_eq!(text(&old.address(), setup), "OK");

    let (site, endpoint) = (Site::running(POLLUX, &[]), free_address());
    let start = |password: &str| {
        format!("migrate start shop --port {} --from rediss://:{password}@{tls}", endpoint.port())
    };
    let other = Authority::new("other").write(dir.path(), "other");
    refused(&site, &format!("{} --cacert {}", start("s3cret"), other.display()), "certificate");
    let files = format!("--cacert {ca} --cert {cert} --cert-key {key}");
    refused(&site, &format!("{} {files}", start("wrong")), "WRONGPASS");
    let plan = json(&site, &format!("{} {files} --dry-run", start("s3cret")));
    assert_eq!(plan["users"], serde_json::json!(["app", "default"]));
    let warnings = plan["warnings"].to_string();
    for dropped in ["appendfsync=always", "no TLS port", "usual names: KEYS.", "tls-ca-cert-file"] {
        assert!(warnings.contains(dropped), "{dropped}: {warnings}");
    }
    for taken in ["maxmemory-policy", "databases", "requirepass"] {
        assert!(!warnings.contains(taken), "{taken}: {warnings}");
    }
    assert_eq!(site.instance("shop"), None);

    site.run_line(&format!("{} {files} --edition cluster --shards 2", start("s3cret")));
    site.run_line("migrate cutover shop");
    site.wait_instance("shop", "its proxies", is_ready);
    for (commands, expect) in [
        ("GET app:k", "NOAUTH"),
        ("AUTH app apple; SELECT 33; GET app:k", "v"),
        ("AUTH app apple; GET other", "NOPERM"),
        ("AUTH s3cret; FCALL seven 1 a; FCALL seven 1 b", "7"),
        ("AUTH s3cret; CONFIG GET maxmemory-policy", "maxmemory-policy volatile-lru"),
    ] {
        assert_eq!(text(&endpoint.to_string(), commands), expect, "{commands}");
    }

    // The password of the source changes while the source follows the instance.
    send(&old.address(), "AUTH s3cret; CONFIG SET requirepass s3cret2; CLIENT KILL TYPE normal");
    send(&endpoint.to_string(), "AUTH s3cret; SET late 1");
    refused(&site, "migrate back shop", "pollux migrate set shop --from");
    refused(&site, &format!("migrate set shop --from rediss://:wrong@{tls}"), "WRONGPASS");
    refused(&site, "migrate set shop --from rediss://:s3cret2@127.0.0.1:1", "only the login");
    // A user that equals its password may be the password of the default user.
    site.run_line(&format!("migrate set shop --from rediss://s3cret2:s3cret2@{tls}"));
    site.run_line("migrate back shop");
    assert!(!text(&old.address(), "AUTH s3cret2; ACL LOG").contains("s3cret"));
    assert_eq!(text(&old.address(), "AUTH s3cret2; GET late"), "1");
    let shown = ["status", "audit", "events", "operation list", "migrate status shop"]
        .map(|it| json(&site, it).to_string());
    assert!(!(shown.concat() + &site.everything_printed()).contains("s3cret"));
}

/// No free server has the modules of Redis, so `pollux server` is the source.
#[test]
fn documents_filters_and_indexes_move_to_shards_and_back() {
    const READS: [&str; 7] = [
        "JSON.MGET doc:1 doc:2 doc:3 $",
        "BF.SCANDUMP seen 1",
        "BF.CARD seen",
        "FT.SEARCH i @n:[2,9]",
        "FT._LIST",
        "FT.ALIASLIST i",
        "FT.ALIASLIST near",
    ];
    let dir = tempfile::tempdir().unwrap();
    let server = crate::server::Server::start(dir.path(), &["--repl-diskless-sync-delay", "0"]);
    let (site, old) = (cluster::running(POLLUX, &["--shards", "2"]), server.address());
    let new = &site.endpoint();
    let change = |at: &str, n: usize| {
        let changes = format!(
            r#"JSON.MERGE doc:{n} $ {{"n":{n},"l":[]}}; JSON.ARRAPPEND doc:1 $.l {n}; BF.ADD seen {n}"#
        );
        assert_eq!(text(at, &changes), "1");
    };
    let switch = |verb: &str| {
        let switched = json(&site, &format!("migrate {verb} default"));
        assert_eq!(switched["comparison"]["differing"]["count"], 0, "{switched}");
        assert_eq!(READS.map(|it| send(new, it)), READS.map(|it| send(old, it)), "after {verb}");
    };
    change(old, 1);
    send(
        old,
        "FT.CREATE i ON JSON PREFIX 1 doc: SCHEMA $.l AS l NUMERIC; FT.CREATE dropped SCHEMA t TAG",
    );
    send(
        old,
        "FT.CREATE near SCHEMA v VECTOR HNSW 8 TYPE INT8 DIM 2 DISTANCE_METRIC IP EF_RUNTIME 321",
    );
    send(old, "FT.ALIASADD kept i; FT.ALIASADD moved i; FT.ALIASADD deleted near");
    site.run_line(&format!("migrate start default --from redis://{old}"));
    assert!(text(new, "FT.INFO near").contains("ef_runtime 321"));
    assert_eq!(text(new, "FT.SEARCH kept @l:[1,1] NOCONTENT"), "1 doc:1");
    send(old, "FT.ALTER i SCHEMA ADD $.n AS n NUMERIC; FT.DROPINDEX dropped");
    send(old, "FT.ALIASUPDATE moved near; FT.ALIASDEL deleted");
    change(old, 2);
    switch("cutover");
    assert_eq!(text(new, "FT.ALIASLIST near"), "moved");
    change(new, 3);
    send(new, "FT.ALIASADD late i");
    let compared = site.run_line("migrate verify default");
    assert!(compared.contains("the source lacks the alias late"), "{compared}");
    send(new, "FT.ALIASDEL late");
    switch("back");
    assert_eq!(text(old, "FT.SEARCH i @n:[2,9] NOCONTENT"), "2 doc:2 doc:3");

    // A filtered migration finds the same indexes in the instance, as after a restart of its process.
    site.run_line("migrate finish default --without-cutover");
    send(new, "DEL doc:1; DEL doc:2; DEL doc:3");
    send(old, "FT.ALIASUPDATE moved i; FT.CREATE other SCHEMA t TAG");
    send(new, "FT.CREATE other SCHEMA t TEXT");
    site.run_line(&format!("migrate start default --from redis://{old} --keys doc:*"));
    assert_eq!(text(new, "FT.ALIASLIST i"), "kept moved");
    send(old, "FT.DROPINDEX near");
    let told = site.run_line("migrate cutover default --stop-all-writers");
    assert!(told.contains("not copied: other (Index already exists)"), "{told}");
    assert_eq!(text(new, "FT._LIST"), "i near other", "another application may own the index");
}
