//! The search indexes of a node, the clients that wait for an index, and the thread for long queries.
//!
//! ```text
//!   query --index is not current--> parked; each turn gives that index a slice
//!         --takes over 1 ms-------> parked; the thread selects the hits, and the index is frozen meanwhile
//!         --otherwise-------------> reply
//! ```
//!
//! Invariants
//! - The thread reads only an index, never the store.
//! - Without an index, a turn pays one comparison.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use base::Awake;
use crossbeam_channel::{Receiver, Sender};
use net::{Token, Wake};
use search::{Cursors, Halt, Index, Indexes, Selected, Selection};

use crate::client::ClientId;
use crate::clock::awake_clock;
use crate::environment::Environment;
use crate::keyspace::Keyspace;
use crate::pacer::{Others, Pacer};

/// The longest time that the executor spends on one slice for a waiting client, or on the selection of one query.
pub(crate) const SLICE: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(crate) struct Searches {
    pub(crate) indexes: Indexes,
    pub(crate) cursors: Cursors,
    pacer: Pacer,
    /// The time until the next slice of the indexes. `None`: the indexes have no work.
    rest: Option<Duration>,
    pub(crate) waits: BTreeMap<Token, Wait>,
    /// The wait of the command that runs again at this moment.
    pub(crate) resumed: Option<Wait>,
    /// The checksum of the key groups that a query has last seen while no transaction could change them.
    pub(crate) settled_grouping: u64,
    thread: Option<Sender<Job>>,
}

/// The state of a parked query.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) client: ClientId,
    pub(crate) until: Awake,
    /// The serial of the index.
    pub(crate) index: u64,
    /// The selections that the thread has begun for this query.
    pub(crate) attempts: u8,
    /// The checksum of the key groups when the query began.
    pub(crate) grouping: Option<u64>,
    pub(crate) running: Option<Running>,
}

/// A selection in the thread. Dropping this value cancels the selection.
#[derive(Debug)]
pub(crate) struct Running {
    /// Keeps the index frozen until the values of the hits are read.
    pub(crate) index: Arc<Index>,
    pub(crate) result: Receiver<Result<Selected, Halt>>,
    is_cancelled: Arc<AtomicBool>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Job {
    index: Arc<Index>,
    selection: Selection,
    result: Sender<Result<Selected, Halt>>,
    is_cancelled: Arc<AtomicBool>,
}

impl Searches {
    #[inline]
    pub(crate) fn is_unused(&self, keys: &Keyspace) -> bool {
        self.indexes.is_unused(keys.store()) && self.waits.is_empty()
    }

    /// How long the executor may wait.
    #[inline]
    pub(crate) fn patience(&self) -> Duration {
        self.rest.unwrap_or(Duration::MAX)
    }

    /// Hands a selection to the thread, which starts with the first such selection.
    pub(crate) fn submit(
        &mut self,
        index: Arc<Index>,
        selection: Selection,
        wake: Wake,
    ) -> io::Result<Running> {
        let thread = match &self.thread {
            Some(thread) => thread,
            None => self.thread.insert(start_thread(wake)?),
        };
        let ((sender, result), is_cancelled) =
            (crossbeam_channel::bounded(1), Arc::<AtomicBool>::default());
        let job = Job {
            index: Arc::clone(&index),
            selection,
            result: sender,
            is_cancelled: Arc::clone(&is_cancelled),
        };
        thread.send(job).map_err(io::Error::other)?;
        Ok(Running { index, result, is_cancelled })
    }

    /// Lets all indexes thaw, for a command that cannot be parked. The cancelled queries begin again.
    pub(crate) fn cancel_selections(&mut self) {
        self.waits.values_mut().for_each(|wait| wait.running = None);
    }

    /// The clients whose queries can go on. Finished selections come first, because they keep their indexes frozen.
    pub(crate) fn ready(&self, now: Awake) -> Vec<Token> {
        let running = || {
            self.waits
                .iter()
                .filter_map(|(token, wait)| Some((*token, wait, wait.running.as_ref()?)))
        };
        let finished = running().filter(|(_, wait, it)| !it.result.is_empty() || now >= wait.until);
        let frozen = Vec::from_iter(running().map(|(_, wait, _)| wait.index));
        let mut others = Vec::from_iter(self.waits.iter().filter(|(_, wait)| {
            wait.running.is_none() && (now >= wait.until || !frozen.contains(&wait.index))
        }));
        others.sort_by_key(|(_, wait)| wait.until);
        finished
            .map(|(token, ..)| token)
            .chain(others.into_iter().map(|(token, _)| *token))
            .collect()
    }

    /// Gives the indexes their share of a turn.
    pub(crate) fn step(&mut self, env: &Environment, keys: &mut Keyspace) {
        self.cursors.expire(keys.now());
        let begin = awake_clock();
        let has_work =
            |own: &Searches, keys: &Keyspace| !env.is_loading && own.indexes.has_work(keys.store());
        self.rest = None;
        if has_work(self, keys) {
            self.rest = self.pacer.rest(begin, Others::of(&env.counters, keys.followed_op()));
            if self.rest.is_none() {
                let until = self.pacer.slice_end(begin);
                self.indexes.work(&mut keys.for_indexes(), &|| awake_clock() >= until);
                self.pacer.walked(begin, awake_clock());
                self.rest = has_work(self, keys).then_some(Duration::ZERO);
            }
        }
        if !self.waits.is_empty() && !self.ready(begin).is_empty() {
            self.rest = Some(Duration::ZERO);
        }
    }
}

fn start_thread(wake: Wake) -> io::Result<Sender<Job>> {
    let (sender, jobs) = crossbeam_channel::unbounded();
    let work = move || {
        for Job { index, selection, result, is_cancelled } in jobs {
            let selected = index.select(&selection, &|| is_cancelled.load(Ordering::Relaxed));
            drop((index, selection));
            // The client may be gone.
            drop(result.send(selected));
            store::memory::settle();
            if let Err(error) = wake.wake() {
                tracing::warn!(%error, "the executor could not be woken");
            }
        }
    };
    thread::Builder::new().name("search".to_owned()).spawn(work).map(|_| sender)
}
