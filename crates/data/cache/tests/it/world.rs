//! Proxies and the successive masters of some keys. Each process has its own clock, and each queue may stall.
//!
//! A value is a version that grows with each change. Replies reach clients at once, which is the worst case for a cache.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use base::{ShardId, Tick};
use cache::{Cache, Holders, LEASE, Lookup, Notice, Request, Ticket};
use store::Rng;

const KEYS: usize = 3;
const PROXIES: usize = 3;
const STEPS: usize = 4000;
const MS: u64 = 1_000_000;
const SHARD: ShardId = ShardId(0);

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) hits: u64,
    pub(crate) writes: u64,
    pub(crate) recalls: u64,
    pub(crate) expiries: u64,
    pub(crate) aborts: u64,
    pub(crate) failovers: u64,
    pub(crate) moves: u64,
}

/// A clock with its own origin, up to 4 % fast or slow.
struct Clock {
    origin: u64,
    percent: u64,
}

impl Clock {
    fn new(rng: &mut Rng) -> Clock {
        Clock { origin: rng.below(1000 * MS), percent: 96 + rng.below(9) }
    }

    fn at(&self, now: u64) -> Tick {
        Tick(self.origin + now * self.percent / 100)
    }
}

#[derive(Clone, Copy, Default)]
struct Value {
    version: u64,
    expires: Option<u64>,
    /// A transaction has written the key, and other commands wait.
    is_locked: bool,
}

struct Reply {
    key: usize,
    version: u64,
    /// The proxy and the entry that have fetched the reply. `None`: the reply is for a client.
    fetched: Option<(usize, Ticket)>,
}

struct Master {
    clock: Clock,
    holders: Holders<usize>,
    /// The master is fenced, or its lease has ended.
    is_stopped: bool,
    replies: Vec<Reply>,
    holding_since: Option<Tick>,
}

#[derive(Default)]
struct Link {
    master: usize,
    requests: VecDeque<Request>,
    notices: VecDeque<Notice>,
}

struct Proxy {
    clock: Clock,
    cache: Cache,
    link: usize,
    fetches: VecDeque<(usize, Ticket)>,
    fills: VecDeque<(Ticket, u64)>,
    /// Until when requests, notices, fetches and fills stall.
    stalls: [u64; 4],
}

pub(crate) struct World<'t> {
    seed: u64,
    rng: Rng,
    now: u64,
    values: [Value; KEYS],
    /// The newest version of each key that any client has seen.
    seen: [u64; KEYS],
    /// The last master has the keys.
    masters: Vec<Master>,
    links: Vec<Link>,
    proxies: Vec<Proxy>,
    tally: &'t mut Tally,
}

impl World<'_> {
    pub(crate) fn new(seed: u64, tally: &mut Tally) -> World<'_> {
        let mut rng = Rng::new(seed);
        let proxy = |link| {
            let (mut cache, fetches, fills, stalls): (Cache, _, _, _) = Default::default();
            cache.reset(600 + rng.index(1000));
            Proxy { clock: Clock::new(&mut rng), cache, link, fetches, fills, stalls }
        };
        let proxies = (0..PROXIES).map(proxy).collect();
        let links = (0..PROXIES).map(|_| Link::default()).collect();
        let (values, seen, masters) = Default::default();
        let mut world = World { seed, rng, now: 0, values, seen, masters, links, proxies, tally };
        world.add_master();
        world
    }

    pub(crate) fn run(mut self) {
        let step_max = (MS / 8) << self.rng.below(5);
        let (write_odds, fault_odds) = (1 << self.rng.below(9), 2 << self.rng.below(5));
        for _ in 0..STEPS {
            self.now += self.rng.below(step_max);
            self.expire();
            let (proxy, key) = (self.rng.index(PROXIES), self.rng.index(KEYS));
            match self.rng.below(12) {
                0 if self.rng.below(write_odds) == 0 => self.write(key),
                1 if self.rng.below(fault_odds) == 0 => self.fail(proxy),
                2 => self.end_stop_or_lock(key),
                3..7 => self.read(proxy, key),
                _ => self.deliver(proxy),
            }
            self.end_turn(self.masters.len() - 1);
        }
    }

    fn master(&mut self) -> &mut Master {
        self.masters.last_mut().unwrap()
    }

    fn add_master(&mut self) {
        let (holders, replies, holding_since) = Default::default();
        let clock = Clock::new(&mut self.rng);
        self.masters.push(Master { clock, holders, is_stopped: false, replies, holding_since });
    }

    /// A key becomes invisible at its deadline, without a write.
    fn expire(&mut self) {
        for value in &mut self.values {
            if value.expires.take_if(|at| *at <= self.now).is_some() {
                value.version += 1;
                self.tally.expiries += 1;
            }
        }
    }

    fn is_served(&mut self, key: usize) -> bool {
        !self.master().is_stopped && !self.values[key].is_locked
    }

    fn reply(&mut self, key: usize, fetched: Option<(usize, Ticket)>) {
        let version = self.values[key].version;
        self.master().replies.push(Reply { key, version, fetched });
    }

    fn write(&mut self, key: usize) {
        if !self.is_served(key) {
            return;
        }
        self.tally.writes += 1;
        match self.rng.below(8) {
            0 => self.master().holders.recall_all(),
            _ => self.master().holders.recall_key(&[key as u8]),
        }
        let value = &mut self.values[key];
        value.is_locked = self.rng.below(4) == 0;
        if !value.is_locked {
            value.version += 1;
            value.expires = (self.rng.below(3) == 0).then(|| self.now + self.rng.below(400 * MS));
            self.reply(key, None);
        }
    }

    fn end_stop_or_lock(&mut self, key: usize) {
        if self.master().is_stopped {
            match self.rng.below(3) {
                0 => self.master().is_stopped = false,
                // The taker of a slot waits for nothing.
                1 if self.master().holders.are_all_dropped() => {
                    self.tally.moves += 1;
                    self.add_master();
                }
                _ => {}
            }
        } else if mem::take(&mut self.values[key].is_locked) {
            if self.rng.below(2) == 0 {
                self.tally.aborts += 1;
                self.master().holders.recall_key(&[key as u8]);
            } else {
                // A commit changes no data, so it recalls nothing.
                self.values[key].version += 1;
                self.reply(key, None);
            }
        }
    }

    fn fail(&mut self, at: usize) {
        let (now, until) = (self.now, self.now + self.rng.below(150 * MS));
        match self.rng.below(12) {
            0 => self.master().is_stopped = true,
            1 => {
                self.tally.failovers += 1;
                self.master().is_stopped = true;
                self.add_master();
                let master = self.master();
                master.holders.begin_mastership(master.clock.at(now));
            }
            2 => self.reconnect(at),
            3 => self.proxies[at].stalls = [until; 4],
            4 => {
                let proxy = &mut self.proxies[at];
                proxy.cache.sweep(proxy.clock.at(now));
            }
            _ => self.proxies[at].stalls[self.rng.index(4)] = until,
        }
    }

    /// Messages on the old link are lost. Fetches use other links, and go on.
    fn reconnect(&mut self, at: usize) {
        self.proxies[at].cache.disconnect(SHARD);
        self.proxies[at].link = self.links.len();
        self.links.push(Link { master: self.masters.len() - 1, ..Link::default() });
    }

    fn read(&mut self, at: usize, key: usize) {
        let (proxy, read) = (&mut self.proxies[at], [key as u8]);
        let now = proxy.clock.at(self.now);
        match proxy.cache.look_up(&read, || now) {
            Lookup::Hit(reply) => {
                let (version, seen) =
                    (u64::from_le_bytes(reply[..].try_into().unwrap()), self.seen[key]);
                assert!(
                    version >= seen,
                    "SEED={}: proxy {at} shows {version} after {seen}",
                    self.seed
                );
                self.seen[key] = version;
                self.tally.hits += 1;
                return proxy.cache.count_hit(SHARD);
            }
            Lookup::Absent { .. } => proxy.cache.insert(&read, SHARD, 0, &read, now),
            Lookup::Fetch(ticket) => proxy.fetches.push_back((key, ticket)),
            Lookup::Unusable => {}
        }
        if self.is_served(key) {
            self.reply(key, None);
        }
    }

    /// Moves at most one message in each queue of a proxy.
    fn deliver(&mut self, at: usize) {
        let proxy = &mut self.proxies[at];
        let [requests, notices, fetches, fills] =
            proxy.stalls.map(|until| until <= self.now && self.rng.below(4) > 0);
        let link = &mut self.links[proxy.link];
        link.requests.extend(proxy.cache.outbox.drain(..).map(|(_, request)| request));
        if notices && let Some(notice) = link.notices.pop_front() {
            proxy.cache.receive(SHARD, notice);
        }
        if fills && let Some((ticket, version)) = proxy.fills.pop_front() {
            proxy.cache.fill(ticket, &version.to_le_bytes());
        }
        let number = link.master;
        if requests && let Some(request) = link.requests.pop_front() {
            let Master { holders, clock, is_stopped, .. } = &mut self.masters[number];
            holders.receive(proxy.link, request, clock.at(self.now), !*is_stopped, |_, key| {
                let expires = self.values[usize::from(key[0])].expires;
                expires.map_or(Duration::MAX, |at| clock.at(at).since(clock.at(self.now)))
            });
            self.end_turn(number);
        }
        if fetches
            && let Some(&(key, ticket)) = self.proxies[at].fetches.front()
            && self.is_served(key)
        {
            self.proxies[at].fetches.pop_front();
            self.reply(key, Some((at, ticket)));
        }
        if number + 1 < self.masters.len() && self.rng.below(30) == 0 {
            self.reconnect(at);
        }
    }

    fn end_turn(&mut self, number: usize) {
        let master = &mut self.masters[number];
        let now = master.clock.at(self.now);
        if master.holders.is_active() {
            for (link, notice) in master.holders.advance(now, !master.is_stopped) {
                self.tally.recalls += u64::from(matches!(notice, Notice::Recall { .. }));
                self.links[link].notices.push_back(notice);
            }
        }
        if master.holders.hold().is_some() {
            let held = now.since(*master.holding_since.get_or_insert(now));
            return assert!(held <= LEASE, "SEED={}: replies have waited for {held:?}", self.seed);
        }
        master.holding_since = None;
        for Reply { key, version, fetched } in master.replies.drain(..) {
            match fetched {
                Some((proxy, ticket)) => self.proxies[proxy].fills.push_back((ticket, version)),
                None => self.seen[key] = self.seen[key].max(version),
            }
        }
    }
}
