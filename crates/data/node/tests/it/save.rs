//! SAVE and BGSAVE at a node that keeps a log.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use node::basics::config::Config;
use node::basics::config::file::Directive;
use node::modes::standalone::{Alone, Stage};
use testkit::client::Client;
use testkit::wait::{eventually, until};

fn directive(name: &str, word: &str) -> Directive {
    Directive { name: name.to_owned(), words: vec![word.to_owned()] }
}

/// The reply to words, raw; `None` when the server closes instead.
pub(crate) fn hear(client: &mut Client, words: &str) -> Option<String> {
    let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
    let (_, raw) = client.call_raw(&words).ok()?;
    Some(String::from_utf8_lossy(&raw).into_owned())
}

/// Runs a node over `dir` while `act` talks to it; it gets the node's address and a client.
pub(crate) fn with_node(dir: &Path, act: impl FnOnce(&str, &mut Client)) {
    with_node_of(dir, &[], act);
}

/// As [`with_node`], with settings of the caller.
pub(crate) fn with_node_of(
    dir: &Path,
    settings: &[(&str, &str)],
    act: impl FnOnce(&str, &mut Client),
) {
    let mut config = Config::default();
    let mut directives = vec![
        directive("dir", dir.to_str().unwrap()),
        directive("port", "0"),
        directive("bind", "127.0.0.1"),
        directive("save", ""),
        directive("enable-debug-command", "local"),
    ];
    directives.extend(settings.iter().map(|(name, word)| directive(name, word)));
    config.load(&directives).unwrap();
    let node = Alone::open(config).unwrap();
    let address = node.addresses()[0].to_string();
    let thread = std::thread::spawn(move || node.run(&mut |_| {}).unwrap());
    let mut client = Client::connect(&address).unwrap();
    until("all is loaded", || {
        !hear(&mut client, "PING").is_some_and(|reply| reply.starts_with("-LOADING"))
    });
    act(&address, &mut client);
    assert_eq!(hear(&mut client, "SHUTDOWN"), None);
    thread.join().unwrap();
}

#[test]
fn a_node_that_has_written_nothing_starts_again() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..3 {
        with_node(dir.path(), |_, client| {
            assert_eq!(hear(client, "DBSIZE").as_deref(), Some(":0\r\n"));
        });
    }
    with_node(dir.path(), |_, client| {
        assert_eq!(hear(client, "SET k v").as_deref(), Some("+OK\r\n"));
    });
    with_node(dir.path(), |_, client| {
        assert_eq!(hear(client, "GET k").as_deref(), Some("$1\r\nv\r\n"));
    });
}

#[test]
fn a_signal_saves_as_its_setting_says() {
    for is_interrupt in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        let settings = [
            ("dir", dir.path().to_str().unwrap()),
            ("port", "0"),
            ("bind", "127.0.0.1"),
            ("save", ""),
            ("shutdown-on-sigint", "save"),
        ];
        config.load(&settings.map(|(name, word)| directive(name, word))).unwrap();
        let node = Alone::open(config).unwrap();
        let stopper = node.stopper();
        let signal = || if is_interrupt { stopper.interrupt() } else { stopper.stop() };
        node.run(&mut |stage| {
            if matches!(stage, Stage::Ready(_)) {
                signal();
            }
        })
        .unwrap();
        assert_eq!(dir.path().join("dump.rdb").exists(), is_interrupt);
    }
}

/// Nobody follows a lone node by its log, so it keeps no tail of it in memory; what it does keep is told as such, not as
/// data, and not counted against `maxmemory`.
#[test]
fn what_the_log_keeps_in_memory_is_told() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        let value = "v".repeat(100_000);
        for _ in 0..10 {
            assert_eq!(hear(client, &format!("SET k {value}")).as_deref(), Some("+OK\r\n"));
        }
        // The batches that are written already are let go of a moment later, except the newest.
        let (info, field) = eventually("a short backlog", || {
            let info = hear(client, "INFO everything").unwrap();
            let lines = info.clone();
            let field = move |name: &str| -> u64 {
                let prefix = format!("{name}:");
                lines.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
            };
            (field("mem_replication_backlog") < 200_000).then_some((info, field))
        });
        assert!(field("mem_not_counted_for_evict") >= field("mem_replication_backlog"), "{info}");
        assert!(field("used_memory_overhead") >= field("mem_replication_backlog"), "{info}");
    });
}

#[test]
fn save_answers_when_the_image_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let dump = dir.path().join("dump.rdb");
    with_node(dir.path(), |_, client| {
        assert_eq!(hear(client, "SET k v").as_deref(), Some("+OK\r\n"));
        assert_eq!(hear(client, "SAVE").as_deref(), Some("+OK\r\n"));
        let first = std::fs::read(&dump).unwrap();
        assert!(first.starts_with(b"REDIS"));
        assert_eq!(hear(client, "RPUSH l a b").as_deref(), Some(":2\r\n"));
        let started = "+Background saving started\r\n";
        assert_eq!(hear(client, "BGSAVE SCHEDULE").as_deref(), Some(started));
        let is_over = |info: &str| {
            ["rdb_bgsave_in_progress:0", "rdb_saves:2", "rdb_changes_since_last_save:0"]
                .iter()
                .all(|field| info.contains(field))
        };
        until("the second image", || {
            hear(client, "INFO persistence").is_some_and(|info| is_over(&info))
        });
        assert_ne!(std::fs::read(&dump).unwrap(), first);
        assert_eq!(
            hear(client, "CONFIG GET dbfilename").as_deref(),
            Some("*2\r\n$10\r\ndbfilename\r\n$8\r\ndump.rdb\r\n")
        );
    });
    with_node(dir.path(), |_, client| {
        assert_eq!(hear(client, "GET k").as_deref(), Some("$1\r\nv\r\n"));
        assert_eq!(hear(client, "LLEN l").as_deref(), Some(":2\r\n"));
    });
}

#[test]
fn a_snapshot_can_be_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        let none = "-ERR Background saving is currently not in progress or scheduled\r\n";
        assert_eq!(hear(client, "BGSAVE CANCEL").as_deref(), Some(none));
        for n in 0..1000 {
            hear(client, &format!("SET k{n} v"));
        }
        // Each key takes a tenth of a second.
        assert_eq!(
            hear(client, "CONFIG SET rdb-key-save-delay 100000").as_deref(),
            Some("+OK\r\n")
        );
        let started = "+Background saving started\r\n";
        assert_eq!(hear(client, "BGSAVE").as_deref(), Some(started));
        let runs = |info: &str| info.contains("rdb_bgsave_in_progress:1");
        assert!(hear(client, "INFO persistence").is_some_and(|info| runs(&info)));
        let cancelled = "+Background saving cancelled\r\n";
        assert_eq!(hear(client, "BGSAVE CANCEL").as_deref(), Some(cancelled));
        until("its end", || !hear(client, "INFO persistence").is_some_and(|info| runs(&info)));
        let info = hear(client, "INFO persistence").unwrap();
        assert!(
            info.contains("rdb_last_bgsave_status:ok") && info.contains("rdb_saves:0"),
            "{info}"
        );
        assert_eq!(hear(client, "BGSAVE CANCEL").as_deref(), Some(none));
        assert_eq!(hear(client, "CONFIG SET rdb-key-save-delay 0").as_deref(), Some("+OK\r\n"));
        assert_eq!(hear(client, "SAVE").as_deref(), Some("+OK\r\n"), "the next one is whole");
    });
}

/// What makes the log short is a checkpoint like any other, though it is counted apart.
#[test]
fn a_checkpoint_that_began_by_itself_can_be_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        for n in 0..1000 {
            hear(client, &format!("SET k{n} v"));
        }
        let set = |client: &mut _, what: &str| {
            assert_eq!(hear(client, &format!("CONFIG SET {what}")).as_deref(), Some("+OK\r\n"));
        };
        set(client, "rdb-key-save-delay 100000");
        set(client, "auto-aof-rewrite-min-size 1000");
        let runs = |info: &str| info.contains("aof_rewrite_in_progress:1");
        until("its begin", || hear(client, "INFO persistence").is_some_and(|info| runs(&info)));
        let cancelled = "+Background saving cancelled\r\n";
        assert_eq!(hear(client, "BGSAVE CANCEL").as_deref(), Some(cancelled));
        until("its end", || !hear(client, "INFO persistence").is_some_and(|info| runs(&info)));
    });
}

/// Who waits in SAVE for a snapshot that is to follow a rewrite is told that there will be none.
#[test]
fn a_snapshot_that_is_only_scheduled_can_be_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        (0..100).for_each(|n| assert!(hear(client, &format!("SET k{n} v")).is_some()));
        assert_eq!(
            hear(client, "CONFIG SET rdb-key-save-delay 100000").as_deref(),
            Some("+OK\r\n")
        );
        assert!(hear(client, "BGREWRITEAOF").is_some_and(|reply| reply.starts_with('+')));
        let mut waiting = Client::connect(address).unwrap();
        waiting.send(b"SAVE\r\n").unwrap();
        let is_blocked = |info: &str| info.contains("blocked_clients:1\r\n");
        until("SAVE waits", || hear(client, "INFO clients").is_some_and(|info| is_blocked(&info)));
        let cancelled = "+Scheduled save cancelled\r\n";
        assert_eq!(hear(client, "BGSAVE CANCEL").as_deref(), Some(cancelled));
        let (_, told) = waiting.receive().unwrap();
        assert_eq!(told, b"-ERR Background saving cancelled\r\n");
        assert_eq!(hear(client, "CONFIG SET rdb-key-save-delay 0").as_deref(), Some("+OK\r\n"));
    });
}

/// A rewrite of the log and a snapshot are told apart, and one may be ordered while the other is written.
#[test]
fn a_rewrite_and_a_snapshot_follow_each_other() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        let value = "v".repeat(1000);
        for n in 0..1000 {
            hear(client, &format!("SET k{n} {value}"));
        }
        // One turn of the executor, so that the first is still under way when the second is ordered.
        let commands = [
            "BGREWRITEAOF",
            "BGREWRITEAOF",
            "BGSAVE",
            "INFO persistence",
            "BGSAVE SCHEDULE",
            "DEBUG RELOAD",
            "SAVE",
            "INFO persistence",
        ];
        client.send(commands.map(|line| format!("{line}\r\n")).concat().as_bytes()).unwrap();
        let text = commands.map(|_| {
            let (_, raw) = client.receive().unwrap();
            String::from_utf8_lossy(&raw).into_owned()
        });
        assert_eq!(text[0], "+Background append only file rewriting started\r\n");
        assert_eq!(text[1], "-ERR Background append only file rewriting already in progress\r\n");
        assert!(text[2].starts_with("-ERR Another child process is active (AOF?)"), "{}", text[2]);
        assert!(text[3].contains("aof_rewrite_in_progress:1\r\n"), "{}", text[3]);
        assert!(text[3].contains("rdb_bgsave_in_progress:0\r\n"), "{}", text[3]);
        assert_eq!(text[4], "+Background saving scheduled\r\n");
        assert_eq!(text[5], "+OK\r\n", "a reload waits for the end of a checkpoint");
        let scheduled_runs = "-ERR Background save already in progress\r\n";
        assert!(["+OK\r\n", scheduled_runs].contains(&text[6].as_str()), "{}", text[6]);
        assert!(text[7].contains("aof_rewrites:1\r\n"), "{}", text[7]);
        assert_eq!(hear(client, "DBSIZE").as_deref(), Some(":1000\r\n"));
        let error = "-ERR Error trying to load the RDB dump, check server logs.\r\n";
        assert_eq!(hear(client, "DEBUG RELOAD NOFLUSH").as_deref(), Some(error));
        assert_eq!(hear(client, "DEBUG RELOAD NOFLUSH MERGE NOSAVE").as_deref(), Some("+OK\r\n"));
    });
}

/// The data is nobody else's, whatever the umask says.
#[test]
fn what_a_node_writes_is_for_its_user_only() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        hear(client, "SET k v");
        assert_eq!(hear(client, "SAVE").as_deref(), Some("+OK\r\n"));
        let mut folders = vec![dir.path().to_owned()];
        let mut files = 0;
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let mode = path.metadata().unwrap().permissions().mode() & 0o777;
                if path.is_dir() {
                    assert_eq!(mode, 0o700, "{}", path.display());
                    folders.push(path);
                } else {
                    assert_eq!(mode, 0o600, "{}", path.display());
                    files += 1;
                }
            }
        }
        assert!(files >= 5, "lock, manifest, segment, checkpoint, dump.rdb: only {files}");
    });
}
