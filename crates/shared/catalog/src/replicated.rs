//! The forms in which Redis logs changes of search indexes, in its AOF and for its replicas.
//!
//! Every reader of such a stream uses this table: the loader of AOFs, REPLICAOF, imports and migrations.
//! Source of the names: `src/commands.h` of RediSearch, and `DropIndexCommand` in its `src/module.c`.

use crate::Args;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    /// The same arguments as this command has.
    Plain(&'static str),
    Alter,
    /// `deletes`: the documents go too, unless an option says otherwise.
    Drop {
        deletes: bool,
    },
    /// Changes something that Pollux lacks, and no key.
    Without,
}

/// The names after `FT.`. A cluster of Redis uses `_FT.` instead.
const FORMS: [(&str, Form); 17] = [
    ("ALIASADD", Form::Plain("FT.ALIASADD")),
    ("ALIASDEL", Form::Plain("FT.ALIASDEL")),
    ("ALIASUPDATE", Form::Plain("FT.ALIASUPDATE")),
    ("ALTER", Form::Alter),
    ("CREATE", Form::Plain("FT.CREATE")),
    ("DICTADD", Form::Without),
    ("DICTDEL", Form::Without),
    ("DROP", Form::Drop { deletes: true }),
    ("DROPINDEX", Form::Drop { deletes: false }),
    ("SYNUPDATE", Form::Without),
    ("_ALIASADDIFNX", Form::Plain("FT.ALIASADD")),
    ("_ALIASDELIFX", Form::Plain("FT.ALIASDEL")),
    ("_ALTERIFNX", Form::Alter),
    ("_CREATEIFNX", Form::Plain("FT.CREATE")),
    ("_DROPIFX", Form::Drop { deletes: true }),
    ("_DROPINDEXIFX", Form::Drop { deletes: false }),
    // The definition is in the module's own binary format.
    ("_RESTOREIFNX", Form::Without),
];

/// A logged command that concerns search indexes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexChange {
    /// The command of the catalog with the same effect. Empty if there is none.
    pub words: Vec<Vec<u8>>,
    /// The command also deletes the documents of the index. Otherwise it changes no key.
    pub deletes_documents: bool,
}

/// `None`: the command is not in the table.
pub fn index_change(args: &Args<'_>) -> Option<IndexChange> {
    let name = args.key(0);
    let (module, name) = name.strip_prefix(b"_").unwrap_or(name).split_at_checked(3)?;
    let is = |word: &[u8], keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
    is(module, "FT.").then_some(())?;
    let (_, form) = FORMS.iter().find(|(known, _)| is(name, known))?;
    let (mut rest, mut deletes_documents) = (args.from(1), false);
    let command = match *form {
        Form::Plain(command) => command,
        Form::Alter => {
            // An index of Pollux always has all documents.
            if rest.get(1).is_some_and(|word| is(word, "SKIPINITIALSCAN")) {
                rest.remove(1);
            }
            "FT.ALTER"
        }
        Form::Drop { deletes } => {
            // Newer releases log a removal of each document, and then `_FORCEKEEPDOCS`.
            let keeps = |word| is(word, "KEEPDOCS") || is(word, "_FORCEKEEPDOCS");
            deletes_documents =
                rest.get(1).map_or(deletes, |it| is(it, "DD") || deletes && !keeps(it));
            rest.truncate(1);
            rest.extend(deletes_documents.then_some(b"DD".as_slice()));
            "FT.DROPINDEX"
        }
        Form::Without => return Some(IndexChange { words: Vec::new(), deletes_documents }),
    };
    let words = [command.as_bytes()].into_iter().chain(rest).map(Vec::from).collect();
    Some(IndexChange { words, deletes_documents })
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    #[test]
    fn each_logged_form_becomes_a_command_of_the_catalog() {
        for (line, expect) in [
            ("ft._createifnx i SCHEMA t TAG", Some("FT.CREATE i SCHEMA t TAG")),
            (
                "_FT._ALTERIFNX i SKIPINITIALSCAN SCHEMA ADD u TAG",
                Some("FT.ALTER i SCHEMA ADD u TAG"),
            ),
            ("FT._DROPINDEXIFX dd", Some("FT.DROPINDEX dd")),
            ("FT._DROPINDEXIFX i dd", Some("FT.DROPINDEX i DD")),
            ("_FT._DROPINDEXIFX i _FORCEKEEPDOCS", Some("FT.DROPINDEX i")),
            ("FT._DROPIFX i", Some("FT.DROPINDEX i DD")),
            ("FT._DROPIFX i KEEPDOCS", Some("FT.DROPINDEX i")),
            ("FT.SYNUPDATE i g a b", Some("")),
            ("FT.SUGADD key text 1", None),
            ("XX.CREATE i", None),
        ] {
            let (mut bytes, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut bytes, &mut spans).unwrap();
            let change = index_change(&Args::new(&bytes, &spans));
            let words = change.as_ref().map(|it| String::from_utf8(it.words.join(&b' ')).unwrap());
            assert_eq!(words.as_deref(), expect, "{line}");
            let deletes = change.is_some_and(|it| it.deletes_documents);
            assert_eq!(deletes, expect.is_some_and(|it| it.ends_with("DD")), "{line}");
        }
    }
}
