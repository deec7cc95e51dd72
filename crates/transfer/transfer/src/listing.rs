//! What a store has of a shard, read from its list of files and from the descriptions among them.
//!
//! Files never change, except signatures and what came of checks: what was read once is not read again.

use std::collections::BTreeMap;

use api::{Backup, Check, CheckOutcome};
use base::{Position, UnixMs};
use serde::de::DeserializeOwned;

use crate::catalog::{Catalog, Image, OutOfReach, Route};
use crate::error::TransferError;
use crate::manifest::{ImageNote, Manifest};
use crate::names::{FileName, ShardFolder};
use crate::store::{Store, StoreError};

/// What is unfinished may be completed until then, ms.
const UNFINISHED_MS: u64 = 3_600_000;

/// The files of one shard.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub folder: ShardFolder,
    pub catalog: Catalog,
    /// Descriptions that cannot be read.
    pub damaged: Vec<String>,
}

impl Listing {
    /// Nothing is known yet.
    pub(crate) fn new(folder: ShardFolder) -> Listing {
        Listing { folder, catalog: Catalog::default(), damaged: Vec::new() }
    }

    /// What is there now.
    pub(crate) fn read(store: &Store, folder: ShardFolder) -> Result<Listing, TransferError> {
        let mut listing = Listing::new(folder);
        listing.refresh(store, UnixMs(0))?;
        Ok(listing)
    }

    /// Reads again what is there. `now`: by the clock of the store, about. An error leaves what was known.
    pub(crate) fn refresh(&mut self, store: &Store, now: UnixMs) -> Result<(), TransferError> {
        let (mut next, known) = (Listing::new(self.folder), &self.catalog);
        let (mut images, mut notes) = (BTreeMap::new(), Vec::new());
        for found in store.list(&self.folder.to_string())? {
            let Some(name) = self.folder.name_of(&found.name) else { continue };
            match &name {
                FileName::Shard => next.catalog.signature = next.json(store, &name)?,
                FileName::Log(name) => {
                    next.catalog.logs.insert(*name, found.bytes);
                }
                FileName::Image(position) => {
                    images.insert(*position, (found.bytes, found.written));
                }
                FileName::ImageNote(position) => notes.push(*position),
                FileName::Slots(position) => {
                    next.catalog.slots.insert(*position);
                }
                FileName::History(epoch) => {
                    let history = match known.histories.get(epoch) {
                        Some(history) => Some(history.clone()),
                        None => next.text(store, &name)?.and_then(|text| text.parse().ok()),
                    };
                    next.catalog.histories.extend(history.map(|history| (*epoch, history)));
                }
                FileName::Backup(id) => {
                    let manifest = match known.backups.get(id) {
                        Some(manifest) => Some(manifest.clone()),
                        None => next.json(store, &name)?,
                    };
                    next.catalog.backups.extend(manifest.map(|manifest| (id.clone(), manifest)));
                }
                FileName::Check(id) => {
                    let note = next.json(store, &name)?;
                    next.catalog.checks.extend(note.map(|note| (id.clone(), note)));
                }
            }
        }
        for position in notes {
            let known = known.images.iter().find(|image| image.position == position);
            let note: Option<ImageNote> = match known {
                Some(image) => Some(image.note.clone()),
                None => next.json(store, &FileName::ImageNote(position))?,
            };
            // An image that was cut off is none.
            let bytes = images.get(&position).map(|(bytes, _)| *bytes);
            if let Some(note) = note.filter(|note| bytes == Some(note.sum.bytes)) {
                images.remove(&position);
                next.catalog.images.push(Image { position, note });
            }
        }
        let is_left = |written: UnixMs| written.plus_ms(UNFINISHED_MS) < now;
        let left = images.iter().filter(|(_, (_, written))| is_left(*written));
        next.catalog.strays = left.map(|(position, _)| FileName::Image(*position)).collect();
        *self = next;
        Ok(())
    }

    /// The text of a description. `None`: it has just been removed, or is none, which is noted.
    fn text(&mut self, store: &Store, name: &FileName) -> Result<Option<String>, TransferError> {
        let file = self.folder.file(name);
        match store.get(&file) {
            Ok(bytes) => match String::from_utf8(bytes) {
                Ok(text) => Ok(Some(text)),
                Err(_) => {
                    self.damaged.push(file);
                    Ok(None)
                }
            },
            Err(StoreError::Damaged { .. }) => {
                self.damaged.push(file);
                Ok(None)
            }
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn json<T: DeserializeOwned>(
        &mut self,
        store: &Store,
        name: &FileName,
    ) -> Result<Option<T>, TransferError> {
        let Some(text) = self.text(store, name)? else { return Ok(None) };
        let described = serde_json::from_str(&text);
        if described.is_err() {
            self.damaged.push(self.folder.file(name));
        }
        Ok(described.ok())
    }

    /// What a recovery up to an op reads, without these images. At the end of a backup these are the files that its test has read, if
    /// they are there. That end counts also where the history went on without it.
    pub(crate) fn route_to(
        &self,
        end: Position,
        without: &[Position],
    ) -> Result<Route, OutOfReach> {
        let is_usable = |backup: &&Manifest| {
            backup.end() == end && backup.image().is_none_or(|image| !without.contains(&image))
        };
        let backups = || self.catalog.backups.values().filter(is_usable);
        let mut sound = backups().filter(|backup| self.is_sound(backup));
        if let Some(route) = sound.find_map(|backup| self.route_of(backup)) {
            return Ok(route);
        }
        let line = self.catalog.line();
        let route = line.check(end).and_then(|()| line.route(end.opid, without));
        // A read of the backup names the file that is missing.
        route.or_else(|refused| backups().find_map(|backup| self.route_of(backup)).ok_or(refused))
    }

    /// Whether all files of a backup are there, and no test has found it damaged.
    fn is_sound(&self, backup: &Manifest) -> bool {
        let note = self.catalog.checks.get(&backup.id);
        note.is_none_or(|note| note.check.outcome != CheckOutcome::Damaged)
            && self.missing(backup).is_none()
    }

    /// What a backup names. `None`: its image has no description any more.
    pub(crate) fn route_of(&self, backup: &Manifest) -> Option<Route> {
        let images = &self.catalog.images;
        let find =
            |position: Position| images.iter().find(|image| image.position == position).cloned();
        let image = match backup.image() {
            Some(position) => Some(find(position)?),
            None => None,
        };
        let end = backup.end();
        Some(Route { image, legs: backup.legs(end.opid), end })
    }

    /// A file that a backup needs, and that is not there as it was.
    pub(crate) fn missing(&self, manifest: &Manifest) -> Option<String> {
        let is_there = |name: &str, bytes: u64| match name.parse() {
            Ok(FileName::Log(name)) => self.catalog.logs.get(&name) == Some(&bytes),
            Ok(FileName::Image(position)) => {
                let image = self.catalog.images.iter().find(|image| image.position == position);
                image.is_some_and(|image| image.note.sum.bytes == bytes)
            }
            _ => false,
        };
        let missing = manifest.files.iter().find(|file| !is_there(&file.name, file.sum.bytes));
        missing.map(|file| format!("{}/{}", self.folder, file.name))
    }

    /// The backups of this shard, newest first. `store`: its name.
    pub(crate) fn backups(&self, store: &str) -> Vec<Backup> {
        let line = self.catalog.line();
        let backups = self.catalog.backups.values();
        let mut backups: Vec<Backup> = backups
            .map(|manifest| self.backup(store, manifest, line.to_system(manifest.at_ms)))
            .collect();
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.at_ms));
        backups
    }

    fn backup(&self, store: &str, manifest: &Manifest, at_ms: UnixMs) -> Backup {
        let note = self.catalog.checks.get(&manifest.id);
        let check = match self.missing(manifest) {
            Some(file) => {
                let why = Some(format!("{file} is missing, or has another size"));
                Some(Check { at_ms, outcome: CheckOutcome::Damaged, why })
            }
            None => note.map(|note| note.check.clone()),
        };
        Backup {
            id: manifest.id.clone(),
            instance: manifest.instance.name.clone(),
            timeline: manifest.timeline,
            shards: vec![manifest.shard],
            is_complete: manifest.instance.shards.len() <= 1,
            newest_shard: manifest.instance.shards.last().copied(),
            parts_count: None,
            at_ms,
            position: manifest.end(),
            cut: manifest.cut.as_ref().map(|cut| cut.number),
            cluster: None,
            bytes: manifest.bytes(),
            keys: note.map_or(0, |note| note.keys),
            check,
            store: store.to_owned(),
            host: None,
        }
    }
}
