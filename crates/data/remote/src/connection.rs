//! A connection to a server, and the bytes that were read ahead.

use std::io::{self, Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use net::Stream;
use protocol::client::Client;
use wire::resp::response::{Response, ResponseLimits};

use crate::Info;

/// The longest wait of one read.
const POLL: Duration = Duration::from_millis(25);
const READ_BYTES: usize = 256 << 10;
/// The longest line of a handshake.
const LINE_BYTES_MAX: usize = 64 << 10;
/// Bounds on a reply with texts, such as that of INFO or CONFIG.
const TEXTS: ResponseLimits = ResponseLimits { bytes_max: 1 << 20, depth_max: 1 };
/// Bounds on a reply with a line for each client or user.
const LISTS: ResponseLimits = ResponseLimits { bytes_max: 64 << 20, depth_max: 1 };
/// The default bounds on a reply with data. A page of SCAN fits, and so does the DUMP of the longest string.
const DATA: ResponseLimits = ResponseLimits { bytes_max: 1 << 30, depth_max: 2 };

/// Lets another thread watch connections, and end their waits.
#[derive(Debug, Default)]
pub struct Signals {
    is_cancelled: AtomicBool,
    is_heard: AtomicBool,
}

impl Signals {
    /// Every read fails from now on.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// Whether a server has replied since the last call. A refusal counts.
    pub fn was_heard(&self) -> bool {
        self.is_heard.swap(false, Ordering::Relaxed)
    }
}

/// After an error other than an error reply, the replies no longer match the requests.
#[derive(Debug)]
pub struct Connection {
    socket: Stream,
    client: Client,
    buffer: Vec<u8>,
    timeout: Duration,
    /// The error when the server is silent for too long.
    pub timeout_text: &'static str,
    /// Bounds on each reply to `call`, `pipeline` and `replies`.
    pub data_limits: ResponseLimits,
    signals: Arc<Signals>,
}

impl Connection {
    pub(crate) fn new(
        socket: Stream,
        timeout: Duration,
        signals: Arc<Signals>,
    ) -> io::Result<Connection> {
        socket.socket().set_read_timeout(Some(POLL))?;
        let (client, buffer) = (Client::default(), vec![0; READ_BYTES]);
        let timeout_text = "the server does not answer";
        Ok(Connection { socket, client, buffer, timeout, timeout_text, data_limits: DATA, signals })
    }

    pub fn set_timeout(&mut self, timeout: Duration) -> Result<(), String> {
        self.timeout = timeout;
        self.socket.socket().set_write_timeout(Some(timeout)).map_err(|error| failed(&error))
    }

    /// The socket, and the bytes that were read ahead.
    pub fn into_parts(mut self) -> (Stream, Vec<u8>) {
        (self.socket, std::mem::take(self.client.input()))
    }

    /// The bytes that were received and not decoded. The caller removes the bytes that it uses.
    pub fn unread(&mut self) -> &mut Vec<u8> {
        self.client.input()
    }

    /// Waits a moment for more bytes. Returns whether any came.
    pub fn poll(&mut self) -> Result<bool, String> {
        use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
        if self.signals.is_cancelled() {
            return Err("the connection is not wanted any more".to_owned());
        }
        match self.socket.read(&mut self.buffer) {
            Ok(0) => Err("the server closed the connection".to_owned()),
            Ok(count) => {
                self.client.input().extend_from_slice(&self.buffer[..count]);
                Ok(true)
            }
            Err(error) if matches!(error.kind(), Interrupted | TimedOut | WouldBlock) => Ok(false),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Waits for more bytes.
    pub fn fill(&mut self) -> Result<(), String> {
        let begun = Instant::now();
        while !self.poll()? {
            if begun.elapsed() >= self.timeout {
                return Err(self.timeout_text.to_owned());
            }
        }
        Ok(())
    }

    /// A line without its end. Empty lines are signs of life, and are skipped.
    pub fn line(&mut self) -> Result<String, String> {
        loop {
            if let Some(end) = self.unread().iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread().drain(..=end).collect();
                let line = String::from_utf8_lossy(&line).trim_end().to_owned();
                if !line.is_empty() {
                    self.signals.is_heard.store(true, Ordering::Relaxed);
                    return Ok(line);
                }
            } else if self.unread().len() > LINE_BYTES_MAX {
                return Err("the server's answer has no end".to_owned());
            } else {
                self.fill()?;
            }
        }
    }

    /// Sends a command of a handshake, whose reply is one line.
    pub fn say(&mut self, words: &[&str]) -> Result<String, String> {
        self.send(words)?;
        self.line()
    }

    /// Sends a command, and returns the strings of its reply. An error reply is an error.
    pub fn ask(&mut self, words: &[&str]) -> Result<Vec<String>, String> {
        self.ask_if_allowed(words)?
    }

    /// As [`Connection::ask`]. The inner error is the server's refusal, after which the connection still works.
    pub fn ask_if_allowed(
        &mut self,
        words: &[&str],
    ) -> Result<Result<Vec<String>, String>, String> {
        self.texts(words, TEXTS)
    }

    /// Asks for a long list, such as CLIENT LIST or ACL LIST. The list is empty if the server refuses the command.
    pub fn list(&mut self, words: &[&str]) -> Result<Vec<String>, String> {
        Ok(self.texts(words, LISTS)?.unwrap_or_default())
    }

    fn texts(
        &mut self,
        words: &[&str],
        limits: ResponseLimits,
    ) -> Result<Result<Vec<String>, String>, String> {
        self.send(words)?;
        let items = match self.reply(limits)? {
            Response::Array(items) => items,
            reply => vec![reply],
        };
        let text = |item: Response| match item {
            Response::Error(text) => Err(text),
            Response::Integer(number) => Ok(number.to_string()),
            Response::Simple(text) => Ok(text),
            Response::Bulk(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Response::Null => Ok(String::new()),
            _ => Err("the server's answer has an unexpected type".to_owned()),
        };
        Ok(items.into_iter().map(text).collect())
    }

    pub fn info(&mut self) -> Result<Info, String> {
        Ok(Info::from(self.ask(&["INFO"])?.concat()))
    }

    /// Sends a command. An error reply is returned as a reply.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, String> {
        self.send(words)?;
        self.reply(self.data_limits)
    }

    /// Sends `count` encoded commands at once. An error reply is returned as a reply.
    pub fn pipeline(&mut self, commands: &[u8], count: usize) -> Result<Vec<Response>, String> {
        self.write(commands)?;
        self.replies(count)
    }

    pub fn replies(&mut self, count: usize) -> Result<Vec<Response>, String> {
        (0..count).map(|_| self.reply(self.data_limits)).collect()
    }

    /// The next reply, if all its bytes are here.
    pub fn received_reply(&mut self, limits: ResponseLimits) -> Result<Option<Response>, String> {
        self.client.limits = limits;
        self.client.next_reply().map_err(|error| error.to_string())
    }

    fn reply(&mut self, limits: ResponseLimits) -> Result<Response, String> {
        loop {
            if let Some(reply) = self.received_reply(limits)? {
                self.signals.is_heard.store(true, Ordering::Relaxed);
                return Ok(reply);
            }
            self.fill()?;
        }
    }

    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) -> Result<(), String> {
        self.client.queue(words);
        let request = self.client.take_requests();
        self.write(&request)
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.socket.write_all(bytes).map_err(|error| failed(&error))
    }
}

fn failed(error: &io::Error) -> String {
    format!("the connection failed: {error}")
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::Login;

    /// Sends a request on a connection that has received `reply` already.
    fn accepts<T>(reply: &str, request: fn(&mut Connection) -> Result<T, String>) -> bool {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let (host, port) = ("127.0.0.1".to_owned(), server.local_addr().unwrap().port());
        let login = Login { host, port, timeout: Duration::from_secs(30), ..Login::default() };
        let mut connection = login.connect(&Arc::default()).unwrap();
        connection.unread().extend_from_slice(reply.as_bytes());
        request(&mut connection).is_ok()
    }

    #[test]
    fn only_lists_may_exceed_one_mebibyte() {
        for (bytes, expect) in
            [(1_000_000, [true, true]), (1_100_000, [false, true]), (65 << 20, [false, false])]
        {
            let reply = format!("${bytes}\r\n{}\r\n", "x".repeat(bytes));
            let found = [
                accepts(&reply, Connection::info),
                accepts(&reply, |it| it.list(&["CLIENT", "LIST"])),
            ];
            assert_eq!(found, expect, "{bytes}");
        }
    }

    #[test]
    fn data_has_two_levels_by_default() {
        let replies = [2, 3].map(|depth| "*1\r\n".repeat(depth) + ":1\r\n");
        assert_eq!(replies.map(|reply| accepts(&reply, |it| it.pipeline(b"", 1))), [true, false]);
    }
}
