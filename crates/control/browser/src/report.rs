//! The clients of an instance's nodes and proxies, and their slow commands.

use std::cmp::Reverse;
use std::collections::HashMap;

use api::{ApiError, Bytes, ClientInfo, CloseClient, Edition, ErrorCode, SlowCommand};
use base::NodeId;
use protocol::proxied::{AT_PROXIES, proxy_of_client};
use wire::resp::response::Response;

use crate::client::{InstanceClient, NodeReplies, SendOptions};
use crate::link::Batch;
use crate::reply::{number, text};
use crate::target::{Access, Selector};

/// CLIENT LIST has a line of some hundred bytes for each client.
const CLIENTS_BYTES_MAX: usize = 16 << 20;
const LIMIT_MAX: usize = 10_000;

/// Sends a command to every node of the instance. Nodes that do not answer are left out; it is an error if none
/// answers.
pub(crate) async fn of_all_nodes(
    client: &InstanceClient,
    words: &[&[u8]],
) -> Result<Vec<(NodeId, Response)>, ApiError> {
    let options = SendOptions { bytes_max: CLIENTS_BYTES_MAX, ..SendOptions::new(0, Access::Read) };
    let (batch, mut found, mut trouble) = (Batch::of(words), Vec::new(), None);
    for node in client.nodes()? {
        match client.send(Selector::Node(node), options, &batch).await {
            Ok(received) => found.push((node, received.first())),
            Err(error) => trouble = Some(error),
        }
    }
    match trouble.filter(|_| found.is_empty()) {
        Some(error) => Err(error),
        None => Ok(found),
    }
}

/// Runs a subcommand of CLIENT at all proxies, and returns their answers, one on each line. The request goes through the first
/// node at which proxies have joined. Older nodes reply with an error, and other nodes with null.
async fn of_all_proxies(
    client: &InstanceClient,
    words: &[&[u8]],
    access: Access,
) -> Result<String, ApiError> {
    if client.edition()? != Edition::Cluster {
        return Ok(String::new());
    }
    let options = SendOptions { bytes_max: CLIENTS_BYTES_MAX, ..SendOptions::new(0, access) };
    let batch = Batch::of(&[words, &[AT_PROXIES.as_bytes()]].concat());
    let mut nodes = client.nodes()?;
    nodes.sort_unstable();
    for node in nodes {
        let reply =
            client.send(Selector::Node(node), options, &batch).await.map(NodeReplies::first);
        if let Ok(list @ (Response::Bulk(_) | Response::Array(_))) = reply {
            return Ok(lines_of(&list));
        }
    }
    Ok(String::new())
}

/// A list that is too long arrives truncated.
fn lines_of(list: &Response) -> String {
    match list {
        Response::Array(parts) => parts.first().map(text).unwrap_or_default(),
        list => text(list),
    }
}

fn check_limit(limit: usize) -> Result<(), ApiError> {
    let is_good = (1..=LIMIT_MAX).contains(&limit);
    let error = || ApiError::new(ErrorCode::Invalid, format!("limit: 1 to {LIMIT_MAX}"));
    is_good.then_some(()).ok_or_else(error)
}

/// The newest slow commands of all nodes, the newest first.
pub async fn slow_commands(
    client: &InstanceClient,
    limit: usize,
) -> Result<Vec<SlowCommand>, ApiError> {
    check_limit(limit)?;
    let count = limit.to_string();
    let received = of_all_nodes(client, &[b"SLOWLOG", b"GET", count.as_bytes()]).await?;
    let mut all: Vec<SlowCommand> =
        received.iter().flat_map(|(node, log)| slow(*node, log)).collect();
    all.sort_by_key(|command| Reverse((command.at_ms, command.id)));
    all.truncate(limit);
    Ok(all)
}

fn slow(node: NodeId, log: &Response) -> Vec<SlowCommand> {
    let Response::Array(entries) = log else { return Vec::new() };
    let command = |entry: &Response| {
        let Response::Array(parts) = entry else { return None };
        let [id, seconds, micros, Response::Array(words), client, name] = parts.as_slice() else {
            return None;
        };
        Some(SlowCommand {
            node: node.to_string(),
            id: number(id),
            at_ms: number(seconds).saturating_mul(1000),
            took_us: number(micros),
            words: words.iter().filter_map(Response::as_bytes).map(Bytes::of).collect(),
            client: text(client),
            client_name: text(name),
        })
    };
    entries.iter().filter_map(command).collect()
}

/// The clients of all nodes and proxies, newest first.
pub async fn clients(client: &InstanceClient, limit: usize) -> Result<Vec<ClientInfo>, ApiError> {
    check_limit(limit)?;
    let mut all = all_clients(client).await?;
    all.sort_by_key(|client| client.age_seconds);
    all.truncate(limit);
    Ok(all)
}

pub(crate) async fn all_clients(client: &InstanceClient) -> Result<Vec<ClientInfo>, ApiError> {
    let received = of_all_nodes(client, &[b"CLIENT", b"LIST"]).await?;
    let mut all = Vec::new();
    for (node, list) in &received {
        all.extend(lines_of(list).lines().filter_map(|line| parse_client(Some(*node), line)));
    }
    let proxied = of_all_proxies(client, &[b"CLIENT", b"LIST"], Access::Read).await?;
    all.extend(proxied.lines().filter_map(|line| parse_client(None, line)));
    Ok(all)
}

/// A line of CLIENT LIST: `id=7 addr=10.0.0.9:4711 name= ...`. Without a `node`, the line comes from a proxy.
fn parse_client(node: Option<NodeId>, line: &str) -> Option<ClientInfo> {
    let fields: HashMap<&str, &str> =
        line.split(' ').filter_map(|field| field.split_once('=')).collect();
    let text = |name: &str| (*fields.get(name).unwrap_or(&"")).to_owned();
    let number =
        |name: &str| -> u64 { fields.get(name).and_then(|value| value.parse().ok()).unwrap_or(0) };
    let id = fields.get("id")?.parse().ok()?;
    Some(ClientInfo {
        node: node.map_or_else(|| proxy_of_client(id).to_string(), |node| node.to_string()),
        id,
        address: text("addr"),
        name: text("name"),
        user: text("user"),
        db: u16::try_from(number("db")).unwrap_or(0),
        age_seconds: number("age"),
        idle_seconds: number("idle"),
        command: text("cmd").replace('|', " "),
        memory_bytes: number("tot-mem"),
        library: format!("{} {}", text("lib-name"), text("lib-ver")).trim().to_owned(),
    })
}

/// Ends the connection of a client.
pub async fn close_client(client: &InstanceClient, request: &CloseClient) -> Result<(), ApiError> {
    let (name, id) = (&request.node, request.id.to_string());
    let kill: [&[u8]; 4] = [b"CLIENT", b"KILL", b"ID", id.as_bytes()];
    let is_closed = if name.starts_with("proxy-") {
        *name == proxy_of_client(request.id).to_string()
            && of_all_proxies(client, &kill, Access::Write).await?.lines().any(|count| count == "1")
    } else {
        let invalid = |_| ApiError::new(ErrorCode::Invalid, "node: a name like node-3");
        let node = Selector::Node(name.parse().map_err(invalid)?);
        let received =
            client.send(node, SendOptions::new(0, Access::Write), &Batch::of(&kill)).await?;
        matches!(received.first(), Response::Integer(1..))
    };
    let missing =
        || ApiError::new(ErrorCode::NotFound, format!("{name} has no client {id} (any more)"));
    is_closed.then_some(()).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_clients_are_read() {
        let line = "id=7 addr=10.0.0.9:4711 laddr=10.0.0.1:6379 fd=8 name=cart age=90 idle=3 flags=N db=2 cmd=client|list \
                    user=default tot-mem=2048 resp=2 lib-name=redis-py lib-ver=5.0.1";
        let found = parse_client(Some(NodeId(3)), line).unwrap();
        assert_eq!((found.node.as_str(), found.id, found.db), ("node-3", 7, 2));
        assert_eq!((found.address.as_str(), found.name.as_str()), ("10.0.0.9:4711", "cart"));
        assert_eq!((found.age_seconds, found.idle_seconds, found.memory_bytes), (90, 3, 2048));
        assert_eq!(
            (found.command.as_str(), found.library.as_str()),
            ("client list", "redis-py 5.0.1")
        );
        assert_eq!(parse_client(Some(NodeId(3)), ""), None);
        assert_eq!(parse_client(Some(NodeId(3)), "id=1").unwrap().library, "");
    }

    #[test]
    fn slow_commands_are_read() {
        let bulk = |text: &str| Response::Bulk(text.into());
        let numbers = [4, 1_700_000_000, 12_000].map(Response::Integer);
        let rest =
            [Response::Array(vec![bulk("GET"), bulk("a")]), bulk("10.0.0.9:1"), bulk("cart")];
        let entry = Response::Array(numbers.into_iter().chain(rest).collect());
        let log = Response::Array(vec![entry, Response::Cut(3)]);
        let all = slow(NodeId(1), &log);
        let found = &all[0];
        assert_eq!(all.len(), 1);
        assert_eq!((found.id, found.at_ms, found.took_us), (4, 1_700_000_000_000, 12_000));
        assert_eq!(found.words, [Bytes::of(b"GET"), Bytes::of(b"a")]);
        assert_eq!((found.client.as_str(), found.client_name.as_str()), ("10.0.0.9:1", "cart"));
    }
}
