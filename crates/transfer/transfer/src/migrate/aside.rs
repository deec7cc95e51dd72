//! Saves the values that a repair overwrites, as commands for `redis-cli --pipe`.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use api::MigrationWork;
use base::clock::unix_ms;
use wire::resp::response::encode_command;

use super::backlog::Backlog;
use super::side::command;
use super::value::{Item, commands};

/// Every server with streams understands the commands for this version.
const VERSION: u32 = 5;

/// See [`Backlog::aside`].
pub(super) fn begin(work: &MigrationWork, backlog: &mut Backlog) {
    let name = || format!("set-aside-{}-{}.resp", work.instance, unix_ms().0);
    backlog.aside.get_or_insert_with(|| work.file.with_file_name(name()));
}

/// Returns when the values are on the disk.
pub(super) fn append(path: &Path, db: u16, values: &[(&[u8], Item)]) -> Result<(), String> {
    let append = || {
        let file = File::options().append(true).create(true).mode(0o600).open(path)?;
        let length = file.metadata()?.len();
        // A cut-off command would make all later commands unreadable.
        write(&file, db, values).or_else(|error| file.set_len(length).and(Err(error)))
    };
    append().map_err(|error| format!("values cannot be set aside in {}: {error}", path.display()))
}

fn write(file: &File, db: u16, values: &[(&[u8], Item)]) -> io::Result<()> {
    let (mut writer, mut bytes) = (BufWriter::new(file), Vec::new());
    // A Redis Cluster also accepts SELECT 0.
    let select = command(&[b"SELECT", db.to_string().as_bytes()]);
    let values = values.iter().flat_map(|(key, item)| commands(key, None, Some(item), VERSION));
    for words in [select].into_iter().chain(values) {
        bytes.clear();
        encode_command(&mut bytes, &Vec::from_iter(words.iter().map(Vec::as_slice)));
        writer.write_all(&bytes)?;
    }
    writer.flush().and_then(|()| file.sync_data())
}
