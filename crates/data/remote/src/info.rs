//! Reads the replies of INFO and CLUSTER NODES.

use std::net::IpAddr;

use base::SlotSet;

/// The reply of INFO.
#[derive(Clone, Debug, Default)]
pub struct Info(String);

/// A database that has keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Database {
    pub db: u16,
    pub keys: u64,
    /// Keys with a deadline.
    pub expires: u64,
}

impl From<String> for Info {
    fn from(text: String) -> Info {
        Info(text)
    }
}

impl Info {
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.trim().split_once(':'))
    }

    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields().find_map(|(found, value)| (found == name).then_some(value))
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// A part of a value such as `keys=5,expires=1`.
    pub fn part<'a>(value: &'a str, name: &str) -> Option<&'a str> {
        value.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
    }

    pub fn databases(&self) -> impl Iterator<Item = Database> {
        self.fields().filter_map(|(name, counts)| {
            let count = |name: &str| Info::part(counts, name)?.parse().ok();
            let db = name.strip_prefix("db")?.parse().ok()?;
            Some(Database { db, keys: count("keys")?, expires: count("expires").unwrap_or(0) })
        })
    }

    pub fn keys(&self) -> u64 {
        self.databases().map(|it| it.keys).fold(0, u64::saturating_add)
    }

    pub fn is_cluster(&self) -> bool {
        self.field("cluster_enabled") == Some("1")
    }

    /// The first number of `redis_version`.
    pub fn major_version(&self) -> u32 {
        self.field("redis_version").and_then(|it| it.split('.').next()?.parse().ok()).unwrap_or(0)
    }

    /// The master of a replica.
    pub fn master(&self) -> Option<(String, u16)> {
        let host = self.field("master_host").filter(|_| self.field("role") == Some("slave"))?;
        Some((host.to_owned(), self.field("master_port")?.parse().ok()?))
    }
}

/// A line of CLUSTER NODES.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterNode<'a> {
    pub id: &'a str,
    /// Empty while the node does not know its own address.
    pub host: &'a str,
    /// The name that the node announces. Empty if it has none.
    pub hostname: &'a str,
    pub port: u16,
    flags: &'a str,
    /// The ID of a replica's master.
    pub master: &'a str,
    pub slots: SlotSet,
}

impl ClusterNode<'_> {
    pub fn parse_all(text: &str) -> Vec<ClusterNode<'_>> {
        text.lines().filter_map(ClusterNode::parse).collect()
    }

    fn parse(line: &str) -> Option<ClusterNode<'_>> {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        // The skipped words are two times, the epoch and the state of the link.
        let (&[id, address, flags, master, _, _, _, _], slots) = words.split_first_chunk()?;
        let (host, port) = address.split('@').next()?.rsplit_once(':')?;
        let hostname = address.split(',').nth(1).unwrap_or_default();
        // A slot in brackets is being moved, and is listed for its owner as well.
        let ranges: Vec<&str> = slots.iter().copied().filter(|it| !it.starts_with('[')).collect();
        let slots = ranges.join(",").parse().unwrap_or_default();
        Some(ClusterNode { id, host, hostname, port: port.parse().ok()?, flags, master, slots })
    }

    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.split(',').any(|it| it == flag)
    }
}

/// The host that the server on `reporter` means by `named`. A loopback address is the reporter's own host.
pub fn host_seen_from<'a>(reporter: &'a str, named: &'a str) -> &'a str {
    let is_loopback =
        |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if named.is_empty() || is_loopback(named) && !is_loopback(reporter) { reporter } else { named }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_all_versions_are_read() {
        let text = "a 10.0.0.1:7000 master - 0 0 1 connected 0-5 9 [9->-b]\n\
                    b ::1:7001@17001,name,shard-id=c myself,slave a 0 0 1 connected\n\
                    cut off";
        let nodes = ClusterNode::parse_all(text);
        let read = nodes.iter().map(|it| (it.host, it.port, it.has_flag("master"), it.slots.len()));
        assert_eq!(Vec::from_iter(read), [("10.0.0.1", 7000, true, 7), ("::1", 7001, false, 0)]);
        assert_eq!([nodes[0].hostname, nodes[1].hostname], ["", "name"]);
    }
}
