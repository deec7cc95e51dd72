//! Takes in rows, makes longer steps of them, and answers charts.
//!
//! ```text
//!   seconds   |.........|.........|.........|.........|..    one block a minute; the newest is in memory
//!   10 s      |         one block for ten minutes           <-- made when the next ten minutes begin
//!   minutes   |         one block an hour                   <-- made when the next hour begins
//! ```
//!
//! A chart takes the longest steps that it can use, and for the time of which these are not made yet the next finer ones.

#[cfg(test)]
mod simulation;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::UNKNOWN;
use crate::block::{Block, Key, Packed, SUBJECT_LENGTH_MAX};
use crate::names::{Name, Names, Rule};
use crate::scale::{SCALES, Scale};
use crate::segment::{Chunk, Segment, hash};

/// Subjects that are kept at a time; rows of more are left out. Nodes and proxies come last, because callers give rows by name.
const SUBJECTS_COUNT_MAX: usize = 8192;
/// The newest segments of each step length: longer steps are still to be made of them.
const SEGMENTS_MIN: usize = 2;

/// What was wrong with the files.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error("{path}: {why}; it was moved to {moved_to}, and figures are kept from now on")]
    SetAside { path: PathBuf, why: io::Error, moved_to: PathBuf },
    #[error("{path} is damaged: some figures of the past are missing")]
    Cut { path: PathBuf },
}

/// What a chart asks for.
#[derive(Clone, Debug)]
pub struct Query<'a> {
    pub subject: &'a str,
    /// By their places in the list that [`Recorder::open`] got.
    pub names: &'a [usize],
    /// Unix time of the first point, s.
    pub from: u64,
    /// Seconds between two points: see [`step`](crate::step).
    pub step: u64,
    pub points: usize,
}

/// The answer to a [`Query`].
#[derive(Clone, PartialEq, Debug)]
pub struct Figures {
    /// Of each point: seconds of which anything is known.
    seconds: Vec<u64>,
    columns: Vec<Vec<Point>>,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Point {
    total: f64,
    highest: u64,
    /// Seconds of which this name alone is not known.
    unknown: u64,
}

impl Figures {
    /// Of increases: how many a second. Of others: the mean. `column`: the place of the name in the query.
    pub fn value(&self, column: usize, point: usize) -> Option<f64> {
        let found = &self.columns[column][point];
        let seconds = self.seconds[point].saturating_sub(found.unknown);
        (seconds > 0).then(|| found.total / seconds as f64)
    }

    /// The highest number within the point. It means nothing for increases.
    pub fn highest(&self, column: usize, point: usize) -> Option<f64> {
        self.value(column, point).map(|_| self.columns[column][point].highest as f64)
    }

    /// Of increases: how many there were.
    pub fn total(&self, column: usize, point: usize) -> f64 {
        self.columns[column][point].total
    }
}

/// Segments of one step length, the newest last.
#[derive(Debug)]
struct Level {
    scale: Scale,
    segments: VecDeque<Segment>,
}

impl Level {
    /// Chunks that have a part of the range, by their start. Of two with the same start the later counts.
    fn chunks(&self, range: &Range<u64>) -> BTreeMap<u64, (&Segment, &Chunk)> {
        let first = range.start.saturating_sub(self.scale.span() - 1);
        let all = self.segments.iter().flat_map(|segment| {
            segment.chunks().iter().map(move |chunk| (chunk.start, (segment, chunk)))
        });
        all.filter(|(start, _)| (first..range.end).contains(start)).collect()
    }

    fn append(&mut self, dir: &Path, start: u64, blocks: &[(u64, Vec<u8>)]) -> io::Result<()> {
        let is_full = |segment: &Segment| segment.chunks().len() >= self.scale.chunks;
        if self.segments.back().is_none_or(is_full) {
            let number = self.segments.back().map_or(1, |newest| newest.number + 1);
            self.segments.push_back(Segment::create(dir, self.scale.step, number)?);
        }
        self.segments.back_mut().expect("it was made, if there was none").append(start, blocks)?;
        self.keep(self.scale.segments)
    }

    /// Removes the oldest segments until `count` are left.
    fn keep(&mut self, count: usize) -> io::Result<()> {
        while self.segments.len() > count {
            self.segments.pop_front().map_or(Ok(()), Segment::remove)?;
        }
        Ok(())
    }
}

/// Figures of the past, in a directory that nobody else uses.
#[derive(Debug)]
pub struct Recorder {
    dir: PathBuf,
    names: Names,
    levels: [Level; 3],
    /// The start of the minute in memory.
    minute: Option<u64>,
    /// By subject: what is known of that minute.
    blocks: BTreeMap<String, Block>,
    /// The newest minute that there is. Of the ten minutes and the hour that it belongs to no longer steps are made yet.
    newest: u64,
}

impl Recorder {
    /// Opens or makes the directory. What cannot be read is set aside: figures are not worth more than the server that keeps them.
    pub fn open(dir: &Path, names: &[Name]) -> io::Result<(Recorder, Vec<Damage>)> {
        let mut damage = Vec::new();
        fs::create_dir_all(dir)?;
        let has_lost_names = !Names::are_in(dir) && !Segment::find(dir)?.is_empty();
        let opened = match has_lost_names {
            true => Err(io::Error::new(io::ErrorKind::InvalidData, "it has lost its names")),
            false => Names::open(dir, names),
        };
        let names = match opened {
            Err(why) if why.kind() == io::ErrorKind::InvalidData => {
                damage.push(set_aside(dir, why)?);
                Names::open(dir, names)?
            }
            opened => opened?,
        };
        let levels = SCALES.map(|scale| Level { scale, segments: VecDeque::new() });
        let (minute, blocks, dir) = (None, BTreeMap::new(), dir.to_owned());
        let mut recorder = Recorder { dir, names, levels, minute, blocks, newest: 0 };
        recorder.load(&mut damage)?;
        Ok((recorder, damage))
    }

    fn load(&mut self, damage: &mut Vec<Damage>) -> io::Result<()> {
        let found = Segment::find(&self.dir)?;
        for (at, (step, number)) in found.iter().enumerate() {
            let Some(level) = self.levels.iter_mut().find(|level| level.scale.step == *step) else {
                continue;
            };
            let (segment, rest) = match Segment::open(&self.dir, *step, *number) {
                // It was being removed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    base::file::remove(&Segment::index_path(&self.dir, *step, *number))?;
                    continue;
                }
                opened => opened?,
            };
            // A crash may cut the newest one only.
            let is_newest = found.get(at + 1).is_none_or(|(next, _)| next != step);
            if rest > 0 && !is_newest {
                let path = Segment::index_path(&self.dir, *step, *number);
                damage.push(Damage::Cut { path });
            }
            level.segments.push_back(segment);
        }
        let mut segments = self.levels.iter().flat_map(|level| level.segments.iter().rev());
        let newest = segments.find_map(|segment| segment.chunks().last());
        self.newest = newest.map_or(0, |chunk| chunk.start);
        Ok(())
    }

    /// Takes in what subjects did in a second: a number for each name. At the end of a minute it is written; an error says that some of
    /// what was to be written is lost, and not that the row was refused.
    pub fn add<'a>(
        &mut self,
        second: u64,
        rows: impl IntoIterator<Item = (&'a str, &'a [u64])>,
    ) -> io::Result<()> {
        self.add_step(second..second + 1, rows)
    }

    /// As [`Recorder::add`], for rows that cover several seconds of one minute. An increase is spread evenly over these seconds.
    pub fn add_step<'a>(
        &mut self,
        seconds: Range<u64>,
        rows: impl IntoIterator<Item = (&'a str, &'a [u64])>,
    ) -> io::Result<()> {
        let minute = SCALES[0].start(seconds.start);
        let written = if self.minute == Some(minute) { Ok(()) } else { self.begin(minute) };
        let [first, end] =
            [seconds.start, seconds.end].map(|it| usize::try_from(it - minute).expect("a minute"));
        for (subject, numbers) in rows {
            let is_full = self.blocks.len() >= SUBJECTS_COUNT_MAX;
            let block = match self.blocks.get_mut(subject) {
                Some(block) => block,
                None => {
                    if is_full || subject.len() > SUBJECT_LENGTH_MAX {
                        continue;
                    }
                    self.blocks.entry(subject.to_owned()).or_default()
                }
            };
            let numbers = self.names.keys().iter().copied().zip(numbers.iter().copied());
            block.put(first..end, numbers, |key| self.names.rule(key));
        }
        written
    }

    /// Writes what is in memory, as the process is about to end. The next one goes on with that minute.
    pub fn close(&mut self) -> io::Result<()> {
        let blocks = std::mem::take(&mut self.blocks);
        self.minute.take().map_or(Ok(()), |start| self.write(0, start, &blocks))
    }

    /// Writes the minute that was in memory, and makes longer steps of those that are over.
    fn begin(&mut self, minute: u64) -> io::Result<()> {
        let mut outcome = self.close();
        if self.newest == minute {
            match self.stored(minute) {
                Ok(blocks) => self.blocks = blocks,
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        self.minute = Some(minute);
        let before = std::mem::replace(&mut self.newest, minute);
        for coarse in 1..self.levels.len() {
            let scale = self.levels[coarse].scale;
            if scale.start(before) != scale.start(minute) {
                outcome = outcome.and(self.make_longer(coarse, scale.start(before)));
            }
        }
        outcome
    }

    /// What an earlier process has written of a minute.
    fn stored(&self, minute: u64) -> io::Result<BTreeMap<String, Block>> {
        let mut blocks = BTreeMap::new();
        for (segment, chunk) in self.levels[0].chunks(&(minute..minute + 1)).values() {
            for subject in chunk.subjects() {
                let Some(bytes) = segment.read(chunk, subject)? else { continue };
                let Some(packed) = Packed::open(&bytes) else { continue };
                if let Some(block) = packed.unpack(|_| true) {
                    blocks.insert(packed.subject.to_owned(), block);
                }
            }
        }
        Ok(blocks)
    }

    fn write(
        &mut self,
        level: usize,
        start: u64,
        blocks: &BTreeMap<String, Block>,
    ) -> io::Result<()> {
        let pack = |(subject, block): (&String, &Block)| (hash(subject), block.pack(subject));
        let packed: Vec<(u64, Vec<u8>)> = blocks.iter().map(pack).collect();
        match packed.is_empty() {
            true => Ok(()),
            false => self.levels[level].append(&self.dir, start, &packed),
        }
    }

    /// Makes the blocks of a level that begin at `start`, of those of the next finer one.
    fn make_longer(&mut self, coarse: usize, start: u64) -> io::Result<()> {
        let (fine, scale) = (&self.levels[coarse - 1], self.levels[coarse].scale);
        let group = usize::try_from(scale.step / fine.scale.step).expect("a few steps");
        let chunks = fine.chunks(&(start..start + scale.span()));
        let subjects: BTreeSet<u64> =
            chunks.values().flat_map(|(_, chunk)| chunk.subjects()).collect();
        let mut blocks = BTreeMap::new();
        for subject in subjects {
            for (begin, (segment, chunk)) in &chunks {
                let Some(bytes) = segment.read(chunk, subject)? else { continue };
                let Some(packed) = Packed::open(&bytes) else { continue };
                let Some(steps) = packed.unpack(|_| true) else { continue };
                let first =
                    usize::try_from(begin.saturating_sub(start) / scale.step).expect("below 60");
                let block: &mut Block = blocks.entry(packed.subject.to_owned()).or_default();
                block.take_in(&steps, first, group, |key| self.names.rule(key));
            }
        }
        self.write(coarse, start, &blocks)
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.levels.iter().flat_map(|level| &level.segments).map(Segment::bytes).sum()
    }

    /// Removes figures until the files take at most `bytes_max`: the shortest steps first, and of these the oldest. The newest two
    /// segments of each step length stay.
    pub fn bound(&mut self, bytes_max: u64) -> io::Result<()> {
        while self.bytes() > bytes_max {
            let mut levels = self.levels.iter_mut();
            let Some(level) = levels.find(|level| level.segments.len() > SEGMENTS_MIN) else {
                return Ok(());
            };
            level.keep(level.segments.len() - 1)?;
        }
        Ok(())
    }

    /// What a chart shows. Reads the blocks of the subject, and no others.
    pub fn read(&self, query: &Query<'_>) -> io::Result<Figures> {
        let keys: Vec<Key> = query.names.iter().map(|name| self.names.keys()[*name]).collect();
        let mut figures = Figures {
            seconds: vec![0; query.points],
            columns: vec![vec![Point::default(); query.points]; keys.len()],
        };
        let range = query.from..query.from + query.step * query.points as u64;
        let fits = |scale: &Scale| query.step.is_multiple_of(scale.step);
        let level = SCALES.iter().rposition(fits).expect("each number is a multiple of 1");
        let wanted: BTreeSet<Key> = keys.iter().copied().collect();
        let is_wanted = |key: Key| wanted.contains(&(key & !1));
        let mut take = |scale: Scale, start: u64, block: &Block| {
            let place = |row: usize| {
                let second = start + row as u64 * scale.step;
                let point = (second.checked_sub(range.start)? / query.step) as usize;
                (second < range.end).then_some((row, point))
            };
            let places: Vec<(usize, usize)> = block.rows().filter_map(place).collect();
            places.iter().for_each(|(_, point)| figures.seconds[*point] += scale.step);
            for (key, points) in keys.iter().zip(&mut figures.columns) {
                self.sum_up(block, *key, scale, &places, points);
            }
        };
        self.visit(level, query.subject, &range, &is_wanted, &mut take)?;
        Ok(figures)
    }

    /// Adds a column of a block to the points that its rows belong to.
    fn sum_up(
        &self,
        block: &Block,
        key: Key,
        scale: Scale,
        places: &[(usize, usize)],
        points: &mut [Point],
    ) {
        let (numbers, excess) = (block.column(key), block.column(key | 1));
        if numbers.is_none() && excess.is_none() {
            return;
        }
        // A mean counts for each second of its step. A sum is that of all these seconds.
        let weight = if self.names.rule(key) == Some(Rule::Mean) { scale.step } else { 1 };
        for (row, point) in places {
            let point = &mut points[*point];
            let number = numbers.map_or(0, |numbers| numbers[*row]);
            if number == UNKNOWN {
                point.unknown += scale.step;
                continue;
            }
            point.total += number as f64 * weight as f64;
            let highest = number.saturating_add(excess.map_or(0, |excess| excess[*row]));
            point.highest = point.highest.max(highest);
        }
    }

    /// Shows the blocks of a subject that have a part of the range: those of a level, and finer ones where it has none yet.
    fn visit(
        &self,
        level: usize,
        subject: &str,
        range: &Range<u64>,
        is_wanted: &dyn Fn(Key) -> bool,
        take: &mut dyn FnMut(Scale, u64, &Block),
    ) -> io::Result<()> {
        let (scale, wanted) = (self.levels[level].scale, hash(subject));
        let open = match level {
            0 => self.minute,
            _ => Some(scale.start(self.newest)),
        };
        for (start, (segment, chunk)) in self.levels[level].chunks(range) {
            if Some(start) == open {
                // The clock was set back: what is recorded now takes its place.
                continue;
            }
            let Some(bytes) = segment.read(chunk, wanted)? else { continue };
            let packed = Packed::open(&bytes).filter(|packed| packed.subject == subject);
            if let Some(block) = packed.and_then(|packed| packed.unpack(is_wanted)) {
                take(scale, start, &block);
            }
        }
        let Some(open) = open else { return Ok(()) };
        let rest = range.start.max(open)..range.end.min(open + scale.span());
        match (level, self.blocks.get(subject)) {
            _ if rest.is_empty() => Ok(()),
            (0, None) => Ok(()),
            (0, Some(block)) => {
                take(scale, open, block);
                Ok(())
            }
            _ => self.visit(level - 1, subject, &rest, is_wanted, take),
        }
    }
}

/// Moves a directory away, in the place of what was moved there before, and makes a new one.
fn set_aside(dir: &Path, why: io::Error) -> io::Result<Damage> {
    let moved_to = dir.with_extension("damaged");
    match fs::remove_dir_all(&moved_to) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    fs::rename(dir, &moved_to)?;
    fs::create_dir(dir)?;
    Ok(Damage::SetAside { path: dir.to_owned(), why, moved_to })
}

#[cfg(test)]
mod tests;
