//! Servers on this machine for the tests of buckets: a small imitation of S3, and MinIO.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use base::calendar::DateTime;
use base::{UnixMs, clock};
use testkit::ports::free_address;
use testkit::wait::{listening, until};

pub(super) const KEY_ID: &str = "AKIDEXAMPLE";
pub(super) const SECRET: &str = "wJalrXUtnFEMI";

pub(super) struct Request {
    pub(super) method: String,
    /// In the bucket `backups`.
    pub(super) key: String,
    query: String,
    /// All lines before the body, in lower case.
    pub(super) head: String,
    body: Vec<u8>,
    /// The bucket has an object with this key.
    pub(super) exists: bool,
}

impl Request {
    pub(super) fn is_removal(&self) -> bool {
        self.method == "DELETE" && self.query.is_empty()
    }

    fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs =
            self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|(other, _)| *other == name).map(|(_, value)| value.replace("%2F", "/"))
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

/// What a test has the server do with a request.
pub(super) enum Fate {
    Served,
    /// With this status, code and message.
    Refused(u16, &'static str, &'static str),
    /// It is carried out, and never answered.
    AnswerLost,
}

#[derive(Default)]
struct Content {
    objects: BTreeMap<String, Vec<u8>>,
    parts: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    /// When each key was last sent to.
    written: BTreeMap<String, UnixMs>,
}

/// Starts the imitation of S3, and returns its address.
pub(super) fn s3(fate: impl Fn(&Request) -> Fate + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let shared = Arc::new((Mutex::new(Content::default()), fate));
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, shared) = (BufReader::new(stream.unwrap()), Arc::clone(&shared));
            thread::spawn(move || while serve(&mut stream, &shared.0, &shared.1).is_some() {});
        }
    });
    format!("http://{address}")
}

/// Serves one request. `None`: the client has gone.
fn serve(
    stream: &mut BufReader<TcpStream>,
    content: &Mutex<Content>,
    fate: &dyn Fn(&Request) -> Fate,
) -> Option<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let mut words = head.split(' ');
    let (method, target) = (words.next()?.to_owned(), words.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let key = path.strip_prefix("/backups")?.trim_start_matches('/').to_owned();
    let exists = content.lock().unwrap().objects.contains_key(&key);
    let (query, head) = (query.to_owned(), head.to_ascii_lowercase());
    let mut request = Request { method, key, query, head, body: Vec::new(), exists };
    request.body = vec![0; request.header("content-length").map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut request.body).ok()?;
    let (status, headers, body) = match fate(&request) {
        Fate::Served => content.lock().unwrap().answer(&request),
        Fate::Refused(status, code, message) => {
            let text = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
            (status, String::new(), text.into_bytes())
        }
        Fate::AnswerLost => {
            content.lock().unwrap().answer(&request);
            return Some(());
        }
    };
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status} X\r\netag: \"1\"\r\n{headers}content-length: {length}\r\n\r\n");
    let body = if request.method == "HEAD" { &[] } else { &body[..] };
    stream.get_mut().write_all(&[head.as_bytes(), body].concat()).ok()
}

impl Content {
    fn answer(&mut self, request: &Request) -> (u16, String, Vec<u8>) {
        let (key, body) = (request.key.clone(), request.body.clone());
        if matches!(request.method.as_str(), "PUT" | "POST") {
            self.written.insert(key.clone(), clock::unix_ms());
        }
        let text = match (request.method.as_str(), request.parameter("partNumber")) {
            ("GET", _) if key.is_empty() => self.listing(request),
            ("GET" | "HEAD", _) => return self.object(request),
            ("PUT", Some(number)) => {
                self.parts.entry(key).or_default().insert(number.parse().unwrap(), body);
                String::new()
            }
            ("PUT", None) => {
                self.objects.insert(key, body);
                String::new()
            }
            ("DELETE", _) if request.is_removal() => {
                self.objects.remove(&key);
                String::new()
            }
            // Like some real servers, this one lacks DeleteObjects.
            ("POST", _) if request.parameter("delete").is_some() => {
                return (405, String::new(), Vec::new());
            }
            ("POST", _) if request.parameter("uploads").is_some() => {
                "<Result><UploadId>1</UploadId></Result>".to_owned()
            }
            ("POST", _) => {
                let parts: Vec<Vec<u8>> = self.parts.remove(&key).unwrap().into_values().collect();
                self.objects.insert(key, parts.concat());
                "<Result><ETag>1</ETag></Result>".to_owned()
            }
            _ => {
                self.parts.remove(&key);
                String::new()
            }
        };
        (200, String::new(), text.into_bytes())
    }

    fn object(&self, request: &Request) -> (u16, String, Vec<u8>) {
        let Some(object) = self.objects.get(&request.key) else {
            return (404, String::new(), Vec::new());
        };
        let range =
            request.header("range").and_then(|it| it.strip_prefix("bytes=")?.split_once('-'));
        let Some((first, last)) = range else { return (200, String::new(), object.clone()) };
        let header = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        (206, header, object[first.parse().unwrap()..=last.parse().unwrap()].to_vec())
    }

    fn listing(&self, request: &Request) -> String {
        let prefix = request.parameter("prefix").unwrap_or_default();
        let is_flat = request.parameter("delimiter").is_none();
        let entry = |(key, object): (&String, &Vec<u8>)| {
            Some(match key.strip_prefix(&prefix)?.split_once('/').filter(|_| !is_flat) {
                Some((folder, _)) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
                }
                None => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>{}</LastModified></Contents>",
                    object.len(),
                    DateTime::of(self.written.get(key).copied().unwrap_or_default()),
                ),
            })
        };
        let mut entries: Vec<String> = self.objects.iter().filter_map(entry).collect();
        entries.sort();
        format!("<Result>{}</Result>", entries.concat())
    }
}

/// MinIO with the buckets `backups` and `locked`, which has Object Lock. Killed when dropped.
pub(super) struct Minio {
    child: Child,
    pub(super) address: String,
    _data: tempfile::TempDir,
}

impl Minio {
    /// `None`: `POLLUX_TEST_MINIO` names no program. The buckets are made with `curl`.
    pub(super) fn start() -> Option<Minio> {
        let program = std::env::var_os("POLLUX_TEST_MINIO");
        let program = program.ok_or("`./test --only minio` installs it");
        let program = testkit::needs::needs("MinIO", program)?;
        let (data, address) = (tempfile::tempdir().unwrap(), free_address());
        let child = Command::new(program)
            .args(["server", "--quiet", "--address", &address.to_string()])
            .arg(data.path().join("data"))
            .env("HOME", data.path())
            .envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET)])
            .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")])
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let mut minio = Minio { child, address: format!("http://{address}"), _data: data };
        listening(&mut minio.child, address.port()).expect("MinIO starts");
        until("MinIO is ready", || minio.put("backups", &[]));
        assert!(minio.put("locked", &["-H", "x-amz-bucket-object-lock-enabled: true"]));
        let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        assert!(minio.put("locked?object-lock=", &["--data-binary", rule]));
        Some(minio)
    }

    fn put(&self, path: &str, more: &[&str]) -> bool {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]).args(more);
        curl.args(["--user", &format!("{KEY_ID}:{SECRET}"), &format!("{}/{path}", self.address)]);
        curl.status().unwrap().success()
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
