//! Readiness by epoll (through mio), edge-triggered: a socket is announced once, and is read until it has no more or its share of
//! the turn is used up. Where there is a ring, the thread waits there, and the ring says when epoll has something.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use mio::unix::SourceFd;
use rustix::event::{EventfdFlags, eventfd};

use crate::uring::Ring;

/// Sockets announced by one call at most.
const EVENTS_MAX: usize = 1024;
/// Reserved for wakes; all other values carry the source of a connection or a listener.
const WAKE: mio::Token = mio::Token(usize::MAX);

/// Ends a wait of the driver's thread, from any thread. Wakes that nobody waits for are merged.
#[derive(Clone, Debug)]
pub struct Wake(Arc<OwnedFd>);

impl Wake {
    fn new() -> io::Result<Wake> {
        Ok(Wake(Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)))
    }

    pub fn wake(&self) -> io::Result<()> {
        // Each write is announced, though nobody reads the number: it has room for 500 years of wakes.
        rustix::io::write(&self.0, &1_u64.to_ne_bytes())?;
        Ok(())
    }
}

/// What epoll said about one source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ready {
    /// The value given at registration.
    pub(crate) source: usize,
    pub(crate) readable: bool,
    pub(crate) writable: bool,
    /// The peer sends no more, or the socket failed: a read will tell which.
    pub(crate) ended: bool,
}

#[derive(Debug)]
pub(crate) struct Poll {
    poll: mio::Poll,
    events: mio::Events,
    wake: Wake,
    /// Epoll may have more than its last answer could hold. The ring does not announce that rest again.
    has_more: bool,
    pub(crate) ready: Vec<Ready>,
}

impl Poll {
    /// `has_ring`: wakes are announced there.
    pub(crate) fn new(has_ring: bool) -> io::Result<Poll> {
        let (poll, wake) = (mio::Poll::new()?, Wake::new()?);
        if !has_ring {
            let descriptor = wake.0.as_raw_fd();
            let registry = poll.registry();
            registry.register(&mut SourceFd(&descriptor), WAKE, mio::Interest::READABLE)?;
        }
        Ok(Poll {
            poll,
            events: mio::Events::with_capacity(EVENTS_MAX),
            wake,
            has_more: false,
            ready: Vec::new(),
        })
    }

    pub(crate) fn wake_handle(&self) -> Wake {
        self.wake.clone()
    }

    pub(crate) fn add_source(
        &self,
        socket: &mut dyn mio::event::Source,
        source: usize,
    ) -> io::Result<()> {
        self.poll.registry().register(socket, mio::Token(source), mio::Interest::READABLE)
    }

    pub(crate) fn add_source_both(
        &self,
        socket: &mut dyn mio::event::Source,
        source: usize,
    ) -> io::Result<()> {
        let both = mio::Interest::READABLE | mio::Interest::WRITABLE;
        self.poll.registry().register(socket, mio::Token(source), both)
    }

    /// Changes whether a source is announced when the socket has room.
    pub(crate) fn watch_room(
        &self,
        socket: &mut dyn mio::event::Source,
        source: usize,
        is_wanted: bool,
    ) -> io::Result<()> {
        let input = mio::Interest::READABLE;
        let interest = if is_wanted { input | mio::Interest::WRITABLE } else { input };
        self.poll.registry().reregister(socket, mio::Token(source), interest)
    }

    /// Counts each input of this socket as a wake, until the socket is closed.
    pub(crate) fn add_waker(&self, socket: RawFd) -> io::Result<()> {
        self.poll.registry().register(&mut SourceFd(&socket), WAKE, mio::Interest::READABLE)
    }

    pub(crate) fn remove(&self, socket: &mut dyn mio::event::Source) -> io::Result<()> {
        self.poll.registry().deregister(socket)
    }

    /// Fills `ready`; returns whether a [`Wake`] was called. What the ring has done is there as well.
    pub(crate) fn wait(
        &mut self,
        ring: Option<&mut Ring>,
        timeout: Option<Duration>,
    ) -> io::Result<bool> {
        self.ready.clear();
        let Some(ring) = ring else { return self.look(timeout) };
        ring.watch(self.wake.0.as_raw_fd(), self.poll.as_raw_fd())?;
        ring.wait(if self.has_more { Some(Duration::ZERO) } else { timeout })?;
        let mut signs = ring.take_signs();
        if signs.has_ready_sources || self.has_more {
            signs.is_woken |= self.look(Some(Duration::ZERO))?;
            self.has_more = self.events.iter().count() == EVENTS_MAX;
        }
        Ok(signs.is_woken)
    }

    /// Asks epoll. A signal that interrupts the wait ends it with nothing ready.
    fn look(&mut self, timeout: Option<Duration>) -> io::Result<bool> {
        match self.poll.poll(&mut self.events, timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(false),
            Err(error) => return Err(error),
        }
        let mut woken = false;
        for event in &self.events {
            if event.token() == WAKE {
                woken = true;
                continue;
            }
            self.ready.push(Ready {
                source: event.token().0,
                readable: event.is_readable(),
                writable: event.is_writable(),
                ended: event.is_read_closed() || event.is_error(),
            });
        }
        Ok(woken)
    }
}
