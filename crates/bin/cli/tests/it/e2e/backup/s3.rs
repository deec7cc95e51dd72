//! A store that speaks the protocol of S3, and cannot be reached for a while.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use testkit::fault_relay::{Fate, FaultRelay};
use testkit::oracle::{Oracle, judge};
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::listening;

use super::{Own, new_instance, told, wait, wait_archived};

const STORE: &str = "s3://backups/pollux";
const SECRET: &str = "wJalrXUtnFEMIK7MDENGbPxRfiCYEXAMPLEKEY";
/// Requests that find the store away; there are fewer.
const REFUSED_MAX: usize = 10_000;
/// Without trouble an archive lags less (ms).
const LAG_MS: u64 = 15_000;

/// The server `moto`, with an empty bucket `backups`, and the way there. Killed when dropped.
pub(super) struct S3 {
    child: Child,
    way: FaultRelay,
}

impl S3 {
    /// `None`: no Python is named that has it. `./test` installs one.
    pub(super) fn start() -> Option<S3> {
        let python = testkit::needs::python()?;
        let address = free_address();
        let child = Command::new(python)
            .args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &address.port().to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut server = S3 { child, way: FaultRelay::start(address) };
        listening(&mut server.child, address.port()).expect("moto: run ./test to install it");
        let mut stream = TcpStream::connect(address).unwrap();
        let request = format!(
            "PUT /backups HTTP/1.1\r\nhost: {address}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        Some(server)
    }

    /// By what the hosts find it, and are let in.
    pub(super) fn variables(&self) -> [(&'static str, String); 5] {
        [
            ("AWS_ENDPOINT_URL", format!("http://{}", self.way.address)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "AKIAIOSFODNN7EXAMPLE".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        // One that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The lag that people are told of.
fn lag_ms(site: &Site) -> Option<u64> {
    site.get("/v1/instances/far")?["recovery"]["lag_ms"].as_u64()
}

pub(super) fn what_was_away_gets_all_later(site: &Site, store: &S3) {
    let far = Own::create(site, "far", "single");
    drop(far.client());
    site.run(&["backup", "policy", "far", "--store", STORE]);
    let writers = Oracle::start(&far.address, 2);
    writers.wait_for(100);
    wait_archived(site, "far");

    (0..REFUSED_MAX).for_each(|_| store.way.next(Fate::Cut(0)));
    store.way.cut_now();
    wait("the lag to be told", || (lag_ms(site)? > LAG_MS).then_some(()));
    writers.wait_for(1_000);
    assert!(store.way.met() > 0, "nobody has asked for the store");
    store.way.relent();
    wait_archived(site, "far");
    wait("an archive that keeps up", || (lag_ms(site)? < LAG_MS).then_some(()));

    let accounts = writers.stop();
    for account in &accounts {
        let noticed = account.disconnected + account.refused + account.unknown.len() as u64;
        assert_eq!(noticed, 0, "{:?}", account.last_refusal);
    }
    let verdict = judge(&mut new_instance(site, &["restore", "far"]), &accounts);
    assert!(verdict.is_clean(), "{verdict:?}\n{}", site.everything_printed());
    let stored = told(site, &["backup", "list", "--store", STORE]);
    assert!(stored.is_array(), "{stored}");
    assert!(!site.everything_printed().contains(SECRET));
}
