//! `pollux server` on a disk that gets full: it refuses what adds data, keeps what it has acknowledged, and goes on when there is
//! space, all by itself.

use std::time::{Duration, Instant};

use testkit::client::Client;
use testkit::random::Random;
use testkit::small_disk::SmallDisk;
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;
use super::server::{Server, call};

const MB: u64 = 1 << 20;
const VALUE_BYTES: usize = 100_000;
/// How soon a node must take writes again when there is space.
const RETURN_MAX: Duration = Duration::from_secs(5);

fn start(disk: &SmallDisk, dir: &std::path::Path) -> Server {
    let mut command = disk.command();
    command.args([POLLUX, "server", "--port", "0", "--bind", "127.0.0.1", "--dir"]).arg(dir);
    command.args(["--disk-low-bytes", "8mb", "--disk-reserve-bytes", "4mb", "--save", ""]);
    command.args(["--appendfsync", "always"]);
    Server::run(&mut command)
}

/// Does not compress, or checkpoints would keep making room.
fn value(key: u64) -> Vec<u8> {
    Random::new(key + 1).bytes(VALUE_BYTES)
}

fn set(client: &mut Client, key: u64) -> Response {
    client.call(&[b"SET", format!("key:{key}").as_bytes(), &value(key)]).unwrap()
}

fn holds(client: &mut Client, key: u64) -> bool {
    call(client, &format!("GET key:{key}")) == Response::Bulk(value(key))
}

fn is_refused(answer: &Response) -> bool {
    let says = "MISCONF The disk of this node is full: commands that add data are refused";
    matches!(answer, Response::Error(text) if text.starts_with(says))
}

/// The log's directory is a mount point, as that of a disk of its own or of a container's volume: it cannot be renamed.
#[test]
fn a_backup_takes_the_place_of_a_log_on_its_own_disk() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("binlog");
    std::fs::create_dir(&log).unwrap();
    let Some(disk) = SmallDisk::mount(&log, 64 * MB) else { return };
    std::fs::create_dir(disk.inside().join("lost+found")).unwrap();
    let ok = Response::Simple("OK".into());
    let (dump, backup) = (dir.path().join("dump.rdb"), dir.path().join("backup"));
    let server = start(&disk, dir.path());
    for (line, copy) in [("SET text old", &backup), ("SET text new", &dir.path().join("other"))] {
        assert_eq!(call(&mut server.client(), line), ok);
        assert_eq!(call(&mut server.client(), "SAVE"), ok);
        std::fs::copy(&dump, copy).unwrap();
    }
    server.stop(rustix::process::Signal::TERM);
    std::fs::copy(&backup, &dump).unwrap();
    for (text, line) in [("old", "SET text later"), ("later", "SET text later")] {
        let server = start(&disk, dir.path());
        let mut client = server.client();
        assert_eq!(call(&mut client, "GET text"), Response::Bulk(text.into()));
        assert_eq!(call(&mut client, line), ok);
        server.stop(rustix::process::Signal::TERM);
    }
    let kept = disk.inside().join("binlog.replaced-1");
    assert!(kept.join("MANIFEST").exists());
    // What was before is a whole log.
    std::fs::remove_file(&dump).unwrap();
    let before = tempfile::tempdir().unwrap();
    std::fs::create_dir(before.path().join("binlog")).unwrap();
    for entry in std::fs::read_dir(kept).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), before.path().join("binlog").join(entry.file_name())).unwrap();
    }
    let server = Server::start(before.path(), &[]);
    assert_eq!(call(&mut server.client(), "GET text"), Response::Bulk("new".into()));
}

/// Sets keys from `first` on until one is refused; returns that one.
fn fill(client: &mut Client, first: u64) -> u64 {
    for key in first.. {
        match set(client, key) {
            Response::Simple(_) => {}
            refused => {
                assert!(is_refused(&refused), "{refused:?}");
                return key;
            }
        }
    }
    unreachable!("a disk is finite")
}

fn info(client: &mut Client, name: &str) -> String {
    client.info_field("pollux", name).unwrap()
}

/// Waits until writes are taken again, which must be soon.
fn wait_for_return(client: &mut Client, key: u64) {
    let begin = Instant::now();
    eventually("writes are taken again", || {
        matches!(set(client, key), Response::Simple(_)).then_some(())
    });
    let took = begin.elapsed();
    eprintln!("writes were taken again after {took:?}");
    assert!(took < RETURN_MAX, "{took:?}");
}

#[test]
fn a_node_outlives_a_full_disk_and_takes_writes_again_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path(), 64 * MB) else { return };
    let server = start(&disk, dir.path());
    let mut client = server.client();
    assert_eq!(info(&mut client, "pollux_disk_room"), "ample");
    let count = fill(&mut client, 0);
    assert!(count > 300, "most of the disk was used: {count}");
    eventually("it is told, with the next beat", || {
        (info(&mut client, "pollux_disk_room") == "scarce").then_some(())
    });

    // Everything else goes on: reads, what removes data, and what is about the node.
    assert!(holds(&mut client, 7));
    for (line, expect) in [
        ("DEL key:0", Response::Integer(1)),
        ("UNLINK key:1", Response::Integer(1)),
        ("EXPIRE key:2 100000", Response::Integer(1)),
        ("CONFIG SET slowlog-max-len 7", Response::Simple("OK".into())),
    ] {
        assert_eq!(call(&mut client, line), expect, "{line}");
    }
    assert!(is_refused(&call(&mut client, "EVAL return(redis.call('SET','a','b')) 0")));
    assert!(is_refused(&call(&mut client, "APPEND key:3 x")));

    // Nothing that was acknowledged is lost, even if the node dies now.
    server.kill();
    let server = start(&disk, dir.path());
    let mut client = server.client();
    assert!((2..count).all(|key| holds(&mut client, key)));
    assert_eq!(call(&mut client, "DBSIZE"), Response::Integer(i64::try_from(count).unwrap() - 2));

    // What is deleted gives its space back, though nobody has cleaned up.
    assert_eq!(call(&mut client, "FLUSHALL"), Response::Simple("OK".into()));
    wait_for_return(&mut client, 0);
    assert!(fill(&mut client, 0) > 300);
    assert_eq!(call(&mut client, "FLUSHDB"), Response::Simple("OK".into()));
    wait_for_return(&mut client, 0);

    // Somebody else takes the space, to the last byte, and gives it back.
    let ballast = disk.fill(0);
    let next = fill(&mut client, 1);
    assert_eq!(call(&mut client, "DEL key:0"), Response::Integer(1));
    std::fs::remove_file(ballast).unwrap();
    wait_for_return(&mut client, next);
    assert!((1..=next).all(|key| holds(&mut client, key)));

    server.stop(rustix::process::Signal::TERM);
    let server = start(&disk, dir.path());
    assert!((1..=next).all(|key| holds(&mut server.client(), key)));
    let leftovers: Vec<String> = std::fs::read_dir(disk.inside().join("binlog"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".tmp") || name.ends_with(".part"))
        .collect();
    assert!(leftovers.is_empty(), "{leftovers:?}");
}

/// The records of the deletions still fit, so no write fails and gives up the reserve. The checkpoint does not fit.
#[test]
fn the_reserve_pays_for_the_checkpoint_that_frees_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path(), 64 * MB) else { return };
    let server = start(&disk, dir.path());
    let mut client = server.client();
    let ok = Response::Simple("OK".into());
    (0..300).for_each(|key| assert_eq!(set(&mut client, key), ok));
    disk.fill(32 << 10);
    eventually("the node sees the full disk", || {
        (info(&mut client, "pollux_disk_room") == "scarce").then_some(())
    });

    (5..300).for_each(|key| _ = call(&mut client, &format!("DEL key:{key}")));
    wait_for_return(&mut client, 5);
    server.kill();
    let server = start(&disk, dir.path());
    assert!((0..=5).all(|key| holds(&mut server.client(), key)));
}

/// The disk has four times the data. Clients write as fast as they can, and checkpoints are slow.
#[test]
fn a_cache_takes_many_times_its_disk_without_a_refusal() {
    let dir = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(dir.path(), 64 * MB) else { return };
    let ok = Response::Simple("OK".into());
    let mut random = Random::new(1);
    let values: Vec<Vec<u8>> = (0..7).map(|_| random.bytes(VALUE_BYTES)).collect();
    for round in 0..2 {
        let server = start(&disk, dir.path());
        let mut client = server.client();
        assert_eq!(call(&mut client, "CONFIG SET rdb-key-save-delay 1000"), ok);
        for number in 0..800 {
            let key = format!("key:{}", number % 130);
            let reply = client.call(&[b"SET", key.as_bytes(), &values[number % 7]]).unwrap();
            assert_eq!(reply, ok, "round {round}, write {number}");
        }
        server.kill();
    }
}
