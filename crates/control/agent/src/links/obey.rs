//! What to say to a node so that it becomes what was ordered: a pure function of order and state.
//!
//! Level-triggered: it compares and repeats, it does not remember a plan. All commands are idempotent
//! and carry the epoch, so that one said twice, or said after a restart of the agent, does no harm,
//! and the node refuses what is older than what it knows.

use std::sync::Arc;

use api::{
    LeaseGrant, MoveOrder, NodeOrder, NodeRole, NodeState, ProcessId, Role, Source, SourceState,
};
use base::routes::Routes;
use base::{Epoch, InSyncSet, NodeId};
use protocol::Verb;
use protocol::global::{self, Call};

use crate::links::moves;

/// One command on the node's link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Command {
    Master {
        epoch: Epoch,
        endpoint: String,
        set: InSyncSet,
    },
    Replica {
        epoch: Epoch,
        master: NodeId,
        address: String,
    },
    Fence {
        epoch: Epoch,
        timeout_ms: u64,
    },
    Unfence {
        epoch: Epoch,
    },
    Scrub {
        epoch: Epoch,
        order: u64,
    },
    /// Whose data the instance takes over; `None`: nobody's any more.
    Source(Option<Source>),
    /// Which shard has which slots, and where.
    Routes(Arc<Routes>),
    /// Slots that its shard gives, takes or removes.
    Moves(Vec<MoveOrder>),
    /// The part of its shard in a global instance; `None`: it has none.
    Global(Option<global::NodeOrder>),
    Lease {
        nonce: u64,
        epoch: Epoch,
        ttl_ms: u64,
    },
}

impl Command {
    /// The words of the command.
    pub(crate) fn words(&self) -> Vec<String> {
        let (set, json);
        let (verb, args): (Verb, &[&dyn std::fmt::Display]) = match self {
            Command::Master { epoch, endpoint, set } if set.version == 0 => {
                (Verb::Role, &[&"MASTER", epoch, endpoint])
            }
            Command::Master { epoch, endpoint, set: told } => {
                set = told.words();
                let [version, durability, members, joining] = &set;
                (Verb::Role, &[&"MASTER", epoch, endpoint, version, durability, members, joining])
            }
            Command::Replica { epoch, master, address } => {
                (Verb::Role, &[&"REPLICA", epoch, master, address])
            }
            Command::Fence { epoch, timeout_ms } => (Verb::Fence, &[epoch, timeout_ms]),
            Command::Unfence { epoch } => (Verb::Unfence, &[epoch]),
            Command::Scrub { epoch, order } => (Verb::Scrub, &[epoch, order]),
            Command::Source(None) => (Verb::Source, &[&"-"]),
            Command::Source(Some(source)) => {
                json = serde_json::to_string(source).expect("a source is plain data");
                (Verb::Source, &[&json])
            }
            Command::Routes(routes) => {
                json = serde_json::to_string(&**routes).expect("routes are plain data");
                (Verb::Routes, &[&json])
            }
            Command::Moves(moves) => {
                json = serde_json::to_string(moves).expect("orders are plain data");
                (Verb::Moves, &[&json])
            }
            Command::Global(order) => {
                let call = Call::Order(order.clone());
                json = serde_json::to_string(&call).expect("orders are plain data");
                (Verb::Global, &[&json])
            }
            Command::Lease { nonce, epoch, ttl_ms } => (Verb::Lease, &[nonce, epoch, ttl_ms]),
        };
        verb.words(args)
    }
}

/// As it may be logged: without secrets, and on one short line.
impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Command::Source(Some(source)) => write!(f, "POLLUX SOURCE {source:?}"),
            Command::Routes(routes) => write!(f, "POLLUX ROUTES of version {}", routes.version),
            Command::Moves(moves) => write!(f, "POLLUX MOVES {}", moves::names(moves)),
            command => f.write_str(&command.words().join(" ")),
        }
    }
}

/// What was said to this process already; forgotten with the process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Said {
    /// The last role that the node accepted. Its state does not show every part of it (the address of
    /// the master), so a different one is said although the state looks right.
    pub role: Option<Command>,
    /// The last slot map that the node accepted.
    pub routes: Option<Arc<Routes>>,
    /// The last moves of slots that it accepted.
    pub moves: Option<Vec<MoveOrder>>,
    /// Nonce of the last lease.
    pub lease_nonce: u64,
}

/// What to say now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Orders {
    pub commands: Vec<Command>,
    /// When these commands are accepted, the node is as ordered.
    pub complete: bool,
    /// Why it will not be, in words for a person.
    pub obstacle: Option<String>,
}

impl Orders {
    fn nothing() -> Orders {
        Orders { commands: Vec::new(), complete: true, obstacle: None }
    }

    fn obstacle(why: String) -> Orders {
        Orders { commands: Vec::new(), complete: false, obstacle: Some(why) }
    }
}

/// Why a process refuses an order, for people: without the word at the beginning that is for programs.
pub(crate) fn in_words(refusal: &str) -> String {
    let is_code = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase());
    match refusal.split_once(' ') {
        Some((code, text)) if is_code(code) => text.to_owned(),
        Some(_) | None => refusal.to_owned(),
    }
}

/// Compares what is ordered with what the node said of itself.
pub(crate) fn orders(
    order: &NodeOrder,
    routes: Option<&Arc<Routes>>,
    lease: Option<&LeaseGrant>,
    process: ProcessId,
    state: &NodeState,
    said: &Said,
) -> Orders {
    let mut orders = role(order, lease, process, state, said);
    let has_role = !matches!(order.role, Role::Stopped | Role::Killed | Role::Removed);
    if has_role && !is_told(order.source.as_ref(), state.source.as_ref()) {
        // First, so that nobody writes to a master that is about to follow somebody.
        orders.commands.insert(0, Command::Source(order.source.clone()));
    }
    let lacked = routes.filter(|routes| lacks(routes, state.routes, said.routes.as_deref()));
    if let Some(routes) = lacked.filter(|_| has_role) {
        // First as well: in its new role the node answers only for slots that these give to its shard.
        orders.commands.insert(0, Command::Routes(Arc::clone(routes)));
    }
    let is_old = order.epoch < state.epoch;
    if has_role && !is_old && lacks_global(order, state) {
        // Before the role, so that a new master takes no write without knowing its part.
        orders.commands.insert(0, Command::Global(order.global.as_ref().map(|it| it.node.clone())));
    }
    if has_role && !is_old && !moves::are_told(order, state, said.moves.as_deref()) {
        // Last: what it removes must be another's by its routes, and nothing else waits for this.
        orders.commands.push(Command::Moves(order.moves.clone()));
    }
    orders
}

/// Whether a process that goes by version `shown` has to be told of `routes`. `said`: what it was told last.
pub(crate) fn lacks(routes: &Routes, shown: u64, said: Option<&Routes>) -> bool {
    shown < routes.version
        && !said.is_some_and(|said| std::ptr::eq(said, routes) || said.is_same(routes))
}

/// A node that never had a part in a global instance is told nothing: it may be of an older version.
fn lacks_global(order: &NodeOrder, state: &NodeState) -> bool {
    match (&order.global, state.global_order) {
        (Some(global), told) => {
            let read_only = state.global.as_ref().and_then(|it| it.read_only.as_ref());
            let unconfirmed = state.global.as_ref().and_then(|it| it.unconfirmed);
            told != Some(global.node.version)
                || unconfirmed.is_some_and(|it| global.node.confirmed >= Some(it))
                || read_only.is_some_and(|it| *it != global.node.read_only)
        }
        (None, Some(told)) => told != 0,
        (None, None) => state.global.is_some(),
    }
}

/// Whether the node knows whom its instance follows.
fn is_told(source: Option<&Source>, told: Option<&SourceState>) -> bool {
    match (source, told) {
        (None, None) => true,
        (Some(source), Some(told)) => {
            (&source.host, source.port, source.ending) == (&told.host, told.port, told.ending)
        }
        (Some(_), None) | (None, Some(_)) => false,
    }
}

fn role(
    order: &NodeOrder,
    lease: Option<&LeaseGrant>,
    process: ProcessId,
    state: &NodeState,
    said: &Said,
) -> Orders {
    if order.epoch < state.epoch {
        // A newer epoch is under way to us; the older order has nothing to say any more.
        return Orders {
            obstacle: Some(
                "its agent has older orders than it knows already, and waits for new ones"
                    .to_owned(),
            ),
            ..Orders::nothing()
        };
    }
    match &order.role {
        Role::Wait | Role::Stopped | Role::Killed | Role::Removed => Orders::nothing(),
        Role::Replica { master, address } => {
            let role =
                Command::Replica { epoch: order.epoch, master: *master, address: address.clone() };
            let shown = state.role == NodeRole::Replica && state.epoch == order.epoch;
            let commands =
                if shown && said.role.as_ref() == Some(&role) { vec![] } else { vec![role] };
            Orders { commands, ..Orders::nothing() }
        }
        Role::Master { process: meant, .. } | Role::Fenced { process: meant, .. }
            if *meant != process =>
        {
            Orders::obstacle(
                "it was started again, and waits until it is decided who is master now".to_owned(),
            )
        }
        Role::Master { endpoint, set, .. } => {
            let mut commands = master(order.epoch, endpoint, set, state, said);
            if state.fenced && state.epoch == order.epoch {
                commands.push(Command::Unfence { epoch: order.epoch });
            }
            commands.extend(renewal(order, lease, state, said));
            // Said again with each look until it is answered: a master of an epoch that is not yet shown refuses it.
            if order.verify > state.scrub.order
                && state.role == NodeRole::Master
                && state.epoch == order.epoch
            {
                commands.push(Command::Scrub { epoch: order.epoch, order: order.verify });
            }
            Orders { commands, ..Orders::nothing() }
        }
        Role::Fenced { endpoint, timeout_ms, set, .. } => {
            let mut commands = master(order.epoch, endpoint, set, state, said);
            if !state.fenced {
                commands.push(Command::Fence { epoch: order.epoch, timeout_ms: *timeout_ms });
            }
            commands.extend(renewal(order, lease, state, said));
            Orders { commands, ..Orders::nothing() }
        }
    }
}

/// The role and whom it counts with are one order: a master never serves by a set that is not its epoch's.
fn master(
    epoch: Epoch,
    endpoint: &str,
    set: &InSyncSet,
    state: &NodeState,
    said: &Said,
) -> Vec<Command> {
    let role = Command::Master { epoch, endpoint: endpoint.to_owned(), set: set.clone() };
    let shown = state.role == NodeRole::Master && state.epoch == epoch;
    if shown && said.role.as_ref() == Some(&role) { vec![] } else { vec![role] }
}

/// The next lease of a master that still has a lease, if its role needs no other command.
pub(crate) fn only_renewal(
    order: &NodeOrder,
    lease: Option<&LeaseGrant>,
    process: ProcessId,
    state: &NodeState,
    said: &Said,
) -> Option<Command> {
    match role(order, lease, process, state, said).commands.as_slice() {
        [renewal @ Command::Lease { .. }] if state.lease_ms_left > Some(0) => Some(renewal.clone()),
        _ => None,
    }
}

/// A lease is handed on once, and only to a node that is master in its epoch already.
fn renewal(
    order: &NodeOrder,
    lease: Option<&LeaseGrant>,
    state: &NodeState,
    said: &Said,
) -> Option<Command> {
    let lease = lease?;
    let fits = lease.epoch == order.epoch
        && state.role == NodeRole::Master
        && state.epoch == lease.epoch
        && lease.nonce != said.lease_nonce;
    fits.then_some(Command::Lease { nonce: lease.nonce, epoch: lease.epoch, ttl_ms: lease.ttl_ms })
}

#[cfg(test)]
mod tests {
    use base::routes::ShardRoute;
    use base::{ClusterId, Incarnation, ShardId, SlotSet};

    use super::*;

    const PROCESS: ProcessId = ProcessId { pid: 10, started: 1 };
    const OTHER: ProcessId = ProcessId { pid: 10, started: 2 };

    fn order(epoch: u64, role: Role) -> NodeOrder {
        NodeOrder {
            instance: "default".into(),
            incarnation: Incarnation(1),
            epoch: Epoch(epoch),
            ..NodeOrder::bare(NodeId(1), role)
        }
    }

    fn state(epoch: u64, role: NodeRole, fenced: bool) -> NodeState {
        let json = serde_json::json!({
            "cluster": ClusterId(1), "shard": ShardId(0), "node": NodeId(1),
            "incarnation": Incarnation(1), "epoch": epoch, "role": role, "fenced": fenced,
        });
        serde_json::from_value(json).unwrap()
    }

    fn to_master(process: ProcessId) -> Role {
        Role::Master { endpoint: "e:1".into(), process, set: InSyncSet::default() }
    }

    fn to_fenced() -> Role {
        Role::Fenced {
            endpoint: "e:1".into(),
            process: PROCESS,
            timeout_ms: 5,
            set: InSyncSet::default(),
        }
    }

    fn to_replica(address: &str) -> Role {
        Role::Replica { master: NodeId(2), address: address.into() }
    }

    fn said(role: Role, epoch: u64) -> Said {
        let blank = state(0, NodeRole::None, false);
        let orders = orders(&order(epoch, role), None, None, PROCESS, &blank, &Said::default());
        Said { role: orders.commands.first().cloned(), ..Said::default() }
    }

    fn check(order: &NodeOrder, state: &NodeState, said: &Said, want: &[&str], complete: bool) {
        let got = orders(order, None, None, PROCESS, state, said);
        let words: Vec<String> =
            got.commands.iter().map(|command| command.words().join(" ")).collect();
        assert_eq!(words, want, "{order:?}\n{state:?}\n{said:?}");
        assert_eq!(got.complete, complete, "{order:?}\n{state:?}");
    }

    #[test]
    fn a_new_process_is_told_its_role() {
        let nothing = Said::default();
        let new = state(0, NodeRole::None, false);
        check(&order(3, Role::Wait), &new, &nothing, &[], true);
        check(&order(3, to_master(PROCESS)), &new, &nothing, &["POLLUX ROLE MASTER 3 e:1"], true);
        check(
            &order(3, to_replica("a:1")),
            &new,
            &nothing,
            &["POLLUX ROLE REPLICA 3 node-2 a:1"],
            true,
        );
    }

    #[test]
    fn a_mastership_ends_with_its_process() {
        let new = state(0, NodeRole::None, false);
        check(&order(3, to_master(OTHER)), &new, &Said::default(), &[], false);
    }

    #[test]
    fn nothing_is_said_to_a_node_that_is_as_ordered() {
        check(
            &order(3, to_master(PROCESS)),
            &state(3, NodeRole::Master, false),
            &said(to_master(PROCESS), 3),
            &[],
            true,
        );
        check(
            &order(3, to_replica("a:1")),
            &state(3, NodeRole::Replica, false),
            &said(to_replica("a:1"), 3),
            &[],
            true,
        );
        check(
            &order(3, to_fenced()),
            &state(3, NodeRole::Master, true),
            &said(to_fenced(), 3),
            &[],
            true,
        );
    }

    #[test]
    fn a_master_that_moved_is_followed_to_its_new_address() {
        check(
            &order(3, to_replica("a:2")),
            &state(3, NodeRole::Replica, false),
            &said(to_replica("a:1"), 3),
            &["POLLUX ROLE REPLICA 3 node-2 a:2"],
            true,
        );
    }

    #[test]
    fn fence_and_unfence_follow_the_order() {
        let said = said(to_master(PROCESS), 3);
        let open = state(3, NodeRole::Master, false);
        let held = state(3, NodeRole::Master, true);
        check(&order(3, to_fenced()), &open, &said, &["POLLUX FENCE 3 5"], true);
        check(&order(3, to_master(PROCESS)), &held, &said, &["POLLUX UNFENCE 3"], true);
    }

    #[test]
    fn a_master_hears_of_every_change_of_the_set() {
        let master = state(3, NodeRole::Master, false);
        let said = said(to_master(PROCESS), 3);
        let mut role = to_master(PROCESS);
        if let Role::Master { set, .. } = &mut role {
            *set = InSyncSet::parse(["4", "sync", "node-1", "node-2"]).unwrap();
        }
        let words = "POLLUX ROLE MASTER 3 e:1 4 sync node-1 node-2";
        check(&order(3, role), &master, &said, &[words], true);
    }

    #[test]
    fn a_comparison_is_asked_for_until_it_is_answered() {
        let order = NodeOrder { verify: 2, ..order(3, to_master(PROCESS)) };
        let said = said(to_master(PROCESS), 3);
        let mut state = state(3, NodeRole::Master, false);
        check(&order, &state, &said, &["POLLUX SCRUB 3 2"], true);
        state.scrub.order = 2;
        check(&order, &state, &said, &[], true);
        let promoted = super::tests::state(2, NodeRole::Master, false);
        check(&order, &promoted, &said, &["POLLUX ROLE MASTER 3 e:1"], true);
    }

    #[test]
    fn a_node_knows_whom_it_follows_before_it_is_master() {
        let json = r#"{"host":"h","port":1,"user":"","password":"secret","ending":"no"}"#;
        let source: Source = serde_json::from_str(json).unwrap();
        let order = NodeOrder { source: Some(source.clone()), ..order(3, to_master(PROCESS)) };
        let words = format!("POLLUX SOURCE {json}");
        let new = state(0, NodeRole::None, false);
        check(&order, &new, &Said::default(), &[&words, "POLLUX ROLE MASTER 3 e:1"], true);
        assert!(!Command::Source(Some(source.clone())).to_string().contains("secret"));
        let mut master = state(3, NodeRole::Master, false);
        master.source = Some(SourceState::waiting(&source));
        let said = said(to_master(PROCESS), 3);
        check(&order, &master, &said, &[], true);
        let over = NodeOrder { source: None, ..order };
        check(&over, &master, &said, &["POLLUX SOURCE -"], true);
    }

    #[test]
    fn a_node_knows_the_slots_of_its_shard_before_its_role() {
        let routes = |version: u64, slots: &str| {
            let slots: SlotSet = slots.parse().unwrap();
            let shard = ShardId(0);
            let route = ShardRoute { shard, slots, master: None, replicas: Vec::new() };
            Arc::new(Routes { version, shards: vec![route], ..Routes::default() })
        };
        let words = |role: Role, shown: u64, told: Option<&Arc<Routes>>, ordered: &Arc<Routes>| {
            let state = NodeState { routes: shown, ..state(0, NodeRole::None, false) };
            let said = Said { routes: told.cloned(), ..Said::default() };
            let got = orders(&order(3, role), Some(ordered), None, PROCESS, &state, &said);
            got.commands.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let (old, same, new) = (routes(4, "0-99"), routes(5, "0-99"), routes(6, "0-49"));
        let (fourth, sixth) = ("POLLUX ROUTES of version 4", "POLLUX ROUTES of version 6");
        let master = "POLLUX ROLE MASTER 3 e:1";
        assert_eq!(words(to_master(PROCESS), 0, None, &old), [fourth, master]);
        assert_eq!(words(to_master(PROCESS), 4, Some(&old), &old), [master]);
        assert_eq!(words(to_master(PROCESS), 4, None, &old), [master], "by an earlier agent");
        assert_eq!(words(to_master(PROCESS), 4, Some(&old), &same), [master], "nothing is new");
        assert_eq!(words(Role::Wait, 4, Some(&old), &new), [sixth]);
        assert_eq!(words(Role::Stopped, 4, Some(&old), &new), [""; 0]);
        let told = Command::Routes(new).words();
        let json = r#"{"version":6,"shards":[{"shard":"shard-0","slots":"0-49","master":null,"replicas":[]}]}"#;
        assert_eq!(told, ["POLLUX", "ROUTES", json]);
    }

    #[test]
    fn a_node_removes_slots_when_its_routes_have_them_elsewhere() {
        let drop = r#"{"id":7,"slots":"0-99","do":"drop"}"#;
        let moves = vec![serde_json::from_str(drop).unwrap()];
        let order = NodeOrder { moves, ..order(3, to_master(PROCESS)) };
        let routes = Arc::new(Routes { version: 4, ..Routes::default() });
        let new = state(0, NodeRole::None, false);
        let got = orders(&order, Some(&routes), None, PROCESS, &new, &Said::default());
        let told: Vec<String> = got.commands.iter().map(ToString::to_string).collect();
        let expect = ["POLLUX ROUTES of version 4", "POLLUX ROLE MASTER 3 e:1", "POLLUX MOVES 7"];
        assert_eq!(told, expect);
        assert_eq!(got.commands[2].words(), ["POLLUX", "MOVES", &format!("[{drop}]")]);
    }

    #[test]
    fn people_read_words() {
        for (refusal, expect) in [
            ("PROMISED this node has promised it", "this node has promised it"),
            ("it is silent", "it is silent"),
            ("ERR", "ERR"),
        ] {
            assert_eq!(in_words(refusal), expect);
        }
        let new = state(0, NodeRole::None, false);
        let early =
            orders(&order(3, to_master(OTHER)), None, None, PROCESS, &new, &Said::default());
        let text = early.obstacle.unwrap();
        assert!(!text.contains("order") && !text.contains("pid"), "{text}");
    }

    #[test]
    fn an_old_order_is_not_passed_on() {
        let newer = state(4, NodeRole::Replica, false);
        let order = order(3, to_master(PROCESS));
        let got = orders(&order, None, None, PROCESS, &newer, &Said::default());
        assert_eq!(got.commands, []);
        assert!(got.obstacle.is_some());
    }

    #[test]
    fn a_lease_is_passed_on_once_and_only_to_the_master_of_its_epoch() {
        let lease = LeaseGrant { node: NodeId(1), nonce: 9, epoch: Epoch(3), ttl_ms: 3000 };
        let master = state(3, NodeRole::Master, false);
        let order = order(3, to_master(PROCESS));
        let mut said = said(to_master(PROCESS), 3);
        let words = |state: &NodeState, said: &Said| {
            let got = orders(&order, None, Some(&lease), PROCESS, state, said);
            got.commands.iter().map(|command| command.words().join(" ")).collect::<Vec<_>>()
        };
        assert_eq!(words(&master, &said), ["POLLUX LEASE 9 3 3000"]);
        said.lease_nonce = 9;
        assert_eq!(words(&master, &said), [""; 0]);
        let promoted = state(2, NodeRole::Master, false);
        said.lease_nonce = 0;
        assert_eq!(words(&promoted, &said), ["POLLUX ROLE MASTER 3 e:1"], "not yet in epoch 3");
    }

    #[test]
    fn a_lease_comes_before_the_state_only_for_a_serving_master_that_lacks_nothing() {
        let lease = LeaseGrant { node: NodeId(1), nonce: 9, epoch: Epoch(3), ttl_ms: 3000 };
        let said = said(to_master(PROCESS), 3);
        for (role, lease_ms_left, expect) in [
            (to_master(PROCESS), Some(1), true),
            (to_master(PROCESS), Some(0), false),
            (to_master(PROCESS), None, false),
            (to_master(OTHER), Some(1), false),
            (to_fenced(), Some(1), false),
        ] {
            let (order, state) = (order(3, role), state(3, NodeRole::Master, false));
            let state = NodeState { lease_ms_left, ..state };
            let renewal = only_renewal(&order, Some(&lease), PROCESS, &state, &said);
            assert_eq!(renewal.is_some(), expect, "{:?} {lease_ms_left:?}", order.role);
        }
    }
}
