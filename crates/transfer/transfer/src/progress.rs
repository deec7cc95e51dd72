//! How far something is that takes a while.

/// Hears of a percentage, and of what is being done.
type Listener<'a> = Box<dyn FnMut(u8, &str) + 'a>;

/// Tells a percentage, and in words what is being done, when either has changed.
pub(crate) struct Progress<'a> {
    tell: Listener<'a>,
    doing: String,
    done: u64,
    total: u64,
    told: u8,
}

impl std::fmt::Debug for Progress<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Progress").field("doing", &self.doing).finish_non_exhaustive()
    }
}

impl<'a> Progress<'a> {
    pub(crate) fn new(tell: impl FnMut(u8, &str) + 'a) -> Progress<'a> {
        Progress { tell: Box::new(tell), doing: String::new(), done: 0, total: 0, told: 0 }
    }

    /// `total` is to be done in all, and nothing of it is done yet.
    pub(crate) fn expect(&mut self, total: u64) {
        (self.done, self.total, self.told) = (0, total, 0);
    }

    pub(crate) fn begin(&mut self, doing: impl Into<String>) {
        self.doing = doing.into();
        (self.tell)(self.told, &self.doing);
    }

    /// `amount` more is done.
    pub(crate) fn add(&mut self, amount: u64) {
        self.done += amount;
        // 100 is for who has a result.
        let percent = (self.done.saturating_mul(100) / self.total.max(1)).min(99) as u8;
        if percent > self.told {
            self.told = percent;
            (self.tell)(percent, &self.doing);
        }
    }
}
