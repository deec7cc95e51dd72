//! What moves the bytes of a driver: epoll alone, or io_uring beside it.

use std::{env, io};

use crate::uring::Ring;

/// Says what `auto` is, so that all tests can run with either backend.
const VARIABLE: &str = "POLLUX_NET";

/// `net` of the settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Backend {
    /// io_uring where the system offers it, else epoll.
    #[default]
    Auto,
    /// io_uring, or an error.
    Uring,
    Epoll,
    /// For tests: as `Auto`, and two I/O threads take connections at their first input, whatever the load.
    Threads,
}

impl Backend {
    /// By its name in the settings.
    pub fn parse(name: &str) -> Option<Backend> {
        match name {
            "auto" => Some(Backend::Auto),
            "uring" => Some(Backend::Uring),
            "epoll" => Some(Backend::Epoll),
            _ => None,
        }
    }

    /// The ring, if there is to be one, or why `auto` has none.
    pub(crate) fn open(self) -> io::Result<(Option<Box<Ring>>, Option<io::Error>)> {
        match self {
            Backend::Epoll => Ok((None, None)),
            Backend::Uring => Ok((Some(Box::new(Ring::new()?)), None)),
            Backend::Auto | Backend::Threads => Ok(match Ring::new() {
                Ok(ring) if ring.is_quiet() => (Some(Box::new(ring)), None),
                Ok(_) => (
                    None,
                    Some(io::Error::other("Linux before 6.15 counts its waits as disk waits")),
                ),
                Err(error) => (None, Some(error)),
            }),
        }
    }

    /// What the environment makes of `auto`.
    pub(crate) fn settled(self) -> io::Result<Backend> {
        let Some(name) = env::var_os(VARIABLE).filter(|_| self == Backend::Auto) else {
            return Ok(self);
        };
        let known = name.to_str().and_then(Backend::parse);
        known.or((name == "threads").then_some(Backend::Threads)).ok_or_else(|| {
            let problem = format!("{VARIABLE} is auto, uring, epoll or threads, not {name:?}");
            io::Error::new(io::ErrorKind::InvalidInput, problem)
        })
    }
}
