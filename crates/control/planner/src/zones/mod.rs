//! Instances in two zones: the home zone has the masters, and the standby zone has a full copy.
//!
//! ```text
//!   failed_zones is empty    --zone failover b-->    failed_zones has a
//!   masters belong in a      <--zone failback---     masters belong in b
//! ```
//!
//! The state says only where masters belong. [`placement`](crate::placement) keeps the nodes in the two zones, and
//! [`mastership`](crate::mastership) moves the masters.
//!
//! Invariants
//! - No node of such an instance is added outside of its two zones, unless its data can be restored only there.
//! - The nodes of a lost zone are not replaced in the other zone, so they catch up from the log when their zone returns.

pub mod model;
pub mod plan;
mod state;
pub mod view;
