//! Commands that create an instance or change its settings.

pub(crate) mod creation;
mod deletion;
pub(crate) mod settings;
pub(crate) mod specs;
