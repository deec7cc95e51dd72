//! Three regions with one to three shards each, their clients, and the channels between them.

use std::collections::BTreeSet;

use base::skew::is_clock_off;
use base::{Slot, UnixMs};
use merge::{Hold, Host, KeyFilter, Mark, Member, Membership, Mode, Slots, Stamp, Via};
use store::Rng;
use wire::effect::Effect;

use super::clients::{self, Clients, JUDGED, WILD};
use super::members::Phase;
use super::oracle::{Deed, Fact, Oracle, View};
use super::server::Server;
use super::{REGIONS, Story};
use crate::node::{DATABASES, Node, list_of, member, unfold};

/// Slots move in quarters. A key with one of these hash tags lies in each.
pub(super) const TAGS: [&str; 4] = ["{b}", "{c}", "{d}", "{a}"];
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

pub(super) fn slots_of(quarter: usize) -> Slots {
    let start = u16::try_from(quarter * Slot::COUNT / TAGS.len()).unwrap();
    start..start + 4096
}

pub(super) fn quarter_of(key: &[u8]) -> usize {
    Slot::of(key).index() * TAGS.len() / Slot::COUNT
}

pub(super) struct Site {
    pub(super) member: Member,
    pub(super) servers: Vec<Server>,
    /// The server of each quarter.
    pub(super) owners: [usize; 4],
    moving: Option<Move>,
    /// The changes in the held logs.
    applied: BTreeSet<(Slot, Stamp)>,
    /// How far all of its clocks are ahead, beside the skew of each (ms).
    pub(super) error_ms: i64,
    pub(super) is_read_only: bool,
}

/// A quarter that is fenced at its owner.
struct Move {
    quarter: usize,
    taker: usize,
    copy: Copy,
}

pub(super) struct World {
    pub(super) rng: Rng,
    now: u64,
    pub(super) sites: Vec<Site>,
    pub(super) filter: KeyFilter,
    /// Until when the link from one region to another is cut.
    pub(super) cuts: [[u64; REGIONS]; REGIONS],
    pub(super) phase: Phase,
    /// Batches of timelines that have ended. They may still arrive.
    pub(super) stale: Vec<Vec<u8>>,
    /// The keys that clients use, each with its database.
    pub(super) keys: Vec<(u16, String)>,
    clients: Clients,
    pub(super) oracle: Oracle,
    moment: u64,
    pub(super) story: Story,
}

impl World {
    /// Region 0 has data and founds the global instance. The others are still to join.
    pub(super) fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let letters = [&JUDGED[..], &WILD, &WILD, &WILD].concat();
        let mut keys = BTreeSet::new();
        for _ in 0..=rng.below(4) {
            let (db, tag) = (rng.below(DATABASES.into()) as u16, TAGS[rng.index(TAGS.len())]);
            keys.insert((db, format!("{tag}{}", letters[rng.index(letters.len())])));
        }
        let patterns =
            if rng.below(4) == 0 { vec![Box::from(&b"???[^v]"[..])] } else { Vec::new() };
        let mut world = World {
            clients: Clients::new(rng.fork()),
            rng,
            now: 1_800_000_000_000,
            sites: Vec::new(),
            filter: KeyFilter(patterns),
            cuts: Default::default(),
            phase: Phase::first(),
            stale: Vec::new(),
            keys: keys.into_iter().collect(),
            oracle: Oracle::default(),
            moment: 0,
            story: Story::default(),
        };
        world.sites = (0..REGIONS).map(|region| world.new_site(member(region, 1))).collect();
        (0..12).for_each(|_| world.write());
        world.found();
        world
    }

    pub(super) fn new_site(&mut self, member: Member) -> Site {
        let count = 1 + self.rng.index(3);
        let skews: Vec<i64> = (0..count).map(|_| self.skew_ms()).collect();
        Site {
            member,
            servers: skews
                .into_iter()
                .map(|skew| Server::new(member, &self.filter, skew))
                .collect(),
            owners: std::array::from_fn(|_| self.rng.index(count)),
            moving: None,
            applied: BTreeSet::new(),
            error_ms: 0,
            is_read_only: false,
        }
    }

    /// The data of region 0 is at rest from now on: to the oracle, it was written before everything else.
    fn found(&mut self) {
        for quarter in 0..TAGS.len() {
            let server = self.sites[0].owners[quarter];
            let Node { shard, data, .. } = self.node(0, server);
            shard.change_membership(data, Membership::Found(slots_of(quarter)));
        }
        for (db, key) in self.keys.clone().into_iter().filter(|(_, key)| clients::is_judged(key)) {
            let entry = self.owner(0, &key).node.entry(db, &key);
            let commands =
                entry.map(|entry| clients::commands_for(&key, entry)).unwrap_or_default();
            let mut deeds = clients::deeds_between(&[], &list_of(entry), false);
            deeds.extend(commands.iter().filter_map(|command| clients::deed_of(command, entry)));
            let stable = self.owner(0, &key).node.shard.progress().next().unwrap().1.stable;
            let facts = self.facts(0, db, &key, deeds, stable);
            self.oracle.facts.extend(facts);
        }
        self.hold_all(0);
    }

    fn skew_ms(&mut self) -> i64 {
        let limit = [0, 20, 5 * MINUTE_MS][self.rng.index(3)];
        self.rng.below(2 * limit + 1).cast_signed() - limit.cast_signed()
    }

    /// A master, with its clock and its mode as they are now.
    pub(super) fn node(&mut self, region: usize, server: usize) -> &mut Node {
        let others = (0..REGIONS).filter(|other| *other != region);
        let leads: Vec<i64> =
            others.map(|other| self.sites[region].error_ms - self.sites[other].error_ms).collect();
        let site = &mut self.sites[region];
        let Server { node, skew_ms, .. } = &mut site.servers[server];
        node.now = UnixMs(self.now.strict_add_signed(site.error_ms + *skew_ms));
        node.shard.mode = match (is_clock_off(&leads), site.is_read_only) {
            (true, _) => Mode::ClockOff,
            (false, true) => Mode::ReadOnly,
            (false, false) => Mode::Writable,
        };
        node
    }

    pub(super) fn owner(&self, region: usize, key: &str) -> &Server {
        let site = &self.sites[region];
        &site.servers[site.owners[quarter_of(key.as_bytes())]]
    }

    pub(super) fn any_server(&mut self) -> (usize, usize) {
        let region = self.rng.index(REGIONS);
        (region, self.rng.index(self.sites[region].servers.len()))
    }

    pub(super) fn view(&mut self, region: usize, key: &str) -> View {
        self.moment += 1;
        let progress = self.owner(region, key).progress_at(Slot::of(key.as_bytes()).get());
        let peers = progress.iter().flat_map(|progress| &progress.peers);
        let positions = peers.map(|peer| (peer.member, peer.received)).collect();
        View { member: self.sites[region].member, moment: self.moment, positions }
    }

    pub(super) fn facts(
        &mut self,
        region: usize,
        db: u16,
        key: &str,
        deeds: Vec<Deed>,
        stamp: Stamp,
    ) -> Vec<Fact> {
        deeds
            .into_iter()
            .map(|deed| Fact { db, key: key.into(), deed, stamp, view: self.view(region, key) })
            .collect()
    }

    pub(super) fn pass_time(&mut self) {
        let limit = [1, 1, 1, 10, 100, 1000, 1000, MINUTE_MS, 20 * MINUTE_MS][self.rng.index(9)];
        self.now += self.rng.below(limit);
    }

    pub(super) fn write(&mut self) {
        let region = self.rng.index(REGIONS);
        let (db, key) = self.keys[self.rng.index(self.keys.len())].clone();
        let site = &self.sites[region];
        if site.moving.as_ref().is_some_and(|moving| moving.quarter == quarter_of(key.as_bytes())) {
            return self.end_move(region);
        }
        let entry = site.servers[site.owners[quarter_of(key.as_bytes())]].node.entry(db, &key);
        let command = self.clients.command(&key, entry, site.member.region);
        // The oracle knows no groups from before a join. Wild keys have them.
        let is_global =
            self.owner(region, &key).progress_at(Slot::of(key.as_bytes()).get()).is_some();
        if !is_global && clients::is_judged(&key) && command.starts_with("XGROUP") {
            return;
        }
        self.run(region, db, &key, &command);
    }

    pub(super) fn run(&mut self, region: usize, db: u16, key: &str, command: &str) {
        let server = self.sites[region].owners[quarter_of(key.as_bytes())];
        let node = self.node(region, server);
        let (before, logged) = (list_of(node.entry(db, key)), node.data.log.len());
        // A new position decides for all entries again.
        let done =
            clients::judged_done(node.entry(db, key).filter(|_| !command.starts_with("XGROUP")));
        node.data.stamp = None;
        let is_refused = node.run(db, command).is_err();
        let (stamp, is_cleanup) = (node.data.stamp, command.starts_with(char::is_lowercase));
        assert!(
            stamp.is_none()
                || node.shard.mode == Mode::Writable
                || (node.shard.mode == Mode::ReadOnly && is_cleanup),
            "{command} in {:?}",
            node.shard.mode
        );
        let mut deeds = clients::deeds_between(
            &before,
            &list_of(node.entry(db, key)),
            command.starts_with("LPUSH"),
        );
        deeds.extend(
            clients::judged_done(node.entry(db, key)).difference(&done).cloned().map(Deed::Finish),
        );
        super::trace(|| {
            format!(
                "{region}.{server} db {db}: {command}: {stamp:?}, {} records",
                node.data.log.len() - logged
            )
        });
        let stamp = stamp.filter(|_| clients::is_judged(key));
        deeds.extend(stamp.and_then(|_| clients::deed_of(command, node.entry(db, key))));
        let facts = stamp.map(|stamp| self.facts(region, db, key, deeds, stamp));
        self.sites[region].servers[server].end_group(facts.unwrap_or_default());
        self.story.count(if is_refused { "commands refused" } else { "commands" }, 1);
    }

    /// FLUSHDB or FLUSHALL reaches one shard.
    pub(super) fn flush(&mut self) {
        let ((region, server), db) = (self.any_server(), self.keys[0].0);
        self.end_move(region);
        let is_all = self.rng.below(2) == 0;
        let node = self.node(region, server);
        let logged = node.data.log.len();
        let is_done = node.run(db, if is_all { "FLUSHALL" } else { "FLUSHDB" }).is_ok();
        let flushes = node.flushes_from(logged);
        super::trace(|| format!("{region}.{server}: {flushes:?}"));
        let mut facts = Vec::new();
        for (of, key) in self.keys.clone().into_iter().filter(|(of, _)| is_all || *of == db) {
            let slot = Slot::of(key.as_bytes()).get();
            for flush in flushes.iter().filter(|flush| flush.slots.contains(&slot)) {
                facts.extend(self.facts(region, of, &key, vec![Deed::Flush], flush.stamp));
            }
        }
        self.sites[region].servers[server].end_group(facts);
        self.story.count("flushes", is_done.into());
    }

    pub(super) fn mark(&mut self, region: usize, server: usize) {
        self.node(region, server).mark();
        self.sites[region].servers[server].end_group(Vec::new());
    }

    pub(super) fn hold(&mut self, region: usize, server: usize) {
        let site = &mut self.sites[region];
        self.oracle.facts.extend(site.servers[server].hold(&mut site.applied));
    }

    pub(super) fn hold_all(&mut self, region: usize) {
        (0..self.sites[region].servers.len()).for_each(|server| self.hold(region, server));
    }

    /// Sends up to `count` batches from a shard to one of another region, from the receiver's position on.
    pub(super) fn send(
        &mut self,
        (from, sender): (usize, usize),
        (to, receiver): (usize, usize),
        count: usize,
    ) {
        if from == to || self.cuts[from][to] > self.now {
            return;
        }
        self.node(to, receiver);
        let [source, target] = self.sites.get_disjoint_mut([from, to]).unwrap();
        let (sender, receiver) = (&source.servers[sender], &mut target.servers[receiver]);
        let relayed = self.phase.relayed();
        let mut left = count;
        for (bytes, mark) in &sender.batches {
            let via = if mark.member == source.member { Via::Origin } else { Via::Relay };
            if left == 0
                || (via == Via::Relay && Some(mark.member) != relayed)
                || !lacks(receiver, mark)
            {
                continue;
            }
            left -= 1;
            let result = receiver.node.receive(bytes, via);
            super::trace(|| format!("{from} to {to}: {:?} {via:?}: {result:?}", mark.stamp));
            receiver.end_group(Vec::new());
            match result {
                Ok(merged) => self.story.count(
                    if via == Via::Relay { "writes relayed" } else { "writes merged" },
                    merged,
                ),
                Err(Hold::Gap) => self.story.count("gaps", 1),
                Err(Hold::NoMember) => break,
                Err(Hold::ShutOut) if self.phase.leaver() == Some(target.member) => break,
                Err(Hold::Ahead) if target.error_ms < 0 => break,
                Err(hold) => panic!("{hold}"),
            }
        }
    }

    /// Any batch arrives anywhere: again, too early, or from a timeline that has ended.
    pub(super) fn stray(&mut self) {
        let ((from, sender), (to, receiver)) = (self.any_server(), self.any_server());
        let own = self.sites[from].servers[sender].batches.iter().map(|(bytes, _)| bytes);
        let batches: Vec<&Vec<u8>> = own.chain(&self.stale).collect();
        let Some(bytes) =
            batches.get(self.rng.index(batches.len() + 1)).map(|bytes| bytes.to_vec())
        else {
            return;
        };
        let result = self.node(to, receiver).receive(&bytes, Via::Origin);
        super::trace(|| format!("stray to {to}: {result:?}"));
        assert_ne!(result, Err(Hold::Inconsistent));
        self.sites[to].servers[receiver].end_group(Vec::new());
    }

    /// A region ends its batches, and all of them reach some of the others.
    pub(super) fn broadcast(&mut self, from: usize, is_to_all: bool) {
        for sender in 0..self.sites[from].servers.len() {
            self.mark(from, sender);
            self.hold(from, sender);
        }
        for to in 0..REGIONS {
            if is_to_all || self.rng.below(4) > 0 {
                for sender in 0..self.sites[from].servers.len() {
                    for receiver in 0..self.sites[to].servers.len() {
                        self.send((from, sender), (to, receiver), usize::MAX);
                    }
                }
            }
        }
    }

    /// Cuts one direction of a link, or all links of a region. Most of the time of a long cut passes at once.
    pub(super) fn cut(&mut self) {
        let (one, other) = (self.rng.index(REGIONS), self.rng.index(REGIONS));
        let (length, rest) = (self.rng.below(72 * HOUR_MS), self.rng.below(HOUR_MS / 2));
        self.now += length.saturating_sub(rest);
        for peer in 0..REGIONS {
            if one == other {
                self.cuts[peer][one] = self.now + rest;
            }
            if one == other || peer == other {
                self.cuts[one][peer] = self.now + rest;
            }
        }
        self.story.count("hours cut", (length / HOUR_MS) as usize);
    }

    pub(super) fn fail(&mut self) {
        let ((region, server), skew_ms) = (self.any_server(), self.skew_ms());
        super::trace(|| format!("{region}.{server} fails"));
        let server = &mut self.sites[region].servers[server];
        self.story.count("writes lost in failovers", server.fail(&self.filter, &mut self.rng));
        self.story.count("failovers", 1);
        server.skew_ms = skew_ms;
    }

    /// A quarter of the slots is fenced, to move to another shard of its region. Or the move that is under way ends.
    pub(super) fn move_slots(&mut self) {
        let ((region, taker), quarter) = (self.any_server(), self.rng.index(TAGS.len()));
        let giver = self.sites[region].owners[quarter];
        if self.sites[region].moving.is_some() || giver == taker {
            return self.end_move(region);
        }
        super::trace(|| format!("{region}.{giver} fences quarter {quarter} for {region}.{taker}"));
        let copy = self.export(region, quarter);
        let Node { shard, data, .. } = self.node(region, giver);
        shard.fence(data, slots_of(quarter), true);
        self.hold(region, giver);
        self.sites[region].moving = Some(Move { quarter, taker, copy });
    }

    /// Commits the move of a region, or gives it up.
    pub(super) fn end_move(&mut self, region: usize) {
        let Some(Move { quarter, taker, copy }) = self.sites[region].moving.take() else { return };
        let is_committed = self.rng.below(4) > 0;
        super::trace(|| format!("{region} ends its move; committed: {is_committed}"));
        let Node { shard, data, .. } = self.node(region, self.sites[region].owners[quarter]);
        if is_committed {
            shard.release(data, slots_of(quarter));
            copy.keys.iter().for_each(|(db, key, _)| data.apply(*db, &Effect::Delete { key }));
            copy.load(self.node(region, taker));
            self.sites[region].owners[quarter] = taker;
        } else {
            shard.fence(data, slots_of(quarter), false);
        }
        self.hold_all(region);
        self.story.count("slot moves", is_committed.into());
    }

    pub(super) fn export(&mut self, region: usize, quarter: usize) -> Copy {
        let server = self.sites[region].owners[quarter];
        let node = self.node(region, server);
        let image = node.shard.export(&mut node.data, &slots_of(quarter), node.now);
        let entries = (0..DATABASES)
            .flat_map(|db| node.data.store.db(db).iter().map(move |entry| (db, entry)));
        let entries = entries.filter(|(_, entry)| quarter_of(entry.key()) == quarter);
        let keys = entries
            .map(|(db, entry)| (db, entry.key().to_vec(), unfold(entry, entry.key())))
            .collect();
        self.hold(region, server);
        Copy { keys, image }
    }
}

/// The data and the stamps of a quarter.
pub(super) struct Copy {
    /// Database, key, and the effects that build its value.
    pub(super) keys: Vec<(u16, Vec<u8>, Vec<Vec<u8>>)>,
    image: Vec<u8>,
}

impl Copy {
    pub(super) fn load(&self, node: &mut Node) {
        for (db, _, effects) in &self.keys {
            effects.iter().for_each(|bytes| node.data.apply(*db, &Effect::decode(bytes).unwrap()));
        }
        node.shard.load(&mut node.data, &self.image).unwrap();
    }
}

/// Whether a receiver's position is before a mark, in any of the mark's slots.
fn lacks(receiver: &Server, mark: &Mark) -> bool {
    receiver.node.shard.progress().any(|(slots, progress)| {
        progress.peer(mark.member).is_some_and(|peer| peer.received < mark.stamp)
            && mark
                .reports
                .iter()
                .any(|report| report.slots.start < slots.end && slots.start < report.slots.end)
    })
}
