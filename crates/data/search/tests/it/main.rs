//! Tests of search through commands as words, on one shard and on several. A plain scan is the model.
#![allow(clippy::unwrap_used, reason = "helpers are test code outside of test functions")]

mod aggregations;
mod builds;
mod hybrid;
mod queries;
mod shards;
mod suggestions;
mod texts;
mod vectors;
