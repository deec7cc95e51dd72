//! Reads values at a known place in the feeds, so that a copy by value and the replay fit together.
//!
//! ```text
//!   feed   ----------------|==== window ====|---------------->
//!            in the value    the read runs    replayed on the copy
//! ```
//!
//! The replay advances to the end of the window. A key that no command in the window names has the value that was read. So
//! its copy can be compared, and is in step once the value is written.

use std::time::Instant;

use wire::resp::response::Response;

use super::Session;
use crate::migrate::Halt;
use crate::migrate::copier::{Compared, Mode, Original};
use crate::migrate::read::{self, COMPARED_WHOLE_BYTES_MAX, COPIED_WHOLE_BYTES_MAX, Found};
use crate::migrate::scan::Page;
use crate::migrate::side::{Window, command};

impl Session<'_, '_> {
    /// Leaves out the keys that are in the backlog. Of the receiving side, only keys that the sending side lacks are examined.
    pub(super) fn examine_page(&mut self, page: &Page, mode: Mode) -> Result<Compared, Halt> {
        let keys = page.keys.iter().filter(|key| !self.backlog.has(page.db, key));
        let (mut keys, from) = (Vec::from_iter(keys.map(Vec::as_slice)), &mut self.copier.from);
        if page.is_copy && from.select(page.db)? {
            let mut replies = from.ask(&keys, |key| vec![command(&[b"EXISTS", key])])?.into_iter();
            keys.retain(|_| replies.next().is_none_or(|it| it != [Response::Integer(1)]));
        }
        self.examine(page.db, &keys, mode)
    }

    pub(super) fn examine(
        &mut self,
        db: u16,
        keys: &[&[u8]],
        mode: Mode,
    ) -> Result<Compared, Halt> {
        let room = self.copier.from.room.min(self.copier.to.room);
        let (batches, mut singles) = read::plan(&mut self.copier.from, db, keys, room)?;
        let mut compared = Compared::default();
        for batch in batches {
            let (begun, names) = (Instant::now(), Vec::from_iter(batch.iter().map(|it| it.key)));
            let (values, window) = read::dumps(&mut self.copier.from, db, &names)?;
            let changed = self.pass(window.as_ref(), &names)?;
            let mut originals = Vec::new();
            for ((sized, found), has_changed) in batch.into_iter().zip(values).zip(changed) {
                match found.filter(|_| !has_changed) {
                    Some(found) => originals.push(Original { sized, found, has_changed }),
                    None => singles.push(sized),
                }
            }
            self.deliver(db, originals, (mode, begun), &mut compared)?;
        }
        for sized in singles {
            let begun = Instant::now();
            let original = self.read_single(db, sized, mode)?;
            self.deliver(db, vec![original], (mode, begun), &mut compared)?;
            self.look()?;
        }
        Ok(compared)
    }

    fn deliver(
        &mut self,
        db: u16,
        mut originals: Vec<Original<'_>>,
        (mode, begun): (Mode, Instant),
        compared: &mut Compared,
    ) -> Result<(), String> {
        self.tracking.iter_mut().for_each(|tracking| tracking.note_streams(db, &originals));
        if mode == Mode::Compare {
            let is_changing =
                |it: &mut Original<'_>| it.has_changed || self.backlog.has(db, it.sized.key);
            compared.changing += originals.extract_if(.., is_changing).count() as u64;
            // An import copies no key by value, so a key that cannot be read stays out of the backlog.
            let is_unreadable = |it: &mut Original<'_>| {
                self.mirror.is_some() && !matches!(it.found, Found::Value(_))
            };
            for Original { found, .. } in originals.extract_if(.., is_unreadable) {
                let why = if let Found::Refused(why) = &found { why } else { "is not understood" };
                compared.unreadable = Some(format!("a key {why}"));
            }
            return self.copier.process(self.backlog, db, &originals, mode, compared);
        }
        self.copier.process(self.backlog, db, &originals, mode, compared)?;
        for Original { sized, found, has_changed } in originals {
            let key = (db, sized.key.to_vec());
            if self.copier.failed.contains_key(&key) {
                continue;
            }
            let is_large = self.copier.from.room.is_large(sized.bytes);
            if self.replayer.is_busy(db, sized.key) || is_large || self.backlog.keys.contains(&key)
            {
                self.copier.rest(&key, sized.bytes, begun, !matches!(found, Found::Torn));
            }
            if has_changed {
                compared.changing += 1;
                self.backlog.add(key);
            } else {
                self.backlog.keys.remove(&key);
                let has_deadline = matches!(found, Found::Value(Some(it)) if it.may_expire());
                self.replayer.note_copy(db, sized.key, has_deadline, is_large);
            }
        }
        Ok(())
    }

    /// Reads a key that is large, that changes all the time, or whose DUMP was refused or not understood.
    fn read_single<'k>(
        &mut self,
        db: u16,
        sized: read::SizedKey<'k>,
        mode: Mode,
    ) -> Result<Original<'k>, Halt> {
        let read::SizedKey { key, bytes } = sized;
        let kind = read::kind(&mut self.copier.from, db, key)?;
        let limit = match mode {
            Mode::Compare => COMPARED_WHOLE_BYTES_MAX,
            Mode::Copy | Mode::Repair => COPIED_WHOLE_BYTES_MAX,
        };
        // Parts of a list or stream that changes do not fit together. The scan of other types finds all lasting elements.
        let is_fragile = matches!(&kind[..], b"list" | b"stream");
        let needs_window = is_fragile || self.audit.is_none();
        let may_dump = needs_window && bytes <= limit && self.copier.from.room.holds(bytes);
        // Only a DUMP has the IDs of XADD IDMP. The user of an import may have no right for other reads.
        let mut dumps =
            kind == b"stream" || self.mirror.is_some() || self.replayer.is_busy(db, key);
        loop {
            if may_dump
                && dumps
                && let Some((found, window)) = read::whole(&mut self.copier.from, key)?
            {
                let has_changed = self.pass(window.as_ref(), &[key])?[0];
                return Ok(Original { sized, found, has_changed });
            }
            needs_window.then(|| self.catch_up()).transpose()?;
            let found = read::in_parts(&mut self.copier.from, key)?;
            let end = needs_window.then(|| self.ends()).transpose()?;
            let window = end.map(|end| Window { start: Vec::new(), end });
            let has_changed = self.pass(window.as_ref(), &[key])?[0];
            if !has_changed || !may_dump || std::mem::replace(&mut dumps, true) {
                let is_torn = has_changed && (is_fragile || matches!(found, Found::Refused(_)));
                let found = if is_torn { Found::Torn } else { found };
                return Ok(Original { sized, found, has_changed });
            }
        }
    }

    /// Replays up to the end of the window. Returns, for each key, whether a change in the window names the key.
    /// Without a window the feeds stay where they are: keyspace events name each changed key again later.
    fn pass(&mut self, window: Option<&Window>, keys: &[&[u8]]) -> Result<Vec<bool>, Halt> {
        self.replayer.watched.clear();
        if let Some(Window { start, end }) = window {
            self.replay_until(start)?;
            if start != end {
                self.replayer.watched.extend(keys.iter().map(|key| (key.to_vec(), false)));
                self.replay_until(end)?;
            }
        }
        let watched = std::mem::take(&mut self.replayer.watched);
        Ok(keys.iter().map(|key| watched.get(*key) == Some(&true)).collect())
    }
}
