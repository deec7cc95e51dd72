//! Names of figures, as numbers on disk.
//!
//! The file `names` has one name a line, after a line with the format. A name keeps its line for good, so that blocks of former versions
//! stay readable.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::Path;

use crate::block::Key;

const FILE: &str = "names";
/// Another first line: another format, of which this version knows nothing.
const FORMAT: &str = "pollux figures 1";
/// Lines that fit into a key.
const COUNT_MAX: usize = 1 << 15;

/// How the numbers of short steps make that of a longer one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Their sum: for increases.
    Sum,
    /// Their mean; the highest is kept as well.
    Mean,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Name {
    pub text: String,
    pub rule: Rule,
}

#[derive(Debug)]
pub(crate) struct Names {
    /// Of the names of the caller, in their order.
    keys: Vec<Key>,
    /// By line. `None`: this version does not use the name.
    rules: Vec<Option<Rule>>,
}

impl Names {
    /// An error of the kind `InvalidData`: the file is there, and cannot be used.
    pub(crate) fn open(dir: &Path, names: &[Name]) -> io::Result<Names> {
        let file = dir.join(FILE);
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => FORMAT.to_owned() + "\n",
            text => text?,
        };
        let wrong = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
        let known = text.strip_prefix(FORMAT).and_then(|rest| rest.strip_prefix('\n'));
        let known = known.ok_or_else(|| wrong("the names of its figures cannot be read"))?;
        let mut lines: Vec<&str> = known.lines().collect();
        let mut places: HashMap<&str, usize> =
            lines.iter().enumerate().map(|(place, line)| (*line, place)).collect();
        let before = lines.len();
        let mut keys = Vec::with_capacity(names.len());
        for name in names {
            let place = *places.entry(&name.text).or_insert_with(|| {
                lines.push(&name.text);
                lines.len() - 1
            });
            let key = Key::try_from(2 * place).ok().filter(|_| place < COUNT_MAX);
            keys.push(key.ok_or_else(|| wrong("it has too many names"))?);
        }
        let mut rules = vec![None; lines.len()];
        for (key, name) in keys.iter().zip(names) {
            rules[usize::from(*key / 2)] = Some(name.rule);
        }
        if lines.len() > before || !file.exists() {
            base::file::replace(&file, format!("{FORMAT}\n{}\n", lines.join("\n")).as_bytes())?;
        }
        Ok(Names { keys, rules })
    }

    /// Whether there is such a file.
    pub(crate) fn are_in(dir: &Path) -> bool {
        dir.join(FILE).exists()
    }

    /// The keys of all names, in their order.
    pub(crate) fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub(crate) fn rule(&self, key: Key) -> Option<Rule> {
        self.rules.get(usize::from(key / 2)).copied().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(texts: &[&str]) -> Vec<Name> {
        let name = |text: &&str| Name { text: (*text).to_owned(), rule: Rule::Sum };
        texts.iter().map(name).collect()
    }

    #[test]
    fn a_name_keeps_its_key() {
        let dir = tempfile::tempdir().unwrap();
        let open = |texts: &[&str]| Names::open(dir.path(), &names(texts)).unwrap();
        assert_eq!(open(&["a", "b"]).keys(), [0, 2]);
        let later = open(&["c", "b"]);
        assert_eq!(later.keys(), [4, 2]);
        let rules = [0, 1, 2, 3, 4, 6].map(|key| later.rule(key).is_some());
        assert_eq!(rules, [false, false, true, true, true, false]);
        assert_eq!(open(&["a", "b", "c"]).keys(), [0, 2, 4]);
    }

    #[test]
    fn the_file_of_another_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE), "pollux figures 10\na\n").unwrap();
        let error = Names::open(dir.path(), &names(&["a"])).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
