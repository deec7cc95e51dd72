//! The decisions of a restore. Pure. `crate::restore::recovery` handles the data itself.

mod erasure;
pub mod file;
mod in_place;
mod inheritance;
mod keys;
pub mod lost;
pub mod model;
mod plans;
pub mod recovery;
pub mod recycle_bin;
pub(crate) mod state;

pub use erasure::erasure;
pub use in_place::{Resize, awaits_resize, has_lapsed, resize, why_not_switched};
pub(crate) use in_place::{has_same_proxies, proxy_homes, rehome_proxy};
pub use inheritance::{Inheritance, inheritance};
pub use keys::{add_memory, misfit};
pub use plans::{align, align_cuts, has_each_slot_once, keep_one_timeline, notes};
