//! Ends requests to a bucket that make no progress, so that they are sent again.
//!
//! ```text
//!   progress = the socket has taken a piece of the request, or a piece of the answer has arrived
//!   no progress for 20 s --> repeated, and requests of that size get 40 s, 80 s, ... --> a quick answer: 20 s again
//! ```
//!
//! A request may take any time while it makes progress. Buffers on the way hide the progress of a slow upload, so the limit grows until
//! such an upload gets through.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, PutPayload};
use tokio::time::{Instant, timeout_at};

/// The limit grows up to this: a part of 8 MiB takes half as long at 20 KB/s.
const STALL_MAX: Duration = Duration::from_secs(900);
/// Progress of an upload is seen in steps of this size (bytes).
const PIECE_BYTES: usize = 64 << 10;
/// Several times the largest answer that is asked for: a part, or a page of a listing (bytes).
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Makes HTTP clients that share one limit.
#[derive(Clone, Debug)]
pub(super) struct Watchdog {
    usual: Duration,
    raised: Arc<Mutex<Option<Raised>>>,
}

/// The limit after a request has stalled.
#[derive(Clone, Copy, Debug)]
struct Raised {
    limit: Duration,
    /// It applies to requests of at least this size.
    bytes_min: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watchdog {
    /// `usual`: how long a request may make no progress.
    pub(super) fn new(usual: Duration) -> Watchdog {
        Watchdog { usual, raised: Arc::default() }
    }

    fn limit(&self, bytes: usize) -> Duration {
        let raised = lock(&self.raised).filter(|raised| bytes >= raised.bytes_min);
        raised.map_or(self.usual, |raised| raised.limit)
    }

    fn note_stall(&self, bytes: usize, limit: Duration) {
        let limit = STALL_MAX.min(limit * 2);
        *lock(&self.raised) = Some(Raised { limit, bytes_min: bytes / 2 });
    }

    fn note_answer(&self, bytes: usize, took: Duration) {
        lock(&self.raised).take_if(|raised| bytes >= raised.bytes_min && took < self.usual);
    }
}

impl HttpConnector for Watchdog {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Watched { client, watchdog: self.clone() }))
    }
}

#[derive(Debug)]
struct Watched {
    client: HttpClient,
    watchdog: Watchdog,
}

/// When a request last made progress.
type LastProgress = Arc<Mutex<Instant>>;

/// A piece of a request. The HTTP client drops it when the socket has taken it.
struct Piece {
    bytes: Bytes,
    progress: LastProgress,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        *lock(&self.progress) = Instant::now();
    }
}

impl HttpService for Watched {
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'f>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(self.watch(request))
    }
}

impl Watched {
    async fn watch(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (begun, bytes) = (Instant::now(), request.body().content_length());
        let (progress, limit) = (Arc::new(Mutex::new(begun)), self.watchdog.limit(bytes));
        let deadline = || *lock(&progress) + limit;
        let mut exchange = pin!(self.exchange(request, &progress));
        while Instant::now() < deadline() {
            if let Ok(answer) = timeout_at(deadline(), &mut exchange).await {
                return answer.inspect(|_| self.watchdog.note_answer(bytes, begun.elapsed()));
            }
        }
        self.watchdog.note_stall(bytes, limit);
        let why = format!("a request has made no progress for {} s", limit.as_secs());
        // `object_store` repeats every request after an error of this kind. None of ours does harm when it arrives twice.
        Err(HttpError::new(HttpErrorKind::Request, io::Error::other(why)))
    }

    /// Sends the request and reads the whole answer.
    async fn exchange(
        &self,
        request: HttpRequest,
        progress: &LastProgress,
    ) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let request = HttpRequest::from_parts(head, in_pieces(body, progress).await?);
        let (head, body) = self.client.execute(request).await?.into_parts();
        let (mut pieces, mut whole) = (body.bytes_stream(), Vec::new());
        *lock(progress) = Instant::now();
        while let Some(piece) = pieces.try_next().await? {
            *lock(progress) = Instant::now();
            if whole.len() + piece.len() > ANSWER_BYTES_MAX {
                let error = io::Error::other("the answer is too long");
                return Err(HttpError::new(HttpErrorKind::Decode, error));
            }
            whole.extend_from_slice(&piece);
        }
        Ok(HttpResponse::from_parts(head, whole.into()))
    }
}

/// The same body, in pieces that report when they are sent. Nothing is copied.
async fn in_pieces(
    body: HttpRequestBody,
    progress: &LastProgress,
) -> Result<HttpRequestBody, HttpError> {
    // Only uploads have several buffers.
    if body.as_bytes().is_some() {
        return Ok(body);
    }
    let buffers: Vec<Bytes> = HttpResponseBody::new(body).bytes_stream().try_collect().await?;
    let pieces = buffers.iter().flat_map(|buffer| {
        buffer.chunks(PIECE_BYTES).map(|chunk| {
            let (bytes, progress) = (buffer.slice_ref(chunk), Arc::clone(progress));
            Bytes::from_owner(Piece { bytes, progress })
        })
    });
    Ok(pieces.collect::<PutPayload>().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_until_a_slow_upload_gets_through() {
        let (part, second) = (8 << 20, Duration::from_secs(1));
        let watchdog = Watchdog::new(20 * second);
        let limits = [(); 8].map(|()| {
            let limit = watchdog.limit(part);
            watchdog.note_stall(part, limit);
            limit.as_secs()
        });
        assert_eq!(limits, [20, 40, 80, 160, 320, 640, 900, 900]);
        assert_eq!(watchdog.limit(100), 20 * second, "small requests are not slow");
        watchdog.note_answer(100, second);
        watchdog.note_answer(part, 400 * second);
        assert_eq!(watchdog.limit(part), STALL_MAX);
        watchdog.note_answer(part, second);
        assert_eq!(watchdog.limit(part), 20 * second);
    }
}
