//! The changes as Redis' replication stream: commands in RESP, with a backlog.
//!
//! | change | is sent as |
//! |---|---|
//! | one effect | the command of `translate`, with absolute times, and without conditions that were met |
//! | a command with several effects, such as MSET or SUNIONSTORE | the client's original command (`quote`) |
//! | LMPOP, BZPOPMIN, SPOP, RESTORE, XADD with `~` | the command to which Redis rewrites it (`Stream::instead`) |
//! | a TTL of a field | a one-line script, which ignores the error of a server that lacks HPEXPIREAT |
//! | GEOSEARCHSTORE | ZADD, because distances differ in their last bits between C libraries |
//!
//! The test `forms` sends the same commands to a real server, and compares what the replicas of both receive.

pub(crate) mod backlog;
pub(crate) mod quote;
pub mod stream;
pub(crate) mod translate;
