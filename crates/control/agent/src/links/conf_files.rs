//! `node.conf` and `proxy.conf`: the files that tell a node and a proxy who they are.
//!
//! The form is that of redis.conf, `name value` a line, so that a person who knows the one can read
//! the other. They are read at the start only; what changes later comes as an order.

use std::fmt::Write;
use std::net::SocketAddr;

use crate::links::link::{Expected, ExpectedProxy};

const HEAD: &str = "# Written by the agent at every start; changes here are lost.\n";

/// What a node is told at its start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NodeConf {
    pub identity: Expected,
    /// Seeds the hash of keys: the same in all nodes of a shard, so that SCAN cursors survive a failover.
    pub hash_seed: u64,
    /// Node address, `ip:port`; port 0 lets the system choose.
    pub listen: String,
    /// File with the credentials for links inside of the cluster; left out: they are plain.
    pub credentials: Option<String>,
    /// Where clients read from it while it is a replica.
    pub readers: Option<SocketAddr>,
    /// Where clients reach it in every role.
    pub client: Option<SocketAddr>,
    /// Parameters of the instance, by name.
    pub parameters: Vec<(String, String)>,
    /// Users of the instance: names and rules.
    pub users: Vec<(String, String)>,
}

/// A parameter that would not stay in its line.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0:?} is not the name of a parameter")]
pub(crate) struct BadName(String);

/// The text of the file.
pub(crate) fn node_conf(conf: &NodeConf) -> Result<String, BadName> {
    let mut text = String::from(HEAD);
    let NodeConf { identity, hash_seed, listen, credentials, readers, client, parameters, users } =
        conf;
    let own = [
        ("pollux-cluster", identity.cluster.to_string()),
        ("pollux-shard", identity.shard.to_string()),
        ("pollux-node", identity.node.to_string()),
        ("pollux-incarnation", identity.incarnation.to_string()),
        ("pollux-secret", identity.secret.clone()),
        ("pollux-hash-seed", hash_seed.to_string()),
        ("pollux-listen", listen.clone()),
    ];
    let readers = readers.iter().flat_map(|at| {
        [("pollux-readers", at.ip().to_string()), ("pollux-readers-port", at.port().to_string())]
    });
    let client = client.map(|address| ("pollux-client", address.to_string()));
    let credentials = credentials.clone().map(|file| ("pollux-identity", file));
    for (name, value) in own.into_iter().chain(credentials).chain(readers).chain(client) {
        push_line(&mut text, name, &value);
    }
    for (name, value) in parameters {
        if !is_name(name) {
            return Err(BadName(name.clone()));
        }
        push_line(&mut text, name, value);
    }
    for (name, rules) in users {
        text.push_str("user");
        for word in std::iter::once(name.as_str()).chain(rules.split(' ')) {
            push_word(&mut text, word);
        }
        text.push('\n');
    }
    Ok(text)
}

/// What a proxy is told at its start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProxyConf {
    pub identity: ExpectedProxy,
    /// Name of its host.
    pub host: String,
    /// Holds a directory for each node of the host, where the proxy reaches it.
    pub nodes_dir: String,
    /// File with the credentials for links inside of the cluster; left out: they are plain.
    pub credentials: Option<String>,
}

/// The text of the file.
pub(crate) fn proxy_conf(conf: &ProxyConf) -> String {
    let mut text = String::from(HEAD);
    let own = [
        ("pollux-cluster", conf.identity.cluster.to_string()),
        ("pollux-proxy", conf.identity.proxy.to_string()),
        ("pollux-secret", conf.identity.secret.clone()),
        ("pollux-host", conf.host.clone()),
        ("pollux-nodes", conf.nodes_dir.clone()),
    ];
    let credentials = conf.credentials.clone().map(|file| ("pollux-identity", file));
    for (name, value) in own.into_iter().chain(credentials) {
        push_line(&mut text, name, &value);
    }
    text
}

fn push_line(text: &mut String, name: &str, value: &str) {
    text.push_str(name);
    push_word(text, value);
    text.push('\n');
}

/// A space and the word. It is quoted when it is empty or holds anything but plain characters.
fn push_word(text: &mut String, value: &str) {
    text.push(' ');
    let plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\' | b'#');
    if !value.is_empty() && value.bytes().all(plain) {
        text.push_str(value);
    } else {
        push_quoted(text, value);
    }
}

/// Double quotes with the escapes of redis.conf.
fn push_quoted(text: &mut String, value: &str) {
    text.push('"');
    for byte in value.bytes() {
        match byte {
            b'"' | b'\\' => {
                text.push('\\');
                text.push(char::from(byte));
            }
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            b' '..=b'~' => text.push(char::from(byte)),
            other => {
                write!(text, "\\x{other:02x}").expect("writing to a string cannot fail");
            }
        }
    }
    text.push('"');
}

/// Whether `name` can stand at the beginning of a line.
fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{ClusterId, Incarnation, NodeId, ProxyId, ShardId};

    #[test]
    fn a_file_names_the_node_and_quotes_what_needs_it() {
        let conf = NodeConf {
            identity: Expected {
                cluster: ClusterId(0xab),
                shard: ShardId(1),
                node: NodeId(2),
                incarnation: Incarnation(3),
                secret: "s3cret".into(),
            },
            hash_seed: 7,
            listen: "127.0.0.1:0".into(),
            credentials: Some("/a b/node-2.json".into()),
            readers: Some(([127, 0, 0, 1], 7402).into()),
            client: Some(([127, 0, 0, 1], 16379).into()),
            parameters: vec![
                ("save".into(), "900 1".into()),
                ("requirepass".into(), "a \"b\"\n#\u{e9}".into()),
                ("logfile".into(), String::new()),
            ],
            users: vec![("a".into(), "on #12 ~a* +get (~b +set)".into())],
        };
        let want = "\
pollux-cluster 000000000000000000000000000000ab
pollux-shard shard-1
pollux-node node-2
pollux-incarnation 3
pollux-secret s3cret
pollux-hash-seed 7
pollux-listen 127.0.0.1:0
pollux-identity \"/a b/node-2.json\"
pollux-readers 127.0.0.1
pollux-readers-port 7402
pollux-client 127.0.0.1:16379
save \"900 1\"
requirepass \"a \\\"b\\\"\\n#\\xc3\\xa9\"
logfile \"\"
user a on \"#12\" ~a* +get (~b +set)
";
        let text = node_conf(&conf).unwrap();
        assert_eq!(text.split_once('\n').unwrap().1, want);
    }

    #[test]
    fn a_proxy_is_told_where_the_nodes_of_its_host_are() {
        let conf = ProxyConf {
            identity: ExpectedProxy {
                cluster: ClusterId(0xab),
                proxy: ProxyId(4),
                secret: "s3cret".into(),
            },
            host: "a".into(),
            nodes_dir: "/my data/nodes".into(),
            credentials: None,
        };
        let want = "\
pollux-cluster 000000000000000000000000000000ab
pollux-proxy proxy-4
pollux-secret s3cret
pollux-host a
pollux-nodes \"/my data/nodes\"
";
        assert_eq!(proxy_conf(&conf).split_once('\n').unwrap().1, want);
    }

    #[test]
    fn a_value_cannot_start_a_line_of_its_own() {
        let mut text = String::new();
        push_line(&mut text, "requirepass", "x\npollux-node node-9");
        assert_eq!(text.lines().count(), 1);
        for name in ["", "a b", "save\npollux-node", "#"] {
            assert!(!is_name(name), "{name:?}");
        }
    }
}
