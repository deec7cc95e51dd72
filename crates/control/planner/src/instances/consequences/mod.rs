//! What stops working after a change of an instance, or becomes much more expensive.
//! Pure. See `docs/guides/instances.md`.
//!
//! ```text
//!   Shape before, Shape after --needs--> what to ask the nodes --> Workload
//!                             --check--> a sentence for each consequence, with its count
//! ```
//!
//! Invariants
//! - A consequence is a warning, never a refusal: a script that made the change before still makes the change.
//! - A rule names only what the instance really uses.

pub mod memory;
pub mod migration;
mod regions;
mod settings;
mod sharding;
#[cfg(test)]
mod tests;
mod workload;

use api::Edition;
use protocol::parameters::Values;
pub use settings::PARAMETERS;
pub use workload::{Keys, Workload};

use crate::global::model::Global;
use crate::state::State;

/// The properties of an instance that decide which commands work, and what they cost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shape {
    pub has_proxies: bool,
    pub shards: usize,
    pub values: Values,
    /// `None`: the instance is not global.
    pub sharing: Option<Sharing>,
}

/// How a region shares its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sharing {
    /// Empty: all keys.
    pub patterns: Vec<String>,
    pub is_read_only: bool,
}

impl Shape {
    /// The shape that the instance has, or is on the way to.
    pub fn of(state: &State, name: &str) -> Option<Shape> {
        let instance = state.instances.get(name)?;
        Some(Shape {
            has_proxies: state.becomes(instance).unwrap_or(instance.edition) == Edition::Cluster,
            shards: super::fit::parts(state, instance).values().filter(|slots| **slots > 0).count(),
            values: Values::with(&state.params_of_nodes(instance)).0,
            sharing: state.globals.get(name).map(Sharing::of),
        })
    }
}

impl Sharing {
    pub fn of(global: &Global) -> Sharing {
        Sharing { patterns: global.keys.clone(), is_read_only: global.is_read_only() }
    }
}

/// How much of the [`Workload`] a check reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Needs {
    Nothing,
    CommandsAndClients,
    KeysToo,
}

pub fn needs(before: &Shape, after: &Shape) -> Needs {
    let is_changed = |name: &&str| before.values.text(name) != after.values.text(name);
    let is_reshaped = before.has_proxies != after.has_proxies
        || before.shards == 1 && after.shards > 1
        || before.sharing != after.sharing;
    if before.sharing.is_none() && after.sharing.is_some() {
        Needs::KeysToo
    } else if is_reshaped || PARAMETERS.iter().any(is_changed) {
        Needs::CommandsAndClients
    } else {
        Needs::Nothing
    }
}

/// A sentence for each thing that stops working or gets much dearer, and for each part that could not be checked.
pub fn check(before: &Shape, after: &Shape, workload: &Workload) -> Vec<String> {
    let change = Change { before, after, workload };
    let found = [change.of_regions(), change.of_sharding(), change.of_settings()];
    found.into_iter().flatten().chain(workload.unchecked.iter().cloned()).collect()
}

#[derive(Clone, Copy)]
struct Change<'a> {
    before: &'a Shape,
    after: &'a Shape,
    workload: &'a Workload,
}

/// `1 client`, `12,000 clients`.
pub fn counted(count: u64, noun: &str) -> String {
    let digits = count.to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    format!("{} {noun}{}", Vec::from_iter(groups).join(","), if count == 1 { "" } else { "s" })
}
