//! The layers of `crates/kernel`: a module imports from its own layer and from those below.
//!
//! The file `turn.rs` of a module (`scrub/turn.rs`) is what the executor does for it in a turn, and belongs to the layer
//! `turn`. Tests import what they want.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

const FOLDER: &str = "crates/kernel/src/";

/// From the lowest to the highest. A module inside of another one is in its layer, unless it is listed itself.
const LAYERS: &[(&str, &[&str])] = &[
    // Knows settings, clocks, sockets and files, but no key and no client.
    (
        "settings",
        &[
            "barrier",
            "boot",
            "clock",
            "config",
            "defrag",
            "disk",
            "journal",
            "latency",
            "limits",
            "listeners",
            "oom",
            "pacer",
            "refusals",
            "slowlog",
            "stats",
            "stop",
            "stopper",
        ],
    ),
    // The data, and how its changes are written down.
    (
        "keyspace",
        &[
            "cuts",
            "keyspace",
            "scrub",
            "interop::backlog",
            "interop::quote",
            "interop::stream",
            "interop::translate",
        ],
    ),
    // What a node is besides its data: clients, their users, images, links to other nodes.
    (
        "node",
        &[
            "access",
            "blocking",
            "client",
            "client_list",
            "departure",
            "eviction",
            "handler",
            "info",
            "input",
            "instance",
            "interop",
            "metrics",
            "migrations",
            "monitor",
            "moves",
            "node",
            "persist",
            "pubsub",
            "removals",
            "replicate",
            "script",
            "sharding",
            "top_keys",
            "tracking",
            "users",
        ],
    ),
    // The commands, and what decides whether and how they run.
    (
        "commands",
        &["admit", "batch", "command", "eviction::room", "execute", "script::busy", "script::run"],
    ),
    ("turn", &["turn", "expiry", "housekeep"]),
    // A process that is a node, alone or of an instance.
    ("process", &["alone", "member"]),
];

/// Imports upwards that are still there, from one module to another.
const EXCEPTIONS: &[(&str, &str)] =
    &[("replicate", "admit"), ("replicate", "command"), ("replicate", "turn")];

pub(super) fn check(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    let mut sources = Vec::new();
    super::collect(&root.join(FOLDER), "rs", &mut sources)?;
    let mut files = Vec::new();
    for path in &sources {
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        let name = path.strip_prefix(root).unwrap_or(path).to_string_lossy().into_owned();
        files.push((name, text));
    }
    let tests: Vec<Vec<&str>> =
        files.iter().flat_map(|(name, text)| test_modules(&module_of(name), text)).collect();
    let mut needed = BTreeSet::new();
    for (name, text) in &files {
        let module = module_of(name);
        if !module.is_empty() && !tests.iter().any(|test| module.starts_with(test)) {
            check_module(name, &module, text, &mut needed, faults);
        }
    }
    for (from, to) in EXCEPTIONS {
        if !needed.contains(&((*from).to_owned(), (*to).to_owned())) {
            faults.push(format!(
                "xtask/src/tidy/layers.rs: {from} imports {to} no more: remove the exception"
            ));
        }
    }
    Ok(())
}

/// `crates/kernel/src/command/mod.rs` as `["command"]`; the root of the crate is empty.
fn module_of(name: &str) -> Vec<&str> {
    let name = name.trim_start_matches(FOLDER).trim_end_matches(".rs").trim_end_matches("/mod");
    if name == "lib" { Vec::new() } else { name.split('/').collect() }
}

/// Modules in files of their own that are compiled for tests only.
fn test_modules<'t>(module: &[&'t str], text: &'t str) -> Vec<Vec<&'t str>> {
    let lines = text.lines().zip(text.lines().skip(1));
    let names = lines.filter(|(line, _)| *line == "#[cfg(test)]").filter_map(|(_, next)| {
        next.trim_start_matches("pub(crate) ").strip_prefix("mod ")?.strip_suffix(';')
    });
    names.map(|name| module.iter().copied().chain([name]).collect()).collect()
}

/// Notes each import upwards: as a fault, or in `needed` when it is an exception.
fn check_module(
    name: &str,
    module: &[&str],
    text: &str,
    needed: &mut BTreeSet<(String, String)>,
    faults: &mut Vec<String>,
) {
    let Some((from, own)) = layer_of(module) else {
        faults.push(format!("{name}: in no layer of xtask/src/tidy/layers.rs"));
        return;
    };
    let code = shipped_code(text);
    for (line, path) in imports(module, &code) {
        let Some((to, layer)) = layer_of(&path).filter(|(_, layer)| *layer > own) else { continue };
        if EXCEPTIONS.contains(&(from.as_str(), to.as_str())) {
            needed.insert((from.clone(), to));
            continue;
        }
        let (own, layer) = (LAYERS[own].0, LAYERS[layer].0);
        faults.push(format!(
            "{name}:{line}: {from} (layer {own}) must not import {to} (layer {layer})"
        ));
    }
}

/// The listed module that `path` leads to or into, and the place of its layer.
fn layer_of(path: &[&str]) -> Option<(String, usize)> {
    let find = |name: &str| LAYERS.iter().position(|(_, modules)| modules.contains(&name));
    if let Some(at) = path.iter().skip(1).position(|name| *name == "turn") {
        return Some((path[..at + 2].join("::"), find("turn")?));
    }
    (1..=path.len()).rev().find_map(|length| {
        let name = path[..length].join("::");
        find(&name).map(|layer| (name, layer))
    })
}

/// The text without comments and without items for tests; each line keeps its number.
fn shipped_code(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    // How far the item for tests is indented that is being left out.
    let mut test_item = None;
    for line in text.lines() {
        let words = line.split("//").next().unwrap_or_default().trim_end();
        let indentation = words.len() - words.trim_start().len();
        let words = words.trim_start();
        if test_item.is_none() && words == "#[cfg(test)]" {
            test_item = Some(indentation);
        } else if test_item.is_none() {
            code.push_str(words);
        } else if test_item == Some(indentation) && !words.starts_with("#[") {
            let is_end = words.starts_with('}') || words.ends_with([';', ',']);
            test_item = test_item.filter(|_| !is_end);
        }
        code.push('\n');
    }
    code
}

/// Paths from the root of the crate that stand in the code, each with its line.
fn imports<'t>(module: &[&'t str], code: &'t str) -> Vec<(usize, Vec<&'t str>)> {
    let mut found = Vec::new();
    let mut note = |at: usize, text: &'t str, mut path: Vec<&'t str>| {
        let is_word = |before: char| before.is_alphanumeric() || before == '_';
        if code[..at].ends_with(is_word) {
            return;
        }
        let line = code[..at].matches('\n').count() + 1;
        let mut paths = Vec::new();
        read_paths(text, &mut path, &mut paths);
        found.extend(paths.into_iter().map(|path| (line, path)));
    };
    for (at, prefix) in code.match_indices("crate::") {
        note(at, &code[at + prefix.len()..], Vec::new());
    }
    for (at, prefix) in code.match_indices("super::") {
        let text = code[at..].trim_start_matches(prefix);
        let levels = (code.len() - at - text.len()) / prefix.len();
        if let Some(rest) = module.len().checked_sub(levels)
            && !code[..at].ends_with(prefix)
        {
            note(at, text, module[..rest].to_vec());
        }
    }
    // What stands in a module of its own.
    for (at, prefix) in code.match_indices("use ") {
        let text = &code[at + prefix.len()..];
        if !text.starts_with("crate::") && !text.starts_with("super::") {
            note(at, text, module.to_vec());
        }
    }
    found
}

/// Reads what may follow a `::`: a name, or several in braces, each with what follows it. Returns the rest of the text.
fn read_paths<'t>(
    text: &'t str,
    path: &mut Vec<&'t str>,
    found: &mut Vec<Vec<&'t str>>,
) -> &'t str {
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = rest.trim_start_matches([' ', '\n', ',']);
            if rest.is_empty() || rest.starts_with('}') {
                return rest.strip_prefix('}').unwrap_or(rest);
            }
            rest = read_paths(rest, path, found);
            // `*`, or another name for it.
            rest = &rest[rest.find([',', '}']).unwrap_or(rest.len())..];
        }
    }
    let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
    let (name, rest) = text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len()));
    path.push(name);
    let rest = match rest.strip_prefix("::") {
        Some(rest) => read_paths(rest, path, found),
        None => {
            found.push(path.clone());
            rest
        }
    };
    path.pop();
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(name: &str, text: &str) -> Vec<String> {
        let (mut needed, mut faults) = (BTreeSet::new(), Vec::new());
        let name = format!("{FOLDER}{name}");
        check_module(&name, &module_of(&name), text, &mut needed, &mut faults);
        faults
    }

    #[test]
    fn imports_upwards_are_found() {
        for (name, text, expect) in [
            ("keyspace.rs", "use crate::node::Node;\n", "src/keyspace.rs:1: keyspace"),
            ("keyspace/log.rs", "\nuse crate::{clock, client::Session};\n", "log.rs:2: keyspace"),
            (
                "keyspace/log.rs",
                "fn a() {\n    super::super::turn::b();\n}\n",
                "log.rs:2: keyspace",
            ),
            ("client.rs", "use crate::{\n    clock,\n    batch::Batch,\n};\n", "import batch"),
            ("script/cache.rs", "use super::{Kind, run};\n", "import script::run"),
            ("script/mod.rs", "pub use run::Run;\n", "import script::run"),
            ("scrub.rs", "use turn::Round;\n", "import scrub::turn"),
            ("command/mod.rs", "use crate::alone::Alone;\n", "(layer process)"),
            ("new.rs", "", "in no layer"),
        ] {
            let faults = faults(name, text);
            assert!(faults.len() == 1 && faults[0].contains(expect), "{name}: {faults:?}");
        }
    }

    #[test]
    fn other_imports_are_free() {
        for (name, text) in [
            ("node.rs", "use crate::keyspace::Keyspace;\nuse crate::client::Session;\n"),
            ("scrub/turn.rs", "use super::{Round, Scrub};\nuse crate::turn::Executor;\n"),
            (
                "keyspace.rs",
                "// See crate::turn.\nuse store::Store;\nconst A: &str = crate::VERSION;\n",
            ),
            ("keyspace.rs", "#[cfg(test)]\nmod tests {\n    use crate::node::Node;\n}\n"),
            ("clock.rs", "fn a() {\n    #[cfg(test)]\n    crate::turn::b();\n    c();\n}\n"),
        ] {
            assert_eq!(faults(name, text), Vec::<String>::new(), "{name}");
        }
    }

    #[test]
    fn code_behind_an_item_for_tests_counts() {
        let text =
            "#[cfg(test)]\n#[derive(Debug)]\nstruct A {\n    b: u8,\n}\nuse crate::node::Node;\n";
        assert!(faults("keyspace.rs", text)[0].contains("keyspace.rs:6:"));
        let tests = test_modules(&["persist"], "mod a;\n#[cfg(test)]\nmod faults;\n");
        assert_eq!(tests, [["persist", "faults"]]);
    }
}
