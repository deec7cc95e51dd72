//! End to end: `pollux up` with real clients. Each test has a directory and ports of its own.

mod backup;
mod clients;
mod cluster;
mod config_servers;
mod damage;
mod disk;
mod drills;
mod durability;
mod failover;
mod full_sync;
mod hosts;
mod import;
mod import_operation;
mod names;
mod network;
mod operate;
mod refusals;
mod regions;
mod restart;
mod restore;
mod routed;
mod sentinel;
mod serve;
mod settings;
mod specs;
mod switchover;
mod takeover;
mod trust;
mod verify;
mod vip;
mod zones;

use super::POLLUX;
