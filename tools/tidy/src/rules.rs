//! Style that can be executed: what rustfmt and clippy do not check.

mod documents;
mod features;
mod guards;
pub(crate) mod layers;
mod modules;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

const FILE_LINES_MAX: usize = 800;

/// Which crate of ours may import which: the architecture, as a table. Dev-dependencies are free.
const IMPORTS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("machine", &["base"]),
    ("net", &["base"]),
    ("wire", &["base"]),
    ("catalog", &["base", "wire"]),
    ("acl", &["base", "catalog", "wire"]),
    ("json", &["base", "wire"]),
    ("store", &["base", "wire", "json"]),
    ("search", &["base", "wire", "catalog", "json", "store"]),
    ("allocator", &["store"]),
    ("merge", &["base", "wire", "json", "store"]),
    ("binlog", &["base", "machine", "wire"]),
    ("lua", &["base", "wire"]),
    ("image", &["base", "wire", "json", "store"]),
    ("mastership", &["base"]),
    ("transactions", &["base"]),
    ("cache", &["base"]),
    ("feed", &["base", "wire", "protocol", "json", "binlog", "transactions"]),
    ("trust", &["base"]),
    ("protocol", &["base", "wire"]),
    ("dial", &["base", "wire", "protocol", "trust"]),
    ("remote", &["base", "protocol", "net", "wire"]),
    ("replication", &["base", "protocol", "net", "wire", "binlog", "mastership", "trust"]),
    (
        "node",
        &[
            "base",
            "machine",
            "protocol",
            "net",
            "wire",
            "catalog",
            "acl",
            "json",
            "store",
            "search",
            "image",
            "merge",
            "binlog",
            "lua",
            "mastership",
            "feed",
            "transactions",
            "cache",
            "trust",
            "remote",
            "replication",
        ],
    ),
    (
        "proxy",
        &[
            "base",
            "protocol",
            "net",
            "wire",
            "catalog",
            "acl",
            "lua",
            "transactions",
            "cache",
            "trust",
        ],
    ),
    ("api", &["base", "protocol", "trust"]),
    ("planner", &["base", "protocol", "catalog", "acl", "api", "trust"]),
    ("metrics", &["base", "wire"]),
    ("console", &[]),
    ("programs", &["base", "api"]),
    ("perimeter", &["trust"]),
    ("gateway", &["base", "dial", "protocol", "wire", "trust", "perimeter"]),
    ("alarms", &["base", "api", "planner", "trust", "perimeter"]),
    ("auth", &["base", "api", "planner", "perimeter"]),
    ("browser", &["base", "dial", "protocol", "wire", "catalog", "api", "planner", "trust"]),
    ("discovery", &["base", "wire", "api", "planner", "perimeter"]),
    (
        "control",
        &[
            "base",
            "machine",
            "protocol",
            "wire",
            "catalog",
            "acl",
            "api",
            "planner",
            "trust",
            "metrics",
            "console",
            "perimeter",
            "alarms",
            "auth",
            "browser",
            "discovery",
            "programs",
            "gateway",
        ],
    ),
    ("agent", &["base", "dial", "machine", "net", "protocol", "api", "programs", "wire", "trust"]),
    (
        "transfer",
        &[
            "base", "protocol", "wire", "json", "store", "image", "binlog", "api", "trust",
            "catalog", "net", "remote", "machine", "search",
        ],
    ),
    ("channel", &["base", "protocol", "wire", "merge", "api", "trust", "gateway", "transfer"]),
    // The binary starts every role, so it alone sees both planes.
    (
        "cli",
        &[
            "base",
            "protocol",
            "wire",
            "acl",
            "json",
            "store",
            "binlog",
            "api",
            "planner",
            "node",
            "proxy",
            "control",
            "agent",
            "programs",
            "trust",
            "transfer",
            "channel",
            "remote",
            "machine",
            "allocator",
        ],
    ),
    ("operator", &["base", "api"]),
    ("fleet", &["base", "api"]),
    ("testkit", &["base", "net", "wire", "catalog", "binlog", "trust"]),
    ("workspace-hack", &[]),
];

/// The data plane has its own loop; an async runtime in it would hide who runs when.
const NO_TOKIO: &[&str] = &[
    "base",
    "machine",
    "net",
    "wire",
    "catalog",
    "acl",
    "json",
    "store",
    "search",
    "merge",
    "image",
    "binlog",
    "lua",
    "mastership",
    "feed",
    "transactions",
    "cache",
    "trust",
    "protocol",
    "remote",
    "replication",
    "node",
    "proxy",
    "planner",
];

/// Where `unsafe` may stand; each of these has its model test beside it.
const UNSAFE_FILES: &[&str] = &[
    "crates/data/store/src/dict/",
    "crates/data/store/src/memory",
    "crates/shared/wire/src/thin",
    "crates/shared/wire/src/vector/",
    "crates/data/net/src/filter",
    "crates/data/net/src/gather",
    "crates/data/net/src/urgency",
    "crates/data/net/src/uring",
    "crates/data/lua/src/ffi",
    "crates/data/lua/src/heap",
    "crates/data/lua/src/stack",
    "crates/data/lua/src/sandbox",
    "crates/data/lua/src/protect",
];

/// Words that the project avoids, each with its replacement. Texts that clients see keep Redis' words.
const BANNED_WORDS: &[(&str, &str)] = &[
    ("daemon", "agent"),
    ("orchestrator", "controller"),
    ("standby node", "replica"),
    ("todo!", "an issue"),
];

const FILE_NAMES_BANNED: &[&str] =
    &["utils.rs", "util.rs", "common.rs", "helpers.rs", "helper.rs", "manager.rs", "misc.rs"];

/// Fails with a list of all faults in the tree.
pub fn run(root: &Path) -> Result<()> {
    let mut faults = Vec::new();
    check_imports(root, &mut faults)?;
    features::check(root, &mut faults)?;
    layers::check(root, &mut faults)?;
    guards::check(root, &mut faults)?;
    for folder in ["crates", "tests", "tools"] {
        for (file, text) in read_sources(&root.join(folder))? {
            check_source(&format!("{folder}/{file}"), &text, &mut faults);
        }
    }
    documents::check(root, &mut faults)?;
    if faults.is_empty() {
        return Ok(());
    }
    bail!("{} faults\n{}", faults.len(), faults.join("\n"))
}

fn check_imports(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    for folder in crate::crate_folders()? {
        let name = folder.rsplit('/').next().unwrap_or_default();
        let manifest = fs::read_to_string(root.join(&folder).join("Cargo.toml"))
            .with_context(|| format!("crate {name} has no manifest"))?;
        let Some((_, allowed)) = IMPORTS.iter().find(|(known, _)| *known == name) else {
            faults.push(format!("{folder}: not in the import table of tools/tidy/src/rules.rs"));
            continue;
        };
        for dependency in dependencies(&manifest) {
            let ours = IMPORTS.iter().any(|(known, _)| *known == dependency);
            if ours && !allowed.contains(&dependency.as_str()) {
                faults.push(format!("{folder}: must not import {dependency}"));
            }
            let runtime = dependency == "tokio" || dependency == "openraft" || dependency == "axum";
            if runtime && NO_TOKIO.contains(&name) {
                faults.push(format!("{folder}: must not link {dependency}"));
            }
        }
    }
    Ok(())
}

/// Names under `[dependencies]`, but for optional ones: those are a feature's, off unless asked for.
fn dependencies(manifest: &str) -> Vec<String> {
    let mut inside = false;
    let mut names = Vec::new();
    for line in manifest.lines().map(str::trim) {
        if line.starts_with('[') {
            inside = line == "[dependencies]";
        } else if inside
            && !line.is_empty()
            && !line.starts_with('#')
            && !line.contains("optional = true")
        {
            names.push(line.split(['.', '=', ' ']).next().unwrap_or_default().to_owned());
        }
    }
    names
}

fn check_source(name: &str, text: &str, faults: &mut Vec<String>) {
    let lines = text.lines().count();
    if lines > FILE_LINES_MAX && !text.starts_with("//! table:") {
        faults
            .push(format!("{name}: {lines} lines, at most {FILE_LINES_MAX} unless it is a table"));
    }
    if !text.starts_with("//!") && !name.ends_with("/tests.rs") {
        faults.push(format!("{name}: does not say in a //! what it is"));
    }
    if FILE_NAMES_BANNED.iter().any(|banned| name.ends_with(&format!("/{banned}"))) {
        faults.push(format!("{name}: name the thing that it holds"));
    }
    let may_be_unsafe = UNSAFE_FILES.iter().any(|prefix| name.starts_with(prefix));
    for (number, line) in text.lines().enumerate() {
        let place = || format!("{name}:{}", number + 1);
        let code = line.split("//").next().unwrap_or_default();
        if !may_be_unsafe
            && (code.contains("unsafe {")
                || code.contains("unsafe impl")
                || code.contains("unsafe fn"))
            && !name.ends_with("tools/tidy/src/rules.rs")
        {
            faults.push(format!("{}: unsafe code outside of the listed modules", place()));
        }
        if !name.starts_with("tools/") || name.starts_with("tools/testkit/") {
            for (banned, better) in BANNED_WORDS {
                if line.to_lowercase().contains(banned) && !line.contains('"') {
                    faults.push(format!("{}: `{banned}`: say {better}", place()));
                }
            }
        }
    }
}

/// The path relative to `folder`, and the text, of each Rust file below `folder`.
fn read_sources(folder: &Path) -> Result<Vec<(String, String)>> {
    let mut paths = Vec::new();
    collect(folder, "rs", &mut paths)?;
    let read = |path: &PathBuf| {
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        Ok((path.strip_prefix(folder)?.to_string_lossy().into_owned(), text))
    };
    paths.iter().map(read).collect()
}

fn collect(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) -> Result<()> {
    if !folder.try_exists()? {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, extension, found)?;
        } else if path.extension().is_some_and(|e| e == extension) {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_tidy() {
        run(&crate::root()).unwrap();
    }

    #[test]
    fn faults_are_found() {
        let check = |name: &str, text: &str, expect: &str| {
            let mut faults = Vec::new();
            check_source(name, text, &mut faults);
            assert!(faults.iter().any(|f| f.contains(expect)), "{name}: {faults:?}");
        };
        check("crates/data/net/src/a.rs", "fn a() {}\n", "what it is");
        check("crates/data/net/src/a.rs", "//! A.\nfn a() { unsafe { b() } }\n", "a.rs:2: unsafe");
        check("crates/data/net/src/utils.rs", "//! A.\n", "name the thing");
        check("crates/data/net/src/a.rs", &format!("//! A.\n{}", "\n".repeat(900)), "901 lines");
        let names = dependencies(
            "[dependencies]\nbase.workspace = true\ntokio = { optional = true }\n[dev-dependencies]\nnet.workspace = true\n",
        );
        assert_eq!(names, ["base"]);
    }
}
