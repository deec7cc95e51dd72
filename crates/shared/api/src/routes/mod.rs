//! Every route of the REST API, declared once.
//!
//! ```text
//!                        +--> config server: binds a handler, checks rule and scope
//!   pub const ...: Call -+--> client: `Client::call`
//!                        +--> OpenAPI document --> types of the console
//! ```
//!
//! "Add a REST resource" in docs/internals/development.md shows how to add a route.

mod alarms;
mod backups;
mod cluster;
mod data;
mod declaration;
mod global;
mod instances;
mod internal;
mod migration;
mod monitoring;
mod operations;
mod pages;
pub mod query;
mod takeover;
mod upgrade;
mod users;
mod zones;

pub use alarms::*;
pub use backups::*;
pub use cluster::*;
pub use data::*;
pub use declaration::{Call, Retry, Route, Rule, Scope, Untyped};
pub use global::*;
pub use instances::*;
pub use internal::*;
pub use migration::*;
pub use monitoring::*;
pub use operations::*;
pub use pages::*;
pub use takeover::*;
pub use upgrade::*;
pub use users::*;
pub use zones::*;
