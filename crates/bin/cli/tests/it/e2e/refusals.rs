//! What `up` and its sisters refuse, and that they say what to do.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Output};

use super::POLLUX;

fn run(args: &[&str]) -> Output {
    Command::new(POLLUX).args(args).output().unwrap()
}

fn check(args: &[&str], code: i32, says: &[&str]) {
    let output = run(args);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{args:?}\n{text}");
    for part in says {
        assert!(text.contains(part), "{args:?} does not say {part:?}:\n{text}");
    }
}

#[test]
fn wrong_options_are_usage_errors() {
    check(&["up", "--port", "0"], 2, &["--port"]);
    check(&["up", "--config-servers", "2"], 2, &["1 or 3"]);
    check(&["up", "--bind", "localhost"], 2, &["--bind"]);
    let parent = tempfile::tempdir().unwrap();
    let new = parent.path().join("new");
    let dir = new.to_str().unwrap();
    check(
        &["up", "--dir", dir, "--edition", "single", "--replicas", "2"],
        2,
        &["no replicas", "--edition standard"],
    );
    check(&["up", "--dir", dir, "--shards", "3"], 2, &["--shards", "--edition cluster"]);
    let unknown = ["up", "--dir", dir, "--set", "no-such-parameter=1"];
    check(&unknown, 2, &["no-such-parameter", "help settings"]);
    assert!(!new.exists(), "what is refused leaves nothing");
    let create = ["instance", "create", "x", "--dir", dir, "--port", "6400"];
    let options = ["--edition", "cluster", "--from", "dump.rdb"];
    check(&[&create[..], &options].concat(), 2, &["cluster edition", "leave out --from"]);
}

#[test]
fn no_message_repeats_a_secret() {
    for line in [
        "user add bob --password correct s3cret",
        "user add bob --password --s3cret",
        "user add bob --no-password s3cret",
        "user set bob --password-file s3cret",
        "drill process shop --password correct s3cret",
        "notify mail --user u --password s3cret --server",
        "agent --join 10.0.0.1 --token s3cret",
        "config --token=s3cret",
        "host list --token s3cret",
        "up --requirepass correct s3cret",
        "up --set requirepass s3cret",
        "up requirepass=s3cret",
        "instance set shop requirepass=correct s3cret",
        "server --requirepass correct s3cret",
        "server --password s3cret",
    ] {
        let output = run(&line.split(' ').collect::<Vec<&str>>());
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        assert_eq!(output.status.code(), Some(2), "{line}\n{text}");
        assert!(!text.contains("s3cret"), "{line}\n{text}");
    }
    let quoted = ["server", "--requirepass 's3cret"];
    assert!(!String::from_utf8_lossy(&run(&quoted).stderr).contains("s3cret"));
}

#[test]
fn a_directory_of_someone_else_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    check(&["up", "--dir", dir.path().to_str().unwrap()], 1, &["thesis.tex", "--dir"]);
    let names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names, ["thesis.tex"]);
}

#[test]
fn a_directory_that_cannot_be_written_is_named() {
    let parent = tempfile::tempdir().unwrap();
    let file = parent.path().join("file");
    fs::write(&file, "x").unwrap();
    let below = file.join("new");
    let below = below.to_str().unwrap();
    check(&["up", "--dir", below], 1, &[below, "--dir"]);
}

#[test]
fn a_taken_port_is_named_with_its_holder() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let dir = tempfile::tempdir().unwrap();
    let new = dir.path().join("new");
    let own = format!("process {}", std::process::id());
    check(
        &["up", "--dir", new.to_str().unwrap(), "--port", &port],
        1,
        &[&format!("127.0.0.1:{port}"), &own, "--port"],
    );
    assert!(!new.exists(), "nothing was decided");
}

#[test]
fn an_address_of_another_machine_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let new = dir.path().join("new");
    check(
        &["up", "--dir", new.to_str().unwrap(), "--bind", "192.0.2.1"],
        1,
        &["192.0.2.1", "--bind"],
    );
    assert!(!new.exists());
}

#[test]
fn operators_without_a_cluster_are_told_how_to_get_one() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().to_str().unwrap();
    check(&["status", "--dir", dir], 1, &["pollux up"]);
    check(&["events", "--dir", dir], 1, &["pollux up"]);
    check(&["instance", "list", "--dir", dir], 1, &["pollux up"]);
    check(&["instance", "delete", "default", "--dir", dir], 2, &["--yes"]);
}
