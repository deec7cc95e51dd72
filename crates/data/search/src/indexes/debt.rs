//! The work and the memory that the indexes owe for keys that they have not read yet.

use std::collections::BTreeMap;

use base::UnixMs;
use store::{Db, Rng, Store};

use super::Indexes;
use crate::IsOver;
use crate::record::{Content, Record};
use crate::schema::{FieldKind, Schema};

/// The memory of a document in an index, without its fields.
const DOCUMENT_BYTES: usize = 128;
/// The memory of one number or tag.
const VALUE_BYTES: usize = 32;
/// With fewer documents, the fixed memory of an index distorts the mean.
const MEAN_DOCUMENTS_MIN: usize = 1024;
const SAMPLES_MIN: usize = 16;
const SAMPLES_MAX: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Debt {
    /// The keys that writes have changed. Each query of their index waits for these keys.
    pub noted: usize,
    /// About the memory that the noted keys have in their indexes, once they are read.
    pub noted_bytes: usize,
    /// The same for the noted keys that are new. The other keys replace their earlier entries.
    pub added_bytes: usize,
    /// The keys that builds have yet to read. All keys that a scan has not reached count too.
    pub unread: usize,
}

impl Indexes {
    /// Notes that [`Indexes::has_work`] has not seen yet are left out.
    pub fn debt(&self, store: &Store) -> Debt {
        let mut debt = Debt::default();
        if self.version != store.indexes_version() {
            // A new definition may cover any key.
            debt.unread = store.len();
            return debt;
        }
        let mut scans = BTreeMap::new();
        for entry in self.queue.iter().map(|id| &self.entries[id]) {
            let (noted, added) = entry.watch(store).map_or((0, 0), |it| (it.noted(), it.added()));
            if noted > 0 {
                let documents = entry.index.documents();
                let mean = (documents >= MEAN_DOCUMENTS_MIN)
                    .then(|| entry.index.memory().total() / documents);
                let bytes = mean.unwrap_or_else(|| entry.schema.least_document_bytes());
                debt.noted += noted;
                debt.noted_bytes += noted * bytes;
                debt.added_bytes += added * bytes;
            }
            scans.extend(entry.scan.map(|scan| (scan, entry.db)));
            debt.unread += entry.unread();
        }
        debt.unread +=
            scans.into_iter().map(|(scan, db)| self.unscanned(scan, store.db(db))).sum::<usize>();
        debt
    }

    /// The vectors that are in no graph yet. Each KNN query compares all these vectors.
    pub fn unlinked(&self) -> u64 {
        self.entries.values().map(|entry| entry.index.unlinked()).sum()
    }
}

impl Schema {
    /// For a document that has one short value in each field.
    fn least_document_bytes(&self) -> usize {
        let of = |kind| {
            if let FieldKind::Vector(spec) = kind { spec.vector_bytes() } else { VALUE_BYTES }
        };
        DOCUMENT_BYTES + self.fields.iter().map(|field| of(field.kind)).sum::<usize>()
    }
}

/// A low estimate of the memory that the present keys take in the fields from `first_field` on, by a sample of these keys.
pub fn estimate_bytes(
    (schema, first_field): (&Schema, usize),
    (db, now): (&Db, UnixMs),
    rng: &mut Rng,
    is_over: IsOver<'_>,
) -> usize {
    let (mut samples, mut bytes) = (0, 0);
    while samples < SAMPLES_MAX && (samples < SAMPLES_MIN || !is_over()) {
        let Some(entry) = db.random(rng) else { return 0 };
        samples += 1;
        let key = entry.key();
        let record = Record::of(entry, schema, now)
            .filter(|(it, _)| schema.covers(key) && it.passes(schema, key));
        let Some((record, _)) = record else { continue };
        bytes += if first_field == 0 { DOCUMENT_BYTES + entry.key().len() } else { 0 };
        for field in &schema.fields[first_field..] {
            bytes += match (record.content(field), field.kind) {
                (Ok(Content::Vectors(all)), FieldKind::Vector(spec)) => {
                    all.len() * spec.vector_bytes()
                }
                // A word takes six bytes in the index, and stop words take none.
                (Ok(Content::Texts(all)), FieldKind::Text { .. }) => {
                    all.iter().map(|it| it.len() / 2).sum()
                }
                (Ok(Content::Missing) | Err(_), _) => 0,
                (Ok(_), _) => VALUE_BYTES,
            };
        }
    }
    bytes.saturating_mul(db.len()) / samples
}
