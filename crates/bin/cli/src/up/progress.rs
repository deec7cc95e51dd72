//! What `up` says while it starts, the summary then, and what it says of nodes that come back later.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use api::{Edition, InstanceStatus, NodeStatus, ProxyWord, StateWord, Status};
use base::NodeId;

use crate::layout::{self, INSTANCE};
use crate::out::{ALIKE_COUNT_MAX, kind, say};
use crate::{address, unit};

/// Of more nodes and proxies than these a person is told how many are in their place, not what each of them does.
const SHOWN_COUNT_MAX: usize = 16;
/// A problem that was seen so often in a row is one; before that it is a step of the start.
const PROBLEM_SEEN_MIN: u32 = 40;

/// How far the first instance is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ready {
    No,
    /// Clients are served; replicas are missing.
    MasterServes,
    /// Every node is in its place.
    Complete,
}

/// What was said of each node and proxy, so that it is said once.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    said: BTreeMap<String, String>,
    problems: BTreeMap<String, Problem>,
    /// How many problems of each kind have lasted.
    kinds: BTreeMap<String, usize>,
}

/// What keeps a node or a shard from its work.
#[derive(Debug, Default)]
struct Problem {
    /// The text without its numbers, which change all the time.
    kind: String,
    /// In a row.
    seen: u32,
}

impl Progress {
    /// Says what is new.
    pub(crate) fn show(&mut self, status: &Status) -> Ready {
        let Some(instance) = status.instances.iter().find(|instance| instance.name == INSTANCE)
        else {
            // It was deleted by hand; there is nothing to wait for.
            return Ready::Complete;
        };
        let (done, total) = in_place(instance);
        if total > SHOWN_COUNT_MAX {
            // Ten steps are enough for a person.
            let percent = 100 * done / total / 10 * 10;
            self.say_once("nodes and proxies in their place", format!("{percent} %"));
        }
        for shard in &instance.shards {
            for node in &shard.nodes {
                self.show_problem(&node.id.to_string(), node.error.as_ref());
                if total <= SHOWN_COUNT_MAX {
                    self.say_once(&node.id.to_string(), progress(node));
                }
            }
            self.show_problem(&shard.id.to_string(), shard.problem.as_ref());
        }
        for proxy in &instance.proxies {
            self.show_problem(&proxy.id.to_string(), proxy.error.as_ref());
            if total <= SHOWN_COUNT_MAX {
                self.say_once(&proxy.id.to_string(), proxy.state.to_string());
            }
        }
        match (instance.is_served(), done == total) {
            (true, true) => Ready::Complete,
            (true, false) => Ready::MasterServes,
            (false, _) => Ready::No,
        }
    }

    fn say_once(&mut self, whose: &str, line: String) {
        if self.said.get(whose) != Some(&line) {
            say(format_args!("  {whose}: {line}"));
            self.said.insert(whose.to_owned(), line);
        }
    }

    /// Says a problem of `whose` that does not go away, once.
    fn show_problem(&mut self, whose: &str, text: Option<&String>) {
        let Some(text) = text else {
            self.problems.remove(whose);
            return;
        };
        let problem = self.problems.entry(whose.to_owned()).or_default();
        let kind = kind(text);
        if problem.kind != kind {
            *problem = Problem { kind, seen: 0 };
        }
        problem.seen += 1;
        if problem.seen == PROBLEM_SEEN_MIN {
            let count = self.kinds.entry(problem.kind.clone()).or_default();
            *count += 1;
            if *count <= ALIKE_COUNT_MAX {
                say(format_args!("  {whose}: {text}"));
            } else if *count == ALIKE_COUNT_MAX + 1 {
                say("  others have the same problem; see `pollux status`");
            }
        }
    }
}

fn progress(node: &NodeStatus) -> String {
    match node.state {
        StateWord::Loading | StateWord::Syncing => {
            format!("{} {} %", node.state, node.phase_percent / 10 * 10)
        }
        StateWord::InSync if node.role == "master" => "serves as master".to_owned(),
        StateWord::InSync => "in sync with its master".to_owned(),
        StateWord::Starting | StateWord::Lagging | StateWord::Down | StateWord::Fenced => {
            node.state.to_string()
        }
    }
}

/// How many nodes and proxies of an instance do what they should, and how many there are.
fn in_place(instance: &InstanceStatus) -> (usize, usize) {
    let nodes = instance.shards.iter().flat_map(|shard| &shard.nodes);
    let nodes = nodes.map(|node| node.state == StateWord::InSync);
    let proxies = instance.proxies.iter().map(|proxy| proxy.state == ProxyWord::Serving);
    let all: Vec<bool> = nodes.chain(proxies).collect();
    (all.iter().filter(|is_in_place| **is_in_place).count(), all.len())
}

pub(crate) fn is_all_in_place(status: &Status) -> bool {
    status.instances.iter().map(in_place).all(|(done, total)| done == total)
}

/// Nodes that come back while `up` watches: how far each of them is.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    nodes: BTreeMap<NodeId, Return>,
    /// The process of each node when the node was last in sync.
    pids: BTreeMap<NodeId, Option<u32>>,
}

#[derive(Debug, Default)]
struct Return {
    /// Looks in a row at which it was on its way.
    seen: u32,
    said: Option<String>,
}

impl Returns {
    /// What is new, a line each. Who loads what it has is usually through before anyone could read that.
    pub(crate) fn news(&mut self, status: &Status) -> Vec<String> {
        let shards = status.instances.iter().flat_map(|instance| &instance.shards);
        let mut lines = Vec::new();
        for node in shards.flat_map(|shard| &shard.nodes) {
            match node.state {
                StateWord::Loading | StateWord::Syncing => lines.extend(self.on_its_way(node)),
                StateWord::InSync => lines.extend(self.arrived(node)),
                _ => {}
            }
        }
        lines
    }

    fn arrived(&mut self, node: &NodeStatus) -> Vec<String> {
        let is_told = self.nodes.remove(&node.id).is_some_and(|seen| seen.said.is_some());
        let has_restarted = self.pids.insert(node.id, node.pid).is_some_and(|pid| pid != node.pid);
        let arrival = format!("{} is in its place", node.id);
        if is_told {
            vec![arrival]
        } else if has_restarted && node.role == "replica" && !node.full_syncs.is_empty() {
            // The restart and the full sync were between two looks.
            vec![format!("{}: {} 100 %", node.id, StateWord::Syncing), arrival]
        } else {
            Vec::new()
        }
    }

    fn on_its_way(&mut self, node: &NodeStatus) -> Option<String> {
        let seen = self.nodes.entry(node.id).or_default();
        seen.seen += 1;
        let line = format!("{}: {} {} %", node.id, node.state, node.phase_percent / 10 * 10);
        let is_worth_it = node.state == StateWord::Syncing || seen.said.is_some() || seen.seen > 2;
        if !is_worth_it || seen.said.as_ref() == Some(&line) {
            return None;
        }
        seen.said = Some(line.clone());
        Some(line)
    }
}

/// A process that is neither a node nor a proxy.
#[derive(Debug)]
pub(crate) struct RoleLine {
    pub(crate) name: String,
    pub(crate) what: &'static str,
    pub(crate) pid: Option<u32>,
    /// Where it serves REST.
    pub(crate) url: Option<String>,
}

/// Where people find the console.
#[derive(Debug)]
pub(crate) struct Console {
    /// Without a slash at the end.
    pub(crate) url: String,
    /// `None` as soon as a user has a password.
    pub(crate) sign_in: Option<SignIn>,
}

/// How the first administrator signs in.
#[derive(Debug)]
pub(crate) enum SignIn {
    /// The path of a link that works once.
    Link(String),
    /// The command that makes such a link.
    Command(String),
}

/// Where to connect, what to do next, and what runs.
pub(crate) fn summary(
    dir: &Path,
    roles: &[RoleLine],
    status: &Status,
    console: Option<&Console>,
    took: Duration,
) {
    let option = layout::dir_option(dir);
    say("");
    if status.instances.is_empty() {
        say("no instance is left; `pollux instance create` makes one");
    }
    for instance in &status.instances {
        let (done, total) = in_place(instance);
        let word = match (instance.is_served(), done == total) {
            (true, true) => "ready",
            (true, false) if instance.edition == Edition::Cluster => {
                "serving, not all nodes and proxies are there yet"
            }
            (true, false) => "serving, not all replicas are there yet",
            (false, _) => "not serving",
        };
        let InstanceStatus { name, edition, .. } = instance;
        say(format_args!("{word}: instance {name} ({edition})"));
        say(format_args!("  connect   {}", connect(instance)));
    }
    if let Some(Console { url, sign_in }) = console {
        let show = |label: &str, path: &str| {
            say(format_args!("  {label}   {url}{path}"));
            if let Some(url) = address::forwarded_url(url) {
                say(format_args!("            through a published port: {url}{path}"));
            }
        };
        show("console", "/");
        match sign_in {
            Some(SignIn::Link(path)) => {
                show("sign in", path);
                say("            once, within an hour; then choose a password");
            }
            Some(SignIn::Command(command)) => say(format_args!("  sign in   {command}")),
            None => {}
        }
    }
    if !status.sentinels.is_empty() {
        say(format_args!("  sentinel  {}", status.sentinels.join(", ")));
    }
    say(format_args!("  status    pollux status{option}"));
    let is_first = |instance: &&InstanceStatus| instance.name == INSTANCE;
    match status.instances.iter().find(is_first).map(|instance| instance.edition) {
        Some(Edition::Cluster) => {
            say(format_args!("  scale     pollux instance scale {INSTANCE} --shards N{option}"));
        }
        Some(Edition::Single | Edition::Standard) | None => {
            say(format_args!("  failover  pollux instance failover {INSTANCE}{option}"));
        }
    }
    say(format_args!("  stop      {}", unit::stop_and_resume(dir)));
    say(format_args!("  data      {}", dir.display()));
    for line in processes(status, roles) {
        say(format_args!("  {line}"));
    }
    say(format_args!("started in {:.1} s", took.as_secs_f64()));
    say("");
}

/// A line for each process, as long as a person can read them.
fn processes(status: &Status, roles: &[RoleLine]) -> Vec<String> {
    let line = |name: &str, what: &str, pid: Option<u32>| {
        let pid = pid.map_or("-".to_owned(), |pid| pid.to_string());
        format!("{name:<8}  {what:<13}  pid {pid}")
    };
    let shards = status.instances.iter().flat_map(|instance| &instance.shards);
    let nodes = shards.flat_map(|shard| &shard.nodes);
    let nodes = nodes.map(|node| line(&node.id.to_string(), &node.role, node.pid));
    let proxies = status.instances.iter().flat_map(|instance| &instance.proxies);
    let proxies = proxies.map(|proxy| line(&proxy.id.to_string(), "proxy", proxy.pid));
    let mut lines: Vec<String> = nodes.chain(proxies).collect();
    if lines.len() > SHOWN_COUNT_MAX {
        lines = vec![format!("{} nodes and proxies, see `pollux status`", lines.len())];
    }
    lines.extend(roles.iter().map(|RoleLine { name, what, pid, url }| {
        let at = url.as_ref().map_or(String::new(), |url| format!(", {url}"));
        line(name, what, *pid) + &at
    }));
    lines
}

pub(super) fn connect(instance: &InstanceStatus) -> String {
    let Some((host, port)) = instance.endpoint.rsplit_once(':') else {
        return instance.endpoint.clone();
    };
    let host = host.trim_matches(['[', ']']);
    let host = match host {
        "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        other => other,
    };
    format!("redis-cli -h {host} -p {port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: StateWord, phase_percent: u8) -> Status {
        let json = serde_json::json!({
            "instances": [{
                "name": INSTANCE, "edition": "standard", "endpoint": "127.0.0.1:7000",
                "shards": [{
                    "id": "shard-0", "epoch": 1, "master": "node-1",
                    "nodes": [{
                        "id": "node-2", "role": "replica", "pid": 1, "address": null, "opid": 0,
                        "lag_ops": 0, "lag_ms": 0, "in_sync": false, "state": state,
                        "phase_percent": phase_percent,
                    }],
                }],
            }],
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn a_full_sync_is_told_at_once_and_a_short_load_not_at_all() {
        use StateWord::{Down, InSync, Loading, Syncing};
        let mut returns = Returns::default();
        let mut check = |state: StateWord, percent: u8, expect: &[&str]| {
            assert_eq!(returns.news(&status(state, percent)), expect, "{state} {percent}");
        };
        check(InSync, 100, &[]);
        check(Down, 0, &[]);
        check(Loading, 30, &[]);
        check(InSync, 100, &[]);
        check(Syncing, 0, &["node-2: full sync 0 %"]);
        check(Syncing, 9, &[]);
        check(Syncing, 43, &["node-2: full sync 40 %"]);
        check(Loading, 55, &["node-2: loading 50 %"]);
        check(StateWord::Lagging, 100, &[]);
        check(InSync, 100, &["node-2 is in its place"]);
        check(InSync, 100, &[]);
        for (percent, expect) in [(10, [].as_slice()), (20, &[]), (30, &["node-2: loading 30 %"])] {
            check(Loading, percent, expect);
        }
    }

    #[test]
    fn the_end_of_a_full_sync_between_two_looks_is_told_once() {
        let (mut returns, mut status) = (Returns::default(), status(StateWord::InSync, 100));
        assert!(returns.news(&status).is_empty());
        let node = &mut status.instances[0].shards[0].nodes[0];
        (node.pid, node.full_syncs) = (Some(2), BTreeMap::from([("empty".to_owned(), 1)]));
        assert_eq!(returns.news(&status), ["node-2: full sync 100 %", "node-2 is in its place"]);
        assert!(returns.news(&status).is_empty());
    }
}
