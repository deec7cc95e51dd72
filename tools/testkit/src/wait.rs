//! Waits for what a test cannot be told of: it looks again and again, until a deadline.
//!
//! | wait | looks | at the deadline |
//! |---|---|---|
//! | [`eventually`] | every 20 ms; less often if a look is costly, such as the start of a process | panics |
//! | [`until`] | at once, then every ms, so that it sees what soon passes | panics |
//! | [`within`], [`try_within`] | as their callers say | return an error |

use std::fmt::Display;
use std::io;
use std::net::TcpStream;
use std::process::Child;
use std::time::{Duration, Instant};

/// Nothing that a test waits for takes so long on a machine that works.
pub const DEADLINE: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(20);
/// [`eventually`] pauses this many times as long as its last look took, to leave the CPU to the processes under test.
const PAUSE_PER_LOOK: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// No wait spins: it pauses at least for the time that it has waited, divided by this, up to [`SHORT_PAUSE_MAX`].
const SHORT_PAUSE_DIVISOR: u32 = 8;
const SHORT_PAUSE_MAX: Duration = Duration::from_millis(1);

/// Waits until `look` finds something, and returns it.
#[track_caller]
pub fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let pause = |last_look: Duration| (last_look * PAUSE_PER_LOOK).clamp(PAUSE, PAUSE_MAX);
    match poll(DEADLINE, pause, what, || io::Result::Ok(look())) {
        Ok(found) => found,
        Err(error) => panic!("{error}"),
    }
}

/// Waits until it is so.
#[track_caller]
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let seen = within(DEADLINE, Duration::ZERO, what, || is_so().then_some(()));
    if let Err(error) = seen {
        panic!("{error}");
    }
}

/// As [`eventually`], and the panic has the last error.
#[track_caller]
pub fn until_ok<E: Display>(what: &str, mut check: impl FnMut() -> Result<(), E>) {
    let mut last = None;
    let passed = within(DEADLINE, PAUSE, what, || check().map_err(|error| last = Some(error)).ok());
    if let (Err(timeout), Some(error)) = (passed, last) {
        panic!("{timeout}: {error}");
    }
}

/// Waits until `look` finds something, with `pause` between two looks. The error says that `what` was not seen.
pub fn within<T>(
    patience: Duration,
    pause: Duration,
    what: &str,
    mut look: impl FnMut() -> Option<T>,
) -> io::Result<T> {
    try_within(patience, pause, what, || Ok(look()))
}

/// Like [`within`], but an error of `look` ends the wait.
pub fn try_within<T, E: From<io::Error>>(
    patience: Duration,
    pause: Duration,
    what: &str,
    look: impl FnMut() -> Result<Option<T>, E>,
) -> Result<T, E> {
    poll(patience, |_| pause, what, look)
}

/// `pause` is given the time that the last look took.
fn poll<T, E: From<io::Error>>(
    patience: Duration,
    pause: impl Fn(Duration) -> Duration,
    what: &str,
    mut look: impl FnMut() -> Result<Option<T>, E>,
) -> Result<T, E> {
    let begun = Instant::now();
    loop {
        let look_begun = Instant::now();
        if let Some(found) = look()? {
            return Ok(found);
        }
        if begun.elapsed() >= patience {
            return Err(in_vain(patience, what).into());
        }
        let shortest = (begun.elapsed() / SHORT_PAUSE_DIVISOR).min(SHORT_PAUSE_MAX);
        std::thread::sleep(pause(look_begun.elapsed()).max(shortest));
    }
}

/// Waits until `server` listens at this port of the loopback interface. An error, too, when it ends instead.
pub fn listening(server: &mut Child, port: u16) -> io::Result<()> {
    let what = format!("a server that listens at port {port}");
    try_within(DEADLINE, PAUSE, &what, || match server.try_wait()? {
        None => Ok(TcpStream::connect(("127.0.0.1", port)).is_ok().then_some(())),
        Some(status) => Err(io::Error::other(format!("the server ended with {status}"))),
    })
}

/// [`eventually`] for a test in tokio.
pub async fn eventually_async<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(begun.elapsed() < DEADLINE, "{}", in_vain(DEADLINE, what));
        tokio::time::sleep(PAUSE).await;
    }
}

fn in_vain(patience: Duration, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("not seen in {patience:?}: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_looks_until_there_is_something_or_time_is_up() {
        let mut looks = 0;
        let mut third = || {
            looks += 1;
            (looks == 3).then_some(looks)
        };
        assert_eq!(within(DEADLINE, Duration::ZERO, "the third look", &mut third).unwrap(), 3);
        let error = within(Duration::ZERO, Duration::ZERO, "a fourth", third).unwrap_err();
        assert_eq!(error.to_string(), "not seen in 0ns: a fourth");
    }
}
