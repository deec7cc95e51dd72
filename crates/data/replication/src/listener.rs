//! The node address, where the agent and other nodes connect.
//!
//! ```text
//!   plain       listener of the executor's own driver
//!   encrypted   listener of a driver on a thread of its own --first words of a known peer--> executor
//!   link.sock   listener of the executor's own driver, for proxies of this host
//! ```
//!
//! A handshake costs as much as many commands, and strangers may begin any number of them. So the executor does none.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, unbounded};
use net::{
    Address, Backend, CloseReason, Detached, Driver, Event, ListenerId, TcpOptions, Token, Wake,
};
use tracing::{debug, warn};

use crate::handshake::Identity;

/// A peer that has sent nothing by then is disconnected.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Connections that have sent nothing yet. One more closes the oldest.
const WAITING_COUNT_MAX: usize = 256;

/// The socket for proxies of the same host, in the directory of the node.
pub const LINK_SOCKET: &str = "link.sock";

/// Listens at [`LINK_SOCKET`] in `directory`, for processes of this user only. A socket that a dead process has left there is
/// replaced.
pub fn open_link_socket(directory: &Path, driver: &mut Driver) -> io::Result<ListenerId> {
    driver.listen_unix(&directory.join(LINK_SOCKET), 0o600, &TcpOptions::default())
}

/// Listens at the node address.
#[derive(Debug)]
pub enum NodeListener {
    /// In the executor's driver.
    Plain(ListenerId),
    Encrypted(EncryptedListener),
}

/// A thread that admits only peers with a certificate of the cluster. Dropping this ends it.
#[derive(Debug)]
pub struct EncryptedListener {
    arrivals: Receiver<Detached>,
    is_closed: Arc<AtomicBool>,
    wake: Wake,
    thread: Option<JoinHandle<()>>,
}

impl NodeListener {
    /// Listens at `address`; returns it as well, with the port that the system chose. `on_refusal` gets each refused
    /// peer and the reason.
    pub fn open(
        address: SocketAddr,
        identity: &Identity,
        driver: &mut Driver,
        on_refusal: impl FnMut(Address, String) + Send + 'static,
    ) -> io::Result<(NodeListener, SocketAddr)> {
        let options = TcpOptions::default();
        let Some(acceptor) = identity.acceptor() else {
            let listener = driver.listen(address, &options)?;
            let address = driver.local_address(listener).unwrap_or(address);
            return Ok((NodeListener::Plain(listener), address));
        };
        let mut own_driver = Driver::with(Backend::Epoll)?;
        let listener = own_driver.listen_tls(address, &options, acceptor)?;
        let address = own_driver.local_address(listener).unwrap_or(address);
        let (sender, arrivals) = unbounded();
        let is_closed = Arc::new(AtomicBool::new(false));
        let wake = own_driver.wake_handle();
        let accepting = AcceptThread {
            driver: own_driver,
            waiting: Vec::new(),
            sender,
            executor: driver.wake_handle(),
            on_refusal: Box::new(on_refusal),
            is_closed: Arc::clone(&is_closed),
        };
        let thread = thread::Builder::new()
            .name("node-address".to_owned())
            .spawn(move || accepting.run())?;
        let encrypted = EncryptedListener { arrivals, is_closed, wake, thread: Some(thread) };
        Ok((NodeListener::Encrypted(encrypted), address))
    }

    /// Whether connections of this listener come from the cluster itself.
    pub fn is(&self, listener: ListenerId) -> bool {
        matches!(self, NodeListener::Plain(own) if *own == listener)
    }

    /// The next peer that the thread has admitted, with what it has sent already.
    pub fn next_arrival(&self) -> Option<Detached> {
        match self {
            NodeListener::Plain(_) => None,
            NodeListener::Encrypted(encrypted) => encrypted.arrivals.try_recv().ok(),
        }
    }
}

impl Drop for EncryptedListener {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Release);
        let is_woken = self.wake.wake().is_ok();
        if let Some(thread) = self.thread.take().filter(|_| is_woken) {
            // The address is free when this returns. A panic there was logged already.
            let _ = thread.join();
        }
    }
}

/// What the thread runs.
struct AcceptThread {
    driver: Driver,
    /// Peers that have sent nothing yet, the oldest first.
    waiting: Vec<(Instant, Token, Address)>,
    sender: Sender<Detached>,
    executor: Wake,
    is_closed: Arc<AtomicBool>,
    on_refusal: Box<dyn FnMut(Address, String) + Send>,
}

impl AcceptThread {
    fn run(mut self) {
        let mut events = Vec::new();
        while !self.is_closed.load(Ordering::Acquire) {
            let patience = self.waiting.first().map(|(since, ..)| {
                SILENCE_MAX.saturating_sub(since.elapsed()) + Duration::from_millis(1)
            });
            if let Err(error) = self.driver.wait(patience, &mut events) {
                warn!(%error, "cannot listen at the node address");
                thread::sleep(Duration::from_millis(100));
            }
            for event in events.drain(..) {
                self.handle(event);
            }
            self.driver.flush();
            while self.waiting.first().is_some_and(|(since, ..)| since.elapsed() >= SILENCE_MAX) {
                let (_, token, peer) = self.waiting.remove(0);
                debug!(%peer, "a peer sent nothing");
                self.driver.close(token);
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Accepted { token, peer, .. } => {
                if self.waiting.len() >= WAITING_COUNT_MAX {
                    let (_, oldest, _) = self.waiting.remove(0);
                    self.driver.close(oldest);
                }
                self.waiting.push((Instant::now(), token, peer));
            }
            Event::AcceptFailed { error, .. } => warn!(%error, "cannot accept peers"),
            Event::Received { token, .. } => {
                let Some(peer) = self.forget(token) else { return };
                match self.driver.detach(token) {
                    // It fails only while the node ends.
                    Ok(detached) => drop(self.sender.send(detached)),
                    Err(error) => return debug!(%peer, %error, "a peer was lost at once"),
                }
                if let Err(error) = self.executor.wake() {
                    warn!(%error, "the executor cannot be woken for a peer");
                }
            }
            Event::Ended { token } => {
                self.forget(token);
                self.driver.close(token);
            }
            Event::Closed { token, reason } => {
                let peer = self.forget(token);
                if let (Some(peer), CloseReason::Failed(error)) = (peer, reason) {
                    let why = trust::why_failed(&error);
                    (self.on_refusal)(peer, why);
                }
            }
            Event::Woken => {}
        }
    }

    fn forget(&mut self, token: Token) -> Option<Address> {
        let at = self.waiting.iter().position(|(_, waiting, _)| *waiting == token)?;
        Some(self.waiting.remove(at).2)
    }
}
