//! The export: an image under the name where users of Redis look for it, `dump.rdb`.
//!
//! ```text
//!   <dir>/<dbfilename>           a copy of the newest checkpoint that was saved, of the same blocks where the file system can
//!   <log directory>/dump.seal    a line a file: <ours or seen> <bytes> <checksum> <modified, ns> <device:inode of the directory>
//!                                and a line of the same form that begins with `seal`, and has the time of the seal itself
//! ```
//!
//! The seal tells the file that this server knows from one that somebody else has put there since. A new time of the same
//! file says that it is to be loaded (`touch dump.rdb`). It says nothing if the seal has a new time as well, or is in another directory:
//! then all files were copied.
//!
//! Invariants
//! - Only a file that this server has written, or has loaded, is replaced. Another one gets a name of its own first.
//! - The file of this server is sealed whenever a crash comes: while it is replaced, the old one and the new one are.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use binlog::Checkpoint;
use image::UNSYNCED_BYTES_MAX;

use crate::basics::clock::wall_clock;
use crate::basics::config::Settings;

const SEAL: &str = "dump.seal";
/// File systems keep times in steps of these (ns): what was just written may have a finer one until it is read from disk.
const TIME_STEPS: [i128; 6] = [1, 100, 1_000, 1_000_000, 1_000_000_000, 2_000_000_000];
/// Version 0.2.0 did not note the time of the seal. It wrote the seal within this time after the file (ns).
const SEALED_WITHIN_NS: i128 = 2_000_000_000;
/// At the end of an image.
const CHECKSUM_BYTES: u64 = 8;

/// Which file it is, whoever looks at it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Seal {
    bytes: u64,
    checksum: u64,
    modified_ns: i128,
}

impl Seal {
    /// `None`: there is no file.
    fn of(path: &Path) -> io::Result<Option<Seal>> {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let metadata = file.metadata()?;
        let bytes = metadata.len();
        let mut checksum = [0; CHECKSUM_BYTES as usize];
        if let Some(at) = bytes.checked_sub(CHECKSUM_BYTES) {
            file.read_exact_at(&mut checksum, at)?;
        }
        let (checksum, modified_ns) = (u64::from_le_bytes(checksum), modified_ns(&metadata));
        Ok(Some(Seal { bytes, checksum, modified_ns }))
    }

    fn has_content_of(&self, other: &Seal) -> bool {
        (self.bytes, self.checksum) == (other.bytes, other.checksum)
    }

    /// Whether `found` is the file with this seal, as its file system shows it now.
    fn is_of(&self, found: &Seal) -> bool {
        let shown = TIME_STEPS.map(|step| self.modified_ns - self.modified_ns.rem_euclid(step));
        self.has_content_of(found) && shown.contains(&found.modified_ns)
    }
}

/// What the seal says of a file.
#[derive(Debug)]
struct Known {
    /// This server has written it, or has loaded it.
    is_ours: bool,
    seal: Seal,
    /// The log directory was neither copied nor put back, so times of files tell something.
    is_in_place: bool,
}

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Export {
    pub(crate) file: PathBuf,
    log: PathBuf,
}

impl Export {
    /// `None`: `dir` or `dbfilename` is unknown.
    pub(crate) fn of(settings: &Settings, log: &Path) -> Option<Export> {
        let is_known = !settings.dir.is_empty() && !settings.dbfilename.is_empty();
        let file = Path::new(&settings.dir).join(&settings.dbfilename);
        is_known.then(|| Export { file, log: log.to_owned() })
    }

    /// Whether somebody has put the file there since this server has last looked. `checkpoints` are those of the log, which
    /// ends with the op `end`.
    pub(crate) fn is_new(&self, checkpoints: &[Checkpoint], end: u64) -> io::Result<bool> {
        let Some(found) = Seal::of(&self.file)? else { return Ok(false) };
        let is_checkpoint = |checkpoint: &Checkpoint| {
            (checkpoint.bytes, checkpoint.seal) == (found.bytes, Some(found.checksum))
        };
        // Then it makes no difference.
        if checkpoints
            .last()
            .is_some_and(|newest| is_checkpoint(newest) && newest.position.opid == end)
        {
            return Ok(false);
        }
        let Some(known) = self.known()? else {
            // Version 0.1.0 left no seal.
            let is_newer = found.modified_ns > self.log_time()?;
            return Ok(is_newer && !checkpoints.iter().any(is_checkpoint));
        };
        let is_found = |known: &Known| match known.is_in_place {
            true => known.seal.is_of(&found),
            false => known.seal.has_content_of(&found),
        };
        Ok(!known.iter().any(is_found))
    }

    /// When the log was last written to, as the file system tells it.
    fn log_time(&self) -> io::Result<i128> {
        let mut newest = i128::MIN;
        for entry in fs::read_dir(&self.log)? {
            let metadata = entry?.metadata()?;
            if metadata.is_file() {
                newest = newest.max(modified_ns(&metadata));
            }
        }
        Ok(newest)
    }

    /// Notes which file is there; `is_ours`: it may be replaced.
    pub(crate) fn note(&self, is_ours: bool) -> io::Result<()> {
        self.seal(&[(is_ours, Seal::of(&self.file)?.unwrap_or_default())])
    }

    /// Notes at the first start which file is there, if any: one that comes later is new. After a copy of the directory it notes the
    /// new time of the file, so that times tell something again.
    pub(crate) fn begin(&self) -> io::Result<()> {
        let Some(known) = self.known()? else { return self.note(true) };
        let found = Seal::of(&self.file)?.unwrap_or_default();
        match known.iter().find(|known| !known.is_in_place && known.seal.has_content_of(&found)) {
            Some(copied) => self.note(copied.is_ours),
            None => Ok(()),
        }
    }

    /// Makes sure that a file which this server does not know is not replaced without a copy.
    pub(crate) fn guard(&self) -> io::Result<()> {
        if self.known()?.is_some() { Ok(()) } else { self.seal(&[(false, Seal::default())]) }
    }

    fn seal(&self, files: &[(bool, Seal)]) -> io::Result<()> {
        let directory = identity(&self.log)?;
        let line = |(is_ours, seal): &(bool, Seal)| {
            let whose = if *is_ours { "ours" } else { "seen" };
            let Seal { bytes, checksum, modified_ns } = seal;
            format!("{whose} {bytes} {checksum:016x} {modified_ns} {directory}\n")
        };
        let text: String = files.iter().map(line).collect();
        // Every file system can keep an even second.
        let at = Duration::from_secs(wall_clock().seconds() & !1);
        let text = format!("{text}seal 0 0 {} {directory}\n", at.as_nanos());
        let path = self.log.join(SEAL);
        base::file::replace(&path, text.as_bytes())?;
        // Where that fails the directory counts as a copy, and the log has the say.
        let _ = File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH + at));
        Ok(())
    }

    fn known(&self) -> io::Result<Option<Vec<Known>>> {
        let text = match fs::read_to_string(self.log.join(SEAL)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let place = identity(&self.log)?;
        let sealed_ns = modified_ns(&fs::metadata(self.log.join(SEAL))?);
        let (own, lines): (Vec<&str>, Vec<&str>) =
            text.lines().partition(|line| line.starts_with("seal "));
        let own_ns = own.first().and_then(|line| line.split(' ').nth(3)?.parse::<i128>().ok());
        let parse = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let [whose, bytes, checksum, modified_ns, directory] = words[..] else { return None };
            let seal = Seal {
                bytes: bytes.parse().ok()?,
                checksum: u64::from_str_radix(checksum, 16).ok()?,
                modified_ns: modified_ns.parse().ok()?,
            };
            let is_untouched = match own_ns {
                Some(own_ns) => sealed_ns == own_ns,
                None => sealed_ns.saturating_sub(seal.modified_ns) <= SEALED_WITHIN_NS,
            };
            let is_in_place = is_untouched && directory == place;
            Some(Known { is_ours: whose == "ours", seal, is_in_place })
        };
        Ok(lines.into_iter().map(parse).collect())
    }

    /// Whether the file is the one that this server has written last, and has that checkpoint.
    pub(crate) fn has(&self, checkpoint: &Checkpoint) -> bool {
        let found = Seal::of(&self.file).ok().flatten();
        let known = self.known().ok().flatten().unwrap_or_default();
        let is_ours =
            |found: &Seal| known.iter().any(|known| known.is_ours && known.seal == *found);
        found.is_some_and(|found| {
            (found.bytes, Some(found.checksum)) == (checkpoint.bytes, checkpoint.seal)
                && is_ours(&found)
        })
    }

    /// Makes the file the same as `image`, and durable. What somebody else has put there stays under another name.
    /// A copy that takes space ends when `has_room` says so: the log needs it more.
    pub(crate) fn replace(&self, image: &Path, has_room: &dyn Fn() -> bool) -> io::Result<()> {
        let mut name = self.file.as_os_str().to_owned();
        name.push(".tmp");
        let fresh = PathBuf::from(name);
        base::file::remove(&fresh)?;
        if let Err(error) = duplicate(image, &fresh, has_room) {
            // A part of it would take room that the log needs.
            base::file::remove(&fresh)?;
            return Err(error);
        }
        let known = self.known()?;
        let is_ours = |found: &Seal| {
            // Without a seal nothing was told from it yet.
            known.as_ref().is_none_or(|known| {
                known.iter().any(|known| known.is_ours && known.seal.has_content_of(found))
            })
        };
        let old = Seal::of(&self.file)?;
        let (old, others) =
            if old.as_ref().is_some_and(is_ours) { (old, None) } else { (None, old) };
        if others.is_some() {
            let aside = free_name(&self.file);
            fs::rename(&self.file, &aside)?;
            tracing::warn!(
                file = %aside.display(),
                "the {} that was not written by this server is kept under another name", self.file.display()
            );
        }
        let new = Seal::of(&fresh)?.unwrap_or_default();
        self.seal(
            &[Some(new), old].into_iter().flatten().map(|seal| (true, seal)).collect::<Vec<_>>(),
        )?;
        fs::rename(&fresh, &self.file)?;
        File::open(self.file.parent().unwrap_or(Path::new(".")))?.sync_all()?;
        self.note(true)
    }
}

/// A name for what `path` names now, which nothing has yet.
pub(crate) fn free_name(path: &Path) -> PathBuf {
    let name = |number: u32| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".replaced-{number}"));
        PathBuf::from(name)
    };
    let mut names = (1..).map(name);
    names.find(|name| name.symlink_metadata().is_err()).expect("names do not run out")
}

fn modified_ns(metadata: &Metadata) -> i128 {
    i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec())
}

fn identity(directory: &Path) -> io::Result<String> {
    let metadata = directory.metadata()?;
    Ok(format!("{:x}:{:x}", metadata.dev(), metadata.ino()))
}

/// Makes `fresh` the same as `image`, and durable.
fn duplicate(image: &Path, fresh: &Path, has_room: &dyn Fn() -> bool) -> io::Result<()> {
    if share(image, fresh).is_err() {
        // There may be an empty file.
        base::file::remove(fresh)?;
        // Never a hard link: `cp backup.rdb dump.rdb` would write over the checkpoint.
        copy(image, fresh, has_room)?;
    }
    File::open(fresh)?.sync_all()
}

/// Copies the bytes, and syncs some at a time: all at once would stall what others write.
fn copy(image: &Path, fresh: &Path, has_room: &dyn Fn() -> bool) -> io::Result<()> {
    let from = &File::open(image)?;
    let mut to = OpenOptions::new().write(true).create_new(true).mode(0o600).open(fresh)?;
    loop {
        if !has_room() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk gets full"));
        }
        if io::copy(&mut from.take(UNSYNCED_BYTES_MAX), &mut to)? == 0 {
            return Ok(());
        }
        to.sync_data()?;
    }
}

/// Creates a file `fresh` of the blocks of `image`; few file systems can (XFS, Btrfs).
fn share(image: &Path, fresh: &Path) -> io::Result<()> {
    let image = File::open(image)?;
    let fresh = OpenOptions::new().write(true).create_new(true).mode(0o600).open(fresh)?;
    Ok(rustix::fs::ioctl_ficlone(&fresh, &image)?)
}

#[cfg(test)]
mod tests {
    use base::{Epoch, Position};

    use super::*;

    struct Place {
        _dir: tempfile::TempDir,
        export: Export,
    }

    impl Place {
        fn new() -> Place {
            let dir = tempfile::tempdir().unwrap();
            let log = dir.path().join("binlog");
            fs::create_dir(&log).unwrap();
            let export = Export { file: dir.path().join("dump.rdb"), log };
            Place { _dir: dir, export }
        }

        /// A file with another time than the last one.
        fn put(&self, content: &str, seconds: u64) {
            fs::write(&self.export.file, content).unwrap();
            let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
            File::options().write(true).open(&self.export.file).unwrap().set_modified(at).unwrap();
        }

        fn publish(&self, content: &str) {
            let image = self.export.log.join("image");
            fs::write(&image, content).unwrap();
            self.export.replace(&image, &|| true).unwrap();
            fs::remove_file(image).unwrap();
        }

        fn is_new(&self) -> bool {
            self.export.is_new(&[], 9).unwrap()
        }
    }

    #[test]
    fn what_this_server_wrote_is_not_new() {
        let place = Place::new();
        assert!(!place.is_new());
        place.publish("REDIS 12345678");
        assert!(!place.is_new());
        place.publish("REDIS 23456789");
        assert!(!place.is_new());
        assert_eq!(fs::read(&place.export.file).unwrap(), b"REDIS 23456789");
        assert_eq!(free_name(&place.export.file).extension().unwrap(), "replaced-1");
    }

    #[test]
    fn a_copy_leaves_the_space_of_a_full_disk_to_the_log() {
        let place = Place::new();
        place.publish("REDIS 12345678");
        let image = place.export.log.join("image");
        fs::write(&image, "REDIS 23456789").unwrap();
        let fresh = place.export.log.join("fresh");
        let error = copy(&image, &fresh, &|| false).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::metadata(&fresh).unwrap().len(), 0);
        // Whether it copies depends on the file system; nothing is left of what fails.
        let replaced = place.export.replace(&image, &|| false);
        let expected = if replaced.is_ok() { "REDIS 23456789" } else { "REDIS 12345678" };
        assert_eq!(fs::read_to_string(&place.export.file).unwrap(), expected);
        assert!(!place.export.file.with_extension("rdb.tmp").exists());
    }

    #[test]
    fn what_somebody_put_there_is_new_and_kept() {
        let place = Place::new();
        place.publish("REDIS 12345678");
        // The same bytes again, of a backup.
        place.put("REDIS 12345678", 7);
        assert!(place.is_new());
        place.put("REDIS 00000000", 7);
        assert!(place.is_new());
        let seal = |modified_ns| Seal { bytes: 1, checksum: 2, modified_ns };
        let written = seal(1_234_567_891_234_567_891);
        for shown in
            [1_234_567_891_234_567_800, 1_234_567_891_000_000_000, 1_234_567_890_000_000_000]
        {
            assert!(written.is_of(&seal(shown)), "{shown}");
        }
        assert!(!written.is_of(&seal(1_234_567_891_234_567_999)));
        place.publish("REDIS 23456789");
        let kept = place.export.file.with_extension("rdb.replaced-1");
        assert_eq!(fs::read(kept).unwrap(), b"REDIS 00000000");
        // One that is known, but was never loaded.
        place.put("REDIS 11111111", 7);
        place.export.note(false).unwrap();
        assert!(!place.is_new());
        place.publish("REDIS 34567890");
        let kept = place.export.file.with_extension("rdb.replaced-2");
        assert_eq!(fs::read(kept).unwrap(), b"REDIS 11111111");
    }

    #[test]
    fn the_state_of_the_log_itself_is_not_new() {
        let place = Place::new();
        place.publish("REDIS 12345678");
        place.put("REDIS 00000000", 7);
        let position = Position { epoch: Epoch(1), opid: 9 };
        let seal = Some(u64::from_le_bytes(*b"00000000"));
        let checkpoint = Checkpoint { position, file: String::new(), bytes: 14, seal };
        assert!(!place.export.is_new(std::slice::from_ref(&checkpoint), 9).unwrap());
        assert!(place.export.is_new(&[checkpoint], 10).unwrap());
    }

    /// A whole directory that was copied has other times.
    #[test]
    fn in_a_copy_the_content_counts() {
        let place = Place::new();
        place.publish("REDIS 12345678");
        let seal = place.export.log.join(SEAL);
        let text = fs::read_to_string(&seal).unwrap();
        let time = fs::metadata(&seal).unwrap().modified().unwrap();
        fs::write(&seal, text.replace(&identity(&place.export.log).unwrap(), "0:0")).unwrap();
        File::open(seal).unwrap().set_modified(time).unwrap();
        place.put("REDIS 12345678", 7);
        assert!(!place.is_new());
        place.put("REDIS 00000000", 7);
        assert!(place.is_new());
    }

    #[test]
    fn files_that_were_all_put_back_are_not_new() {
        for has_own_time in [true, false] {
            let place = Place::new();
            place.publish("REDIS 12345678");
            let seal = place.export.log.join(SEAL);
            let text = fs::read_to_string(&seal).unwrap();
            // Version 0.2.0 wrote no line about the seal itself.
            let text =
                if has_own_time { text.as_str() } else { text.split_once("seal ").unwrap().0 };
            let later = wall_clock().seconds() + 60;
            fs::write(&seal, text).unwrap();
            File::open(seal)
                .unwrap()
                .set_modified(UNIX_EPOCH + Duration::from_secs(later))
                .unwrap();
            place.put("REDIS 12345678", later + 1);
            assert!(!place.is_new());
            // After a start a new time is a wish again.
            place.export.begin().unwrap();
            assert!(!place.is_new());
            place.put("REDIS 12345678", later + 2);
            assert!(place.is_new());
        }
    }

    /// Version 0.1.0 left no seal.
    #[test]
    fn without_a_seal_the_newer_one_counts() {
        let place = Place::new();
        fs::write(place.export.log.join("log"), "").unwrap();
        place.put("REDIS 00000000", 7);
        assert!(!place.is_new());
        place.put("REDIS 00000000", 10_000_000_000);
        assert!(place.is_new());
    }
}
