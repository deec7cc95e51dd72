//! One connection to the Sentinel port: reads requests, and sends replies and published messages.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::glob;
use perimeter::inbound::FIRST_REQUEST;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::{Progress, RequestLimits, RequestParser, Span};

use super::events::Message;
use super::{Sentinel, command, tls};
use crate::view::{Viewer, plain};

/// The bytes and arguments of one request. Requests here carry only names and addresses.
const REQUEST_BYTES_MAX: usize = 32 << 10;
const ARGS_COUNT_MAX: usize = 256;
/// Replies are sent once they have this many bytes, whatever else is in a pipeline.
const OUTPUT_BYTES_MIN: usize = 64 << 10;
/// A client that reads nothing for this long is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// A client without subscriptions is disconnected after this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
const KEEPALIVE: Duration = Duration::from_secs(300);
/// What CLIENT LIST shows before the first command.
pub(super) const NO_COMMAND: &str = "NULL";

/// What CLIENT LIST shows of a connection.
#[derive(Clone, Debug)]
pub(super) struct ClientInfo {
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) name: String,
    pub(super) since: Instant,
    pub(super) last_command_at: Instant,
    pub(super) command: &'static str,
    pub(super) channels: usize,
    pub(super) patterns: usize,
    pub(super) protocol: Protocol,
    /// The connection's task, until its first command.
    pub(super) silent: Option<AbortHandle>,
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
    /// At this address the client reached the server.
    pub(super) here: String,
    has_tls: bool,
    pub(super) protocol: Protocol,
    pub(super) is_authenticated: bool,
    /// The client has sent a request while authenticated.
    is_known: bool,
    pub(super) name: String,
    pub(super) channels: BTreeSet<Vec<u8>>,
    pub(super) patterns: BTreeSet<Vec<u8>>,
    /// The connection ends when its replies are sent.
    pub(super) is_over: bool,
    /// `Some` while the client has subscriptions.
    messages: Option<Receiver<Arc<Message>>>,
    registration: Registration,
}

/// Removes the connection from CLIENT LIST when it is dropped.
#[derive(Debug)]
struct Registration {
    sentinel: Arc<Sentinel>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.sentinel.clients().remove(&self.id);
    }
}

impl Session {
    pub(super) fn begin(
        sentinel: &Arc<Sentinel>,
        id: u64,
        stream: &TcpStream,
        peer: SocketAddr,
    ) -> io::Result<Session> {
        stream.set_nodelay(true)?;
        // A subscriber may be silent for days. Keepalive closes its connection if its host is gone.
        sockopt::set_socket_keepalive(stream, true)?;
        sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
        let (local, now) = (stream.local_addr()?, Instant::now());
        let info = ClientInfo {
            peer,
            local,
            name: String::new(),
            since: now,
            last_command_at: now,
            command: NO_COMMAND,
            channels: 0,
            patterns: 0,
            protocol: Protocol::Resp2,
            silent: None,
        };
        sentinel.clients().insert(id, info);
        Ok(Session {
            id,
            peer,
            here: plain(local.ip()),
            has_tls: false,
            protocol: Protocol::Resp2,
            is_authenticated: sentinel.options.password.is_none(),
            is_known: false,
            name: String::new(),
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            is_over: false,
            messages: None,
            registration: Registration { sentinel: Arc::clone(sentinel), id },
        })
    }

    pub(super) fn viewer(&self) -> Viewer<'_> {
        Viewer { here: &self.here, has_tls: self.has_tls }
    }

    /// Serves the connection until either side closes it.
    pub(super) async fn run(mut self, sentinel: Arc<Sentinel>, stream: TcpStream) {
        if let Err(error) = self.greet(&sentinel, stream).await {
            tracing::debug!(peer = %self.peer, %error, "connection to the Sentinel port ended");
        }
    }

    async fn greet(&mut self, sentinel: &Sentinel, stream: TcpStream) -> io::Result<()> {
        self.has_tls = timeout(FIRST_REQUEST, tls::begins_tls(&stream)).await??;
        if !self.has_tls {
            return self.serve(sentinel, stream).await;
        }
        let acceptor =
            sentinel.certificates.acceptor(&sentinel.state(), stream.local_addr()?.ip())?;
        let stream = timeout(FIRST_REQUEST, acceptor.accept(stream)).await??;
        self.serve(sentinel, stream).await
    }

    async fn serve(
        &mut self,
        sentinel: &Sentinel,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let (mut input, mut output) = (Vec::new(), Vec::new());
        let mut parser = RequestParser::new();
        let first_request = tokio::time::sleep(FIRST_REQUEST);
        tokio::pin!(first_request);
        loop {
            let is_all = self.answer(sentinel, &mut parser, &mut input, &mut output).await;
            if !output.is_empty() {
                timeout(SEND_TIMEOUT, stream.write_all(&output)).await??;
                timeout(SEND_TIMEOUT, stream.flush()).await??;
                output.clear();
                output.shrink_to(OUTPUT_BYTES_MIN);
            }
            if self.is_over {
                return stream.shutdown().await;
            }
            if !is_all {
                continue;
            }
            let is_waiting = self.is_subscribed();
            let is_unauthenticated = !self.is_known;
            tokio::select! {
                read = stream.read_buf(&mut input) => {
                    if read? == 0 {
                        return Ok(());
                    }
                }
                message = next(&mut self.messages) => match message {
                    Ok(message) => self.pass_on(&message, &mut output),
                    Err(error) => return Err(io::Error::other(error)),
                },
                () = &mut first_request, if is_unauthenticated => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                () = tokio::time::sleep(IDLE_TIMEOUT), if !is_waiting => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
    }

    /// Executes the requests in `input`. Returns `false` if `output` should be sent before the remaining requests.
    async fn answer(
        &mut self,
        sentinel: &Sentinel,
        parser: &mut RequestParser,
        input: &mut Vec<u8>,
        output: &mut Vec<u8>,
    ) -> bool {
        while !self.is_over {
            if output.len() >= OUTPUT_BYTES_MIN {
                return false;
            }
            let limits = RequestLimits {
                bulk_bytes_max: REQUEST_BYTES_MAX,
                args_count_max: ARGS_COUNT_MAX,
                unauthenticated: !self.is_authenticated,
            };
            let refusal = match parser.parse(input, &limits) {
                Ok(Progress::Incomplete) if input.len() <= REQUEST_BYTES_MAX => return true,
                Ok(Progress::Incomplete) => {
                    ErrorReply::new("ERR Protocol error: the request is too long for a Sentinel")
                }
                Ok(Progress::Request { consumed }) => {
                    let args: Vec<&[u8]> =
                        parser.args().iter().map(|arg: &Span| arg.of(input)).collect();
                    if !args.is_empty() {
                        command::execute(self, sentinel, &args, output).await;
                        self.is_known |= self.is_authenticated;
                    }
                    input.drain(..consumed);
                    continue;
                }
                Err(error) => error.into(),
            };
            ReplyWriter::new(output, self.protocol).error(&refusal);
            self.is_over = true;
        }
        true
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    /// Starts to buffer published messages for this client.
    pub(super) fn listen(&mut self, sentinel: &Sentinel) {
        self.messages.get_or_insert_with(|| sentinel.messages.subscribe());
    }

    /// Stops buffering published messages if no subscription is left.
    pub(super) fn settle(&mut self) {
        if !self.is_subscribed() {
            self.messages = None;
        }
    }

    /// Updates this client's line in CLIENT LIST.
    pub(super) fn show(&self, command: &'static str) {
        if let Some(info) = self.registration.sentinel.clients().get_mut(&self.id) {
            info.command = command;
            info.silent = None;
            info.last_command_at = Instant::now();
            info.name.clone_from(&self.name);
            (info.channels, info.patterns) = (self.channels.len(), self.patterns.len());
            info.protocol = self.protocol;
        }
    }

    fn pass_on(&self, message: &Message, output: &mut Vec<u8>) {
        let Some(text) = message.text(self.viewer(), self.peer.ip()) else { return };
        let channel = message.channel.as_bytes();
        let mut reply = ReplyWriter::new(output, self.protocol);
        if self.channels.contains(channel) {
            reply.push(3);
            reply.bulk(b"message");
            reply.bulk(channel);
            reply.bulk(text.as_bytes());
        }
        let patterns = self.patterns.iter();
        for pattern in patterns.filter(|pattern| glob::matches(pattern, channel, false)) {
            reply.push(4);
            reply.bulk(b"pmessage");
            reply.bulk(pattern);
            reply.bulk(channel);
            reply.bulk(text.as_bytes());
        }
    }
}

/// The next published message. Never returns for a client without subscriptions.
async fn next(messages: &mut Option<Receiver<Arc<Message>>>) -> Result<Arc<Message>, RecvError> {
    match messages {
        Some(messages) => messages.recv().await,
        None => std::future::pending().await,
    }
}
