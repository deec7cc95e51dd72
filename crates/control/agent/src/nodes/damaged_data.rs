//! Damaged data of a node makes room for data that is fetched.
//!
//! ```text
//!   binlog.damaged/discarded-4.binlog   --1-->  binlog/discarded-4.1.binlog     a name that none has there
//!   binlog.damaged/ (all else)          --2-->  removed
//!   binlog/                             --3-->  binlog.damaged/
//! ```
//!
//! Invariants
//! - At most one damaged copy is kept.
//! - Discarded ops are nowhere else: their files outlive every copy, and a crash between two steps leaves them in one of the directories.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Where a node keeps its data, and where the data is set aside when it is damaged.
pub(crate) const DATA_DIR: &str = "binlog";
pub(crate) const ASIDE_DIR: &str = "binlog.damaged";

/// Makes `data` the copy that is set aside as `aside`; `false` when there is no data.
pub(crate) fn set_aside(data: &Path, aside: &Path) -> io::Result<bool> {
    if !data.try_exists()? {
        return Ok(false);
    }
    if aside.try_exists()? {
        keep_discarded(aside, data)?;
        fs::remove_dir_all(aside)?;
    }
    fs::rename(data, aside)?;
    Ok(true)
}

/// Whether a file in the directory of a log holds discarded ops.
pub(crate) fn is_discarded(name: &str) -> bool {
    name.strip_suffix(".binlog").is_some_and(|stem| stem.starts_with("discarded-"))
}

/// Moves the files of discarded ops; their numbers go on as the log itself counts them.
pub(crate) fn keep_discarded(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((epoch, _)) = name.split_once('.').filter(|_| is_discarded(&name)) else {
            continue;
        };
        let (mut path, mut number) = (to.join(&name), 0);
        while path.try_exists()? {
            number += 1;
            path = to.join(format!("{epoch}.{number}.binlog"));
        }
        fs::rename(entry.path(), path)?;
    }
    // Before the old names can be gone for good.
    File::open(to)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_ops_outlive_the_damaged_copies() {
        let dir = tempfile::tempdir().unwrap();
        let (data, aside) = (dir.path().join("binlog"), dir.path().join("binlog.damaged"));
        assert!(!set_aside(&data, &aside).unwrap());
        for (copy, discarded) in [
            ("first", &["discarded-4.binlog", "discarded-4.1.binlog"][..]),
            ("second", &["discarded-4.binlog", "discarded-7.binlog"]),
            ("third", &[]),
        ] {
            fs::create_dir(&data).unwrap();
            fs::write(data.join("MANIFEST"), copy).unwrap();
            for name in discarded {
                fs::write(data.join(name), format!("{copy} {name}")).unwrap();
            }
            assert!(set_aside(&data, &aside).unwrap());
            assert!(!data.exists());
            assert_eq!(fs::read_to_string(aside.join("MANIFEST")).unwrap(), copy);
        }
        let read = |entry: io::Result<fs::DirEntry>| fs::read_to_string(entry.unwrap().path());
        let mut texts: Vec<String> =
            fs::read_dir(&aside).unwrap().map(|entry| read(entry).unwrap()).collect();
        texts.sort();
        assert_eq!(
            texts,
            [
                "first discarded-4.1.binlog",
                "first discarded-4.binlog",
                "second discarded-4.binlog",
                "second discarded-7.binlog",
                "third"
            ]
        );
    }
}
