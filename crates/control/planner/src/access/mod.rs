//! Which clients may connect to an instance.

pub mod model;
mod plan;
pub(crate) mod state;

pub(crate) use plan::lockout;
pub use plan::{
    AccessNews, change, for_agent, group_change, group_list, has_password, is_followed, shown,
};
