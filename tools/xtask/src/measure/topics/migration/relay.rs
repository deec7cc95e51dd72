//! A TCP relay that counts the bytes of both directions. Its threads end with the task.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const BUFFER_BYTES: usize = 256 << 10;

pub(super) struct Relay {
    pub(super) port: u16,
    bytes: Arc<AtomicUsize>,
}

impl Relay {
    pub(super) fn start(server_port: u16) -> io::Result<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let relay = Relay { port: listener.local_addr()?.port(), bytes: Arc::default() };
        let bytes = Arc::clone(&relay.bytes);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The client sees a failure as a closed connection.
                _ = forward(&client, server_port, &bytes);
            }
        });
        Ok(relay)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

fn forward(client: &TcpStream, server_port: u16, bytes: &Arc<AtomicUsize>) -> io::Result<()> {
    let server = &TcpStream::connect(("127.0.0.1", server_port))?;
    for (from, to) in [(client, server), (server, client)] {
        let (mut from, mut to, bytes) = (from.try_clone()?, to.try_clone()?, Arc::clone(bytes));
        to.set_nodelay(true)?;
        thread::spawn(move || {
            let mut buffer = vec![0; BUFFER_BYTES];
            while let Ok(count @ 1..) = from.read(&mut buffer)
                && to.write_all(&buffer[..count]).is_ok()
            {
                bytes.fetch_add(count, Ordering::Relaxed);
            }
            // The other direction may have closed the socket already.
            _ = to.shutdown(Shutdown::Both);
        });
    }
    Ok(())
}
