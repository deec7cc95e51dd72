//! Links inside of a cluster: encrypted, for its own processes only, and under an authority that can be replaced.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::{ClusterId, UnixMs};
use net::{Driver, Event, TcpOptions};
use rustix::process::Signal;
use serde_json::Value;
use testkit::hosts::Hosts;
use testkit::oracle::{Oracle, judge};
use testkit::site::{Site, master, pid, signal};
use testkit::wait::eventually;
use trust::{Authority, Credentials, Identity, Name, NewKey, Peers};

use super::POLLUX;

/// Says something in the clear, and returns what comes back until the other side ends the connection.
fn say(address: &str, words: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    socket.write_all(words.as_bytes()).unwrap();
    let mut heard = Vec::new();
    socket.read_to_end(&mut heard).unwrap();
    String::from_utf8_lossy(&heard).into_owned()
}

fn trust(site: &Site) -> Option<Value> {
    let output = site.pollux(&["trust", "status", "--json"]);
    output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
}

/// Who shows which certificate: `config/1` and the fingerprint of its authority.
fn issuers(status: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let certificates = status["certificates"].as_array().unwrap().iter();
    let of = |seen: &Value| {
        let name = text(&seen["name"]);
        let (_, name) = name.strip_prefix("pollux://").unwrap().split_once('/').unwrap();
        (name.to_owned(), text(&seen["issuer"]))
    };
    let mut found: Vec<(String, String)> = certificates.map(of).collect();
    found.sort();
    found
}

/// Every file below `dir` that holds a private key. There are sockets as well, which cannot be read.
fn keys_in(dir: &Path) -> Vec<std::path::PathBuf> {
    let is_key = |path: &Path| fs::read(path).unwrap().windows(11).any(|it| it == b"PRIVATE KEY");
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(keys_in(&path));
        } else if path.is_file() && is_key(&path) {
            found.push(path);
        }
    }
    found
}

#[test]
fn strangers_are_turned_away_and_told_why() {
    let site = Site::running(POLLUX, &["--encrypt"]);
    let shard = site.wait_ready();
    let status =
        eventually("all certificates", || trust(&site).filter(|status| issuers(status).len() == 4));
    let names: Vec<String> = issuers(&status).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["agent/local", "config/1", "node/1", "node/2"]);

    // In the clear nothing is told at a node, and at REST how to call.
    let node = master(&shard)["address"].as_str().unwrap();
    assert_eq!(say(node, "POLLUX STATE\r\n"), "");
    let layout: Value =
        serde_json::from_slice(&fs::read(site.data().join("pollux.json")).unwrap()).unwrap();
    let rest = layout["config_servers"][0].as_str().unwrap();
    let answer = say(rest, "GET /v1/status HTTP/1.1\r\nhost: x\r\n\r\n");
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("https://"), "{answer}");

    // Before its summary, `up` removes the key of the first authority.
    eventually("the summary of up", || site.printed().contains("Ctrl-C").then_some(()));
    let keys = keys_in(&site.data());
    assert!(keys.len() >= 4, "{keys:?}");
    for file in keys {
        let mode = file.metadata().unwrap().permissions().mode() & 0o777;
        let is_private = mode == 0o600 || file.parent().unwrap().ends_with("config-1");
        assert!(is_private, "{} has mode {mode:o}", file.display());
    }
}

#[test]
fn the_authority_is_replaced_under_load_and_nobody_notices() {
    let site = Site::running(POLLUX, &["--encrypt", "--config-servers", "3"]);
    let before = site.wait_ready();
    let old = issuers(&eventually("certificates", || {
        trust(&site).filter(|status| issuers(status).len() == 6)
    }));
    let oracle = Oracle::start(&site.endpoint(), 4);
    oracle.wait_for(500);
    let said = site.run_line("trust rotate");
    assert!(said.contains("the old authority counts no more"), "{said}");
    oracle.wait_for(500);
    let accounts = oracle.stop();

    // The same master in the same epoch, and every write was taken.
    let after = site.wait_ready();
    assert_eq!((&after["epoch"], &after["master"]), (&before["epoch"], &before["master"]));
    for account in &accounts {
        assert_eq!((account.refused, account.unknown.len()), (0, 0), "{:?}", account.last_refusal);
    }
    assert_eq!(judge(&mut site.client(), &accounts).lost, 0);
    let new = issuers(&trust(&site).unwrap());
    assert_eq!(new.len(), old.len());
    assert!(new.iter().all(|(_, issuer)| *issuer == new[0].1 && *issuer != old[0].1), "{new:?}");

    // New connections go by the new authority: those of a node that is started anew, and those to its successor.
    signal(pid(master(&after)), Signal::KILL);
    site.wait_shard("a new master", |shard| {
        shard["master"].is_string() && shard["master"] != after["master"]
    });
    site.wait_ready();
}

#[test]
fn a_rotation_goes_on_though_everything_is_killed_meanwhile() {
    let mut site = Site::running(POLLUX, &["--encrypt"]);
    let old = issuers(&eventually("certificates", || {
        trust(&site).filter(|status| issuers(status).len() == 4)
    }));
    for _ in 0..3 {
        // It does not wait for the end.
        site.pollux(&["trust", "rotate", "--timeout", "0"]);
        site.kill_all();
        site.up(&[]);
        site.wait_ready();
    }
    eventually("the end of the rotation", || {
        let status = trust(&site)?;
        let is_new = |(_, issuer): &(String, String)| *issuer != old[0].1;
        (status["stage"] == "settled" && issuers(&status).iter().all(is_new)).then_some(())
    });
}

/// The file that names the authorities is no secret, and easily taken for superfluous.
#[test]
fn an_encrypted_cluster_never_comes_back_plain() {
    let mut site = Site::running(POLLUX, &["--encrypt"]);
    site.wait_ready();
    eventually("all certificates", || trust(&site).filter(|status| issuers(status).len() == 4));
    site.kill_all();
    fs::remove_dir_all(site.data().join("trust")).unwrap();
    site.up(&[]);
    site.wait_ready();
    eventually("the same again", || trust(&site).filter(|status| issuers(status).len() == 4));
}

#[test]
fn certificates_are_renewed_in_time_and_after_their_end() {
    const DAY_MS: u64 = 86_400_000;
    let mut site = Site::running(POLLUX, &["--encrypt"]);
    site.wait_ready();
    eventually("all certificates", || trust(&site).filter(|status| issuers(status).len() == 4));
    site.kill_all();
    // As if four days had passed; the agent was off until its certificate had run out.
    for entry in fs::read_dir(site.data().join("agent/certificates")).unwrap() {
        let path = entry.unwrap().path();
        let days = if path.ends_with("agent.json") { 8 } else { 4 };
        let mut held: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        for time in ["issued_at", "expires_at"] {
            let at = held["own"][time].as_u64().unwrap();
            held["own"][time] = (at - days * DAY_MS).into();
        }
        fs::write(&path, held.to_string()).unwrap();
    }
    site.up(&[]);
    site.wait_ready();
    let soon = now().plus_ms(6 * DAY_MS);
    eventually("new certificates", || {
        let status = trust(&site)?;
        let seen = status["certificates"].as_array()?;
        let is_new = |seen: &Value| seen["expires_at"].as_u64() > Some(soon.0);
        (seen.len() == 4 && seen.iter().all(is_new)).then_some(())
    });
}

fn now() -> UnixMs {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    UnixMs(now.as_millis().try_into().unwrap())
}

/// Has a host join at a config server of `authority` with a token that names `fingerprint`: what it says there, behind the
/// handshake, and what it tells its user.
fn join_at(authority: &Authority, fingerprint: &str) -> (String, String) {
    let (name, key) = (Name::config(authority.cluster, 1), NewKey::generate().unwrap());
    let issued = authority.issue(&name, &key.public(), &[], now()).unwrap();
    let authorities = vec![authority.certificate.clone()];
    let own = Some(key.certified(issued));
    let credentials =
        Credentials::new(Identity { cluster: authority.cluster, authorities, own }).unwrap();
    let mut driver = Driver::new().unwrap();
    let acceptor = credentials.acceptor(Peers::Anybody).into();
    let address = "127.0.0.1:0".parse().unwrap();
    let listener = driver.listen_tls(address, &TcpOptions::default(), acceptor).unwrap();
    let server = driver.local_address(listener).unwrap().to_string();
    let token = format!("a7a7a7a7.{}.{}", "c3".repeat(16), &fingerprint[..32]);
    let dir = tempfile::tempdir().unwrap();
    let mut joining = Command::new(POLLUX)
        .args(["agent", "--join", &server, "--token", &token, "--name", "new", "--dir"])
        .arg(dir.path().join("new"))
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut heard, mut events) = (Vec::new(), Vec::new());
    while heard.is_empty() && joining.try_wait().unwrap().is_none() {
        driver.wait(Some(Duration::from_millis(10)), &mut events).unwrap();
        driver.flush();
        for event in events.drain(..) {
            if let Event::Received { token, .. } = event {
                heard.extend(driver.take_input(token));
            }
        }
    }
    // It waits for an answer if it has asked.
    drop(joining.kill());
    let output = joining.wait_with_output().unwrap();
    let [heard, told] =
        [heard, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (heard, told)
}

#[test]
fn a_token_is_said_to_the_cluster_that_it_names_and_to_nobody_else() {
    let [meant, other] = [5, 6].map(|id| Authority::create(ClusterId(id), now()).unwrap());
    let fingerprint = meant.fingerprint().unwrap();
    let (heard, told) = join_at(&other, &fingerprint);
    assert_eq!(heard, "");
    assert!(told.contains("the token is of another cluster"), "{told}");
    let (heard, _) = join_at(&meant, &fingerprint);
    assert!(heard.starts_with("POST /v1/join"), "{heard}");
}

#[test]
fn several_hosts_and_config_servers_are_certified_when_they_join() {
    let mut hosts = Hosts::found(POLLUX, &[]);
    hosts.first.wait_ready();
    hosts.join("b", &[]);
    hosts.join_config_server("c");
    hosts.join_config_server("d");
    hosts.first.wait_shard("a node on each host, both in sync", |shard| {
        let nodes = shard["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
        nodes.len() == 2
            && nodes[0]["host"] != nodes[1]["host"]
            && nodes.iter().all(|node| node["state"] == "in-sync")
    });
    let known = |count: usize| {
        let status = trust(&hosts.first)?;
        (issuers(&status).len() == count).then_some(status)
    };
    // Three config servers, two agents, two nodes.
    let old = issuers(&eventually("all certificates", || known(7)));
    hosts.first.run(&["trust", "rotate"]);
    let new = issuers(&eventually("all certificates", || known(7)));
    assert!(new.iter().all(|(_, issuer)| *issuer != old[0].1), "{new:?}");
    // The commands on the other host have learnt it, too.
    let status = hosts.pollux_on(0, &["status"]);
    assert!(status.status.success(), "{}", String::from_utf8_lossy(&status.stderr));
}
