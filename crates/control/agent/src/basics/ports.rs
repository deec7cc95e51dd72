//! Chooses the ports of the agent and of its nodes: from a range that a firewall can name, or else any free ports.

use std::collections::BTreeMap;
use std::net::{IpAddr, TcpListener};
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

use base::NodeId;

/// The ports of a node. 0: the system chooses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NodePorts {
    /// For other nodes, proxies and the agent.
    pub node: u16,
    /// For clients that read from a replica.
    pub readers: u16,
}

/// The first port of the range is the agent's. Each node gets two neighbouring ports after it.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    range: Option<RangeInclusive<u16>>,
    /// A node binds its ports only some time after its start.
    reserved: Mutex<BTreeMap<u16, NodeId>>,
}

impl Ports {
    pub(crate) fn new(range: Option<RangeInclusive<u16>>) -> Ports {
        Ports { range, reserved: Mutex::default() }
    }

    pub(crate) fn of_agent(&self) -> Option<u16> {
        self.range.as_ref().map(|range| *range.start())
    }

    /// The ports for a node that is about to start. The node keeps its `last` port if that port is free.
    pub(crate) fn reserve(
        &self,
        node: NodeId,
        ip: IpAddr,
        last: Option<u16>,
    ) -> Result<NodePorts, String> {
        let is_free = |port: u16| TcpListener::bind((ip, port)).is_ok();
        let Some((first, end)) = self.range.clone().map(RangeInclusive::into_inner) else {
            return Ok(NodePorts {
                node: last.filter(|port| is_free(*port)).unwrap_or(0),
                readers: 0,
            });
        };
        self.release(node);
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let pairs = (first..end).skip(1).step_by(2);
        let mut choices = pairs.clone().filter(|port| Some(*port) == last).chain(pairs);
        let port = choices
            .find(|port| !reserved.contains_key(port) && is_free(*port) && is_free(port + 1))
            .ok_or_else(|| {
                format!("no two ports of {first}-{end} are free at {ip}: widen --ports")
            })?;
        reserved.insert(port, node);
        Ok(NodePorts { node: port, readers: port + 1 })
    }

    pub(crate) fn release(&self, node: NodeId) {
        self.reserved.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, it| *it != node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_the_range_until_it_is_full() {
        let (ip, ports) = (IpAddr::from([127, 0, 74, 1]), Ports::new(Some(7400..=7406)));
        let _other_program = TcpListener::bind((ip, 7402)).unwrap();
        let reserve = |node, last| ports.reserve(NodeId(node), ip, last).map(|it| it.node);
        assert_eq!(reserve(1, Some(7405)), Ok(7405));
        assert_eq!(reserve(2, Some(40_000)), Ok(7403));
        assert_eq!(reserve(2, Some(7403)), Ok(7403));
        assert!(reserve(3, Some(7405)).unwrap_err().contains("widen --ports"));
        ports.release(NodeId(1));
        assert_eq!(reserve(3, None), Ok(7405));
    }
}
