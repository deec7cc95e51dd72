//! A RESP client without a socket: the caller moves the bytes.
//!
//! ```text
//!   queue(words) --> take_requests() --> socket --> input() --> next_reply()
//! ```
//!
//! A blocking caller passes its stream to [`Client::call`] or [`Client::exchange`].
//! After an error the replies no longer match the requests, so the caller must close the connection.

use std::io::{self, Read, Write};

use wire::resp::response::{Response, ResponseError, ResponseLimits, decode, encode_command};

/// Bounds of one blocking read. Reads grow with an incomplete reply, because each read makes the decoder start again.
const READ_BYTES_MIN: usize = 16 << 10;
const READ_BYTES_MAX: usize = 256 << 10;

/// The buffers of one connection.
#[derive(Debug, Default)]
pub struct Client {
    /// Bounds on each reply.
    pub limits: ResponseLimits,
    output: Vec<u8>,
    /// Number of requests in `output`.
    queued: usize,
    input: Vec<u8>,
    /// Bytes at the front of `input` that were decoded already.
    decoded: usize,
}

impl Client {
    pub fn new(limits: ResponseLimits) -> Client {
        Client { limits, ..Client::default() }
    }

    /// Adds a request to the next batch.
    pub fn queue(&mut self, words: &[impl AsRef<[u8]>]) {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        encode_command(&mut self.output, &words);
        self.queued += 1;
    }

    /// The bytes of the queued requests, for the caller to send.
    pub fn take_requests(&mut self) -> Vec<u8> {
        self.queued = 0;
        std::mem::take(&mut self.output)
    }

    /// The received bytes that are not decoded yet. The caller appends to them.
    pub fn input(&mut self) -> &mut Vec<u8> {
        self.input.drain(..std::mem::take(&mut self.decoded));
        &mut self.input
    }

    /// Decodes the next reply. `None`: more input is needed.
    pub fn next_reply(&mut self) -> Result<Option<Response>, ResponseError> {
        let decoded = decode(&self.input[self.decoded..], &self.limits)?;
        Ok(decoded.map(|(reply, length)| {
            self.decoded += length;
            reply
        }))
    }

    /// Calls `read` until the next reply is complete. An error reply is returned as a reply, not as `Err`.
    pub fn receive(
        &mut self,
        mut read: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<Response> {
        loop {
            if let Some(reply) = self.next_reply().map_err(io::Error::other)? {
                return Ok(reply);
            }
            let input = self.input();
            let before = input.len();
            input.resize(before + before.clamp(READ_BYTES_MIN, READ_BYTES_MAX), 0);
            let count = read(&mut input[before..]);
            input.truncate(before + *count.as_ref().unwrap_or(&0));
            match count {
                Ok(0) => {
                    let closed = "the server closed the connection";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, closed));
                }
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
    }

    /// Sends the queued requests and waits for their replies. The first error reply becomes an error with the same text.
    pub fn exchange(&mut self, stream: &mut (impl Read + Write)) -> io::Result<Vec<Response>> {
        let count = self.queued;
        stream.write_all(&self.take_requests())?;
        stream.flush()?;
        let next = |_| match self.receive(|buffer| stream.read(buffer))? {
            Response::Error(text) => Err(io::Error::other(text)),
            reply => Ok(reply),
        };
        (0..count).map(next).collect()
    }

    /// Queues one more request, runs [`Client::exchange`], and returns the reply to that request.
    pub fn call(
        &mut self,
        stream: &mut (impl Read + Write),
        words: &[impl AsRef<[u8]>],
    ) -> io::Result<Response> {
        self.queue(words);
        Ok(self.exchange(stream)?.pop().unwrap_or(Response::Null))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server that sends its replies one byte at a time.
    struct Server(&'static [u8], Vec<u8>);

    impl Read for Server {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(&mut buffer[..1])
        }
    }

    impl Write for Server {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn replies_follow_the_order_of_the_requests() {
        let (mut client, mut server) = (Client::default(), Server(b"+OK\r\n:7\r\n", Vec::new()));
        client.queue(&["A"]);
        assert_eq!(client.call(&mut server, &["B"]).unwrap(), Response::Integer(7));
        assert_eq!(server.1, b"*1\r\n$1\r\nA\r\n*1\r\n$1\r\nB\r\n");
        client.input().extend_from_slice(b":1\r\n:2");
        assert_eq!(client.next_reply(), Ok(Some(Response::Integer(1))));
        assert_eq!(client.next_reply(), Ok(None));
        assert_eq!(client.input().as_slice(), b":2");
    }

    #[test]
    fn refusals_and_bad_replies_are_errors() {
        let error = |replies: &'static [u8]| {
            let mut client = Client::new(ResponseLimits { bytes_max: 10, depth_max: 1 });
            client.call(&mut Server(replies, Vec::new()), &["A"]).unwrap_err().to_string()
        };
        assert_eq!(error(b"-ERR no\r\n"), "ERR no");
        assert_eq!(error(b"$3\r\na"), "the server closed the connection");
        assert_eq!(error(b"+a line without an end"), "reply is larger than 10 bytes");
    }
}
