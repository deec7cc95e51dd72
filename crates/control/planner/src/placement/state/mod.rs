//! Commands that add and remove nodes, proxies and endpoints.

pub(crate) mod endpoints;
mod facts;
pub(crate) mod moves;
mod nodes;
pub(crate) mod proxies;
