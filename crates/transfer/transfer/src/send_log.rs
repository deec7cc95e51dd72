//! Sends records from an archive to a master, whose log no longer has them for the reader of a change feed.
//!
//! The master sets the pace, and ends the job. `feed::Backlogs` is the other end.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::{JobOrder, SendLog};
use protocol::Verb;
use protocol::feeds::ArchiveWant;
use remote::Connection;
use wire::resp::response::Response;

use crate::catalog::{Leg, Line, Route};
use crate::error::TransferError;
use crate::keys::link;
use crate::listing::Listing;
use crate::names::{InstanceFolder, ShardFolder};
use crate::records::{Records, visit};
use crate::store::Store;

const CHUNK_BYTES: usize = 256 << 10;
/// Between two questions to a master that has enough records.
const WAIT_PAUSE: Duration = Duration::from_millis(25);

/// Returns whether this store has the wanted records.
pub(crate) fn send(order: &JobOrder, task: &SendLog) -> Result<bool, TransferError> {
    let connect = || {
        let connection =
            link::introduce(&task.node, (order.cluster, &order.access), &Arc::default());
        connection
            .map(|connection| Master { connection, id: task.want.id })
            .map_err(TransferError::Refused)
    };
    if task.is_missing {
        let after = task.want.after.to_string();
        return connect()?.call(&[ArchiveWant::NONE.as_bytes(), after.as_bytes()]).map(|_| false);
    }
    let store = Store::open(&task.place.store, &order.own_store)?;
    let instance = InstanceFolder { cluster: order.cluster, timeline: task.place.timeline };
    let folder = instance.shard(task.want.shard);
    let line = Listing::read(&store, folder)?.catalog.line();
    if task.end.is_some_and(|end| line.history().position(end.opid) != end) {
        return Ok(false);
    }
    let sent = legs_after(&store, folder, &line, task.want.after).and_then(|legs| {
        let Some(end) = legs.last().map(|leg| line.history().position(leg.last)) else {
            return Ok(false);
        };
        connect()?.take_all(Records::new(&store, folder, &Route { image: None, legs, end }))
    });
    match sent {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "the archive cannot be read for a feed");
            Ok(false)
        }
        sent => sent,
    }
}

/// The legs up to the next hole, from the last record that is not newer than the stamp `after`. Empty if no record follows that one.
fn legs_after(
    store: &Store,
    folder: ShardFolder,
    line: &Line,
    after: u64,
) -> Result<Vec<Leg>, TransferError> {
    // The last op of a leg that is not newer than `after`, or only the first such op.
    let passed_in = |leg: &Leg, is_first_enough: bool| {
        let mut passed = None;
        visit(store, folder, leg, |record| {
            let is_passed = record.head.dated_label().stamp.0 <= after;
            passed = is_passed.then_some(record.head.opid.get()).or(passed);
            if is_passed && !is_first_enough {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })
        .map(|()| passed)
    };
    let (legs, mut low, mut high) = (line.legs(), 0, line.legs().len());
    while low < high {
        let middle = low + (high - low) / 2;
        match passed_in(&legs[middle], true)? {
            Some(_) => low = middle + 1,
            None => high = middle,
        }
    }
    let (at, passed) = match low.checked_sub(1) {
        Some(at) => (at, passed_in(&legs[at], false)?),
        // A log that begins with the first op has all changes of its shard.
        None => (0, legs.first().filter(|leg| leg.first == 1).map(|_| 0)),
    };
    let Some(passed) = passed else { return Ok(Vec::new()) };
    let following =
        legs[at..].windows(2).take_while(|pair| pair[0].last + 1 == pair[1].first).count();
    let mut legs = legs[at..=at + following].to_vec();
    legs[0].first = legs[0].first.max(passed);
    Ok(if legs[following].last > passed { legs } else { Vec::new() })
}

struct Master {
    connection: Connection,
    id: u64,
}

impl Master {
    fn call(&mut self, arguments: &[&[u8]]) -> Result<Response, TransferError> {
        let id = self.id.to_string();
        let head = [Verb::COMMAND.as_bytes(), Verb::Archive.name().as_bytes(), id.as_bytes()];
        self.connection.call(&[&head, arguments].concat()).map_err(TransferError::Refused)
    }

    /// Returns `false` if the records belong to another history than the master's.
    fn take_all(&mut self, mut records: Records<'_>) -> Result<bool, TransferError> {
        while let Some(groups) = records.next(CHUNK_BYTES)? {
            let mut reply = self.call(&[&groups.bytes])?;
            while reply.as_bytes() == Some(ArchiveWant::WAIT.as_bytes()) {
                thread::sleep(WAIT_PAUSE);
                reply = self.call(&[b""])?;
            }
            if reply.as_bytes() != Some(ArchiveWant::MORE.as_bytes()) {
                return Ok(!matches!(reply, Response::Error(_)));
            }
        }
        Ok(true)
    }
}
