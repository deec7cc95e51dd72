//! `pollux instance create --from FILE`: the whole way from the file to an instance that takes writes.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use testkit::client::Client;
use testkit::site::{Site, signal};
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

/// SET a 1; RPUSH l x y, as redis-server 7.2 writes it without a checksum.
const IMAGE: &[u8] =
    b"REDIS0011\xfe\x00\x00\x01a\xc0\x01\x01\x01l\x02\x01x\x01y\xff\0\0\0\0\0\0\0\0";

#[test]
fn an_instance_begins_with_the_data_of_a_file() {
    let site = Site::running(POLLUX, &[]);
    let file = site.data().join("dump.rdb");
    let name = file.to_str().unwrap();
    let endpoint = testkit::ports::free_address();
    let port = endpoint.port().to_string();
    let create = ["instance", "create", "shop", "--port", &port, "--from", name];

    fs::write(&file, &IMAGE[..20]).unwrap();
    let refused = site.pollux(&create);
    assert!(!refused.status.success());
    let why = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(why.contains("dump.rdb cannot be loaded") && why.contains("no instance"), "{why}");

    // SELECTDB 20, of 16.
    let mut elsewhere = IMAGE.to_vec();
    elsewhere[10] = 20;
    fs::write(&file, &elsewhere).unwrap();
    let refused = site.pollux(&create);
    let why = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(why.contains("database 20") && why.contains("--set databases=21"), "{why}");

    fs::write(&file, IMAGE).unwrap();
    let said = site.run(&create);
    assert!(said.contains("shop has the data: 2 keys"), "{said}");
    assert_eq!(fs::read(&file).unwrap(), IMAGE, "it is only read");

    let mut client = eventually("the endpoint", || Client::connect(&endpoint.to_string()).ok());
    assert_eq!(client.call(&[b"INCR", b"a"]).unwrap(), Response::Integer(2));
    assert_eq!(client.call(&[b"LLEN", b"l"]).unwrap(), Response::Integer(2));
    let again = site.pollux(&create);
    let why = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(why.contains("exists already") && again.stdout.is_empty(), "{why}");
    let again = site.pollux(&["instance", "cutover", "shop"]);
    let why = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(why.contains("takes writes already"), "{why}");
}

/// An import of a file that has created its instance and gets `which` before any node can copy the data; what it says then.
fn interrupted(site: &Site, which: Signal) -> (Child, impl Iterator<Item = String> + use<>) {
    let file = site.data().join("dump.rdb");
    fs::write(&file, IMAGE).unwrap();
    let agent = site.pid_of("agent").unwrap();
    signal(agent, Signal::STOP);
    let port = testkit::ports::free_address().port().to_string();
    let mut import = Command::new(POLLUX)
        .args(["instance", "create", "shop", "--port", &port, "--from"])
        .arg(&file)
        .arg("--dir")
        .arg(site.data())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(import.stdout.take().unwrap()).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("instance shop created")));
    signal(import.id(), which);
    signal(agent, Signal::CONT);
    (import, lines)
}

/// The server that had the data ends with the command, so nobody will ever fill the instance.
#[test]
fn the_status_names_the_instance_of_an_import_that_was_killed() {
    let site = Site::running(POLLUX, &[]);
    let (mut import, _) = interrupted(&site, Signal::KILL);
    assert!(!import.wait().unwrap().success());
    eventually("what to do with the instance", || {
        let shop = site.instance("shop")?;
        let warnings = shop["warnings"].as_array()?;
        let mut told = warnings.iter().filter_map(|warning| warning.as_str());
        told.any(|text| text.contains("`pollux instance delete shop --yes`")).then_some(())
    });
    assert!(site.pollux(&["instance", "delete", "shop", "--yes"]).status.success());
}

/// It would follow a server that has ended with the command.
#[test]
fn an_import_that_is_stopped_leaves_no_instance() {
    let site = Site::running(POLLUX, &[]);
    let (mut import, mut lines) = interrupted(&site, Signal::INT);
    assert!(lines.any(|line| line == "instance shop is deleted"));
    assert!(!import.wait().unwrap().success());
    assert_eq!(site.status().unwrap()["instances"].as_array().map(Vec::len), Some(1));
}
