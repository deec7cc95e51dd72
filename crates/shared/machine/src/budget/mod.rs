//! The budget of a host: how its nodes and archives share what it has.

pub mod disk;
