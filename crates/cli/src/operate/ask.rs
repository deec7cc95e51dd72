//! One question to a server that speaks the protocol of Redis.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Result;
use protocol::client::Client;
use wire::resp::response::{Response, ResponseLimits};

const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 1 << 20, depth_max: 4 };

/// The answer to a command, after AUTH with the arguments `login`, if there are any. An error reply is an error. `patience` is that for each step.
pub(super) fn ask(
    address: &SocketAddr,
    login: &[&str],
    words: &[&str],
    patience: Duration,
) -> Result<Response> {
    let mut stream = TcpStream::connect_timeout(address, patience)?;
    stream.set_read_timeout(Some(patience))?;
    stream.set_write_timeout(Some(patience))?;
    let mut client = Client::new(LIMITS);
    if !login.is_empty() {
        client.queue(&[&["AUTH"], login].concat());
    }
    Ok(client.call(&mut stream, words)?)
}
