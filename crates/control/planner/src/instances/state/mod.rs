//! Commands that create an instance or change its settings.

pub(crate) mod creation;
mod deletion;
mod labels;
pub(crate) mod settings;
pub(crate) mod specs;
