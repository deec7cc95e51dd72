//! What the writers have sent and what was acknowledged, and the judge that compares data with it. Pure.
//!
//! Each write adds a new serial to one key, so a lost write is a gap and a repeated write a double. A key that was deleted is never
//! written again, so any acknowledged serial in it has come back from the dead.
//!
//! Data is judged as of a [`Window`] of time:
//!
//! | write | must be |
//! |---|---|
//! | acknowledged before the window | there |
//! | sent after the window, or refused | absent |
//! | any other, also without a reply | there once, or absent |

use std::collections::BTreeMap;
use std::time::Duration;

use testkit::oracle::{Account, compare};

/// Time since the storm began.
pub(super) type Time = Duration;

/// The serials in each key, in the order in which they were added where the type keeps one.
pub(super) type Contents = BTreeMap<String, Vec<u64>>;

/// The data is that of a moment between these two.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) from: Time,
    pub(super) until: Time,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    serial: u64,
    sent: Time,
    acknowledged: Option<Time>,
}

/// The history of one key.
#[derive(Clone, Debug, Default)]
struct History {
    /// By serial, without the refused writes.
    writes: Vec<Write>,
    /// When the first DEL was sent, and when a DEL was acknowledged.
    delete_sent: Option<Time>,
    deleted: Option<Time>,
}

impl History {
    fn has_acknowledged(&self, held: &[u64]) -> bool {
        self.writes.iter().any(|write| write.acknowledged.is_some() && held.contains(&write.serial))
    }
}

/// The histories of all keys.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    keys: BTreeMap<String, History>,
    serials: u64,
    /// Number of acknowledged writes.
    pub(super) acknowledged: u64,
    /// The number of lost writes and removals that were excused, that is, tolerated. `Some` only while `async` may lose writes.
    pub(super) excused: Option<u64>,
}

impl Ledger {
    /// Notes a write that is about to be sent, and returns its serial. A key has one writer, which waits for each reply.
    pub(super) fn send(&mut self, key: &str, now: Time) -> u64 {
        self.serials += 1;
        let write = Write { serial: self.serials, sent: now, acknowledged: None };
        self.history(key).writes.push(write);
        write.serial
    }

    /// The newest write of the key was acknowledged.
    pub(super) fn acknowledge(&mut self, key: &str, now: Time) {
        self.history(key).writes.last_mut().expect("a write was sent").acknowledged = Some(now);
        self.acknowledged += 1;
    }

    /// The newest write of the key was refused.
    pub(super) fn refuse(&mut self, key: &str) {
        self.history(key).writes.pop();
    }

    pub(super) fn send_delete(&mut self, key: &str, now: Time) {
        self.history(key).delete_sent.get_or_insert(now);
    }

    pub(super) fn acknowledge_delete(&mut self, key: &str, now: Time) {
        self.history(key).deleted.get_or_insert(now);
    }

    /// Accepts the loss of the writes and removals that were acknowledged since then: they count as sent without a reply.
    /// Returns how many of these writes `contents` lacks.
    pub(super) fn accept_loss(&mut self, since: Time, contents: &Contents) -> usize {
        let mut lost = 0;
        for (key, history) in &mut self.keys {
            history.deleted.take_if(|time| *time >= since);
            for write in &mut history.writes {
                let is_recent = write.acknowledged.take_if(|time| *time >= since).is_some();
                let is_missing = match contents.get(key) {
                    Some(serials) => !serials.contains(&write.serial),
                    None => history.delete_sent.is_none(),
                };
                lost += usize::from(is_recent && is_missing);
            }
        }
        lost
    }

    /// Calls [`Ledger::excuse_loss`] for every key. The writers must be paused.
    pub(super) fn excuse_losses(&mut self, contents: &Contents) {
        for key in Vec::from_iter(self.keys.keys().cloned()) {
            self.excuse_loss(&key, contents.get(&key).map_or(&[], Vec::as_slice));
        }
    }

    /// Counts the acknowledged requests on `key` (writes and DEL) that were lost, and marks them as unacknowledged.
    /// `held` lists the writes that the key still contains. Does nothing unless losses are currently excused.
    pub(super) fn excuse_loss(&mut self, key: &str, held: &[u64]) {
        let (Some(excused), Some(history)) = (&mut self.excused, self.keys.get_mut(key)) else {
            return;
        };
        if history.delete_sent.is_none() || history.has_acknowledged(held) {
            let missing = history.writes.iter_mut().filter(|write| !held.contains(&write.serial));
            let lost = missing.filter_map(|write| write.acknowledged.take());
            *excused += lost.chain(history.deleted.take()).count() as u64;
        }
    }

    fn history(&mut self, key: &str) -> &mut History {
        self.keys.entry(key.to_owned()).or_default()
    }

    /// Judges keys that were read one after the other during the window. Returns a line for each wrong key.
    pub(super) fn judge(&self, contents: &Contents, window: Window) -> Vec<String> {
        let known = self.keys.keys().filter_map(|key| {
            self.judge_key(key, contents.get(key).map_or(&[], Vec::as_slice), window)
        });
        let unknown = contents.keys().filter(|key| !self.keys.contains_key(*key));
        known.chain(unknown.map(|key| format!("{key}: nobody has written this key"))).collect()
    }

    /// Judges restored data, which must be that of one moment in all shards: with a write it has every write that was acknowledged
    /// before that write was sent.
    pub(super) fn judge_cut(&self, contents: &Contents, window: Window) -> Vec<String> {
        let sent = contents.iter().filter_map(|(key, serials)| {
            let writes = &self.keys.get(key)?.writes;
            let at = writes.binary_search_by_key(serials.iter().max()?, |write| write.serial);
            Some(writes[at.ok()?].sent)
        });
        let newest = sent.max().unwrap_or_default().min(window.until);
        self.judge(contents, Window { from: window.from.max(newest), ..window })
    }

    /// Says what is wrong with a key, if anything. `held` is empty for a key that does not exist.
    pub(super) fn judge_key(&self, key: &str, held: &[u64], window: Window) -> Option<String> {
        let history = self.keys.get(key)?;
        let is_before = |time: Option<Time>| time.is_some_and(|time| time < window.from);
        let has_acknowledged = history.has_acknowledged(held);
        if has_acknowledged && is_before(history.deleted) {
            return Some(format!("{key}: back from the dead, with {held:?}"));
        }
        // A write without a reply may arrive after the DEL.
        let is_deleted =
            !has_acknowledged && history.delete_sent.is_some_and(|sent| sent <= window.until);
        let mut account = Account::default();
        for write in history.writes.iter().filter(|write| write.sent <= window.until) {
            match is_before(write.acknowledged) && !is_deleted {
                true => account.acknowledged.push(write.serial),
                false => account.unknown.push(write.serial),
            }
        }
        let verdict = compare(held, &account);
        let acknowledged = account.acknowledged;
        (!verdict.is_clean())
            .then(|| format!("{key}: {verdict:?}: has {held:?}, acknowledged {acknowledged:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Time {
        Duration::from_secs(seconds)
    }

    /// | serial | key | sent | reply |
    /// |---|---|---|---|
    /// | 1 | a | 10 | 11 |
    /// | 2 | b | 20 | 21 |
    /// | 3 | a | 30 | none |
    /// | 4 | a | 40 | refused |
    /// | DEL | a | 50 | 51 |
    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        for (key, sent) in [("a", 10), ("b", 20)] {
            ledger.send(key, at(sent));
            ledger.acknowledge(key, at(sent + 1));
        }
        ledger.send("a", at(30));
        ledger.send("a", at(40));
        ledger.refuse("a");
        ledger.send_delete("a", at(50));
        ledger.acknowledge_delete("a", at(51));
        ledger
    }

    fn contents(keys: &[(&str, &[u64])]) -> Contents {
        keys.iter().map(|(key, serials)| ((*key).to_owned(), serials.to_vec())).collect()
    }

    #[test]
    fn each_kind_of_wrong_data_is_named() {
        let rows: &[(u64, u64, &[u64], Option<&str>)] = &[
            (45, 46, &[1], None),
            (45, 46, &[1, 3], None),
            (45, 46, &[], Some("lost: 1")),
            (45, 46, &[1, 1], Some("doubled: 1")),
            (45, 46, &[1, 4], Some("invented: 1")),
            (15, 16, &[1, 3], Some("invented: 1")),
            (45, 55, &[1], None),
            (45, 55, &[], None),
            (60, 61, &[3], None),
            (60, 61, &[1], Some("back from the dead")),
        ];
        for &(from, until, held, wanted) in rows {
            let found = ledger().judge_key("a", held, Window { from: at(from), until: at(until) });
            match (&found, wanted) {
                (Some(found), Some(wanted)) => assert!(found.contains(wanted), "{found}"),
                _ => assert_eq!(found.as_deref(), wanted, "{held:?} from {from} until {until}"),
            }
        }
    }

    #[test]
    fn an_accepted_loss_excuses_no_earlier_write() {
        let (left, window) = (contents(&[("a", &[1])]), Window { from: at(60), until: at(61) });
        for (since, lost, wrong) in [(21, 1, 0), (22, 0, 1), (52, 0, 2)] {
            let mut ledger = ledger();
            assert_eq!(ledger.accept_loss(at(since), &left), lost);
            assert_eq!(ledger.judge(&left, window).len(), wrong, "since {since}");
        }
    }

    #[test]
    fn only_losses_are_excused_and_each_is_counted_once() {
        let window = Window { from: at(60), until: at(61) };
        for (keys, allowed, excused, wrong) in [
            (contents(&[("b", &[2])]), Some(0), Some(0), 0),
            (contents(&[("a", &[1])]), Some(0), Some(2), 0),
            (contents(&[("a", &[1])]), None, None, 2),
            (contents(&[("b", &[2, 2])]), Some(0), Some(0), 1),
        ] {
            let mut ledger = Ledger { excused: allowed, ..ledger() };
            (0..2).for_each(|_| ledger.excuse_losses(&keys));
            assert_eq!((ledger.excused, ledger.judge(&keys, window).len()), (excused, wrong));
        }
    }

    #[test]
    fn restored_data_is_of_one_moment_and_has_no_other_keys() {
        let window = Window { from: at(0), until: at(25) };
        let torn = contents(&[("b", &[2])]);
        assert!(ledger().judge(&torn, window).is_empty());
        assert_eq!(ledger().judge_cut(&torn, window).len(), 1);
        assert!(ledger().judge_cut(&contents(&[("a", &[1]), ("b", &[2])]), window).is_empty());
        assert_eq!(ledger().judge_cut(&contents(&[("c", &[])]), window).len(), 1);
    }
}
