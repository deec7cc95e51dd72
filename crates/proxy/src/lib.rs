//! The proxy: one address in front of an instance with several shards. It has no data and decides nothing.
//!
//! ```text
//!   agent --POLLUX--> AgentPort --View--> Hub <--a look each turn-- Worker, Worker, ...
//!
//!   clients --requests--> Worker --one link a shard--> nodes
//!           <--replies, in order--        <-----------
//! ```
//!
//! `docs/design/cluster.md` says what it hears and tells. `split` turns a command over several shards into parts and their replies
//! into one, `prober` notices when the proxy is cut off, and `worker` does everything else.

mod agent_port;
mod client;
mod commands;
mod conf;
mod env;
mod hub;
mod link;
mod map;
mod metrics;
mod order;
mod pending;
mod prober;
mod process;
mod relay;
mod request;
mod routing;
mod scripts;
mod settings;
mod split;
mod tls;
mod worker;

pub use conf::{Conf, ConfError};
pub use process::{Proxy, ProxyError, Stopper};
