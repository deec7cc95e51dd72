//! Names of files in a store.
//!
//! ```text
//!   <cluster>/<timeline>/instance.json               names, edition, parameters, users, policy, allow-list
//!   <cluster>/<timeline>/<shard>/
//!       shard.json                                   when the archive was last in use, and where low disk space has truncated it
//!       image/<op>-<epoch>.rdb                       a checkpoint, byte for byte
//!             <op>-<epoch>.json                      size, SHA-256 and time; written after the checkpoint
//!       log/<first>-<last>-<epoch>-<from>-<to>.lz4   whole atomic groups, in an LZ4 frame
//!       history/<epoch>.txt                          which ops each epoch wrote
//!       slots/<op>-<epoch>.txt                       the slots of the shard from this op on
//!       settings/<time>.json                         as instance.json, from this time on
//!       backup/<id>.json, <id>.check.json            a manifest, written last; the result of its test
//! ```
//!
//! OpIDs have 20 digits, so names sort by op. Times are unix ms.
//!
//! Only `instance.json`, `shard.json` and the results of backup tests change. If a bucket refuses to replace such a file,
//! the new content goes into `<name>.revisions/<number>`.
//! An encrypted store is the same tree below `encrypted-<ID of the key>/`.

use std::fmt;
use std::str::FromStr;

use base::id::ParseIdError;
use base::{ClusterId, Epoch, OpId, Position, ShardId, UnixMs};

/// Longest name of a backup (bytes).
const ID_BYTES_MAX: usize = 64;
const CHECK: &str = ".check";
const SHARD: &str = "shard.json";

/// Where an instance is in a store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct InstanceFolder {
    pub cluster: ClusterId,
    /// Its first shard.
    pub timeline: ShardId,
}

impl InstanceFolder {
    /// The file that says what the instance is.
    pub(crate) fn description(self) -> String {
        format!("{self}/instance.json")
    }

    pub(crate) fn shard(self, shard: ShardId) -> ShardFolder {
        ShardFolder { instance: self, shard }
    }
}

impl fmt::Display for InstanceFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cluster, self.timeline)
    }
}

/// Where one shard of it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ShardFolder {
    pub instance: InstanceFolder,
    pub shard: ShardId,
}

impl ShardFolder {
    /// The folder of the file with this whole name.
    pub(crate) fn of(file: &str) -> Option<ShardFolder> {
        let mut parts = file.split('/');
        let (cluster, timeline) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        Some(InstanceFolder { cluster, timeline }.shard(parts.next()?.parse().ok()?))
    }

    /// The whole name of a file.
    pub(crate) fn file(self, name: &FileName) -> String {
        format!("{self}/{name}")
    }

    /// The file of this shard that has the whole name.
    pub(crate) fn name_of(self, file: &str) -> Option<FileName> {
        file.strip_prefix(&self.to_string())?.strip_prefix('/')?.parse().ok()
    }
}

impl fmt::Display for ShardFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.instance, self.shard)
    }
}

/// A file with records of one epoch: whole atomic groups, one after the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct LogName {
    pub first: OpId,
    pub last: OpId,
    pub epoch: Epoch,
    /// The master's clock at the first record.
    pub from: UnixMs,
    /// The newest time of a record.
    pub to: UnixMs,
}

/// A file of a shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum FileName {
    /// Who keeps the archive signs here.
    Shard,
    /// A checkpoint as it was.
    Image(Position),
    /// Its description, without which it does not count.
    ImageNote(Position),
    Log(LogName),
    /// Which epochs wrote what up to this one.
    History(Epoch),
    /// The slots that the shard has from an op on.
    Slots(Position),
    /// A manifest.
    Backup(String),
    /// What came of testing it.
    Check(String),
}

/// Whether a backup may have this name.
pub(crate) fn is_backup_id(id: &str) -> bool {
    let is_fit = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=ID_BYTES_MAX).contains(&id.len())
        && id.bytes().all(is_fit)
        && !id.starts_with('.')
        && !id.ends_with(CHECK)
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileName::Shard => f.write_str(SHARD),
            FileName::Image(Position { epoch, opid }) => write!(f, "image/{opid:020}-{epoch}.rdb"),
            FileName::ImageNote(Position { epoch, opid }) => {
                write!(f, "image/{opid:020}-{epoch}.json")
            }
            FileName::Log(LogName { first, last, epoch, from, to }) => {
                let (first, last) = (first.get(), last.get());
                write!(f, "log/{first:020}-{last:020}-{epoch}-{}-{}.lz4", from.0, to.0)
            }
            FileName::History(epoch) => write!(f, "history/{epoch}.txt"),
            FileName::Slots(Position { epoch, opid }) => write!(f, "slots/{opid:020}-{epoch}.txt"),
            FileName::Backup(id) => write!(f, "backup/{id}.json"),
            FileName::Check(id) => write!(f, "backup/{id}{CHECK}.json"),
        }
    }
}

impl FromStr for FileName {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<FileName, ParseIdError> {
        if text == SHARD {
            return Ok(FileName::Shard);
        }
        let (folder, file) = text.split_once('/').ok_or(ParseIdError)?;
        let (stem, extension) = file.rsplit_once('.').ok_or(ParseIdError)?;
        let name = match (folder, extension) {
            ("image", "rdb") => FileName::Image(position(stem)?),
            ("image", "json") => FileName::ImageNote(position(stem)?),
            ("slots", "txt") => FileName::Slots(position(stem)?),
            ("history", "txt") => FileName::History(Epoch(number(stem)?)),
            ("log", "lz4") => FileName::Log(log(stem)?),
            ("backup", "json") => match stem.strip_suffix(CHECK) {
                Some(id) => FileName::Check(id.to_owned()),
                None => FileName::Backup(stem.to_owned()),
            },
            _ => return Err(ParseIdError),
        };
        // A file has one name.
        if name.to_string() == text { Ok(name) } else { Err(ParseIdError) }
    }
}

fn number(text: &str) -> Result<u64, ParseIdError> {
    text.parse().map_err(|_| ParseIdError)
}

fn position(stem: &str) -> Result<Position, ParseIdError> {
    let (opid, epoch) = stem.split_once('-').ok_or(ParseIdError)?;
    Ok(Position { epoch: Epoch(number(epoch)?), opid: number(opid)? })
}

fn log(stem: &str) -> Result<LogName, ParseIdError> {
    let numbers: Vec<u64> = stem.split('-').map(number).collect::<Result<_, _>>()?;
    let [first, last, epoch, from, to] = numbers[..] else { return Err(ParseIdError) };
    let opid = |number| OpId::new(number).ok_or(ParseIdError);
    let (first, last) = (opid(first)?, opid(last)?);
    if last < first {
        return Err(ParseIdError);
    }
    Ok(LogName { first, last, epoch: Epoch(epoch), from: UnixMs(from), to: UnixMs(to) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLDER: ShardFolder = ShardFolder {
        instance: InstanceFolder { cluster: ClusterId(0xc1), timeline: ShardId(4) },
        shard: ShardId(5),
    };

    #[test]
    fn names_round_trip_and_sort_by_op() {
        let opid = |number| OpId::new(number).unwrap();
        let position = Position { epoch: Epoch(7), opid: 90 };
        let log = LogName {
            first: opid(91),
            last: opid(1200),
            epoch: Epoch(7),
            from: UnixMs(1_700_000_000_000),
            to: UnixMs(1_700_000_005_000),
        };
        for (name, expect) in [
            (FileName::Shard, "shard.json"),
            (FileName::Image(position), "image/00000000000000000090-7.rdb"),
            (FileName::ImageNote(position), "image/00000000000000000090-7.json"),
            (
                FileName::Log(log),
                "log/00000000000000000091-00000000000000001200-7-1700000000000-1700000005000.lz4",
            ),
            (FileName::History(Epoch(7)), "history/7.txt"),
            (FileName::Slots(position), "slots/00000000000000000090-7.txt"),
            (FileName::Backup("daily-1.a".into()), "backup/daily-1.a.json"),
            (FileName::Check("daily-1.a".into()), "backup/daily-1.a.check.json"),
        ] {
            assert_eq!(name.to_string(), expect);
            let file = FOLDER.file(&name);
            assert_eq!(file, format!("{}/shard-4/shard-5/{expect}", ClusterId(0xc1)));
            assert_eq!(FOLDER.name_of(&file), Some(name));
        }
    }

    #[test]
    fn other_files_are_none_of_ours() {
        for text in [
            "",
            "image/90-7.rdb",
            "image/00000000000000000090-07.rdb",
            "image/00000000000000000090-7.rdb.1-1.tmp",
            "image/../image/00000000000000000090-7.rdb",
            "log/00000000000000000091-00000000000000000090-7-1-1.lz4",
            "log/00000000000000000000-00000000000000000090-7-1-1.lz4",
            "log/00000000000000000091-00000000000000000092-7-1.lz4",
            "history/x.txt",
            "other/1.txt",
        ] {
            assert_eq!(text.parse::<FileName>(), Err(ParseIdError), "{text}");
        }
        for id in ["", ".hidden", "a/b", "a b", "x.check", &"x".repeat(65)] {
            assert!(!is_backup_id(id), "{id}");
        }
        assert!(is_backup_id("2026-11-21T03.00.00-1"));
    }
}
