//! Moves bytes for the data node and the proxy: sockets in, sockets out, no protocol.
//!
//! ```text
//!            wait()                          flush()
//!   sockets --------> input buffers   output buffers --------> sockets
//!                        |                  ^
//!                        v                  |
//!                    the owner: parses, executes, appends, releases
//! ```
//!
//! Connections are accepted by a listener, or begin here ([`Driver::connect`]). Either kind may speak TLS: it is encrypted
//! between socket and buffers, and nothing else about it differs.
//!
//! Listeners for clients ask an [`Admission`] first. A refused connection costs two system calls; in a flood the system drops it.
//! They also take clients that a relay on another host has accepted ([`Inlet`]).
//!
//! Epoll or io_uring moves the bytes ([`Backend`]); nothing else about a driver depends on which.
//!
//! One thread owns a [`Driver`]; other threads reach it only by a [`Wake`].
//! Under load, a driver can lend sockets to I/O threads ([`Driver::set_threads`]). Its owner uses it as before.
//!
//! Invariants
//! - Work per call is bounded: accepts, TLS handshakes, bytes read and bytes written of a connection all have a
//!   limit per call, and what is left over is taken up by the next call without waiting.
//! - Connections that are there come before those that are to be accepted.
//! - A [`Token`] of a closed connection never names a later one.
//! - An idle connection holds no buffer once `trim` was called for it.

mod address;
mod admission;
mod authorities;
mod backend;
mod certificate;
mod connection;
mod connector;
mod der;
mod driver;
mod encrypted;
mod filter;
mod gather;
mod halves;
mod inlet;
mod key;
mod listener;
mod lobby;
mod output;
mod pace;
mod passing;
mod poll;
mod socket;
mod tls;
mod urgency;
mod uring;

pub use address::Address;
pub use admission::{Admission, RefusalText};
pub use backend::Backend;
pub use certificate::CertificateInfo;
pub use connector::{Stream, TlsConnector, TlsStream};
pub use driver::{
    CloseReason, Detached, Driver, Event, Refused, SHORT_INPUT_BYTES, Sent, ThreadStats, Token,
    thread_buffer_bytes,
};
pub use halves::{ReadHalf, WriteHalf};
pub use inlet::{Inlet, RelayedClient};
pub use key::Password;
pub use listener::{ListenerId, TcpOptions};
pub use output::Output;
pub use pace::Pace;
pub use passing::{PassingListener, PassingStream};
pub use poll::Wake;
pub use tls::{ClientCertificates, TlsAcceptor, TlsError, TlsOptions};
pub use urgency::{hurry, stand_back};
