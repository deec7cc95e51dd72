//! Blocking connections outside of a driver, plain or with TLS: those that a thread of their owner begins, and those that
//! have left a driver. [`Driver::connect`](crate::Driver::connect) begins one that does not block.
//!
//! ```text
//!   TcpStream --TlsConnector::connect--> TlsStream, blocking, on a thread of its owner
//!       `------------- Stream --------------'`
//!                       |  ^ `---- Stream::split --> two halves, for two threads
//!         Driver::adopt v  | Driver::detach
//!             a connection of a driver
//! ```
//!
//! Invariants
//! - A connection whose handshake is not done is never handed out: who the other side is was checked.
//! - A read makes one call of the socket at most, so that a peer whose bytes come one by one does not outlive a deadline.
//!
//! Whether the certificate of the server fits the name by which it was called is not looked at by a connector that was
//! loaded from files, as in Redis: what counts is that one of the authorities vouches for it.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme};

use crate::authorities::Authorities;
use crate::halves::{self, ReadHalf, WriteHalf};
use crate::tls::{TlsError, TlsOptions, authorities, identity, provider, versions};

/// Makes connections that begin here encrypted ones.
#[derive(Clone, Debug)]
pub struct TlsConnector(Arc<ClientConfig>);

/// Rules that were made elsewhere.
impl From<ClientConfig> for TlsConnector {
    fn from(config: ClientConfig) -> TlsConnector {
        TlsConnector(Arc::new(config))
    }
}

impl TlsConnector {
    /// Reads all files and checks that they fit together. Authorities are needed; a certificate is shown to servers that ask
    /// when there is one: that for clients, or else the node's own.
    pub fn load(options: &TlsOptions) -> Result<TlsConnector, TlsError> {
        let provider = Arc::new(provider(options)?);
        let authorities = authorities(options)?;
        if authorities.roots.is_empty() {
            return Err(TlsError::NoServerAuthorities);
        }
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Arc::new(ChainVerifier { authorities, algorithms });
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(&options.protocols)?)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let (certificate, key, password) = match &options.client_certificate_file {
            Some(certificate) => {
                (Some(certificate), &options.client_key_file, &options.client_key_password)
            }
            None => (options.certificate_file.as_ref(), &options.key_file, &options.key_password),
        };
        let mut config = match certificate {
            None => builder.with_no_client_auth(),
            Some(certificate) => {
                let (chain, key) = identity(Some(certificate), key.as_deref(), password)?;
                builder.with_client_auth_cert(chain, key)?
            }
        };
        config.enable_sni = false;
        Ok(TlsConnector(Arc::new(config)))
    }

    /// Makes a connected socket an encrypted one. It blocks, for `patience` at most; timeouts of the socket are set anew by the
    /// caller afterwards.
    pub fn connect(&self, socket: TcpStream, patience: Duration) -> io::Result<TlsStream> {
        let name = ServerName::from(socket.peer_addr()?.ip());
        self.begin(socket, name, patience)
    }

    /// As [`TlsConnector::connect`], for rules that look at the name of who answers.
    pub fn connect_to(
        &self,
        name: &str,
        socket: TcpStream,
        patience: Duration,
    ) -> io::Result<TlsStream> {
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        self.begin(socket, name, patience)
    }

    /// The client's side of a connection, whose first message waits to be sent.
    pub(crate) fn session(&self, name: ServerName<'static>) -> io::Result<rustls::Connection> {
        let session = ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)?;
        Ok(session.into())
    }

    fn begin(
        &self,
        socket: TcpStream,
        name: ServerName<'static>,
        patience: Duration,
    ) -> io::Result<TlsStream> {
        let deadline = Instant::now() + patience;
        let mut stream = TlsStream { socket, session: self.session(name)? };
        loop {
            stream.send()?;
            if !stream.session.is_handshaking() {
                return Ok(stream);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            stream.socket.set_read_timeout(Some(left))?;
            match stream.receive() {
                Ok(true) => {}
                Ok(false) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Checks that an authority vouches for the server, whatever its name.
#[derive(Debug)]
struct ChainVerifier {
    authorities: Authorities,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let verified = verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.authorities.roots,
            intermediates,
            now,
            self.algorithms.all,
        );
        match verified {
            Err(refusal) if !self.authorities.forgives(&refusal, end_entity) => Err(refusal),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// A blocking encrypted connection.
#[derive(Debug)]
pub struct TlsStream {
    pub(crate) socket: TcpStream,
    pub(crate) session: rustls::Connection,
}

impl TlsStream {
    /// Sends everything that is sealed.
    fn send(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut self.socket) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes what one call of the socket brings; whether it was anything.
    fn receive(&mut self) -> io::Result<bool> {
        if self.session.read_tls(&mut self.socket)? == 0 {
            return Ok(false);
        }
        if let Err(error) = self.session.process_new_packets() {
            // The alert that says why; a peer that does not take it learns less.
            let _ = self.send();
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(true)
    }
}

impl Read for TlsStream {
    /// `Interrupted`: bytes have come, but they are no whole record yet.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_empty = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
        match self.session.reader().read(buffer) {
            Err(error) if is_empty(&error) => {}
            done => return done,
        }
        self.send()?;
        // An end without a goodbye shows in the plain text, too.
        self.receive()?;
        match self.session.reader().read(buffer) {
            Err(error) if is_empty(&error) => Err(io::ErrorKind::Interrupted.into()),
            done => done,
        }
    }
}

impl Write for TlsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.session.writer().write(bytes)?;
        self.send()?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send()
    }
}

/// A blocking connection.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Encrypted(Box<TlsStream>),
}

impl Stream {
    /// Makes a connected socket a connection: an encrypted one if there is a connector.
    pub fn begin(
        socket: TcpStream,
        tls: Option<&TlsConnector>,
        patience: Duration,
    ) -> io::Result<Stream> {
        Ok(match tls {
            None => Stream::Plain(socket),
            Some(tls) => Stream::Encrypted(Box::new(tls.connect(socket, patience)?)),
        })
    }

    /// The two directions, each for a thread of its own.
    pub fn split(self) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Stream::Plain(socket) => halves::split(socket, None),
            Stream::Encrypted(stream) => halves::split(stream.socket, Some(stream.session)),
        }
    }

    /// The socket below, for its addresses and timeouts.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Encrypted(stream) => &stream.socket,
        }
    }

    /// Sends all of `bytes`. The peer has `patience` for them in all, however slowly it takes them.
    pub fn write_within(&mut self, bytes: &[u8], patience: Duration) -> io::Result<()> {
        let deadline = Instant::now() + patience;
        match self {
            Stream::Plain(socket) => SocketUntil { socket, deadline }.write_all(bytes),
            Stream::Encrypted(stream) => {
                let TlsStream { socket, session } = &mut **stream;
                let mut socket = SocketUntil { socket, deadline };
                let mut rest = bytes;
                while !rest.is_empty() {
                    let count = session.writer().write(rest)?;
                    rest = &rest[count..];
                    while session.wants_write() {
                        session.write_tls(&mut socket)?;
                    }
                }
                Ok(())
            }
        }
    }
}

/// A socket that takes bytes until a deadline.
struct SocketUntil<'a> {
    socket: &'a TcpStream,
    deadline: Instant,
}

impl Write for SocketUntil<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            let left = self.deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.socket.set_write_timeout(Some(left))?;
            match self.socket.write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                done => return done,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream::Plain(socket)
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(buffer),
            Stream::Encrypted(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.write(bytes),
            Stream::Encrypted(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.flush(),
            Stream::Encrypted(stream) => stream.flush(),
        }
    }
}
