//! Passes sockets between processes of the same user, over abstract Unix sockets (SCM_RIGHTS).
//!
//! Abstract names belong to the network namespace, as IP addresses do. They have no permissions, so both sides check the user.

use std::io::{self, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use socket2::{Domain, SockAddr, SockRef, Socket, Type};

#[derive(Debug)]
pub struct PassingListener(UnixListener);

/// A blocking connection to another process of this user.
#[derive(Debug)]
pub struct PassingStream(UnixStream);

impl PassingListener {
    pub fn bind(name: &str) -> io::Result<PassingListener> {
        UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?).map(PassingListener)
    }

    /// Waits for the next connection. `None`: it came from another user.
    pub fn accept(&self, patience: Option<Duration>) -> io::Result<Option<PassingStream>> {
        // The read timeout also applies to `accept`.
        SockRef::from(&self.0).set_read_timeout(patience)?;
        PassingStream::of_same_user(self.0.accept()?.0)
    }
}

impl From<OwnedFd> for PassingListener {
    fn from(socket: OwnedFd) -> PassingListener {
        PassingListener(socket.into())
    }
}

impl From<PassingListener> for OwnedFd {
    fn from(listener: PassingListener) -> OwnedFd {
        listener.0.into()
    }
}

impl PassingStream {
    /// `None`: no process of this user listens at `name`. `patience` bounds the connect, and each later read and write.
    pub fn connect(name: &str, patience: Duration) -> io::Result<Option<PassingStream>> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_read_timeout(Some(patience))?;
        socket.set_write_timeout(Some(patience))?;
        match socket.connect(&SockAddr::unix(format!("\0{name}"))?) {
            Ok(()) => PassingStream::of_same_user(OwnedFd::from(socket).into()),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn of_same_user(stream: UnixStream) -> io::Result<Option<PassingStream>> {
        Ok(is_of_same_user(stream.as_fd())?.then_some(PassingStream(stream)))
    }

    /// Bounds each later read.
    pub fn set_patience(&self, patience: Duration) -> io::Result<()> {
        self.0.set_read_timeout(Some(patience))
    }

    pub fn send_socket(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        // A descriptor travels with at least one byte.
        self.send_with_socket(b"s", socket)
    }

    /// Sends a short message, which arrives in one piece.
    pub(crate) fn send_with_socket(&self, bytes: &[u8], socket: BorrowedFd<'_>) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let descriptors = [socket];
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        let bytes = [IoSlice::new(bytes)];
        retry_on_intr(|| sendmsg(&self.0, &bytes, &mut control, SendFlags::NOSIGNAL))?;
        Ok(())
    }

    /// `None`: the stream has ended, or this process has no free descriptor.
    pub fn receive_socket(&self) -> io::Result<Option<OwnedFd>> {
        Ok(receive_with_socket(self.0.as_fd(), &mut [0])?.1)
    }

    /// Sends the length as 64 bits in little-endian order, and then the bytes.
    pub fn send(&self, bytes: &[u8]) -> io::Result<()> {
        (&self.0).write_all(&(bytes.len() as u64).to_le_bytes())?;
        (&self.0).write_all(bytes)
    }

    /// Receives the bytes of one [`PassingStream::send`].
    pub fn receive(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let (mut length, mut bytes) = ([0; 8], Vec::new());
        (&self.0).read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if length > bytes_max {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let count = (&self.0).take(length).read_to_end(&mut bytes)?;
        if count as u64 == length { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

/// Whether the other end of a Unix socket belongs to the user of this process.
pub(crate) fn is_of_same_user(stream: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(rustix::net::sockopt::socket_peercred(stream)?.uid == rustix::process::geteuid())
}

/// Returns the number of bytes, and the socket that came with them.
pub(crate) fn receive_with_socket(
    stream: BorrowedFd<'_>,
    bytes: &mut [u8],
) -> io::Result<(usize, Option<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut buffers = [IoSliceMut::new(bytes)];
    let received =
        retry_on_intr(|| recvmsg(stream, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC))?;
    let descriptors = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => Some(descriptors),
        _ => None,
    });
    Ok((received.bytes, descriptors.flatten().last()))
}
