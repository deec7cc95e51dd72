//! Commands that add and remove nodes, proxies and endpoints.

pub(crate) mod endpoints;
pub(crate) mod nodes;
pub(crate) mod proxies;
