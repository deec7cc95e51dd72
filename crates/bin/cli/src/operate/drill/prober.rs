//! A client of the instance that writes all the time, as applications do, and can tell afterwards what became of it.
//!
//! It appends numbers to one list, which it removes at the end; if it cannot, the list expires by itself. After an error it goes on
//! with the next number at an endpoint that accepts it, so that no number is written twice.

use std::io;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use protocol::client::Client;
use wire::resp::response::{Response, ResponseLimits};

use super::dialer::{Dialer, connect};

/// Between two writes: so exactly is an interruption measured.
const PACE: Duration = Duration::from_millis(5);
/// An endpoint that has not answered by then is tried anew.
const ANSWER: Duration = Duration::from_millis(500);
/// How long the prober tries to read its writes back.
const READ_BACK: Duration = Duration::from_secs(10);
/// What is left behind when even the removal fails lasts for so long, s.
const EXPIRY_SECONDS: &str = "3600";
/// Numbers that are read back at once.
const PAGE: usize = 1000;
const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 1 << 20, depth_max: 4 };

/// Where and as whom to write.
#[derive(Clone, Debug)]
pub(super) struct Access {
    /// `ip:port`; whichever answers has the master.
    pub(super) endpoints: Vec<String>,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
}

/// What is known of the writes so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    /// Number and instant of each that was acknowledged.
    pub(super) acknowledged: Vec<(u64, Instant)>,
    /// Attempts that were refused, or not answered.
    pub(super) failed: u64,
    /// The newest failure, in words.
    pub(super) last_error: String,
    /// The newest reply that refused the user or the password.
    pub(super) refusal: Option<String>,
}

impl Writes {
    /// The longest time without an acknowledged write that reaches beyond `since`. `None`: none came after it.
    pub(super) fn longest_gap(&self, since: Instant) -> Option<Duration> {
        let pairs = self.acknowledged.windows(2).filter(|pair| pair[1].1 > since);
        pairs.map(|pair| pair[1].1 - pair[0].1).max()
    }
}

/// What to do about a reply that refuses the user or the password; `None`: it is about something else.
pub(super) fn login_remedy(reply: &str) -> Option<&'static str> {
    let (code, text) = reply.split_once(' ')?;
    match code {
        "NOAUTH" => Some(
            "say the password with --password-file FILE or --password PASSWORD, and --user for a user of its own",
        ),
        "WRONGPASS" => Some("check --user and --password"),
        "NOPERM" => Some("name a user that may write: ~pollux:drill:* +rpush +expire +lrange +del"),
        "ERR" if text == "illegal address" => Some(
            "the drill writes as applications do: let this machine connect with `pollux access allow`",
        ),
        "ERR" if text.starts_with("AUTH ") => {
            Some("leave out --password: the instance asks for none")
        }
        _ => None,
    }
}

/// The thread that writes.
#[derive(Debug)]
pub(super) struct Prober {
    access: Access,
    key: String,
    writes: Arc<Mutex<Writes>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Prober {
    /// Begins to write to `key`, which must be nobody else's.
    pub(super) fn start(access: Access, key: String) -> Prober {
        let writes = Arc::new(Mutex::new(Writes::default()));
        let stop = Arc::new(AtomicBool::new(false));
        let thread = {
            let (access, key) = (access.clone(), key.clone());
            let (writes, stop) = (Arc::clone(&writes), Arc::clone(&stop));
            std::thread::spawn(move || write(&access, &key, &writes, &stop))
        };
        Prober { access, key, writes, stop, thread: Some(thread) }
    }

    /// What has happened so far.
    pub(super) fn writes(&self) -> Writes {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Ends, and counts the writes that were acknowledged and are not there. Then its key is gone.
    pub(super) fn finish(&mut self) -> io::Result<usize> {
        self.end();
        let mut found = self.insist(|session| session.numbers(&self.key))?;
        self.insist(|session| session.call(&["DEL", &self.key]))?;
        found.sort_unstable();
        let is_lost = |(number, _): &&(u64, Instant)| found.binary_search(number).is_err();
        Ok(self.writes().acknowledged.iter().filter(is_lost).count())
    }

    /// Repeats a step on new connections, because the master may be moving back to its preferred zone.
    fn insist<T>(&self, step: impl Fn(&mut Session) -> io::Result<T>) -> io::Result<T> {
        let deadline = Instant::now() + READ_BACK;
        loop {
            let outcome = Session::open_any(&self.access).and_then(|mut session| {
                session.stream.set_read_timeout(Some(READ_BACK / 2))?;
                step(&mut session)
            });
            if outcome.is_ok() || Instant::now() >= deadline {
                return outcome;
            }
            std::thread::sleep(ANSWER / 5);
        }
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that writes has failed");
        }
    }
}

impl Drop for Prober {
    /// Who gives up leaves nothing behind, if that can be had at once.
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.end();
            let removed =
                Session::open_any(&self.access).and_then(|mut s| s.call(&["DEL", &self.key]));
            if let Err(error) = removed {
                tracing::debug!(%error, key = self.key, "left to expire");
            }
        }
    }
}

fn write(access: &Access, key: &str, writes: &Mutex<Writes>, stop: &AtomicBool) {
    let mut number = 0;
    let mut dialer = Dialer::new(&access.endpoints, ANSWER);
    while !stop.load(Ordering::Relaxed) {
        for (endpoint, stream) in dialer.round(PACE) {
            let session = stream.and_then(|stream| Session::on(stream, access));
            let written =
                session.and_then(|session| write_some(session, key, &mut number, writes, stop));
            if let Err(error) = written {
                let mut writes = writes.lock().unwrap_or_else(PoisonError::into_inner);
                writes.failed += 1;
                writes.last_error = format!("{endpoint}: {error}");
                let reply = error.to_string();
                if login_remedy(&reply).is_some() {
                    writes.refusal = Some(reply);
                }
            }
        }
    }
}

/// Writes at one endpoint until it fails, or enough is written.
fn write_some(
    mut session: Session,
    key: &str,
    number: &mut u64,
    writes: &Mutex<Writes>,
    stop: &AtomicBool,
) -> io::Result<()> {
    let mut is_new = true;
    while !stop.load(Ordering::Relaxed) {
        *number += 1;
        session.call(&["RPUSH", key, &number.to_string()])?;
        let acknowledged = (*number, Instant::now());
        writes.lock().unwrap_or_else(PoisonError::into_inner).acknowledged.push(acknowledged);
        if std::mem::take(&mut is_new) {
            session.call(&["EXPIRE", key, EXPIRY_SECONDS])?;
        }
        std::thread::sleep(PACE);
    }
    Ok(())
}

/// One connection; dropped after any error.
struct Session {
    stream: TcpStream,
    client: Client,
}

impl Session {
    /// Signs in on a new connection.
    fn on(stream: TcpStream, access: &Access) -> io::Result<Session> {
        stream.set_read_timeout(Some(ANSWER))?;
        stream.set_write_timeout(Some(ANSWER))?;
        stream.set_nodelay(true)?;
        let mut session = Session { stream, client: Client::new(LIMITS) };
        match (&access.user, &access.password) {
            (Some(user), Some(password)) => drop(session.call(&["AUTH", user, password])?),
            (None, Some(password)) => drop(session.call(&["AUTH", password])?),
            (_, None) => {}
        }
        Ok(session)
    }

    /// At whichever endpoint answers.
    fn open_any(access: &Access) -> io::Result<Session> {
        let mut last = io::Error::other("there is no endpoint");
        for endpoint in &access.endpoints {
            match connect(endpoint, ANSWER).and_then(|stream| Session::on(stream, access)) {
                Ok(session) => return Ok(session),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The numbers in the list at `key`.
    fn numbers(&mut self, key: &str) -> io::Result<Vec<u64>> {
        let mut found = Vec::new();
        loop {
            let (first, last) = (found.len().to_string(), (found.len() + PAGE - 1).to_string());
            let page = match self.call(&["LRANGE", key, &first, &last])? {
                Response::Array(page) => page,
                other => return Err(io::Error::other(format!("unexpected reply {other:?}"))),
            };
            let numbers = page.iter().filter_map(Response::as_bytes);
            let numbers = numbers.filter_map(|text| std::str::from_utf8(text).ok()?.parse().ok());
            found.extend(numbers.collect::<Vec<u64>>());
            if page.len() < PAGE {
                return Ok(found);
            }
        }
    }

    /// An error reply is an error.
    fn call(&mut self, words: &[&str]) -> io::Result<Response> {
        self.client.call(&mut self.stream, words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_login_is_told_from_other_errors() {
        for (reply, option) in [
            ("NOAUTH Authentication required.", "--password"),
            ("WRONGPASS invalid username-password pair or user is disabled.", "--user"),
            ("NOPERM User a has no permissions to run the 'rpush' command", "+rpush"),
            ("ERR AUTH <password> called without any password configured", "leave out"),
            ("ERR illegal address", "pollux access allow"),
        ] {
            assert!(login_remedy(reply).is_some_and(|text| text.contains(option)), "{reply}");
        }
        for other in [
            "READONLY You can't write",
            "ERR syntax error",
            "Connection refused (os error 111)",
            "",
        ] {
            assert_eq!(login_remedy(other), None, "{other}");
        }
    }

    #[test]
    fn the_longest_gap_is_one_that_ends_after_the_failure() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut writes = Writes::default();
        assert_eq!(writes.longest_gap(start), None);
        // A slow write before the failure is not its fault.
        writes.acknowledged = vec![(1, at(0)), (2, at(900)), (3, at(1000))];
        assert_eq!(writes.longest_gap(at(1001)), None);
        writes.acknowledged.extend([(5, at(1350)), (6, at(1355))]);
        assert_eq!(writes.longest_gap(at(1001)), Some(Duration::from_millis(350)));
    }
}
