//! Sends records from an archive to a master, whose log no longer has them for the reader of a change feed.
//!
//! The master sets the pace, and ends the job. `feed::Backlogs` is the other end.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::{JobOrder, SendLog};
use base::{OpId, UnixMs};
use protocol::Verb;
use protocol::feeds::ArchiveWant;
use remote::Connection;
use wire::effect::Effect;
use wire::record::{self, Flags, Label, Purpose};
use wire::resp::response::Response;

use crate::catalog::{Leg, Line, Route};
use crate::error::TransferError;
use crate::head::Head;
use crate::keys::link;
use crate::listing::Listing;
use crate::names::{FileName, InstanceFolder, ShardFolder};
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
    let archive = Archive { store: &store, folder, line: &line };
    let sent = archive.rest_after(task.want.after).and_then(|rest| {
        let Some(Rest { stand_in, route }) = rest else { return Ok(false) };
        connect()?.take_all(&stand_in, Records::new(&store, folder, &route))
    });
    match sent {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "the archive cannot be read for a feed");
            Ok(false)
        }
        sent => sent,
    }
}

struct Archive<'a> {
    store: &'a Store,
    folder: ShardFolder,
    line: &'a Line,
}

/// The records to send, up to the next hole. The first is the last record that the reader has passed.
struct Rest {
    /// Takes the place of that first record if the archive has only an image there.
    stand_in: Vec<u8>,
    route: Route,
}

impl Archive<'_> {
    /// `None`: the archive lacks the changes right after this stamp.
    fn rest_after(&self, after: u64) -> Result<Option<Rest>, TransferError> {
        let (legs, mut low, mut high) = (self.line.legs(), 0, self.line.legs().len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.passed_in(&Leg { last: legs[middle].first, ..legs[middle] }, after)? {
                Some(_) => low = middle + 1,
                None => high = middle,
            }
        }
        let at = low.saturating_sub(1);
        let Some(first) = legs.get(at) else { return Ok(None) };
        let (passed, stand_in) = match self.passed_in(first, after)? {
            Some(op) => (op, Some(Vec::new())),
            None => (first.first - 1, self.stand_in(first.first - 1, after)?),
        };
        let is_next = |pair: &&[Leg]| pair[0].last + 1 == pair[1].first;
        let count = 1 + legs[at..].windows(2).take_while(is_next).count();
        let mut legs = legs[at..at + count].to_vec();
        legs[0].first = first.first.max(passed);
        let end = self.line.history().position(legs[count - 1].last);
        let route = Route { image: None, legs, end };
        Ok(stand_in.filter(|_| end.opid > passed).map(|stand_in| Rest { stand_in, route }))
    }

    /// The last op of a leg that is not newer than the stamp `after`.
    fn passed_in(&self, leg: &Leg, after: u64) -> Result<Option<u64>, TransferError> {
        let mut passed = None;
        visit(self.store, self.folder, leg, |record| {
            if record.head.dated_label().stamp.0 > after {
                return ControlFlow::Break(());
            }
            passed = Some(record.head.opid.get());
            ControlFlow::Continue(())
        })?;
        Ok(passed)
    }

    /// A record for the op before the archive's log. `None`: the shard may have changes between `after` and that op.
    fn stand_in(&self, op: u64, after: u64) -> Result<Option<Vec<u8>>, TransferError> {
        let Some(image) = self.line.images().iter().find(|it| it.position.opid == op) else {
            return Ok((op == 0).then(Vec::new));
        };
        let file = self.folder.file(&FileName::Image(image.position));
        let read = Head::read(&mut self.store.read(&file)?);
        let stamps =
            read.map_err(|error| TransferError::reading(&file, &error))?.0.facts().log_stamps;
        let Some(stamps) = stamps.filter(|it| it.of_change.0 <= after) else { return Ok(None) };
        let mut bytes = Vec::new();
        if let Some(opid) = OpId::new(op) {
            let label = Label { purpose: Purpose::INTERNAL, stamp: stamps.of_change };
            let (epoch, time) = (image.position.epoch, UnixMs(0));
            let head = record::Head { opid, epoch, time, label, flags: Flags::NONE, db: 0 };
            let start = record::open(&mut bytes, &head);
            Effect::Tick.encode(&mut bytes);
            record::close(&mut bytes, start);
            record::seal(&mut bytes);
        }
        Ok(Some(bytes))
    }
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
    fn take_all(
        &mut self,
        stand_in: &[u8],
        mut records: Records<'_>,
    ) -> Result<bool, TransferError> {
        let chunks = std::iter::from_fn(|| records.next(CHUNK_BYTES).transpose());
        for chunk in
            [Ok(stand_in.to_vec())].into_iter().chain(chunks.map(|it| it.map(|it| it.bytes)))
        {
            let mut reply = self.call(&[&chunk?])?;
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
