//! The budget of a disk: who gives way first when free space runs out.
//!
//! ```text
//!   free bytes     L: `disk-low-bytes`     C: the next checkpoints of all nodes on the disk
//!
//!   4 L + 2.25 C   lean mark         nodes keep one checkpoint, and only the log that is needed
//!   3 L + 2 C      archive mark      archives remove their oldest files before they write
//!   2 L + 1.25 C   checkpoint mark   nodes make a checkpoint as soon as it frees space
//!   1.5 L + C      floor             archives stop, and writers wait for running checkpoints
//!   1.5 L + M      last mark         archives remove older backups. M: the largest of those checkpoints
//!   L                                commands that add data are refused
//! ```
//!
//! The agent sums up C for each file system, and writes the [`Claims`] into a file. Nodes and archives read that file, and decide by the
//! same [`Budget`]. A node without the file counts only its own checkpoint.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

/// Writers keep this rate while they wait for a checkpoint (bytes a second).
const SLOWEST_RATE: u64 = 1 << 20;

/// The space that the nodes on one file system need for their next checkpoints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Claim {
    pub nodes: u64,
    pub bytes: u64,
    /// Of the largest node.
    pub largest_bytes: u64,
}

/// The most that a node's next image is expected to take. `newest_bytes`: its newest checkpoint, 0 for none. `log_bytes`: the log since.
///
/// New data may not compress like the old data, so the log counts in full.
pub fn next_image_bytes(memory_bytes: u64, newest_bytes: u64, log_bytes: u64) -> u64 {
    match newest_bytes {
        0 => memory_bytes,
        _ => memory_bytes.min((newest_bytes + newest_bytes / 4).saturating_add(log_bytes)),
    }
}

/// The bytes in the log directory of a node, as another process sees them by the names of the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogFiles {
    /// The newest checkpoint.
    pub newest_bytes: u64,
    /// The segments with ops after that checkpoint.
    pub log_bytes: u64,
    /// Older checkpoints, which the node gives up by itself, and unfinished images, which use the claim.
    pub passing_bytes: u64,
}

impl LogFiles {
    pub fn read(directory: &Path) -> LogFiles {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let sized = |it: fs::DirEntry| {
            Some((it.file_name().into_string().ok()?, it.metadata().ok()?.len()))
        };
        LogFiles::of(entries.filter_map(sized))
    }

    fn of(files: impl Iterator<Item = (String, u64)>) -> LogFiles {
        let (mut checkpoints, mut segments, mut passing_bytes) = (Vec::new(), Vec::new(), 0);
        for (name, bytes) in files {
            let op = |digits: &str| Some((digits.get(..20)?.parse::<u64>().ok()?, bytes));
            checkpoints.extend(name.strip_prefix("checkpoint-").and_then(op));
            segments.extend(name.strip_suffix(".binlog").and_then(op));
            passing_bytes += if name.starts_with("snapshot-") { bytes } else { 0 };
        }
        let sum = |files: &[(u64, u64)]| files.iter().map(|(_, bytes)| bytes).sum::<u64>();
        checkpoints.sort_unstable();
        segments.sort_unstable();
        let (op, newest_bytes) = checkpoints.pop().unwrap_or_default();
        let first =
            segments.iter().rposition(|(first, _)| *first <= op.saturating_add(1)).unwrap_or(0);
        let (log_bytes, passing_bytes) =
            (sum(&segments[first..]), passing_bytes + sum(&checkpoints));
        LogFiles { newest_bytes, log_bytes, passing_bytes }
    }
}

/// The claims of a host, by the device number of each file system.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Claims(BTreeMap<u64, Claim>);

impl Claims {
    /// Sums up nodes, each given as its device and the size of its next image.
    pub fn sum(nodes: impl IntoIterator<Item = (u64, u64)>) -> Claims {
        let mut claims = BTreeMap::<u64, Claim>::new();
        for (device, bytes) in nodes {
            let claim = claims.entry(device).or_default();
            *claim = Claim {
                nodes: claim.nodes + 1,
                bytes: claim.bytes.saturating_add(bytes),
                largest_bytes: claim.largest_bytes.max(bytes),
            };
        }
        Claims(claims)
    }

    /// The file of the host whose nodes have their directories in `nodes_dir`.
    pub fn file(nodes_dir: &Path) -> PathBuf {
        nodes_dir.with_file_name("disk-claims")
    }

    /// A missing file has no claims.
    pub fn read(file: &Path) -> Claims {
        Claims::parse(&crate::read(file))
    }

    fn parse(text: &str) -> Claims {
        let claim = |line: &str| {
            let mut numbers = line.split(' ').map(|word| word.parse().ok());
            let mut next = || numbers.next()?;
            Some((next()?, Claim { nodes: next()?, bytes: next()?, largest_bytes: next()? }))
        };
        Claims(text.lines().filter_map(claim).collect())
    }

    /// `None`: no node is on this file system.
    pub fn on(&self, device: u64) -> Option<Claim> {
        self.0.get(&device).copied()
    }
}

impl fmt::Display for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# Written by the agent: device, nodes, bytes of their next checkpoints, bytes of the largest"
        )?;
        self.0.iter().try_for_each(|(device, it)| {
            writeln!(f, "{device} {} {} {}", it.nodes, it.bytes, it.largest_bytes)
        })
    }
}

/// The device number of the file system that has `path`.
pub fn device(path: &Path) -> Option<u64> {
    Some(fs::metadata(path).ok()?.dev())
}

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Budget {
    /// `disk-low-bytes`.
    pub low_bytes: u64,
    pub claim: Claim,
}

impl Budget {
    /// The budget as a node sees it. The node knows its own size before the agent does.
    pub fn of_node(low_bytes: u64, claim: Claim, image_bytes: u64) -> Budget {
        let claim = Claim {
            nodes: claim.nodes.max(1),
            bytes: claim.bytes.max(image_bytes),
            largest_bytes: claim.largest_bytes.max(image_bytes),
        };
        Budget { low_bytes, claim }
    }

    /// A mark, in quarters of L and of C.
    fn mark(&self, low_quarters: u64, claim_quarters: u64) -> u64 {
        let lows = (self.low_bytes / 4).saturating_mul(low_quarters);
        lows.saturating_add((self.claim.bytes / 4).saturating_mul(claim_quarters))
    }

    pub fn lean_mark(&self) -> u64 {
        self.mark(16, 9)
    }

    /// Leaves room for the log between two checkpoints, or for a restored copy of the data.
    pub fn archive_mark(&self) -> u64 {
        self.mark(12, 8)
    }

    pub fn checkpoint_mark(&self) -> u64 {
        self.mark(8, 5)
    }

    pub fn floor(&self) -> u64 {
        self.mark(6, 4)
    }

    /// Below this mark the nodes cannot even make their checkpoints one after the other.
    pub fn last_mark(&self) -> u64 {
        self.mark(6, 0).saturating_add(self.claim.largest_bytes)
    }

    /// How much log a lean node keeps anyway, so that a replica that restarts needs no full sync.
    pub fn lean_log_bytes(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.checkpoint_mark()) / 2 / self.claim.nodes.max(1)
    }

    /// How much log a node keeps for a consumer that lags. A small lag may use the space of checkpoints, which is free most of the time.
    pub fn consumer_bytes(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.claim.bytes).max(free_bytes.min(self.mark(8, 0)))
    }

    /// Whether an image fits, with some room for the log that is written meanwhile.
    pub fn fits(&self, image_bytes: u64, free_bytes: u64) -> bool {
        image_bytes.saturating_add(image_bytes.min(self.mark(1, 0))) <= free_bytes
    }

    /// Whether a checkpoint frees enough space to be made early. `replaced_bytes`: the checkpoints and the log that can be removed
    /// afterwards.
    pub fn pays_off(&self, image_bytes: u64, replaced_bytes: u64, free_bytes: u64) -> bool {
        // Otherwise a small node beside a large node would make checkpoints all the time.
        let least = if free_bytes < self.mark(10, 0) { 0 } else { self.low_bytes / 8 };
        replaced_bytes > image_bytes.saturating_add(least.max(image_bytes / 4))
    }

    /// The log that a node may write during a checkpoint that begins now.
    pub fn allowance(&self, image_bytes: u64, free_bytes: u64) -> Allowance {
        // The other nodes may make their checkpoints at the same time. A much larger neighbour does so seldom.
        let images = self.claim.bytes.min(image_bytes.saturating_mul(self.claim.nodes));
        let spare = free_bytes.saturating_sub(self.mark(6, 0).saturating_add(images));
        Allowance(spare / self.claim.nodes.max(1))
    }
}

/// The bytes of log that fit on the disk beside a running checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Allowance(u64);

impl Allowance {
    /// The bytes that may be written when the checkpoint has `done` of `total` keys, after `elapsed_ms`. A quarter is free at once and
    /// the rest follows the progress, so writers slow down evenly and never stop.
    pub fn released(self, (done, total): (u64, u64), elapsed_ms: u64) -> u64 {
        let permille =
            (done.saturating_mul(1000).checked_div(total)).map_or(1000, |it| it.min(1000));
        let earned = self.0 / 4 + self.0 / 4000 * 3 * permille;
        earned.saturating_add(elapsed_ms.saturating_mul(SLOWEST_RATE / 1000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Nodes with data of these sizes in MB, on one disk.
    fn budget(sizes: &[u64]) -> Budget {
        let claim = Claims::sum(sizes.iter().map(|size| (1, size * MB))).on(1).unwrap();
        Budget { low_bytes: 64 * MB, claim }
    }

    #[test]
    fn claims_add_up_for_each_file_system() {
        let claims = Claims::sum([(7, 100), (9, 5), (7, 30)]);
        assert_eq!(claims.on(7), Some(Claim { nodes: 2, bytes: 130, largest_bytes: 100 }));
        assert_eq!(
            (claims.on(9), claims.on(8)),
            (Some(Claim { nodes: 1, bytes: 5, largest_bytes: 5 }), None)
        );
        assert_eq!(Claims::parse(&format!("{claims}3 1\nx\n")), claims);
        assert_eq!(
            Budget::of_node(1, Claim::default(), 8).claim,
            Claim { nodes: 1, bytes: 8, largest_bytes: 8 }
        );
    }

    #[test]
    fn spare_log_goes_before_the_archive_and_the_archive_before_checkpoints() {
        let it = budget(&[100, 100]);
        let marks = [it.lean_mark(), it.archive_mark(), it.checkpoint_mark(), it.floor()];
        assert_eq!(marks.map(|bytes| bytes / MB), [706, 592, 378, 296]);
        assert_eq!(Budget::default().lean_mark(), 0, "no mark and no data");
    }

    #[test]
    fn a_claim_follows_the_newest_image_and_counts_new_log_in_full() {
        for (newest, log, claim) in [(0, 5, 400), (100, 0, 125), (100, 200, 325), (100, 900, 400)] {
            assert_eq!(next_image_bytes(400, newest, log), claim, "{newest}, {log}");
        }
    }

    #[test]
    fn the_names_of_files_tell_what_the_newest_checkpoint_replaces() {
        let segments = [(1, 1), (51, 2), (81, 4), (95, 8)]
            .map(|(op, bytes)| (format!("{op:020}.binlog"), bytes));
        let images =
            [(90, 100), (40, 200)].map(|(op, bytes)| (format!("checkpoint-{op:020}-1.rdb"), bytes));
        let others = [("snapshot-3.tmp", 30), ("discarded-4.binlog", 7)]
            .map(|(name, bytes)| (name.to_owned(), bytes));
        let found = LogFiles::of(segments.into_iter().chain(images).chain(others));
        assert_eq!(found, LogFiles { newest_bytes: 100, log_bytes: 12, passing_bytes: 230 });
    }

    #[test]
    fn a_node_beside_a_full_archive_keeps_some_log() {
        let it = budget(&[100, 100]);
        assert_eq!(it.lean_log_bytes(it.archive_mark()) / MB, 53);
        assert_eq!(it.lean_log_bytes(it.checkpoint_mark()), 0);
    }

    #[test]
    fn a_consumer_that_lags_leaves_room_for_checkpoints() {
        for (free, kept) in [(10_000, 9_800), (400, 200), (250, 128), (50, 50)] {
            assert_eq!(budget(&[100, 100]).consumer_bytes(free * MB), kept * MB, "{free}");
        }
    }

    #[test]
    fn an_early_checkpoint_must_fit_and_free_space() {
        let it = budget(&[100, 1]);
        assert!(it.fits(100 * MB, 116 * MB) && !it.fits(100 * MB, 115 * MB) && it.fits(MB, 2 * MB));
        for (image, replaced, free, pays_off) in [
            (100, 125, 200, false),
            (100, 126, 200, true),
            (1, 9, 200, false),
            (1, 10, 200, true),
            (1, 2, 100, true),
        ] {
            assert_eq!(it.pays_off(image * MB, replaced * MB, free * MB), pays_off, "{replaced}");
        }
    }

    #[test]
    fn writers_share_what_the_checkpoints_leave_and_never_stop() {
        let allowance = budget(&[100, 100]).allowance(100 * MB, 376 * MB);
        let released = [0, 5, 10].map(|done| allowance.released((done, 10), 0) / MB);
        assert_eq!(released, [10, 25, 40]);
        assert_eq!(budget(&[100, 100]).allowance(100 * MB, 0).released((0, 10), 3_000) / MB, 3);
        assert_eq!(budget(&[10, 5_000]).allowance(10 * MB, 316 * MB), Allowance(100 * MB));
        assert!(budget(&[1]).allowance(MB, u64::MAX).released((9, 0), u64::MAX) > 0);
    }
}
