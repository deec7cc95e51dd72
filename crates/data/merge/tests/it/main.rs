//! Regions behind the crate's public interface, on real stores.
#![allow(
    clippy::unwrap_used,
    reason = "the node and the simulation are test code outside of test functions"
)]

mod channels;
mod commands;
mod conflicts;
mod groups;
mod node;
mod one_key;
mod patches;
mod simulation;
mod trio;

/// The simulation spends a fifth of its time in the system's allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
