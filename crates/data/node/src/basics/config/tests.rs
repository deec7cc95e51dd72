use std::os::unix::fs::PermissionsExt as _;

use super::file::parse;
use super::*;

fn load(text: &str) -> Result<Config, DirectiveError> {
    let mut config = Config::default();
    let directives = parse(text).expect("quotes are balanced");
    config.load(&directives).map(|()| config)
}

fn set(config: &mut Config, pairs: &[(&str, &str)]) -> Result<Vec<&'static str>, String> {
    let pairs: Vec<_> = pairs.iter().map(|(n, v)| (n.as_bytes(), v.as_bytes())).collect();
    config.set(&pairs, true).map_err(|error| error.to_string())
}

#[test]
fn names_of_files_are_no_paths() {
    for name in ["dbfilename", "appendfilename", "appenddirname"] {
        let refused = load(&format!("{name} ../x\n")).unwrap_err().to_string();
        assert!(refused.contains(&format!("{name} can't be a path, just a ")), "{refused}");
    }
    for name in ["appendfilename", "appenddirname"] {
        let refused = load(&format!("{name} \"\"\n")).unwrap_err().to_string();
        assert!(refused.contains(&format!("{name} can't be empty")), "{refused}");
    }
    assert_eq!(load("dbfilename \"\"\n").unwrap().get("dbfilename"), Some(""));
}

#[test]
fn a_rewrite_keeps_what_was_said_in_vain() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redis.conf");
    std::fs::write(&path, "appendonly no\n").unwrap();
    let config = load("appendonly no\n").unwrap();
    assert_eq!(config.get("appendonly"), Some("yes"));
    config.rewrite(&path, &[], false).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("appendonly no\n"), "{text}");
}

#[test]
fn defaults_are_those_of_redis() {
    let settings = Config::default().settings;
    assert_eq!(settings.maxmemory_policy, store::evict::Policy::NoEviction);
    assert_eq!(settings.appendfsync, AppendFsync::Everysec);
    assert_eq!((settings.databases, settings.hz, settings.port), (16, 10, 6379));
    assert_eq!(settings.save_points.len(), 3);
    assert_eq!(settings.output_limits.replica.soft_seconds, 60);
}

#[test]
fn a_file_is_obeyed() {
    let config = load(
        "# a comment\n\
         port 7000\n\
         bind 127.0.0.1 -::1\n\
         requirepass \"a \\\"b\\\" \\x21\"\n\
         save 60 1\n\
         save 30 2\n\
         client-output-buffer-limit pubsub 1mb 0 0\n\
         hash-max-ziplist-entries 7\n\
         MAXMEMORY 1mb\n\
         maxmemory-clients 10%\n",
    )
    .expect("valid");
    let settings = config.settings();
    assert_eq!(settings.port, 7000);
    assert_eq!(settings.bind, ["127.0.0.1", "-::1"]);
    assert_eq!(settings.requirepass, "a \"b\" !");
    assert_eq!(config.get("save"), Some("60 1 30 2"));
    assert_eq!(settings.output_limits.pubsub.hard_bytes, 1 << 20);
    assert_eq!(settings.output_limits.replica.hard_bytes, 256 << 20);
    assert_eq!(settings.hash_max_listpack_entries, 7);
    assert_eq!(settings.maxmemory_clients, (1 << 20) / 100 * 10);
    assert_eq!(load("save \"\"\n").expect("valid").settings().save_points, []);
}

#[test]
fn signals_end_a_node_as_the_words_say() {
    let config = load("shutdown-on-sigterm now nosave\nshutdown-on-sigint save force\n");
    let process = config.expect("valid").settings().process.clone();
    let (is_now, is_forced) = (true, true);
    let sigterm = ShutdownWords { saves: Some(false), is_now, is_forced: false };
    let sigint = ShutdownWords { saves: Some(true), is_now: false, is_forced };
    assert_eq!((process.on_sigterm, process.on_sigint), (sigterm, sigint));
    assert!(load("shutdown-on-sigterm save nosave\n").is_err());
}

/// What `bytes` say as a file, each directive with its line.
fn said(bytes: &[u8]) -> Result<Vec<String>, String> {
    let lines = super::file::parse_lines(bytes, Path::new("a.conf")).map_err(|e| e.to_string())?;
    Ok(lines.iter().map(|(place, one)| format!("{} {}", place.line, one.line())).collect())
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let text = "# caf\u{e9}\r\ntimeout 7\r\n\r\nrequirepass \"p\\xc3\\xa4ss\"\r\n";
    let expect = ["2 timeout \"7\"", "4 requirepass \"p\u{e4}ss\""].map(str::to_owned);
    let utf_16 = |to: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to).collect::<Vec<u8>>();
    let latin_1 = text.chars().map(|c| u8::try_from(c).unwrap()).collect::<Vec<u8>>();
    let marked = |mark: &[u8], text: Vec<u8>| [mark, &text].concat();
    for bytes in [
        text.as_bytes().to_vec(),
        text.replace('\r', "").into_bytes(),
        text.replace("\r\n", "\r").into_bytes(),
        latin_1,
        marked(b"\xef\xbb\xbf", text.as_bytes().to_vec()),
        marked(b"\xff\xfe", utf_16(u16::to_le_bytes)),
        marked(b"\xfe\xff", utf_16(u16::to_be_bytes)),
        utf_16(u16::to_le_bytes),
        utf_16(u16::to_be_bytes),
    ] {
        assert_eq!(said(&bytes).unwrap(), expect, "{bytes:?}");
    }
    let refused = |bytes: &[u8]| said(bytes).unwrap_err();
    let latin_1 =
        "a.conf, line 2: `requirepass` has bytes that are not UTF-8: save the file as UTF-8";
    assert_eq!(refused(b"#\nrequirepass p\xe4ss\n"), latin_1);
    assert_eq!(refused(b"\n\nlogfile 'a\n"), "a.conf, line 3: unbalanced quotes");
    assert!(refused(b"\xff\xfea").contains("UTF-16"));
}

#[test]
fn a_rewrite_keeps_comments_in_any_encoding() {
    let config = load("timeout 7\n").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redis.conf");
    std::fs::write(&path, b"# caf\xe9\r\nTIMEOUT 5\r\n").unwrap();
    config.rewrite(&path, &[], false).unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), b"# caf\xe9\ntimeout 7\n");
}

/// redis-server refuses `replicaof ""`.
#[test]
fn a_master_has_no_line_for_its_master() {
    let mut config = load("replicaof 127.0.0.1 1\n").unwrap();
    assert_eq!(
        config.rewritten(b"", &[], false),
        b"# Generated by CONFIG REWRITE\nreplicaof 127.0.0.1 1\n"
    );
    config.note_master("");
    assert_eq!(config.rewritten(b"slaveof 127.0.0.1 1\nhz 10\n", &[], false), b"hz 10\n");
}

/// Of Redis 2.4 to 8, and of Valkey.
#[test]
fn directives_of_other_versions_have_no_effect_or_another_name() {
    let config = load(
        "list-max-ziplist-entries 512\nhash-max-zipmap-entries 64\nprimaryauth secret\n\
         rdma-bind 1.2.3.4 5.6.7.8\nappendonly no\nactivedefrag yes\nsyslog-enabled no\n\
         dynamic-hz no\nhz 10\n",
    )
    .unwrap();
    assert_eq!(config.settings().masterauth, "secret");
    assert!(config.settings().defrag.is_on);
    let without_effect = [
        "list-max-ziplist-entries 512",
        "hash-max-zipmap-entries 64",
        "rdma-bind \"1.2.3.4 5.6.7.8\"",
        "appendonly no",
        "dynamic-hz no",
    ];
    assert_eq!(config.without_effect(), without_effect);
    let mut cache = load("save \"\"\nappendonly no\ndynamic-hz no\n").unwrap();
    assert_eq!((cache.is_volatile(), cache.without_effect()), (true, vec!["dynamic-hz no"]));
    cache.note_volatile();
    assert!(set(&mut cache, &[("appendonly", "yes")]).unwrap_err().contains("without persistence"));
    let refused = load("loadmodule /a.so\n").unwrap_err().to_string();
    assert_eq!(refused, "'loadmodule' is not available in this edition");
    let of_modules = ["loadmodule /m/rejson.so", "bf-error-rate 0.1", "search-default-dialect 2"];
    let config = load(&(of_modules.join("\n") + "\nsearch-timeout 7\n")).unwrap();
    assert_eq!(
        (config.without_effect(), config.get("search-timeout")),
        (of_modules.to_vec(), Some("7"))
    );
}

#[test]
fn files_take_all_sizes_and_config_set_only_those_of_redis() {
    for line in ["maxmemory 1.5GB", "maxmemory 1.5 GiB", "maxmemory '1536 Mi'"] {
        assert_eq!(load(line).unwrap().get("maxmemory"), Some("1610612736"), "{line}");
    }
    assert!(load("maxmemory 1 000").is_err());
    for size in ["1.5gb", "1tb", "2gib", "1gb "] {
        let refusal = set(&mut Config::default(), &[("maxmemory", size)]).unwrap_err();
        assert!(refusal.ends_with("argument must be a memory value"), "{size}: {refusal}");
    }
}

#[test]
fn a_wrong_file_is_refused_with_the_reason() {
    let error = |text: &str| load(text).expect_err(text).to_string();
    let nonsense = r#"unknown parameter 'nonsense "1"' or wrong number of arguments"#;
    assert_eq!(error("nonsense 1"), nonsense);
    let port = r#"unknown parameter 'port "1" "2"' or wrong number of arguments"#;
    assert_eq!(error("port 1 2"), port);
    assert_eq!(error("port x"), r#"'port "x"': argument couldn't be parsed into an integer"#);
    assert_eq!(error("replicaof a b"), r#"'replicaof "a" "b"': Invalid master port"#);
    assert!(error("replicaof a").contains("wrong number of arguments"));
    let unavailable = "'cluster-enabled' is not available in this edition";
    assert_eq!(error("cluster-enabled yes"), unavailable);
    assert!(load("cluster-enabled no\nappendonly no\n").is_ok());
    assert!(parse("requirepass \"abc").is_err());
    assert!(parse("requirepass \"abc\"d").is_err());
}

#[test]
fn a_file_may_include_others() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    write("main.conf", &format!("port 1\ninclude {}\ntimeout 7\n", path("b-*.conf").display()));
    write("b-2.conf", "port 3\n");
    write("b-1.conf", "port 2\n");
    let names = |path| {
        let directives = super::file::read(path).unwrap();
        directives.iter().map(|one| format!("{} {}", one.name, one.words[0])).collect::<Vec<_>>()
    };
    assert_eq!(names(&path("main.conf")), ["port 1", "port 2", "port 3", "timeout 7"]);
    write("b-1.conf", &format!("include {}\n", path("main.conf").display()));
    let error = super::file::read(&path("main.conf")).unwrap_err().to_string();
    assert!(error.contains("include"), "{error}");
    write("main.conf", "include /no/such/file\n");
    assert!(super::file::read(&path("main.conf")).is_err());
}

#[test]
fn set_is_all_or_nothing() {
    let mut config = Config::default();
    assert_eq!(set(&mut config, &[("hz", "20"), ("timeout", "5")]), Ok(vec!["hz", "timeout"]));
    assert_eq!(set(&mut config, &[("hz", "20")]), Ok(vec![]));
    let failed = |name: &str, why: &str| {
        Err(format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"))
    };
    assert_eq!(
        set(&mut config, &[("hz", "30"), ("timeout", "x")]),
        failed("timeout", "argument couldn't be parsed into an integer")
    );
    assert_eq!(
        set(&mut config, &[("hz", "30"), ("HZ", "40")]),
        failed("HZ", "duplicate parameter")
    );
    assert_eq!(
        set(&mut config, &[("databases", "3")]),
        failed("databases", "can't set immutable config")
    );
    assert_eq!(
        set(&mut config, &[("dbfilename", "x")]),
        failed("dbfilename", "can't set protected config")
    );
    assert_eq!(
        set(&mut config, &[("cluster-enabled", "yes")]),
        failed("cluster-enabled", "can't set immutable config")
    );
    assert_eq!(
        set(&mut config, &[("foo", "1")]),
        Err("ERR Unknown option or number of arguments for CONFIG SET - 'foo'".to_owned())
    );
    assert_eq!((config.settings().hz, config.settings().timeout_seconds), (20, 5));
    assert_eq!(set(&mut config, &[("appendonly", "no")]), Ok(vec![]));
    assert_eq!(config.get("appendonly"), Some("yes"));
}

#[test]
fn get_takes_globs() {
    let config = Config::default();
    let names = |globs: &[&str]| {
        let globs: Vec<&[u8]> = globs.iter().map(|glob| glob.as_bytes()).collect();
        config.matching(&globs).into_iter().map(|(name, _)| name).collect::<Vec<_>>()
    };
    assert_eq!(names(&["MAXMEM*samples", "*-samples", "hz"]), ["hz", "maxmemory-samples"]);
    assert_eq!(names(&["slave-priority"]), ["slave-priority"]);
    assert!(names(&["*"]).len() > 180);
    assert!(names(&["nothing"]).is_empty());
    assert!(names(&["key-load-*"]).is_empty(), "hidden");
    assert_eq!(names(&["Key-load-delay"]), ["Key-load-delay"]);
}

#[test]
fn a_rewrite_keeps_lines_and_reads_back() {
    let old = "# mine\nport 7000\n\nsave 60 1\nsave 30 2\nslave-priority 5\n";
    let mut config = load(old).expect("valid");
    let pairs = [("requirepass", "a \"b\\ \n#"), ("save", "10 1 20 2"), ("hz", "50")];
    set(&mut config, &pairs).expect("valid");
    let rewritten = |config: &Config, old: &str, is_all| {
        String::from_utf8(config.rewritten(old.as_bytes(), &[], is_all)).unwrap()
    };
    let new = rewritten(&config, old, false);
    assert_eq!(
        new,
        "# mine\nport 7000\n\nsave 10 1\nsave 20 2\nreplica-priority 5\n\
         # Generated by CONFIG REWRITE\nhz 50\nrequirepass \"a \\\"b\\\\ \\n#\"\n"
    );
    let again = load(&new).expect("valid");
    assert_eq!(again.values, config.values);
    assert_eq!(rewritten(&again, &new, false), new);
    let all = load(&rewritten(&again, &new, true)).expect("every parameter can be written");
    assert_eq!(all.values, config.values);
}

#[test]
fn a_rewrite_replaces_the_file() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("redis.conf");
    let mut config = Config::default();
    set(&mut config, &[("hz", "50")]).expect("valid");
    config.rewrite(&path, &[], false).expect("written");
    let mode = || std::fs::metadata(&path).expect("there").permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    let readable = std::fs::Permissions::from_mode(0o640);
    std::fs::set_permissions(&path, readable).expect("it is ours");
    config.rewrite(&path, &[], false).expect("written again");
    assert_eq!(mode(), 0o640, "as its owner wants it");
    let text = std::fs::read_to_string(&path).expect("there");
    assert_eq!(text, "# Generated by CONFIG REWRITE\nhz 50\n");
}
