//! Decides whether the receiving side may be overwritten.
//!
//! | danger | sign |
//! |---|---|
//! | clients write to the source after the cutover | its fence is gone, or it has run more writes than the migration has sent |
//! | another server has taken the address | an unknown process that has neither restarted nor been promoted |
//! | the sending side has lost its data | an unknown history that lacks most of a sample of the receiving side's keys |

use std::collections::{BTreeMap, BTreeSet};

use api::{KeyFilter, MigrationOrder};
use base::UnixMs;
use base::clock::unix_ms;
use remote::{Info, fence};
use serde::{Deserialize, Serialize};
use wire::resp::response::Response;

use super::scan::{self, BATCH_KEYS};
use super::side::{MARK, Master, Side, command};
use super::{read, writes};

/// Ends the reason of a pause during which `verify` still compares the keys.
pub(super) const FOREIGN_WRITES: &str = "takes writes from other clients";
/// The size of a sample, for each database of each master.
const SAMPLE_KEYS: usize = 500;
/// A single database counts as lost only if this many of its sampled keys are missing.
const DATABASE_KEYS_MIN: usize = 10;
/// Uptimes are whole seconds.
const UPTIME_SLACK_SECONDS: u64 = 2;

/// The masters of both sides, as last seen while the migration owned the receiving side.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Acquaintance {
    /// IDs of processes and of histories.
    ids: BTreeSet<String>,
    seen_at: UnixMs,
    /// The [`foreign_writes`] of each process of a source that follows without a fence.
    writes: BTreeMap<String, i64>,
}

/// The state of a master of the source after the cutover.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Follower {
    Ours,
    /// The process has taken no write, but the process before it may have.
    Restarted,
    /// With the reason.
    Foreign(String),
}

impl Acquaintance {
    pub(super) fn remember(&mut self, from: &Side, to: &Side) {
        let infos = from.masters.iter().chain(&to.masters).map(|master| &master.info);
        let ids = infos.flat_map(|info| [info.field("run_id"), info.field("master_replid")]);
        (self.ids, self.seen_at) = (ids.flatten().map(str::to_owned).collect(), unix_ms());
    }

    /// Accepts the servers as they are.
    pub(super) fn forget(&mut self) {
        *self = Acquaintance::default();
    }

    /// Accepts the writes that other clients have made on a master of the source so far.
    pub(super) fn accept_writes(&mut self, master: &mut Master) -> Result<(), String> {
        self.writes.remove(master.info.field("run_id").unwrap_or_default());
        self.has_new_writes(master, false).map(drop)
    }

    pub(super) fn examine_follower(
        &mut self,
        master: &mut Master,
        order: &MigrationOrder,
    ) -> Result<Follower, String> {
        if let Some(why) = self.stranger(master) {
            return Ok(Follower::Foreign(why));
        }
        let since = if self.ids.is_empty() { order.since } else { self.seen_at };
        let has_restarted = !self.knows(&master.info, "run_id") && is_younger(&master.info, since);
        let is_foreign = match order.fence {
            Some(true) => {
                let setting = fence::Setting::read(&mut master.connection)?;
                setting.is_ok_and(|it| !it.is_fence())
                    && (!has_restarted || foreign_writes(master)?.is_none_or(|count| count > 0))
            }
            // With a filter, other applications go on writing.
            _ => order.options.filter.is_all() && self.has_new_writes(master, has_restarted)?,
        };
        Ok(match (is_foreign, has_restarted) {
            (true, _) => Follower::Foreign(format!("{} {FOREIGN_WRITES}", master.address)),
            (false, true) => Follower::Restarted,
            (false, false) => Follower::Ours,
        })
    }

    fn has_new_writes(&mut self, master: &mut Master, has_restarted: bool) -> Result<bool, String> {
        let Some(count) = foreign_writes(master)? else { return Ok(false) };
        let process = master.info.field("run_id").unwrap_or_default().to_owned();
        let accepted = self.writes.entry(process).or_insert(if has_restarted { 0 } else { count });
        // A server that refuses the marks counts the migration's own writes as foreign.
        let has_new = count > *accepted && master.connection.call(&MARK)?.as_bytes().is_some();
        *accepted = if has_new { accepted.saturating_sub(1) } else { count };
        Ok(has_new)
    }

    /// Why the sending side must not be copied. Only the masters with an unknown history are examined.
    pub(super) fn examine_sides(
        &self,
        from: &mut Side,
        to: &mut Side,
        order: &MigrationOrder,
    ) -> Result<Option<String>, String> {
        let mut senders = from.masters.iter().filter(|_| !order.is_cut_over);
        if let Some(why) = senders.find_map(|master| self.stranger(master)) {
            return Ok(Some(why));
        }
        let is_new = |master: &Master| !self.continues(&master.info);
        let has_new_follower = order.is_cut_over && to.masters.iter().any(is_new);
        if !has_new_follower && !from.masters.iter().any(is_new) {
            return Ok(None);
        }
        for (index, dbs) in sample(from, to, &order.options.filter)? {
            let all = dbs.values().fold([0, 0], |sum, it| [sum[0] + it[0], sum[1] + it[1]]);
            let parts = dbs.into_values().filter(|[missing, _]| *missing >= DATABASE_KEYS_MIN);
            let mut counts = [all].into_iter().chain(parts);
            let Some([missing, found]) = counts.find(|it| it[0] > it[1]) else { continue };
            let (master, sampled) = (&from.masters[index], missing + found);
            let verdict = match (is_new(master), has_new_follower) {
                (true, _) => "and seems to have lost its data",
                (false, true) => "which seems to have other data now",
                (false, false) => continue,
            };
            return Ok(Some(format!(
                "{} lacks {missing} of {sampled} sampled keys of the other side, {verdict}",
                master.address
            )));
        }
        Ok(None)
    }

    fn knows(&self, info: &Info, field: &str) -> bool {
        info.field(field).is_some_and(|id| self.ids.contains(id))
    }

    /// A master that has restarted from an old file also names its former history.
    fn continues(&self, info: &Info) -> bool {
        let has_histories = info.field("master_replid").is_some();
        self.knows(info, "run_id") && (!has_histories || self.knows(info, "master_replid"))
            || self.knows(info, "master_replid2") && !is_younger(info, self.seen_at)
    }

    /// A cluster may get new masters.
    fn stranger(&self, Master { address, info, .. }: &Master) -> Option<String> {
        let is_stranger = !self.ids.is_empty()
            && !self.knows(info, "run_id")
            && !is_younger(info, self.seen_at)
            && !info.is_cluster()
            && info.field("second_repl_offset") == Some("-1")
            // A promoted node of Pollux begins a new history.
            && info.field("pollux_version").is_none();
        is_stranger.then(|| format!("another server than before answers at {address}"))
    }
}

fn is_younger(info: &Info, than: UnixMs) -> bool {
    let seconds = unix_ms().0.saturating_sub(than.0) / 1000 + UPTIME_SLACK_SECONDS;
    info.number("uptime_in_seconds").is_none_or(|uptime| uptime <= seconds)
}

/// The write commands that a process has run, less those that the migration has marked as its own. Only other clients raise
/// this number. `None`: the server does not tell.
fn foreign_writes(master: &mut Master) -> Result<Option<i64>, String> {
    let statistics = writes::statistics(master)?;
    let calls = writes::calls(&statistics).filter_map(|(spec, calls)| {
        Some(if spec?.name == "echo" {
            calls.saturating_neg()
        } else {
            calls * i64::from(writes::is_write(spec?))
        })
    });
    Ok(calls.reduce(i64::saturating_add))
}

/// For each master of the sending side and each database: the numbers of sampled keys that the master lacks, and has.
type Sample = BTreeMap<usize, BTreeMap<u16, [usize; 2]>>;

fn sample(from: &mut Side, to: &mut Side, filter: &KeyFilter) -> Result<Sample, String> {
    let mut sample = Sample::new();
    for db in to.dbs().into_iter().filter(|db| filter.has_db(*db)) {
        let mut keys = Vec::new();
        for master in &mut to.masters {
            keys.extend(selected_keys(master, db, filter)?);
        }
        let mut keys = Vec::from_iter(keys.iter().map(Vec::as_slice));
        let mut kinds = to.ask(&keys, |key| vec![command(&[b"TYPE", key])])?.into_iter();
        keys.retain(|_| {
            kinds.next().is_some_and(|it| it[0].as_bytes().is_some_and(read::is_known))
        });
        if !from.select(db)? {
            continue;
        }
        for (key, reply) in keys.iter().zip(from.ask(&keys, |it| vec![command(&[b"EXISTS", it])])?)
        {
            let counts = sample.entry(from.owner(key)).or_default().entry(db).or_default();
            counts[usize::from(reply != [Response::Integer(0)])] += 1;
        }
    }
    Ok(sample)
}

fn selected_keys(master: &mut Master, db: u16, filter: &KeyFilter) -> Result<Vec<Vec<u8>>, String> {
    let (mut keys, mut cursor) = (Vec::new(), 0);
    for _ in 0..master.info.keys() + BATCH_KEYS as u64 {
        let page;
        (cursor, page) = scan::page(master, db, cursor)?;
        keys.extend(page.into_iter().filter(|key| filter.has_name(key)));
        if cursor == 0 || keys.len() >= SAMPLE_KEYS {
            break;
        }
    }
    Ok(keys)
}
