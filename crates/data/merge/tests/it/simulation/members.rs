//! What the config servers do in the simulation: regions join, are restored from a backup, or are shut out and return.
//!
//! Each step concerns one shard or one quarter of the slots. Clients, channels and faults go on between the steps.

use std::collections::BTreeSet;

use merge::{Host, Member, Membership, Receipt, Redo, Stamp, Unsent};
use wire::effect::Effect;
use wire::stream::StreamId;

use super::REGIONS;
use super::clients::{commands_for, is_judged, judged_done, judged_elements};
use super::oracle::Deed;
use super::world::{Site, TAGS, World, quarter_of, slots_of};
use crate::node::{DATABASES, Node, data_of, list_of, member, text, unfold};

/// Why a region joins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reason {
    /// It is in use, and brings the keys that the global instance lacks.
    New,
    /// It has the data of a backup, and brings nothing.
    Restored,
    /// It brings its unsent writes.
    ShutOut,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Seal,
    Retire,
    Admit,
    Copy,
    /// Until all members have what the new one has copied, its donors cannot be removed.
    Confirm,
    Done,
}

/// The change of the members that is under way.
pub(super) struct Phase {
    step: Step,
    reason: Reason,
    region: usize,
    /// The timeline that ends.
    leaver: Option<Member>,
    /// The quarters of each region for which the step is done.
    done: Vec<(usize, usize)>,
    receipts: Vec<Receipt>,
    /// How far the others have the writes of the leaver, by quarter.
    positions: [Stamp; 4],
    /// Regions from this number on have never been members.
    founded: usize,
}

impl Phase {
    pub(super) fn first() -> Phase {
        Phase::new(Step::Admit, Reason::New, 1, None, 1)
    }

    fn new(
        step: Step,
        reason: Reason,
        region: usize,
        leaver: Option<Member>,
        founded: usize,
    ) -> Phase {
        let (done, receipts, positions) = Default::default();
        Phase { step, reason, region, leaver, done, receipts, positions, founded }
    }

    pub(super) fn is_done(&self) -> bool {
        self.step == Step::Done
    }

    pub(super) fn leaver(&self) -> Option<Member> {
        self.leaver
    }

    /// The member whose writes the others pass on.
    pub(super) fn relayed(&self) -> Option<Member> {
        self.leaver.filter(|_| self.step == Step::Seal)
    }

    fn others(&self) -> Vec<usize> {
        (0..self.founded).filter(|region| *region != self.region).collect()
    }

    fn joiner(&self) -> Member {
        member(self.region, self.leaver.map_or(1, |leaver| leaver.timeline + 1))
    }
}

impl World {
    pub(super) fn remove_member(&mut self) {
        if !self.phase.is_done() {
            return;
        }
        let (region, reason) =
            (self.rng.index(REGIONS), [Reason::Restored, Reason::ShutOut][self.rng.index(2)]);
        self.remove(region, reason);
    }

    pub(super) fn remove(&mut self, region: usize, reason: Reason) {
        let leaver = self.sites[region].member;
        super::trace(|| format!("{leaver:?} leaves: {reason:?}"));
        self.phase = Phase::new(Step::Seal, reason, region, Some(leaver), REGIONS);
        if reason == Reason::Restored {
            self.restore(region);
        }
    }

    /// A backup has plain data from some time ago, and no stamps.
    fn restore(&mut self, region: usize) {
        let old = self.replace_site(region);
        for (db, key) in self.keys.clone() {
            let log = &old.servers[old.owners[quarter_of(key.as_bytes())]].node.data.log;
            let backup = data_of(&log[..self.rng.index(log.len() + 1)]);
            let effects = backup.db(db).get(key.as_bytes()).map(|entry| unfold(entry, entry.key()));
            let server = self.sites[region].owners[quarter_of(key.as_bytes())];
            self.node(region, server).write_all(db, &effects.unwrap_or_default()).unwrap();
        }
        self.hold_all(region);
    }

    /// Begins the next timeline of a region, on empty shards.
    fn replace_site(&mut self, region: usize) -> Site {
        let new = self.new_site(self.phase.joiner());
        let old = std::mem::replace(&mut self.sites[region], new);
        let batches = old.servers.iter().flat_map(|server| server.batches.iter().rev().take(3));
        self.stale.extend(
            batches.filter(|(_, mark)| mark.member == old.member).map(|(bytes, _)| bytes.clone()),
        );
        old
    }

    pub(super) fn advance_members(&mut self) {
        let Phase { step, region, .. } = self.phase;
        if step != Step::Done {
            (0..REGIONS).for_each(|region| self.end_move(region));
        }
        let regions = if step == Step::Copy { vec![region] } else { self.phase.others() };
        let mut open: Vec<(usize, usize)> = regions
            .iter()
            .flat_map(|region| (0..TAGS.len()).map(|quarter| (*region, quarter)))
            .collect();
        open.retain(|place| !self.phase.done.contains(place));
        match step {
            Step::Done => {}
            Step::Confirm if self.is_join_confirmed() => self.end_join(),
            Step::Confirm => {}
            _ if open.is_empty() => self.next_step(),
            Step::Copy if self.phase.reason == Reason::ShutOut => self.rejoin(),
            Step::Copy => {
                let (_, quarter) = open[self.rng.index(open.len())];
                self.join(quarter);
            }
            Step::Seal | Step::Retire | Step::Admit => {
                let (region, quarter) = open[self.rng.index(open.len())];
                self.order(region, self.sites[region].owners[quarter]);
            }
        }
    }

    /// One shard is told the current step, and holds it before it answers.
    fn order(&mut self, region: usize, server: usize) {
        let order = match (self.phase.step, self.phase.leaver) {
            (Step::Seal, Some(leaver)) => Membership::Seal(leaver),
            (Step::Retire, Some(leaver)) => Membership::Retire(leaver),
            _ => Membership::Admit(self.phase.joiner()),
        };
        super::trace(|| format!("{region}.{server}: {order:?}"));
        if let Membership::Retire(leaver) = order
            && region == self.phase.others()[0]
        {
            let mut bytes = Vec::new();
            self.node(region, server).shard.receipt(leaver).encode(&mut bytes);
            self.phase.receipts.push(Receipt::decode(&bytes).unwrap());
        }
        let Node { shard, data, .. } = self.node(region, server);
        shard.change_membership(data, order);
        self.hold(region, server);
        let owned = (0..TAGS.len()).filter(|quarter| self.sites[region].owners[*quarter] == server);
        self.phase.done.extend(owned.map(|quarter| (region, quarter)));
    }

    fn next_step(&mut self) {
        let step = self.phase.step;
        self.phase.step = match step {
            Step::Seal if !self.has_equal_positions() => return,
            Step::Seal => Step::Retire,
            Step::Retire => Step::Admit,
            Step::Admit => Step::Copy,
            _ => Step::Confirm,
        };
        self.phase.done.clear();
        if (self.phase.step, self.phase.reason) == (Step::Retire, Reason::Restored) {
            self.lose_unsent();
        }
    }

    /// Whether all others hold the same writes of the leaver.
    fn has_equal_positions(&mut self) -> bool {
        let mut all = Vec::new();
        for region in self.phase.others() {
            self.hold_all(region);
            all.push(std::array::from_fn(|quarter| {
                let progress =
                    self.owner(region, TAGS[quarter]).progress_at(slots_of(quarter).start);
                progress.unwrap().peer(self.phase.leaver.unwrap()).unwrap().received
            }));
        }
        self.phase.positions = all[0];
        all[0] == all[1]
    }

    fn lose_unsent(&mut self) {
        for (db, key) in &self.keys {
            let position = self.phase.positions[quarter_of(key.as_bytes())];
            // All others may have missed the last patch of the leaver.
            self.oracle.open.extend(key.ends_with('p').then(|| (*db, key.clone())));
            self.oracle.lose(*db, key, self.phase.leaver.unwrap(), position);
        }
    }

    fn is_join_confirmed(&self) -> bool {
        let mut progress = self.sites[self.phase.region]
            .servers
            .iter()
            .flat_map(|server| server.node.shard.progress());
        progress.all(|(_, progress)| progress.is_join_confirmed())
    }

    fn end_join(&mut self) {
        self.story.count(
            ["live joins", "restores", "returns after a shut-out"][self.phase.reason as usize],
            1,
        );
        let founded = self.phase.founded.max(self.phase.region + 1);
        let step = if founded < REGIONS { Step::Admit } else { Step::Done };
        self.phase = Phase::new(step, Reason::New, founded, None, founded);
    }

    /// The joining region copies the shared keys of one quarter of the slots from any member.
    /// A region that joins for the first time then adds the keys that the copy lacks.
    fn join(&mut self, quarter: usize) {
        let (region, others) = (self.phase.region, self.phase.others());
        let donor = others[self.rng.index(others.len())];
        super::trace(|| format!("{region} copies quarter {quarter} from {donor}"));
        let (mut copy, filter) = (self.export(donor, quarter), self.filter.clone());
        copy.keys.retain(|(_, key, _)| filter.shares(key));
        let server = self.sites[region].owners[quarter];
        let node = self.node(region, server);
        let mut own = Vec::new();
        for db in 0..DATABASES {
            let entries =
                node.data.store.db(db).iter().filter(|entry| {
                    quarter_of(entry.key()) == quarter && filter.shares(entry.key())
                });
            own.extend(entries.map(|entry| {
                (
                    db,
                    text(entry.key()),
                    commands_for(&text(entry.key()), entry),
                    unfold(entry, entry.key()),
                )
            }));
        }
        own.iter().for_each(|(db, key, ..)| {
            node.data.apply(*db, &Effect::Delete { key: key.as_bytes() })
        });
        copy.load(node);
        own.retain(|(db, key, ..)| node.entry(*db, key).is_none());
        if self.phase.reason == Reason::New {
            (self.sites[region].is_read_only, self.sites[region].error_ms) = (false, 0);
            for (db, key, commands, effects) in own {
                match is_judged(&key) {
                    true => commands.iter().for_each(|command| self.run(region, db, &key, command)),
                    false => self.node(region, server).write_all(db, &effects).unwrap(),
                }
            }
        }
        self.hold(region, server);
        self.phase.done.push((region, quarter));
    }

    /// The member that was shut out takes a copy, and makes its unsent writes again.
    fn rejoin(&mut self) {
        let region = self.phase.region;
        self.hold_all(region);
        let mut owed = Vec::new();
        for (db, key) in self.keys.clone().into_iter().filter(|(_, key)| is_judged(key)) {
            let (view, position) =
                (self.view(region, &key), self.phase.positions[quarter_of(key.as_bytes())]);
            let done = judged_done(self.owner(region, &key).node.entry(db, &key));
            owed.push((self.oracle.owed(db, &key, &view, position), done, db, key));
        }
        self.lose_unsent();
        let old = self.replace_site(region);
        let mut unsent: Vec<Unsent> = Vec::new();
        for (server, receipt) in old
            .servers
            .iter()
            .flat_map(|server| self.phase.receipts.iter().map(move |receipt| (server, receipt)))
        {
            unsent.extend(
                server.node.shard.unsent(&server.node.data.store, receipt, server.node.now).0,
            );
        }
        self.story.count("writes made again", unsent.len());
        (0..TAGS.len()).for_each(|quarter| self.join(quarter));
        let by_key = unsent.chunk_by(|one, next| (one.db, &one.key) == (next.db, &next.key));
        for writes in by_key.clone().filter(|writes| !is_judged(&text(&writes[0].key))) {
            let (db, key) = (writes[0].db, text(&writes[0].key));
            let redo = Redo::new(writes, self.owner(region, &key).node.entry(db, &key));
            redo.writes.into_iter().for_each(|write| _ = self.redo(write));
        }
        for (deeds, done, db, key) in owed {
            let is_of_key = |it: &&[Unsent]| (it[0].db, &*it[0].key) == (db, key.as_bytes());
            self.redo_owed(
                db,
                &key,
                deeds,
                &done,
                by_key.clone().find(is_of_key).unwrap_or_default(),
            );
        }
        self.hold_all(region);
    }

    fn redo(&mut self, write: &Unsent) -> Option<Stamp> {
        let server = self.sites[self.phase.region].owners[quarter_of(&write.key)];
        let Node { shard, data, now, .. } = self.node(self.phase.region, server);
        let stamp = shard.redo(data, write, *now).unwrap();
        super::trace(|| format!("again: {write:?}: {stamp:?}"));
        stamp
    }

    /// Makes the unsent writes of a judged key again. The oracle gets what it has found owed, with the new stamps.
    /// `done` has the entries that were done for the group in the member's own data.
    fn redo_owed(
        &mut self,
        db: u16,
        key: &str,
        mut owed: Vec<Deed>,
        done: &BTreeSet<String>,
        unsent: &[Unsent],
    ) {
        let region = self.phase.region;
        let entry = self.owner(region, key).node.entry(db, key);
        let (redo, theirs) = (Redo::new(unsent, entry), judged_elements(entry));
        // What would replace something of the copy is not owed. It must be set aside, unless it changes nothing.
        owed.retain(|deed| {
            let is_needless = match deed {
                Deed::Delete => entry.is_none(),
                Deed::Write(name, Some(_)) if !theirs.contains_key(name) => return true,
                Deed::Write(name, value) => theirs.get(name) == value.as_ref(),
                _ => return true,
            };
            assert!(is_needless || redo.is_partial, "{key}: {deed:?} is dropped in silence");
            false
        });
        for write in redo.writes {
            let done_before = judged_done(self.owner(region, key).node.entry(db, key));
            let stamp = self.redo(write);
            let finished = &judged_done(self.owner(region, key).node.entry(db, key)) - &done_before;
            assert!(finished.is_subset(done), "{key}: the return skips some of {finished:?}");
            let after = list_of(self.owner(region, key).node.entry(db, key));
            let name = write.element().map(|name| match <[u8; 16]>::try_from(name) {
                Ok(id) => StreamId::from_bytes(id).to_string(),
                Err(_) => text(name).trim_start_matches('\0').into(),
            });
            let is_write = |deed: &Deed| matches!(deed, Deed::Write(written, _) if Some(written) == name.as_ref());
            let has_write = owed.iter().any(is_write);
            let is_made = |deed: &mut Deed| match deed {
                Deed::Add(added, _) => Some(&*added) == name.as_ref() && !has_write,
                Deed::Push { value, .. } => after.contains(value),
                deed => is_write(deed),
            };
            let deeds: Vec<Deed> = owed
                .extract_if(.., is_made)
                .chain(finished.into_iter().map(Deed::Finish))
                .collect();
            let facts = stamp.map(|stamp| self.facts(region, db, key, deeds, stamp));
            self.oracle.facts.extend(facts.unwrap_or_default());
        }
        assert!(
            owed.is_empty() || self.oracle.open.contains(&(db, key.into())),
            "{key} has lost {owed:?}"
        );
    }
}
