//! Backups and recovery, by the commands that people have.
//!
//! What is written reaches a store some seconds later, and commands wait for that. So the checks run side by side on one site, each with an
//! instance of its own; then comes the one that breaks something for all of them.

mod damage;
mod deleted;
mod export;
mod first;
mod keys;
mod lost;
mod moments;
mod s3;
mod undo;
mod worker;

use std::net::SocketAddr;
use std::sync::Mutex;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use base::calendar::DateTime;
use base::clock;
use s3::S3;
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::{DEADLINE, eventually, within};

use super::POLLUX;

type Check = fn(&Site);

const CHECKS: [Check; 9] = [
    first::the_first_backup_comes_by_itself,
    export::redis_and_other_instances_load_what_is_exported,
    undo::the_command_in_the_event_undoes_a_flushall,
    moments::a_second_and_an_op_come_back_while_clients_write,
    keys::some_keys_come_back_and_others_stay,
    keys::a_restore_of_keys_deletes_nothing_by_mistake,
    deleted::a_deleted_instance_comes_back,
    lost::the_command_in_the_status_restores_a_lost_shard,
    damage::what_is_damaged_is_named_and_not_restored,
];

/// Between two looks at what a command tells: each is a process.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Commands that are so far apart (ms) have different times, although a node does not read its clock for each.
const APART_MS: u64 = 50;

/// A check that fails does not keep the others from their end. The panics say which have failed, and why.
#[test]
fn what_was_lost_comes_back() {
    let far = S3::start();
    let mut site = Site::new(POLLUX);
    far.iter().flat_map(S3::variables).for_each(|(name, value)| site.set_variable(name, &value));
    site.up(&["--port", &site.port().to_string()]);
    site.wait_ready();
    let site = &site;
    let failed = thread::scope(|scope| {
        let running = CHECKS.map(|check| scope.spawn(move || check(site)));
        let far = far
            .as_ref()
            .map(|far| scope.spawn(move || s3::what_was_away_gets_all_later(site, far)));
        running.into_iter().chain(far).map(ScopedJoinHandle::join).filter(Result::is_err).count()
    });
    assert_eq!(failed, 0, "see the panics above\n{}", site.everything_printed());
    // An erasure is refused while any instance is being restored.
    undo::the_past_stays_with_its_instance(site);
    worker::a_backup_is_made_although_the_worker_dies(site);
}

/// An instance that one check has for itself.
struct Own<'s> {
    site: &'s Site,
    /// `ip:port` of the endpoint.
    address: String,
}

impl<'s> Own<'s> {
    fn create(site: &'s Site, name: &str, edition: &str) -> Own<'s> {
        let address = own_address();
        let port = address.port().to_string();
        site.run(&["instance", "create", name, "--port", &port, "--edition", edition]);
        Own { site, address: address.to_string() }
    }

    fn client(&self) -> Client {
        connect(self.site, &self.address)
    }
}

/// A free address, followed by ports that no other check gets: a restore takes the next free port after that of its source.
fn own_address() -> SocketAddr {
    const COPIES_COUNT_MAX: usize = 16;
    static CHOOSING: Mutex<()> = Mutex::new(());
    let _choosing = CHOOSING.lock().unwrap();
    let address = free_address();
    (0..COPIES_COUNT_MAX).for_each(|_| _ = free_address());
    address
}

/// A connection to an instance, as soon as it serves.
fn connect(site: &Site, address: &str) -> Client {
    let found = within(DEADLINE, LOOK_EVERY, address, || {
        let mut client = Client::connect(address).ok()?;
        let is_served = matches!(client.call(&[b"DBSIZE"]), Ok(Response::Integer(_)));
        is_served.then_some(client)
    });
    found.unwrap_or_else(|error| panic!("{error}\n{}", site.everything_printed()))
}

/// Runs a command that makes a new instance and takes a port for it; a connection to that instance.
fn new_instance(site: &Site, words: &[&str]) -> Client {
    let made = told(site, words);
    let port = made["endpoint"].as_str().and_then(|endpoint| endpoint.rsplit_once(':'));
    connect(site, &format!("127.0.0.1:{}", port.expect("a port").1))
}

/// Runs a command that must succeed, and parses its output as JSON.
#[track_caller]
fn told(site: &Site, words: &[&str]) -> Value {
    let printed = site.run(&[words, &["--json"]].concat());
    serde_json::from_str(&printed).expect("JSON")
}

/// Runs a command that must fail; the reason that it gives.
#[track_caller]
fn refused(site: &Site, words: &[&str]) -> String {
    let output = site.pollux(words);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "pollux {}: {printed}", words.join(" "));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Waits for what commands tell.
#[track_caller]
fn wait<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    within(DEADLINE, LOOK_EVERY, what, look).unwrap_or_else(|error| panic!("{error}"))
}

/// A time after everything that was written so far, and before all that will be, as `--at` takes it.
fn moment() -> String {
    let at = clock::unix_ms().plus_ms(APART_MS);
    eventually("that time to pass", || (clock::unix_ms() > at.plus_ms(APART_MS)).then_some(()));
    DateTime::of(at).to_string()
}

/// Waits until the store has everything that was written to an instance.
fn wait_archived(site: &Site, name: &str) {
    let now = clock::unix_ms().0;
    wait("the newest changes to be in the store", || {
        let instance = site.get(&format!("/v1/instances/{name}"))?;
        (instance["recovery"]["to_ms"].as_u64()? > now).then_some(())
    });
}

/// Keys of all types in two databases, one with a deadline.
const DATA: [&str; 13] = [
    "SET string value PXAT 4000000000000",
    "SET number 17",
    "RPUSH list a b 3",
    "HSET hash f 1 g v",
    "SADD set a b",
    "SADD integers 1 2 3",
    "ZADD zset 1.5 a 2 b",
    "XADD stream 1-1 f v",
    "XGROUP CREATE stream readers 0",
    "PFADD sketch a b c",
    "SELECT 1",
    "SET elsewhere value",
    "SELECT 0",
];

fn fill(client: &mut Client) {
    for command in DATA {
        let reply = client.say(command);
        assert!(!matches!(reply, Response::Error(_)), "{command}: {reply:?}");
    }
}

fn ok() -> Response {
    Response::Simple("OK".to_owned())
}
