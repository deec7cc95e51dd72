//! Compares and copies batches of keys.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::clock::unix_ms;
use wire::resp::response::Response;

use super::Key;
use super::backlog::Backlog;
use super::read::{self, Found, shortened};
use super::scan::Page;
use super::side::{Request, Side, command, first_error};
use super::value::{Difference, Item, commands};
use crate::keys::parts::draft_name;

/// The most skipped keys that are remembered.
const SKIPPED_COUNT_MAX: usize = 10_000;
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// After its copy, a large key rests this many times as long as the copy took. That bounds the load from a busy large key.
const REST_FACTOR: u32 = 20;
const REST_MIN: Duration = Duration::from_secs(1);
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

/// Empty after [`Mode::Copy`].
#[derive(Debug, Default)]
pub(super) struct Compared {
    pub(super) equal: u64,
    pub(super) differing: Vec<(Key, Difference)>,
}

#[derive(Debug)]
pub(super) struct Copier {
    pub(super) from: Side,
    pub(super) to: Side,
    /// A large value is built under another name, so that an interruption leaves the former value. The ACL of an old
    /// server may forbid that name.
    uses_drafts: bool,
    pub(super) skips_unknown_types: bool,
    /// Each written key is read and compared.
    pub(super) reads_back: bool,
    pub(super) copied: u64,
    /// These keys stay in the backlog. Each has its reason.
    pub(super) failed: BTreeMap<Key, Rc<str>>,
    /// Many keys fail for the same reason, and share the text.
    last_reason: Rc<str>,
    /// Large keys and failed keys, each with the time of its next copy.
    pub(super) resting: HashMap<Key, Instant>,
}

impl Copier {
    pub(super) fn new(from: Side, to: Side, uses_drafts: bool) -> Copier {
        let (failed, last_reason, resting) = Default::default();
        Copier {
            from,
            to,
            skips_unknown_types: false,
            reads_back: false,
            copied: 0,
            failed,
            last_reason,
            uses_drafts,
            resting,
        }
    }

    /// Leaves out the keys that are in the backlog. Of the receiving side, only keys that the sending side lacks are examined.
    pub(super) fn process_page(
        &mut self,
        backlog: &mut Backlog,
        page: &Page,
        mode: Mode,
    ) -> Result<Compared, String> {
        let keys = page.keys.iter().filter(|key| !backlog.keys.contains(&(page.db, key.to_vec())));
        let mut keys: Vec<&[u8]> = keys.map(Vec::as_slice).collect();
        if page.is_copy && self.from.select(page.db)? {
            let mut replies =
                self.from.ask(&keys, |key| vec![command(&[b"EXISTS", key])])?.into_iter();
            keys.retain(|_| replies.next().is_none_or(|it| it != [Response::Integer(1)]));
        }
        self.process(backlog, page.db, &keys, mode)
    }

    pub(super) fn process(
        &mut self,
        backlog: &mut Backlog,
        db: u16,
        keys: &[&[u8]],
        mode: Mode,
    ) -> Result<Compared, String> {
        let originals = read::batch(&mut self.from, db, keys)?;
        let mut copies =
            read::batch(&mut self.to, db, if mode == Mode::Copy { &[] } else { keys })?.into_iter();
        let (mut compared, mut small) = (Compared::default(), Vec::new());
        for (&name, original) in keys.iter().zip(originals) {
            let (key, copy) = ((db, name.to_vec()), copies.next());
            let (is_large, begun) = (original.is_none(), Instant::now());
            self.failed.remove(&key);
            let original = original.map_or_else(|| read::single(&mut self.from, name), Ok)?;
            let Some(original) = self.accept(backlog, &key, original) else { continue };
            if let Some(copy) = copy {
                let copy = self.complete(name, copy)?;
                let found = difference(original.as_ref(), &copy);
                match found {
                    Some(found) => compared.differing.push((key.clone(), found)),
                    None => compared.equal += u64::from(original.is_some()),
                }
                // A key that expires soon is no finding if a side lacks it, but it may be a lock, and must be copied.
                let is_one_sided =
                    matches!(&copy, Found::Value(copy) if copy.is_some() != original.is_some());
                if mode == Mode::Compare || found.is_none() && !is_one_sided {
                    continue;
                }
            }
            if is_large {
                self.write(backlog, db, &[(name, original)])?;
                self.resting
                    .insert(key, Instant::now() + (begun.elapsed() * REST_FACTOR).max(REST_MIN));
            } else {
                small.push((name, original));
            }
        }
        self.write(backlog, db, &small).map(|()| compared)
    }

    /// The value that the receiving side should have. `None`: the key has failed.
    fn accept(&mut self, backlog: &mut Backlog, key: &Key, found: Found) -> Option<Option<Item>> {
        let why = match found {
            Found::Value(item) => return Some(item),
            Found::UnknownType(kind) if self.skips_unknown_types => {
                if backlog.skipped.len() < SKIPPED_COUNT_MAX
                    && backlog.skipped.insert((key.clone(), kind.clone()))
                {
                    tracing::warn!(db = key.0, key = %key.1.escape_ascii(), kind, "the migration leaves a key out");
                }
                return Some(None);
            }
            Found::UnknownType(kind) => format!("Pollux lacks the type {kind}"),
            Found::Refused(why) => why,
        };
        self.fail(backlog, key.clone(), &why);
        None
    }

    /// Reads a key of the receiving side that [`read::batch`] has left out.
    fn complete(&mut self, key: &[u8], copy: Option<Found>) -> Result<Found, String> {
        copy.map_or_else(|| read::single(&mut self.to, key), Ok)
    }

    fn write(
        &mut self,
        backlog: &mut Backlog,
        db: u16,
        items: &[(&[u8], Option<Item>)],
    ) -> Result<(), String> {
        if !self.to.select(db)? {
            let why = format!("the receiving side has no database {db}");
            let present = items.iter().filter(|(_, item)| item.is_some());
            present.for_each(|(key, _)| self.fail(backlog, (db, key.to_vec()), &why));
            return Ok(());
        }
        let mut requests = Vec::new();
        for (key, item) in items {
            let (mut words, mut bytes) = (Vec::new(), 0);
            let draft = item
                .as_ref()
                .filter(|it| self.uses_drafts && it.is_in_parts())
                .map(|_| draft_name(self.to.grouping.slot_of(key)));
            for command in commands(key, draft.as_deref(), item.as_ref(), self.to.version) {
                if bytes >= TRANSACTION_BYTES {
                    // The next part is sent later, because a redirect would change the order of the parts.
                    requests.push(Request {
                        key,
                        commands: std::mem::take(&mut words),
                        is_write: true,
                    });
                    self.send(backlog, db, &std::mem::take(&mut requests))?;
                    if let Some(draft) = &draft
                        && self.failed.contains_key(&(db, key.to_vec()))
                    {
                        words.extend(commands(draft, None, None, self.to.version));
                        break;
                    }
                    bytes = 0;
                }
                bytes +=
                    command.iter().map(|word| word.len() + size_of::<Vec<u8>>()).sum::<usize>();
                words.push(command);
            }
            requests.push(Request { key, commands: words, is_write: true });
        }
        self.send(backlog, db, &requests)?;
        self.copied += items.len() as u64;
        if self.reads_back {
            let copies =
                read::batch(&mut self.to, db, &Vec::from_iter(items.iter().map(|it| it.0)))?;
            for ((key, item), copy) in items.iter().zip(copies) {
                if let Some(found) = difference(item.as_ref(), &self.complete(key, copy)?) {
                    self.fail(
                        backlog,
                        (db, key.to_vec()),
                        &format!("after the copy, {}", found.text()),
                    );
                }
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
        for (request, replies) in requests.iter().zip(self.to.run(requests)?) {
            if let Some(why) = first_error(&replies) {
                let why = match why.contains("nknown")
                    && request.commands.iter().any(|it| it[0] == b"HPEXPIREAT")
                {
                    true => "the old server has no deadlines for fields".to_owned(),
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
            self.resting.insert(key.clone(), Instant::now() + RETRY_AFTER);
            self.failed.entry(key).or_insert_with(|| Rc::clone(&self.last_reason));
        }
    }
}

fn difference(original: Option<&Item>, copy: &Found) -> Option<Difference> {
    match copy {
        Found::Value(copy) => Difference::of(original, copy.as_ref(), unix_ms()),
        // The old server keeps the keys that the instance could not take.
        Found::UnknownType(_) | Found::Refused(_) => original.map(|_| Difference::Type),
    }
}
