//! Settings, clocks, counters, sockets and files. Nothing here knows a key or a client.

pub(crate) mod barrier;
pub mod boot;
pub(crate) mod clock;
pub mod config;
pub(crate) mod disk_stall;
pub mod holds;
pub(crate) mod input;
pub mod latency;
pub mod limits;
pub mod listeners;
pub mod logging;
pub(crate) mod oom;
pub mod outcome;
pub(crate) mod pacer;
pub mod process;
pub(crate) mod queued;
pub(crate) mod refusals;
pub mod slowlog;
pub mod stats;
pub mod stopper;
pub(crate) mod tls_reload;
