//! Stream sockets of both families behind one type: what a connection does with either is the same system call.

use std::io;
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};

use mio::event::Source;
use rustls::pki_types::CertificateDer;

#[derive(Debug)]
pub(crate) enum Socket {
    Tcp(mio::net::TcpStream),
    Unix(mio::net::UnixStream),
    /// An I/O thread has the socket.
    Lent(Box<Loan>),
}

/// The state of a lent socket.
#[derive(Debug)]
pub(crate) struct Loan {
    /// Index of the I/O thread.
    pub(crate) thread: usize,
    pub(crate) is_encrypted: bool,
    /// The peer's certificate.
    pub(crate) certificate: Option<CertificateDer<'static>>,
    pub(crate) is_recalled: bool,
    /// The last flush left released output behind, which is written when the socket returns.
    pub(crate) owes_write: bool,
}

impl Socket {
    pub(crate) fn loan(&self) -> Option<&Loan> {
        match self {
            Socket::Lent(loan) => Some(loan),
            Socket::Tcp(_) | Socket::Unix(_) => None,
        }
    }

    /// What epoll watches.
    pub(crate) fn source(&mut self) -> &mut dyn Source {
        match self {
            Socket::Tcp(socket) => socket,
            Socket::Unix(socket) => socket,
            Socket::Lent(_) => unreachable!("only its I/O thread uses a lent socket"),
        }
    }

    /// The socket for blocking use; only TCP connections leave their driver.
    pub(crate) fn into_blocking(self) -> io::Result<TcpStream> {
        match self {
            Socket::Tcp(socket) => {
                let socket = TcpStream::from(socket);
                socket.set_nonblocking(false)?;
                Ok(socket)
            }
            Socket::Unix(_) | Socket::Lent(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Socket::Tcp(socket) => socket.as_fd(),
            Socket::Unix(socket) => socket.as_fd(),
            Socket::Lent(_) => unreachable!("only its I/O thread uses a lent socket"),
        }
    }
}
