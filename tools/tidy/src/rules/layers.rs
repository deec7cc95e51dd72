//! Layers inside a crate: a module imports from its own layer and from lower layers only.
//!
//! A large crate lists its layers in `layers.txt`, beside its `Cargo.toml`:
//!
//! ```text
//! # No circle of imports may have more lines. `cargo xtask circles` prints the largest circle.
//! circle: 5000
//! # The layers, from the lowest to the highest. A submodule is in its parent's layer unless it is listed itself.
//! data: keyspace scrub
//! turn: turn scrub::turn
//! # Upward imports that are tolerated.
//! exceptions: keyspace->turn
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use super::modules::Modules;

/// The crates that have a `layers.txt`.
const CRATES: &[&str] = &["node", "proxy", "agent", "planner", "control", "cli"];

/// The most modules in one layer. A larger layer would restrict imports too little.
const LAYER_MODULES_MAX: usize = 24;

/// The contents of a `layers.txt`.
#[derive(Default)]
struct Table<'t> {
    circle_lines_max: usize,
    /// The name and the modules of each layer, lowest layer first.
    layers: Vec<(&'t str, Vec<&'t str>)>,
    /// The importing module and the imported module, as the layers list them.
    exceptions: BTreeSet<(&'t str, &'t str)>,
}

pub(super) fn check(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    for name in CRATES {
        let folder = crate::crate_folder(name)?;
        let file = format!("{folder}/layers.txt");
        let text = fs::read_to_string(root.join(&file)).with_context(|| file.clone())?;
        let table = Table::parse(&text).context(file)?;
        let found = table.faults(&modules_of(root, name)?);
        faults.extend(found.iter().map(|fault| format!("{folder}/{fault}")));
    }
    Ok(())
}

/// Prints the largest circle of imports of each crate: its size, and the imports between its modules.
#[expect(clippy::print_stdout, reason = "the task is asked for this report")]
pub fn print_circles(root: &Path) -> Result<()> {
    for name in CRATES {
        let modules = modules_of(root, name)?;
        let circle = modules.largest_circle();
        println!("{name}: {} lines in {} modules", circle.lines, circle.members.len());
        for member in &circle.members {
            let imports = modules.0[*member].imports.keys().map(String::as_str);
            let inside: Vec<_> = imports.filter(|to| circle.members.contains(to)).collect();
            println!("    {member} -> {}", inside.join(" "));
        }
    }
    Ok(())
}

fn modules_of(root: &Path, name: &str) -> Result<Modules> {
    Ok(Modules::read(&super::read_sources(&root.join(crate::crate_folder(name)?).join("src"))?))
}

impl<'t> Table<'t> {
    fn parse(text: &'t str) -> Result<Self> {
        let mut table = Self::default();
        let mut heading = None;
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
        for word in lines.flat_map(str::split_whitespace) {
            if let Some(name) = word.strip_suffix(':') {
                heading = Some(name);
                if !matches!(name, "circle" | "exceptions") {
                    table.layers.push((name, Vec::new()));
                }
                continue;
            }
            match (heading, table.layers.last_mut()) {
                (Some("circle"), _) => {
                    table.circle_lines_max =
                        word.parse().with_context(|| format!("circle: {word}"))?;
                }
                (Some("exceptions"), _) => {
                    let pair = word.split_once("->");
                    table.exceptions.insert(pair.with_context(|| format!("{word}: write a->b"))?);
                }
                (_, Some((_, modules))) => modules.push(word),
                (_, None) => bail!("{word} is listed before the first layer"),
            }
        }
        Ok(table)
    }

    /// Each fault begins with a file name, relative to the folder of the crate.
    fn faults(&self, modules: &Modules) -> Vec<String> {
        let mut faults = self.import_faults(modules);
        let mut listed = BTreeSet::new();
        for (layer, names) in &self.layers {
            // A layer may be one folder of the same name. Then the modules in that folder count.
            let is_inside =
                |path: &&String| path.rsplit_once("::").is_some_and(|it| it.0 == *layer);
            let count = match names.as_slice() {
                [folder] if folder == layer => modules.0.keys().filter(is_inside).count(),
                _ => names.len(),
            };
            if count > LAYER_MODULES_MAX {
                faults.push(format!(
                    "layers.txt: layer {layer} lists {count} modules, at most {LAYER_MODULES_MAX}"
                ));
            }
            for name in names {
                if !listed.insert(name) {
                    faults.push(format!("layers.txt: {name} is listed twice"));
                } else if !modules.0.contains_key(*name) {
                    faults.push(format!("layers.txt: there is no module {name}"));
                }
            }
        }
        let lines = modules.largest_circle().lines;
        if lines > self.circle_lines_max {
            faults.push(format!(
                "layers.txt: a circle of imports has {lines} lines, at most {} (`cargo xtask circles` shows it)",
                self.circle_lines_max
            ));
        }
        faults
    }

    /// Modules without a layer, upward imports, and exceptions that no import needs.
    fn import_faults(&self, modules: &Modules) -> Vec<String> {
        let mut faults = Vec::new();
        let mut unused = self.exceptions.clone();
        for (name, module) in &modules.0 {
            let Some((from, own)) = self.layer_of(name) else {
                faults.push(format!("src/{}: in no layer of the crate's layers.txt", module.file));
                continue;
            };
            for (import, line) in &module.imports {
                match self.layer_of(import) {
                    Some((to, layer)) if layer > own && self.exceptions.contains(&(from, to)) => {
                        unused.remove(&(from, to));
                    }
                    Some((to, layer)) if layer > own => faults.push(format!(
                        "src/{}:{line}: {from} (layer {}) must not import {to} (layer {})",
                        module.file, self.layers[own].0, self.layers[layer].0
                    )),
                    _ => {}
                }
            }
        }
        for (from, to) in unused {
            faults.push(format!("layers.txt: no import needs the exception {from}->{to}"));
        }
        faults
    }

    /// The listed module that is `module` or its nearest parent, and the index of its layer.
    fn layer_of(&self, mut module: &str) -> Option<(&'t str, usize)> {
        loop {
            for (index, (_, names)) in self.layers.iter().enumerate() {
                if let Some(name) = names.iter().find(|name| **name == module) {
                    return Some((name, index));
                }
            }
            module = module.rsplit_once("::")?.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::modules::example;

    fn faults(table: &str) -> Vec<String> {
        let modules = example(&[
            ("data.rs", ""),
            ("data/log.rs", "\nuse crate::turn::Turn;\n"),
            ("turn.rs", "use crate::data::log;\n"),
        ]);
        Table::parse(table).unwrap().faults(&modules)
    }

    #[test]
    fn a_true_table_has_no_faults() {
        for table in [
            "circle: 3 # lines\nlow: data\nhigh: turn\n    data::log",
            "circle: 3 low: data high: turn exceptions: data->turn",
        ] {
            assert_eq!(faults(table), Vec::<String>::new(), "{table}");
        }
    }

    #[test]
    fn each_rule_finds_its_fault() {
        let crowded = format!("circle: 3 all: data turn {}", "x ".repeat(23));
        for (table, expected) in [
            ("circle: 3 low: data high: turn", "log.rs:2: data (layer low) must not import turn"),
            ("circle: 3 all: data", "src/turn.rs: in no layer"),
            ("circle: 2 all: data turn", "has 3 lines, at most 2"),
            ("circle: 3 all: data turn gone", "no module gone"),
            ("circle: 3 all: data turn top: turn", "turn is listed twice"),
            ("circle: 3 all: data turn exceptions: data->turn", "needs the exception data->turn"),
            (&crowded, "layer all lists 25 modules"),
        ] {
            let faults = faults(table);
            assert!(faults.first().is_some_and(|f| f.contains(expected)), "{table}: {faults:?}");
        }
    }

    #[test]
    fn a_malformed_table_is_an_error() {
        for table in ["data", "circle: many", "low: data exceptions: data"] {
            assert!(Table::parse(table).is_err(), "{table}");
        }
    }
}
