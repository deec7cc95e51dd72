//! Who may connect to instances: the rules go from the config servers to nodes and proxies, and to a file for the next start.
//!
//! ```text
//!   orders { access } --Rules--> access.json
//!                        '--> POLLUX ACCESS <JSON> --> node, proxy        before it takes its first client
//! ```
//!
//! Lists may be long. So they are sent and written down only when they change, and the orders keep nothing but their versions.
//!
//! Invariant: a new process gets neither a role nor an endpoint before it goes by the rules of its instance.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use api::{AccessRules, HostOrders, NodeRole, NodeState};
use protocol::Verb;

use crate::links::link::{Link, LinkError};
use crate::links::obey::in_words;

const ACCESS_FILE: &str = "access.json";

/// The rules that this host holds.
#[derive(Debug)]
pub(crate) struct Rules {
    file: PathBuf,
    /// By instance.
    held: BTreeMap<String, Arc<AccessRules>>,
    /// Those of instances for which nobody has set any.
    first: Arc<AccessRules>,
}

impl Rules {
    /// Those of an earlier life. `dir`: the agent's own directory.
    pub(crate) fn open(dir: &Path) -> Rules {
        let file = dir.join(ACCESS_FILE);
        let held = load(&file).unwrap_or_else(|error| {
            tracing::warn!(%error, file = %file.display(), "access rules cannot be read; waiting for new ones");
            BTreeMap::new()
        });
        let held = held.into_iter().map(|(name, rules)| (name, Arc::new(rules))).collect();
        Rules { file, held, first: Arc::default() }
    }

    /// Takes the rules out of new orders, which keep the versions.
    pub(crate) fn take(&mut self, orders: &mut HostOrders) {
        let new = std::mem::take(&mut orders.access);
        let mut is_news = !new.is_empty();
        for (name, rules) in new {
            orders.same_access.insert(name.clone(), rules.version);
            self.held.insert(name, Arc::new(rules));
        }
        let before = self.held.len();
        self.held.retain(|name, _| orders.same_access.contains_key(name));
        is_news |= self.held.len() != before;
        if is_news && let Err(error) = self.save() {
            tracing::error!(%error, file = %self.file.display(), "access rules not saved");
        }
    }

    fn save(&self) -> io::Result<()> {
        let held: BTreeMap<&String, &AccessRules> =
            self.held.iter().map(|(name, rules)| (name, &**rules)).collect();
        base::file::replace(&self.file, &serde_json::to_vec(&held)?)
    }

    /// For the report: what is not sent again.
    pub(crate) fn versions(&self) -> BTreeMap<String, u64> {
        self.held.iter().map(|(name, rules)| (name.clone(), rules.version)).collect()
    }

    /// What processes of the instance are to go by. `None`: it is still to come.
    pub(crate) fn of(
        &self,
        orders: Option<&HostOrders>,
        instance: &str,
    ) -> Option<Arc<AccessRules>> {
        match orders?.same_access.get(instance) {
            None => Some(Arc::clone(&self.first)),
            Some(version) => {
                self.held.get(instance).filter(|rules| rules.version == *version).cloned()
            }
        }
    }
}

fn load(file: &Path) -> io::Result<BTreeMap<String, AccessRules>> {
    match fs::read(file) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

/// What one process of a node was told; forgotten with the process.
#[derive(Debug, Default)]
pub(crate) struct Told {
    rules: Option<Arc<AccessRules>>,
    /// Why it does not go by them.
    problem: Option<String>,
}

/// Whether a node can go on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    /// It may have a role. With a problem, if there is one.
    Ready(Option<String>),
    /// It has no role yet, and would take clients that may not connect. With the reason.
    Waits(String),
}

impl Told {
    /// Makes the node go by the rules. A long list takes effect a moment later, and its state tells when.
    pub(crate) async fn tend(
        &mut self,
        link: &mut Link,
        rules: Option<&Arc<AccessRules>>,
        state: &NodeState,
    ) -> Result<Standing, LinkError> {
        let is_new = state.role == NodeRole::None;
        let Some(rules) = rules else {
            let text = "it is not known yet who may connect to its instance";
            return Ok(if is_new {
                Standing::Waits(text.to_owned())
            } else {
                Standing::Ready(None)
            });
        };
        let Some(held) = state.access else {
            // One that an earlier version has started goes on as it is.
            let text = "it is of an older version, and lets everybody connect: start it again";
            return Ok(Standing::Ready((rules.version > 0).then(|| text.to_owned())));
        };
        if held == rules.version {
            return Ok(Standing::Ready(None));
        }
        if self.rules.as_ref() != Some(rules) {
            let json = serde_json::to_string(&**rules).expect("rules are plain data");
            self.problem = match link.order(Verb::Access, &[&json]).await {
                Ok(()) => None,
                Err(LinkError::Refused(why)) => Some(in_words(&why)),
                Err(error) => return Err(error),
            };
            let (version, networks) = (rules.version, rules.networks.len());
            tracing::info!(node = %state.node, version, networks, problem = self.problem, "access rules told");
            self.rules = Some(Arc::clone(rules));
        }
        Ok(match self.problem.clone() {
            Some(why) if is_new => Standing::Waits(why),
            problem => Standing::Ready(problem),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn orders(rest: &serde_json::Value) -> HostOrders {
        let mut orders =
            json!({"revision": 1, "cluster": base::ClusterId(1), "secret": "", "nodes": []});
        for (name, value) in rest.as_object().unwrap() {
            orders[name] = value.clone();
        }
        serde_json::from_value(orders).unwrap()
    }

    fn rules(version: u64) -> serde_json::Value {
        json!({"version": version, "networks": ["10.0.0.0/8"], "limits": {}})
    }

    #[test]
    fn rules_hold_after_a_restart_without_config_servers() {
        let dir = tempfile::tempdir().unwrap();
        let mut held = Rules::open(dir.path());
        let mut new = orders(&json!({"access": {"a": rules(7), "b": rules(8)}}));
        held.take(&mut new);
        assert!(new.access.is_empty(), "the file of the orders stays small");
        let again = Rules::open(dir.path());
        assert_eq!(again.versions(), BTreeMap::from([("a".into(), 7), ("b".into(), 8)]));
        assert_eq!(again.of(Some(&new), "a"), held.of(Some(&new), "a"));
        assert_eq!(again.of(Some(&new), "a").unwrap().version, 7);
        assert_eq!(again.of(Some(&new), "c").unwrap().version, 0, "it has none");
        assert_eq!(again.of(None, "a"), None);
    }

    #[test]
    fn what_is_still_true_is_not_sent_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut held = Rules::open(dir.path());
        held.take(&mut orders(&json!({"access": {"a": rules(7), "b": rules(8)}})));
        let mut new = orders(&json!({"same_access": {"a": 7}}));
        held.take(&mut new);
        assert_eq!(held.versions(), BTreeMap::from([("a".into(), 7)]));
        assert_eq!(held.of(Some(&new), "a").unwrap().networks.len(), 1);
        // The file was lost, and the config servers do not know it yet.
        let lost = Rules::open(&dir.path().join("elsewhere"));
        assert_eq!(lost.of(Some(&new), "a"), None, "nobody is let in before they are here");
    }
}
