//! Somebody opens the link that `pollux up` prints, and others get in with passwords and tokens.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};
use serde_json::{Value, json};
use testkit::site::Site;
use testkit::wait::eventually;

use super::super::POLLUX;

/// One request; returns the status, and everything that follows it. `headers`: lines with their ends.
pub(super) fn ask(address: &str, request: &str, headers: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("a config server");
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
    )
    .expect("it listens");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect("a status"), answer)
}

/// The word after `name` in what `pollux up` printed last.
fn printed(site: &Site, name: &str) -> Option<String> {
    let text = site.printed();
    let line = text.lines().rev().find_map(|line| line.trim().strip_prefix(name));
    line.map(|rest| rest.trim().to_owned())
}

/// A signal ends the question for a password. The terminal shows again what is typed.
fn break_off_the_question(site: &Site, signal: Signal) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let terminal = openpt(flags).expect("a terminal");
    grantpt(&terminal).and_then(|()| unlockpt(&terminal)).expect("it is ours");
    let line = ioctl_tiocgptpeer(&terminal, flags).expect("its other end");
    let is_shown = || {
        let modes = tcgetattr(&line).expect("a terminal has modes");
        modes.local_modes.contains(LocalModes::ECHO)
    };
    assert!(is_shown());
    let input = line.try_clone().expect("one more descriptor");
    let mut child = Command::new(POLLUX)
        .args(["user", "set", "bob", "--password", "--dir"])
        .arg(site.data())
        .stdin(Stdio::from(input))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("pollux starts");
    eventually("a question for a password", || (!is_shown()).then_some(()));
    assert!(child.try_wait().expect("our child").is_none(), "it waits for the answer");
    kill_process(Pid::from_child(&child), signal).expect("it runs");
    let status = child.wait().expect("it ends");
    assert_eq!(status.code(), Some(128 + signal.as_raw()));
    assert!(is_shown(), "after {signal:?}");
}

#[test]
fn the_first_person_opens_the_link_that_up_prints() {
    let site = Site::running(POLLUX, &[]);
    let link = eventually("a link", || printed(&site, "sign in"));
    let (console, secret) = link.split_once("/#sign-in=").expect("a link");
    assert_eq!(printed(&site, "console"), Some(format!("{console}/")));
    let address = console.strip_prefix("http://").expect("links are plain").to_owned();
    let sign_in = |body: Value| ask(&address, "POST /v1/session", "", &body.to_string());

    let (status, answer) = sign_in(json!({"link": secret}));
    assert!(status == 200 && answer.contains("administrator"), "{answer}");
    assert_eq!(sign_in(json!({"link": secret})).0, 401, "it is good once");

    let file = site.data().join("password");
    fs::write(&file, "correct horse\n").expect("written");
    let file = file.to_str().expect("text");
    let added = site.run_line(&format!("user add bob --role operator --password-file {file}"));
    assert!(added.contains("bob signs in at http://"), "{added}");
    let (status, answer) = sign_in(json!({"name": "bob", "password": "correct horse"}));
    assert!(status == 200 && answer.contains("operator"), "{answer}");
    let people = site.run_line("user list");
    assert!(people.contains("admin") && people.contains("bob"), "{people}");
    assert!(!site.run_line("user sessions").contains("nobody"));
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        break_off_the_question(&site, signal);
    }

    let created = site.run_line("user token create deploy --expires 1h");
    let token = created.lines().next().expect("a token");
    site.run_line("user open-reading off");
    assert_eq!(ask(&address, "GET /v1/status", "", "").0, 401);
    let bearer = format!("authorization: Bearer {token}\r\n");
    assert_eq!(ask(&address, "GET /v1/status", &bearer, "").0, 200);
}
