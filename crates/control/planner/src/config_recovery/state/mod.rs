//! Commands that bring an old state up to date.

pub(crate) mod after_loss;
pub(crate) mod recall;
pub(crate) mod takeover;
