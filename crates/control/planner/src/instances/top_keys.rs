//! Questions for the top keys of an instance: which nodes are to answer, and what they say together.
//!
//! ```text
//!   people --ask--> Questions --wanted--> orders of the hosts --> nodes
//!          <- hot, big --     <--hear---- answers <----------------'
//! ```
//!
//! The leader remembers them for some seconds; they are no part of the state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{BigKey, BigKeys, HotKey, HotKeys, TopKeys, TopKeysAnswer};
use base::{NodeId, Tick, UnixMs};

use crate::state::{Shard, State};

/// Who asks so soon after somebody else gets the same answers, ms: nodes are not asked more often.
const SHARED_MS: u64 = 1_000;
/// Question and answers are forgotten after this, ms.
const KEPT_MS: u64 = 10_000;

#[derive(Clone, Debug, Default)]
pub struct Questions {
    /// The newest one for each instance.
    asked: BTreeMap<String, Question>,
    /// The newest answer of each node, with the number of its question.
    answers: BTreeMap<NodeId, (u64, TopKeys)>,
}

#[derive(Clone, Copy, Debug)]
struct Question {
    number: u64,
    at: Tick,
}

impl Questions {
    /// Asks the nodes of an instance, and returns the number of the question. `time`: what the wall clock shows.
    pub fn ask(&mut self, instance: &str, now: Tick, time: UnixMs) -> u64 {
        let last = self.asked.get(instance);
        if let Some(last) = last.filter(|last| now.ms_since(last.at) < SHARED_MS) {
            return last.number;
        }
        // Another leader may have asked before, and nodes answer each number once.
        let number = time.0.max(last.map_or(0, |last| last.number) + 1);
        self.asked.insert(instance.to_owned(), Question { number, at: now });
        number
    }

    /// Nodes of a host that are to answer, each with the number of its question.
    pub fn wanted(&self, state: &State, host: &str) -> BTreeMap<NodeId, u64> {
        let is_new = |node: NodeId| {
            let question = self.asked.get(&state.shard_of(node)?.instance)?;
            (!self.has_answered(node, question.number)).then_some((node, question.number))
        };
        state.nodes_of(host).filter_map(|node| is_new(node.id)).collect()
    }

    /// A host passes on what a node has answered. What nobody has asked for is left out.
    pub fn hear(&mut self, state: &State, host: &str, answer: TopKeysAnswer) {
        let TopKeysAnswer { node, number, keys } = answer;
        if self.wanted(state, host).get(&node) == Some(&number) {
            self.answers.insert(node, (number, keys));
        }
    }

    pub(crate) fn forget(&mut self, state: &State, now: Tick) {
        self.asked.retain(|_, question| now.ms_since(question.at) < KEPT_MS);
        let asked = &self.asked;
        self.answers.retain(|node, _| {
            state.shard_of(*node).is_some_and(|shard| asked.contains_key(&shard.instance))
        });
    }

    fn has_answered(&self, node: NodeId, number: u64) -> bool {
        self.answers.get(&node).is_some_and(|(answered, _)| *answered >= number)
    }

    /// Nodes of the instance that have not answered this question, or a later one.
    pub fn silent(&self, state: &State, instance: &str, number: u64) -> Vec<NodeId> {
        let nodes = shards(state, instance).flat_map(|shard| &shard.nodes).copied();
        nodes.filter(|node| !self.has_answered(*node, number)).collect()
    }

    /// What was answered to this question, or a later one.
    fn answers<'a>(
        &'a self,
        state: &'a State,
        instance: &'a str,
        number: u64,
    ) -> impl Iterator<Item = (&'a Shard, NodeId, &'a TopKeys)> {
        shards(state, instance).flat_map(move |shard| {
            let nodes = shard.nodes.iter().filter(move |node| self.has_answered(**node, number));
            nodes.map(move |node| (shard, *node, &self.answers[node].1))
        })
    }

    /// The keys that are used most. What replicas are asked for counts as well.
    pub fn hot(&self, state: &State, instance: &str, number: u64, limit: usize) -> HotKeys {
        let mut all: BTreeMap<(u16, &str), HotKey> = BTreeMap::new();
        for (shard, _, keys) in self.answers(state, instance, number) {
            // A node says the same of a key in both lists.
            let lists = keys.hot.by_ops.iter().chain(&keys.hot.by_bytes);
            let own: BTreeMap<(u16, &str), &HotKey> =
                lists.map(|key| ((key.db, key.key.as_str()), key)).collect();
            for (name, key) in own {
                let nothing = || HotKey {
                    shard: Some(shard.id),
                    ops_per_second: 0.0,
                    bytes_per_second: 0.0,
                    ..key.clone()
                };
                let sum = all.entry(name).or_insert_with(nothing);
                sum.ops_per_second = rounded(sum.ops_per_second + key.ops_per_second);
                sum.bytes_per_second = rounded(sum.bytes_per_second + key.bytes_per_second);
            }
        }
        let top = |measure: fn(&HotKey) -> f64| {
            let mut keys: Vec<&HotKey> = all.values().filter(|key| measure(key) > 0.0).collect();
            keys.sort_by(|a, b| measure(b).total_cmp(&measure(a)));
            keys.into_iter().take(limit).cloned().collect()
        };
        HotKeys {
            by_ops: top(|key| key.ops_per_second),
            by_bytes: top(|key| key.bytes_per_second),
            silent: self.silent(state, instance, number),
        }
    }

    /// The largest keys of all masters.
    pub fn big(&self, state: &State, instance: &str, number: u64, limit: usize) -> BigKeys {
        let answers = || self.answers(state, instance, number);
        let masters = || answers().filter(|(shard, node, _)| shard.master() == Some(*node));
        let top = |list: fn(&BigKeys) -> &Vec<BigKey>, measure: fn(&BigKey) -> u64| {
            let told = masters().flat_map(|(shard, _, keys)| {
                let shard = Some(shard.id);
                list(&keys.big).iter().map(move |key| BigKey { shard, ..key.clone() })
            });
            let mut told: Vec<BigKey> = told.collect();
            told.sort_by_key(|key| Reverse(measure(key)));
            told.truncate(limit);
            told
        };
        BigKeys {
            by_memory: top(|keys| &keys.by_memory, |key| key.memory_bytes),
            by_elements: top(|keys| &keys.by_elements, |key| key.elements),
            silent: self.silent(state, instance, number),
        }
    }
}

fn shards<'a>(state: &'a State, instance: &'a str) -> impl Iterator<Item = &'a Shard> {
    let ids = state.instances.get(instance).into_iter().flat_map(|instance| &instance.shards);
    ids.filter_map(|id| state.shards.get(id))
}

/// A sum of numbers with two digits behind the point has no more of them.
fn rounded(sum: f64) -> f64 {
    (sum * 100.0).round() / 100.0
}
