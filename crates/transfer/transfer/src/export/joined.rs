//! Joins RDB files with different keys. Records may come in any order, so only the header and the end must be unique.
//!
//! ```text
//!   header | records A | end   +   header | records B | end   =   header | records A | records B | end
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use wire::rdb::save::Seal;

const COPY_BYTES: usize = 1 << 20;

/// The file gets its name only in [`finish`](Self::finish). The temporary files go with this value.
pub(super) struct JoinedFile {
    path: PathBuf,
    temporary: PathBuf,
    part: PathBuf,
    out: File,
    seal: Seal,
}

impl JoinedFile {
    pub(super) fn create(path: &Path) -> io::Result<JoinedFile> {
        let [temporary, part] = ["joined", "part"]
            .map(|name| path.with_added_extension(format!("{}-{name}.tmp", std::process::id())));
        let out = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let mut file =
            JoinedFile { path: path.to_owned(), temporary, part, out, seal: Seal::new() };
        file.out.write_all(&file.seal.header())?;
        Ok(file)
    }

    /// Where the caller writes the next RDB file.
    pub(super) fn part_path(&self) -> &Path {
        &self.part
    }

    /// Appends the records of that file, and removes it.
    pub(super) fn append_part(&mut self) -> io::Result<()> {
        let mut part = File::open(&self.part)?;
        let start = part.seek(SeekFrom::Start(Seal::new().header().len() as u64))?;
        let length = part.metadata()?.len().saturating_sub(start + Seal::new().end().len() as u64);
        let mut records = BufReader::with_capacity(COPY_BYTES, part.take(length));
        while let chunk @ [_, ..] = records.fill_buf()? {
            self.seal.put(chunk);
            self.out.write_all(chunk)?;
            let count = chunk.len();
            records.consume(count);
        }
        fs::remove_file(&self.part)
    }

    /// Returns the size of the durable file.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        self.out.write_all(&std::mem::take(&mut self.seal).end())?;
        self.out.sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        File::open(self.path.with_file_name("."))?.sync_all()?;
        self.out.stream_position()
    }
}

impl Drop for JoinedFile {
    fn drop(&mut self) {
        // After a success both are gone already.
        _ = fs::remove_file(&self.temporary);
        _ = fs::remove_file(&self.part);
    }
}
