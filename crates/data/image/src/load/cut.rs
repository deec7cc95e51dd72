//! The thread that reads: it cuts the file into pieces and passes on their order.
//!
//! ```text
//!   buffer   | record | record | a part of one |    -> a piece, and the rest is the beginning of the next
//!            ^start            ^seam           ^passed
//!   buffer   | a record without end ...        |    -> a chunk of a long record; so on until a seam comes
//! ```

use std::io::{self, Read};

use base::Position;
use base::number::parse_i64;
use crossbeam_channel::{SendError, Sender, bounded};
use wire::rdb::HEADER_BYTES;
use wire::rdb::load::{Cutter, Fact, Records, Seam};

use super::build::{Job, Work};
use super::{LoadError, Next, PIECE_BYTES, aux};

/// Chunks of a long record that wait for its decoder.
const CHUNKS_MAX: usize = 2;

/// What decides how the times in a file are converted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ImageClock {
    /// The position of an image that belongs to the history of this shard.
    pub(super) own: Option<Position>,
    /// The shard's time minus the system's now, ms.
    pub(super) lead_ms: i64,
}

impl ImageClock {
    /// What is added to the times of a file that begins with these records, ms. The facts that decide it come before all keys.
    fn lead_of(self, records: &[u8], start: Seam) -> i64 {
        let (mut epoch, mut opid, mut lead_ms) = (None, None, None);
        let mut records = Records::new(records, start);
        // The thread that decodes them reports errors.
        while let Ok(Some(Fact::Aux { name, value })) = records.next_fact() {
            let fact = match name.as_slice() {
                name if name == aux::EPOCH.as_bytes() => &mut epoch,
                name if name == aux::OPID.as_bytes() => &mut opid,
                name if name == aux::CLOCK_LEAD.as_bytes() => &mut lead_ms,
                _ => continue,
            };
            *fact = parse_i64(&value);
        }
        let own = self.own.map(|own| (own.epoch.0.cast_signed(), own.opid.cast_signed()));
        match lead_ms {
            Some(lead_ms) if own.is_some() && own == epoch.zip(opid) => lead_ms,
            // Version 0.1.0 wrote the shard's own times.
            None if opid.is_some() => 0,
            Some(_) | None => self.lead_ms,
        }
    }
}

/// Reads one snapshot.
pub(super) struct Cutting {
    source: Box<dyn Read + Send>,
    bytes_total: u64,
    jobs: Sender<Job>,
    order: Sender<Next>,
    cutter: Cutter,
    buffer: Vec<u8>,
    /// Where the buffer begins.
    start: Seam,
    /// Where the chunks of a long record go while it is being read.
    long: Option<Sender<Vec<u8>>>,
    clock: ImageClock,
    /// What is added to the times in the file, once its beginning was read.
    lead_ms: i64,
}

/// Why reading ends early.
enum Stop {
    /// The loader was dropped.
    GivenUp,
    Failed(LoadError),
}

impl<T> From<SendError<T>> for Stop {
    fn from(_: SendError<T>) -> Stop {
        Stop::GivenUp
    }
}

impl Cutting {
    pub(super) fn new(
        source: Box<dyn Read + Send>,
        bytes_total: u64,
        jobs: Sender<Job>,
        order: Sender<Next>,
        clock: ImageClock,
    ) -> Cutting {
        Cutting {
            source,
            bytes_total,
            jobs,
            order,
            cutter: Cutter::new(),
            buffer: Vec::new(),
            start: Seam::default(),
            long: None,
            clock,
            lead_ms: clock.lead_ms,
        }
    }

    pub(super) fn run(mut self) {
        let next = match self.read() {
            Ok(bytes) => Next::End { bytes },
            Err(Stop::Failed(error)) => Next::Failed(error),
            Err(Stop::GivenUp) => return,
        };
        // Its decoder must not wait for more.
        self.long = None;
        // The loader may have been dropped.
        let _ = self.order.send(next);
    }

    /// The length of the snapshot, once all of it was sent.
    fn read(&mut self) -> Result<u64, Stop> {
        let mut passed = 0;
        loop {
            let count = self.fill().map_err(|error| Stop::Failed(error.into()))?;
            let pass = self.cutter.pass(&self.buffer[passed..]);
            let seam = self.cutter.seam();
            let edge = usize::try_from(seam.offset.saturating_sub(self.start.offset));
            let edge = edge.expect("a seam is not after the end of the buffer");
            // What comes before a seam is valid, whatever follows.
            passed += pass.as_ref().map_or(edge.saturating_sub(passed), |count| *count);
            if edge > 0 {
                self.send_records(edge)?;
                self.start = seam;
                passed -= edge;
            }
            pass.map_err(|misfit| Stop::Failed(misfit.into()))?;
            if self.cutter.is_complete() {
                return Ok(self.cutter.offset());
            }
            if count == 0 {
                let offset = self.start.offset + self.buffer.len() as u64;
                return Err(Stop::Failed(LoadError::CutOff { offset }));
            }
            if self.buffer.len() >= PIECE_BYTES {
                self.send_chunk(passed)?;
                passed = 0;
            }
        }
    }

    /// Fills the buffer up to a piece; 0 at the end of the file.
    fn fill(&mut self) -> io::Result<usize> {
        let before = self.buffer.len();
        self.buffer.resize(PIECE_BYTES.max(before), 0);
        let mut end = before;
        let result = loop {
            if end == self.buffer.len() {
                break Ok(());
            }
            match self.source.read(&mut self.buffer[end..]) {
                Ok(0) => break Ok(()),
                Ok(count) => end += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Err(error),
            }
        };
        self.buffer.truncate(end);
        result.map(|()| end - before)
    }

    /// Takes the first bytes out of the buffer.
    fn take(&mut self, count: usize) -> Vec<u8> {
        let mut rest = Vec::with_capacity(PIECE_BYTES);
        rest.extend_from_slice(&self.buffer[count..]);
        self.buffer.truncate(count);
        std::mem::replace(&mut self.buffer, rest)
    }

    /// Sends what comes before a seam.
    fn send_records(&mut self, edge: usize) -> Result<(), Stop> {
        let mut bytes = self.take(edge);
        if let Some(long) = self.long.take() {
            return Ok(long.send(bytes)?);
        }
        let mut start = self.start;
        if start.offset == 0 {
            bytes.drain(..HEADER_BYTES);
            start.offset = HEADER_BYTES as u64;
            // The header says which program wrote the file.
            start.dialect = self.cutter.seam().dialect;
            // No seam is between the header and the first record: when that record is long, both are still in the buffer.
            let beginning = if bytes.is_empty() { &self.buffer } else { &bytes };
            self.lead_ms = self.clock.lead_of(beginning, start);
        }
        if bytes.is_empty() { Ok(()) } else { self.send(Work::Piece { bytes, start }) }
    }

    /// Sends a part of a long record, the first or one more; the rest stays.
    fn send_chunk(&mut self, count: usize) -> Result<(), Stop> {
        if self.long.is_none() {
            let (long, chunks) = bounded(CHUNKS_MAX);
            let start = self.start;
            let to_come = self.bytes_total.saturating_sub(start.offset);
            self.send(Work::Long { chunks, start, to_come })?;
            self.long = Some(long);
        }
        let chunk = self.take(count);
        self.start.offset += count as u64;
        let long = self.long.as_ref().expect("made above");
        Ok(long.send(chunk)?)
    }

    fn send(&mut self, work: Work) -> Result<(), Stop> {
        let (answer, built) = bounded(1);
        self.order.send(Next::Piece(built))?;
        Ok(self.jobs.send(Job { work, answer, lead_ms: self.lead_ms })?)
    }
}
