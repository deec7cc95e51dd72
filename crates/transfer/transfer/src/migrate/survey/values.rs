//! Looks among the first keys of the source for values that the instance cannot hold.

use std::collections::BTreeMap;

use api::{CopyOptions, KeyList, Survey};
use image::admit::Gates;
use remote::Info;
use wire::data_type::DataType;

use crate::migrate::side::{Side, command};
use crate::migrate::{read, scan};

/// The search ends after this many pages of SCAN.
const PAGES_MAX: usize = 40;
/// The most documents and filters that are read.
const READ_COUNT_MAX: usize = 100;

#[derive(Default)]
struct Sample {
    keys: usize,
    is_complete: bool,
    read: usize,
    /// By the reason of their failure.
    unfit: BTreeMap<String, KeyList>,
    /// The documents and the filters, by the parameter of their gate.
    gated: BTreeMap<&'static str, KeyList>,
}

pub(super) fn check(
    side: &mut Side,
    options: &CopyOptions,
    survey: &mut Survey,
) -> Result<(), String> {
    // A server before version 8 without modules has no type that an instance lacks.
    let is_modern = |info: &Info| {
        info.major_version() >= 8
            || ["module", "pollux_version"].iter().any(|it| info.field(it).is_some())
    };
    if !side.masters.iter().any(|master| is_modern(&master.info)) {
        return Ok(());
    }
    let sample = Sample::take(side, options)?;
    let scope =
        if sample.is_complete { String::new() } else { format!(" of the first {}", sample.keys) };
    let result = match options.skip_unknown_types {
        true => "stay on the source",
        false => "block the cutover, unless you say --skip-unknown-types",
    };
    let text = |keys: &KeyList| {
        format!("{}{scope} keys {result}, such as {}", keys.count, keys.examples[0])
    };
    survey.plan.warnings.extend(sample.unfit.values().map(text));
    for parameter in Gates::PARAMETERS {
        let unseen = || format!("the instance has {parameter} off: any keys of that type {result}");
        let warning = sample.gated.get(parameter).map(text).or((!sample.is_complete).then(unseen));
        survey.gated.extend(warning.map(|warning| (parameter.to_owned(), warning)));
    }
    Ok(())
}

impl Sample {
    fn take(side: &mut Side, options: &CopyOptions) -> Result<Sample, String> {
        let (mut sample, mut pages, filter) = (Sample::default(), 0, &options.filter);
        for index in 0..side.masters.len() {
            let dbs = Vec::from_iter(side.masters[index].info.databases().map(|it| it.db));
            for db in dbs.into_iter().filter(|db| filter.has_db(*db)) {
                let mut cursor = Some(0);
                while let Some(from) = cursor {
                    if pages == PAGES_MAX {
                        return Ok(sample);
                    }
                    let (next, keys) = scan::page(&mut side.masters[index], db, from)?;
                    let keys = keys.iter().map(Vec::as_slice).filter(|key| filter.has_name(key));
                    sample.add(side, db, &Vec::from_iter(keys))?;
                    (cursor, pages) = ((next != 0).then_some(next), pages + 1);
                }
            }
        }
        Ok(Sample { is_complete: true, ..sample })
    }

    fn add(&mut self, side: &mut Side, db: u16, keys: &[&[u8]]) -> Result<(), String> {
        side.select(db)?;
        self.keys += keys.len();
        let kinds = side.ask(keys, |key| vec![command(&[b"TYPE", key])])?;
        for (key, reply) in keys.iter().zip(kinds) {
            let Some(kind) = reply[0].as_bytes().filter(|kind| *kind != b"none") else { continue };
            let typed = [DataType::Json, DataType::Bloom]
                .into_iter()
                .find(|it| it.name().as_bytes() == kind);
            let found = match typed {
                Some(typed) => self.typed(side, db, key, typed)?,
                None => (!read::is_known(kind)).then(|| read::unknown(kind)),
            };
            if let Some((_, why)) = found.and_then(|found| found.unfit(Gates::OPEN)) {
                self.unfit.entry(why.clone()).or_default().add(db, key, &why);
            }
        }
        Ok(())
    }

    /// Reads a small value, and a filter that is so large that its header should end the read.
    fn typed(
        &mut self,
        side: &mut Side,
        db: u16,
        key: &[u8],
        kind: DataType,
    ) -> Result<Option<read::Found>, String> {
        for parameter in Gates::PARAMETERS {
            if let Some(what) = Gates::of(|name| name != parameter).refusal(kind) {
                self.gated.entry(parameter).or_default().add(db, key, &what);
            }
        }
        if self.read == READ_COUNT_MAX {
            return Ok(None);
        }
        self.read += 1;
        let bytes = read::sizes(side, db, &[key])?[0].bytes;
        let is_huge = kind == DataType::Bloom && bytes as u64 > wire::bloom::BYTES_MAX;
        (is_huge || !side.room.is_large(bytes)).then(|| read::in_parts(side, key)).transpose()
    }
}
