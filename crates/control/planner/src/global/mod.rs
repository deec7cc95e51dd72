//! Global instances: which regions are members, and what the shards of this region are to do about it.
//!
//! ```text
//!   other leaders --Message--> SeenRegions --plan--> GlobalChange --Raft--> Global --orders--> agents
//!                 <--Message-- report <---- reports of masters and channels <--------------------'
//! ```
//!
//! Regions are separate clusters. Each keeps a copy of the [`Roster`](roster::Roster), and copies merge without conflict.
//! docs/internals/design/global-control.md explains the steps.
//!
//! Invariants
//! - A member is retired only when all active members hold its seal and have the same writes of it.
//! - A new timeline begins only when all active members hold its admission.
//! - Members do not change in the order of a shard while slots move.
//! - A region that the others have sealed keeps its order, so its stamps still say what it has written.
//! - A retired member stays in the order until no shard counts that member.
//! - A removed region refuses writes of shared keys until a user lets it join again or leave.

pub mod actions;
mod health;
pub mod kept_log;
mod members;
pub mod message;
pub mod model;
pub mod old_keys;
pub mod orders;
pub mod phase;
pub mod plan;
pub mod progress;
pub mod report;
pub mod restores;
pub mod roster;
pub mod seen;
pub(crate) mod shut_out;
mod state;
pub mod view;
