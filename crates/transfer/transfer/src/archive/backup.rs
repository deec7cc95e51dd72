//! Backups: which op one is good for, and its manifest.
//!
//! ```text
//!   order --> digests in the log, begun since then --> image before them, log up to them, in the store --> manifest
//!                 of several shards: --> offer the cuts after them --> the leader names one --> log up to it --^
//! ```

use std::io;
use std::task::Poll;
use std::time::Instant;

use api::{BackupCut, BackupOrder, CutOffer};
use base::{Position, Slot, SlotSet, UnixMs};
use binlog::Survey;

use super::digests::{Digests, Search};
use super::merge::Occasion;
use super::{Archiver, ms_since};
use crate::catalog::{Leg, Route};
use crate::error::TransferError;
use crate::manifest::{FORMAT, Manifest, NamedFile, ShardCut};
use crate::names::{FileName, LogName, is_backup_id};
use crate::plan::slots_at;
use crate::sum::{Sum, Summed};

/// Clocks of two hosts may differ by this much, ms.
const SKEW_MS: u64 = 5_000;
/// Shards draw a cut each second. When all have waited this long for one, each ends at its own digests, ms.
const CUT_WAIT_MS: u64 = 120_000;

/// A backup that was ordered and is not in the store yet.
#[derive(Debug)]
pub(super) struct Pending {
    id: String,
    /// When it was first heard of, and for how long it had been ordered then, ms.
    heard_at: Instant,
    age_ms: u64,
    /// The shard's time minus the system's when the search began, ms.
    lead_ms: i64,
    search: Search,
    digests: Option<Digests>,
    /// When the config servers ordered digests last.
    since_ms: UnixMs,
    /// From the moment in which the digests are in the archive.
    ends: Option<Ends>,
    /// The digests are older than the archive, or the instance has lost its other shards since they were taken.
    needs_digests: bool,
}

/// Where a part can end after its digests.
#[derive(Debug)]
struct Ends {
    since: Instant,
    /// How many slots the part has if it ends at its digests.
    slots_at_digests: Option<usize>,
    /// The slots of the shard after the last record that was read.
    slots: SlotSet,
    cuts: Vec<ShardCut>,
}

impl Pending {
    /// Digests that the log has, by which it can be checked.
    pub(super) fn digests(&self) -> Option<Digests> {
        self.digests
    }
}

impl Archiver {
    /// Takes note of the backup that is wanted.
    pub(super) fn expect_backup(&mut self, now: UnixMs) {
        let backups = &self.listing.catalog.backups;
        let is_due =
            |order: &&BackupOrder| is_backup_id(&order.id) && !backups.contains_key(&order.id);
        let order = self.order.backup.as_ref().filter(is_due);
        let Some(BackupOrder { id, since_ms, verify_order, .. }) = order else {
            self.backup = None;
            return;
        };
        let is_outdated =
            |pending: &Pending| pending.needs_digests && pending.since_ms != *since_ms;
        let known = self.backup.as_ref().filter(|it| it.id == *id && !is_outdated(it));
        let lead_ms = self.listing.catalog.signature.map_or(0, |signature| signature.lead_ms);
        if known.is_some_and(|pending| pending.lead_ms == lead_ms) {
            return;
        }
        // The clock of this host may be behind that of the config servers.
        let age_ms = now.0.saturating_sub(since_ms.0);
        let (heard_at, age_ms) =
            known.map_or((Instant::now(), age_ms), |pending| (pending.heard_at, pending.age_ms));
        // The log has the time of the shard. It goes on where the clock of a host is set, also while a backup waits.
        let ago_ms = age_ms.saturating_add(ms_since(heard_at)).saturating_add(SKEW_MS);
        let since = UnixMs(now.0.saturating_add_signed(lead_ms).saturating_sub(ago_ms));
        let (id, search) = (id.clone(), Search::new(since, *verify_order));
        self.backup = Some(Pending {
            id,
            heard_at,
            age_ms,
            lead_ms,
            search,
            digests: None,
            since_ms: *since_ms,
            ends: None,
            needs_digests: false,
        });
        self.distrust_damaged();
    }

    /// Marks damaged files to be written again, so that the next backup does not inherit the damage.
    fn distrust_damaged(&mut self) {
        for name in std::mem::take(&mut self.damaged) {
            if let FileName::Log(log) = name {
                self.spoiled.insert(log);
            } else if let FileName::Image(position) = name {
                self.listing.catalog.images.retain(|image| image.position != position);
            }
        }
    }

    /// The cuts at which the ordered backup can end.
    pub(super) fn cut_offer(&self) -> Option<CutOffer> {
        let Pending { id, ends, needs_digests, .. } = self.backup.as_ref()?;
        let Some(ends) = ends else {
            let request = CutOffer { id: id.clone(), needs_digests: true, ..CutOffer::default() };
            return needs_digests.then_some(request);
        };
        Some(CutOffer {
            id: id.clone(),
            cuts: ends.cuts.iter().map(|cut| (cut.number, cut.slots.len())).collect(),
            slots_at_digests: ends.slots_at_digests,
            is_overdue: ms_since(ends.since) >= CUT_WAIT_MS,
            needs_digests: *needs_digests,
        })
    }

    pub(super) fn find_digests(&mut self, survey: &Survey) -> Result<(), TransferError> {
        if let Some(pending) = self.backup.as_mut().filter(|pending| pending.digests.is_none()) {
            pending.digests = pending.search.look(survey)?;
            pending.needs_digests &= pending.digests.is_none();
        }
        Ok(())
    }

    /// Writes the manifest, when everything that it names is there.
    pub(super) fn back_up(&mut self, survey: &Survey) -> Result<(), TransferError> {
        let Some(pending) = &self.backup else { return Ok(()) };
        let (id, digests) = (pending.id.clone(), pending.digests);
        let place = self.place.map_or(0, |place| place.opid);
        let Some(digests) = digests.filter(|digests| digests.stand_at <= place) else {
            return Ok(());
        };
        let Poll::Ready(cut) = self.find_end(survey, &digests, place)? else { return Ok(()) };
        self.merge(survey, Occasion::Manifest)?;
        let last = cut.as_ref().map_or(digests.stand_at, |cut| cut.position.opid);
        let Some(route) = self.route_to(&digests, last) else {
            return Err(self.wait_for_next(&digests));
        };
        let mut files = Vec::new();
        if let Some(image) = route.image {
            let name = FileName::Image(image.position).to_string();
            files.push(NamedFile { name, sum: image.note.sum });
        }
        for Leg { file, .. } in route.legs {
            let name = FileName::Log(file).to_string();
            files.push(NamedFile { name, sum: self.sum_of(&file)? });
        }
        let folder = self.listing.folder;
        let manifest = Manifest {
            format: FORMAT,
            id: id.clone(),
            cluster: self.cluster,
            timeline: folder.instance.timeline,
            shard: self.shard,
            instance: self.order.instance.clone(),
            position: self.history.position(digests.of),
            at_ms: cut.as_ref().map_or(digests.at_ms, |cut| UnixMs(cut.number)),
            digests_at: digests.stand_at,
            files,
            cut,
        };
        let text = serde_json::to_vec_pretty(&manifest).expect("a manifest is JSON");
        self.store.put(&folder.file(&FileName::Backup(id.clone())), &text)?;
        tracing::info!(shard = %self.shard, op = digests.of, "backup {id} is in the store");
        self.listing.catalog.backups.insert(id, manifest);
        self.backup = None;
        Ok(())
    }

    /// The cut at which the part ends; `None`: it ends at its digests. `place`: the last op in the archive.
    fn find_end(
        &mut self,
        survey: &Survey,
        digests: &Digests,
        place: u64,
    ) -> Result<Poll<Option<ShardCut>>, TransferError> {
        if self.backup.as_ref().is_some_and(|pending| pending.ends.is_none()) {
            let slots = match self.route_to(digests, digests.stand_at) {
                Some(_) => slots_at(&self.store, &self.listing, digests.stand_at)?,
                None => None,
            };
            let Some(slots) = slots else { return Err(self.wait_for_next(digests)) };
            let slots_at_digests =
                slots_at(&self.store, &self.listing, digests.of)?.map(|it| it.len());
            if let Some(pending) = &mut self.backup {
                pending.ends =
                    Some(Ends { since: Instant::now(), slots_at_digests, slots, cuts: Vec::new() });
            }
        }
        let wanted = self.order.backup.as_ref().map_or(BackupCut::Without, |order| order.cut);
        let Some(Pending { search, ends: Some(ends), needs_digests, .. }) = &mut self.backup else {
            return Ok(Poll::Pending);
        };
        if wanted == BackupCut::Without {
            *needs_digests = self.order.instance.shards.len() == 1
                && ends.slots_at_digests.is_some_and(|count| count != Slot::COUNT);
            return Ok(if *needs_digests { Poll::Pending } else { Poll::Ready(None) });
        }
        search.find_cuts(survey, place, (&mut ends.slots, &mut ends.cuts))?;
        // A failover may have cut the log.
        ends.cuts.retain(|cut| self.history.position(cut.position.opid) == cut.position);
        let BackupCut::At(number) = wanted else { return Ok(Poll::Pending) };
        Ok(match ends.cuts.iter().find(|cut| cut.number >= number) {
            Some(cut) if cut.number == number => Poll::Ready(Some(cut.clone())),
            // This log does not have it after the digests. A restore warns that the parts are of different moments.
            Some(_) => Poll::Ready(None),
            None if ms_since(ends.since) >= CUT_WAIT_MS && ends.cuts.is_empty() => {
                Poll::Ready(None)
            }
            None => Poll::Pending,
        })
    }

    /// The archive begins after these digests, so the config servers are asked for new ones.
    fn wait_for_next(&mut self, digests: &Digests) -> TransferError {
        let id = self.backup.as_mut().map(|pending| {
            (pending.digests, pending.ends, pending.needs_digests) = (None, None, true);
            pending.id.clone()
        });
        let (id, op) = (id.unwrap_or_default(), digests.of);
        TransferError::Refused(format!("backup {id} waits: the archive begins after op {op}"))
    }

    /// The files that have the data up to the digests, and the log from there to the op `last`.
    fn route_to(&self, digests: &Digests, last: u64) -> Option<Route> {
        let line = self.listing.catalog.line();
        let is_later = |position: &Position| position.opid > digests.of;
        let images = line.images().iter().map(|image| image.position);
        let later: Vec<Position> = images.filter(is_later).collect();
        line.route(last, &later).ok()
    }

    /// That of a file of log. One that was written by an earlier process is read for it.
    fn sum_of(&mut self, name: &LogName) -> Result<Sum, TransferError> {
        if let Some(sum) = self.sums.get(name) {
            return Ok(sum.clone());
        }
        let file = self.listing.folder.file(&FileName::Log(*name));
        let mut summed = Summed::new(self.store.read(&file)?);
        let read = io::copy(&mut summed, &mut io::sink());
        read.map_err(|error| TransferError::reading(&file, &error))?;
        let (_, sum) = summed.finish();
        self.sums.insert(*name, sum.clone());
        Ok(sum)
    }
}
