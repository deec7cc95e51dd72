//! Authentication at a config server: identifies the caller of a request, and manages users, sessions and tokens.
//!
//! ```text
//!   headers --> Claim --identify--> Actor: role, instances            every request
//!   password | link | OpenID Connect --> sessions --commit--> cookie   sign-in
//! ```
//!
//! This crate has no HTTP server: the handlers in `control` parse requests and call these functions. The stored data
//! and its commands are in `planner::users`.
//!
//! Invariants
//! - The state holds only hashes of passwords, session cookies, links and tokens.
//! - Every check of a password or a link counts against the rate limit of the caller's address.

mod actor;
pub mod approvals;
mod attempts;
pub mod claim;
pub mod openid;
mod passwords;
mod secrets;
mod server;
mod service;
pub mod sessions;
pub mod tokens;
pub mod users;

pub use actor::{Actor, forbidden};
pub use secrets::{hash_of, is_same_secret};
pub use server::ConfigServer;
pub use service::Auth;
