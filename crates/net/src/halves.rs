//! The two directions of a blocking connection, for two threads: one sends much, the other hears little, or the other way round.
//!
//! ```text
//!   ReadHalf   socket --recv--> sealed bytes --+               +--> plain text
//!                                              +-- session ----+        (locked only while bytes are opened or sealed,
//!   WriteHalf  plain text ---------------------+               +--> sealed bytes --send--> socket     never for a socket)
//! ```
//!
//! Invariant: one half never waits for the other's socket.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::Connection;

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
    tls: Option<(Session, Vec<u8>)>,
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
    Ok((reader, WriteHalf { socket, tls: session.map(|session| (session, Vec::new())) }))
}

impl Read for ReadHalf {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(received) = &mut self.tls else { return receive(&self.socket, buffer) };
        loop {
            let (count, has_ended) = received.open(buffer)?;
            if count > 0 || has_ended || buffer.is_empty() {
                return Ok(count);
            }
            received.start = 0;
            received.end = 0;
            received.end = receive(&self.socket, &mut received.bytes)?;
            if received.end == 0 {
                return Ok(0);
            }
        }
    }
}

/// Reads once. A socket with a timeout fails with EINTR when the process continues after a stop, also without a handler: see signal(7).
fn receive(mut socket: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match socket.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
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
}

impl Write for WriteHalf {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some((session, sealed)) = &mut self.tls else {
            return self.socket.write_vectored(slices);
        };
        sealed.clear();
        let mut session = lock(session);
        let count = session.writer().write_vectored(slices)?;
        while session.wants_write() {
            session.write_tls(sealed)?;
        }
        drop(session);
        self.socket.write_all(sealed)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}
