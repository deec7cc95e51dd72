//! A TCP relay between a replica and its master. It closes or freezes a connection at a byte offset that the test chooses.

use std::collections::{BTreeMap, VecDeque};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

/// The fault to inject into a connection, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// Everything passes.
    Whole,
    /// The connection is closed after this many bytes from the master.
    Cut(u64),
    /// After this many bytes from the master, nothing more reaches the replica. This lasts until one end closes.
    Freeze(u64),
}

#[derive(Debug, Default)]
struct Shared {
    fates: Mutex<VecDeque<Fate>>,
    /// Bytes of the master that were passed on, over all connections.
    passed: AtomicU64,
    /// The number of connections that were cut or frozen.
    met: AtomicU64,
    /// Both sockets of each open connection, by connection number.
    sockets: Mutex<BTreeMap<u64, [TcpStream; 2]>>,
    connections: AtomicU64,
    is_over: AtomicBool,
}

/// A running relay. When it is dropped, it stops accepting connections and closes the open ones.
#[derive(Debug)]
pub struct FaultRelay {
    pub address: SocketAddr,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl FaultRelay {
    pub fn start(master: SocketAddr) -> FaultRelay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a sound relay");
        let address = listener.local_addr().expect("a sound relay");
        let shared = Arc::new(Shared::default());
        let there = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            for replica in listener.incoming() {
                if there.is_over.load(Ordering::Acquire) {
                    return;
                }
                // The lock is held until the connection can be cut: see `cut_now_and_next`.
                let mut fates = there.fates.lock().expect("a sound relay");
                let fate = fates.pop_front().unwrap_or(Fate::Whole);
                // If the master is down, the replica's connection is closed.
                if let Ok(master) = TcpStream::connect(master) {
                    pass(&there, replica.expect("a sound relay"), master, fate);
                }
            }
        });
        FaultRelay { address, shared, thread: Some(thread) }
    }

    /// Queues a fate. Each new connection takes the oldest queued fate.
    pub fn next(&self, fate: Fate) {
        self.shared.fates.lock().expect("a sound relay").push_back(fate);
    }

    /// Closes all open connections, and queues a fate for the next connection.
    ///
    /// Both happen atomically. Otherwise a connection that arrived in between would take the fate and be closed, or escape both.
    pub fn cut_now_and_next(&self, fate: Fate) {
        let mut fates = self.shared.fates.lock().expect("a sound relay");
        self.cut_now();
        fates.push_back(fate);
    }

    /// Clears the queued fates.
    pub fn relent(&self) {
        self.shared.fates.lock().expect("a sound relay").clear();
    }

    /// Bytes of the master that were passed on so far.
    pub fn passed(&self) -> u64 {
        self.shared.passed.load(Ordering::Acquire)
    }

    /// Connections that were cut or frozen so far.
    pub fn met(&self) -> u64 {
        self.shared.met.load(Ordering::Acquire)
    }

    /// Closes all open connections.
    pub fn cut_now(&self) {
        for [one, other] in self.shared.sockets.lock().expect("a sound relay").values() {
            close(one, other);
        }
    }
}

impl Drop for FaultRelay {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Release);
        self.cut_now();
        // Wakes the thread that is blocked in `accept`.
        drop(TcpStream::connect(self.address));
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            assert!(std::thread::panicking(), "the relay panicked");
        }
    }
}

/// Whether a connection has ended. The thread of a frozen connection waits for this flag.
#[derive(Debug, Default)]
struct Ended(Mutex<bool>, Condvar);

fn pass(shared: &Arc<Shared>, replica: TcpStream, master: TcpStream, fate: Fate) {
    replica.set_nodelay(true).expect("a sound relay");
    master.set_nodelay(true).expect("a sound relay");
    let number = shared.connections.fetch_add(1, Ordering::AcqRel);
    let both =
        [replica.try_clone().expect("a sound relay"), master.try_clone().expect("a sound relay")];
    shared.sockets.lock().expect("a sound relay").insert(number, both);
    let ended = Arc::new(Ended::default());
    let ends =
        [replica.try_clone().expect("a sound relay"), master.try_clone().expect("a sound relay")];
    let (there, is_ended) = (Arc::clone(shared), Arc::clone(&ended));
    std::thread::spawn(move || to_replica(&there, master, replica, fate, &is_ended));
    let there = Arc::clone(shared);
    let [mut from, mut to] = ends;
    std::thread::spawn(move || {
        let mut chunk = vec![0; 64 << 10];
        let mut is_heard = true;
        while let Ok(length) = from.read(&mut chunk) {
            if length == 0 {
                break;
            }
            // Keep reading until the end: closing a socket with unread input resets it, which can discard sent data.
            is_heard = is_heard && to.write_all(&chunk[..length]).is_ok();
        }
        close(&from, &to);
        there.sockets.lock().expect("a sound relay").remove(&number);
        *ended.0.lock().expect("a sound relay") = true;
        ended.1.notify_all();
    });
}

fn to_replica(
    shared: &Shared,
    mut master: TcpStream,
    mut replica: TcpStream,
    fate: Fate,
    ended: &Ended,
) {
    let mut left = match fate {
        Fate::Whole => u64::MAX,
        Fate::Cut(bytes) | Fate::Freeze(bytes) => bytes,
    };
    let mut chunk = vec![0; 16 << 10];
    while left > 0 {
        let wanted = usize::try_from(left).unwrap_or(usize::MAX).min(chunk.len());
        let Ok(length) = master.read(&mut chunk[..wanted]) else { break };
        if length == 0 || replica.write_all(&chunk[..length]).is_err() {
            break;
        }
        left -= length as u64;
        shared.passed.fetch_add(length as u64, Ordering::AcqRel);
    }
    if left == 0 {
        shared.met.fetch_add(1, Ordering::AcqRel);
    }
    if left == 0 && matches!(fate, Fate::Freeze(_)) {
        let is_ended = ended.0.lock().expect("a sound relay");
        drop(ended.1.wait_while(is_ended, |is_ended| !*is_ended).expect("a sound relay"));
    }
    if left == 0 && matches!(fate, Fate::Cut(_)) {
        // The replica gets all bytes up to the cut, and closes its end when it finds that there are no more.
        let _ = master.shutdown(Shutdown::Both);
        let _ = replica.shutdown(Shutdown::Write);
        return;
    }
    close(&master, &replica);
}

fn close(one: &TcpStream, other: &TcpStream) {
    for socket in [one, other] {
        // It may be closed already.
        let _ = socket.shutdown(Shutdown::Both);
    }
}
