//! Commands that create an instance or change its settings.

pub(crate) mod creation;
pub(crate) mod settings;
pub(crate) mod specs;
