//! A node that is started where redis-server has run takes its data over.

use std::fs;
use std::path::Path;

use node::basics::config::Config;
use node::basics::config::file::Directive;
use node::modes::standalone::Alone;

use crate::interop::ask;
use crate::save::{hear, with_node, with_node_of};

/// Commands as an AOF holds them.
fn commands(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        bytes.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
        for word in words {
            bytes.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
        }
    }
    bytes
}

/// A `dump.rdb`, as SAVE makes it.
fn image() -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        ask(client, "RPUSH list a b");
        ask(client, "SET text old");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
    fs::read(dir.path().join("dump.rdb")).unwrap()
}

fn write_multi_part(dir: &Path, last: &[u8]) {
    let parts = dir.join("appendonlydir");
    fs::create_dir(&parts).unwrap();
    fs::write(parts.join("appendonly.aof.1.base.rdb"), image()).unwrap();
    let first = commands(&["SELECT 0", "SET text new", "MULTI", "INCR n", "INCR n", "EXEC"]);
    fs::write(parts.join("appendonly.aof.1.incr.aof"), first).unwrap();
    fs::write(parts.join("appendonly.aof.2.incr.aof"), last).unwrap();
    let manifest = "file appendonly.aof.1.base.rdb seq 1 type b\n\
        file appendonly.aof.1.incr.aof seq 1 type i\nfile appendonly.aof.2.incr.aof seq 2 type i\n";
    fs::write(parts.join("appendonly.aof.manifest"), manifest).unwrap();
}

/// Why a node does not start in `dir`.
fn refusal(dir: &Path, more: &[(&str, &str)]) -> String {
    let directive = |(name, word): &(&str, &str)| Directive {
        name: (*name).to_owned(),
        words: vec![(*word).to_owned()],
    };
    let mut config = Config::default();
    let own = [("dir", dir.to_str().unwrap()), ("port", "0"), ("bind", "127.0.0.1")];
    let directives: Vec<Directive> = own.iter().chain(more).map(directive).collect();
    config.load(&directives).unwrap();
    Alone::open(config).unwrap().run(&mut |_| {}).unwrap_err().to_string()
}

#[test]
fn an_image_is_taken_over_once() {
    let dir = tempfile::tempdir().unwrap();
    // With the mark that ends a diskless transfer.
    fs::write(dir.path().join("dump.rdb"), [image(), b"0f".repeat(20)].concat()).unwrap();
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "LRANGE list 0 -1"), "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
        assert_eq!(ask(client, "DEL list"), ":1\r\n");
    });
    // From now on the log has the say.
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "EXISTS list text"), ":1\r\n");
    });
}

#[test]
fn a_multi_part_aof_is_played_and_its_cut_end_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let mut last = b"#TS:1700000000\r\n".to_vec();
    last.extend_from_slice(&commands(&["SELECT 9", "SET other 1 PXAT 1", "MULTI", "DEL other"]));
    last.extend_from_slice(b"*2\r\n$3\r\nDEL\r\n$5\r\not");
    write_multi_part(dir.path(), &last);
    for _ in 0..2 {
        with_node(dir.path(), |_, client| {
            assert_eq!(ask(client, "MGET text n"), "*2\r\n$3\r\nnew\r\n$1\r\n2\r\n");
            assert_eq!(ask(client, "LLEN list"), ":2\r\n");
            ask(client, "SELECT 9");
            // It was there until its time was looked at.
            assert_eq!(ask(client, "EXISTS other"), ":0\r\n");
        });
    }
}

/// Also where the server is started in the directory of the AOF: it must not begin without data.
#[test]
fn a_part_of_an_aof_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    write_multi_part(dir.path(), b"");
    let cases: [&[(&str, &str)]; 3] = [
        &[],
        &[("appendfilename", "appendonly.aof.1.incr.aof")],
        &[("dbfilename", "appendonly.aof.1.base.rdb")],
    ];
    for settings in cases {
        let refusal = refusal(&dir.path().join("appendonlydir"), settings);
        assert!(refusal.contains("only a part of the AOF in"), "{settings:?}: {refusal}");
    }
}

/// Each would otherwise begin without the data, or with older data.
#[test]
fn data_that_cannot_be_reached_is_not_passed_over() {
    let check = |make: &dyn Fn(&Path), expect: &str| {
        let dir = tempfile::tempdir().unwrap();
        make(dir.path());
        let refusal = refusal(dir.path(), &[]);
        assert!(refusal.contains(expect), "{refusal}");
    };
    let link = |dir: &Path, name: &str| std::os::unix::fs::symlink("gone", dir.join(name)).unwrap();
    check(&|dir| link(dir, "dump.rdb"), "a link to a place that is not there");
    check(&|dir| link(dir, "appendonlydir"), "a link to a place that is not there");
    let rename = |dir: &Path| {
        write_multi_part(dir, b"");
        let parts = dir.join("appendonlydir");
        fs::rename(parts.join("appendonly.aof.manifest"), parts.join("shop.aof.manifest")).unwrap();
    };
    check(&rename, "say `appendfilename shop.aof`");
}

/// 7.0 sets the last ID of an empty stream below deleted entries, and LSET of 7.2 takes the lower half of an index. Here
/// clients may do neither; but an AOF, as the stream of a master, is full of what came to pass.
#[test]
fn what_redis_could_do_is_done() {
    let dir = tempfile::tempdir().unwrap();
    let lines = [
        "SELECT 0",
        "XADD s 5-0 f v",
        "XDEL s 5-0",
        "XSETID s 3-0",
        "XADD s 4-0 f v",
        "LSET list 4294967297 x",
        "LSET list -9223372036854775808 y",
    ];
    write_multi_part(dir.path(), &commands(&lines));
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "LRANGE list 0 -1"), "*2\r\n$1\r\ny\r\n$1\r\nx\r\n");
        assert_eq!(ask(client, "XLEN s"), ":1\r\n");
        assert_eq!(ask(client, "LSET list 4294967297 z"), "-ERR index out of range\r\n");
        ask(client, "XDEL s 4-0");
        assert!(ask(client, "XSETID s 3-0").contains("smaller than current max_deleted_entry_id"));
    });
}

/// As with redis-server: stop, copy the backup to `dump.rdb`, start.
#[test]
fn a_backup_takes_the_place_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (dump, backup) = (dir.path().join("dump.rdb"), dir.path().join("backup.rdb"));
    with_node(dir.path(), |_, client| {
        ask(client, "SET text backup");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        fs::copy(&dump, &backup).unwrap();
        ask(client, "SET text newer");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
    let text = |settings: &[(&str, &str)], expect: &str| {
        with_node_of(dir.path(), settings, |_, client| {
            assert_eq!(ask(client, "GET text"), format!("${}\r\n{expect}\r\n", expect.len()));
        });
    };
    text(&[], "newer");
    // Over the file that the server wrote, as `cp` does it.
    fs::copy(&backup, &dump).unwrap();
    // The log has the say when it is told so, and the file stays as it is.
    text(&[("appendonly", "yes")], "newer");
    with_node_of(dir.path(), &[("appendonly", "yes")], |_, client| {
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
    let kept = dir.path().join("dump.rdb.replaced-1");
    assert_eq!(fs::read(&kept).unwrap(), fs::read(&backup).unwrap());
    fs::rename(&kept, &dump).unwrap();
    text(&[], "backup");
    // Once, and then the log goes on from there. What was before is kept.
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "SET text later"), "+OK\r\n"));
    text(&[], "later");
    fs::remove_dir_all(dir.path().join("binlog")).unwrap();
    fs::rename(dir.path().join("binlog.replaced-1"), dir.path().join("binlog")).unwrap();
    fs::remove_file(&dump).unwrap();
    text(&[], "newer");
}

/// The clock was a day ahead when the data began, and is right since. Files have the right time, whoever loads them.
#[test]
fn deadlines_outlive_a_clock_that_was_wrong() {
    const SHOWN: &str = ":4102444800000\r\n";
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dump, backup) = (dir.path().join("dump.rdb"), dir.path().join("backup.rdb"));
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "PING"), "+PONG\r\n"));
    fs::write(dir.path().join("binlog/clock.state"), "1 86400000\n").unwrap();
    with_node(dir.path(), |_, client| {
        ask(client, "SET text backup PXAT 4102444800000");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        fs::copy(&dump, &backup).unwrap();
        ask(client, "SET text newer");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
    fs::copy(&backup, &dump).unwrap();
    fs::copy(&backup, other.path().join("dump.rdb")).unwrap();
    for dir in [dir.path(), other.path()] {
        // From the file, and from the log that begins with it.
        for _ in 0..2 {
            with_node(dir, |_, client| assert_eq!(ask(client, "PEXPIRETIME text"), SHOWN));
        }
    }
}

#[test]
fn a_damaged_backup_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "SET text new"), "+OK\r\n"));
    let mut damaged = image();
    damaged[30] ^= 1;
    fs::write(dir.path().join("dump.rdb"), damaged).unwrap();
    let refusal = refusal(dir.path(), &[]);
    assert!(refusal.contains("dump.rdb"), "{refusal}");
    fs::remove_file(dir.path().join("dump.rdb")).unwrap();
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "GET text"), "$3\r\nnew\r\n"));
}

/// `appendonly no` and `save ""`: as redis-server, it loads what is there, and writes nothing but by SAVE.
#[test]
fn a_cache_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let files = || {
        let names = fs::read_dir(dir.path()).unwrap();
        let mut names: Vec<String> =
            names.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    };
    let cache = [("appendonly", "no")];
    with_node_of(dir.path(), &cache, |_, client| {
        assert_eq!(ask(client, "SET text lost"), "+OK\r\n");
        assert!(ask(client, "CONFIG GET appendonly").ends_with("$2\r\nno\r\n"));
    });
    assert!(files().is_empty(), "{:?}", files());
    with_node_of(dir.path(), &cache, |_, client| {
        assert_eq!(ask(client, "EXISTS text"), ":0\r\n");
        assert_eq!(ask(client, "SET text saved"), "+OK\r\n");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        assert_eq!(ask(client, "SET text lost"), "+OK\r\n");
    });
    assert_eq!(files(), ["dump.rdb"]);
    with_node_of(dir.path(), &cache, |_, client| {
        assert_eq!(ask(client, "GET text"), "$5\r\nsaved\r\n");
    });
}

/// Nothing else holds the data of a server without a log, so SAVE must not say that it is safe.
#[test]
fn a_cache_says_when_its_image_is_not_written() {
    let dir = tempfile::tempdir().unwrap();
    with_node_of(dir.path(), &[("appendonly", "no")], |_, client| {
        assert_eq!(ask(client, "SET text x"), "+OK\r\n");
        let obstacle = dir.path().join("dump.rdb.tmp");
        fs::create_dir(&obstacle).unwrap();
        let refusal = ask(client, "SAVE");
        assert!(refusal.starts_with("-ERR ") && refusal.contains("dump.rdb"), "{refusal}");
        let given_up = "-ERR Errors trying to SHUTDOWN. Check logs.\r\n";
        assert_eq!(ask(client, "SHUTDOWN SAVE"), given_up);
        fs::remove_dir(obstacle).unwrap();
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
}

/// With a `save` line the end renews `dump.rdb`, for whoever takes it elsewhere.
#[test]
fn the_end_renews_the_image() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [("save", "900 1")];
    with_node_of(dir.path(), &settings, |_, client| {
        assert_eq!(ask(client, "SET first x"), "+OK\r\n");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        assert_eq!(ask(client, "SET second x"), "+OK\r\n");
    });
    let elsewhere = tempfile::tempdir().unwrap();
    fs::copy(dir.path().join("dump.rdb"), elsewhere.path().join("dump.rdb")).unwrap();
    with_node(elsewhere.path(), |_, client| {
        assert_eq!(ask(client, "EXISTS first second"), ":2\r\n");
    });
    let written = || fs::metadata(dir.path().join("dump.rdb")).unwrap().modified().unwrap();
    let before = written();
    with_node_of(dir.path(), &settings, |_, _| {});
    assert_eq!(written(), before, "nothing has changed");
}

/// Memory is then the only place where the data is.
#[test]
fn the_end_restores_a_log_that_was_removed() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("binlog");
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "SET text x"), "+OK\r\n");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        fs::remove_dir_all(&log).unwrap();
        // Where a file is in the way, it cannot: the server stays.
        fs::write(&log, "").unwrap();
        assert_eq!(ask(client, "SHUTDOWN"), "-ERR Errors trying to SHUTDOWN. Check logs.\r\n");
        fs::remove_file(&log).unwrap();
        assert_eq!(ask(client, "SET text later"), "+OK\r\n");
    });
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "GET text"), "$5\r\nlater\r\n"));
}

/// As with redis-server: copy the backup to `dump.rdb`, stop the server without saving, start it.
#[test]
fn an_end_without_saving_leaves_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let backup = image();
    with_node_of(dir.path(), &[("save", "900 1")], |_, client| {
        assert_eq!(ask(client, "SET text newer"), "+OK\r\n");
        fs::write(dir.path().join("dump.rdb"), &backup).unwrap();
        assert_eq!(hear(client, "SHUTDOWN NOSAVE"), None);
    });
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "GET text"), "$3\r\nold\r\n"));
}

/// After a FLUSHALL by mistake: SHUTDOWN NOSAVE, `touch dump.rdb`, start.
#[test]
fn a_touched_image_takes_the_place_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    with_node_of(dir.path(), &[("save", "900 1")], |_, client| {
        assert_eq!(ask(client, "SET text x"), "+OK\r\n");
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
        assert_eq!(ask(client, "FLUSHALL"), "+OK\r\n");
        assert_eq!(hear(client, "SHUTDOWN NOSAVE"), None);
    });
    let dump = fs::File::options().write(true).open(dir.path().join("dump.rdb")).unwrap();
    dump.set_modified(std::time::SystemTime::now() + std::time::Duration::from_secs(9)).unwrap();
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "GET text"), "$1\r\nx\r\n"));
}

#[test]
fn too_few_databases_are_named() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        ask(client, "SELECT 7");
        assert_eq!(ask(client, "SET k v"), "+OK\r\n");
    });
    let refusal = refusal(dir.path(), &[("databases", "5")]);
    assert!(refusal.contains("database 7") && refusal.contains("`databases`"), "{refusal}");
}

#[test]
fn an_aof_without_carriage_returns_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let text = String::from_utf8(commands(&["SELECT 0", "SET text 1"])).unwrap();
    fs::write(dir.path().join("appendonly.aof"), text.replace('\r', "")).unwrap();
    let refusal = refusal(dir.path(), &[]);
    assert!(refusal.contains("damaged, not cut off"), "{refusal}");
}

#[test]
fn what_is_no_image_is_not_played_as_one() {
    for content in [&b""[..], b"SET text 1\r\n", b"XEDIS0011"] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("dump.rdb"), content).unwrap();
        let refusal = refusal(dir.path(), &[]);
        assert!(refusal.contains("it does not begin with REDIS"), "{refusal}");
        assert_eq!(fs::read(dir.path().join("dump.rdb")).unwrap(), content);
    }
}

#[test]
fn the_configuration_says_which_file_counts() {
    let write = || {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("appendonly.aof"), commands(&["SET text stale"])).unwrap();
        fs::write(dir.path().join("dump.rdb"), image()).unwrap();
        let newer = std::time::SystemTime::now() + std::time::Duration::from_secs(10);
        let file = fs::File::options().write(true).open(dir.path().join("dump.rdb")).unwrap();
        file.set_modified(newer).unwrap();
        dir
    };
    let refusal = refusal(write().path(), &[]);
    assert!(refusal.contains("newer than the AOF beside it: say `appendonly yes`"), "{refusal}");
    for (word, text) in [("no", "$3\r\nold\r\n"), ("yes", "$5\r\nstale\r\n")] {
        let dir = write();
        with_node_of(dir.path(), &[("appendonly", word)], |_, client| {
            assert_eq!(ask(client, "GET text"), text, "appendonly {word}");
        });
    }
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("appendonly.aof"), commands(&["SET text stale"])).unwrap();
    with_node_of(dir.path(), &[("appendonly", "no")], |_, client| {
        assert_eq!(ask(client, "DBSIZE"), ":0\r\n");
    });
}

#[test]
fn an_old_aof_begins_with_an_image() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = [image(), commands(&["SELECT 0", "APPEND text er"])].concat();
    fs::write(dir.path().join("appendonly.aof"), bytes).unwrap();
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "GET text"), "$5\r\nolder\r\n");
    });
}

#[test]
fn what_cannot_be_read_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("appendonly.aof");
    let cut = &commands(&["SET a 1", "SET b 2"])[..30];
    fs::write(&path, cut).unwrap();
    let no = [("aof-load-truncated", "no")];
    assert!(refusal(dir.path(), &no).contains("ends in the middle"));
    fs::write(&path, b"*1\r\n$7\r\nNOTHING\r\n").unwrap();
    assert!(refusal(dir.path(), &[]).contains("unknown command"));
    fs::write(&path, b"SET a 1\r\n").unwrap();
    assert!(refusal(dir.path(), &[]).contains("begins with '*'"));
    fs::write(&path, b"*0\r\n").unwrap();
    assert!(refusal(dir.path(), &[]).contains("without a name"));
    fs::write(&path, format!("#{}", "x".repeat(70_000))).unwrap();
    assert!(refusal(dir.path(), &[]).contains("does not end"));
    fs::write(&path, commands(&["SET a 1", "SELECT 99", "SET a 2"])).unwrap();
    assert!(refusal(dir.path(), &[]).contains("SELECT 99 fails"));
    fs::write(&path, commands(&["SET a"])).unwrap();
    assert!(refusal(dir.path(), &[]).contains("wrong number of arguments"));
    fs::write(&path, b"REDIS0009\xff").unwrap();
    assert!(refusal(dir.path(), &[]).contains("ends in the middle"));
    // Nothing of all this is in the log.
    fs::write(&path, commands(&["SET c 3"])).unwrap();
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "DBSIZE"), ":1\r\n"));
}

#[test]
fn a_file_changes_data_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let hostile = commands(&[
        "SET before 1",
        "SHUTDOWN NOSAVE NOW FORCE",
        "DEBUG SLEEP 3600",
        "CONFIG SET maxmemory 1",
        "CONFIG SET requirepass secret",
        "ACL SETUSER default off",
        "REPLICAOF 127.0.0.1 1",
        "CLIENT PAUSE 3600000 ALL",
        "CLIENT REPLY ON",
        "RESET",
        "QUIT",
        "SUBSCRIBE channel",
        "MONITOR",
        "SAVE",
        "WAIT 1 0",
        "MIGRATE 127.0.0.1 1 before 0 1000",
        "MULTI",
        "SET inside 1",
        "SHUTDOWN NOSAVE NOW FORCE",
        "EXEC",
        // What waits in a client does not wait here, and takes nothing afterwards.
        "BLPOP queue 0",
        "BRPOPLPUSH queue other 0",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
        "RPUSH queue kept",
        // These fail, and are no reason to stop.
        "SADD queue x",
        "EVALSHA 0123456789012345678901234567890123456789 0",
        "EVAL return(redis.call('SHUTDOWN','NOSAVE')) 0",
        "SET after 1",
    ]);
    fs::write(dir.path().join("appendonly.aof"), hostile).unwrap();
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "DBSIZE"), ":4\r\n");
        assert_eq!(ask(client, "EXISTS before inside after"), ":3\r\n");
        assert_eq!(ask(client, "LRANGE queue 0 -1"), "*1\r\n$4\r\nkept\r\n");
        assert_eq!(ask(client, "CONFIG GET maxmemory"), "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n");
        assert!(ask(client, "INFO replication").contains("role:master"));
        assert!(ask(client, "INFO clients").contains("blocked_clients:0"));
    });
}

/// Loading goes on between turns, in which the node looks at its connections.
#[test]
fn a_long_file_is_played_to_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let lines: Vec<String> = (0..60_000).map(|number| format!("SADD s {number}")).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    fs::write(dir.path().join("appendonly.aof"), commands(&lines)).unwrap();
    with_node(dir.path(), |_, client| assert_eq!(ask(client, "SCARD s"), ":60000\r\n"));
}

#[test]
fn a_command_is_read_once_however_long_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let mut bytes = b"*200002\r\n$5\r\nRPUSH\r\n$4\r\nlong\r\n".to_vec();
    for _ in 0..200_000 {
        bytes.extend_from_slice(b"$12\r\nan element..\r\n");
    }
    bytes.extend_from_slice(b"#TS:1\r\n");
    bytes.extend_from_slice(&commands(&["SET after 1"]));
    fs::write(dir.path().join("appendonly.aof"), bytes).unwrap();
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "LLEN long"), ":200000\r\n");
        assert_eq!(ask(client, "EXISTS after"), ":1\r\n");
    });
}

/// An index that Pollux cannot have must not keep the documents out.
#[test]
fn the_logged_forms_of_search_commands_are_played() {
    let dir = tempfile::tempdir().unwrap();
    let lines = [
        "FT._CREATEIFNX i PREFIX 1 a: SCHEMA t TAG",
        "FT._CREATEIFNX gone PREFIX 1 b: SCHEMA t TAG",
        "HSET a:1 t x u y",
        "HSET b:1 t x",
        "MULTI",
        "FT._CREATEIFNX odd SCORE_FIELD rank SCHEMA t TAG",
        "_FT._ALTERIFNX i SCHEMA ADD u TAG",
        "FT.SYNUPDATE i g x y",
        "FT._ALIASADDIFNX name i",
        "EXEC",
        "FT._DROPINDEXIFX gone DD",
    ];
    fs::write(dir.path().join("appendonly.aof"), commands(&lines)).unwrap();
    with_node(dir.path(), |_, client| {
        assert_eq!(ask(client, "FT.SEARCH name @u:{y} NOCONTENT"), "*2\r\n:1\r\n$3\r\na:1\r\n");
        assert_eq!(ask(client, "FT._LIST"), "*1\r\n$1\r\ni\r\n");
        assert_eq!(ask(client, "DBSIZE"), ":1\r\n");
        assert!(ask(client, "FT._DROPIFX i").starts_with("-ERR unknown command"));
    });
}
