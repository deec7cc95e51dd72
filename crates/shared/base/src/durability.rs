//! What an acknowledged write has survived, and whose word it takes. Both planes speak of it: the config server names the
//! nodes that count, the master waits for them.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{NodeId, ParseIdError};

/// The promise of an instance to those who write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// The master has it. What its replicas had not yet may be lost with it.
    #[default]
    Async,
    /// Every node that may become master has it; nobody reads what not all of them have.
    Sync,
    /// As `Sync`, and at least two nodes have it: without a second one nothing is written.
    Strict,
}

impl Durability {
    /// Whether replies wait for other nodes.
    pub fn waits(self) -> bool {
        self != Durability::Async
    }
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Durability::Async => "async",
            Durability::Sync => "sync",
            Durability::Strict => "strict",
        })
    }
}

impl FromStr for Durability {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Durability, ParseIdError> {
        match text {
            "async" => Ok(Durability::Async),
            "sync" => Ok(Durability::Sync),
            "strict" => Ok(Durability::Strict),
            _ => Err(ParseIdError),
        }
    }
}

/// Whom a master counts with, as the config server said last.
///
/// Text form, four words: `version durability members joining`, nodes with commas between, `-` for none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InSyncSet {
    /// Grows with every change; 0: nothing was said.
    pub version: u64,
    pub durability: Durability,
    /// May become master. In order, the master itself among them.
    pub members: Vec<NodeId>,
    /// Are about to be members, as soon as the master has said that it counts with them.
    pub joining: Vec<NodeId>,
}

impl InSyncSet {
    /// Everybody whom the node `own` has to count with.
    pub fn others(&self, own: NodeId) -> impl Iterator<Item = NodeId> {
        self.members.iter().chain(&self.joining).copied().filter(move |node| *node != own)
    }

    /// The words of the text form.
    pub fn words(&self) -> [String; 4] {
        let list = |nodes: &[NodeId]| match nodes {
            [] => "-".to_owned(),
            _ => nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(","),
        };
        let (members, joining) = (list(&self.members), list(&self.joining));
        [self.version.to_string(), self.durability.to_string(), members, joining]
    }

    pub fn parse(words: [&str; 4]) -> Result<InSyncSet, ParseIdError> {
        let [version, durability, members, joining] = words;
        let list = |text: &str| match text {
            "-" => Ok(Vec::new()),
            _ => text.split(',').map(str::parse).collect::<Result<Vec<NodeId>, _>>(),
        };
        Ok(InSyncSet {
            version: version.parse().map_err(|_| ParseIdError)?,
            durability: durability.parse()?,
            members: list(members)?,
            joining: list(joining)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_round_trip_as_words() {
        let set = InSyncSet {
            version: 7,
            durability: Durability::Strict,
            members: vec![NodeId(1), NodeId(3)],
            joining: Vec::new(),
        };
        let words = set.words();
        assert_eq!(words, ["7", "strict", "node-1,node-3", "-"]);
        assert_eq!(InSyncSet::parse(words.each_ref().map(String::as_str)), Ok(set.clone()));
        assert_eq!(set.others(NodeId(1)).collect::<Vec<_>>(), [NodeId(3)]);
        for wrong in [["7", "always", "-", "-"], ["x", "sync", "-", "-"], ["7", "sync", "1", "-"]] {
            assert_eq!(InSyncSet::parse(wrong), Err(ParseIdError), "{wrong:?}");
        }
    }
}
