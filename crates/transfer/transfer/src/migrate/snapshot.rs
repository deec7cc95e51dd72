//! The first copy: writes the keys of each master's snapshot to the receiving side, while the snapshots arrive.
//!
//! A key that cannot be written goes into the backlog. If a snapshot cannot be read, the next session scans instead.

use wire::rdb::load::{Entry, Event, Reader, Value};

use super::changes::{Kind, Write};
use super::feed::Feed;
use super::replay::Replay;
use super::side::{Command, bytes_of_command};
use super::value::{Item, commands};

#[derive(Debug)]
pub(super) struct Snapshots {
    /// The index of the feed that is being read.
    feed: usize,
    reader: Reader,
    is_at_end: bool,
    keys: u64,
    expected_keys: u64,
}

impl Snapshots {
    pub(super) fn new(expected_keys: u64) -> Snapshots {
        Snapshots { feed: 0, reader: Reader::new(), is_at_end: false, keys: 0, expected_keys }
    }

    pub(super) fn percent(&self) -> u8 {
        (self.keys.saturating_mul(100) / self.expected_keys.max(1)).min(99) as u8
    }

    /// Reads the next piece of the snapshots, and calls `load` with each event and the index of its feed.
    /// Returns false after the last snapshot. `failed` makes the error if a snapshot cannot be read.
    pub(super) fn read(
        &mut self,
        feeds: &mut [Feed],
        failed: impl Fn(String) -> String,
        mut load: impl FnMut(usize, Event) -> Result<(), String>,
    ) -> Result<bool, String> {
        let Some(feed) = feeds.get_mut(self.feed) else { return Ok(false) };
        match feed.snapshot()? {
            Some(bytes) if !self.is_at_end => self.reader.feed(&bytes),
            Some(_) => {}
            None if !self.is_at_end => return Err(failed("it is cut off".to_owned())),
            None => {
                (self.feed, self.reader, self.is_at_end) = (self.feed + 1, Reader::new(), false)
            }
        }
        while !self.is_at_end {
            match self.reader.next_event().map_err(|error| failed(error.to_string()))? {
                Event::End => self.is_at_end = true,
                Event::NeedMore => break,
                event => {
                    self.keys += u64::from(matches!(event, Event::Entry(_)));
                    load(self.feed, event)?;
                }
            }
        }
        Ok(true)
    }

    /// As [`Snapshots::read`], for a replay.
    pub(super) fn load(&mut self, feeds: &mut [Feed], mut out: Replay<'_>) -> Result<bool, String> {
        let address = out.from.masters.get(self.feed).map(|it| it.address.clone());
        let address = address.unwrap_or_default();
        // The reason may name a key, and users who may not see data read the status.
        let failed = |why: String| {
            tracing::warn!(address, why, "the snapshot cannot be used");
            format!("the snapshot of {address} cannot be used, so its keys are read one by one")
        };
        let has_more = self.read(feeds, failed, |feed, event| match event {
            Event::Entry(entry) => write(feed, entry, &mut out),
            _ => Ok(()),
        })?;
        out.finish().map(|()| has_more)
    }
}

fn write(feed: usize, entry: Entry, out: &mut Replay<'_>) -> Result<(), String> {
    let Entry { db, key, expire, mut value, .. } = entry;
    if !out.selects(db, &key) || !out.is_at_home(feed, &key) {
        out.copy_later(db, &key);
        return Ok(());
    }
    out.state.replayed += 1;
    let write = |words: Command| Write { words, key_at: 1, kind: Kind::Add, deadline: None };
    if let Value::String(text) = &mut value
        && text.len() < out.to.room.batch_bytes()
    {
        out.state.note_copy(db, &key, expire.is_some(), false);
        let text = std::mem::take(text);
        let Some(at) = expire else { return out.load_string(db, key, text) };
        let words = vec!["SET".into(), key, text, "PXAT".into(), at.0.to_string().into()];
        return out.load(db, write(words));
    }
    let Ok(item) = Item::of_value(value, expire) else {
        out.copy_later(db, &key);
        return Ok(());
    };
    let mut bytes = 0;
    for words in commands(&key, None, Some(&item), out.to.version) {
        bytes += bytes_of_command(&words);
        out.load(db, write(words))?;
    }
    // A full backlog may have dropped the key after a failure.
    if !out.backlog.needs_scan {
        out.state.note_copy(db, &key, expire.is_some(), out.from.room.is_large(bytes));
    }
    Ok(())
}
