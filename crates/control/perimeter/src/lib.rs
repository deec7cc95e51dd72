//! Connections between a config server and programs outside of the cluster.
//!
//! - [`inbound`]: limits for unauthenticated clients of the REST, Sentinel and DNS ports.
//! - [`outbound`]: the HTTP client for webhooks and OpenID Connect providers.
//! - [`throttle`]: warnings that such programs cause, without a flood in the log.

pub mod inbound;
pub mod outbound;
pub mod throttle;
