//! Both ends of the link between the nodes of a shard: a master sends its log and snapshots to its replicas.
//!
//! ```text
//!   master                                                                          replica
//!
//!   log ---> executor or sender thread --records, snapshots--> link thread --[ events ]--> executor
//!   checkpoints --> SnapshotQueue --^                                                         |
//!   Replicas <--- executor <------------ acknowledgements ------------------------------------'
//! ```
//!
//! The executors send and read short messages themselves, without waiting. Threads do the work that takes long, and keep a link
//! alive while an executor is busy.
//!
//! What follows from a role is decided by the node: when a replica connects, what it does with a snapshot, when its
//! log is cut. Nodes of different shards speak with each other as well: one copies [`slots`] of another, and messages go
//! to subscribers everywhere by the [`bus`].
//!
//! Invariants
//! - The executors of both nodes never wait for a socket or a disk here.
//! - Everything that a peer can make grow is bounded.
//! - Clocks are passed in ([`clocks::Clocks`]), so a simulation can run both ends in one thread.

mod acks;
pub mod bus;
pub mod clocks;
mod feed;
pub mod handshake;
pub mod image_pipe;
pub mod link;
pub mod listener;
mod pace;
pub mod partial_image;
pub mod progress;
pub mod promises;
pub mod protocol;
pub mod replicas;
pub mod sender;
pub mod slots;
pub mod snapshot_queue;
pub mod throttle;
