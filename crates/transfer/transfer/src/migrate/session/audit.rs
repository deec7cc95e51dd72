//! Checks that keyspace events arrive. A server that hides its settings may send no events, or only some classes of them.
//!
//! The check writes nothing. It looks for a master whose counters rise without an event, and compares a few small keys.
//! After a missed change, scans take the place of the events, and the lag counts from the beginning of the last scan.

use std::time::{Duration, Instant};

use base::UnixMs;
use base::clock::unix_ms;
use remote::Info;

use super::Session;
use crate::migrate::copier::{Copier, Mode};
use crate::migrate::coverage::Reading;
use crate::migrate::events::{Events, SURE_EVENTS, successes};
use crate::migrate::feed::EVENTS_SETTING;
use crate::migrate::scan::Scan;
use crate::migrate::side::{Master, Side};
use crate::migrate::value::Difference;
use crate::migrate::{Halt, read};

const AUDIT_EVERY: Duration = Duration::from_secs(2);
const SAMPLE_KEYS: usize = 16;
const SAMPLE_KEY_BYTES_MAX: usize = 4 << 10;
/// After a scan, the next scan waits this many times as long.
const REST_FACTOR: u32 = 5;
/// Events are believed again when no change was missed for this long.
const SUSPICION: Duration = Duration::from_secs(30);

/// The counters of a master.
#[derive(Debug)]
struct Counters {
    /// The events that had come before the counters were read.
    events: u64,
    changes: u64,
    keys: u64,
    statistics: Info,
}

impl Counters {
    fn of_side(side: &mut Side, events: &[Events]) -> Result<Vec<Counters>, String> {
        side.refresh()?;
        let read = |(master, events): (&mut Master, &Events)| {
            Ok(Counters {
                events: events.count,
                changes: master.info.number("rdb_changes_since_last_save").unwrap_or(0),
                keys: master.info.keys(),
                statistics: master.connection.list(&["INFO", "commandstats"])?.concat().into(),
            })
        };
        side.masters.iter_mut().zip(events).map(read).collect()
    }

    /// Whether the master has changed keys since `former` without an event. All events of that time have come.
    fn show_missed_change(&self, former: &Counters, events: Events) -> bool {
        // Reading and acknowledging in a group count as changes, and cause no event.
        let has_excuse = events.count > 0 && successes(&self.statistics, "xreadgroup") > 0;
        let has_changed = self.keys > former.keys || self.changes > former.changes && !has_excuse;
        let mut unseen = SURE_EVENTS.iter().zip(events.sure).filter(|(_, count)| *count == 0);
        has_changed && events.count == former.events
            || unseen.any(|((_, commands), _)| {
                successes(&self.statistics, commands) > successes(&former.statistics, commands)
            })
    }
}

#[derive(Debug)]
pub(super) struct Audit {
    pub(super) events: Vec<Events>,
    /// Taken before the feeds began.
    pub(super) first_readings: Vec<Reading>,
    counters: Vec<Counters>,
    /// No change before this time is missing.
    proven_until: UnixMs,
    /// The last time that a missed change was found, while the events are not believed.
    missed_at: Option<Instant>,
    running_scan: Option<(Instant, UnixMs)>,
    next_scan: Instant,
    audited_at: Instant,
    sample: Option<Scan>,
}

impl Audit {
    pub(super) fn new(side: &mut Side, first_readings: Vec<Reading>) -> Result<Audit, String> {
        let events = vec![Events::default(); side.masters.len()];
        Ok(Audit {
            proven_until: unix_ms(),
            counters: Counters::of_side(side, &events)?,
            events,
            first_readings,
            missed_at: None,
            running_scan: None,
            next_scan: Instant::now(),
            audited_at: Instant::now(),
            sample: None,
        })
    }

    /// `None`: the events are believed.
    pub(super) fn unproven_since(&self) -> Option<UnixMs> {
        let is_silent = self.events.iter().any(|events| events.count == 0);
        (self.missed_at.is_some() || is_silent).then_some(self.proven_until)
    }

    fn judge(&mut self, begun: UnixMs, has_missed: bool) {
        let now = Instant::now();
        if let Some((scan_begun, time)) = self.running_scan.take() {
            (self.next_scan, self.proven_until) = (now + scan_begun.elapsed() * REST_FACTOR, time);
            self.missed_at.take_if(|at| at.elapsed() >= SUSPICION);
        }
        self.missed_at = has_missed.then_some(now).or(self.missed_at);
        match self.missed_at {
            None => self.proven_until = begun,
            Some(_) => self.running_scan = (now > self.next_scan).then(|| (now, unix_ms())),
        }
        self.audited_at = now;
    }
}

impl Session<'_, '_> {
    /// Runs between rounds, while no scan runs.
    pub(super) fn audit_events(&mut self) -> Result<(), Halt> {
        let is_due =
            |it: &&mut Audit| it.running_scan.is_some() || it.audited_at.elapsed() >= AUDIT_EVERY;
        let Some(audit) = self.audit.as_mut().filter(is_due) else { return Ok(()) };
        let (begun, sample) = (unix_ms(), audit.sample.take());
        let counters = Counters::of_side(&mut self.copier.from, &audit.events)?;
        let (sample, differs) = self.compare_sample(sample)?;
        let audit = self.audit.as_mut().expect("a session keeps its kind of feed");
        let mut masters = counters.iter().zip(&audit.counters).zip(&audit.events);
        let has_missed = masters.any(|((now, former), it)| now.show_missed_change(former, *it));
        (audit.counters, audit.sample) = (counters, sample);
        audit.judge(begun, has_missed || differs);
        self.backlog.needs_scan |= audit.running_scan.is_some();
        self.context.progress.warning = audit.missed_at.map(|_| {
            format!("keys have changed without events, so scans copy them: check that {EVENTS_SETTING} has the letters E and A")
        });
        Ok(())
    }

    /// Catches up. Returns the rest of the scan, and whether a key differs that no event has named.
    fn compare_sample(&mut self, scan: Option<Scan>) -> Result<(Option<Scan>, bool), Halt> {
        let filter = &self.context.work.order.options.filter;
        let Copier { from, to, .. } = &mut self.copier;
        let mut scan = scan.map_or_else(|| Scan::new(from, to, filter), Ok)?;
        let Some(mut page) = scan.next(from, to, filter)? else {
            return self.catch_up().map(|()| (None, false));
        };
        // Each pass takes other keys of the page.
        let skipped = unix_ms().0 as usize % page.keys.len().max(1);
        page.keys.rotate_left(skipped);
        let keys = Vec::from_iter(page.keys.iter().take(SAMPLE_KEYS).map(Vec::as_slice));
        let sized = read::sizes(from, page.db, &keys)?.into_iter();
        let small = sized.filter(|it| it.bytes <= SAMPLE_KEY_BYTES_MAX);
        page.keys = small.map(|it| it.key.to_vec()).collect();
        let mut differing = self.examine_page(&page, Mode::Compare)?.differing;
        self.catch_up()?;
        differing.retain(|(key, it)| *it != Difference::Groups && !self.backlog.keys.contains(key));
        Ok((Some(scan), !differing.is_empty() && self.copier.to.evicted() == 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_that_rise_without_their_events_show_a_missed_change() {
        let counters = |changes, statistics: &str| Counters {
            events: 0,
            changes,
            keys: 0,
            statistics: statistics.to_owned().into(),
        };
        for (changes, statistics, event, expect) in [
            (0, "", "expired", false),
            (1, "", "expired", true),
            (1, "", "sadd", false),
            (2, "cmdstat_hset:calls=1", "set", true),
            (1, "cmdstat_hset:calls=1", "hset", false),
            (1, "cmdstat_hset:calls=1,failed_calls=1", "set", false),
        ] {
            let mut events = Events::default();
            events.add(event);
            let found = counters(changes, statistics).show_missed_change(&counters(0, ""), events);
            assert_eq!(found, expect, "{changes} {statistics} {event}");
        }
    }
}
