//! The messages between a proxy and a master. They arrive in order. All times are on the proxy's clock, in nanoseconds.

use serde::{Deserialize, Serialize};

/// Names one entry of a cache. A later entry for the same read has another serial.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ticket {
    pub hash: u64,
    pub serial: u64,
}

/// The argument of `POLLUX CACHE`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for a recall when the key changes. A master that refuses sends no answer.
    Register { ticket: Ticket, db: u16, key: Vec<u8>, sent: u64 },
    /// Asks for a lease, and reports the hits since the last report.
    Renew { sent: u64, hits: u32 },
    /// The proxy has dropped the keys of all recalls up to this number.
    Dropped(u64),
}

/// A message from a master, sent as a bulk string.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Notice {
    Registered {
        ticket: Ticket,
        until: u64,
    },
    Lease {
        until: u64,
    },
    /// The proxy must drop an entry. Without a ticket: all entries of this shard.
    Recall {
        number: u64,
        ticket: Option<Ticket>,
    },
}

impl Request {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("messages are plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Notice {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("messages are plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}
