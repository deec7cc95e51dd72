//! table: for each command that writes, what makes it write, and that a replica then holds the same.
//!
//! What is written down are effects, with everything that chance, the clock or an order of tables has decided. Where a command
//! leaves something to one of these, its row makes it do so.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};

use catalog::Flag;
use sha1::{Digest as _, Sha1};
use wire::rdb::save::Writer;

use super::*;

/// Name, what is there before, what is said: commands are parted by `;`.
const ROWS: &[(&str, &str, &str)] = &[
    // strings
    ("append", "SET s a", "APPEND s b"),
    ("decr", "SET s 5", "DECR s"),
    ("decrby", "SET s 5", "DECRBY s 3"),
    ("getdel", "SET s a", "GETDEL s"),
    ("getex", "SET s a", "GETEX s EX 100"),
    ("getset", "SET s a EX 100", "GETSET s b"),
    ("incr", "", "INCR s"),
    ("incrby", "SET s 5", "INCRBY s 3"),
    ("incrbyfloat", "SET s 0.1", "INCRBYFLOAT s 0.2"),
    ("increx", "SET s 1", "INCREX s BYINT 5 UBOUND 3 SATURATE EX 100"),
    ("mset", "SET s a EX 100", "MSET s b t c"),
    ("msetex", "", "MSETEX 2 s b t c EX 100"),
    ("delex", "SET s a", "DELEX s IFNE b"),
    ("delifeq", "SET s a", "DELIFEQ s a"),
    ("msetnx", "", "MSETNX s b t c"),
    ("psetex", "", "PSETEX s 1500 a"),
    ("set", "SET s a PX 700", "SET s b KEEPTTL"),
    ("set", "", "SET s b EX 100"),
    ("setex", "", "SETEX s 100 a"),
    ("setnx", "", "SETNX s a"),
    ("setrange", "SET s abc", "SETRANGE s 5 x"),
    ("bitfield", "", "BITFIELD s INCRBY u8 3 200 OVERFLOW SAT SET i5 #2 9"),
    ("bitop", "SET s abc; SET t bcde", "BITOP XOR d s t"),
    ("setbit", "", "SETBIT s 77 1"),
    ("pfadd", "", "PFADD p a b c"),
    ("pfdebug", "PFADD p a b c", "PFDEBUG TODENSE p"),
    ("pfmerge", "PFADD p a b c; PFADD q c d", "PFMERGE r p q"),
    // keys
    ("copy", "RPUSH l a b; EXPIRE l 100", "COPY l m"),
    ("del", "SET s a; SET t b", "DEL s t"),
    ("unlink", "SET s a", "UNLINK s"),
    ("expire", "SET s a", "EXPIRE s 100"),
    ("expireat", "SET s a", "EXPIREAT s 1900000000"),
    ("pexpire", "SET s a", "PEXPIRE s 1234"),
    ("pexpireat", "SET s a", "PEXPIREAT s 1900000000123"),
    ("persist", "SET s a EX 100", "PERSIST s"),
    ("migrate", "SET s a; MULTI; MIGRATE 127.0.0.1 {port} s 0 1000", "EXEC"),
    ("move", "SET s a EX 100", "MOVE s 2"),
    ("rename", "SET s a EX 100; SET t b", "RENAME s t"),
    ("renamenx", "SET s a EX 100", "RENAMENX s t"),
    ("restore", "ZADD z 1.5 a", "EVAL {restore} 2 z y RESTORE"),
    ("restore-asking", "ZADD z 1.5 a", "EVAL {restore} 2 z y RESTORE-ASKING"),
    ("sort", "RPUSH l 3 1 2", "SORT l DESC STORE m"),
    ("flushall", "SET s a", "FLUSHALL"),
    ("flushdb", "SET s a", "FLUSHDB"),
    ("swapdb", "SET s a", "SWAPDB 0 3"),
    // lists
    ("blmove", "RPUSH l a b", "BLMOVE l m LEFT RIGHT 0"),
    ("blmpop", "RPUSH l a b c", "BLMPOP 0 2 k l LEFT COUNT 2"),
    ("blpop", "RPUSH l a b", "BLPOP k l 0"),
    ("brpop", "RPUSH l a b", "BRPOP k l 0"),
    ("brpoplpush", "RPUSH l a b", "BRPOPLPUSH l m 0"),
    ("linsert", "RPUSH l a b", "LINSERT l BEFORE b x"),
    ("lmove", "RPUSH l a b", "LMOVE l l LEFT RIGHT"),
    ("lmpop", "RPUSH l a b c", "LMPOP 1 l RIGHT COUNT 2"),
    ("lpop", "RPUSH l a b c", "LPOP l 2"),
    ("lpush", "RPUSH l a", "LPUSH l b c"),
    ("lpushx", "RPUSH l a", "LPUSHX l b"),
    ("lrem", "RPUSH l a b a a", "LREM l -2 a"),
    ("lset", "RPUSH l a b", "LSET l -1 c"),
    ("ltrim", "RPUSH l a b c d", "LTRIM l 1 2"),
    ("rpop", "RPUSH l a b", "RPOP l"),
    ("rpoplpush", "RPUSH l a b", "RPOPLPUSH l m"),
    ("rpush", "", "RPUSH l a b"),
    ("rpushx", "RPUSH l a", "RPUSHX l b"),
    // hashes
    ("hdel", "HSET h f a g b", "HDEL h f"),
    ("hexpire", "HSET h f a g b", "HEXPIRE h 100 FIELDS 1 f"),
    ("hexpireat", "HSET h f a g b", "HEXPIREAT h 1900000000 FIELDS 1 f"),
    ("hpexpire", "HSET h f a g b", "HPEXPIRE h 1234 FIELDS 2 f g"),
    ("hpexpireat", "HSET h f a g b", "HPEXPIREAT h 1900000000123 FIELDS 1 f"),
    ("hsetex", "", "HSETEX h EX 100 FIELDS 2 f a g b"),
    ("hgetex", "HSET h f a", "HGETEX h EX 100 FIELDS 1 f"),
    ("hgetdel", "HSET h f a g b", "HGETDEL h FIELDS 1 f"),
    ("hpersist", "HSET h f a; HEXPIRE h 100 FIELDS 1 f", "HPERSIST h FIELDS 1 f"),
    ("hincrby", "HSET h f 1", "HINCRBY h f 2"),
    ("hincrbyfloat", "HSET h f 0.1", "HINCRBYFLOAT h f 0.2"),
    ("hmset", "", "HMSET h f a g b"),
    ("hset", "HSET h f a", "HSET h f b g c"),
    ("hsetnx", "", "HSETNX h f a"),
    // sets
    ("sadd", "SADD s 1 2", "SADD s 3 a"),
    ("sdiffstore", "SADD s 1 2 3; SADD t 2", "SDIFFSTORE d s t"),
    ("sinterstore", "SADD s 1 2 3; SADD t 2 3", "SINTERSTORE d s t"),
    ("smove", "SADD s 1 2", "SMOVE s t 2"),
    ("spop", "SADD s a b c d e f g h i j", "SPOP s"),
    ("spop", "SADD s a b c d e f g h i j", "SPOP s 7"),
    ("srem", "SADD s a b", "SREM s a"),
    ("sunionstore", "SADD s 1 2 3; SADD t a", "SUNIONSTORE d s t"),
    // sorted sets
    ("bzmpop", "ZADD z 1 a 2 b 3 c", "BZMPOP 0 1 z MAX COUNT 2"),
    ("bzpopmax", "ZADD z 1 a 2 b", "BZPOPMAX z 0"),
    ("bzpopmin", "ZADD z 1 a 2 b", "BZPOPMIN z 0"),
    ("zadd", "ZADD z 1 a", "ZADD z GT CH 0.1 b 3 a"),
    ("zdiffstore", "ZADD z 1 a 2 b; ZADD y 1 a", "ZDIFFSTORE d 2 z y"),
    ("zincrby", "ZADD z 0.1 a", "ZINCRBY z 0.2 a"),
    ("zinterstore", "ZADD z 0.1 a 2 b; ZADD y 0.2 a", "ZINTERSTORE d 2 z y WEIGHTS 3 7"),
    ("zmpop", "ZADD z 1 a 2 b", "ZMPOP 1 z MIN"),
    ("zpopmax", "ZADD z 1 a 1 b 1 c", "ZPOPMAX z 2"),
    ("zpopmin", "ZADD z 1 a 1 b 1 c", "ZPOPMIN z"),
    ("zrangestore", "ZADD z 1 a 2 b 3 c", "ZRANGESTORE d z 1 2"),
    ("zrem", "ZADD z 1 a 2 b", "ZREM z a"),
    ("zremrangebylex", "ZADD z 0 a 0 b 0 c", "ZREMRANGEBYLEX z [b +"),
    ("zremrangebyrank", "ZADD z 1 a 2 b 3 c", "ZREMRANGEBYRANK z 0 1"),
    ("zremrangebyscore", "ZADD z 1 a 2 b 3 c", "ZREMRANGEBYSCORE z (1 inf"),
    ("zunionstore", "ZADD z 0.1 a 2 b; ZADD y 0.2 a", "ZUNIONSTORE d 2 z y AGGREGATE SUM"),
    ("geoadd", "", "GEOADD g 13.361389 38.115556 a 15.087269 37.502669 b"),
    ("georadius", "GEOADD g 13.36 38.11 a 15.08 37.5 b", "GEORADIUS g 15 37 200 km STOREDIST d"),
    (
        "georadiusbymember",
        "GEOADD g 13.36 38.11 a 15.08 37.5 b",
        "GEORADIUSBYMEMBER g a 200 km STORE d",
    ),
    (
        "geosearchstore",
        "GEOADD g 13.36 38.11 a 15.08 37.5 b",
        "GEOSEARCHSTORE d g FROMLONLAT 15 37 BYBOX 400 400 km STOREDIST",
    ),
    // streams
    ("xadd", "", "XADD x * f v"),
    ("xadd", "XADD x 1-1 f v; XADD x 1-2 f v; XADD x 1-3 f v", "XADD x MAXLEN ~ 1 * f v"),
    ("xdel", "XADD x 1-1 f v; XADD x 1-2 f v", "XDEL x 1-1"),
    ("xtrim", "XADD x 1-1 f v; XADD x 1-2 f v", "XTRIM x MINID 1-2"),
    ("xsetid", "XADD x 1-1 f v", "XSETID x 9-9 ENTRIESADDED 7 MAXDELETEDID 2-1"),
    ("xgroup|create", "XADD x 1-1 f v", "XGROUP CREATE x g $ ENTRIESREAD 1"),
    ("xgroup|createconsumer", "XGROUP CREATE x g $ MKSTREAM", "XGROUP CREATECONSUMER x g c"),
    ("xgroup|delconsumer", "{pending}", "XGROUP DELCONSUMER x g c"),
    ("xgroup|destroy", "{pending}", "XGROUP DESTROY x g"),
    ("xgroup|setid", "{pending}", "XGROUP SETID x g 1-1"),
    ("xreadgroup", "{pending}; XADD x 1-3 f v", "XREADGROUP GROUP g d STREAMS x >"),
    ("xack", "{pending}", "XACK x g 1-1"),
    ("xackdel", "{pending}", "XACKDEL x g ACKED IDS 1 1-1"),
    ("xdelex", "{pending}", "XDELEX x DELREF IDS 1 1-1"),
    ("xtrim", "{pending}", "XTRIM x MAXLEN 0 DELREF"),
    ("xadd", "{pending}", "XADD x IDMP p m * f v"),
    ("xcfgset", "{pending}", "XCFGSET x IDMP-MAXSIZE 5"),
    ("xidmprecord", "{pending}", "XIDMPRECORD x p m 1-1"),
    ("xnack", "{pending}", "XNACK x g SILENT IDS 1 1-1"),
    ("xreadgroup", "{pending}", "XREADGROUP GROUP g d CLAIM 0 STREAMS x >"),
    ("xclaim", "{pending}", "XCLAIM x g d 0 1-1 RETRYCOUNT 5"),
    ("xautoclaim", "{pending}; XDEL x 1-1", "XAUTOCLAIM x g d 0 0"),
    // Bloom filters
    ("bf.add", "", "BF.ADD f a"),
    ("bf.insert", "", "BF.INSERT f CAPACITY 1 ITEMS a b c d"),
    ("bf.loadchunk", "BF.ADD f a", "BF.LOADCHUNK f 9 bits"),
    ("bf.madd", "BF.ADD f a", "BF.MADD f a b"),
    ("bf.reserve", "", "BF.RESERVE f 0.001 100000 NONSCALING"),
    // JSON
    ("json.arrappend", "{document}", "JSON.ARRAPPEND j $..a 4 5"),
    ("json.arrinsert", "{document}", "JSON.ARRINSERT j $..a -1 []"),
    ("json.arrpop", "{document}", "JSON.ARRPOP j $..a 0"),
    ("json.arrtrim", "{document}", "JSON.ARRTRIM j $.a 1 1"),
    ("json.clear", "{document}", "JSON.CLEAR j $.*"),
    ("json.del", "{document}", "JSON.DEL j $..a[0,1]"),
    ("json.forget", "{document}", "JSON.FORGET j"),
    ("json.merge", "{document}", r#"JSON.MERGE j $ {"a":null,"o":{"z":1}}"#),
    ("json.mset", "{document}", "JSON.MSET j $.new 1 k $ 2"),
    ("json.numincrby", "{document}", "JSON.NUMINCRBY j $.a[*] 0.1"),
    ("json.nummultby", "{document}", "JSON.NUMMULTBY j $.a[*] 3"),
    ("json.numpowby", "{document}", "JSON.NUMPOWBY j $.a[*] 0.5"),
    ("json.set", "{document}", "JSON.SET j $..a null"),
    ("json.strappend", "{document}", r#"JSON.STRAPPEND j $.s "y""#),
    ("json.toggle", "{document}", "JSON.TOGGLE j $.t"),
    // search
    ("ft.create", "", "FT.CREATE i SCHEMA f TAG"),
    ("ft.alter", "FT.CREATE i SCHEMA f TAG", "FT.ALTER i SCHEMA ADD g TEXT"),
    ("ft.aliasadd", "FT.CREATE i SCHEMA f TAG", "FT.ALIASADD a i"),
    ("ft.aliasupdate", "FT.CREATE i SCHEMA f TAG", "FT.ALIASUPDATE a i"),
    ("ft.aliasdel", "FT.CREATE i SCHEMA f TAG; FT.ALIASADD a i", "FT.ALIASDEL a"),
    ("ft.sugadd", "FT.SUGADD s lamp 1 PAYLOAD p", "FT.SUGADD s lamp 2 INCR"),
    ("ft.sugdel", "FT.SUGADD s lamp 1; FT.SUGADD s desk 1", "FT.SUGDEL s lamp"),
    ("ft.dropindex", "FT.CREATE i SCHEMA f TAG; FT.ALIASADD a i; HSET h f v", "FT.DROPINDEX i DD"),
    // scripts and transactions: not marked as writes, for that is up to what they say
    ("eval", "SADD s a b c d e f", "EVAL {chance} 1 s"),
    ("evalsha", "SCRIPT LOAD {chance}; SADD s a b c d e f", "EVALSHA {sha} 1 s"),
    ("fcall", "FUNCTION LOAD {library}; SADD s a b c d e f", "FCALL chance 1 s"),
    ("exec", "MULTI; SET s a; SPOP t; INCR n", "EXEC"),
    ("function|load", "", "FUNCTION LOAD {library}"),
    ("function|delete", "FUNCTION LOAD {library}", "FUNCTION DELETE lib"),
    ("function|flush", "FUNCTION LOAD {library}", "FUNCTION FLUSH"),
    ("function|restore", "FUNCTION LOAD {library}", "FUNCTION RESTORE {functions} REPLACE"),
];

const PENDING: &str =
    "XADD x 1-1 f v; XADD x 1-2 f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >";

const DOCUMENT: &str = r#"JSON.SET j $ {"a":[1,2,3],"o":{"a":[4]},"s":"x","t":true}"#;

/// What cannot be said in words without spaces.
const TEXTS: [(&str, &str); 3] = [
    ("{restore}", "return redis.call(ARGV[1], KEYS[2], 1234, redis.call('DUMP', KEYS[1]))"),
    (
        "{chance}",
        "redis.call('SET', 'time', redis.call('TIME')[2]) return redis.call('SPOP', KEYS[1])",
    ),
    (
        "{library}",
        "#!lua name=lib\nredis.register_function('chance', function(keys) return redis.call('SPOP', keys[1]) end)",
    ),
];

/// Takes what MIGRATE sends, and is content.
fn taker() -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let mut chunk = [0; 4096];
        // SELECT and RESTORE come at once.
        let count = socket.read(&mut chunk).unwrap();
        assert!(count > 0);
        socket.write_all(b"+OK\r\n+OK\r\n").unwrap();
        let _ = socket.read(&mut chunk);
    });
    port
}

fn sha(script: &str) -> String {
    base::hex::encode(&Sha1::digest(script))
}

/// Names and code of all libraries.
fn libraries(store: &store::Store) -> Vec<[Box<[u8]>; 2]> {
    store.libraries().iter().map(|both| [both.0.into(), both.1.into()]).collect()
}

/// The payload of FUNCTION DUMP.
fn dump(store: &store::Store) -> Vec<u8> {
    let mut writer = Writer::for_dump();
    store.libraries().iter().for_each(|(_, code)| writer.function(code));
    writer.finish()
}

fn words(command: &str, functions: &[u8]) -> Vec<Vec<u8>> {
    let word = |word: &str| match word {
        "{port}" => taker().to_string().into_bytes(),
        "{sha}" => sha(TEXTS[1].1).into_bytes(),
        "{functions}" => functions.to_vec(),
        _ => match TEXTS.iter().find(|(name, _)| *name == word) {
            Some((_, text)) => text.as_bytes().to_vec(),
            None => word.as_bytes().to_vec(),
        },
    };
    command.split(' ').map(word).collect()
}

#[test]
fn what_each_command_writes_is_the_same_on_a_replica() {
    let mut world = World::new(1);
    world.rest();
    for (name, before, command) in ROWS {
        let before = before.replace("{pending}", PENDING).replace("{document}", DOCUMENT);
        for command in before.split("; ").filter(|command| !command.is_empty()) {
            world.hosts[0].call(&words(command, b""));
        }
        let functions = dump(world.hosts[0].executor.keys.store());
        let at = world.hosts[0].position();
        world.hosts[0].call(&words(command, &functions));
        world.hosts[0].executor.keys.commit();
        assert!(world.hosts[0].position() > at, "{name} has written nothing: {command}");
        world.rest();
        let [master, one, other] = [0, 1, 2].map(|at| {
            let store = world.hosts[at].executor.keys.store();
            (store::digest::of_store(store), libraries(store))
        });
        assert!(master == one && master == other, "{name} has made a difference: {command}");
        for command in ["FLUSHALL", "FUNCTION FLUSH", "SELECT 0"] {
            world.hosts[0].call(&words(command, b""));
        }
    }
    let have: BTreeSet<&str> = ROWS.iter().map(|(name, ..)| *name).collect();
    let wanted = catalog::COMMANDS.iter().filter(|spec| spec.has(Flag::Write));
    let missing: Vec<&str> =
        wanted.map(|spec| spec.name).filter(|name| !have.contains(name)).collect();
    assert!(missing.is_empty(), "commands that write and have no row here: {missing:?}");
}
