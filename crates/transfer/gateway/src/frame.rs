//! Frames: requests and replies on a link between regions.
//!
//! ```text
//!   ┌ number u64 ┬ head length u32 ┬ body length u32 ┬ head: JSON ┬ body ┐      little-endian
//! ```
//!
//! A reply has the number of its request. A frame with the number 0 only shows that its sender is alive.

use std::io;
use std::time::Duration;

use base::ShardId;
use protocol::global::Call;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// An end that has nothing to send shows this often that it is alive.
pub(crate) const ALIVE_EVERY: Duration = Duration::from_secs(2);
/// A link on which no byte arrives for this long is closed.
const SILENCE_MAX: Duration = Duration::from_secs(8);
const HEAD_BYTES_MAX: usize = 16 << 10;
/// A batch has whole values, and a copy whole slots.
pub(crate) const BODY_BYTES_MAX: usize = 2 << 30;
/// Memory is taken in these steps, so a length alone takes none.
pub(crate) const STEP_BYTES: usize = 256 << 10;

/// The head of a request. The head of a reply is an `Option<String>`: its error.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    Shards,
    /// The reply begins with the gateway's clock at the request and at the reply: unix ms, 8 bytes each.
    Control,
    Call {
        shard: ShardId,
        call: Call,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Frame {
    pub(crate) number: u64,
    pub(crate) head: Vec<u8>,
    pub(crate) body: Vec<u8>,
}

impl Frame {
    pub(crate) fn new(number: u64, head: &impl Serialize, body: Vec<u8>) -> Frame {
        Frame { number, head: serde_json::to_vec(head).expect("a head is plain data"), body }
    }

    /// Reads the next frame that has a number. `on_alive` is called for each other frame, and may end the link.
    pub(crate) async fn read(
        from: &mut (impl AsyncRead + Unpin),
        on_alive: impl Fn() -> io::Result<()>,
    ) -> io::Result<Frame> {
        loop {
            let prefix = read_exactly(from, 16).await?;
            let mut prefix = prefix.as_slice();
            let number = prefix.read_u64_le().await?;
            let head = prefix.read_u32_le().await? as usize;
            let body = prefix.read_u32_le().await? as usize;
            if head > HEAD_BYTES_MAX || body > BODY_BYTES_MAX {
                return Err(io::Error::other("a frame is too large"));
            }
            let head = read_exactly(from, head).await?;
            let body = read_exactly(from, body).await?;
            if number != 0 {
                return Ok(Frame { number, head, body });
            }
            on_alive()?;
        }
    }

    /// `patience`: how long the receiver may take no bytes.
    pub(crate) async fn write(
        &self,
        to: &mut (impl AsyncWrite + Unpin),
        patience: Duration,
    ) -> io::Result<()> {
        let (first, rest) = self.body.split_at(self.body.len().min(4 << 10));
        let mut start = self.number.to_le_bytes().to_vec();
        for part in [&self.head, &self.body] {
            start.extend(u32::try_from(part.len()).map_err(io::Error::other)?.to_le_bytes());
        }
        start.extend_from_slice(&self.head);
        start.extend_from_slice(first);
        write_all(to, &start, patience).await?;
        write_all(to, rest, patience).await?;
        within(patience, to.flush()).await
    }
}

pub(crate) async fn write_all(
    to: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    patience: Duration,
) -> io::Result<()> {
    while !bytes.is_empty() {
        match within(patience, to.write(bytes)).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            count => bytes = &bytes[count..],
        }
    }
    Ok(())
}

async fn read_exactly(from: &mut (impl AsyncRead + Unpin), count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while bytes.len() < count {
        let left = count - bytes.len();
        bytes.reserve(left.min(STEP_BYTES));
        if within(SILENCE_MAX, (&mut *from).take(left as u64).read_buf(&mut bytes)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes)
}

pub(crate) async fn within<T>(
    patience: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(patience, step).await.unwrap_or_else(|_| {
        let text = format!("no answer for {} s", patience.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_that_are_too_large_or_cut_are_errors() {
        let mut bytes = Vec::new();
        for frame in [Frame::default(), Frame::new(7, &Request::Shards, vec![1; 5000])] {
            frame.write(&mut bytes, SILENCE_MAX).await.unwrap();
        }
        let read = async |mut bytes: &[u8]| Frame::read(&mut bytes, || Ok(())).await;
        let frame = read(&bytes).await.unwrap();
        assert_eq!((frame.number, frame.body), (7, vec![1; 5000]));
        let cut = read(&bytes[..bytes.len() - 1]).await.unwrap_err();
        assert_eq!(cut.kind(), io::ErrorKind::UnexpectedEof);
        for length_end in [27, 31] {
            let mut large = bytes.clone();
            large[length_end] = 0xff;
            assert_eq!(read(&large).await.unwrap_err().to_string(), "a frame is too large");
        }
    }
}
