//! The entry of one host in the [ledger](super::ledger): its memory, its disk, and what is booked on them. Plain arithmetic.

use base::text::size;

/// The most nodes of one host that fetch all their data at the same time.
pub(crate) const COPIES_COUNT_MAX: usize = 4;
/// Data takes this many times its size on disk: a checkpoint, and the log until the next one.
pub(crate) const DISK_FACTOR: u64 = 2;

/// What one node takes from its host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Need {
    /// The memory of the node when it is full.
    pub(crate) promised_bytes: u64,
    /// The data that the node gets at once.
    pub(crate) data_bytes: u64,
    pub(crate) has_no_disk: bool,
}

/// A size is `None` until the agent has measured it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub(crate) usable_bytes: Option<u64>,
    pub(crate) promised_bytes: u64,
    /// Free memory and disk space, without the data of the copies under way.
    pub(crate) memory_free_bytes: Option<u64>,
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) is_disk_short: bool,
    pub(crate) masters: usize,
    pub(crate) copies: usize,
}

/// What a host lacks for one more node. A worse lack is greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Lack {
    Nothing,
    /// The data fits now, but the host would be promised more memory than it has.
    Promise,
    Disk,
    /// The data does not fit into the free memory. No copy goes to such a host.
    Memory,
}

impl Load {
    /// The promised part of the usable memory, in hundredths of a percent.
    pub(crate) fn promised_part(&self) -> u64 {
        let whole = u128::from(self.usable_bytes.unwrap_or(0));
        let part = (u128::from(self.promised_bytes) * 10_000).checked_div(whole).unwrap_or(0);
        u64::try_from(part).unwrap_or(u64::MAX)
    }

    /// The usable memory that is not promised.
    pub(crate) fn unpromised_bytes(&self) -> Option<u64> {
        self.usable_bytes.map(|usable| usable.saturating_sub(self.promised_bytes))
    }

    pub(crate) fn lack(&self, need: Need) -> Lack {
        let is_short = |free: Option<u64>, needed: u64| free.is_some_and(|free| free < needed);
        if is_short(self.memory_free_bytes, need.data_bytes) {
            Lack::Memory
        } else if self.is_disk_short || is_short(self.disk_free_bytes, need.disk_bytes()) {
            Lack::Disk
        } else if is_short(self.unpromised_bytes(), need.promised_bytes) {
            Lack::Promise
        } else {
            Lack::Nothing
        }
    }

    /// The [`Lack`] with its figures, in words that follow the name of the host.
    pub(crate) fn shortage(&self, need: Need) -> Option<String> {
        let (what, needed, free) = match self.lack(need) {
            Lack::Nothing => return None,
            Lack::Disk if self.is_disk_short => return Some("has a nearly full disk".to_owned()),
            Lack::Promise => ("unpromised memory", need.promised_bytes, self.unpromised_bytes()),
            Lack::Disk => ("free disk space", need.disk_bytes(), self.disk_free_bytes),
            Lack::Memory => ("free memory", need.data_bytes, self.memory_free_bytes),
        };
        let [needed, free] = [needed, free.unwrap_or(0)].map(|bytes| size(bytes as f64));
        Some(format!("has {free} of {what}, and the node needs {needed}"))
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.copies >= COPIES_COUNT_MAX
    }

    /// Books a node whose data is still to come.
    pub(crate) fn add(&mut self, need: Need) {
        self.promised_bytes = self.promised_bytes.saturating_add(need.promised_bytes);
        self.memory_free_bytes =
            self.memory_free_bytes.map(|it| it.saturating_sub(need.data_bytes));
        self.disk_free_bytes = self.disk_free_bytes.map(|it| it.saturating_sub(need.disk_bytes()));
    }
}

impl Need {
    fn disk_bytes(self) -> u64 {
        if self.has_no_disk { 0 } else { self.data_bytes.saturating_mul(DISK_FACTOR) }
    }
}
