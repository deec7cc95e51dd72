//! Writes to a file that a person named on the command line: through links, and into pipes.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Links that may lead to each other, as in the kernel.
const LINKS_COUNT_MAX: usize = 40;

/// Replaces the content of the file to which `path` leads: as a whole where it is a file, and only its owner may read it then. A pipe or a
/// device gets the bytes.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let target = target(path)?;
    match fs::metadata(&target) {
        Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(found) if !found.is_file() => {
            OpenOptions::new().write(true).open(&target)?.write_all(bytes)
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => base::file::replace(&target, bytes),
    }
}

/// Where the links end; the last one may lead to a file that does not exist yet.
fn target(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..LINKS_COUNT_MAX {
        match fs::read_link(&path) {
            // An absolute link replaces the whole path.
            Ok(next) => path = path.parent().unwrap_or(Path::new("/")).join(next),
            Err(error) if is_no_link(&error) => return Ok(path),
            Err(error) => return Err(error),
        }
    }
    Err(io::Error::other("too many links"))
}

fn is_no_link(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{CWD, FileType, Mode, mknodat};

    use super::*;

    #[test]
    fn links_stay_and_their_target_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("disk")).unwrap();
        symlink("disk/backup", at("latest")).unwrap();
        symlink(at("latest"), at("again")).unwrap();
        for (name, text) in [("latest", "new"), ("again", "newer"), ("plain", "x"), ("plain", "y")]
        {
            write(&at(name), text.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(at(name)).unwrap(), text, "{name}");
        }
        assert_eq!(fs::read_to_string(at("disk/backup")).unwrap(), "newer");
        assert!(at("latest").is_symlink() && at("again").is_symlink());
        assert!(write(&at("disk"), b"x").is_err());
        symlink("loop", at("loop")).unwrap();
        assert!(write(&at("loop"), b"x").is_err());
    }

    #[test]
    fn a_pipe_gets_the_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| fs::read_to_string(&pipe).unwrap());
            write(&pipe, b"a backup").unwrap();
            assert_eq!(reader.join().unwrap(), "a backup");
        });
    }
}
