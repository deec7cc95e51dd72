//! Reads the little language in which the tables describe a shard and what was seen of it, and prints plans.
//!
//! ```text
//!   now 5000                                  ms on the leader's clock; default 10000
//!   leading-since 0
//!   shard epoch 3 held node-1 pid 10 in-sync node-1,node-2
//!   shard epoch 3 held node-1 pid 10 in-sync node-1,node-2 switchover node-2 fence 7 since 9900
//!   unserved 9000                             no client is served since then
//!   granted 9000                              newest lease
//!   switched 9000                             a switchover was under way
//!   durability sync                           default async
//!   host c zone z2 region r draining silent 400000   ms since it was heard of; nodes name theirs by `host c`
//!   host c address 10.0.0.3 listens 0.0.0.0:7000     something there does that is no node of the host
//!   wanted 2                                  nodes that the shard should have; default as many as there are
//!   prefer-zone z1
//!   zones z1 z2                               home and standby
//!   failed-zone z1
//!   vip 10.0.0.100                            the address that goes with the master; hosts have theirs by `net 10.0.0.1/24`
//!   node-1 runs 10 master 3 ready at 3-500 held 5     the version of the set that all hold; the newest is always 5
//!   node-1 runs 10 master 3 ready at 3-500 acts     takes writes
//!   node-1 runs 10 master 3 ready at 3-500 acts serves 127.0.0.1:7000
//!   node-2 runs 20 replica 3 ready at 3-500 indexing 4000     the debt of its search indexes, ms
//!   node-1 exited 10 signal 9 seen 10000
//!   node-1 ended 10                           as it was told to
//!   node-2 runs 20 replica 3 ready at 3-500 lag 4 answered 9950
//!   node-2 runs 20 replica 3 ready at 3-500 hears 40      the master's last word is so old, ms
//!   node-2 runs 20 replica 3 syncing link-down full-sync receiving 300    the stage, and the ms since its last progress
//!   node-1 runs 10 master 3 ready at 3-500 closed 2000    could not open its endpoint for so long, ms
//!   node-2 runs 20 replica 3 ready at 3-500 was-closed 2000     the same, as master so long ago
//!   proxies 2                                 it is of the cluster edition, and should have so many
//!   proxy-1 host a serves                     and the state knows it
//!   proxy-1 host a new                        it serves, and the state does not know it yet
//!   proxy-1 host a idle 2000                  it has not served for so long, ms, and the state does not know it yet
//!   proxy-1 host a down                       it does not serve, and the state knows it
//! ```

use std::collections::BTreeMap;

use api::{
    Agent, Cause, DiskRoom, Edition, HostReport, LastExit, LinkState, Network, NodePhase,
    NodeReport, NodeRole, NodeState, Place, ProcessId, ProcessState, ProxyState, ReportNumber,
    Vips,
};
use base::{ClusterId, Durability, Epoch, Incarnation, NodeId, ProxyId, ShardId, SlotSet, Tick};
use planner::hosts::model::Host;
use planner::observed::{Observed, SeenHost, SeenProxy};
use planner::placement::model::Proxy;
use planner::state::{
    Command, Instance, Mastership, Node, Shard, State, Switchover, SwitchoverPhase,
};

pub(crate) const CLUSTER: ClusterId = ClusterId(7);
const SHARD: ShardId = ShardId(0);

pub(crate) struct World {
    pub(crate) desired: State,
    pub(crate) observed: Observed,
    pub(crate) now: Tick,
}

fn at_ms(ms: &str) -> Tick {
    Tick(0).plus_ms(ms.parse().expect("ms"))
}

fn word<'a>(words: &mut impl Iterator<Item = &'a str>) -> String {
    words.next().expect("one more word").to_owned()
}

fn process(pid: &str) -> ProcessId {
    ProcessId { pid: pid.parse().expect("pid"), started: 1 }
}

impl World {
    pub(crate) fn read(text: &str) -> World {
        let mut now = at_ms("10000");
        let mut leading_since = at_ms("0");
        let mut granted = None;
        let mut unserved = None;
        let mut switched = None;
        let mut durability = Durability::Async;
        let mut desired = State::default();
        let mut switchover_since = None;
        let mut nodes = Vec::new();
        let mut hosts = Vec::new();
        let mut proxies = Vec::new();
        let mut proxies_wanted = 0;
        let (mut prefer_zone, mut standby_zone) = (String::new(), String::new());
        let mut endpoint = instance().endpoint;
        let mut wanted = 0;
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("now") => now = at_ms(words.next().expect("now <ms>")),
                Some("leading-since") => leading_since = at_ms(words.next().expect("<ms>")),
                Some("unserved") => unserved = Some(at_ms(words.next().expect("<ms>"))),
                Some("switched") => switched = Some(at_ms(words.next().expect("<ms>"))),
                Some("durability") => {
                    durability = words.next().expect("a class").parse().expect("a class");
                }
                Some("host") => hosts.push(words.collect::<Vec<_>>().join(" ")),
                Some("wanted") => wanted = words.next().expect("a number").parse().expect("it"),
                Some("prefer-zone") => prefer_zone = word(&mut words),
                Some("zones") => {
                    (prefer_zone, standby_zone) = (word(&mut words), word(&mut words));
                }
                Some("failed-zone") => _ = desired.failed_zones.insert(word(&mut words)),
                Some("vip") => endpoint = format!("vip:{}:7000", words.next().expect("an address")),
                Some("granted") => granted = Some(at_ms(words.next().expect("<ms>"))),
                Some("shard") => {
                    let (shard, since) = read_shard(words);
                    switchover_since = since;
                    desired.shards.insert(SHARD, shard);
                }
                Some("proxies") => {
                    proxies_wanted = words.next().expect("a number").parse().expect("a number");
                }
                Some(name) => {
                    let list = if name.starts_with("proxy-") { &mut proxies } else { &mut nodes };
                    list.push((name.to_owned(), words.collect::<Vec<_>>().join(" ")));
                }
                None => {}
            }
        }
        let mut observed = Observed::new(leading_since);
        if let Some(at) = granted {
            let epoch = desired.shards[&SHARD].epoch;
            observed.leases.note(SHARD, epoch, at);
        }
        let mut instance =
            Instance { durability, prefer_zone, standby_zone, endpoint, ..instance() };
        if proxies_wanted > 0 {
            (instance.edition, instance.proxies) = (Edition::Cluster, proxies_wanted);
        }
        desired.instances.insert("a".into(), instance);
        desired.shards.get_mut(&SHARD).expect("a shard").wanted = wanted;
        for (name, line) in &nodes {
            add_node(&mut desired, name.parse().expect("node-<n>"), line);
        }
        if let Some(since) = switchover_since {
            observed.refresh(&desired, since);
        }
        for (name, line) in &nodes {
            see(&desired, &mut observed, name.parse().expect("node-<n>"), line, now);
        }
        hosts.iter().for_each(|line| read_host(&mut desired, &mut observed, line, now));
        for (name, line) in &proxies {
            let id = name.parse().expect("proxy-<n>");
            read_proxy(&mut desired, &mut observed, id, line, now);
        }
        observed.refresh(&desired, now);
        let seen = observed.shards.get_mut(&SHARD).expect("refreshed");
        seen.switched_at = switched;
        seen.unserved_since = seen.unserved_since.and(unserved.or(seen.unserved_since));
        World { desired, observed, now }
    }
}

fn read_host(desired: &mut State, observed: &mut Observed, line: &str, now: Tick) {
    let words: Vec<&str> = line.split(' ').collect();
    let after = |key| words.iter().position(|word| *word == key).map(|at| words[at + 1]);
    let name = words[0].to_owned();
    let text = |key| after(key).unwrap_or_default().to_owned();
    let address = after("address").map(|address| address.parse().expect("an address"));
    let place = Place { zone: text("zone"), region: text("region"), address, port: None };
    let draining = words.contains(&"draining");
    desired.hosts.insert(name.clone(), Host { place: place.clone(), draining });
    let silent_ms: u64 = after("silent").map_or(0, |ms| ms.parse().expect("ms"));
    let at = Tick(now.0.saturating_sub(silent_ms * 1_000_000));
    let agent = Agent { start: 1, pid: 1, seq: 100, ..Agent::default() };
    let vips = after("net").map(|net| {
        let (address, bits) = net.split_once('/').expect("a network");
        let (address, bits) = (address.parse().expect("an address"), bits.parse().expect("bits"));
        Vips { networks: vec![Network { address, bits }], ..Vips::default() }
    });
    let listeners =
        after("listens").map(|at| at.parse().expect("an address")).into_iter().collect();
    let (certificates, nodes, proxies) = (Vec::new(), BTreeMap::new(), [].into());
    let (time, isolation, cut) = (None, None, api::CutReport::default());
    let seen = SeenHost {
        agent,
        place,
        at,
        revision: 0,
        certificates,
        vips,
        nodes,
        proxies,
        listeners,
        time,
        isolation,
        cut,
    };
    observed.hosts.insert(name, seen);
}

fn read_proxy(desired: &mut State, observed: &mut Observed, id: ProxyId, line: &str, now: Tick) {
    let words: Vec<&str> = line.split(' ').collect();
    let after = |key| words.iter().position(|word| *word == key).map(|at| words[at + 1]);
    let host = after("host").expect("host <name>").to_owned();
    let serves = words.contains(&"serves") || words.contains(&"idle");
    desired.hosts.entry(host.clone()).or_default();
    desired.proxies_made = desired.proxies_made.max(id.0);
    desired.proxies.insert(id, Proxy { id, instance: "a".into(), host, serves, rank: None });
    let idle_ms: Option<u64> = match words.contains(&"down") {
        true => Some(0),
        false => after("idle").map(|ms| ms.parse().expect("ms")),
    };
    let listens = idle_ms.is_none().then(|| "127.0.0.1:7000".parse().expect("an address"));
    let seen = SeenProxy {
        process: ProcessState::Running { process: process("9") },
        state: Some(ProxyState { listens, routes: 1, ..ProxyState::default() }),
        error: None,
        error_since: None,
        last_exit: None,
        ends: Default::default(),
        idle_since: idle_ms.map(|ms| Tick(now.0 - ms * 1_000_000)),
    };
    observed.proxies.insert(id, seen);
}

fn instance() -> Instance {
    Instance {
        name: "a".into(),
        edition: Edition::Standard,
        endpoint: "127.0.0.1:7000".into(),
        params: BTreeMap::new(),
        settings: Default::default(),
        durability: Durability::Async,
        prefer_zone: String::new(),
        standby_zone: String::new(),
        shards: vec![SHARD],
        proxies: 0,
        share_hosts: false,
        autoscaling: None,
        labels: Default::default(),
        former_shards: Default::default(),
        deleting: false,
    }
}

fn read_shard<'a>(mut words: impl Iterator<Item = &'a str>) -> (Shard, Option<Tick>) {
    let mut shard = Shard { set_version: 5, ..Shard::new(SHARD, "a", SlotSet::all(), 1) };
    let mut since = None;
    while let Some(word) = words.next() {
        let mut next = || words.next().expect("a value");
        match word {
            "epoch" => shard.epoch = Epoch(next().parse().expect("epoch")),
            "vacant" => shard.mastership = Mastership::Vacant,
            // The state comes from a backup.
            "unsettled" => shard.unsettled = true,
            "refused" => shard.problem = Some("said before".into()),
            "held" | "ending" => {
                let node = next().parse().expect("node");
                assert_eq!(next(), "pid");
                let process = process(next());
                shard.mastership = match word {
                    "held" => Mastership::Held { node, process },
                    _ => Mastership::Ending { node, process, cause: Cause::MasterHung },
                };
            }
            "in-sync" => {
                shard.in_sync = next().split(',').map(|id| id.parse().expect("node")).collect();
            }
            // Named by the newest version.
            "joining" => {
                let nodes = next().split(',').map(|id| (id.parse().expect("node"), 5));
                shard.joining = nodes.collect();
            }
            "switchover" => {
                let target = next().parse().expect("node");
                let phase = SwitchoverPhase::CatchUp;
                shard.switchover = Some(Switchover {
                    id: 1,
                    target,
                    phase,
                    timeout_ms: 3000,
                    cause: Cause::Requested,
                });
            }
            "fence" => {
                let revision = next().parse().expect("revision");
                let switchover = shard.switchover.as_mut().expect("switchover comes first");
                switchover.phase = SwitchoverPhase::Fence { revision };
            }
            "since" => since = Some(at_ms(next())),
            other => panic!("what is {other:?} of a shard?"),
        }
    }
    (shard, since)
}

fn add_node(desired: &mut State, id: NodeId, line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    let after = |key| words.iter().position(|word| *word == key).map(|at| words[at + 1]);
    let host = after("host").unwrap_or("h").to_owned();
    desired.hosts.entry(host.clone()).or_default();
    desired.shards.get_mut(&SHARD).expect("shard comes first").nodes.push(id);
    let node = Node {
        id,
        shard: SHARD,
        host,
        incarnation: Incarnation(1),
        priority: after("priority").map_or(100, |text| text.parse().expect("priority")),
        address: Some(format!("127.0.0.1:{}", 8000 + id.0)),
        client: None,
        readable: None,
        had_data: words.contains(&"had-data") || words.contains(&"at"),
        discarded_ops: 0,
        promoted_on: ReportNumber::default(),
        mismatch: None,
        full_sync: None,
        replaces: None,
        retired: false,
    };
    desired.nodes.insert(id, node);
}

fn last_exit(pid: &str, how: &str) -> LastExit {
    LastExit { process: process(pid), how: how.replace('_', " "), is_unexpected: true }
}

fn absent(id: NodeId) -> NodeReport {
    let address = Some(format!("127.0.0.1:{}", 8000 + id.0));
    NodeReport { revision: 100, address, ..NodeReport::absent(id) }
}

/// What a word says that a node reports of itself.
fn see_state<'a>(state: &mut NodeState, word: &str, mut next: impl FnMut() -> &'a str) {
    match word {
        "waiting" => state.phase = NodePhase::Waiting,
        "loading" => state.phase = NodePhase::Loading,
        "syncing" => state.phase = NodePhase::Syncing,
        "ready" => state.phase = NodePhase::Ready,
        "fenced" => state.fenced = true,
        "indexing" => {
            let ms = next().parse().expect("ms");
            state.index_debt = Some(api::IndexDebt { keys: 40 * ms, ms, ..Default::default() });
        }
        "serves" => state.endpoint = Some(next().parse().expect("an address")),
        "held" => state.set_held = next().parse().expect("version"),
        "error" => state.error = Some(next().to_owned()),
        "of-shard" => state.shard = ShardId(next().parse().expect("number")),
        "incarnation" => state.incarnation = Incarnation(next().parse().expect("number")),
        "script" => state.script_ms = next().parse().expect("ms"),
        "write-stalled" => state.write_stalled_ms = next().parse().expect("ms"),
        "sync-stalled" => state.sync_stalled_ms = next().parse().expect("ms"),
        "disk-failed" => state.disk.failed_ms_ago = Some(next().parse().expect("ms")),
        "disk-refuses" => state.disk.refusal = Some(next().to_owned()),
        "disk-full" => {
            state.disk.room = DiskRoom::Scarce;
            state.disk.scarce_ms = next().parse().expect("ms");
        }
        "disk-low" => state.disk.room = DiskRoom::Low,
        other => panic!("what is {other:?} of a node?"),
    }
}

fn host_report(host: &str, seq: u64, node: NodeReport) -> HostReport {
    let agent = Agent { start: 1, pid: 1, seq, ..Agent::default() };
    HostReport { nodes: vec![node], ..HostReport::new(CLUSTER, host, agent) }
}

/// Feeds what the line says to `observed`, as the report of the node's agent.
fn see(desired: &State, observed: &mut Observed, id: NodeId, line: &str, now: Tick) {
    let mut report = absent(id);
    let mut state = NodeState::waiting(CLUSTER, SHARD, id, Incarnation(1));
    state.nonce = 1;
    let (mut seen_at, mut answered_at, mut behind_since) = (now, now, None);
    let (mut closed_ms, mut was_closed_ms) = (None::<u64>, None::<u64>);
    let mut words = line.split_whitespace();
    let mut link = LinkState { up: true, ..LinkState::default() };
    while let Some(word) = words.next() {
        let mut next = || words.next().expect("a value");
        match word {
            "unseen" => return,
            "absent" => report.process = ProcessState::Absent,
            "runs" => report.process = ProcessState::Running { process: process(next()) },
            "lost-data" => report.lost_data = true,
            "exit" => report.last_exit = Some(last_exit(next(), next())),
            "killed" => report.process = ProcessState::Killed { process: process(next()) },
            "ended" => {
                let process = process(next());
                report.process = ProcessState::Exited { process, code: Some(0), signal: None };
                let how = "ended with code 0".to_owned();
                report.last_exit = Some(LastExit { process, how, is_unexpected: false });
            }
            "exited" => {
                let process = process(next());
                assert_eq!(next(), "signal");
                let signal = Some(next().parse().expect("signal"));
                report.process = ProcessState::Exited { process, code: None, signal };
            }
            "master" | "replica" => {
                state.role = if word == "master" { NodeRole::Master } else { NodeRole::Replica };
                state.epoch = Epoch(next().parse().expect("epoch"));
                state.followed = state.epoch;
            }
            "followed" => state.followed = Epoch(next().parse().expect("epoch")),
            "at" => {
                let position: base::Position = next().parse().expect("position");
                (state.opid, state.opid_epoch) = (position.opid, position.epoch);
            }
            "acts" => (state.endpoint_bound, state.lease_ms_left) = (true, Some(1000)),
            "closed" => {
                (state.lease_ms_left, state.error) = (Some(1000), Some("port in use".into()));
                closed_ms = Some(next().parse().expect("ms"));
            }
            "was-closed" => was_closed_ms = Some(next().parse().expect("ms")),
            "lag" => link.lag_ms = next().parse().expect("ms"),
            "link-down" => link.up = false,
            "full-sync" => {
                let (stage, still_ms) = (next().to_owned(), next().parse().expect("ms"));
                state.sync =
                    Some(protocol::message::SyncState { stage, still_ms, ..Default::default() });
            }
            "hears" => link.silent_ms = Some(next().parse().expect("ms")),
            "revision" => report.revision = next().parse().expect("revision"),
            "silent" => report.silent_ms = next().parse().expect("ms"),
            "seen" => seen_at = at_ms(next()),
            "answered" => answered_at = at_ms(next()),
            "behind-since" => behind_since = Some(at_ms(next())),
            "mute" => state.nonce = 0,
            "host" | "priority" => drop(next()),
            "had-data" => {}
            other => see_state(&mut state, other, next),
        }
    }
    if state.role == NodeRole::Replica {
        state.link = Some(link);
    }
    report.state = (state.nonce > 0).then_some(state);
    let host = desired.nodes[&id].host.clone();
    let seq = observed.hosts.get(&host).map_or(1, |seen| seen.agent.seq + 1);
    let report = HostReport { revision: desired.revision, ..host_report(&host, seq, report) };
    observed.accept(CLUSTER, desired, &report, seen_at).expect("a good report");
    let seen = observed.nodes.get_mut(&id).expect("just seen");
    seen.answered_at = answered_at;
    seen.behind_since = behind_since.or(seen.behind_since);
    let ago = |ms: u64| Tick(now.0 - ms * 1_000_000);
    seen.closed_at = was_closed_ms.map(ago).or(seen.closed_at);
    if let Some(ms) = closed_ms {
        observed.shards.get_mut(&SHARD).expect("refreshed").closed_since = Some(ago(ms));
    }
}

/// One line a command, with what a reader of the plan wants to know.
pub(crate) fn print(command: &Command) -> String {
    let verdicts = |record: &api::MoveRecord| {
        let lines = record.candidates.iter().map(|candidate| {
            let mark = if candidate.eligible { '+' } else { '-' };
            format!("\n  {mark} {}: {}", candidate.node, candidate.reason)
        });
        format!("{}{}", record.decision, lines.collect::<String>())
    };
    match command {
        Command::Promote { from_epoch, node, process, record, .. } => {
            format!("promote {node} {process} after epoch {from_epoch}: {}", verdicts(record))
        }
        Command::Suspect { epoch, record, .. } => {
            format!("suspect the master of epoch {epoch}: {}", verdicts(record))
        }
        Command::Vacate { epoch, record, .. } => {
            format!("vacate epoch {epoch}: {}", verdicts(record))
        }
        Command::AbortSwitchover { record, .. } => format!("abort: {}", record.decision),
        Command::StartSwitchover { target, epoch, reason, .. } => {
            format!("switch over to {target} in epoch {epoch}: {reason}")
        }
        Command::FenceSwitchover { epoch, .. } => format!("fence in epoch {epoch}"),
        Command::Settle { epoch, node, acts, reason, .. } => {
            let acts = if acts.is_some() { "goes on" } else { "may lead" };
            format!("settle in epoch {epoch}: {node} {acts}, as {reason}")
        }
        Command::AddNode { host, reason, .. } => format!("add a node on {host}: {reason}"),
        Command::PlaceNode { host, reason, taken, .. } => {
            format!("add a node on {host}, at no port of {taken:?}: {reason}")
        }
        Command::AddProxy { proxy, host, reason, .. } => {
            format!("add {proxy} on {host}: {reason}")
        }
        Command::RemoveProxy { proxy, reason } => format!("remove {proxy}: {reason}"),
        Command::NoteProxy { proxy, serves: true } => format!("clients find {proxy}"),
        Command::NoteProxy { proxy, serves: false } => format!("clients do not find {proxy}"),
        Command::RetireNode { node, reason, .. } => format!("retire {node}: {reason}"),
        Command::JoinInSync { node, .. } => format!("joining {node}"),
        Command::AddInSync { node, reason, .. } => format!("in sync {node}: {reason}"),
        Command::RemoveInSync { node, reason, .. } => format!("not in sync {node}: {reason}"),
        other => format!("{other:?}"),
    }
}
