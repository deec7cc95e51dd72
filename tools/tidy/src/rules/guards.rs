//! Checks that the guards in the last column of SPECIFICATION.md exist.
//!
//! | guard | must exist |
//! |---|---|
//! | `node::it WORD` | a test in `crates/data/node/tests/it` whose path contains the word, as `cargo test` filters |
//! | `node WORD`, `node::WORD` | such a test in `crates/data/node/src` |
//! | `e2e::WORD` | short for `pollux::it e2e::WORD` |
//! | `cargo xtask TASK` | the task |
//! | `tests/PATH` | the file |
//!
//! Text in parentheses is a remark, and is not checked.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::modules::{is_in_name, path_of};

pub(super) fn check(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    let read = |file: &'static str| fs::read_to_string(root.join(file)).context(file);
    let (text, tasks) = (read("SPECIFICATION.md")?, read("tools/xtask/src/main.rs")?);
    let mut tests_by_folder = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        for guard in guards(line) {
            let exists = if let Some(call) = guard.strip_prefix("cargo xtask ") {
                let task = call.split(' ').next().unwrap_or_default().replace('-', "");
                tasks.lines().any(|line| is_variant(line, &task))
            } else if guard.starts_with("tests/") {
                root.join(guard.split(' ').next().unwrap_or_default()).is_file()
            } else {
                let (folder, filter) = folder_and_filter(guard);
                if !tests_by_folder.contains_key(&folder) {
                    let files = super::read_sources(&root.join(&folder))?;
                    let tests = files.iter().flat_map(|(file, text)| tests_in(file, text));
                    tests_by_folder.insert(folder.clone(), tests.collect::<Vec<_>>());
                }
                tests_by_folder[&folder].iter().any(|test| test.contains(filter))
            };
            if !exists {
                faults.push(format!("SPECIFICATION.md:{}: there is no guard `{guard}`", index + 1));
            }
        }
    }
    Ok(())
}

/// Whether a line of `main.rs` runs the variant of `Task` that has this name, in any case.
fn is_variant(line: &str, task: &str) -> bool {
    let variant = line.trim().strip_prefix("Task::").and_then(|rest| rest.split(['(', ' ']).next());
    variant.is_some_and(|variant| variant.eq_ignore_ascii_case(task))
}

/// The quoted texts in the last cell of a table row, except those in parentheses.
fn guards(line: &str) -> impl Iterator<Item = &str> {
    let cell = line.strip_suffix('|').and_then(|row| row.rsplit('|').next()).unwrap_or_default();
    let outside_parentheses = cell.split(['(', ')']).step_by(2);
    outside_parentheses.flat_map(|text| text.split('`').skip(1).step_by(2))
}

/// The folder of the test program that a guard names, and the filter for its tests.
fn folder_and_filter(guard: &str) -> (String, &str) {
    if guard.starts_with("e2e::") {
        return ("crates/bin/cli/tests/it".to_owned(), guard);
    }
    let (package, rest) = guard.split_at(guard.find([' ', ':']).unwrap_or(guard.len()));
    let name = if package == "pollux" { "cli" } else { package };
    // A crate that does not exist has no tests.
    let folder = crate::crate_folder(name).unwrap_or_else(|_| format!("crates/{name}"));
    match rest.split_once(' ').unwrap_or((rest, "")) {
        ("::it", filter) => (format!("{folder}/tests/it"), filter),
        _ => (format!("{folder}/src"), rest.trim_start_matches([' ', ':'])),
    }
}

/// The full path of each test in a file. Relies on rustfmt's indentation for inline modules.
fn tests_in(file: &str, text: &str) -> Vec<String> {
    let mut tests = Vec::new();
    let (mut inline_module, mut is_test) = (None, false);
    for line in text.lines() {
        let code = line.trim_start();
        if let Some(name) = line.strip_suffix(" {").and_then(|start| start.split_once("mod ")) {
            inline_module = Some(name.1);
        } else if line == "}" {
            inline_module = None;
        } else if code == "#[test]" || code.starts_with("#[tokio::test") {
            is_test = true;
        } else if is_test && let Some((_, signature)) = code.split_once("fn ") {
            let mut path = path_of(file);
            path.extend(inline_module);
            path.extend(signature.split(|c| !is_in_name(c)).next());
            tests.push(path.join("::"));
            is_test = false;
        }
    }
    tests
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guards_name_a_folder_and_a_filter() {
        let row = "| `SET` works | `store::it`, `pollux::it a` (`kill -9`); `e2e::b`, `lua c`, `net::d::e` |";
        let found: Vec<_> = guards(row).map(folder_and_filter).collect();
        let expected = [
            ("crates/data/store/tests/it", ""),
            ("crates/bin/cli/tests/it", "a"),
            ("crates/bin/cli/tests/it", "e2e::b"),
            ("crates/data/lua/src", "c"),
            ("crates/data/net/src", "d::e"),
        ];
        assert_eq!(found, expected.map(|(folder, filter)| (folder.to_owned(), filter)));
        assert_eq!(guards("No `table` here.").count(), 0);
    }

    #[test]
    fn tests_are_listed_with_their_paths() {
        let text = "fn a() {}\nmod tests {\n    #[test]\n    fn b() {}\n    fn c() {}\n}\n\
                    #[tokio::test]\nasync fn d() {}\n";
        assert_eq!(tests_in("x/mod.rs", text), ["x::tests::b", "x::d"]);
    }
}
