//! Commands that add and remove nodes, proxies and endpoints.

pub(crate) mod endpoints;
mod facts;
pub(crate) mod nodes;
pub(crate) mod proxies;
