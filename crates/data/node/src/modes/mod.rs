//! The two kinds of process that run a node: a standalone server, and a member of an instance.

pub mod member;
pub mod standalone;
