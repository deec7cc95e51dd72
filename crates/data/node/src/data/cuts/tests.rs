//! Cuts at random: masters stall and are replaced, messages are late, clocks run unequally, and clients carry what they have heard
//! from shard to shard. Whatever happens, a cut that all logs have holds no effect without its cause.

use std::collections::BTreeMap;

use testkit::random::Random;

use super::*;

const SHARDS: usize = 3;
const CLIENTS: usize = 5;
const SEEDS: u64 = 100;
/// How long a run lasts, µs.
const END_US: u64 = 3_500_000;

/// The newest write of each shard that somebody has heard of.
type Known = [u64; SHARDS];

/// The hold of an instance with many shards, whose cuts often need a confirmation.
const LONG_HOLD_MS: u64 = 60;

/// A rule that the masters of a run break.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flaw {
    /// Masters hold for 2 ms only.
    ShortHold,
    /// Masters confirm each RELEASE.
    BlindConfirmation,
    /// The first master writes while it waits for confirmations.
    NoOwnHold,
}

#[derive(Clone, Copy, Debug)]
enum Op {
    /// Numbers grow. `known`: what the data rests on from here on.
    Write {
        number: u64,
        known: Known,
    },
    Cut {
        number: u64,
        at_us: u64,
    },
}

/// The master of a shard.
#[derive(Debug)]
struct Master {
    log: Vec<Op>,
    cut: NewestCut,
    held_until: Option<Tick>,
    /// Its clock: how far it is ahead, and how fast it runs.
    ahead_us: u64,
    permille: u64,
    /// The process does nothing before.
    stalls_until_us: u64,
    /// Counts the masters of the shard.
    epoch: u64,
}

impl Master {
    fn clock(&self, now_us: u64) -> Tick {
        Tick((self.ahead_us + now_us * self.permille / 1_000) * 1_000)
    }

    fn is_holding(&mut self, now_us: u64) -> bool {
        let now = self.clock(now_us);
        self.held_until = self.held_until.filter(|until| *until > now);
        self.held_until.is_some()
    }

    fn known(&self) -> Known {
        let writes = self.log.iter().rev().find_map(|op| match op {
            Op::Write { known, .. } => Some(*known),
            Op::Cut { .. } => None,
        });
        writes.unwrap_or_default()
    }

    /// `None`: it can take no part in a cut.
    fn ready(&mut self, now_us: u64) -> Option<Ready> {
        let has_written = self.log.len() as u64 != self.cut.op;
        let ready = Ready { now: UnixMs(now_us / 1_000), newest: self.cut.number, has_written };
        (!self.is_holding(now_us)).then_some(ready)
    }

    fn mark(&mut self, number: u64, now_us: u64) -> bool {
        if number <= self.cut.number {
            return false;
        }
        self.log.push(Op::Cut { number, at_us: now_us });
        self.cut = NewestCut::written(number, self.log.len() as u64, self.clock(now_us));
        true
    }
}

#[derive(Clone, Copy, Debug)]
enum Words {
    Ready,
    Hold(u64),
    Release(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Answer {
    Ready(Ready),
    Held,
    Confirmed,
    Refused,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Command {
        client: usize,
        shard: usize,
        is_write: bool,
    },
    Reply {
        client: usize,
        known: Known,
    },
    Question {
        shard: usize,
        epoch: u64,
        question: u64,
        words: Words,
    },
    Answer {
        epoch: u64,
        question: u64,
        answer: Answer,
    },
    /// The first shard looks what has come.
    CommandContext,
    /// A process stalls, or is replaced.
    Trouble,
    /// A master is replaced that has just written a mark.
    Successor {
        shard: usize,
    },
}

impl Event {
    /// Whose process has to do something.
    fn shard(self) -> Option<usize> {
        match self {
            Event::Command { shard, .. } | Event::Question { shard, .. } => Some(shard),
            Event::Answer { .. } | Event::CommandContext => Some(0),
            Event::Reply { .. } | Event::Trouble | Event::Successor { .. } => None,
        }
    }
}

struct World {
    random: Random,
    now_us: u64,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    writes: u64,
    masters: Vec<Master>,
    clients: [Known; CLIENTS],
    drawer: CutCoordinator,
    /// Number of the newest question, and its answers.
    question: u64,
    answers: Vec<Answer>,
    /// When the last question arrives at each shard: a link keeps the order.
    links_us: [u64; SHARDS],
    hold_ms: u64,
    flaw: Option<Flaw>,
    /// The cuts that were written after a confirmation.
    confirmed: usize,
}

impl World {
    fn new(seed: u64, hold_ms: u64, flaw: Option<Flaw>) -> World {
        let mut world = World {
            random: Random::new(seed),
            now_us: 0,
            events: BTreeMap::new(),
            sequence: 0,
            writes: 0,
            masters: Vec::new(),
            clients: [Known::default(); CLIENTS],
            drawer: CutCoordinator::default(),
            question: 0,
            answers: Vec::new(),
            links_us: [0; SHARDS],
            hold_ms,
            flaw,
            confirmed: 0,
        };
        for _ in 0..SHARDS {
            let master = world.new_master(Vec::new(), 0);
            world.masters.push(master);
        }
        (0..CLIENTS).for_each(|client| world.think(client));
        world.add(0, Event::CommandContext);
        world.add(0, Event::Trouble);
        world
    }

    fn add(&mut self, at_us: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((at_us, self.sequence), event);
    }

    fn between(&mut self, low: usize, high: usize) -> u64 {
        self.random.between(low, high) as u64
    }

    /// How long a message is on its way.
    fn arrival_us(&mut self) -> u64 {
        let delay_us = match self.between(0, 99) {
            0..=89 => self.between(50, 600),
            90..=97 => self.between(1_000, 8_000),
            _ => self.between(8_000, 40_000),
        };
        self.now_us + delay_us
    }

    /// A node that has this log becomes master.
    fn new_master(&mut self, log: Vec<Op>, epoch: u64) -> Master {
        let (ahead_us, permille) = (self.between(0, 1_000_000), self.between(995, 1_005));
        let (cut, held_until, stalls_until_us) = (NewestCut::default(), None, 0);
        let mut master =
            Master { log, cut, held_until, ahead_us, permille, stalls_until_us, epoch };
        let newest = master.log.iter().rev().find_map(|op| match op {
            Op::Cut { number, at_us } => Some((*number, *at_us)),
            Op::Write { .. } => None,
        });
        if let Some((number, at_us)) = newest {
            // It has read the mark soon after that was written.
            let read_us = (at_us + self.between(0, 300)).min(self.now_us);
            master.cut = NewestCut::read(number, master.clock(read_us));
            master.held_until = self.hold(master.cut, HOLD_MS_MIN);
        }
        master
    }

    fn hold(&self, cut: NewestCut, hold_ms: u64) -> Option<Tick> {
        cut.held_until(if self.flaw == Some(Flaw::ShortHold) { 2 } else { hold_ms })
    }

    fn run(&mut self) {
        while let Some(((now_us, _), event)) = self.events.pop_first()
            && now_us < END_US
        {
            self.now_us = now_us;
            let stalls_until_us = event.shard().map(|shard| self.masters[shard].stalls_until_us);
            match stalls_until_us.filter(|until_us| *until_us > now_us) {
                Some(until_us) => self.add(until_us, event),
                None => self.handle(event),
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Command { client, shard, is_write } => {
                self.command(event, client, shard, is_write)
            }
            Event::Reply { client, known } => {
                self.clients[client] = known;
                self.think(client);
            }
            Event::Question { shard, epoch, question, words } => {
                if self.masters[shard].epoch == epoch {
                    self.answer(shard, question, words);
                }
            }
            Event::Answer { epoch, question, answer } => {
                if self.masters[0].epoch == epoch && self.question == question {
                    self.answers.push(answer);
                }
            }
            Event::CommandContext => {
                self.draw();
                let next_us = self.now_us + self.between(100, 900);
                self.add(next_us, Event::CommandContext);
            }
            Event::Trouble => {
                self.trouble();
                let next_us = self.now_us + self.between(5_000, 60_000);
                self.add(next_us, Event::Trouble);
            }
            Event::Successor { shard } => self.replace(shard),
        }
    }

    // --- clients

    /// A client says something soon, with all that it knows.
    fn think(&mut self, client: usize) {
        let shard = self.random.between(0, SHARDS - 1);
        let is_write = self.random.chance(70);
        let at_us = self.arrival_us() + self.between(0, 2_000);
        self.add(at_us, Event::Command { client, shard, is_write });
    }

    fn command(&mut self, event: Event, client: usize, shard: usize, is_write: bool) {
        let master = &mut self.masters[shard];
        let mut known = master.known();
        if is_write {
            if master.is_holding(self.now_us) {
                return self.add(self.now_us + 200, event);
            }
            self.writes += 1;
            known = joined(known, self.clients[client]);
            known[shard] = self.writes;
            master.log.push(Op::Write { number: self.writes, known });
        }
        let known = joined(known, self.clients[client]);
        let at_us = self.arrival_us();
        self.add(at_us, Event::Reply { client, known });
    }

    // --- cuts

    /// A master hears the one who draws.
    fn answer(&mut self, shard: usize, question: u64, words: Words) {
        let now_us = self.now_us;
        let master = &mut self.masters[shard];
        let answer = match words {
            Words::Ready => master.ready(now_us).map_or(Answer::Refused, Answer::Ready),
            Words::Hold(number) => {
                let is_held = master.ready(now_us).is_some() && master.mark(number, now_us);
                if is_held {
                    let cut = master.cut;
                    // A master of 0.5.0 holds for the shortest time.
                    let hold_ms = if self.random.chance(20) { HOLD_MS_MIN } else { self.hold_ms };
                    self.masters[shard].held_until = self.hold(cut, hold_ms);
                    if self.random.chance(if self.hold_ms == HOLD_MS_MIN { 40 } else { 10 }) {
                        let at_us = self.now_us + self.between(0, 4_000);
                        self.add(at_us, Event::Successor { shard });
                    }
                }
                if is_held { Answer::Held } else { Answer::Refused }
            }
            Words::Release(number) => {
                if master.cut.number == number {
                    master.held_until = None;
                }
                let is_confirmed = master.cut.is_last(number, master.log.len() as u64)
                    || self.flaw == Some(Flaw::BlindConfirmation);
                if is_confirmed { Answer::Confirmed } else { Answer::Refused }
            }
        };
        let (at_us, epoch) = (self.arrival_us(), self.masters[0].epoch);
        self.add(at_us, Event::Answer { epoch, question, answer });
    }

    fn draw(&mut self) {
        let heard = match self.answers[..] {
            _ if self.answers.contains(&Answer::Refused) => Heard::Missing,
            [Answer::Held, Answer::Held] => Heard::Held,
            [Answer::Confirmed, Answer::Confirmed] => Heard::Confirmed,
            [Answer::Ready(one), Answer::Ready(other)] => Heard::Ready(vec![one, other]),
            _ => Heard::Nothing,
        };
        let (first, was_confirming) = (&mut self.masters[0], self.drawer.is_confirming());
        let own_hold = first.held_until.take_if(|_| was_confirming);
        let (now, own) = (first.clock(self.now_us), first.ready(self.now_us));
        match self.drawer.step(now, heard, own, self.hold_ms) {
            Act::Nothing if self.drawer.is_confirming() => first.held_until = own_hold,
            Act::Nothing => {}
            Act::Ask => self.ask(Words::Ready),
            Act::Hold(number) => self.ask(Words::Hold(number)),
            Act::Write(number) => {
                assert!(first.mark(number, self.now_us), "it is newer than all others");
                self.confirmed += usize::from(was_confirming);
                self.ask(Words::Release(number));
            }
            Act::Confirm(number) => {
                let holds = self.flaw != Some(Flaw::NoOwnHold);
                first.held_until = holds.then(|| now.plus_ms(self.hold_ms));
                self.ask(Words::Release(number));
            }
            Act::Release(number) => self.ask(Words::Release(number)),
        }
    }

    fn ask(&mut self, words: Words) {
        self.question += 1;
        self.answers.clear();
        for shard in 1..SHARDS {
            // Many shards are asked one after the other.
            let queued_us = self.between(0, 500) * (self.hold_ms - HOLD_MS_MIN);
            let at_us = (self.arrival_us() + queued_us).max(self.links_us[shard]);
            self.links_us[shard] = at_us;
            let (epoch, question) = (self.masters[shard].epoch, self.question);
            self.add(at_us, Event::Question { shard, epoch, question, words });
        }
    }

    // --- troubles

    fn trouble(&mut self) {
        let shard = self.random.between(0, SHARDS - 1);
        if self.random.chance(80) {
            self.masters[shard].stalls_until_us = self.now_us + self.between(500, 40_000);
        } else {
            self.replace(shard);
        }
    }

    /// Another node becomes master. It may lack the last ops.
    fn replace(&mut self, shard: usize) {
        let lost = if self.random.chance(50) { 0 } else { self.random.between(0, 5) };
        let mut log = std::mem::take(&mut self.masters[shard].log);
        log.truncate(log.len().saturating_sub(lost));
        let epoch = self.masters[shard].epoch + 1;
        self.masters[shard] = self.new_master(log, epoch);
        if shard == 0 {
            self.drawer = CutCoordinator::default();
        }
    }

    // --- the judge

    /// Cuts that all logs have, and how many of them hold an effect without its cause.
    fn judge(&self) -> (usize, usize) {
        let logs: Vec<&[Op]> = self.masters.iter().map(|master| master.log.as_slice()).collect();
        let numbers = logs[0].iter().filter_map(|op| match op {
            Op::Cut { number, .. } => Some(*number),
            Op::Write { .. } => None,
        });
        let (mut cuts, mut wrong) = (0, 0);
        for number in numbers {
            let is_it = |op: &Op| matches!(op, Op::Cut { number: other, .. } if *other == number);
            let places: Option<Vec<usize>> =
                logs.iter().map(|log| log.iter().position(is_it)).collect();
            let Some(places) = places else { continue };
            let mut known = Known::default();
            let mut next = [u64::MAX; SHARDS];
            for (shard, (log, place)) in logs.iter().zip(places).enumerate() {
                for op in &log[..place] {
                    if let Op::Write { known: more, .. } = op {
                        known = joined(known, *more);
                    }
                }
                for op in log[place..].iter().rev() {
                    if let Op::Write { number, .. } = op {
                        next[shard] = *number;
                    }
                }
            }
            cuts += 1;
            wrong += usize::from(next.iter().zip(known).any(|(next, known)| *next <= known));
        }
        (cuts, wrong)
    }
}

fn joined(one: Known, other: Known) -> Known {
    std::array::from_fn(|shard| one[shard].max(other[shard]))
}

/// The cuts of all runs, the confirmed cuts, and the wrong cuts.
fn runs(hold_ms: u64, flaw: Option<Flaw>) -> [usize; 3] {
    let (mut cuts, mut confirmed, mut wrong) = (0, 0, 0);
    for seed in 1..=SEEDS {
        let mut world = World::new(seed, hold_ms, flaw);
        world.run();
        let found = world.judge();
        assert!(flaw.is_some() || found.1 == 0, "seed {seed}: an effect without its cause");
        (cuts, confirmed, wrong) = (cuts + found.0, confirmed + world.confirmed, wrong + found.1);
    }
    [cuts, confirmed, wrong]
}

#[test]
fn no_effect_is_without_its_cause() {
    let [cuts, confirmed, _] = runs(HOLD_MS_MIN, None);
    assert!(cuts as u64 > SEEDS && confirmed == 0, "{cuts} cuts, {confirmed} confirmed");
    let [_, confirmed, _] = runs(LONG_HOLD_MS, None);
    assert!(confirmed as u64 > SEEDS / 4, "{confirmed} confirmed");
}

/// The judge is judged.
#[test]
fn each_broken_rule_is_noticed() {
    for (hold_ms, flaw) in [
        (HOLD_MS_MIN, Flaw::ShortHold),
        (LONG_HOLD_MS, Flaw::BlindConfirmation),
        (LONG_HOLD_MS, Flaw::NoOwnHold),
    ] {
        let [cuts, _, wrong] = runs(hold_ms, Some(flaw));
        assert!(wrong > 0, "{flaw:?}: none of {cuts}");
    }
}

fn ready(now_ms: u64, newest: u64, has_written: bool) -> Ready {
    Ready { now: UnixMs(now_ms), newest, has_written }
}

#[test]
fn a_cut_is_drawn_once_a_second_if_anything_was_written() {
    let (mut drawer, at) = (CutCoordinator::default(), |ms| Tick(0).plus_ms(ms));
    let own = Some(ready(5_000, 0, false));
    let quiet = Heard::Ready(vec![ready(5_000, 0, false); 2]);
    assert_eq!(drawer.step(at(0), Heard::Nothing, own, HOLD_MS_MIN), Act::Ask);
    assert_eq!(drawer.step(at(1), quiet.clone(), own, HOLD_MS_MIN), Act::Nothing);
    assert!(drawer.is_idle(at(999)) && !drawer.is_idle(at(1_000)));
    assert_eq!(drawer.step(at(1_000), Heard::Nothing, own, HOLD_MS_MIN), Act::Ask);
    // One clock is a little ahead, another one is wrong.
    let others = vec![ready(5_100, 0, true), ready(90_000, 0, false)];
    assert_eq!(drawer.step(at(1_001), Heard::Ready(others), own, HOLD_MS_MIN), Act::Hold(6_030));
    assert_eq!(drawer.step(at(1_002), Heard::Nothing, own, HOLD_MS_MIN), Act::Nothing);
    assert_eq!(drawer.step(at(1_014), Heard::Held, own, HOLD_MS_MIN), Act::Write(6_030));
}

#[test]
fn a_cut_that_was_given_up_is_drawn_again_without_new_writes() {
    let (mut drawer, at) = (CutCoordinator::default(), |ms| Tick(0).plus_ms(ms));
    let own = Some(ready(5_000, 3_000, false));
    assert_eq!(drawer.step(at(0), Heard::Nothing, own, HOLD_MS_MIN), Act::Ask);
    let marked = Heard::Ready(vec![ready(5_000, 4_000, false)]);
    assert_eq!(drawer.step(at(1), marked, own, HOLD_MS_MIN), Act::Hold(5_030));
}

#[test]
fn a_cut_that_takes_too_long_is_given_up() {
    let at = |ms| Tick(0).plus_ms(ms);
    let own = Some(ready(5_000, 7_000, true));
    let hold = |drawer: &mut CutCoordinator| {
        assert_eq!(drawer.step(at(0), Heard::Nothing, own, HOLD_MS_MIN), Act::Ask);
        let others = Heard::Ready(vec![ready(5_000, 8_000, false)]);
        assert_eq!(drawer.step(at(1), others, own, HOLD_MS_MIN), Act::Hold(8_001), "numbers grow");
    };
    for (ms, heard, own) in [
        (16, Heard::Held, own),
        (2, Heard::Missing, own),
        (2, Heard::Held, None),
        (17, Heard::Nothing, own),
    ] {
        let mut drawer = CutCoordinator::default();
        hold(&mut drawer);
        assert_eq!(drawer.step(at(ms), heard, own, HOLD_MS_MIN), Act::Release(8_001));
        assert!(!drawer.is_waiting());
    }
}

#[test]
fn late_answers_need_a_confirmation_and_put_off_the_next_cut() {
    let (at, own) = (|ms| Tick(0).plus_ms(ms), Some(ready(5_000, 0, true)));
    // A master of 0.5.0 answers RELEASE as it answers HOLD.
    for (last, act, overdue_seconds) in
        [(Heard::Confirmed, Act::Write(5_384), 0), (Heard::Held, Act::Nothing, 2)]
    {
        let mut drawer = CutCoordinator::default();
        let mut step = |ms, heard| drawer.step(at(ms), heard, own, 256);
        assert_eq!(step(0, Heard::Nothing), Act::Ask);
        assert_eq!(step(50, Heard::Ready(vec![ready(5_000, 0, true)])), Act::Hold(5_384));
        assert_eq!(step(100, Heard::Held), Act::Confirm(5_384));
        assert_eq!(step(150, last), act);
        assert!(drawer.is_idle(at(1_999)) && !drawer.is_idle(at(2_000)));
        assert_eq!(drawer.overdue_seconds(at(2_000)), overdue_seconds);
    }
}
