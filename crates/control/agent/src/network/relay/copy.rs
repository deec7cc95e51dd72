//! Copies bytes between a client and its server. A connection has a buffer only while its receiver is slower than its sender.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::time::timeout;

pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// How long a client may go on sending after its server has closed. An earlier close would reset the connection, and a reset
/// can overtake the server's last reply.
const LINGER: Duration = Duration::from_secs(1);

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER_BYTES]);
}

/// Returns when the server has closed, or the client takes no more replies. A later call can continue a cancelled call.
///
/// `sockets`: to the client and to the server. `unsent`: for each socket, the bytes that are read but not yet written.
pub(super) async fn both_ways(sockets: &mut [TcpStream; 2], unsent: &mut [Vec<u8>; 2]) {
    let [(mut from_client, to_client), (mut from_server, to_server)] =
        sockets.each_mut().map(TcpStream::split);
    let [unsent_replies, unsent_requests] = unsent;
    let mut requests = pin!(async {
        if copy(&mut from_client, to_server, unsent_requests).await.is_err() {
            let _ = tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await;
        }
    });
    let mut replies = pin!(async { drop(copy(&mut from_server, to_client, unsent_replies).await) });
    tokio::select! {
        // A client that has closed its sending side still gets its replies.
        () = &mut requests => replies.await,
        () = &mut replies => drop(timeout(LINGER, requests).await),
    }
}

/// Copies until the end of `from` or an error, and then closes the sending side of `to`.
async fn copy(
    from: &mut ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    unsent: &mut Vec<u8>,
) -> io::Result<()> {
    let copied = async {
        loop {
            while !unsent.is_empty() {
                let sent = to.write(unsent).await?;
                *unsent = unsent[sent..].to_vec();
            }
            let Some(rest) = poll_fn(|cx| forward(cx, from, &to)).await? else { return Ok(()) };
            *unsent = rest;
        }
    };
    copied.await.and(to.shutdown().await)
}

/// Reads once, and writes at once. Returns the bytes that the receiver has no room for. `None`: the sender has ended.
fn forward(
    cx: &mut Context<'_>,
    from: &mut ReadHalf<'_>,
    to: &WriteHalf<'_>,
) -> Poll<io::Result<Option<Vec<u8>>>> {
    BUFFER.with_borrow_mut(|buffer| {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(from).poll_read(cx, &mut buffer))?;
        let bytes = buffer.filled();
        if bytes.is_empty() {
            return Poll::Ready(Ok(None));
        }
        let sent = match to.try_write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            sent => sent?,
        };
        Poll::Ready(Ok(Some(bytes[sent..].to_vec())))
    })
}
