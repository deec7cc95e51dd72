//! Ends long work on time.

use wire::resp::reply::ErrorReply;

use crate::IsOver;

/// The work between two questions. A unit takes a few nanoseconds.
const UNITS_PER_QUESTION: usize = 16 << 10;
/// Distances of this many units take about half a millisecond.
const TRIAL_UNITS_MAX: u64 = 48 << 10;

/// Why a query has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    Overtime,
    Refused(ErrorReply),
}

impl From<Halt> for ErrorReply {
    fn from(halt: Halt) -> ErrorReply {
        match halt {
            Halt::Overtime => crate::TIMEOUT,
            Halt::Refused(error) => error,
        }
    }
}

pub(super) struct Budget<'b> {
    is_over: IsOver<'b>,
    is_trial: bool,
    units: usize,
}

impl<'b> Budget<'b> {
    pub(super) fn new(is_trial: bool, is_over: IsOver<'b>) -> Budget<'b> {
        Budget { is_over, is_trial, units: 0 }
    }

    /// Whether the work runs in the executor, and can be repeated in a thread.
    pub(super) fn is_trial(&self) -> bool {
        self.is_trial
    }

    /// Ends a trial before work that would be cut off, and would then be done again.
    pub(super) fn expect(&self, units: u64) -> Result<(), Halt> {
        if self.is_trial && units > TRIAL_UNITS_MAX { Err(Halt::Overtime) } else { Ok(()) }
    }

    #[inline]
    pub(super) fn spend(&mut self, units: usize) -> Result<(), Halt> {
        self.units += units;
        if self.units < UNITS_PER_QUESTION {
            return Ok(());
        }
        self.units = 0;
        if (self.is_over)() { Err(Halt::Overtime) } else { Ok(()) }
    }
}
