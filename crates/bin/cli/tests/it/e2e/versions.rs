//! The version of Redis that an instance presents, and the newer commands about the server, in both editions.

use std::fs;
use std::process::Command;

use testkit::certificates::{Authority, Identity};
use testkit::client::Client;
use testkit::site::Site;
use testkit::wait::until;
use wire::resp::response::Response;

use super::POLLUX;

const EDITIONS: [&str; 2] = ["standard", "cluster"];

/// The reply as words.
fn text(reply: &Response) -> String {
    match reply {
        Response::Simple(text) | Response::Error(text) => text.clone(),
        Response::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Response::Integer(number) => number.to_string(),
        Response::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => format!("{other:?}"),
    }
}

/// Each reply must contain its text.
#[track_caller]
fn check(client: &mut Client, steps: &[(&str, &str)]) {
    for (command, expected) in steps {
        let found = text(&client.say(command));
        assert!(found.contains(expected), "{command}: {found}");
    }
}

#[test]
fn the_version_of_redis_changes_while_clients_stay() {
    // `auto` is the value of the instances that earlier releases have created.
    for (edition, parameter, first) in
        [("standard", "redis-version=auto", "7.2.0"), ("cluster", "hz=10", "7.4.0")]
    {
        let site = Site::running(POLLUX, &["--edition", edition, "--set", parameter]);
        let mut client = site.client();
        let shows = |client: &mut Client, version: &str| {
            check(
                client,
                &[
                    ("HELLO 2", &format!("version {version}")),
                    ("EVAL return(redis.REDIS_VERSION) 0", version),
                    ("INFO server", &format!("redis_version:{version}")),
                ],
            );
        };
        shows(&mut client, first);
        site.run_line("instance set default --redis-version 8.6");
        let refused = site.pollux(&["instance", "set", "default", "--redis-version", "2.6"]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("7.2, 7.4"), "{refused:?}");

        check(&mut client, &[("ZADD foo 0.1 a", "1"), ("ZADD bar 0 a", "1"), ("GETDEL x", "Null")]);
        until("the check names the commands of the client", || {
            let told = site.run_line("instance set default --redis-version 5.0 --dry-run");
            told.contains("clients use GETDEL, HELLO, which Redis 5.0 lacks")
                && told.contains("ZADD, where Redis 5.0 differs in the digits of scores")
        });
        shows(&mut client, "8.6.0");

        site.run_line("instance set default --redis-version 6.2");
        check(&mut client, &[("ZUNION 2 foo bar WITHSCORES", "a 0.10000000000000001")]);
        site.run_line("instance set default --redis-version 2.8");
        check(
            &mut client,
            &[
                ("HELLO 2", "ERR unknown command"),
                ("GETDEL x", "ERR unknown command"),
                ("SELECT 99", "ERR invalid DB index"),
                // A proxy uses commands of 6.2 for keys in several shards.
                ("ZUNIONSTORE both 2 foo bar", "1"),
                ("ZSCORE both a", "0.10000000000000001"),
            ],
        );
        site.run_line("instance set default --unset redis-version");
        shows(&mut client, "7.4.0");
        site.run_line("instance set default redis-version=");
        shows(&mut client, "7.2.0");
    }
}

#[test]
fn users_of_an_instance_of_redis_6_begin_with_all_channels() {
    let site = Site::running(POLLUX, &["--set", "redis-version=6.2"]);
    check(&mut site.client(), &[("ACL SETUSER app on", "OK"), ("ACL GETUSER app", "channels *")]);
}

#[test]
fn large_and_hot_keys_are_found_and_databases_are_guarded() {
    for edition in EDITIONS {
        let site = Site::running(POLLUX, &["--edition", edition]);
        let mut client = site.client();
        check(
            &mut client,
            &[
                (
                    "CONFIG SET commandlog-request-larger-than 2000 slowlog-entry-max-string-len 4",
                    "OK",
                ),
                ("HOTKEYS GET", "Null"),
                ("HOTKEYS START METRICS 1 NET COUNT 1", "OK"),
                ("SET {foo}small 1", "OK"),
                (&format!("SET foo {}", "x".repeat(3000)), "OK"),
                ("HOTKEYS STOP", "OK"),
                ("STRLEN foo", "3000"),
                // A request of 3,031 bytes, and its reply.
                ("HOTKEYS GET", "by-net-bytes foo 3036"),
                ("COMMANDLOG GET 1 LARGE-REQUEST", "3031 SET foo xxxx... (2996 more bytes)"),
                ("HOTKEYS START METRICS 1 CPU DURATION 1", "OK"),
                ("CLIENT CAPA redirect", "OK"),
                ("CLIENT LIST CAPA r", "capa=r"),
                ("CONFIG SET availability-zone north", "OK"),
                ("HELLO 2", "availability_zone north"),
            ],
        );
        until("the recording ends", || {
            text(&client.say("HOTKEYS GET")).contains("tracking-active 0")
        });
        until("the sizes are counted", || {
            client.info("keysizes").unwrap().contains("db0_distrib_strings_sizes:1=1,2K=1")
        });
        check(
            &mut client,
            &[
                ("ACL SETUSER app on nopass ~* +@all db=1", "OK"),
                ("AUTH app x", "OK"),
                ("GET foo", "NOPERM"),
                ("MGET foo bar", "NOPERM"),
                ("SELECT 2", "NOPERM"),
                ("SELECT 1", "OK"),
                ("MSET foo 1 bar 2", "OK"),
                ("FLUSHALL", "NOPERM"),
            ],
        );
    }
}

#[test]
fn a_certificate_logs_its_user_in_and_new_files_are_read() {
    for edition in EDITIONS {
        let dir = tempfile::tempdir().unwrap();
        let (dir, authority) = (dir.path(), Authority::new("first"));
        let (ca, server) = (authority.write(dir, "all"), authority.issue(dir, "server"));
        let port = testkit::ports::free_address().port().to_string();
        let parameters = [
            format!("tls-port={port}"),
            format!("tls-cert-file={}", server.certificate_file.display()),
            format!("tls-key-file={}", server.key_file.display()),
            format!("tls-ca-cert-file={}", ca.display()),
            "tls-auth-clients-user=CN".into(),
            "tls-auto-reload-interval=1".into(),
        ];
        let options = parameters.iter().flat_map(|it| ["--set", it]).chain(["--edition", edition]);
        let site = Site::running(POLLUX, &options.collect::<Vec<_>>());
        let mut admin = site.client();
        check(
            &mut admin,
            &[("ACL SETUSER app on +@all", "OK"), ("ACL SETUSER locked off +@all", "OK")],
        );
        let user_of = |identity: &Identity| {
            let mut command = Command::new("redis-cli");
            command.args(["-p", &port, "--tls", "--cacert"]).arg(&ca);
            command
                .arg("--cert")
                .arg(&identity.certificate_file)
                .arg("--key")
                .arg(&identity.key_file);
            String::from_utf8(command.args(["ACL", "WHOAMI"]).output().unwrap().stdout).unwrap()
        };
        for (name, user) in [("app", "app\n"), ("locked", "default\n"), ("unknown", "default\n")] {
            assert_eq!(user_of(&authority.issue(dir, name)), user, "{edition}");
        }
        until("both failures are counted", || {
            admin.info_field::<u64>("stats", "acl_access_denied_tls_cert").unwrap() == 2
        });

        let second = Authority::new("second");
        let renewed = second.issue(dir, "app");
        assert_ne!(user_of(&renewed), "app\n");
        fs::write(&ca, [authority.pem(), second.pem()].concat()).unwrap();
        until("the second authority is trusted", || user_of(&renewed) == "app\n");
    }
}

#[test]
fn shutdown_safe_ends_a_master_only_with_force() {
    let site = Site::running(POLLUX, &[]);
    let mut client = site.client();
    check(&mut client, &[("SHUTDOWN SAFE", "ERR This node is a master"), ("SET k v", "OK")]);
    client.call(&[b"SHUTDOWN", b"SAFE", b"FORCE"]).expect_err("the connection ends");
}

#[test]
fn the_error_of_a_script_keeps_bytes_that_are_not_utf8() {
    for (edition, code) in [("standard", r"\xffBAD"), ("cluster", r"\xef\xbf\xbdBAD")] {
        let site = Site::running(POLLUX, &["--edition", edition]);
        let mut client = site.client();
        let mut ask =
            |words: &[&[u8]]| client.call_raw(words).unwrap().1.escape_ascii().to_string();
        for (script, expected) in [
            (r"return redis.error_reply('\255BAD a\254')", r"-\xffBAD a\xfe\r\n"),
            (r"return {{err = '\255BAD\r\nb'}}", r"*1\r\n-\xffBAD  b\r\n"),
            (r"error({err = '\255BAD\nc'})", r"-\xffBAD c script: "),
        ] {
            let reply = ask(&[b"EVAL", script.as_bytes(), b"1", b"k"]);
            assert!(reply.starts_with(expected), "{edition}: {reply}");
        }
        let info = ask(&[b"INFO", b"errorstats"]);
        assert!(info.contains(&format!(r"\nerrorstat_{code}:count=3\r")), "{edition}: {info}");
    }
}
