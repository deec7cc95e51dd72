//! Writes a month of metrics in seconds, for the tests of charts.

use std::collections::BTreeMap;
use std::io;

use super::Recorder;
use crate::block::{Block, Key, ROWS};
use crate::names::Rule;
use crate::scale::SCALES;

const DAY: u64 = 86_400;

/// How a name behaves, by its place in the list.
#[derive(Clone, Copy)]
enum Habit {
    /// Always the same.
    Steady,
    /// Wavers by some percent, and follows the day.
    Wavers,
    /// Grows by about the same each second.
    Grows,
    /// Happens once in a while.
    Rare,
}

const HABITS: [Habit; 5] = [Habit::Wavers, Habit::Steady, Habit::Wavers, Habit::Rare, Habit::Grows];

impl Recorder {
    /// Writes the figures of `subjects` for the last `days` before `end`, as if they had come second by second: long steps for all of
    /// the time, short ones for as long as they are kept. `random` gives the noise.
    pub(super) fn simulate(
        &mut self,
        subjects: &[String],
        (end, days): (u64, u64),
        random: &mut dyn FnMut() -> u64,
    ) -> io::Result<()> {
        let end = SCALES[2].start(end);
        for (level, scale) in SCALES.iter().enumerate().rev() {
            let kept = scale.span() * (scale.chunks * (scale.segments - 1)) as u64;
            let begin = end - kept.min(days * DAY);
            for start in (begin..end).step_by(usize::try_from(scale.span()).expect("an hour")) {
                let block = |subject: &String| (subject.clone(), self.block(level, start, random));
                let blocks: BTreeMap<String, Block> = subjects.iter().map(block).collect();
                self.write(level, start, &blocks)?;
            }
        }
        self.newest = end - SCALES[0].span();
        Ok(())
    }

    fn block(&self, level: usize, start: u64, random: &mut dyn FnMut() -> u64) -> Block {
        let (mut block, step) = (Block::default(), SCALES[level].step);
        for row in 0..ROWS {
            let second = start + row as u64 * step;
            let number = |(place, key): (usize, &Key)| {
                let seconds = if self.names.rule(*key) == Some(Rule::Sum) { step } else { 1 };
                (*key, HABITS[place % HABITS.len()].number(place, second, random()) * seconds)
            };
            let numbers: Vec<(Key, u64)> =
                self.names.keys().iter().enumerate().map(number).collect();
            block.put(row..row + 1, numbers.into_iter(), |_| None);
        }
        block
    }
}

impl Habit {
    fn number(self, place: usize, second: u64, noise: u64) -> u64 {
        let size = 1_u64 << (place % 16);
        match self {
            Habit::Steady => 1_000 * size,
            Habit::Wavers => {
                let hour = second % DAY / 3_600;
                let busy = 12 - hour.abs_diff(12);
                size * (10 + busy) + noise % (1 + size * (10 + busy) / 10)
            }
            Habit::Grows => size * (second % (30 * DAY)) + noise % size,
            Habit::Rare => u64::from(noise.is_multiple_of(500)),
        }
    }
}
