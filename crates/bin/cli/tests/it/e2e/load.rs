//! Load on connections that must stay open while the cluster changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use testkit::client::{Client, Response};

/// Runs after the change.
pub(super) type Sequel = Box<dyn FnOnce()>;

/// Repeats `round` with a growing number, until the sequel runs.
pub(super) fn repeat(mut round: impl FnMut(i64) + Send + 'static) -> Sequel {
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_over);
    round(1);
    let thread = thread::spawn(move || {
        for number in 2.. {
            let is_last = flag.load(Ordering::Relaxed);
            round(number);
            if is_last {
                break;
            }
        }
    });
    Box::new(move || {
        is_over.store(true, Ordering::Relaxed);
        thread.join().expect("see the panic above");
    })
}

/// Increments counters in pipelines. A lost or repeated command shows in the next reply. The `pause` limits the load.
pub(super) fn count(mut client: Client, keys: &[String], pause: Duration) -> Sequel {
    let commands: Vec<String> = keys.iter().map(|key| format!("INCR {key}")).collect();
    repeat(move |number| {
        thread::sleep(pause);
        client.ask_all(&commands);
        commands.iter().for_each(|_| assert_eq!(client.hear(), Response::Integer(number)));
    })
}
