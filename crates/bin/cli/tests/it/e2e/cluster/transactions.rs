//! Transactions over shards: the replies of one server, and all or nothing through failures, scaling and restores.

use rustix::process::Signal;
use testkit::bank::Bank;
use testkit::client::Response::{Array, Integer, Null};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};
use testkit::differential::is_same_reply;
use testkit::wait::eventually;

use super::failures::replace_master;
use super::page::{standalone, words};
use super::{POLLUX, error, expect, is_error, ok, queued, text, texts};

/// Each line begins without keys. `@a`, `@b` and `@c` are keys of three shards.
const DIALOGUES: &str = r##"
MULTI; MSET @a 1 @b x; INCR @b; INCR @a; EXPIRE @b 100; MGET @a @b @c; DEL @a @c; PING; UNWATCH; EXEC; EXISTS @a @b
MULTI; SET @a 1; SELECT 2; SET @b 2; SELECT 99; EXEC; MGET @a @b; SELECT 0; MGET @a @b
MSET @a 1 @b 2; MULTI; DBSIZE; FLUSHDB; SET @c 3; KEYS *; SWAPDB 0 1; DBSIZE; EXEC; SELECT 1; GET @c
MSETEX 2 @a 1 @b; LMPOP 3 @a @b LEFT; MULTI; ZUNIONSTORE @c 5 @b; GET @a; GET @b; EXEC
RPUSH @a 1 2 3; MSET w1 9 w2 5; HSET {@b}2 f x; SORT @a BY w* GET # GET {@b}*->f; MULTI; SORT @a GET {@b}*->f; EXEC; SORT @a BY w* STORE @c; LRANGE @c 0 -1
MULTI; SET @a 1; NOPE; SET @b 1; EXEC; EXISTS @a @b
WATCH @a @b; SET @b 1; MULTI; SET @c 1; EXEC; WATCH @a; WATCH @b; MULTI; INCR @c; EXEC; WATCH @a @b; MULTI; EXEC
SADD @a 1 2; SADD @b 2 3; MULTI; SINTERSTORE @c @a @b; SMOVE @a @c 1; SMOVE @a @c 9; SORT @c; EXEC
RPUSH @b 1 2 3; ZADD @c 1 x; MULTI; BLPOP @a @b 0; LMPOP 2 @a @b RIGHT; BZPOPMIN @a @c 0; BLPOP @a @c 0; BLMOVE @a @b LEFT LEFT 0; EXEC
SET @b x; LMOVE @a @b LEFT LEFT; RPUSH @a 1; LMOVE @a @b LEFT LEFT; LMOVE @b @a LEFT LEFT; LMOVE @a @c UP LEFT; BRPOPLPUSH @a @c x; LLEN @a
BRPOPLPUSH @a @b 0.05; SET @b x; SMOVE @a @b 1; SADD @a 1; SMOVE @a @b 1; SCARD @a
RENAME @a @b; SET @a 1 PXAT 99999999999999; RENAME @a @b; PEXPIRETIME @b; COPY @b @c DB 3; COPY @b @c DB 3; MSETNX @a 1 @b 2; GET @a; SELECT 3; GET @c
EVAL "redis.call('rpush', KEYS[1], 1) return redis.call('lmove', KEYS[1], ARGV[1], 'left', 'left')" 1 @a @b; LLEN @a; LLEN @b
EVAL "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[2]) redis.call('lpop', KEYS[2])" 2 @a @b; MGET @a @b
EVAL "return redis.pcall('nope')" 2 @a @b; EVAL "redis.call('get')" 2 @a @b; EVAL "redis.call('multi')" 2 @a @b; EVAL "(" 2 @a @b
EVAL_RO "redis.call('del', KEYS[1])" 2 @a @b; EVAL "#!lua flags=no-writes\nredis.call('del', KEYS[1])" 2 @a @b; EVALSHA 0123456789012345678901234567890123456789 2 @a @b
SCRIPT LOAD "return 1"; EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 2 @a @b
HSET @b f 1; EVAL "redis.setresp(3) local h = redis.call('hgetall', KEYS[2]) redis.call('select', 1) return h.map.f" 2 @a @b; HLEN @b
MSET @a 1 @b 2 @c 3; EVAL "return redis.call('del', unpack(redis.call('keys', '*')))" 0; DBSIZE
MULTI; INCR @a; EVAL "return redis.call('incr', ARGV[1])" 0 @b; INCR @a; EXEC; WATCH @a; MULTI; EVAL "return redis.call('incr', ARGV[1])" 0 @b; EXEC
MULTI; SET @a 1; CLIENT SETNAME n; WAIT 1 0; INCR @b; CLIENT GETNAME; SLOWLOG RESET; WAIT x 0; EXEC; MULTI; CLIENT GETNAME; EXEC
WATCH @a; SET @a 1; MULTI; CLIENT SETNAME n; EXEC; MULTI; CLIENT SETNAME n; NOPE; EXEC; CLIENT GETNAME
SET @b x; EVAL "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[2]) redis.call('incr', KEYS[1])" 2 @a @b; GET @a
EVAL "for i = 1, 900 do redis.call('set', 'k' .. i, 1) end" 0; EVAL "local n = 1 while redis.call('del', 'k' .. n) == 1 do n = n + 1 end return n" 0; DBSIZE
MSET k1 1 k2 2 k3 3 @a 1; EVAL "for _, key in ipairs(redis.call('keys', 'k?')) do redis.call('del', key) end return redis.call('keys', 'k?')" 0; DBSIZE
SETRANGE @a 99999 x; SETRANGE @b 99999 y; MULTI; DEL @a; APPEND @b z; DBSIZE; KEYS *; RANDOMKEY; SWAPDB 0 1; EXEC; SELECT 1; DBSIZE; STRLEN @b
SETRANGE @a 99999 x; EVAL "for i = 1, 6 do redis.call('append', KEYS[1], i) end local n = redis.call('strlen', KEYS[1]) redis.call('del', KEYS[1]) redis.call('set', ARGV[1], n)" 1 @a @b; GET @b; DBSIZE
RPUSH @b 1; SET @a 1; RENAMENX @a @b; COPY @a @b; LLEN @b; BITOP OR @b @c; EXISTS @b; SET @b 2; BITOP OR @b @a @b; GET @b
FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function(k, a) return redis.call('incr', k[1]) + redis.call('incr', a[1]) end)"; FCALL F 1 @a @b; FCALL_RO f 2 @a @b; FCALL g 2 @a @b
"##;

fn call(client: &mut Client, line: &str) -> (Response, Vec<u8>) {
    let words = words(line);
    client.call_raw(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap()
}

#[test]
fn transactions_over_shards_behave_as_at_one_server() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "1", "--replicas", "0"]);
    let instance = Instance::ready(&site, "default");
    replies_equal_those_of_one_server(&instance);
    an_undone_script_publishes_nothing(&instance);
    a_move_between_shards_waits_for_its_element(&instance);
    a_pipeline_keeps_its_order_around_a_script(&instance);
    each_of_many_clients_gets_its_own_reply(&instance);
    only_copied_undo_data_has_a_bound(&instance);
    a_script_counts_subscribers_at_other_shards(&instance);
    an_endless_script_stops_only_its_keys_and_can_be_killed(&instance);
    full_shards_run_the_scripts_that_a_full_server_runs(&instance);
    scripts_have_the_rights_of_their_user(&instance);
    pieces_take_commands_with_several_keys(&instance);
}

fn pieces_take_commands_with_several_keys(instance: &Instance<'_>) {
    let (keys, mut client) = (instance.keys("pieces"), instance.client());
    assert_eq!(client.say("CONFIG SET cross-slot-transactions yes"), ok());
    let rename = format!("RENAME {} {}", keys[0], keys[1]);
    eventually("the setting", || is_error(&client.say(&rename), "CROSSSLOT").then_some(()));
    let dialogue = [
        ("MULTI", ok()),
        (&format!("MSET @ 1 {} 5", keys[1]), queued()),
        ("INCR @", queued()),
        (&format!("MGET {} @", keys[1]), queued()),
        (&format!("DEL {}", keys.join(" ")), queued()),
        ("EXEC", Array(vec![ok(), Integer(2), texts(&["5", "2"]), Integer(2)])),
    ];
    expect(&mut client, &keys[0], &dialogue);
}

fn replies_equal_those_of_one_server(instance: &Instance<'_>) {
    let dir = tempfile::tempdir().unwrap();
    let (server, keys) = (standalone(dir.path()), instance.keys("same"));
    for line in DIALOGUES.trim().lines() {
        let mut clients = [server.client(), instance.client()];
        let line = line.replace("@a", &keys[0]).replace("@b", &keys[1]).replace("@c", &keys[2]);
        for command in ["FLUSHALL"].into_iter().chain(line.split("; ")) {
            let [expected, found] = clients.each_mut().map(|client| call(client, command));
            assert!(
                is_same_reply("", &expected.1, &found.1),
                "{command} in {line}\n     got {:?}\nexpected {:?}",
                found.0,
                expected.0
            );
        }
    }
}

/// The script first runs at the shard of its declared key, and is undone there.
fn an_undone_script_publishes_nothing(instance: &Instance<'_>) {
    let keys = instance.keys("once");
    let (mut client, mut listener) = (instance.client(), instance.client());
    listener.say(&format!("SUBSCRIBE {}", keys[0]));
    let script =
        "local n = redis.call('publish', KEYS[1], 'first') redis.call('incr', ARGV[1]) return n";
    assert_eq!(
        call(&mut client, &format!("EVAL \"{script}\" 1 {} {}", keys[0], keys[1])).0,
        Integer(1)
    );
    client.say(&format!("PUBLISH {} second", keys[0]));
    for message in ["first", "second"] {
        assert_eq!(listener.hear(), texts(&["message", &keys[0], message]));
    }
}

fn a_move_between_shards_waits_for_its_element(instance: &Instance<'_>) {
    let keys = instance.keys("move");
    let [mut mover, mut taker, mut client] = [(); 3].map(|()| instance.client());
    mover.ask(&format!("BRPOPLPUSH {} {} 0", keys[0], keys[1]));
    taker.ask(&format!("BLPOP {} 0", keys[1]));
    eventually("two waits", || {
        (client.info_field::<u32>("clients", "blocked_clients").unwrap() == 2).then_some(())
    });
    client.say(&format!("RPUSH {} job", keys[0]));
    assert_eq!((mover.hear(), taker.hear()), (text("job"), texts(&[&keys[1], "job"])));
    assert_eq!(client.say(&format!("EXISTS {} {}", keys[0], keys[1])), Integer(0));
}

fn a_pipeline_keeps_its_order_around_a_script(instance: &Instance<'_>) {
    let (keys, mut client) = (instance.keys("order"), instance.client());
    let script = format!("EVAL return(redis.call('incr',ARGV[1])) 1 {} {}", keys[0], keys[1]);
    client.ask_all(&[script.as_str(), &format!("INCR {}", keys[1])].repeat(20));
    (1..=40).for_each(|number| assert_eq!(client.hear(), Integer(number)));
}

/// There are more clients than a coordinator interleaves, and all clients need the same locks.
fn each_of_many_clients_gets_its_own_reply(instance: &Instance<'_>) {
    let keys = instance.keys("crowd");
    let mut clients: Vec<Client> = (0..100).map(|_| instance.client()).collect();
    let [first, second] = [1, 2].map(|shard| format!("INCR {}", keys[shard]));
    for (number, client) in clients.iter_mut().enumerate() {
        client.ask_all(&[
            "MULTI",
            &format!("INCRBY own:{number} {number}"),
            &first,
            &second,
            "EXEC",
        ]);
    }
    for (number, client) in (0..).zip(&mut clients) {
        let replies = [(); 5].map(|()| client.hear());
        let is_right =
            matches!(&replies[4], Array(all) if all[0] == Integer(number) && all[1] == all[2]);
        assert!(is_right, "client {number}: {replies:?}");
    }
    assert_eq!(clients[0].say(&first), Integer(101));
}

fn only_copied_undo_data_has_a_bound(instance: &Instance<'_>) {
    let (keys, mut client) = (instance.keys("large"), instance.client());
    let increment = format!("INCR {}", keys[0]);
    let refusal =
        "EXECABORT Transaction discarded because of: A transaction over several shards can";
    let dialogue = [
        ("SETRANGE @ 269999999 x", Integer(270_000_000)),
        ("MULTI", ok()),
        (&increment, queued()),
        ("FLUSHDB", queued()),
        ("EXEC", error(refusal)),
        ("MULTI", ok()),
        (&increment, queued()),
        ("DEL @", queued()),
        ("EXEC", Array(vec![Integer(1), Integer(1)])),
        ("GET @", Null),
    ];
    expect(&mut client, &keys[1], &dialogue);
}

fn a_script_counts_subscribers_at_other_shards(instance: &Instance<'_>) {
    let (keys, mut listener) = (instance.keys("count"), instance.client());
    listener.say(&format!("SUBSCRIBE {}", keys[1]));
    let script = format!("EVAL return(redis.call('publish',ARGV[1],1)) 1 {} {}", keys[0], keys[1]);
    assert_eq!(instance.client().say(&script), Integer(1));
}

fn an_endless_script_stops_only_its_keys_and_can_be_killed(instance: &Instance<'_>) {
    let [mut runner, mut waiter, mut client] = [(); 3].map(|()| instance.client());
    let script =
        b"redis.call('incr', 'endless:1') while true do redis.call('keys', 'endless:*') end";
    runner.send_command(&[b"EVAL", script, b"0"]).unwrap();
    let is_locked = |client: &mut Client| client.say("KEYS endless:*") == texts(&["endless:1"]);
    eventually("the tentative write", || is_locked(&mut client).then_some(()));
    waiter.ask_all(&["INCR endless:1", "INCR endless:1"]);
    eventually("the kill", || {
        assert_eq!(client.say("GET {endless:1}free"), Null);
        (client.say("SCRIPT KILL") == ok()).then_some(())
    });
    assert!(is_error(&runner.hear(), "ERR Script killed"));
    assert_eq!([waiter.hear(), waiter.hear()], [Integer(1), Integer(2)]);
}

fn full_shards_run_the_scripts_that_a_full_server_runs(instance: &Instance<'_>) {
    let (keys, mut client) = (instance.keys("full"), instance.client());
    let set_maxmemory = |client: &mut Client, bytes: u64| {
        assert_eq!(
            client.say(&format!("CONFIG SET maxmemory {bytes} maxmemory-policy noeviction")),
            ok()
        );
        let is_set = |client: &mut Client, key| {
            (client.say(&format!("SET {{{key}}}probe 1")) == ok()) == (bytes == 0)
        };
        eventually("the limit", || keys.iter().all(|key| is_set(client, key)).then_some(()));
    };
    set_maxmemory(&mut client, 1000);
    for (start, runs) in
        [("", false), ("redis.call('lpop', KEYS[1])", true), (r"#!lua flags=allow-oom\n", true)]
    {
        let line =
            format!("EVAL \"{start} redis.call('rpush', KEYS[2], 1)\" 2 {} {}", keys[0], keys[1]);
        let reply = call(&mut client, &line).0;
        assert!(if runs { reply == Null } else { is_error(&reply, "OOM") }, "{line}: {reply:?}");
    }
    assert_eq!(client.say(&format!("RENAME {} {}", keys[1], keys[2])), ok());
    set_maxmemory(&mut client, 0);
}

fn scripts_have_the_rights_of_their_user(instance: &Instance<'_>) {
    let (keys, mut client) = (instance.keys("rights"), instance.client());
    let [a, b, c] = &keys[..] else { panic!("three shards") };
    assert_eq!(client.say(&format!("ACL SETUSER teller on >pw +@all -restore ~{a} ~{b}")), ok());
    assert_eq!(client.say("AUTH teller pw"), ok());
    let reply = client.say(&format!("EVAL redis.call('incr',ARGV[1]) 2 {a} {b} {c}"));
    assert!(is_error(&reply, "ERR ACL failure in script"), "{reply:?}");
    let dialogue = [
        ("SET @ 1", ok()),
        (&format!("SORT {b} GET *"), error("ERR GET option of SORT denied")),
        (&format!("RENAME @ {c}"), error("NOPERM")),
        (&format!("RENAME @ {b}"), ok()),
    ];
    expect(&mut client, a, &dialogue);
}

#[test]
fn the_total_of_a_bank_survives_failures_scaling_and_a_clone() {
    let mut site = running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    let endpoints = [Instance::ready(&site, "default").endpoint];
    let bank = Bank::open("account", &endpoints);
    let go_on = |after: &str| {
        let before = bank.successes();
        eventually(after, || {
            assert_eq!(bank.wrong_totals(), [0; 0], "after {after}");
            bank.successes()
                .iter()
                .zip(&before)
                .all(|(now, before)| *now >= before + 20)
                .then_some(())
        });
        // KEYS locks all shards. A shard grants that lock only if the proxy's routes are current.
        let dialogue = [("MULTI", ok()), ("KEYS @", queued()), ("EXEC", Array(vec![texts(&[])]))];
        expect(&mut Client::connect(&endpoints[0]).unwrap(), "missing", &dialogue);
    };
    go_on("the start");
    site.run_line("instance scale default --shards 3");
    go_on("a scaling");
    assert_eq!(bank.take_errors(), [""; 0]);

    let instance = Instance::ready(&site, "default");
    for shard in [0, 2] {
        replace_master(&instance, shard, |pid| site.signal(pid, Signal::KILL));
        go_on("a killed master");
    }
    site.signal(instance.proxies()[0], Signal::KILL);
    go_on("a killed proxy");

    site.kill_all();
    site.up(&[]);
    Instance::ready(&site, "default");
    go_on("a restart of everything");

    site.run_line("instance clone default copy");
    let balances = bank.balances_at(&Instance::ready(&site, "copy").endpoint).unwrap();
    assert!(
        balances.iter().sum::<i64>() == 0 && balances.iter().any(|it| *it != 0),
        "{balances:?}"
    );
}
