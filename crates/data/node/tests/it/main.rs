//! The data node over real loopback sockets.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod access;
mod busy;
mod channels;
mod classes;
mod clock;
mod counted;
mod cuts;
mod differential;
mod digest;
mod dump;
mod durability;
mod feeds;
mod forms;
#[cfg(debug_assertions)]
mod freeing;
mod handover;
mod hostile;
mod hostile_bytes;
mod idempotence;
mod images;
mod import;
mod interop;
mod known_flaws;
mod laggards;
mod liar;
mod memory;
mod metadata;
mod metrics;
mod monitor;
mod moves;
mod obey;
mod pace;
mod peers;
mod pipeline;
mod recovery;
mod regions;
mod replication;
mod returning;
mod save;
mod script;
mod scrub;
mod search;
mod secure;
mod server;
mod settings;
mod shard;
mod sharded;
mod synchronization;
mod tls;
mod told;
mod tools;
mod top_keys;
mod transcript;
mod uses;

#[global_allocator]
static ALLOCATOR: store::memory::CountingAllocator<std::alloc::System> =
    store::memory::CountingAllocator(std::alloc::System);
