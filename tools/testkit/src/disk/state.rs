//! What is on a disk after a crash.
//!
//! ```text
//!   steps:   create a | write a | sync a | write a | rename a b |   <- the crash
//!                       kept for sure      each sector   kept or not, apart from the rest
//!                                          and the size
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use super::{FileId, Op, Trace};
use crate::random::Random;

/// What a disk writes at once: all of it or nothing.
const SECTOR_BYTES: u64 = 512;

/// Directories and files, as they are found after a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    directories: BTreeSet<PathBuf>,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

/// How much of what was not synced survives, in percent.
#[derive(Clone, Copy, Debug)]
struct Survival {
    names: u64,
    sizes: u64,
    sectors: u64,
}

impl Survival {
    /// All or nothing as often as something in between: those are the states that code forgets.
    fn draw(random: &mut Random) -> Survival {
        let mut percent = || *random.pick(&[0, 0, 15, 50, 85, 100, 100]);
        Survival { names: percent(), sizes: percent(), sectors: percent() }
    }
}

/// The bytes of one file while they are made up.
#[derive(Clone, Debug, Default)]
struct Content {
    bytes: Vec<u8>,
    /// Apart from the bytes: what it covers and they do not is zeros.
    size: u64,
}

impl Content {
    fn write(&mut self, at: u64, bytes: &[u8]) {
        let (from, end) = (index(at), index(at) + bytes.len());
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[from..end].copy_from_slice(bytes);
    }

    fn cut(&mut self, size: u64) {
        self.bytes.truncate(index(size));
        self.size = size;
    }

    fn finish(mut self) -> Vec<u8> {
        self.bytes.resize(index(self.size), 0);
        self.bytes
    }
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("files of a trace are small")
}

/// Names of directories and files.
#[derive(Clone, Debug, Default)]
struct Names {
    directories: BTreeSet<PathBuf>,
    files: BTreeMap<PathBuf, FileId>,
}

impl Names {
    fn apply(&mut self, op: &Op) {
        match op {
            Op::CreateDirectory { path } => {
                self.directories.insert(path.clone());
            }
            Op::Create { path, file } => {
                self.files.insert(path.clone(), *file);
            }
            Op::Rename { from, to, file } => {
                if self.files.get(from) == Some(file) {
                    self.files.remove(from);
                }
                self.files.insert(to.clone(), *file);
            }
            Op::Remove { path } => {
                self.files.remove(path);
            }
            Op::Write { .. } | Op::Cut { .. } | Op::Sync { .. } | Op::SyncDirectory { .. } => {}
        }
    }
}

/// The directory whose sync makes a change of names durable.
fn directory_of(op: &Op) -> Option<&Path> {
    match op {
        Op::Create { path, .. } | Op::CreateDirectory { path } | Op::Remove { path } => {
            path.parent()
        }
        // Both names lie in one directory: nothing is moved between directories.
        Op::Rename { to, .. } => to.parent(),
        Op::Write { .. } | Op::Cut { .. } | Op::Sync { .. } | Op::SyncDirectory { .. } => None,
    }
}

/// Everything that was called, as a process that starts again on a living machine finds it.
pub(super) fn everything(trace: &Trace) -> (State, BTreeMap<PathBuf, FileId>) {
    let mut names = Names::default();
    let mut contents = vec![Content::default(); trace.files];
    for step in &trace.steps {
        names.apply(&step.op);
        match &step.op {
            Op::Write { file, at, bytes } => {
                let content = &mut contents[file.0];
                content.write(*at, bytes);
                content.size = content.size.max(at + bytes.len() as u64);
            }
            Op::Cut { file, bytes } => contents[file.0].cut(*bytes),
            _ => {}
        }
    }
    let files = names.files.clone();
    (join(&names, contents), files)
}

fn join(names: &Names, contents: Vec<Content>) -> State {
    let contents: Vec<Vec<u8>> = contents.into_iter().map(Content::finish).collect();
    let is_there = |path: &Path| {
        let mut above = path.ancestors().skip(1).filter(|path| !path.as_os_str().is_empty());
        above.all(|above| names.directories.contains(above))
    };
    let files = names.files.iter().filter(|(path, _)| is_there(path));
    let files = files.map(|(path, id)| (path.clone(), contents[id.0].clone())).collect();
    let directories = names.directories.iter().filter(|path| is_there(path)).cloned().collect();
    State { directories, files }
}

impl Trace {
    /// What a machine that dies behind the first `steps` of them may leave.
    pub fn crash(&self, steps: usize, random: &mut Random) -> State {
        let survival = Survival::draw(random);
        let steps = &self.steps[..steps];
        let mut file_synced = vec![0; self.files];
        let mut directory_synced: BTreeMap<&Path, usize> = BTreeMap::new();
        for (at, step) in steps.iter().enumerate() {
            match &step.op {
                Op::Sync { file } => file_synced[file.0] = at,
                Op::SyncDirectory { path } => {
                    directory_synced.insert(path, at);
                }
                _ => {}
            }
        }
        let mut names = Names::default();
        let mut contents = vec![Content::default(); self.files];
        for (at, step) in steps.iter().enumerate() {
            if let Some(directory) = directory_of(&step.op) {
                let is_synced = directory_synced.get(directory).is_some_and(|synced| at < *synced);
                if is_synced || random.chance(survival.names) {
                    names.apply(&step.op);
                }
            }
            match &step.op {
                Op::Write { file, at: offset, bytes } => {
                    let sure = at < file_synced[file.0];
                    write_some(&mut contents[file.0], *offset, bytes, sure, survival, random);
                }
                Op::Cut { file, bytes }
                    if at < file_synced[file.0] || random.chance(survival.sizes) =>
                {
                    contents[file.0].cut(*bytes);
                }
                _ => {}
            }
        }
        join(&names, contents)
    }

    /// The trace of a process that dies behind the first `steps` of them on a machine that lives: all calls count, but
    /// of the last one, if it was a write, perhaps only the beginning.
    #[must_use]
    pub fn kill(&self, steps: usize, random: &mut Random) -> Trace {
        let mut trace = Trace { steps: self.steps[..steps].to_vec(), files: self.files };
        if let Some(Op::Write { bytes, .. }) = trace.steps.last_mut().map(|step| &mut step.op)
            && random.chance(50)
        {
            bytes.truncate(random.between(0, bytes.len()));
        }
        trace
    }
}

/// Applies a write: all of it when it is `sure`, else some of its sectors, and perhaps the size that it gave the file.
fn write_some(
    content: &mut Content,
    at: u64,
    bytes: &[u8],
    sure: bool,
    survival: Survival,
    random: &mut Random,
) {
    let end = at + bytes.len() as u64;
    let mut from = at;
    while from < end {
        let to = end.min((from / SECTOR_BYTES + 1) * SECTOR_BYTES);
        if sure || random.chance(survival.sectors) {
            content.write(from, &bytes[index(from - at)..index(to - at)]);
        }
        from = to;
    }
    if sure || random.chance(survival.sizes) {
        content.size = content.size.max(end);
    }
}

impl State {
    /// Puts everything into the empty directory `root`.
    pub fn write_to(&self, root: &Path) -> io::Result<()> {
        for path in &self.directories {
            std::fs::DirBuilder::new().mode(0o700).create(root.join(path))?;
        }
        for (path, bytes) in &self.files {
            std::fs::write(root.join(path), bytes)?;
        }
        Ok(())
    }

    /// A trace that ends in this state with everything synced: what happens next happens on top of it.
    pub fn to_trace(&self) -> Trace {
        let mut trace = Trace::default();
        for path in &self.directories {
            trace.push(Op::CreateDirectory { path: path.clone() });
        }
        for (path, bytes) in &self.files {
            let file = trace.new_file();
            trace.push(Op::Create { path: path.clone(), file });
            trace.push(Op::Write { file, at: 0, bytes: bytes.clone() });
            trace.push(Op::Sync { file });
        }
        for path in std::iter::once(&PathBuf::new()).chain(&self.directories) {
            trace.push(Op::SyncDirectory { path: path.clone() });
        }
        trace
    }
}

#[cfg(test)]
mod tests {
    use binlog::Disk as _;

    use super::super::RecordingDisk;
    use super::*;

    /// All states that a trace may leave, as what `a` and `b` hold; found by trying often enough.
    fn outcomes(trace: &Trace, steps: usize) -> BTreeSet<(Option<String>, Option<String>)> {
        let mut random = Random::new(1);
        let mut found = BTreeSet::new();
        for _ in 0..2000 {
            let state = trace.crash(steps, &mut random);
            let text = |name: &str| {
                state.files.get(Path::new(name)).map(|b| String::from_utf8_lossy(b).into_owned())
            };
            found.insert((text("a"), text("b")));
        }
        found
    }

    #[test]
    fn what_is_not_synced_may_be_there_or_not_each_apart() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RecordingDisk::resume(dir.path(), Trace::default()).unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        let file = disk.create(&a).unwrap();
        disk.write(&file, &[b"o", b"ne"], 0).unwrap();
        disk.sync(&file).unwrap();
        disk.rename(&a, &b).unwrap();
        let some = |text: &str| Some(text.to_owned());
        let trace = disk.trace();
        // The file is safe, its names are not.
        let all = [(None, None), (None, some("one")), (some("one"), None)];
        assert_eq!(outcomes(&trace, 4), all.into());
        assert_eq!(outcomes(&trace, 0), [(None, None)].into());
        disk.sync_directory(dir.path()).unwrap();
        assert_eq!(outcomes(&disk.trace(), 5), [(None, some("one"))].into());
        // Size and bytes of what comes next are kept or lost apart.
        disk.write(&file, &[b"two"], 3).unwrap();
        let all = [(None, some("one")), (None, some("one\0\0\0")), (None, some("onetwo"))];
        assert_eq!(outcomes(&disk.trace(), 6), all.into());
        disk.cut(&file, 1).unwrap();
        assert!(outcomes(&disk.trace(), 7).contains(&(None, some("o"))));
        disk.sync(&file).unwrap();
        assert_eq!(outcomes(&disk.trace(), 8), [(None, some("o"))].into());
    }

    #[test]
    fn a_write_is_torn_at_sectors() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RecordingDisk::resume(dir.path(), Trace::default()).unwrap();
        let file = disk.create(&dir.path().join("a")).unwrap();
        disk.write(&file, &[&[1; 100]], 0).unwrap();
        disk.sync(&file).unwrap();
        disk.sync_directory(dir.path()).unwrap();
        disk.write(&file, &[&[2; 1400]], 100).unwrap();
        let mut random = Random::new(1);
        let mut seen = BTreeSet::new();
        for _ in 0..1000 {
            let state = disk.trace().crash(5, &mut random);
            let bytes = &state.files[Path::new("a")];
            assert_eq!(bytes[..100], [1; 100]);
            if bytes.len() == 1500 {
                let sectors = [&bytes[100..512], &bytes[512..1024], &bytes[1024..]];
                assert!(sectors.iter().all(|part| part.iter().all(|byte| *byte == part[0])));
                seen.insert(sectors.map(|part| part[0]));
            } else {
                assert_eq!(bytes.len(), 100);
            }
        }
        assert_eq!(seen.len(), 8, "each sector is there or zeros");
    }

    #[test]
    fn a_disk_goes_on_from_a_crash_and_from_a_kill() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let disk = RecordingDisk::resume(one.path(), Trace::default()).unwrap();
        disk.create_directory(&one.path().join("d")).unwrap();
        let file = disk.create(&one.path().join("d/a")).unwrap();
        disk.write(&file, &[b"abc"], 0).unwrap();
        // The process dies, the machine does not: everything is there, and nothing is safe.
        let killed = RecordingDisk::resume(two.path(), disk.trace()).unwrap();
        assert_eq!(std::fs::read(two.path().join("d/a")).unwrap(), b"abc");
        let mut random = Random::new(2);
        let mut crash = |disk: &RecordingDisk| disk.trace().crash(disk.steps(), &mut random);
        assert!((0..200).any(|_| crash(&killed).directories.is_empty()));
        let file = std::fs::File::open(two.path().join("d/a")).unwrap();
        killed.sync(&file).unwrap();
        killed.sync_directory(two.path()).unwrap();
        killed.sync_directory(&two.path().join("d")).unwrap();
        let state = crash(&killed);
        assert_eq!(state.files[Path::new("d/a")], b"abc");
        let trace = state.to_trace();
        assert_eq!(trace.crash(trace.steps.len(), &mut random), state);
    }
}
