//! One kept connection to a config server. A full HTTP client would cost the simulation as much as the server spends on a report.

use anyhow::{Context as _, Result, ensure};
use api::{CLUSTER_HEADER, JoinAnswer, SECRET_HEADER};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

pub(crate) struct Connection {
    address: String,
    /// The request up to the length of its body.
    head: String,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    /// For `POST path`. Connects with the first request.
    pub(crate) fn new(
        address: &str,
        path: &str,
        JoinAnswer { cluster, secret, .. }: &JoinAnswer,
    ) -> Connection {
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n\
             {CLUSTER_HEADER}: {cluster}\r\n{SECRET_HEADER}: {secret}\r\ncontent-length: "
        );
        Connection { address: address.to_owned(), head, stream: None }
    }

    /// The body of a successful answer. After any other outcome, the next request gets a new connection.
    pub(crate) async fn post(&mut self, body: &str) -> Result<String> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => BufReader::new(TcpStream::connect(&self.address).await?),
        };
        stream.write_all(format!("{}{}\r\n\r\n{body}", self.head, body.len()).as_bytes()).await?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head).await? > 0, "the connection was closed");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut answer = vec![0; length.context("no length")?.parse()?];
        stream.read_exact(&mut answer).await?;
        self.stream = Some(stream);
        ensure!(head.starts_with("HTTP/1.1 200"), "refused");
        Ok(String::from_utf8(answer)?)
    }
}
