//! The commands that a client has queued since MULTI, and the keys that it watches.

use std::collections::{BTreeMap, BTreeSet};

use base::Slot;
use catalog::{CommandSpec, Property};
use transactions::message::Id;
use wire::resp::response::encode_command;

use crate::link::LinkId;

/// Commands queued since MULTI.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) queue: Vec<Queued>,
    /// The positions in `queue` of the commands that run beside the transaction, such as CLIENT SETNAME.
    pub(crate) beside: BTreeSet<usize>,
    /// The total length of the queued requests.
    pub(crate) bytes: usize,
    /// The slot of the keys so far.
    pub(crate) slot: Option<Slot>,
    /// The slots of all keys besides `slot`. Only atomic transactions have any.
    pub(crate) other_slots: BTreeSet<Slot>,
    /// A single shard cannot run one of the commands, such as SELECT or FLUSHDB.
    pub(crate) needs_coordinator: bool,
    /// A script may use keys that it has not declared.
    pub(crate) may_spread: bool,
    /// A command was refused while queueing: EXEC will abort.
    pub(crate) is_doomed: bool,
}

#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) request: Vec<u8>,
    /// The slot of the command's keys or channel. `None`: any shard will do.
    pub(crate) slot: Option<Slot>,
}

/// Keys that a client watches.
#[derive(Debug)]
pub(crate) struct Watch {
    /// The slot of the first key.
    pub(crate) slot: Slot,
    /// One link for each shard with watched keys, and the number of its WATCH requests that were not refused.
    pub(crate) links: BTreeMap<LinkId, usize>,
    /// A link was lost, which counts as a change of the keys.
    pub(crate) is_broken: bool,
    /// The name by which a coordinator asks the shards about this WATCH.
    pub(crate) id: Id,
    pub(crate) keys: BTreeSet<Vec<u8>>,
    /// The memory of `keys`, roughly. Beyond `client-query-buffer-limit` the WATCH counts as broken.
    pub(crate) bytes: usize,
}

impl Watch {
    pub(crate) fn new(slot: Slot, id: Id) -> Watch {
        let (links, keys) = (BTreeMap::new(), BTreeSet::new());
        Watch { slot, links, is_broken: false, id, keys, bytes: 0 }
    }
}

/// `PUBLISH` belongs to the shard of its channel, whatever the keys of the transaction are.
pub(crate) fn is_message(spec: &CommandSpec) -> bool {
    spec.is(Property::Publishes)
}

/// The requests of a transaction, as one shard carries it out.
pub(crate) fn write_transaction<'a>(requests: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_command(&mut bytes, &[b"MULTI"]);
    requests.for_each(|request| bytes.extend_from_slice(request));
    encode_command(&mut bytes, &[b"EXEC"]);
    bytes
}
