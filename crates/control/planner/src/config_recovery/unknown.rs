//! Nodes that hosts have and the state does not know: those of an instance that was created after the backup which is now the
//! state, or of a host that was taken for lost. They may hold the only copy of their data, so a person decides about them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;

use crate::observed::Observed;
use crate::state::State;

/// Such nodes, each with its host, by the instance that they belong to. By their own names where no agent knows the instance, or another
/// one has its name.
pub fn nodes(desired: &State, observed: &Observed) -> BTreeMap<String, BTreeMap<NodeId, String>> {
    let mut found: BTreeMap<String, BTreeMap<NodeId, String>> = BTreeMap::new();
    for (host, seen) in &observed.hosts {
        let recycled = desired.deleted_on(host).flat_map(|(_, gone)| &gone.nodes);
        let recycled: BTreeSet<NodeId> = recycled.map(|node| node.id).collect();
        for (id, instance) in &seen.nodes {
            // It becomes a node of its shard in a moment.
            let is_adopted = || {
                let stray = observed.strays.get(id);
                stray.is_some_and(|stray| desired.shards.contains_key(&stray.shard))
            };
            // Deleted ones are removed by their hosts.
            if desired.nodes.contains_key(id)
                || recycled.contains(id)
                || desired.deleted_nodes.get(id) == Some(host)
                || is_adopted()
            {
                continue;
            }
            let instance = instance.clone().filter(|name| !desired.instances.contains_key(name));
            let name = instance.unwrap_or_else(|| id.to_string());
            found.entry(name).or_default().insert(*id, host.clone());
        }
    }
    found
}

/// What a person should know of them.
pub(crate) fn concerns(desired: &State, observed: &Observed) -> Vec<String> {
    nodes(desired, observed).iter().map(|(name, nodes)| concern(name, nodes)).collect()
}

/// The same of those with this name, which no new instance can have meanwhile.
pub fn refusal(desired: &State, observed: &Observed, name: &str) -> Option<String> {
    nodes(desired, observed).get(name).map(|nodes| concern(name, nodes))
}

fn concern(name: &str, nodes: &BTreeMap<NodeId, String>) -> String {
    let places: Vec<String> =
        nodes.iter().map(|(node, host)| format!("{node} on host {host}")).collect();
    format!(
        "the config servers do not know {name}, which has data ({}), and do not look after it: restore a newer backup of them, or \
         delete it with its data: `pollux instance delete {name} --yes`",
        places.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use api::HostReport;
    use base::{ClusterId, Tick, UnixMs};
    use serde_json::json;

    use super::*;
    use crate::orders::removals;
    use crate::state::{Command, Proposal};

    /// Host `b` has data of `late`, of a node whose instance it does not know, and of one that it has removed.
    fn report() -> HostReport {
        let node = |id: u32, process: &str, instance: Option<&str>| json!({"node": NodeId(id), "process": {"is": process}, "instance": instance});
        let report = json!({
            "cluster": ClusterId(1), "host": "b", "agent": {"start": 1, "pid": 1, "seq": 1},
            "nodes": [
                node(4, "absent", Some("late")), node(5, "absent", None), node(6, "removed", None),
            ],
        });
        serde_json::from_value(report).expect("a report")
    }

    #[test]
    fn data_that_the_state_does_not_know_is_named_until_a_person_gives_it_up() {
        let (mut desired, mut observed) = (State::default(), Observed::new(Tick(0)));
        observed.accept(ClusterId(1), &desired, &report(), Tick(0)).expect("a good report");
        let names = |desired: &State| nodes(desired, &observed).into_keys().collect::<Vec<_>>();
        assert_eq!(names(&desired), ["late", "node-5"]);
        let why = refusal(&desired, &observed, "late").expect("the name is taken");
        assert!(why.contains("node-4 on host b") && why.contains("instance delete late"), "{why}");
        assert_eq!(refusal(&desired, &observed, "other"), None);
        assert!(removals(&desired, &report()).is_empty());

        let nodes = nodes(&desired, &observed).remove("late").expect("found above");
        let command = Command::GiveUpNodes { name: "late".into(), nodes };
        desired.apply(&Proposal { at: UnixMs(1), command }).expect("to give them up");
        assert_eq!(names(&desired), ["node-5"]);
        let removed: Vec<NodeId> =
            removals(&desired, &report()).iter().map(|order| order.node).collect();
        assert_eq!(removed, [NodeId(4)]);
    }
}
