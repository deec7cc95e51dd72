//! [`Node`](node::Node), and the code that needs several of its parts, such as INFO and the write gate.

pub(crate) mod accounting;
pub(crate) mod bus;
pub mod handler;
pub mod info;
pub(crate) mod instance;
pub(crate) mod metrics;
pub mod node;
pub(crate) mod unserved;
pub(crate) mod write_gate;
