//! Compares values with their copies, and writes the values that differ.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::UnixMs;
use base::clock::unix_ms;
use image::admit::Gates;

use super::backlog::Backlog;
use super::read::{self, Found, SizedKey, shortened};
use super::side::{Request, Side, bytes_of_command, first_error};
use super::value::{Difference, Item, Rigor, commands};
use super::{Key, aside};
use crate::keys::parts::draft_name;

/// The most skipped keys that are remembered.
const SKIPPED_COUNT_MAX: usize = 10_000;
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// After its copy, a large key rests this many times as long as the copy took. That bounds the load from a busy large key.
const REST_FACTOR: u32 = 20;
/// Any key also rests for as long as its size takes at this rate, but not for longer than [`REST_BY_SIZE_MAX`].
const REST_BYTES_PER_MS: usize = 128;
const REST_BY_SIZE_MAX: Duration = Duration::from_secs(2);
/// A transaction ends after about this much data.
const TRANSACTION_BYTES: usize = 512 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    /// Write every key.
    Copy,
    /// Write the keys that differ.
    Repair,
    /// Write nothing.
    Compare,
}

/// A value of the sending side.
pub(super) struct Original<'k> {
    pub(super) sized: SizedKey<'k>,
    pub(super) found: Found,
    /// A change may have come during the read.
    pub(super) has_changed: bool,
}

/// A key, and the value that its copy should have.
type Wanted<'a> = (SizedKey<'a>, Option<&'a Item>);

#[derive(Debug)]
struct Rest {
    until: Instant,
    /// The copy has every older change. Known once a round has left the key in the backlog.
    stale_since: Option<UnixMs>,
}

#[derive(Debug, Default)]
pub(super) struct Compared {
    pub(super) equal: u64,
    pub(super) changing: u64,
    pub(super) differing: Vec<(Key, Difference)>,
    /// Why an import has left a key out.
    pub(super) unreadable: Option<String>,
}

#[derive(Debug)]
pub(super) struct Copier {
    pub(super) from: Side,
    pub(super) to: Side,
    /// Whether `to` is the instance. There, a large value is built under a temporary key, so that an interrupted copy
    /// leaves the old value intact. The source gets no temporary key, because its ACL may forbid the name.
    writes_instance: bool,
    /// The module types that the instance accepted when it received the keys of the source.
    pub(super) gates: Gates,
    pub(super) skips_unknown_types: bool,
    /// Each written key is read and compared.
    pub(super) reads_back: bool,
    pub(super) rigor: Rigor,
    pub(super) copied: u64,
    /// These keys stay in the backlog. Each has its reason.
    pub(super) failed: BTreeMap<Key, Rc<str>>,
    /// Many keys fail for the same reason, and share the text.
    last_reason: Rc<str>,
    /// Keys that were copied a moment ago, and keys that have failed.
    resting: HashMap<Key, Rest>,
}

impl Copier {
    pub(super) fn new(from: Side, to: Side, writes_instance: bool) -> Copier {
        let (failed, last_reason, resting) = Default::default();
        Copier {
            from,
            to,
            skips_unknown_types: false,
            reads_back: false,
            rigor: Rigor::Exact,
            copied: 0,
            failed,
            last_reason,
            writes_instance,
            gates: Gates::OPEN,
            resting,
        }
    }

    pub(super) fn is_resting(&self, key: &Key, now: Instant) -> bool {
        self.resting.get(key).is_some_and(|rest| rest.until > now)
    }

    pub(super) fn end_rests(&mut self) {
        let now = Instant::now();
        self.resting.values_mut().for_each(|rest| rest.until = now);
    }

    /// Delays the next copy of a key whose read began at `begun`.
    pub(super) fn rest(&mut self, key: &Key, bytes: usize, begun: Instant, is_written: bool) {
        let by_size = Duration::from_millis((bytes / REST_BYTES_PER_MS) as u64);
        let factor = if self.from.room.is_large(bytes) { REST_FACTOR } else { 0 };
        if is_written {
            self.resting.remove(key);
        }
        self.delay(key, by_size.min(REST_BY_SIZE_MAX).max(begun.elapsed() * factor));
    }

    fn delay(&mut self, key: &Key, pause: Duration) {
        let until = Instant::now() + pause;
        self.resting.entry(key.clone()).or_insert(Rest { until, stale_since: None }).until = until;
    }

    /// At the end of a round. `covered`: the time that the round before has covered.
    /// Returns the time of the oldest change that a rest holds back.
    pub(super) fn age_rests(&mut self, backlog: &Backlog, covered: UnixMs) -> Option<UnixMs> {
        let now = Instant::now();
        self.resting.retain(|key, rest| {
            rest.stale_since =
                backlog.keys.contains(key).then(|| rest.stale_since.unwrap_or(covered));
            rest.stale_since.is_some() || rest.until > now
        });
        self.resting.values().filter_map(|rest| rest.stale_since).min()
    }

    pub(super) fn process(
        &mut self,
        backlog: &mut Backlog,
        db: u16,
        originals: &[Original<'_>],
        mode: Mode,
        compared: &mut Compared,
    ) -> Result<(), String> {
        let mut wanted = Vec::new();
        for Original { sized, found, .. } in originals {
            let key = (db, sized.key.to_vec());
            self.failed.remove(&key);
            wanted.extend(self.accept(backlog, &key, found).map(|item| (*sized, item)));
        }
        if mode != Mode::Copy {
            let (mut differing, mut overwritten, rigor) = (Vec::new(), Vec::new(), self.rigor);
            let (spares, mut spared) =
                (self.skips_unknown_types && !self.writes_instance, Vec::new());
            let gates = self.gates;
            self.each_copy(db, &wanted, |(sized, original), copy| {
                // The source has the only copy of a key that was left out.
                if let Some((kind, _)) = copy.unfit(gates).filter(|_| spares && original.is_none())
                {
                    return spared.push(((db, sized.key.to_vec()), kind));
                }
                let found = difference(original, &copy, rigor);
                match found {
                    Some(found) => compared.differing.push(((db, sized.key.to_vec()), found)),
                    None => compared.equal += u64::from(original.is_some()),
                }
                // A key that expires soon is no finding if a side lacks it, but it may be a lock, and must be copied.
                let is_one_sided =
                    matches!(&copy, Found::Value(copy) if copy.is_some() != original.is_some());
                if mode == Mode::Repair && (found.is_some() || is_one_sided) {
                    differing.push((sized, original));
                    if let (Found::Value(Some(copy)), Some(_)) = (copy, &backlog.aside) {
                        overwritten.push((sized.key, copy));
                    }
                }
            })?;
            spared.iter().for_each(|(key, kind)| note_skipped(backlog, key, kind));
            if let Some(file) = backlog.aside.as_ref().filter(|_| !overwritten.is_empty()) {
                aside::append(file, db, &overwritten)?;
            }
            wanted = differing;
        }
        self.write(backlog, db, &wanted)
    }

    /// The value that the receiving side should have. `None`: the key cannot be copied now.
    fn accept<'f>(
        &mut self,
        backlog: &mut Backlog,
        key: &Key,
        found: &'f Found,
    ) -> Option<Option<&'f Item>> {
        let gates = if self.writes_instance { self.gates } else { Gates::OPEN };
        let why = match (found.unfit(gates), found) {
            (Some((kind, _)), _) if self.skips_unknown_types => {
                note_skipped(backlog, key, &kind);
                return Some(None);
            }
            (Some((_, why)), _) => why,
            (None, Found::Value(item)) => return Some(item.as_ref()),
            (None, Found::Refused(why)) => why.clone(),
            (None, _) => return None,
        };
        self.fail(backlog, key.clone(), &why);
        None
    }

    /// Reads the keys from the receiving side, which nobody else changes.
    fn each_copy<'w>(
        &mut self,
        db: u16,
        wanted: &[Wanted<'w>],
        mut each: impl FnMut(Wanted<'w>, Found),
    ) -> Result<(), String> {
        let by_name: HashMap<_, _> = wanted.iter().map(|it| (it.0.key, *it)).collect();
        let (names, room) = (Vec::from_iter(wanted.iter().map(|it| it.0.key)), self.to.room);
        let (batches, mut singles) = read::plan(&mut self.to, db, &names, room)?;
        for batch in batches {
            let names = Vec::from_iter(batch.iter().map(|it| it.key));
            for (sized, copy) in batch.iter().zip(read::dumps(&mut self.to, db, &names)?.0) {
                match copy {
                    Some(copy) => each(by_name[sized.key], copy),
                    None => singles.push(*sized),
                }
            }
        }
        for SizedKey { key, bytes } in singles {
            // The replay waits meanwhile, and a DUMP is much faster than parts.
            let fits = bytes <= read::COMPARED_WHOLE_BYTES_MAX && room.holds(bytes);
            let copy = match fits.then(|| read::whole(&mut self.to, key)).transpose()?.flatten() {
                Some((copy, _)) => copy,
                None => read::in_parts(&mut self.to, key)?,
            };
            each(by_name[key], copy);
        }
        Ok(())
    }

    fn write(
        &mut self,
        backlog: &mut Backlog,
        db: u16,
        items: &[Wanted<'_>],
    ) -> Result<(), String> {
        if !self.to.select(db)? {
            let why = format!("the receiving side has no database {db}");
            let present = items.iter().filter(|(_, item)| item.is_some());
            present.for_each(|(it, _)| self.fail(backlog, (db, it.key.to_vec()), &why));
            return Ok(());
        }
        let mut requests = Vec::new();
        for &(SizedKey { key, bytes: size }, item) in items {
            let (mut words, mut bytes) = (Vec::new(), 0);
            let draft = item
                .filter(|_| self.writes_instance && self.to.room.is_large(size))
                .map(|_| draft_name(self.to.grouping.slot_of(key)));
            for command in commands(key, draft.as_deref(), item, self.to.version) {
                if bytes >= TRANSACTION_BYTES.min(self.to.room.batch_bytes()) {
                    // The next part is sent later, because a redirect would change the order of the parts.
                    requests.push(Request { key, commands: std::mem::take(&mut words) });
                    self.send(backlog, db, &std::mem::take(&mut requests))?;
                    if let Some(draft) = &draft
                        && self.failed.contains_key(&(db, key.to_vec()))
                    {
                        words.extend(commands(draft, None, None, self.to.version));
                        break;
                    }
                    bytes = 0;
                }
                bytes += bytes_of_command(&command);
                words.push(command);
            }
            requests.push(Request { key, commands: words });
        }
        self.send(backlog, db, &requests)?;
        self.copied += items.len() as u64;
        if self.reads_back {
            let mut wrong = Vec::new();
            self.each_copy(db, items, |(sized, item), copy| {
                wrong.extend(difference(item, &copy, Rigor::Exact).map(|found| (sized.key, found)));
            })?;
            for (key, found) in wrong {
                self.fail(
                    backlog,
                    (db, key.to_vec()),
                    &format!("after the copy, {}", found.text()),
                );
            }
        }
        Ok(())
    }

    fn send(
        &mut self,
        backlog: &mut Backlog,
        db: u16,
        requests: &[Request<'_>],
    ) -> Result<(), String> {
        for (request, replies) in requests.iter().zip(self.to.write(requests)?) {
            if let Some(why) = first_error(&replies) {
                let why = match why.contains("nknown")
                    && request.commands.iter().any(|it| it[0] == b"HPEXPIREAT")
                {
                    true => "the source has no TTLs for fields".to_owned(),
                    false => format!("cannot be written: {}", shortened(why)),
                };
                self.fail(backlog, (db, request.key.to_vec()), &why);
            }
        }
        Ok(())
    }

    /// A key keeps its first reason. If the backlog is full, a later scan finds the key again.
    fn fail(&mut self, backlog: &mut Backlog, key: Key, why: &str) {
        backlog.add(key.clone());
        if backlog.keys.contains(&key) {
            if *self.last_reason != *why {
                self.last_reason = why.into();
            }
            self.delay(&key, RETRY_AFTER);
            self.failed.entry(key).or_insert_with(|| Rc::clone(&self.last_reason));
        }
    }
}

fn note_skipped(backlog: &mut Backlog, key: &Key, kind: &str) {
    if backlog.skipped.len() < SKIPPED_COUNT_MAX
        && backlog.skipped.insert((key.clone(), kind.to_owned()))
    {
        tracing::warn!(db = key.0, key = %key.1.escape_ascii(), kind, "the migration leaves a key out");
    }
}

fn difference(original: Option<&Item>, copy: &Found, rigor: Rigor) -> Option<Difference> {
    match copy {
        Found::Value(copy) => Difference::of(original, copy.as_ref(), unix_ms(), rigor),
        // A key that the instance could not store exists only on the source. So a copy that cannot be compared
        // counts as a difference only if there is an original.
        Found::UnknownType(_) | Found::Unfit(_) | Found::Refused(_) | Found::Torn => {
            original.map(|_| Difference::Type)
        }
    }
}
