//! The directory with the programs of one service.
//!
//! ```text
//!   <sha256>/pollux   a checked program
//!   <sha256>.part     a program that is being received
//!   record.json       the program to start
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};

use api::{PROGRAM_BYTES_MAX, PROGRAM_PART_BYTES, Sha256};
use aws_lc_rs::digest;

use crate::record::{FileStamp, Installed, Record};

const RECORD_FILE: &str = "record.json";
const PART: &str = "part";

/// All methods wait for the disk.
#[derive(Clone, Debug)]
pub struct Store {
    dir: PathBuf,
}

pub fn sha256_of(mut input: impl Read) -> io::Result<Sha256> {
    let (mut hasher, mut buffer) = (digest::Context::new(&digest::SHA256), vec![0; 1 << 20]);
    loop {
        match input.read(&mut buffer)? {
            0 => break,
            count => hasher.update(&buffer[..count]),
        }
    }
    let bytes: [u8; 32] = hasher.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes");
    Ok(bytes.into())
}

pub(crate) fn stamp_of(file: &File) -> io::Result<FileStamp> {
    let about = file.metadata()?;
    let modified = (about.mtime(), about.mtime_nsec());
    Ok(FileStamp { inode: about.ino(), bytes: about.len(), modified })
}

/// Hashes a file, unless the file is the `known` file.
pub(crate) fn identify(path: &Path, known: Option<&Installed>) -> io::Result<Installed> {
    let file = File::open(path)?;
    let stamp = stamp_of(&file)?;
    match known.filter(|known| known.stamp == stamp) {
        Some(known) => Ok(known.clone()),
        None => Ok(Installed { stamp, sha256: sha256_of(file)? }),
    }
}

impl Store {
    /// The directory is created with its first file.
    pub(crate) fn new(dir: PathBuf) -> Store {
        Store { dir }
    }

    pub(crate) fn path(&self, sha256: &Sha256) -> PathBuf {
        self.dir.join(sha256.as_str()).join("pollux")
    }

    pub(crate) fn part_path(&self, sha256: &Sha256) -> PathBuf {
        self.dir.join(sha256.as_str()).with_extension(PART)
    }

    /// The offset 0 begins a program, and removes all other incomplete programs.
    pub fn write_part(&self, sha256: &Sha256, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let invalid = |text: String| Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        if offset.saturating_add(bytes.len() as u64) > PROGRAM_BYTES_MAX {
            return invalid(format!("a program has at most {PROGRAM_BYTES_MAX} bytes"));
        }
        let path = self.part_path(sha256);
        let received = fs::metadata(&path).map_or(0, |about| about.len());
        if offset > received {
            return invalid(format!(
                "the part begins at {offset}, but {received} bytes have arrived"
            ));
        }
        if offset == 0 {
            self.remove_parts()?;
        }
        let written = self.open(&path)?.write_all_at(bytes, offset);
        // Nodes may need the room.
        written.or_else(|error| self.remove_parts().and(Err(error)))
    }

    /// Reads from a checked program.
    pub fn read_part(&self, sha256: &Sha256, offset: u64) -> io::Result<Vec<u8>> {
        let (mut file, mut part) = (File::open(self.path(sha256))?, Vec::new());
        file.seek(SeekFrom::Start(offset))?;
        file.take(PROGRAM_PART_BYTES as u64).read_to_end(&mut part)?;
        Ok(part)
    }

    /// Copies a file of this host, as if the file had been received.
    pub(crate) fn copy(&self, from: &Path, sha256: &Sha256) -> io::Result<()> {
        let path = self.part_path(sha256);
        base::file::remove(&path)?;
        io::copy(&mut File::open(from)?, &mut self.open(&path)?).map(drop)
    }

    /// Checks a received program, and makes the program executable.
    pub(crate) fn accept(&self, sha256: &Sha256) -> io::Result<()> {
        // Under this name no further upload can change the file.
        let path = self.path(sha256).with_extension("unchecked");
        create_private(&self.dir.join(sha256.as_str()))?;
        fs::rename(self.part_path(sha256), &path)?;
        let file = File::open(&path)?;
        let found = sha256_of(&file)?;
        if found != *sha256 {
            let text = format!("the received file has the SHA-256 {}", found.as_str());
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        file.set_permissions(Permissions::from_mode(0o500))?;
        file.sync_all()?;
        fs::rename(path, self.path(sha256))?;
        // The directories of the program, of this store, of all stores, and of the host.
        self.path(sha256)
            .ancestors()
            .skip(1)
            .take(4)
            .try_for_each(|dir| File::open(dir)?.sync_all())
    }

    pub(crate) fn remove_parts(&self) -> io::Result<()> {
        let mut parts = self.entries().filter(|path| path.extension() == Some(PART.as_ref()));
        parts.try_for_each(|path| base::file::remove(&path))
    }

    /// Removes all other programs.
    pub(crate) fn keep_only(&self, kept: Option<&Sha256>) -> io::Result<()> {
        let is_kept = |path: &Path| kept.is_some_and(|kept| path.ends_with(kept.as_str()));
        self.entries()
            .filter(|path| path.is_dir() && !is_kept(path))
            .try_for_each(fs::remove_dir_all)
    }

    pub(crate) fn record(&self) -> io::Result<Option<Record>> {
        match fs::read(self.dir.join(RECORD_FILE)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            // A wrong `--dir` is reported by the service, with its remedy.
            Err(_) if !self.dir.join(RECORD_FILE).exists() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn save(&self, record: &Record) -> io::Result<()> {
        base::file::replace(&self.dir.join(RECORD_FILE), &serde_json::to_vec_pretty(record)?)
    }

    /// Removes the record and all programs.
    pub(crate) fn clear(&self) -> io::Result<()> {
        base::file::remove(&self.dir.join(RECORD_FILE))?;
        self.keep_only(None)
    }

    fn entries(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(&self.dir).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        create_private(&self.dir)?;
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)
    }
}

fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_stores_only_a_program_with_the_right_sha256() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::new(dir.path().join("programs/agent"));
        let sha256 = sha256_of(&b"abc"[..]).unwrap();
        assert_eq!(sha256.short(), "ba7816bf8f01");
        store.write_part(&sha256, 0, b"abd").unwrap();
        assert_eq!(store.accept(&sha256).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert!(!store.path(&sha256).exists());

        store.write_part(&sha256, 0, b"a").unwrap();
        for offset in [2, PROGRAM_BYTES_MAX, u64::MAX] {
            let error = store.write_part(&sha256, offset, b"c").unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        }
        store.write_part(&sha256, 1, b"bc").unwrap();
        assert!(store.read_part(&sha256, 0).is_err(), "the program is not checked yet");
        store.accept(&sha256).unwrap();
        store.keep_only(Some(&sha256)).unwrap();
        assert_eq!(store.read_part(&sha256, 1).unwrap(), b"bc");
        store.keep_only(None).unwrap();
        assert_eq!(store.entries().count(), 0);
    }
}
