//! `pollux log dump`: the records of a log or of one of its files, one on each line.
//!
//! Times may go back from one record to the next, as clocks do. A record counts with the newest time up to it, which never goes back: so a
//! range of time is one stretch of the log, whatever the clocks did.

use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;

use anyhow::{Context as _, Result};
use base::{OpId, UnixMs, patterns};
use binlog::{FileEnd, ReadError, RecordFile, Survey, Visited};
use wire::effect::Effect;
use wire::record::{Flags, Record};

use super::effect::{self, Word};
use super::list;
use crate::args::{Dump, DumpFormat, LogPoint};
use crate::out::utc;

/// Bytes of a value that are shown, unless all are asked for.
const SHOWN_BYTES_MAX: usize = 512;

pub(super) fn run(args: &Dump) -> Result<()> {
    let files = if args.path.is_file() {
        vec![RecordFile::open(&args.path)?]
    } else {
        let survey: Survey = super::survey(&args.path)?;
        if let Some(error) = survey.damaged.first() {
            // Nothing is left out in silence.
            anyhow::bail!("{error}");
        }
        survey.segments().cloned().collect()
    };
    let out = BufWriter::new(io::stdout().lock());
    let mut printer = Printer { args, newest: UnixMs(0), has_met: false, out, failed: None };
    let told = printer.files(&files);
    // That nobody reads on (`| head`) is no error of ours.
    match printer.out.flush() {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error.into()),
        _ => {}
    }
    let has_met = printer.has_met;
    drop(printer);
    told?;
    tell_range(args.from, &files, has_met)
}

/// Says what the log holds, if that is not what was asked for. `has_met`: a record lies in the range.
fn tell_range(from: Option<LogPoint>, files: &[RecordFile], has_met: bool) -> Result<()> {
    if has_met && from.is_none() {
        return Ok(());
    }
    let Some((first, begin)) = edge(files.iter(), ControlFlow::Break(()))? else {
        tell_aside("there are no records");
        return Ok(());
    };
    if !has_met {
        let last = edge(files.iter().rev(), ControlFlow::Continue(()))?;
        let (last, end) = last.unwrap_or((first, begin));
        let (begin, end) = (utc(begin.0), utc(end.0));
        tell_aside(&format!(
            "no record lies in this range: there are OpID {first} ({begin}) to {last} ({end})"
        ));
        return Ok(());
    }
    let is_earlier = match from {
        Some(LogPoint::OpId(from)) => from.max(1) < first.get(),
        // In front of the very first op there was nothing.
        Some(LogPoint::Time(from)) => first > OpId::FIRST && from < begin,
        None => false,
    };
    if is_earlier {
        let begin = utc(begin.0);
        tell_aside(&format!("the records begin with OpID {first} ({begin}), behind --from"));
    }
    Ok(())
}

/// OpID and time of the first record of the first file that has any; of its last one, if the walk is to go on.
fn edge<'a>(
    mut files: impl Iterator<Item = &'a RecordFile>,
    flow: ControlFlow<()>,
) -> Result<Option<(OpId, UnixMs)>, ReadError> {
    files.find_map(|file| edge_of(file, flow).transpose()).transpose()
}

fn edge_of(file: &RecordFile, flow: ControlFlow<()>) -> Result<Option<(OpId, UnixMs)>, ReadError> {
    let mut met = None;
    file.visit(&mut |record, _| {
        met = Some((record.head.opid, record.head.time));
        flow
    })?;
    Ok(met)
}

struct Printer<'a, W: Write> {
    args: &'a Dump,
    /// The newest time so far.
    newest: UnixMs,
    /// A record lay in the range, whatever else was asked of it.
    has_met: bool,
    out: W,
    failed: Option<io::Error>,
}

impl<W: Write> Printer<'_, W> {
    fn files(&mut self, files: &[RecordFile]) -> Result<()> {
        for (at, file) in files.iter().enumerate() {
            let is_before = |place| match place {
                // Whatever is in it lies in front of the next one's first record.
                Some(LogPoint::OpId(from)) => {
                    files.get(at + 1).is_some_and(|next| next.first.get() <= from)
                }
                Some(LogPoint::Time(_)) | None => false,
            };
            if is_before(self.args.from) {
                continue;
            }
            let visited = match self.file(file) {
                Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                    anyhow::bail!("{} was removed meanwhile by retention", file.path.display())
                }
                visited => visited?,
            };
            match (self.failed.take(), &visited.end) {
                (Some(error), _) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                (Some(error), _) => return Err(error).context("cannot print"),
                (None, FileEnd::Unread) => return Ok(()),
                (None, FileEnd::Unfinished { .. }) => {
                    let end = list::end_text(&visited.end);
                    tell_aside(&format!("{}: {end}", file.path.display()));
                }
                (None, FileEnd::Closed | FileEnd::Open) => {}
            }
        }
        Ok(())
    }

    /// All of a file's records that are meant, and few others.
    fn file(&mut self, file: &RecordFile) -> Result<Visited, ReadError> {
        let mut walk = file.walk()?;
        match self.args.from {
            Some(LogPoint::OpId(from)) => {
                if let Some(from) = OpId::new(from) {
                    walk.skip_to(from);
                }
            }
            Some(LogPoint::Time(from)) if self.newest < from => {
                self.newest = self.newest.max(walk.skip_older(from).unwrap_or_default());
            }
            Some(LogPoint::Time(_)) | None => {}
        }
        walk.run(&mut |record, _| self.record(record))
    }

    fn record(&mut self, record: &Record<'_>) -> ControlFlow<()> {
        let head = record.head;
        if matches!(self.args.from, Some(LogPoint::OpId(from)) if head.opid.get() < from) {
            return ControlFlow::Continue(());
        }
        self.newest = self.newest.max(head.time);
        let is_older = matches!(self.args.from, Some(LogPoint::Time(from)) if self.newest < from);
        let is_behind = |point: LogPoint| match point {
            LogPoint::OpId(opid) => head.opid.get() > opid,
            LogPoint::Time(time) => self.newest > time,
        };
        if self.args.to.is_some_and(is_behind) {
            return ControlFlow::Break(());
        }
        self.has_met |= !is_older;
        if is_older || self.args.db.is_some_and(|db| db != head.db) {
            return ControlFlow::Continue(());
        }
        match self.show(record) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                self.failed = Some(error);
                ControlFlow::Break(())
            }
        }
    }

    fn show(&mut self, record: &Record<'_>) -> io::Result<()> {
        let effect = match Effect::decode(record.payload) {
            Ok(effect) => effect,
            Err(error) => return self.show_foreign(record, &error.to_string()),
        };
        let told = effect::tell(&effect);
        let wanted = self.args.key.as_deref().map(patterns::split).unwrap_or_default();
        let is_meant = |key: &[u8]| wanted.iter().any(|pattern| patterns::selects(pattern, key));
        if self.args.key.is_some() && !told.touches(is_meant) {
            return Ok(());
        }
        let bytes_max = if self.args.whole { usize::MAX } else { SHOWN_BYTES_MAX };
        match self.args.format {
            DumpFormat::Text => {
                write!(self.out, "{} {}", front(record), told.name)?;
                for key in &told.keys {
                    write!(self.out, " \"{}\"", effect::escape(key, bytes_max))?;
                }
                for word in &told.words {
                    match word {
                        Word::Bytes(bytes) => {
                            write!(self.out, " \"{}\"", effect::escape(bytes, bytes_max))?;
                        }
                        Word::Owned(bytes) => {
                            write!(self.out, " \"{}\"", effect::escape(bytes, bytes_max))?;
                        }
                        Word::Plain(text) => write!(self.out, " {text}")?,
                    }
                }
                writeln!(self.out)
            }
            DumpFormat::Json => {
                let keys = told.keys.iter().map(|key| effect::escape(key, bytes_max));
                let words = told.words.iter().map(|word| match word {
                    Word::Bytes(bytes) => effect::escape(bytes, bytes_max),
                    Word::Owned(bytes) => effect::escape(bytes, bytes_max),
                    Word::Plain(text) => text.clone(),
                });
                let mut object = json_front(record);
                object["effect"] = told.name.into();
                object["keys"] = keys.collect::<Vec<_>>().into();
                object["words"] = words.collect::<Vec<_>>().into();
                writeln!(self.out, "{object}")
            }
        }
    }

    /// A sound record whose payload another version wrote: told, not passed over.
    fn show_foreign(&mut self, record: &Record<'_>, why: &str) -> io::Result<()> {
        let bytes = record.payload.len();
        match self.args.format {
            DumpFormat::Text => {
                writeln!(self.out, "{} not understood ({bytes} bytes): {why}", front(record))
            }
            DumpFormat::Json => {
                let mut object = json_front(record);
                object["not_understood"] = why.into();
                writeln!(self.out, "{object}")
            }
        }
    }
}

/// OpID, epoch, time, flags and database.
fn front(record: &Record<'_>) -> String {
    let head = record.head;
    let mut flags = flags(record).join(",");
    if flags.is_empty() {
        flags.push('-');
    }
    format!("{} {} {} {flags} db{}", head.opid, head.epoch, utc(head.time.0), head.db)
}

fn json_front(record: &Record<'_>) -> serde_json::Value {
    let head = record.head;
    serde_json::json!({
        "opid": head.opid.get(),
        "epoch": head.epoch.0,
        "time": utc(head.time.0),
        "time_ms": head.time.0,
        "flags": flags(record),
        "db": head.db,
    })
}

fn flags(record: &Record<'_>) -> Vec<String> {
    let head = record.head;
    [(Flags::MORE, "more"), (Flags::EXPIRED, "expired"), (Flags::EVICTED, "evicted")]
        .into_iter()
        .filter(|(flag, _)| head.flags.contains(*flag))
        .map(|(_, name)| name.to_owned())
        .collect()
}

/// Beside the records, so that what reads them is not disturbed.
fn tell_aside(text: &str) {
    // Standard error may be closed; the records are there all the same.
    let _ = writeln!(io::stderr(), "pollux: {text}");
}
