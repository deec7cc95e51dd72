//! Connections for REST: encrypted where the cluster has an authority, each with the name that its certificate proves.
//!
//! ```text
//!   accept -> is it TLS? -> handshake, many at once, bounded in number and time -> axum
//!                 `- no: one line of HTTP that says how to call
//! ```
//!
//! Unauthenticated clients may open any number of silent connections. Each has a deadline, and at the limit the oldest
//! is closed ([`perimeter::inbound`]).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::IncomingStream;
use perimeter::inbound::{Admission, ConnectionLimit, LimitedStream, TaskLimit};
use perimeter::throttle::ThrottledWarning;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use trust::{Credentials, Name, Peers};

/// Connections whose handshake is not done.
const HANDSHAKES_COUNT_MAX: usize = 256;
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Connections whose callers have shown neither a certificate nor the secret.
const UNAUTHENTICATED_COUNT_MAX: usize = 256;
/// Pause after a connection that the system would not give.
const RETRY: Duration = Duration::from_millis(50);
/// First byte of a handshake.
const TLS_HANDSHAKE: u8 = 22;

const NOT_HERE: &str = "this address takes TLS only: call https://, and give the certificates in trust/authorities.pem of the \
                        cluster's directory as authority (curl --cacert)\n";

/// Who calls.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// By a certificate that was checked.
    pub(crate) name: Option<Name>,
    /// Where the connection comes from.
    pub(crate) peer: Option<SocketAddr>,
    /// The connection is marked as authenticated when the caller sends the secret.
    pub(crate) admission: Arc<Admission>,
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

type Arrival = (Box<dyn Stream>, Caller);

/// See the module.
#[derive(Debug)]
pub(crate) struct Listener {
    arrivals: mpsc::Receiver<Arrival>,
    accepting: AbortHandle,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Listener {
    /// Without credentials connections are plain. The port is free when the returned task has ended.
    pub(crate) fn start(
        listener: TcpListener,
        credentials: Option<&Arc<Credentials>>,
    ) -> (Listener, JoinHandle<()>) {
        let tls = credentials.map(|own| TlsAcceptor::from(own.acceptor(Peers::Anybody)));
        let (sender, arrivals) = mpsc::channel(1);
        let accepting = tokio::spawn(accept(listener, tls, sender));
        (Listener { arrivals, accepting: accepting.abort_handle() }, accepting)
    }
}

impl axum::serve::Listener for Listener {
    type Io = Box<dyn Stream>;
    type Addr = Caller;

    async fn accept(&mut self) -> Arrival {
        match self.arrivals.recv().await {
            Some(arrival) => arrival,
            // The server stops.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Caller> {
        Ok(Caller { name: None, peer: None, admission: Arc::default() })
    }
}

impl Connected<IncomingStream<'_, Listener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Listener>) -> Caller {
        stream.remote_addr().clone()
    }
}

async fn accept(listener: TcpListener, tls: Option<TlsAcceptor>, sender: mpsc::Sender<Arrival>) {
    static REFUSED: ThrottledWarning = ThrottledWarning::new("no connection could be taken");
    let (mut greetings, mut unauthenticated) =
        (TaskLimit::new(HANDSHAKES_COUNT_MAX), ConnectionLimit::new(UNAUTHENTICATED_COUNT_MAX));
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                REFUSED.note(error);
                sleep(RETRY).await;
                continue;
            }
        };
        // It only makes answers later.
        let _ = stream.set_nodelay(true);
        let (tls, sender, admission) = (tls.clone(), sender.clone(), unauthenticated.admit());
        let Some(tls) = tls else {
            let stream = Box::new(LimitedStream::new(stream, Arc::clone(&admission)));
            // Nobody takes it any more when the server stops.
            let _ = sender.send((stream, Caller { name: None, peer: Some(peer), admission })).await;
            continue;
        };
        let greeting = tokio::spawn(async move {
            let arrival = timeout(HANDSHAKE_MAX, greet(stream, peer, &tls, admission));
            if let Some(arrival) = arrival.await.ok().flatten() {
                let _ = sender.send(arrival).await;
            }
        });
        greetings.add(greeting.abort_handle());
    }
}

async fn greet(
    mut stream: TcpStream,
    peer: SocketAddr,
    tls: &TlsAcceptor,
    admission: Arc<Admission>,
) -> Option<Arrival> {
    let mut first = [0];
    if stream.peek(&mut first).await.ok()? == 0 {
        return None;
    }
    if first[0] != TLS_HANDSHAKE {
        tracing::debug!(%peer, "a call without TLS");
        let length = NOT_HERE.len();
        let answer = format!(
            "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{NOT_HERE}"
        );
        // Who has gone meanwhile does not need it.
        let _ = stream.write_all(answer.as_bytes()).await;
        let _ = stream.shutdown().await;
        return None;
    }
    match tls.accept(stream).await {
        Ok(stream) => {
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let name = shown.and_then(|certificate| Name::of(certificate).ok());
            if name.is_some() {
                admission.authenticate();
            }
            let caller = Caller { name, peer: Some(peer), admission: Arc::clone(&admission) };
            Some((Box::new(LimitedStream::new(stream, admission)), caller))
        }
        Err(error) => {
            let why = trust::why_failed(&error);
            // Not louder: anybody could fill the log.
            tracing::debug!(%peer, why, "no secure connection");
            None
        }
    }
}
