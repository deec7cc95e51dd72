//! The operator's commands. Each sends requests to the config servers, and prints the responses.
//!
//! A command passes the error of a request on with `?`, and [`with_advice`] says what to do about that error.
//! `out::show` prints an answer as text or JSON, and [`watch`] waits for a change.

mod access;
mod advice;
mod alarm;
mod audit;
mod autoscale;
mod backup;
mod config;
mod connection;
mod consequences;
mod drill;
mod global;
mod health;
mod host;
mod import;
mod instance;
mod loader;
mod lost;
mod migrate;
mod operation;
mod origin;
mod package;
mod recover;
mod recycle_bin;
mod restore;
mod scale;
mod scratch;
mod sentinel;
mod set;
mod settings;
mod sharded;
mod spec;
mod status;
mod takeover;
mod top;
mod top_keys;
mod trust;
mod upgrade;
mod user;
mod verify;
pub(crate) mod watch;
mod zone;

pub(crate) use access::access;
pub(crate) use alarm::{alarm, notify};
pub(crate) use audit::{audit, events};
pub(crate) use backup::backup;
pub(crate) use config::config;
pub(crate) use connection::with_advice;
pub(crate) use drill::drill;
pub(crate) use global::global;
pub(crate) use health::health;
pub(crate) use host::host;
pub(crate) use instance::instance;
pub(crate) use migrate::migrate;
pub(crate) use operation::operation;
pub(crate) use recover::restore;
pub(crate) use settings::warn_if_closed;
pub(crate) use spec::spec;
pub(crate) use status::status;
pub(crate) use top::top;
pub(crate) use trust::trust;
pub(crate) use upgrade::upgrade;
pub(crate) use user::user;
pub(crate) use zone::zone;
