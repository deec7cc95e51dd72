//! A webhook on loopback: keeps the JSON that it is sent.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use serde_json::Value;

/// Whoever says nothing for so long is sent away.
const PATIENCE: Duration = Duration::from_secs(5);
/// Larger messages are none of ours.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Answers until the process ends.
#[derive(Debug)]
pub struct Webhook {
    /// With a path that is to be kept secret: see [`Webhook::SECRET`].
    pub url: String,
    heard: Arc<Mutex<Vec<Value>>>,
}

impl Webhook {
    /// Part of the URL, for tests that look for it where it must not be.
    pub const SECRET: &str = "T0KEN";

    /// Takes each message.
    pub fn open() -> Webhook {
        Webhook::with("HTTP/1.1 200 OK\r\n")
    }

    /// Sends everybody to another URL.
    pub fn leading_to(url: &str) -> Webhook {
        Webhook::with(&format!("HTTP/1.1 307 Temporary Redirect\r\nlocation: {url}\r\n"))
    }

    fn with(answer: &str) -> Webhook {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port of this machine");
        let address = listener.local_addr().expect("it is bound");
        let heard = Arc::new(Mutex::new(Vec::new()));
        let hook = Webhook {
            url: format!("http://{address}/{}", Webhook::SECRET),
            heard: Arc::clone(&heard),
        };
        let answer = format!("{answer}content-length: 0\r\nconnection: close\r\n\r\n");
        thread::spawn(move || {
            for stream in listener.incoming() {
                // Whoever breaks off has said nothing.
                let told = stream.and_then(|mut stream| {
                    let message = hear(&stream)?;
                    lock(&heard).push(message);
                    stream.write_all(answer.as_bytes())
                });
                drop(told);
            }
        });
        hook
    }

    /// All messages so far, the oldest first.
    pub fn heard(&self) -> Vec<Value> {
        lock(&self.heard).clone()
    }

    /// The first message with an alarm of this rule among those that are `raised`, or `over`.
    pub fn told(&self, list: &str, rule: &str) -> Option<Value> {
        let is_about_it = |message: &Value| {
            let alarms = message[list].as_array();
            alarms.is_some_and(|alarms| alarms.iter().any(|alarm| alarm["rule"] == rule))
        };
        self.heard().into_iter().find(is_about_it)
    }
}

fn lock(heard: &Mutex<Vec<Value>>) -> MutexGuard<'_, Vec<Value>> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The body of one request.
fn hear(stream: &TcpStream) -> io::Result<Value> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let line = line.trim().to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    if length > BODY_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}
