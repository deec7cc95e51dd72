//! What an instance has, by what its nodes and proxies have.

use std::collections::BTreeMap;

use base::metric::{Kind, Metric, Whole};
use metrics::UNKNOWN;
use planner::state::{Instance, State};

use super::row::{self, Row};

/// Rows of one second, by subject.
pub(super) type Rows = BTreeMap<String, Row>;

/// The processes of an instance that have told something, by what they do.
struct Parts<'a> {
    masters: Vec<&'a Row>,
    replicas: Vec<&'a Row>,
    proxies: Vec<&'a Row>,
    /// Clients come to proxies alone.
    has_proxies: bool,
    /// The master of a shard is missing, or has told nothing.
    lacks_master: bool,
}

/// A row for each instance of which there is one of a process.
pub(super) fn instances(state: &State, rows: &Rows) -> Vec<(String, Row)> {
    let whole = |instance: &Instance| {
        let parts = Parts::of(state, instance, rows);
        let is_silent = parts.all().next().is_none();
        (!is_silent).then(|| (format!("instance/{}", instance.name), parts.together()))
    };
    state.instances.values().filter_map(whole).collect()
}

impl<'a> Parts<'a> {
    fn of(state: &State, instance: &Instance, rows: &'a Rows) -> Parts<'a> {
        let (mut masters, mut replicas, mut lacks_master) = (Vec::new(), Vec::new(), false);
        for shard in instance.shards.iter().filter_map(|id| state.shards.get(id)) {
            let master = shard.mastership.holder().map(|(node, _)| node);
            let mut has_told = false;
            for node in &shard.nodes {
                let Some(row) = rows.get(&node.to_string()) else { continue };
                if Some(*node) == master {
                    has_told = true;
                    masters.push(row);
                } else {
                    replicas.push(row);
                }
            }
            // One without slots is being made, or goes.
            lacks_master |= !has_told && !shard.slots.is_empty();
        }
        let proxies = state.proxies_of(&instance.name);
        let proxies = proxies.filter_map(|proxy| rows.get(&proxy.id.to_string())).collect();
        let has_proxies = state.proxies_of(&instance.name).next().is_some();
        Parts { masters, replicas, proxies, has_proxies, lacks_master }
    }

    fn all(&self) -> impl Iterator<Item = &'a Row> {
        self.masters.iter().chain(&self.replicas).chain(&self.proxies).copied()
    }

    fn together(&self) -> Row {
        let mut together = row::empty();
        for (metric, places) in row::all() {
            for place in places {
                together[place] = self.number(metric, place);
            }
        }
        together
    }

    fn number(&self, metric: &Metric, place: usize) -> u64 {
        match metric.whole {
            Whole::Sum => sum(self.all(), place),
            Whole::SumAtEndpoint if self.has_proxies => sum(self.proxies.iter().copied(), place),
            // While another node becomes master there are not fewer keys: nobody knows how many.
            Whole::SumOfMasters | Whole::SumAtEndpoint
                if self.lacks_master && metric.kind == Kind::Gauge =>
            {
                UNKNOWN
            }
            Whole::SumOfMasters | Whole::SumAtEndpoint => sum(self.masters.iter().copied(), place),
            Whole::Highest => self.all().map(|row| row[place]).max().unwrap_or(0),
            // What the instance alone has is put there by others.
            Whole::None if metric.of.contains('i') => UNKNOWN,
            Whole::None => 0,
        }
    }
}

fn sum<'a>(rows: impl Iterator<Item = &'a Row>, place: usize) -> u64 {
    rows.fold(0, |sum, row| sum.saturating_add(row[place]).min(UNKNOWN - 1))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn state(proxies: bool, master: &str) -> State {
        let mastership = match master {
            "" => json!("Vacant"),
            node => json!({"Held": {"node": node, "process": {"pid": 1, "started": 1}}}),
        };
        let mut state = State::default();
        let instance = json!({"name": "shop", "edition": "standard", "endpoint": "host:1", "params": {},
            "shards": ["shard-1"], "deleting": false});
        let shard = json!({"id": "shard-1", "instance": "shop", "epoch": 1, "mastership": mastership,
            "in_sync": ["node-1"], "nodes": ["node-1", "node-2"], "hash_seed": 0});
        let instance = serde_json::from_value(instance).expect("an instance");
        state.instances.insert("shop".to_owned(), instance);
        let shard = serde_json::from_value(shard).expect("a shard");
        state.shards.insert(base::ShardId(1), shard);
        if proxies {
            let proxy = json!({"id": "proxy-1", "instance": "shop", "host": "a"});
            let proxy = serde_json::from_value(proxy).expect("a proxy");
            state.proxies.insert(base::ProxyId(1), proxy);
        }
        state
    }

    /// Of one instance, where node-1 has 1 of everything, node-2 has 10, and proxy-1 has 100.
    fn check(proxies: bool, master: &str, expect: &[(&str, Option<u64>)]) {
        let rows = [("node-1", 1_u64), ("node-2", 10), ("proxy-1", 100)];
        let rows =
            rows.map(|(name, number)| (name.to_owned(), vec![number; row::empty().len()].into()));
        let found = instances(&state(proxies, master), &Rows::from(rows));
        let [(name, row)] = &found[..] else { panic!("{} instances", found.len()) };
        assert_eq!(name, "instance/shop");
        for (name, number) in expect {
            let place = row::place(name).expect("a metric");
            assert_eq!(row[place], number.unwrap_or(UNKNOWN), "{name}, master {master:?}");
        }
    }

    #[test]
    fn an_instance_has_what_its_clients_see() {
        check(
            false,
            "node-1",
            &[
                ("commands_read", Some(1)),
                ("latency_read_us/7", Some(1)),
                ("clients", Some(1)),
                ("keys", Some(1)),
                ("hits", Some(11)),
                ("replica_lag_ms", Some(10)),
                ("cpu_us", Some(11)),
                ("archive_lag_ms", None),
            ],
        );
        check(
            true,
            "node-2",
            &[("commands_read", Some(100)), ("keys", Some(10)), ("cpu_us", Some(111))],
        );
        check(false, "", &[("keys", None), ("clients", None), ("commands_read", Some(0))]);
        assert!(instances(&state(false, "node-1"), &Rows::new()).is_empty());
    }
}
