//! Without PSYNC, the stopped writers wait for a comparison of all keys only if an event may be missing.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use testkit::site::Site;

use super::load::detailed_contents;
use super::{POLLUX, json, redis, send, text};

const FENCE: &[u8] = b"min-replicas-to-write\r\n$7\r\n1000000";

/// The commands that the source runs after the comparison, at the last moment before the fence.
type LastWrites = Arc<Mutex<Option<String>>>;

/// Starts a relay to `source`, and returns its address.
fn relay(source: &str, last_writes: &LastWrites) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (source, last_writes) = (source.to_owned(), Arc::clone(last_writes));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (source, last_writes) = (source.clone(), Arc::clone(&last_writes));
            thread::spawn(move || pass_on(client, &source, &last_writes));
        }
    });
    address
}

fn pass_on(mut client: TcpStream, source: &str, last_writes: &LastWrites) -> io::Result<()> {
    let mut server = TcpStream::connect(source)?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let (mut replies, mut to_client) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        _ = io::copy(&mut replies, &mut to_client);
        to_client.shutdown(Shutdown::Both)
    });
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = client.read(&mut buffer) {
        let request = &buffer[..count];
        if request.windows(FENCE.len()).any(|it| it == FENCE)
            && let Some(commands) = last_writes.lock().unwrap().take()
        {
            send(source, &commands);
        }
        server.write_all(request)?;
    }
    server.shutdown(Shutdown::Both)
}

#[test]
fn all_keys_are_compared_during_the_stop_only_after_a_gap_in_the_events() {
    const FILL: &str = "SET k 0; XADD s * f v; XADD s * f v; XGROUP CREATE s g 0; \
        SELECT 1; SET other 1; SELECT 2; SET other 2";
    const EVENTS: &str = "CONFIG SET notify-keyspace-events";
    let Some(server) = redis("--rename-command PSYNC hidden") else { return };
    let site = Site::running(POLLUX, &["--edition", "single"]);
    let (old, new, last_writes) = (server.address(), site.endpoint(), LastWrites::default());
    send(&old, FILL);
    site.run_line(&format!("migrate start default --from redis://{}", relay(&old, &last_writes)));
    // No row changes the number of keys, so the counts of keys cannot reveal a missed change.
    for (commands, reason) in [
        ("INCR k; RENAME k r; RENAME r k; XREADGROUP GROUP g c COUNT 1 STREAMS s >", ""),
        ("XREADGROUP GROUP g c COUNT 1 STREAMS s >", ""),
        ("SWAPDB 1 2", "has run SWAPDB"),
        (&format!("{EVENTS} K; SET k unseen; {EVENTS} EA"), "has run CONFIG SET"),
        ("CLIENT KILL TYPE pubsub; SET k lost", "was interrupted"),
    ] {
        *last_writes.lock().unwrap() = Some(commands.to_owned());
        let warnings = json(&site, "migrate cutover default")["warnings"].to_string();
        assert_eq!(*last_writes.lock().unwrap(), None);
        let is_long = warnings.contains("comparison of all keys");
        assert!(
            is_long != reason.is_empty() && warnings.contains(reason),
            "{commands}: {warnings}"
        );
        assert_eq!(detailed_contents(&new), detailed_contents(&old), "{commands}");
        assert_eq!(text(&old, "SET k late"), "NOREPLICAS");
        site.run_line("migrate back default");
    }
}
