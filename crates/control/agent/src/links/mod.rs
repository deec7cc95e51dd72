//! What the agent says to a node or a proxy: configuration files, the connection, orders and settings.

pub(crate) mod access;
pub(crate) mod conf_files;
pub(crate) mod conversation;
pub(crate) mod link;
pub(crate) mod moves;
pub(crate) mod obey;
pub(crate) mod settings;
