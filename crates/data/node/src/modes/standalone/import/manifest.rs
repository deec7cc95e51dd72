//! The manifest of an AOF of several files, as Redis 7 writes it into its `appendonlydir`.
//!
//! ```text
//!   appendonly.aof.manifest   file appendonly.aof.1.base.rdb seq 1 type b      the data of the last rewrite
//!                             file appendonly.aof.1.incr.aof seq 1 type i      the writes since then, in order
//! ```
//!
//! Invariant: no part is taken for the whole. A part that is missing, or is named alone, is refused.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use super::{AloneError, wrong};

/// A manifest is small, whatever it holds (bytes).
const MANIFEST_BYTES_MAX: u64 = 16 << 20;

/// The files of an AOF in the order in which they are read. All of them are there.
pub fn parts(manifest: &Path) -> Result<Vec<PathBuf>, AloneError> {
    let names = read_manifest(manifest)?;
    // As in Redis: a manifest that lost its content in a crash must not pass for an empty database.
    if names.is_empty() {
        return Err(wrong(manifest, &"it names no file"));
    }
    let parts: Vec<PathBuf> = names.iter().map(|name| manifest.with_file_name(name)).collect();
    for part in &parts {
        let why = match part.metadata() {
            Ok(found) if found.is_file() => continue,
            Ok(_) => "which is no file".to_owned(),
            Err(error) => format!("which cannot be read: {error}"),
        };
        return Err(wrong(manifest, &format!("it names {}, {why}", part.display())));
    }
    Ok(parts)
}

/// The manifests in a directory, by name.
pub fn manifests(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let bytes = name.as_encoded_bytes();
        // Redis writes a new one under a name with `temp-`, which a crash leaves there (aof.c, TEMP_FILE_NAME_PREFIX).
        if bytes.ends_with(b".manifest") && !bytes.starts_with(b"temp-") {
            found.push(directory.join(&name));
        }
    }
    found.sort();
    Ok(found)
}

/// The directory of the AOF that `file` is only a part of. The names of its parts begin with that of the manifest:
/// `appendonly.aof`, which an upgrade to Redis 7 moves there, and `appendonly.aof.1.incr.aof`.
pub fn whole_of(file: &Path) -> Option<PathBuf> {
    // Links may lead into the directory, and out of it.
    let places = [std::path::absolute(file).ok(), file.canonicalize().ok()];
    places.into_iter().flatten().find_map(|place| {
        let (dir, name) = (place.parent()?, place.file_name()?.to_str()?);
        let mut ends = name.match_indices('.').map(|(at, _)| at).chain([name.len()]);
        let is_part = ends.any(|end| dir.join(format!("{}.manifest", &name[..end])).is_file());
        is_part.then(|| dir.to_owned())
    })
}

/// Names of the files in a manifest: the base, if there is one, then the increments.
fn read_manifest(path: &Path) -> Result<Vec<String>, AloneError> {
    let io = |error: io::Error| wrong(path, &error);
    let mut text = String::new();
    let file = File::open(path).map_err(io)?;
    file.take(MANIFEST_BYTES_MAX).read_to_string(&mut text).map_err(io)?;
    let (mut base, mut increments, mut newest) = (None, Vec::new(), 0);
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let entry = parse_entry(line).ok_or_else(|| wrong(path, &format!("malformed: {line}")))?;
        match entry.kind {
            'b' if base.is_none() => base = Some(entry.name),
            'i' if entry.number > newest => {
                newest = entry.number;
                increments.push(entry.name);
            }
            'h' => {}
            'b' => return Err(wrong(path, &"it names two base files")),
            _ => return Err(wrong(path, &"its increments are not in order")),
        }
    }
    Ok(base.into_iter().chain(increments).collect())
}

struct Entry {
    name: String,
    number: u64,
    kind: char,
}

/// `file <name> seq <number> type <b, h or i>`, in any order; names may be quoted.
fn parse_entry(line: &str) -> Option<Entry> {
    let mut line = line.as_bytes().to_vec();
    let mut spans = Vec::new();
    wire::resp::request::split_line(&mut line, &mut spans)?;
    let words: Vec<&str> = (spans.iter().map(|span| std::str::from_utf8(span.of(&line)).ok()))
        .collect::<Option<_>>()?;
    let value = |name: &str| {
        words
            .as_chunks()
            .0
            .iter()
            .find(|[key, _]| key.eq_ignore_ascii_case(name))
            .map(|[_, it]| *it)
    };
    let name = value("file")?;
    // Only files of that directory are meant.
    let is_plain = !name.is_empty() && !name.contains('/') && name != "..";
    let [kind @ ('b' | 'h' | 'i')] = value("type")?.chars().collect::<Vec<char>>()[..] else {
        return None;
    };
    let number = value("seq")?.parse().ok()?;
    is_plain.then(|| Entry { name: name.to_owned(), number, kind })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_names_the_files_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.manifest");
        let check = |text: &str, expect: Option<&str>| {
            std::fs::write(&path, text).unwrap();
            let found = read_manifest(&path).ok();
            let found = found.map(|names| names.join(", "));
            assert_eq!(found.as_deref(), expect, "{text}");
        };
        check(
            "# a comment\nfile b.rdb seq 1 type b\nfile \"i 1\" seq 1 type i\nfile old seq 1 type h\n\
             seq 3 file i3 type i\n",
            Some("b.rdb, i 1, i3"),
        );
        check("file i1 seq 2 type i\nfile i2 seq 1 type i\n", None);
        check("file b seq 1 type b\nfile c seq 2 type b\n", None);
        check("file ../b seq 1 type b\n", None);
        check("file b seq x type b\n", None);
        check("file b seq 1\n", None);
    }

    #[test]
    fn a_part_is_not_the_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let manifest = path("a.aof.manifest");
        let names = ["a.aof", "a.aof.1.incr.aof", "a.aof.1.base.rdb", "dump.rdb", "b.aof"];
        for name in names {
            std::fs::write(path(name), "").unwrap();
            assert_eq!(whole_of(&path(name)), None, "{name}");
        }
        std::fs::write(&manifest, "").unwrap();
        let is_part = names.map(|name| whole_of(&path(name)).is_some());
        assert_eq!(is_part, [true, true, true, false, false]);
        let link = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(path("a.aof"), link.path().join("x")).unwrap();
        assert!(whole_of(&link.path().join("x")).is_some());

        assert!(parts(&manifest).unwrap_err().to_string().contains("names no file"));
        std::fs::write(&manifest, "file a.aof seq 1 type b\n").unwrap();
        assert_eq!(parts(&manifest).unwrap(), [path("a.aof")]);
        std::fs::write(&manifest, "file a.aof seq 1 type b\nfile gone seq 1 type i\n").unwrap();
        assert!(parts(&manifest).unwrap_err().to_string().contains("gone, which cannot be read"));
    }
}
