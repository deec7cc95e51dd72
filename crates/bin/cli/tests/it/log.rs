//! `pollux log`: reads what a node wrote, while it runs and afterwards, and removes only what nobody needs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use testkit::client::Client;
use wire::resp::response::Response;

use super::POLLUX;
use super::server::{Server, call};

fn log(words: &[&str], dir: &Path) -> Output {
    let (verb, rest) = words.split_first().unwrap();
    Command::new(POLLUX).args(["log", verb]).arg(dir).args(rest).output().unwrap()
}

/// What a command prints when all is well.
fn told(words: &[&str], dir: &Path) -> String {
    let output = log(words, dir);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{words:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// What a command that succeeds says beside its result.
fn beside(words: &[&str], dir: &Path) -> String {
    let output = log(words, dir);
    assert!(output.status.success(), "{words:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// What a command says when it fails.
fn refused(words: &[&str], dir: &Path, code: i32) -> String {
    let output = log(words, dir);
    assert_eq!(output.status.code(), Some(code), "{words:?}");
    let mut text = String::from_utf8(output.stdout).unwrap();
    text.push_str(&String::from_utf8(output.stderr).unwrap());
    text
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("binlog")).unwrap();
    let mut names: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    names.retain(|name| name.extension().is_some_and(|extension| extension == "binlog"));
    names.sort();
    names
}

fn write(client: &mut Client) {
    for line in [
        "SET user:1 Ada",
        "SET user:2 B\"o\"b\n EX 100000",
        "LPUSH jobs one two",
        "SELECT 3",
        "HSET user:3 name Eve",
        "SELECT 0",
        "MULTI",
    ] {
        assert!(!matches!(call(client, line), Response::Error(_)), "{line}");
    }
    for line in ["INCR hits", "DEL user:1", "EXEC"] {
        assert!(!matches!(call(client, line), Response::Error(_)), "{line}");
    }
}

#[test]
fn a_log_is_read_while_a_node_writes_it() {
    let dir = tempfile::tempdir().unwrap();
    // With `everysec`, a reply may leave while its op is only in the log buffer.
    let server = Server::start(dir.path(), &["--appendfsync", "always"]);
    let mut client = server.client();
    write(&mut client);

    let text = told(&["dump"], dir.path());
    let lines: Vec<&str> = text.lines().collect();
    let shown: Vec<&str> = lines.iter().map(|line| line.split_once("Z ").unwrap().1).collect();
    assert_eq!(shown[0], r#"- db0 set "user:1" "Ada""#);
    assert!(shown[1].starts_with(r#"- db0 set "user:2" "B\"o\"b\n" expires="#), "{}", shown[1]);
    assert_eq!(shown[2], r#"- db0 push-head "jobs" "one" "two""#);
    assert_eq!(shown[3], r#"- db3 hash-set "user:3" "name" "Eve""#);
    assert_eq!(shown[4], r#"more db0 incr "hits" 1"#);
    assert_eq!(shown[5], r#"- db0 delete "user:1""#);
    assert_eq!(lines.len(), 6);
    assert!(lines[0].starts_with("1 1 20"), "{}", lines[0]);

    let count = |words: &[&str]| told(&[&["dump"], words].concat(), dir.path()).lines().count();
    assert_eq!(count(&["--key", "user:*"]), 4);
    assert_eq!(count(&["--key", "user:*", "--db", "0"]), 3);
    assert_eq!(count(&["--from", "2", "--to", "1-4"]), 3);
    assert_eq!(count(&["--from", "2100-01-01T00:00:00Z"]), 0);
    assert_eq!(count(&["--to", "2020-01-01T00:00:00Z"]), 0);
    assert_eq!(count(&["--from", "1577836800000ms"]), 6);
    let json = told(&["dump", "--format", "json", "--from", "5", "--to", "5"], dir.path());
    let object: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(object["effect"], "incr");
    assert_eq!(object["keys"][0], "hits");
    assert_eq!(object["flags"][0], "more");

    let listing: serde_json::Value =
        serde_json::from_str(&told(&["list", "--json"], dir.path())).unwrap();
    assert_eq!(listing["in_use_by_pid"], server.pid());
    assert_eq!(listing["files"][0]["last_opid"], 6);
    assert_eq!(listing["files"][0]["end"], "open");
    assert_eq!(listing["files"][0]["epochs"], "1:1");
    assert!(told(&["list"], dir.path()).contains(&format!("in use by process {}", server.pid())));
    assert!(told(&["verify"], &dir.path().join("binlog")).ends_with("sound\n"));

    let refusal = refused(&["prune", "--keep-bytes", "0"], dir.path(), 1);
    assert!(
        refusal.contains("is in use by process") && refusal.contains("stop the node"),
        "{refusal}"
    );
    // The node has noticed nothing.
    assert_eq!(call(&mut client, "INCR hits"), Response::Integer(2));
    server.stop(rustix::process::Signal::TERM);
    assert_eq!(count(&["--key", "hits"]), 2);
}

#[test]
fn damage_is_told_with_file_and_byte() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--appendfsync", "always"]);
    write(&mut server.client());
    server.stop(rustix::process::Signal::TERM);
    assert!(told(&["verify"], dir.path()).contains("6 records"));
    let segment = segments(dir.path()).remove(0);
    let sound = fs::read(&segment).unwrap();

    let mut bytes = sound.clone();
    bytes[64 + 50] ^= 1;
    fs::write(&segment, &bytes).unwrap();
    for verb in ["verify", "dump"] {
        let text = refused(&[verb], dir.path(), 1);
        let place = format!("{} is corrupt at byte 64: ", segment.display());
        assert!(text.contains(&place), "{verb}: {text}");
    }
    // An end that nobody vouches for is not damage; what was fsynced is vouched for by the manifest.
    fs::write(&segment, &sound[..sound.len() - 3]).unwrap();
    assert!(refused(&["verify"], dir.path(), 1).contains(" is corrupt at byte "));
    fs::write(&segment, [&sound[..], &sound[64..100]].concat()).unwrap();
    let text = told(&["verify"], dir.path());
    assert!(text.contains("unfinished behind byte") && text.ends_with("sound\n"), "{text}");
    assert_eq!(told(&["dump"], dir.path()).lines().count(), 6);

    let manifest = dir.path().join("binlog/MANIFEST");
    fs::write(&manifest, "pollux-log 1\nowner\n").unwrap();
    assert!(refused(&["list"], dir.path(), 1).contains("MANIFEST: manifest is corrupt at byte"));
    let empty = tempfile::tempdir().unwrap();
    let text = refused(&["list"], empty.path(), 1);
    assert!(
        text.contains("holds no log") && text.contains("give the directory of a node"),
        "{text}"
    );
}

#[test]
fn an_empty_segment_is_damage_only_if_it_had_records() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    write(&mut server.client());
    server.stop(rustix::process::Signal::TERM);
    let written = segments(dir.path()).remove(0);

    let being_created = written.with_file_name("00000000000000000007.binlog");
    fs::write(&being_created, "").unwrap();
    assert!(told(&["verify"], dir.path()).ends_with("sound\n"));
    assert_eq!(told(&["dump"], dir.path()).lines().count(), 6);

    fs::remove_file(being_created).unwrap();
    fs::write(written, "").unwrap();
    assert!(refused(&["dump"], dir.path(), 1).contains("shorter than a segment header"));
}

#[test]
fn checkpoints_are_verified_byte_by_byte() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    let mut client = server.client();
    write(&mut client);
    assert_eq!(call(&mut client, "SAVE"), Response::Simple("OK".into()));
    server.stop(rustix::process::Signal::TERM);
    let path = dir.path().join("binlog");
    let survey = binlog::Survey::take(&path).unwrap();
    let name = survey.manifest.checkpoints.last().unwrap().file.clone();
    assert!(told(&["verify"], dir.path()).contains(&name));

    let image = path.join(&name);
    let sound = fs::read(&image).unwrap();
    for at in [0, sound.len() / 2, sound.len() - 9, sound.len() - 1] {
        let mut bytes = sound.clone();
        bytes[at] ^= 1;
        fs::write(&image, &bytes).unwrap();
        let text = refused(&["verify"], dir.path(), 1);
        assert!(text.contains(&format!("{} is corrupt", image.display())), "byte {at}: {text}");
    }
    fs::remove_file(&image).unwrap();
    let text = refused(&["verify"], dir.path(), 1);
    assert!(text.contains(&format!("{} is missing", image.display())), "{text}");
}

#[test]
fn a_cut_off_tail_is_a_file_that_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    write(&mut server.client());
    server.stop(rustix::process::Signal::TERM);
    let path = dir.path().join("binlog");
    let mut directory = binlog::Directory::open_as_found(&path).unwrap();
    let file = directory.truncate_after(3).unwrap().file.unwrap();
    drop(directory);
    let text = told(&["dump"], &file);
    assert_eq!(text.lines().count(), 3);
    assert!(text.starts_with("4 1 "), "{text}");
    assert_eq!(told(&["dump"], dir.path()).lines().count(), 3);
    let list = told(&["list"], dir.path());
    assert!(list.contains("discarded-1.binlog") && list.contains("3 ops discarded ever"), "{list}");
    assert!(told(&["verify"], dir.path()).contains("discarded-1.binlog  3 records"));
}

#[test]
fn what_a_checkpoint_needs_is_not_pruned() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("binlog");
    // Segments of a few records each, which no setting makes.
    drop(Server::start(dir.path(), &[]));
    let directory = binlog::Directory::open_as_found(&path).unwrap();
    let options = binlog::Options { segment_bytes: 500, ..binlog::Options::default() };
    let mut appender = directory.start(options).unwrap();
    appender.begin_mastership(base::Epoch(5)).unwrap();
    let mut image = None;
    for opid in 1..=60u64 {
        let time = base::UnixMs(opid * 1000);
        appender.append(
            wire::record::Flags::NONE,
            0,
            time,
            wire::record::Label::default(),
            |out| {
                wire::effect::Effect::Delete { key: b"a key that is long enough" }.encode(out);
            },
        );
        appender.commit();
        assert!(appender.log().wait_durable(appender.position().opid));
        if opid == 40 {
            let file = path.join("image.tmp");
            // A checksum at the end is all that the log knows of an image.
            fs::write(&file, [b"image", &wire::rdb::crc64(b"image").to_le_bytes()[..]].concat())
                .unwrap();
            image = Some(appender.log().install_checkpoint(&file, appender.position()).unwrap());
        }
    }
    drop(appender.stop().unwrap());
    let all = segments(dir.path()).len();
    assert!(all > 5 && image.is_some_and(|image| image.position.opid == 40));

    assert_eq!(beside(&["dump", "--from", "0"], dir.path()), "");
    assert_eq!(beside(&["dump", "--from", "0ms"], dir.path()), "");
    let usage = refused(&["prune"], dir.path(), 2);
    assert!(usage.contains("--before") && usage.contains("--keep-bytes"), "{usage}");
    let text = told(&["prune", "--before", "21000ms", "--dry-run"], dir.path());
    assert!(
        text.contains("would be removed") && text.contains("what follows OpID 40 stays"),
        "{text}"
    );
    assert_eq!(segments(dir.path()).len(), all);
    told(&["prune", "--before", "20"], dir.path());
    let first: u64 =
        told(&["dump", "--to", "30"], dir.path()).split(' ').next().unwrap().parse().unwrap();
    assert!((2..=20).contains(&first), "{first}");
    told(&["prune", "--keep-bytes", "0"], dir.path());
    let first: u64 = told(&["dump"], dir.path()).split(' ').next().unwrap().parse().unwrap();
    assert!((25..=41).contains(&first), "{first}");
    assert!(told(&["verify"], dir.path()).ends_with("sound\n"));
    // What is asked for and not there is told.
    for from in ["1", "2000ms"] {
        let text = beside(&["dump", "--from", from], dir.path());
        assert!(text.contains(&format!("begin with OpID {first} (1970-01-01T00:00:")), "{text}");
    }
    for range in [["--from", "61"], ["--to", "3"], ["--to", "3000ms"], ["--from", "61000ms"]] {
        let text = beside(&[&["dump"], &range[..]].concat(), dir.path());
        let held = format!(
            "OpID {first} (1970-01-01T00:00:{first}.000Z) to 60 (1970-01-01T00:01:00.000Z)"
        );
        assert!(text.contains("no record lies in this range") && text.contains(&held), "{text}");
    }
    let text = beside(&["dump", "--from", "55", "--to", "50"], dir.path());
    assert!(text.contains("no record lies in this range"), "{text}");
    assert_eq!(beside(&["dump", "--from", "50", "--key", "none"], dir.path()), "");
    // A time is found by the newest one so far.
    let text = told(&["dump", "--from", "50500ms", "--to", "52000ms"], dir.path());
    assert_eq!(text.lines().map(|line| &line[..2]).collect::<Vec<_>>(), ["51", "52"]);
}
