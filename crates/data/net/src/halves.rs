//! The two directions of a blocking connection, for two threads: one sends much, the other hears little, or the other way round.
//!
//! ```text
//!   ReadHalf   socket --recv--> sealed bytes --+               +--> plain text
//!                                              +-- session ----+        (locked only while bytes are opened or sealed,
//!   WriteHalf  plain text ---------------------+               +--> sealed bytes --send--> socket     never for a socket)
//! ```
//!
//! A thread that must not wait can use a half as well: see [`ReadHalf::try_read`] and [`WriteHalf::cork`].
//!
//! Invariant: one half never waits for the other's socket.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags};
use rustls::Connection;

use crate::gather;

/// Sealed bytes that are taken from the socket at once.
const RECEIVED_BYTES_MAX: usize = 256 << 10;
/// Plain text (bytes) that is sealed and sent at once.
const SEALED_BYTES_MAX: usize = 256 << 10;

type Session = Arc<Mutex<Connection>>;

fn lock(session: &Session) -> MutexGuard<'_, Connection> {
    session.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What the other side says.
#[derive(Debug)]
pub struct ReadHalf {
    socket: TcpStream,
    tls: Option<Received>,
}

/// What has come by TLS. Bytes for which a reader had no room wait here until the next read.
#[derive(Debug)]
struct Received {
    session: Session,
    bytes: Box<[u8]>,
    /// From here on they are not opened yet.
    start: usize,
    end: usize,
}

/// What this side says.
#[derive(Debug)]
pub struct WriteHalf {
    socket: TcpStream,
    tls: Option<Session>,
    /// Bytes that the socket has not taken yet. They leave before all later bytes.
    unsent: Vec<u8>,
    is_corked: bool,
}

pub(crate) fn split(
    socket: TcpStream,
    session: Option<Connection>,
) -> io::Result<(ReadHalf, WriteHalf)> {
    let session = session.map(|mut session| {
        session.set_buffer_limit(Some(SEALED_BYTES_MAX));
        Arc::new(Mutex::new(session))
    });
    let received = session.clone().map(|session| Received {
        session,
        bytes: vec![0; RECEIVED_BYTES_MAX].into_boxed_slice(),
        start: 0,
        end: 0,
    });
    let reader = ReadHalf { socket: socket.try_clone()?, tls: received };
    Ok((reader, WriteHalf { socket, tls: session, unsent: Vec::new(), is_corked: false }))
}

impl Read for ReadHalf {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_with(buffer, RecvFlags::empty())
    }
}

impl ReadHalf {
    /// Reads without waiting. Fails with `WouldBlock` if nothing has come.
    pub fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_with(buffer, RecvFlags::DONTWAIT)
    }

    /// Prepares the socket for [`ReadHalf::gather`].
    pub fn expect_pauses(&self) {
        gather::acknowledge_soon(&self.socket);
    }

    /// Waits until the socket holds `bytes`, the stream ends, or `patience` is over.
    pub fn gather(&self, bytes: usize, patience: Duration) -> io::Result<()> {
        gather::wait(&self.socket, bytes, patience)
    }

    fn read_with(&mut self, buffer: &mut [u8], flags: RecvFlags) -> io::Result<usize> {
        let Some(received) = &mut self.tls else { return receive(&self.socket, buffer, flags) };
        loop {
            let (count, has_ended) = received.open(buffer)?;
            if count > 0 || has_ended || buffer.is_empty() {
                return Ok(count);
            }
            received.start = 0;
            received.end = 0;
            received.end = receive(&self.socket, &mut received.bytes, flags)?;
            if received.end == 0 {
                return Ok(0);
            }
        }
    }
}

/// Reads once. A socket with a timeout fails with EINTR when the process continues after a stop, also without a handler: see signal(7).
fn receive(socket: &TcpStream, buffer: &mut [u8], flags: RecvFlags) -> io::Result<usize> {
    loop {
        match rustix::net::recv(socket, &mut *buffer, flags) {
            Err(Errno::INTR) => {}
            result => return Ok(result?.0),
        }
    }
}

impl Received {
    /// Opens what is here, as much as `buffer` takes. Whether the other side has ended its stream.
    fn open(&mut self, buffer: &mut [u8]) -> io::Result<(usize, bool)> {
        let mut session = lock(&self.session);
        let mut filled = 0;
        loop {
            match session.reader().read(&mut buffer[filled..]) {
                Ok(0) => return Ok((filled, true)),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if filled == buffer.len() || self.start == self.end {
                return Ok((filled, false));
            }
            let mut sealed = &self.bytes[self.start..self.end];
            self.start += session.read_tls(&mut sealed)?;
            let opened = session.process_new_packets();
            opened.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
    }
}

impl WriteHalf {
    /// The socket below, for its end.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Keeps all writes in memory until [`WriteHalf::uncork`].
    pub fn cork(&mut self) {
        self.is_corked = true;
    }

    /// Sends as much as the socket takes at once. `false`: a rest waits for the next write or flush.
    pub fn uncork(&mut self) -> io::Result<bool> {
        self.is_corked = false;
        if !self.unsent.is_empty() {
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            match rustix::net::send(&self.socket, &self.unsent, flags) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.unsent.is_empty())
    }
}

impl Write for WriteHalf {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let count = match &self.tls {
            Some(session) => {
                let mut session = lock(session);
                let count = session.writer().write_vectored(slices)?;
                while session.wants_write() {
                    session.write_tls(&mut self.unsent)?;
                }
                count
            }
            None if self.is_corked => self.unsent.write_vectored(slices)?,
            None => return self.flush().and_then(|()| self.socket.write_vectored(slices)),
        };
        if !self.is_corked {
            self.flush()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        let written = self.socket.write_all(&self.unsent);
        self.unsent.clear();
        written
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_rest_of_a_corked_write_leaves_before_later_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut input, mut output) = split(listener.accept().unwrap().0, None).unwrap();
        assert_eq!(input.try_read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let mut sent = Vec::new();
        // Nobody reads, so the socket fills.
        while output.uncork().unwrap() {
            let piece = vec![(sent.len() % 251) as u8; 100_000];
            output.cork();
            output.write_all(&piece).unwrap();
            sent.extend(piece);
        }
        let writer = std::thread::spawn(move || output.write_all(b"last").unwrap());
        sent.extend(b"last");
        let mut received = vec![0; sent.len()];
        peer.read_exact(&mut received).unwrap();
        writer.join().unwrap();
        assert!(received == sent);
    }
}
