use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use base::ClusterId;
use testkit::site::files_in;

use super::mock::{self, Fate, KEY_ID, Minio, Request, SECRET};
use super::*;

const BUCKET: &str = "s3://backups/pollux";

/// A store at a server on this machine.
fn open_at(endpoint: &str, name: &str, more: &[(&str, &str)], retries: Retries) -> Store {
    let usual = [
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("POLLUX_STORE_BYTES_PER_SECOND", "0"),
    ];
    let settings = Settings::from(&[&usual[..], more].concat()[..]);
    Store::open_with(name, Path::new(""), settings, retries).unwrap()
}

fn bucket(fate: impl Fn(&Request) -> Fate + Send + Sync + 'static) -> Store {
    open_at(&mock::s3(fate), BUCKET, &[], Retries::USUAL)
}

/// The name of a store at `place`, with a key of its own in `dir`.
fn with_key(place: &str, dir: &Path, key: &str) -> String {
    let file = dir.join(key);
    std::fs::write(&file, key.repeat(32)).unwrap();
    StoreName { place, key_file: file.to_str(), key_id: None }.to_string()
}

fn names(store: &Store, folder: &str) -> Vec<String> {
    let mut names: Vec<String> =
        store.list(folder).unwrap().into_iter().map(|found| found.name).collect();
    names.sort();
    names
}

/// More than two parts of a bucket, none like the other.
fn long() -> Vec<u8> {
    (0..20_000_000_u32).map(|number| (number % 251) as u8).collect()
}

#[test]
fn all_kinds_do_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let directory = |name: &str| Store::open(name, &dir.path().join("new/backups")).unwrap();
    do_the_same([
        directory(&with_key("", dir.path(), "k")),
        Store::open("", &dir.path().join("other/backups")).unwrap(),
        bucket(|_| Fate::Served),
    ]);
}

#[test]
fn minio_does_the_same_also_with_object_lock() {
    let Some(minio) = Minio::start() else { return };
    let dir = tempfile::tempdir().unwrap();
    let names = [BUCKET, "s3://locked", &with_key("s3://backups/secret/", dir.path(), "k")];
    do_the_same(names.map(|name| open_at(&minio.address, name, &[], Retries::USUAL)));
    let probe = |name, more| open_at(&minio.address, name, more, Retries::FEW).probe(ClusterId(1));
    assert!(matches!(probe("s3://none", &[]), Err(StoreError::NoBucket { .. })));
    let wrong = probe(BUCKET, &[("AWS_SECRET_ACCESS_KEY", "another secret")]);
    assert!(matches!(wrong, Err(StoreError::Denied { .. })), "{wrong:?}");
}

fn do_the_same(stores: [Store; 3]) {
    for store in stores {
        store.probe(ClusterId(1)).unwrap();
        assert_eq!(names(&store, ""), [""; 0]);
        assert!(store.get("a/none").unwrap_err().is_missing());
        store.put("a/b/one", b"1").unwrap();
        store.put("a/b/one", b"one").unwrap();
        store.put("a/two", b"").unwrap();
        let long = long();
        store.put("long", &long).unwrap();
        assert_eq!(names(&store, ""), ["a/b/one", "a/two", "long"]);
        assert_eq!(names(&store, "a"), ["a/b/one", "a/two"]);
        assert_eq!(store.folders("a").unwrap(), ["b"]);
        assert_eq!(store.list("a/b").unwrap()[0].bytes, 3);
        assert_eq!(store.get("a/b/one").unwrap(), b"one");
        store.renew(&Found { name: "long".into(), bytes: 20_000_000, written: UnixMs(0) }).unwrap();
        assert!(store.get("long").unwrap() == long);
        assert_eq!([store.has("long"), store.has("short")], [Ok(true), Ok(false)]);
        // One that is given up leaves nothing.
        let mut given_up = store.create("a/three", 0).unwrap();
        given_up.write_all(&long).unwrap();
        drop(given_up);
        store.remove("a/two").unwrap();
        store.remove("a/two").unwrap();
        assert_eq!(names(&store, "a"), ["a/b/one"]);
        store.break_after(1);
        store.put("a/last", b"").unwrap();
        assert!(store.put("a/later", b"").is_err() && store.remove("a/last").is_err());
        assert_eq!(names(&store, "a"), ["a/b/one", "a/last"]);
    }
}

#[test]
fn parts_that_a_killed_process_has_sent_to_a_bucket_go_later() {
    let Place::Bucket(bucket) = bucket(|_| Fate::Served).place else { panic!("no bucket") };
    let mut upload = bucket.create("a/one", 0);
    upload.write_all(&long()).unwrap();
    std::mem::forget(upload);
    let notes = || bucket.list("uploads").unwrap().len();
    bucket.clean("a").unwrap();
    bucket.give_up("b", 0).unwrap();
    assert_eq!(notes(), 1, "somebody may be writing it, and it is in another folder");
    bucket.give_up("a", 0).unwrap();
    assert_eq!(notes(), 0);
}

#[test]
fn what_lies_in_a_directory_is_for_its_user() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open("", &dir.path().join("backups")).unwrap();
    store.put("a/b", b"x").unwrap();
    let mode = |path: &str| dir.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("backups"), mode("backups/a"), mode("backups/a/b")], [0o700, 0o700, 0o600]);
    // Somebody may be writing it.
    let unfinished = dir.path().join("backups/a/c.1-1.tmp");
    std::fs::write(&unfinished, "half").unwrap();
    store.clean("").unwrap();
    assert!(unfinished.exists() && names(&store, "") == ["a/b"]);
    let hours_ago = std::time::SystemTime::now() - std::time::Duration::from_secs(7200);
    std::fs::File::options()
        .write(true)
        .open(&unfinished)
        .unwrap()
        .set_modified(hours_ago)
        .unwrap();
    store.clean("").unwrap();
    assert!(!unfinished.exists());
    let room = store.room().unwrap().unwrap();
    assert!(room.free_bytes <= room.total_bytes && room.total_bytes > 0);
}

#[test]
fn names_of_stores() {
    let own = Path::new("/data/backups");
    let check = |name: &str, expect: &str| match Store::open(name, own) {
        Ok(store) => assert_eq!(store.name(), expect, "{name}"),
        Err(error) => {
            let text = error.to_string();
            assert!(text.contains(expect) && !text.contains("secret"), "{name}: {text}");
        }
    };
    check("", "/data/backups");
    check("/mnt/a", "/mnt/a");
    check("shared:/mnt/a", "shared:/mnt/a");
    check("file:///mnt/a/", "file:///mnt/a");
    check("backups", "by its whole path");
    check("ftp://host/a", "may begin with");
    check("s3://key:secret@bucket/a", "'s3://bucket/a' names no store");
}

/// A server on this machine that gives each request the same answer.
fn answering(answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
            while lines.next().is_some_and(|line| line.is_ok_and(|line| !line.is_empty())) {}
            // Who has heard enough closes.
            let _ = stream.write_all(answer.as_bytes());
        }
    });
    format!("http://{address}")
}

#[test]
fn errors_say_what_a_person_can_do() {
    let check = |answer: &'static str, expect: &str| {
        let once = Retries { count_max: 0, ..Retries::USUAL };
        let store = open_at(&answering(answer), BUCKET, &[], once);
        let error = store.list("a").unwrap_err().to_string();
        assert!(error.starts_with("s3://backups/pollux "), "{error}");
        assert!(error.contains(expect) && !error.contains("AKIDEXAMPLE"), "{error}");
    };
    check(
        "HTTP/1.1 404 Not Found\r\nconnection: close\r\ncontent-length: 40\r\n\r\n<Error><Code>NoSuchBucket</Code></Error>",
        "create the bucket first",
    );
    check(
        "HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 33\r\n\r\n<Code>No</Code><Key>AKIDEXAMPLE</",
        "refuses access",
    );
    check(
        "HTTP/1.1 507 Insufficient Storage\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
        "is full",
    );
    check(
        "HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 76\r\n\r\n<Error><Code>QuotaExceeded</Code><Message>It is used up.</Message></Error>\r\n",
        "is full: It is used up (QuotaExceeded)",
    );
    check("", "does not answer");
}

#[test]
fn a_bucket_gets_checksums_when_it_asks_for_them() {
    let has_checksum = |request: &Request| request.head.contains("x-amz-checksum-sha256");
    for bytes in [5, 9 << 20] {
        let locked =
            bucket(move |request| match request.method == "PUT" && !has_checksum(request) {
                true => Fate::Refused(
                    400,
                    "InvalidRequest",
                    "Content-MD5 OR x-amz-checksum- is required",
                ),
                false => Fate::Served,
            });
        locked.put("a", &vec![1; bytes]).unwrap();
        assert_eq!(locked.list("").unwrap()[0].bytes, bytes as u64);
    }
    let old = bucket(move |request| match has_checksum(request) {
        true => Fate::Refused(400, "InvalidArgument", "Unsupported header"),
        false => Fate::Served,
    });
    old.put("a", b"1").unwrap();
}

#[test]
fn a_new_token_is_used_in_the_middle_of_an_upload() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("credentials");
    std::fs::write(&file, "AWS_SESSION_TOKEN=first").unwrap();
    let has_ended = Arc::new(AtomicBool::new(false));
    let ended = Arc::clone(&has_ended);
    let server = mock::s3(move |request| {
        // A part that was begun in time may arrive later.
        let is_late = ended.load(Ordering::Relaxed) && !request.head.contains("partnumber=1");
        match is_late && request.head.contains("x-amz-security-token: first") {
            true => Fate::Refused(400, "ExpiredToken", "The provided token has expired."),
            false => Fate::Served,
        }
    });
    let more = [("POLLUX_STORE_CREDENTIALS", file.to_str().unwrap())];
    let store = open_at(&server, BUCKET, &more, Retries::USUAL);
    let mut upload = store.create("a", 0).unwrap();
    upload.write_all(&vec![1; 9 << 20]).unwrap();
    has_ended.store(true, Ordering::Relaxed);
    assert!(matches!(store.list(""), Err(StoreError::Denied { .. })));
    std::fs::write(&file, "AWS_SESSION_TOKEN=second").unwrap();
    upload.finish().unwrap();
    assert_eq!(names(&store, ""), ["a"]);
}

fn write_once(request: &Request) -> Fate {
    match request.method == "PUT" && request.exists || request.is_removal() {
        true => Fate::Refused(403, "RetentionPolicyNotMet", "The object is retained"),
        false => Fate::Served,
    }
}

#[test]
fn descriptions_change_in_a_bucket_that_replaces_nothing() {
    let is_locked = Arc::new(AtomicBool::new(true));
    let locked = Arc::clone(&is_locked);
    let store = bucket(move |request| match locked.load(Ordering::Relaxed) {
        true => write_once(request),
        false => Fate::Served,
    });
    store.probe(ClusterId(1)).unwrap();
    let name = "a/instance.json";
    for (text, stays_locked) in [("1", true), ("22", true), ("333", false), ("4444", false)] {
        store.put(name, text.as_bytes()).unwrap();
        assert_eq!(store.get(name).unwrap(), text.as_bytes());
        let listed: Vec<_> =
            store.list("a").unwrap().into_iter().map(|it| (it.name, it.bytes)).collect();
        assert_eq!(listed, [(name.to_owned(), text.len() as u64)]);
        is_locked.store(stays_locked, Ordering::Relaxed);
    }
    assert_eq!(store.list_objects("a").unwrap().len(), 2, "older revisions have gone");
    store.remove(name).unwrap();
    assert_eq!(store.list_objects("a").unwrap(), []);
}

#[test]
fn a_request_without_an_answer_is_sent_again() {
    let is_first = AtomicBool::new(true);
    let server = mock::s3(move |request| match is_first.swap(false, Ordering::Relaxed) {
        true => Fate::AnswerLost,
        false => write_once(request),
    });
    let retries = Retries { stall: Duration::from_millis(500), ..Retries::USUAL };
    let store = open_at(&server, BUCKET, &[], retries);
    store.put("a", &vec![1; 2 << 20]).unwrap();
    assert!(store.put("a", b"other content").is_err());
}

#[test]
fn an_encrypted_store_has_no_clear_text_and_needs_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let own = dir.path().join("backups");
    let open = |name: &str| Store::open(name, &own);
    let name = with_key("", dir.path(), "k");
    let store = open(&name).unwrap();
    store.put("a/b", b"a secret").unwrap();
    let [file]: [PathBuf; 1] = files_in(&own).try_into().unwrap();
    let mut stored = std::fs::read(&file).unwrap();
    assert!(!stored.windows(6).any(|bytes| bytes == b"secret"));
    assert_eq!(open(store.name()).unwrap().get("a/b").unwrap(), b"a secret");

    let why = |name: &str| open(name).and_then(|it| it.folders("")).unwrap_err().to_string();
    assert!(why("").contains("--encrypt-key-file"));
    assert!(why(&with_key("", dir.path(), "l")).contains("with this key"));
    assert!(why(&format!("{name}&key-id=01")).contains("another key"));
    assert!(why(&format!("{name}.gone")).contains("the key file"));

    *stored.last_mut().unwrap() ^= 1;
    for content in [&stored[..], b"a secret"] {
        std::fs::write(&file, content).unwrap();
        assert!(matches!(store.get("a/b"), Err(StoreError::Damaged { .. })));
    }
}

#[test]
fn an_object_that_is_replaced_during_a_download_is_not_pieced_together() {
    let store = bucket(|request| match request.head.contains("if-match: \"1\"") {
        true => Fate::Refused(412, "PreconditionFailed", "It was replaced"),
        false => Fate::Served,
    });
    store.put("long", &long()).unwrap();
    let error = store.get("long").map(drop).unwrap_err();
    assert!(matches!(error, StoreError::Other { .. }), "{error}");
}
