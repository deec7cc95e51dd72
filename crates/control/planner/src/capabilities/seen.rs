//! The capabilities that agents and nodes have reported to this leader.

use api::{Capabilities, Capability};
use base::NodeId;

use crate::observed::Observed;

impl Observed {
    /// `None`: the agent has not reported.
    pub fn agent_capabilities(&self, host: &str) -> Option<Capabilities> {
        let agent = &self.hosts.get(host)?.agent;
        Some(agent.capabilities.with_release_0_2(!agent.version.is_empty()))
    }

    /// `None`: the node has not answered its agent.
    pub fn node_capabilities(&self, node: NodeId) -> Option<Capabilities> {
        let state = self.nodes.get(&node)?.state.as_ref()?;
        Some(state.capabilities.with_release_0_2(state.takes_settings))
    }

    /// Whether the agent has reported, and lacks the capability.
    pub fn agent_lacks(&self, host: &str, capability: Capability) -> bool {
        self.agent_capabilities(host).is_some_and(|reported| !reported.has(capability))
    }
}
