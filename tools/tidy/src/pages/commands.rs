//! The tables of docs/reference/commands.md: how each command behaves for each way of connecting to an instance.

use catalog::routing::{NO_CLUSTER, Routing, routing};
use catalog::{COMMANDS, CommandSpec, Find, Group, NO_DEBUGGER};

#[test]
fn the_page_is_current() {
    super::check("reference/commands.md", &tables());
}

const HEAD: &str = "| command | standalone | at a node | through a proxy |\n|---|---|---|---|\n";

fn tables() -> String {
    let (mut text, mut group) = (String::new(), None);
    // Of the containers only COMMAND does something by itself.
    let is_command = |spec: &&CommandSpec| !spec.is_container() || spec.accepts(1);
    for spec in COMMANDS.iter().filter(is_command) {
        if group != Some(spec.group) {
            group = Some(spec.group);
            text += &format!("\n## {}\n\n{HEAD}", title(spec.group));
        }
        let name = spec.name.to_uppercase().replace('|', " ");
        let (alone, node, proxy) = (standalone(spec), at_a_node(spec), through_a_proxy(spec));
        text += &format!("| {name} | {alone} | {node} | {proxy} |\n");
    }
    text
}

/// `Sorted set`
fn title(group: Group) -> String {
    let name = match group {
        Group::Bloom => "Bloom filter".to_owned(),
        Group::Json => "JSON".to_owned(),
        _ => group.name().replace('-', " "),
    };
    let (first, rest) = name.split_at(1);
    first.to_uppercase() + rest
}

fn standalone(spec: &CommandSpec) -> &'static str {
    match spec.name {
        "failover" | "replicaof" | "slaveof" => "`pollux server` only",
        _ if spec.group == Group::Cluster || is_missing(spec) => "refused",
        _ => "works",
    }
}

fn at_a_node(spec: &CommandSpec) -> &'static str {
    match routing(spec) {
        Routing::Refused(_) => "refused",
        _ if spec.group == Group::Search && !is_local_search(spec) => "needs a proxy",
        Routing::AllShards => "this node",
        _ if is_missing(spec) => "refused",
        _ if is_about_a_node(spec) || is_about_clients(spec) => "this node",
        // It ends what was begun here.
        _ if spec.name == "sunsubscribe" => "works",
        Routing::OneSlot | Routing::Split | Routing::Session if has_many_keys(spec) => "one slot",
        _ => "works",
    }
}

fn through_a_proxy(spec: &CommandSpec) -> String {
    let refused = |error: &str| format!("refused: {}", error.strip_prefix("ERR ").unwrap_or(error));
    let text = match routing(spec) {
        Routing::Refused(error) => return refused(error),
        _ if spec.group == Group::Cluster => return refused(NO_CLUSTER),
        _ if spec.name == "script|debug" => return refused(&NO_DEBUGGER.text()),
        _ if is_missing(spec) || spec.name == "client|import-source" => "refused",
        _ if matches!(spec.name, "debug" | "role") => "first shard",
        _ if matches!(spec.name, "client|capa" | "client|no-evict" | "client|no-touch") => {
            "no effect"
        }
        Routing::Session if takes_any_keys(spec) => "works",
        Routing::OneSlot | Routing::Session if has_many_keys(spec) => "transaction",
        Routing::Split if spec.name == "msetnx" => "transaction",
        _ => "works",
    };
    text.to_owned()
}

fn is_local_search(spec: &CommandSpec) -> bool {
    !spec.keys.is_empty() || matches!(spec.name, "ft._list" | "ft.cursor|del" | "ft.cursor|read")
}

/// Whether it shows or changes other connections.
fn is_about_clients(spec: &CommandSpec) -> bool {
    let names = ["client|kill", "client|list", "client|pause", "client|unblock", "client|unpause"];
    names.contains(&spec.name)
}

/// Whether it tells what one node has, though a proxy need not ask more than one.
fn is_about_a_node(spec: &CommandSpec) -> bool {
    matches!(spec.name, "debug" | "function|dump" | "function|list" | "monitor" | "role")
}

/// Whether each shard can be asked for the keys, or channels, that it has.
fn takes_any_keys(spec: &CommandSpec) -> bool {
    let pops = ["blmpop", "blpop", "brpop", "bzmpop", "bzpopmax", "bzpopmin"];
    pops.contains(&spec.name)
        || matches!(spec.name, "xread" | "xreadgroup" | "ssubscribe" | "sunsubscribe")
}

/// There are no modules and no debugger for scripts.
fn is_missing(spec: &CommandSpec) -> bool {
    matches!(spec.name, "module|load" | "module|loadex" | "module|unload" | "script|debug")
}

fn has_many_keys(spec: &CommandSpec) -> bool {
    match spec.keys {
        // All those of the transaction.
        _ if spec.name == "exec" => true,
        [] => false,
        [key] => !matches!(key.find, Find::Range { last: 0, .. }),
        _ => true,
    }
}
