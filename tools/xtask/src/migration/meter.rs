//! A TCP relay that counts the bytes of both directions. Its threads end with the task.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const BUFFER_BYTES: usize = 256 << 10;

pub(super) struct Meter {
    pub(super) address: String,
    bytes: Arc<AtomicUsize>,
}

impl Meter {
    pub(super) fn start(server: &str) -> io::Result<Meter> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let meter = Meter { address: listener.local_addr()?.to_string(), bytes: Arc::default() };
        let (server, bytes) = (server.to_owned(), Arc::clone(&meter.bytes));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The client sees a failure as a closed connection.
                _ = relay(&client, &server, &bytes);
            }
        });
        Ok(meter)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

fn relay(client: &TcpStream, server: &str, bytes: &Arc<AtomicUsize>) -> io::Result<()> {
    let server = &TcpStream::connect(server)?;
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
