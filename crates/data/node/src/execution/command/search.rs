//! The commands of search, and what these commands share: rights, and the steps of a wait.

mod define;
mod query;
mod suggest;

use std::time::Duration;

use base::Awake;
use catalog::KeyFlag;
use catalog::routing::{PARTS_DO_NOT_FIT, SearchRound};
use protocol::handshake::Peer;
use search::{Indexes, IsOver, Kind, Schema, Shard, Status};
use store::indexes::QueryMemory;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, BlockOn, CmdResult, Handler, NodeContext, Stop, TimeoutReply};
use crate::basics::clock::awake_clock;
use crate::clients::searches::{SLICE, Stage, Wait};
use crate::clients::threads::Task;

pub(crate) const COMMANDS: &[Binding] = &[
    ("ft._list", Handler::Node(define::list)),
    ("ft.aggregate", Handler::Node(|cx, args| query::run(cx, args, Kind::Aggregate))),
    ("ft.aliasadd", Handler::Node(|cx, args| define::set_alias(cx, args, false))),
    ("ft.aliasdel", Handler::Node(define::delete_alias)),
    ("ft.aliaslist", Handler::Node(define::list_aliases)),
    ("ft.aliasupdate", Handler::Node(|cx, args| define::set_alias(cx, args, true))),
    ("ft.alter", Handler::Node(define::alter)),
    ("ft.create", Handler::Node(define::create)),
    ("ft.cursor|del", Handler::Node(query::delete_cursor)),
    ("ft.cursor|read", Handler::Node(query::read_cursor)),
    ("ft.dropindex", Handler::Node(define::drop_index)),
    ("ft.hybrid", Handler::Node(|cx, args| query::run(cx, args, Kind::Hybrid))),
    ("ft.info", Handler::Node(|cx, args| query::run(cx, args, Kind::Info))),
    ("ft.search", Handler::Node(|cx, args| query::run(cx, args, Kind::Search))),
    ("ft.sugadd", Handler::Data(suggest::add)),
    ("ft.sugdel", Handler::Data(suggest::delete)),
    ("ft.sugget", Handler::Data(suggest::get)),
    ("ft.suglen", Handler::Data(suggest::count)),
    ("ft.tagvals", Handler::Node(|cx, args| query::run(cx, args, Kind::TagValues))),
];

const NEEDS_PROXY: ErrorReply = ErrorReply::new(
    "ERR search needs all shards, and this node has one shard. Connect to a proxy: `pollux instance show NAME` has the address",
);
const STILL_INDEXING: ErrorReply = ErrorReply::new(
    "ERR Timeout limit was reached while the index was being built. FT.INFO shows the progress. Repeat the command",
);

/// A command as a node gets it: from a client, or as a round of a proxy or of the data browser.
struct Call<'a> {
    round: Option<SearchRound>,
    messages: Vec<&'a [u8]>,
    /// The client's words after the name of the command.
    words: Vec<&'a [u8]>,
}

impl<'a> Call<'a> {
    fn of(cx: &NodeContext<'_>, args: &Args<'a>) -> Result<Call<'a>, Stop> {
        // A migration reads the definition of an index from one shard.
        let needs_one_shard = is_agent(cx) && args.is(0, "ft.info");
        match SearchRound::of(args).filter(|_| cx.command.session.scans_all_shards()) {
            Some((round, messages)) => {
                Ok(Call { round: Some(round), words: args.from(3 + messages.len()), messages })
            }
            None if needs_one_shard || cx.command.keys.serves_all_slots() => {
                Ok(Call { round: None, messages: Vec::new(), words: args.from(1) })
            }
            None => Err(NEEDS_PROXY.into()),
        }
    }
}

fn is_agent(cx: &NodeContext<'_>) -> bool {
    matches!(cx.command.session.introduced, Some((Peer::Agent, _)))
}

/// An index shows all keys with its prefixes, so the user must be allowed to use all these keys.
fn check_rights(
    cx: &NodeContext<'_>,
    args: &Args<'_>,
    schema: &Schema,
    wanted: KeyFlag,
) -> CmdResult {
    let session = &*cx.command.session;
    if session.is_master || session.user.is_unrestricted() {
        return Ok(());
    }
    let spec = catalog::find(args.key(0))
        .map(|it| catalog::find_subcommand(it, args.key(1)).unwrap_or(it));
    let is_allowed = |prefix: &Vec<u8>| {
        spec.is_some_and(|spec| {
            acl::may_use_prefix(&session.user, Some(session.db), spec, args, (prefix, wanted))
        })
    };
    let denied = ErrorReply::new(
        "NOPERM User has no permissions to access all keys with the prefixes of this index",
    );
    if schema.prefixes.iter().all(is_allowed) { Ok(()) } else { Err(denied.into()) }
}

/// The state of the running command: the state with which it was parked, or a new state. `index`: the serial.
fn begin_wait(cx: &mut NodeContext<'_>, index: u64, timeout_ms: Option<u64>) -> Wait {
    let mut wait = cx.node.searches.resumed.take().unwrap_or_else(|| {
        let timeout = Duration::from_millis(
            timeout_ms.unwrap_or(cx.node.env.config.settings().search_timeout_ms),
        );
        let now = awake_clock();
        Wait {
            client: cx.command.session.id,
            began: now,
            until: now.plus(timeout),
            parked_at: now,
            index,
            is_repeated: false,
            is_long: false,
            stage: Stage::Begin,
            graveyard: cx.command.keys.store().graveyard().clone(),
            memory: cx.command.keys.store_mut().query_memory(),
        }
    });
    if std::mem::replace(&mut wait.index, index) != index {
        wait.restart();
    }
    wait
}

fn may_park(cx: &NodeContext<'_>) -> bool {
    let (session, keys) = (&*cx.command.session, &*cx.command.keys);
    !(session.runs_transaction || session.is_master || keys.is_for_script || keys.is_tentative())
}

fn park(cx: &mut NodeContext<'_>, mut wait: Wait) -> Stop {
    wait.parked_at = awake_clock();
    cx.node.searches.waits.insert(cx.command.session.token, wait);
    Stop::Block(BlockOn::without_keys(None, TimeoutReply::Search))
}

/// Hands a step to a thread.
fn hand_over(
    cx: &mut NodeContext<'_>,
    wait: &Wait,
    step: impl FnOnce(IsOver<'_>) -> Result<Stage, ErrorReply> + Send + 'static,
) -> Result<Task<Result<Stage, ErrorReply>>, ErrorReply> {
    let (wake, memory) = (cx.node.front.net.wake_handle(), wait.memory.clone());
    let task = cx
        .node
        .searches
        .threads
        .start("search", wake, move |is_over| memory.measure(|| step(is_over)));
    task.map_err(|why| format!("ERR a thread of search cannot start: {why}").into())
}

/// The stage after a step in a thread. `None`: the command must be parked.
fn collect(task: &Task<Result<Stage, ErrorReply>>, until: Awake) -> Result<Option<Stage>, Stop> {
    match task.take() {
        None if awake_clock() >= until => Err(search::TIMEOUT.into()),
        result => Ok(result.transpose()?),
    }
}

/// Appends a reply that is in the client's protocol already.
fn send(cx: &mut NodeContext<'_>, reply: Vec<u8>) {
    let out = cx.command.reply.buffer();
    if out.is_empty() && out.capacity() < reply.len() {
        *out = reply;
    } else {
        out.extend_from_slice(&reply);
        cx.command.keys.store().graveyard().discard_vec(reply);
    }
}

/// The checksum of the key groups, unless they have changed in a transaction that is still open.
/// Such a transaction may have taken keys out of one shard, and not yet put these keys into another shard.
fn steady_grouping(cx: &mut NodeContext<'_>) -> Result<u64, ErrorReply> {
    let (keys, settled) = (&*cx.command.keys, &mut cx.node.searches.settled_grouping);
    let grouping = keys.grouping();
    let checksum =
        if grouping.is_empty() { 0 } else { wire::rdb::crc64(grouping.to_string().as_bytes()) };
    if !keys.transactions.table.is_all_locked() {
        *settled = checksum;
    }
    if checksum == *settled { Ok(checksum) } else { Err(PARTS_DO_NOT_FIT) }
}

/// Gives an index one slice.
fn prepare(cx: &mut NodeContext<'_>, name: &[u8]) -> Result<Status, Stop> {
    let (db, until) = (cx.command.keys.db(), awake_clock().plus(SLICE));
    let prepare = |indexes: &mut Indexes, shard: &mut Shard<'_>, is_over: IsOver<'_>| {
        indexes.prepare(shard, (db, name), is_over)
    };
    Ok(cx.node.searches.slice(cx.command.keys, until, prepare)?)
}

/// Brings an index so far that `is_enough` holds. `None`: the command must be parked.
fn await_index(
    cx: &mut NodeContext<'_>,
    name: &[u8],
    wait: &Wait,
    is_enough: impl Fn(&Status) -> bool,
) -> Result<Option<Status>, Stop> {
    loop {
        let status = QueryMemory::exempt(|| prepare(cx, name))?;
        if is_enough(&status) {
            return Ok(Some(status));
        } else if awake_clock() >= wait.until {
            return Err(
                if status.build.is_some() { STILL_INDEXING } else { search::TIMEOUT }.into()
            );
        } else if may_park(cx) {
            return Ok(None);
        } else if status.is_frozen {
            cx.node.searches.cancel_selections();
            std::thread::yield_now();
        }
    }
}
