//! Limits for unauthenticated connections: few at a time, and each with a deadline.
//!
//! ```text
//!   connection -> ConnectionLimit::admit -> silent for too long, or the oldest of too many -> closed
//!                       `- Admission::authenticate: the secret or a certificate was right -> no limits
//! ```
//!
//! Unauthenticated clients therefore never use up the file descriptors that the cluster's own links need.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::AbortHandle;
use tokio::time::{Sleep, sleep};

/// The deadline for the first request. Each further request must arrive within `NEXT_REQUEST`.
pub const FIRST_REQUEST: Duration = Duration::from_secs(10);
const NEXT_REQUEST: Duration = Duration::from_secs(60);
/// Descriptors for everything except clients of the Sentinel port: files, links to other processes of the cluster, and
/// unauthenticated clients at the other ports.
const DESCRIPTORS_KEPT: u64 = 768;

/// How many of `wanted` connections this process can afford with its limit of open files.
pub fn affordable(wanted: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit.saturating_sub(DESCRIPTORS_KEPT)).unwrap_or(usize::MAX).clamp(32, wanted)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

// --- tasks

/// Tasks that serve one unauthenticated client each. At the limit, the oldest task is aborted.
#[derive(Debug)]
pub struct TaskLimit {
    count_max: usize,
    tasks: VecDeque<AbortHandle>,
}

impl TaskLimit {
    pub fn new(count_max: usize) -> TaskLimit {
        TaskLimit { count_max, tasks: VecDeque::new() }
    }

    pub fn add(&mut self, task: AbortHandle) {
        self.tasks.push_back(task);
        if self.tasks.len() > self.count_max {
            self.tasks.retain(|task| !task.is_finished());
        }
        if self.tasks.len() > self.count_max
            && let Some(oldest) = self.tasks.pop_front()
        {
            oldest.abort();
        }
    }
}

// --- connections that the HTTP server owns

/// Whether a connection may stay open. Shared by its stream, its requests and the [`ConnectionLimit`].
#[derive(Debug, Default)]
pub struct Admission {
    is_authenticated: AtomicBool,
    is_over: AtomicBool,
    reader: Mutex<Option<Waker>>,
}

impl Admission {
    /// Exempts the connection from deadlines and from the [`ConnectionLimit`].
    pub fn authenticate(&self) {
        self.is_authenticated.store(true, Ordering::Relaxed);
    }

    fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Ordering::Relaxed)
    }

    fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        if let Some(reader) = lock(&self.reader).take() {
            reader.wake();
        }
    }
}

/// The open unauthenticated connections. At the limit, the oldest connection is closed.
#[derive(Debug)]
pub struct ConnectionLimit {
    count_max: usize,
    admissions: VecDeque<Weak<Admission>>,
}

impl ConnectionLimit {
    pub fn new(count_max: usize) -> ConnectionLimit {
        ConnectionLimit { count_max, admissions: VecDeque::new() }
    }

    pub fn admit(&mut self) -> Arc<Admission> {
        let admission = Arc::new(Admission::default());
        self.admissions.push_back(Arc::downgrade(&admission));
        if self.admissions.len() > self.count_max {
            self.admissions.retain(|admission| {
                admission.upgrade().is_some_and(|admission| !admission.is_authenticated())
            });
        }
        if self.admissions.len() > self.count_max
            && let Some(oldest) =
                self.admissions.pop_front().and_then(|admission| admission.upgrade())
        {
            oldest.end();
        }
        admission
    }
}

/// A stream whose reads fail once its deadline has passed or its [`Admission`] has ended.
#[derive(Debug)]
pub struct LimitedStream<S> {
    stream: S,
    admission: Arc<Admission>,
    deadline: Pin<Box<Sleep>>,
}

impl<S> LimitedStream<S> {
    pub fn new(stream: S, admission: Arc<Admission>) -> LimitedStream<S> {
        LimitedStream::within(stream, admission, FIRST_REQUEST)
    }

    /// `first_request`: the time that an unauthenticated client has for its first request.
    fn within(stream: S, admission: Arc<Admission>, first_request: Duration) -> LimitedStream<S> {
        LimitedStream { stream, admission, deadline: Box::pin(sleep(first_request)) }
    }

    /// Fails when the connection has to be closed.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.admission.is_authenticated() {
            return Ok(());
        }
        *lock(&self.admission.reader) = Some(context.waker().clone());
        if self.admission.is_over.load(Ordering::Acquire) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        match self.deadline.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::TimedOut.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Err(error) = this.check(context) {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        if matches!(written, Poll::Ready(Ok(1..))) && !this.admission.is_authenticated() {
            // A response was sent: the next request has its own deadline.
            this.deadline.as_mut().reset(tokio::time::Instant::now() + NEXT_REQUEST);
        }
        written
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn only_unauthenticated_clients_have_a_deadline() {
        for is_authenticated in [false, true] {
            let mut limit = ConnectionLimit::new(8);
            let (admission, (near, mut far)) = (limit.admit(), duplex(64));
            if is_authenticated {
                admission.authenticate();
            }
            far.write_u8(7).await.unwrap();
            let mut stream = LimitedStream::within(near, admission, Duration::ZERO);
            sleep(Duration::from_millis(2)).await;
            match (is_authenticated, stream.read_u8().await) {
                (true, read) => assert_eq!(read.unwrap(), 7),
                (false, read) => assert_eq!(read.unwrap_err().kind(), io::ErrorKind::TimedOut),
            }
        }
    }

    #[tokio::test]
    async fn the_oldest_unauthenticated_connection_is_closed_first() {
        let mut limit = ConnectionLimit::new(2);
        let (authenticated, oldest) = (limit.admit(), limit.admit());
        authenticated.authenticate();
        let (near, _far) = duplex(64);
        let mut stream = LimitedStream::new(near, Arc::clone(&oldest));
        let reading = tokio::spawn(async move { stream.read_u8().await });
        let _third = limit.admit();
        assert!(!oldest.is_over.load(Ordering::Acquire), "one of the three is authenticated");
        let _fourth = limit.admit();
        let ended = reading.await.unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert!(!authenticated.is_over.load(Ordering::Acquire));
    }
}
