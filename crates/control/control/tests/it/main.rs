//! Config servers in this process, asked over HTTP as agents and people ask them.

mod access;
mod alarms;
mod answers;
mod browse;
mod cluster_of_three;
mod console;
mod feeds;
mod global;
mod identity;
mod metrics;
mod operations;
mod people;
mod records;
mod recovery;
mod rest;
mod schema;
mod sentinel;
mod shard;
mod sharded;
mod specs;
mod trust;
mod world;
