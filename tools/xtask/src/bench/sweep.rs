//! Finds the commands in which Pollux is furthest behind: many short measurements over all types and sizes.
//!
//! One connection sends batches to each server in turn. The data is small and no log is compacted, so a row shows the cost of
//! the command itself. A median also leaves out the fsync that each server makes once a second.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testkit::random::Random;
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

use super::Progress;
use super::subjects::{PATIENCE, Programs, Subject};
use crate::bounds::median;
use crate::servers::{pin, scratch, threads_cpu_time};

const TABLE: &str = include_str!("sweep.txt");
const SIZES: [usize; 3] = [10, 100, 10_000];
/// The length of one measurement of the slowest server. The speed of a shared machine hardly changes within a round.
const SAMPLE_TIME: Duration = Duration::from_millis(12);
/// A batch has up to this many requests, and takes about `BATCH_TIME` at most.
const PIPELINE_MAX: usize = 32;
const BATCH_TIME: Duration = Duration::from_millis(8);
/// A row sends this many batches in turns, each with other random numbers.
const BATCHES: usize = 8;
/// The goal for each row: this share of the CPU time of the best other server.
const RATIO_GOAL: f64 = 0.9;

/// A line of the table, for one size.
struct Template {
    text: String,
    size: usize,
}

impl Template {
    /// The lines that make data, or the other lines.
    fn all(makes_data: bool) -> impl Iterator<Item = Template> {
        let lines = TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.filter(move |line| line.starts_with('+') == makes_data).flat_map(|line| {
            let sizes = if line.contains("{size}") { &SIZES[..] } else { &SIZES[2..] };
            let text = line.trim_start_matches("+ ");
            sizes.iter().map(move |&size| Template {
                text: text.replace("{size}", &size.to_string()),
                size,
            })
        })
    }

    /// Encodes the row's request once for each of `numbers`. An ECHO follows, whose reply marks the end of the batch.
    fn batch(&self, numbers: &[usize], random: &mut Random) -> Vec<u8> {
        let mut batch = Vec::new();
        for number in numbers {
            let text = self
                .text
                .replace("{n}", &number.to_string())
                .replace("{m}", &(number + self.size / 2).to_string());
            for command in text.split("; ") {
                let words = Vec::from_iter(command.split(' ').map(|word| fill(word, random)));
                encode_command(&mut batch, &Vec::from_iter(words.iter().map(Vec::as_slice)));
            }
        }
        encode_command(&mut batch, &[b"ECHO", b"end of batch"]);
        batch
    }
}

fn fill(word: &str, random: &mut Random) -> Vec<u8> {
    match word {
        "{64}" => random.bytes(64),
        "{16K}" => random.bytes(16 << 10),
        "{1M}" => random.bytes(1 << 20),
        _ => {
            word.replace("{digits}", &format!("{:012}", random.next_u64() % 10_u64.pow(12))).into()
        }
    }
}

/// The connection to one server.
struct Link {
    subject: Subject,
    stream: TcpStream,
    input: Vec<u8>,
}

impl Link {
    fn new(subject: Subject) -> Result<Link> {
        let stream = TcpStream::connect(("127.0.0.1", subject.port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Link { subject, stream, input: Vec::new() })
    }

    /// Sends a batch, and returns its replies. Parsing them would keep the server waiting.
    fn exchange(&mut self, batch: &[u8]) -> Result<&[u8]> {
        self.stream.write_all(batch)?;
        let mut length = 0;
        while !self.input[..length].ends_with(b"end of batch\r\n") {
            if length == self.input.len() {
                self.input.extend(vec![0; 1 << 20]);
            }
            let count = self.stream.read(&mut self.input[length..])?;
            ensure!(count > 0, "{} has closed the connection", self.subject.name);
            length += count;
        }
        Ok(&self.input[..length])
    }

    /// Sends a batch, and fails if a reply is an error.
    fn check(&mut self, batch: &[u8]) -> Result<()> {
        let name = self.subject.name.clone();
        let mut replies = self.exchange(batch)?;
        while let Some(length) = ReplyScanner::default().find_end(replies)? {
            ensure!(replies[0] != b'-', "{name}: {}", replies[..length].escape_ascii());
            replies = &replies[length..];
        }
        Ok(())
    }

    /// Sends `count` batches, and returns the CPU time of one batch, µs.
    fn sample(&mut self, batches: &[Vec<u8>], count: usize) -> Result<f64> {
        let pid = self.subject.pids[0];
        let before = threads_cpu_time(pid)?;
        for batch in batches.iter().cycle().take(count) {
            self.exchange(batch)?;
        }
        // Background threads finish their share of the work.
        std::thread::sleep(Duration::from_millis(2));
        Ok(threads_cpu_time(pid)?.saturating_sub(before).as_secs_f64() * 1e6 / count as f64)
    }
}

/// How often the slowest server can answer a batch within `time`; at least once. All servers get the same requests.
fn repetitions(links: &mut [Link], batch: &[u8], time: Duration) -> Result<usize> {
    let mut slowest = Duration::ZERO;
    for link in links {
        let mut best = Duration::MAX;
        for _ in 0..2 {
            let begun = Instant::now();
            link.exchange(batch)?;
            best = best.min(begun.elapsed());
        }
        slowest = slowest.max(best);
    }
    Ok(time.div_duration_f64(slowest).ceil() as usize)
}

struct Row {
    request: String,
    /// CPU time of a request in µs, by server and round.
    samples: Vec<Vec<f64>>,
}

impl Row {
    fn measure(template: Template, links: &mut [Link], rounds: usize) -> Result<Row> {
        let random = &mut Random::new(1);
        let trial = template.batch(&[0], random);
        links
            .iter_mut()
            .try_for_each(|link| link.check(&trial))
            .with_context(|| template.text.clone())?;
        let pipeline = repetitions(links, &trial, BATCH_TIME)?.min(PIPELINE_MAX);
        let numbers =
            Vec::from_iter((0..BATCHES * pipeline).map(|_| random.between(0, template.size - 1)));
        let batches =
            Vec::from_iter(numbers.chunks(pipeline).map(|numbers| template.batch(numbers, random)));
        let mut samples = vec![Vec::new(); links.len()];
        let count = repetitions(links, &batches[0], SAMPLE_TIME)?;
        for round in 0..rounds {
            for turn in 0..links.len() {
                let at = (round + turn) % links.len();
                samples[at].push(links[at].sample(&batches, count)? / pipeline as f64);
            }
        }
        Ok(Row { request: template.text, samples })
    }

    /// The CPU time of a server relative to the best of the first `rivals` servers, compared within each round.
    fn ratio(&self, server: usize, rivals: usize) -> f64 {
        let to = |rival: &Vec<f64>| {
            median(self.samples[server].iter().zip(rival).map(|(own, other)| own / other))
        };
        self.samples[..rivals].iter().map(to).fold(0.0, f64::max)
    }
}

pub(super) fn run(programs: &Programs, only: &str, rounds: usize) -> Result<()> {
    let is_wanted = |it: &Template| it.text.to_lowercase().contains(&only.to_lowercase());
    let wanted = Vec::from_iter(Template::all(false).filter(is_wanted));
    ensure!(!wanted.is_empty(), "no row has such a name");
    let scratch = scratch()?;
    let subjects = programs.start(false, scratch.path())?;
    let mut links = subjects.into_iter().map(Link::new).collect::<Result<Vec<Link>>>()?;
    pin(std::process::id(), super::load::CORE)?;
    let no_compaction =
        Template { text: "CONFIG SET auto-aof-rewrite-percentage 0".to_owned(), size: 1 };
    let random = &mut Random::new(1);
    for template in [no_compaction].into_iter().chain(Template::all(true)) {
        let count = if template.text.contains("{n}") { template.size } else { 1 };
        for numbers in Vec::from_iter(0..count).chunks(super::FILL_PIPELINE) {
            let batch = template.batch(numbers, random);
            links.iter_mut().try_for_each(|link| link.check(&batch))?;
        }
    }
    let (mut progress, mut rows) = (Progress::new(wanted.len()), Vec::new());
    for template in wanted {
        let row = Row::measure(template, &mut links, rounds)?;
        progress.step(&row.request);
        rows.push(row);
    }
    let names = Vec::from_iter(links.iter().map(|link| link.subject.name.as_str()));
    print!("{}", table(&names, programs.rivals.len(), rows));
    Ok(())
}

/// The worst row comes first. The first `rivals` of the names are not Pollux.
fn table(names: &[&str], rivals: usize, mut rows: Vec<Row>) -> String {
    let (ours, last) = (rivals..names.len(), names.len() - 1);
    rows.sort_by(|a, b| b.ratio(last, rivals).total_cmp(&a.ratio(last, rivals)));
    let ratios: String =
        names[rivals..].iter().map(|name| format!(" {name} to the best |")).collect();
    let line = "---|".repeat(1 + names.len() + ours.len());
    let mut text = format!("| CPU µs/op | {} |{ratios}\n|{line}\n", names.join(" | "));
    for row in &rows {
        let times = row.samples.iter().map(|samples| median(samples.iter().copied()));
        let figures = times.chain(ours.clone().map(|server| row.ratio(server, rivals)));
        let cells: String = figures.map(|figure| format!(" {figure:.2} |")).collect();
        text += &format!("| `{}` |{cells}\n", row.request);
    }
    for server in ours {
        let ratios = rows.iter().map(|row| row.ratio(server, rivals));
        let above = |bound: f64| ratios.clone().filter(|ratio| *ratio > bound).count();
        text += &format!(
            "\n{}: median {:.2}; of {} rows, {} are above {RATIO_GOAL}, and {} above 1\n",
            names[server],
            median(ratios.clone()),
            rows.len(),
            above(RATIO_GOAL),
            above(1.0),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_ordered_by_their_ratio_to_the_best_rival() {
        let row = |request: &str, times: [f64; 3]| Row {
            request: request.to_owned(),
            samples: times.map(|time| vec![time]).to_vec(),
        };
        let text = table(
            &["a", "b", "Pollux"],
            2,
            vec![row("GET", [2.0, 4.0, 1.0]), row("SET", [8.0, 2.0, 3.0])],
        );
        assert_eq!(
            Vec::from_iter(text.lines().skip(2)),
            [
                "| `SET` | 8.00 | 2.00 | 3.00 | 1.50 |",
                "| `GET` | 2.00 | 4.00 | 1.00 | 0.50 |",
                "",
                "Pollux: median 1.50; of 2 rows, 1 are above 0.9, and 1 above 1",
            ]
        );
    }
}
