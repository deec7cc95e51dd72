//! Checks that keyspace events arrive. A server that hides its settings may send no events, or only some classes of them.
//!
//! The check writes nothing. It looks for a master whose counters rise without an event, and compares a few small keys.
//! After a missed change, scans take the place of the events, and the lag counts from the beginning of the last scan.

use std::time::{Duration, Instant};

use base::UnixMs;
use base::clock::unix_ms;

use super::Session;
use crate::migrate::copier::{Copier, Mode};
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

#[derive(Clone, Copy, Debug)]
struct Counts {
    /// The master's changes and keys at the last audit.
    writes: [u64; 2],
    /// The events of writes that had come before those numbers were read.
    events_before: u64,
    events: u64,
}

#[derive(Debug)]
pub(super) struct Audit {
    masters: Vec<Counts>,
    /// No change before this time is missing.
    proven_until: UnixMs,
    /// A change was missed, and no scan has begun since.
    needs_scan: bool,
    /// A change was missed, and no event has come since.
    is_suspect: bool,
    running_scan: Option<(Instant, UnixMs)>,
    next_scan: Instant,
    audited_at: Instant,
    sample: Option<Scan>,
}

impl Audit {
    pub(super) fn new(side: &Side) -> Audit {
        let counts = |master| Counts { writes: writes(master), events_before: 0, events: 0 };
        Audit {
            masters: side.masters.iter().map(counts).collect(),
            proven_until: unix_ms(),
            needs_scan: false,
            is_suspect: false,
            running_scan: None,
            next_scan: Instant::now(),
            audited_at: Instant::now(),
            sample: None,
        }
    }

    pub(super) fn count_events(&mut self, master: usize, events: u64) {
        self.masters[master].events += events;
    }

    /// `None`: the events are believed.
    pub(super) fn unproven_since(&self) -> Option<UnixMs> {
        let is_silent = self.masters.iter().any(|counts| counts.events == 0);
        (self.is_suspect || is_silent).then_some(self.proven_until)
    }

    fn judge(&mut self, begun: UnixMs, has_missed: bool, has_events: bool) {
        if let Some((scan_begun, time)) = self.running_scan.take() {
            self.next_scan = Instant::now() + scan_begun.elapsed() * REST_FACTOR;
            self.proven_until = time;
        }
        self.needs_scan |= has_missed;
        self.is_suspect = self.needs_scan || self.is_suspect && !has_events;
        if !self.needs_scan {
            self.proven_until = begun;
        } else if Instant::now() >= self.next_scan {
            (self.needs_scan, self.running_scan) = (false, Some((Instant::now(), unix_ms())));
        }
        self.audited_at = Instant::now();
    }
}

fn writes(master: &Master) -> [u64; 2] {
    [master.info.number("rdb_changes_since_last_save").unwrap_or(0), master.info.keys()]
}

impl Session<'_, '_> {
    /// Runs between rounds, while no scan runs.
    pub(super) fn audit_events(&mut self) -> Result<(), Halt> {
        let is_due =
            |it: &&mut Audit| it.running_scan.is_some() || it.audited_at.elapsed() >= AUDIT_EVERY;
        let Some(audit) = self.audit.as_mut().filter(is_due) else { return Ok(()) };
        let (begun, former, sample) = (unix_ms(), audit.masters.clone(), audit.sample.take());
        self.copier.from.refresh()?;
        for (counts, master) in audit.masters.iter_mut().zip(&self.copier.from.masters) {
            (counts.writes, counts.events_before) = (writes(master), counts.events);
        }
        let (sample, mut has_missed) = self.compare_sample(sample)?;
        let audit = self.audit.as_mut().expect("a session keeps its kind of feed");
        let mut has_events = false;
        for (index, (now, former)) in audit.masters.iter().zip(former).enumerate() {
            let [has_changes, has_new_keys] = [0, 1].map(|at| now.writes[at] > former.writes[at]);
            if now.events > former.events_before {
                has_events = true;
            } else if has_changes || has_new_keys {
                let master = &mut self.copier.from.masters[index];
                has_missed |= has_new_keys || now.events == 0 || !has_consumers(master)?;
            }
        }
        audit.sample = sample;
        audit.judge(begun, has_missed, has_events);
        self.backlog.needs_scan |= audit.running_scan.is_some();
        self.context.progress.warning = audit.is_suspect.then(|| {
            format!("keys change without events, so only scans copy them: {EVENTS_SETTING} needs the letters E and A")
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

/// Reading and acknowledging in a group count as changes, and cause no event.
fn has_consumers(master: &mut Master) -> Result<bool, String> {
    let statistics = master.connection.ask_if_allowed(&["INFO", "commandstats"])?;
    Ok(statistics.unwrap_or_default().concat().contains("cmdstat_xreadgroup"))
}
