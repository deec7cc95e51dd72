//! What clients saw, and whether one server that loses nothing could have shown it.
//!
//! ```text
//!   clients --> operations: called at, answered at, what ----+--> linear: could one copy have answered so?
//!                                                            +--> masters: did two of them answer at one time?
//!   lists at the end ----------------------------------------+--> losses: what was acknowledged and is gone
//! ```
//!
//! All judges are pure functions. An operation without an answer is neither done nor undone: both are right.

pub mod clients;
pub mod judge;
pub mod linear;
pub mod losses;
pub mod masters;

use std::fmt;

/// Microseconds since the history began.
pub type Micros = u64;

/// What a client asks of one key. A key that does not exist has the value 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Act {
    /// The answer is the value.
    Get,
    /// The answer says nothing.
    Set(u64),
    /// Sets `new` if the value is `expect`; the answer is the value before.
    Swap { expect: u64, new: u64 },
    /// Adds one (an element to a list, which holds the serial); the answer is the new number.
    Add { serial: u64 },
}

/// How an operation ended for its client.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Outcome {
    Answered(u64),
    /// An error reply: nothing was changed.
    Refused,
    /// No reply.
    Unknown,
}

/// One operation of one client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Operation {
    pub client: usize,
    /// Number of the key.
    pub key: usize,
    pub act: Act,
    pub called: Micros,
    /// When the outcome was known; of an unknown one, when the client gave up.
    pub ended: Micros,
    pub outcome: Outcome,
    /// Of the master to which the client was connected.
    pub epoch: u64,
}

impl Operation {
    pub fn is_answered(&self) -> bool {
        matches!(self.outcome, Outcome::Answered(_))
    }

    /// Whether it changes something when it is carried out.
    pub fn is_write(&self) -> bool {
        self.act != Act::Get
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { client, key, act, called, ended, outcome, epoch } = self;
        let seconds = |at: &Micros| *at as f64 / 1e6;
        write!(
            f,
            "{:.6} {:.6} client {client} key {key} epoch {epoch} ",
            seconds(called),
            seconds(ended)
        )?;
        match act {
            Act::Get => write!(f, "get")?,
            Act::Set(value) => write!(f, "set {value}")?,
            Act::Swap { expect, new } => write!(f, "swap {expect} by {new}")?,
            Act::Add { serial } => write!(f, "add {serial}")?,
        }
        match outcome {
            Outcome::Answered(value) => write!(f, " -> {value}"),
            Outcome::Refused => write!(f, " -> refused"),
            Outcome::Unknown => write!(f, " -> ?"),
        }
    }
}
