//! What the data must be, worked out from all that clients did and what their regions had seen then.
//!
//! It shares no code with the crate: it keeps every write for ever, and knows no runs, horizons or positions in lists.

use std::collections::{BTreeMap, BTreeSet};

use merge::{Member, Stamp};

/// The consumer group of a judged stream. CREATE, SETID and DESTROY write an element with this name.
pub(super) const GROUP: &str = "g";

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Deed {
    /// Sets an element, or removes it.
    Write(String, Option<String>),
    Add(String, i64),
    Delete,
    Evict,
    Flush,
    Push {
        value: String,
        is_head: bool,
    },
    Pop(String),
    /// A client has acknowledged this entry, or has set the group past it.
    Finish(String),
}

#[derive(Clone, Debug)]
pub(super) struct Fact {
    pub(super) db: u16,
    pub(super) key: String,
    pub(super) deed: Deed,
    pub(super) stamp: Stamp,
    pub(super) view: View,
}

/// What a region had seen of a slot at some moment.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) member: Member,
    /// Counts up through the whole simulation.
    pub(super) moment: u64,
    /// The positions of the other members.
    pub(super) positions: Vec<(Member, Stamp)>,
}

impl View {
    fn has_seen(&self, fact: &Fact) -> bool {
        let position = self.positions.iter().find(|(member, _)| *member == fact.view.member);
        // A writer without a position is this region, or a retired member whose writes all regions have.
        fact.view.moment < self.moment
            && position.is_none_or(|(_, position)| fact.stamp <= *position)
    }
}

/// The facts of one key.
pub(super) struct History<'f> {
    /// Those that count: all, or those that one region has seen.
    facts: Vec<&'f Fact>,
    /// A region may have seen an eviction, but not yet the write that it has removed.
    all: Vec<&'f Fact>,
}

impl<'f> History<'f> {
    fn newest(&self, is_wanted: impl Fn(&Fact) -> bool) -> Stamp {
        self.facts
            .iter()
            .filter(|fact| is_wanted(fact))
            .map(|fact| fact.stamp)
            .max()
            .unwrap_or_default()
    }

    fn flushed(&self) -> Stamp {
        self.newest(|fact| fact.deed == Deed::Flush)
    }

    /// The stamp up to which writes of elements are removed. An eviction reaches as far as the writes that it has seen.
    fn deleted(&self) -> Stamp {
        let reach = |fact: &&Fact| match fact.deed {
            Deed::Delete | Deed::Flush => fact.stamp,
            Deed::Evict => {
                let writes = self.all.iter().filter(|other| matches!(other.deed, Deed::Write(..)));
                let seen = writes.filter(|write| fact.view.has_seen(write));
                seen.map(|write| write.stamp).max().unwrap_or_default()
            }
            _ => Stamp::ZERO,
        };
        self.facts.iter().map(reach).max().unwrap_or_default()
    }

    /// The facts that make up the value: the latest write of each element, and the increments and pushes that count.
    fn winners(&self) -> Vec<&'f Fact> {
        let (flushed, deleted) = (self.flushed(), self.deleted());
        let writes = |fact: &Fact, name: &str| matches!(&fact.deed, Deed::Write(written, _) if written == name);
        let counts = |fact: &&Fact| match &fact.deed {
            Deed::Write(name, _) => {
                fact.stamp > deleted && fact.stamp == self.newest(|other| writes(other, name))
            }
            Deed::Add(name, _) => {
                let replaces = |other: &&Fact| {
                    (other.deed == Deed::Delete || writes(other, name)) && other.view.has_seen(fact)
                };
                fact.stamp > flushed && !self.facts.iter().any(replaces)
            }
            Deed::Push { value, .. } => {
                fact.stamp > flushed
                    && !self
                        .facts
                        .iter()
                        .any(|other| matches!(&other.deed, Deed::Pop(popped) if popped == value))
            }
            Deed::Delete | Deed::Evict | Deed::Flush | Deed::Pop(_) | Deed::Finish(_) => false,
        };
        let mut winners: Vec<&Fact> = self.facts.iter().copied().filter(counts).collect();
        winners.sort_by_key(|fact| (fact.stamp, fact.view.moment));
        winners
    }

    /// Whether the rules leave the value open: a flush may take increments with it that are made until it arrives.
    pub(super) fn is_open(&self) -> bool {
        let flushes = || self.facts.iter().filter(|fact| fact.deed == Deed::Flush);
        let mut increments = self
            .facts
            .iter()
            .filter(|fact| matches!(fact.deed, Deed::Add(..)) && fact.stamp > self.flushed());
        increments.any(|increment| flushes().any(|flush| !increment.view.has_seen(flush)))
    }

    pub(super) fn elements(&self) -> BTreeMap<String, String> {
        let (mut elements, winners) = (BTreeMap::new(), self.winners());
        for fact in &winners {
            if let Deed::Write(name, Some(value)) = &fact.deed {
                elements.insert(name.clone(), value.clone());
            }
        }
        for fact in &winners {
            if let Deed::Add(name, amount) = &fact.deed {
                let value = elements.entry(name.clone()).or_insert_with(|| "0".into());
                *value = (value.parse::<i64>().unwrap() + amount).to_string();
            }
        }
        elements
    }

    /// The entries that must be done for the group, and those that may be.
    /// The two differ in entries that were finished before a CREATE or SETID which had not seen them.
    pub(super) fn done(&self) -> [BTreeSet<String>; 2] {
        let winners = self.winners();
        let write_of = |name: &str| {
            winners
                .iter()
                .find(|fact| matches!(&fact.deed, Deed::Write(written, Some(_)) if written == name))
        };
        let (mut must, mut may) = (BTreeSet::new(), BTreeSet::new());
        for fact in &self.facts {
            if let Deed::Finish(id) = &fact.deed
                && let (Some(start), Some(entry)) = (write_of(GROUP), write_of(id))
                && fact.stamp >= entry.stamp
            {
                let is_seen = start.view.has_seen(entry);
                if fact.stamp > start.stamp || (fact.stamp == start.stamp && is_seen) {
                    must.insert(id.clone());
                }
                if fact.stamp >= start.stamp || !is_seen {
                    may.insert(id.clone());
                }
            }
        }
        [must, may]
    }

    pub(super) fn list(&self) -> Vec<String> {
        let mut list = Vec::new();
        for fact in self.winners() {
            if let Deed::Push { value, is_head } = &fact.deed {
                list.insert(if *is_head { 0 } else { list.len() }, value.clone());
            }
        }
        list
    }
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) facts: Vec<Fact>,
    /// Keys whose value the rules leave open.
    pub(super) open: BTreeSet<(u16, String)>,
}

impl Oracle {
    pub(super) fn history(&self, db: u16, key: &str) -> History<'_> {
        let all: Vec<&Fact> =
            self.facts.iter().filter(|fact| fact.db == db && fact.key == key).collect();
        History { facts: all.clone(), all }
    }

    /// Forgets what a member wrote to a key after `position`, as no other member has it.
    pub(super) fn lose(&mut self, db: u16, key: &str, member: Member, position: Stamp) {
        self.facts.retain(|fact| {
            (fact.db, &*fact.key, fact.view.member) != (db, key, member) || fact.stamp <= position
        });
    }

    /// What a member that was shut out must write again: what it wrote after `position` and still counts in its view.
    pub(super) fn owed(&mut self, db: u16, key: &str, view: &View, position: Stamp) -> Vec<Deed> {
        let mut seen = self.history(db, key);
        seen.facts.retain(|fact| view.has_seen(fact));
        let is_unsent = |fact: &Fact| fact.view.member == view.member && fact.stamp > position;
        let deleted = seen.deleted();
        let is_deleted = seen
            .facts
            .iter()
            .any(|fact| is_unsent(fact) && fact.stamp == deleted && fact.deed != Deed::Flush);
        let winners =
            seen.winners().into_iter().filter(|fact| is_unsent(fact)).map(|fact| fact.deed.clone());
        let owed: Vec<Deed> =
            is_deleted.then_some(Deed::Delete).into_iter().chain(winners).collect();
        let has_missed_flush =
            seen.all.iter().any(|fact| fact.deed == Deed::Flush && !view.has_seen(fact));
        if seen.is_open()
            || (has_missed_flush && owed.iter().any(|deed| matches!(deed, Deed::Add(..))))
        {
            self.open.insert((db, key.into()));
        }
        owed
    }
}
