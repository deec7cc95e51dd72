//! Ends long work on time.

use wire::resp::reply::ErrorReply;

use crate::IsOver;

/// The work between two questions. A unit takes a few nanoseconds.
const UNITS_PER_QUESTION: usize = 16 << 10;

/// Why a query has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Halt {
    Overtime,
    Refused(ErrorReply),
}

pub(super) struct Budget<'b> {
    is_over: IsOver<'b>,
    units: usize,
}

impl<'b> Budget<'b> {
    pub(super) fn new(is_over: IsOver<'b>) -> Budget<'b> {
        Budget { is_over, units: 0 }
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
