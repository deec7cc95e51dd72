//! Requests to config servers as programs make them: JSON over plain HTTP, one connection each.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::wait::eventually;

/// A search through many keys takes a second, and a command may wait for some.
const PATIENCE: Duration = Duration::from_secs(30);

/// What a config server has answered.
#[derive(Clone, PartialEq, Debug)]
pub struct Answer {
    pub status: u16,
    /// `null`: it had none.
    pub body: Value,
}

impl Answer {
    /// The body of a success.
    #[track_caller]
    pub fn good(self) -> Value {
        assert!((200..300).contains(&self.status), "{} {:#}", self.status, self.body);
        self.body
    }

    /// The code of a refusal.
    #[track_caller]
    pub fn refused(self) -> (u16, String) {
        assert!(self.status >= 400, "{} {:#}", self.status, self.body);
        (self.status, self.body["code"].as_str().unwrap_or_default().to_owned())
    }
}

/// Somebody who uses the API.
#[derive(Clone, Debug)]
pub struct Rest {
    addresses: Vec<String>,
    /// Says who it is: `name: value`.
    header: String,
}

impl Rest {
    /// `addresses`: those of all config servers. `header`: `x-pollux-secret: ...`, for example.
    pub fn new(addresses: Vec<String>, header: String) -> Rest {
        Rest { addresses, header }
    }

    /// The same servers, asked by somebody else.
    #[must_use]
    pub fn by(&self, header: &str) -> Rest {
        Rest { header: header.to_owned(), ..self.clone() }
    }

    pub fn get(&self, path: &str) -> Answer {
        self.ask("GET", path, "")
    }

    pub fn post(&self, path: &str, body: &Value) -> Answer {
        self.ask("POST", path, &body.to_string())
    }

    /// Waits for the result of a job that a request has begun.
    #[track_caller]
    pub fn done(&self, job: &Value) -> Value {
        let path = format!("/v1/jobs/{}", job["id"]);
        let result = eventually("the end of a job", || {
            let status = self.get(&path).good();
            (!status["result"].is_null()).then(|| status["result"].clone())
        });
        result.get("done").cloned().unwrap_or_else(|| panic!("{result:#}"))
    }

    /// Asks the server that leads, as soon as one does.
    fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        eventually("the answer of a config server that leads", || {
            let mut servers = self.addresses.iter();
            servers.find_map(|address| {
                let answer =
                    request(address, &format!("{method} {path}"), &self.header, body, PATIENCE);
                answer.ok().filter(|answer| !matches!(answer.status, 421 | 503))
            })
        })
    }
}

/// Sends one request. `what`: method and path. `header`: a line, or nothing.
pub fn request(
    address: &str,
    what: &str,
    header: &str,
    body: &str,
    patience: Duration,
) -> io::Result<Answer> {
    let address: SocketAddr = address.parse().map_err(io::Error::other)?;
    let mut stream = TcpStream::connect_timeout(&address, patience)?;
    stream.set_read_timeout(Some(patience))?;
    let header = if header.is_empty() { String::new() } else { format!("{header}\r\n") };
    let length = body.len();
    let request = format!(
        "{what} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{header}content-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let broken = || io::Error::other(format!("no answer of HTTP: {answer:?}"));
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(broken)?;
    let status =
        head.split(' ').nth(1).and_then(|status| status.parse().ok()).ok_or_else(broken)?;
    let body = if body.is_empty() { Value::Null } else { serde_json::from_str(body)? };
    Ok(Answer { status, body })
}
