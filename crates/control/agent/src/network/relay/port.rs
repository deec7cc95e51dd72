//! One relayed port: when it is open, and what becomes of each client.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{Backoff, RelayTarget};
use net::RelayedClient;
use rustix::net::{Shutdown, shutdown, sockopt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};

use super::handover::Parked;
use super::{copy, hop};
use crate::basics::task::{OwnTask, tell};

/// How long one target may take to answer.
const ATTEMPT_MAX: Duration = Duration::from_secs(1);
/// How long a client waits for a target, for example during a failover. After this time without a target, the port closes.
const PATIENCE: Duration = Duration::from_secs(2);
const RETRY: Backoff = Backoff { first_ms: 5, max_ms: 100 };
/// The pause between attempts to open a closed port.
const REOPEN: Backoff = Backoff { first_ms: 20, max_ms: 2000 };
/// A former master keeps its port for a moment. So only this many failures in a row are logged.
const FAILURES_LOGGED: u32 = 8;
/// A former target has this long to send its last replies. A lost host never closes its connections.
const FAREWELL: Duration = Duration::from_millis(500);
const KEEPALIVE: Duration = Duration::from_secs(300);
const BACKLOG: u32 = 1024;

/// What all ports of a host share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) secret: String,
    pub(super) own_address: IpAddr,
    /// One permit for each client.
    pub(super) clients: Arc<Semaphore>,
    /// Set when the agent ends. Each connection is then sent there.
    pub(super) parking: watch::Sender<Option<mpsc::UnboundedSender<Parked>>>,
}

/// Relays until it is dropped.
#[derive(Debug)]
pub(super) struct Port {
    targets: watch::Sender<Vec<RelayTarget>>,
    relay: Arc<Relay>,
    _task: OwnTask,
}

#[derive(Debug)]
enum Listening {
    No,
    /// A copy of the socket, by which another thread can end the listening at once.
    Yes(OwnedFd),
    NeverAgain,
}

#[derive(Debug)]
struct Relay {
    address: SocketAddr,
    shared: Arc<Shared>,
    targets: watch::Receiver<Vec<RelayTarget>>,
    listening: Mutex<Listening>,
    /// Counts attempts, so that the targets take turns.
    turn: AtomicUsize,
    /// A client has found no target.
    doubt: Notify,
}

impl Port {
    pub(super) fn start(address: SocketAddr, targets: &[RelayTarget], shared: Arc<Shared>) -> Port {
        let targets = watch::Sender::new(targets.to_vec());
        let relay = Arc::new(Relay {
            address,
            shared,
            targets: targets.subscribe(),
            listening: Mutex::new(Listening::No),
            turn: AtomicUsize::new(0),
            doubt: Notify::new(),
        });
        Port { targets, _task: OwnTask::spawn(Arc::clone(&relay).run()), relay }
    }

    pub(super) fn redirect(&self, targets: &[RelayTarget]) {
        tell(&self.targets, targets.to_vec());
    }

    /// Continues a connection of the former agent.
    pub(super) fn adopt(&self, Parked { target, sockets, unsent, .. }: Parked) {
        let relay = Arc::clone(&self.relay);
        self.relay.admit(async move {
            let [client, server] = sockets.map(|socket| TcpStream::from_std(socket.into()));
            relay.carry(target, [client?, server?], unsent).await
        });
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(*self.relay.listening(), Listening::Yes(_))
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        if let Listening::Yes(socket) =
            std::mem::replace(&mut *self.relay.listening(), Listening::NeverAgain)
        {
            // On Linux, this ends the listening for all copies of the socket (`inet_shutdown` in net/ipv4/af_inet.c).
            let _ = shutdown(socket, Shutdown::Read);
        }
    }
}

impl Relay {
    fn listening(&self) -> MutexGuard<'_, Listening> {
        self.listening.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self: Arc<Relay>) {
        let (mut targets, mut failures, address) = (self.targets.clone(), 0_u32, self.address);
        loop {
            match self.attempt(None).await.and_then(|_| self.listen()) {
                Ok(listener) => {
                    tracing::info!(%address, "this host passes clients on");
                    let error = tokio::select! {
                        never = self.accept(&listener) => never,
                        error = self.until_unreachable(&mut targets) => error,
                    };
                    tracing::warn!(%address, %error, "this host stops passing clients on");
                    let mut listening = self.listening();
                    if matches!(*listening, Listening::Yes(_)) {
                        *listening = Listening::No;
                    }
                    failures = FAILURES_LOGGED;
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == FAILURES_LOGGED {
                        tracing::warn!(%address, %error, "this host cannot pass clients on yet");
                    }
                }
            }
            tokio::select! {
                () = sleep(REOPEN.pause(failures)) => {}
                Ok(()) = targets.changed() => failures = 0,
            }
        }
    }

    fn listen(&self) -> io::Result<TcpListener> {
        let mut listening = self.listening();
        if matches!(*listening, Listening::NeverAgain) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let socket =
            if self.address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if self.address.is_ipv6() {
            sockopt::set_ipv6_v6only(&socket, true)?;
        }
        socket.set_reuseaddr(true)?;
        // Accepted sockets inherit these options.
        set_up(&socket)?;
        socket.bind(self.address)?;
        let listener = socket.listen(BACKLOG)?;
        *listening = Listening::Yes(listener.as_fd().try_clone_to_owned()?);
        Ok(listener)
    }

    /// Never returns.
    async fn accept(self: &Arc<Relay>, listener: &TcpListener) -> io::Error {
        loop {
            let Ok((client, peer)) = listener.accept().await else {
                sleep(RETRY.pause(u32::MAX)).await;
                continue;
            };
            self.admit(Arc::clone(self).pass_on(client, peer));
        }
    }

    /// Runs the task of a client, unless this host has too many clients.
    fn admit(&self, client: impl Future<Output = io::Result<()>> + Send + 'static) {
        let Ok(permit) = Arc::clone(&self.shared.clients).try_acquire_owned() else { return };
        let address = self.address;
        tokio::spawn(async move {
            if let Err(error) = client.await {
                tracing::debug!(%address, %error, "a client was not passed on");
            }
            drop(permit);
        });
    }

    /// Tries the targets when they change, and when a client has failed. Costs nothing in between.
    async fn until_unreachable(
        &self,
        targets: &mut watch::Receiver<Vec<RelayTarget>>,
    ) -> io::Error {
        loop {
            let outcome = tokio::select! {
                Ok(()) = targets.changed() => self.connect(None).await,
                // One attempt is enough, because the client has tried for the whole `PATIENCE`.
                () = self.doubt.notified() => self.attempt(None).await,
            };
            if let Err(error) = outcome {
                return error;
            }
        }
    }

    async fn pass_on(self: Arc<Relay>, client: TcpStream, mut peer: SocketAddr) -> io::Result<()> {
        // A client on this host must not get the rights of a client on the server's host.
        if peer.ip().is_loopback() && !self.shared.own_address.is_loopback() {
            peer.set_ip(self.shared.own_address);
        }
        let relayed = RelayedClient { peer, called: client.local_addr()? };
        let connected = self.connect(Some(relayed)).await;
        let (target, server) = connected.inspect_err(|_| self.doubt.notify_one())?;
        set_up(&server)?;
        self.carry(target, [client, server], Default::default()).await
    }

    /// Copies until the connection ends, the target is replaced, or the agent ends.
    async fn carry(
        &self,
        target: RelayTarget,
        mut sockets: [TcpStream; 2],
        mut unsent: [Vec<u8>; 2],
    ) -> io::Result<()> {
        let (mut targets, mut parking) = (self.targets.clone(), self.shared.parking.subscribe());
        let replaced = async {
            drop(targets.wait_for(|targets| !targets.contains(&target)).await);
            sleep(FAREWELL).await;
        };
        let agent_ends = async { parking.wait_for(Option::is_some).await.ok()?.clone() };
        let parking = tokio::select! {
            () = copy::both_ways(&mut sockets, &mut unsent) => return Ok(()),
            Some(parking) = agent_ends => parking,
            () = replaced => return Ok(()),
        };
        let [client, server] = sockets.map(|socket| socket.into_std().map(OwnedFd::from));
        let parked = Parked { port: self.address, target, sockets: [client?, server?], unsent };
        parking.send(parked).map_err(|_| io::ErrorKind::TimedOut.into())
    }

    /// Tries the targets in turn, for [`PATIENCE`].
    async fn connect(&self, client: Option<RelayedClient>) -> io::Result<(RelayTarget, TcpStream)> {
        let (mut targets, mut last_error) = (self.targets.clone(), io::ErrorKind::TimedOut.into());
        let attempts = async {
            for failures in 0.. {
                targets.mark_unchanged();
                let attempt = async {
                    sleep_unless_zero(RETRY.pause(failures)).await;
                    self.attempt(client).await
                };
                tokio::select! {
                    outcome = attempt => match outcome {
                        Ok(connected) => return Some(connected),
                        Err(error) => last_error = error,
                    },
                    // After the last order, the client finds the new master at this same port.
                    changed = targets.changed() => changed.ok()?,
                }
            }
            None
        };
        let connected = timeout(PATIENCE, attempts).await;
        connected.ok().flatten().ok_or(last_error)
    }

    /// `client`: `None` only asks whether the next target would take a client.
    async fn attempt(&self, client: Option<RelayedClient>) -> io::Result<(RelayTarget, TcpStream)> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let target = {
            let targets = self.targets.borrow();
            turn.checked_rem(targets.len()).map(|index| targets[index])
        };
        let target = target.ok_or(io::ErrorKind::NotFound)?;
        let stream = timeout(ATTEMPT_MAX, hop::call(target, client, &self.shared.secret)).await??;
        Ok((target, stream))
    }
}

/// A timer of tokio takes up to a millisecond, even for no time.
async fn sleep_unless_zero(pause: Duration) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
}

fn set_up(socket: &impl std::os::fd::AsFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    Ok(sockopt::set_tcp_keepidle(socket, KEEPALIVE)?)
}
