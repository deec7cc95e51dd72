//! The modules of a crate and the imports between them, read from the source text.
//!
//! A module is a file. Any path in the code counts as an import, and so does a re-export.
//! Tests and the root of the crate are left out.

use std::collections::{BTreeMap, BTreeSet};

/// The modules of one crate, by path: `command::keys`.
pub(super) struct Modules(pub(super) BTreeMap<String, Module>);

pub(super) struct Module {
    /// The path relative to the crate's `src`.
    pub(super) file: String,
    /// The number of lines, without the tests at the end of the file.
    lines: usize,
    /// Each imported module, with the first line that imports it.
    pub(super) imports: BTreeMap<String, usize>,
}

/// Modules that all import each other, directly or indirectly.
#[derive(Default)]
pub(super) struct Circle<'m> {
    pub(super) lines: usize,
    pub(super) members: BTreeSet<&'m str>,
}

impl Modules {
    /// `files` holds the path relative to `src`, and the text, of each source file.
    pub(super) fn read(files: &[(String, String)]) -> Self {
        let tests: Vec<_> =
            files.iter().flat_map(|(file, text)| test_modules(&path_of(file), text)).collect();
        let shipped: BTreeMap<_, _> = files
            .iter()
            .map(|(file, text)| (path_of(file), (file, text)))
            .filter(|(path, _)| !path.is_empty() && !tests.iter().any(|t| path.starts_with(t)))
            .collect();
        let mut modules = BTreeMap::new();
        for (path, (file, text)) in &shipped {
            let code = shipped_code(text);
            let mut imports = BTreeMap::new();
            for (line, mut target) in paths_in(path, &code) {
                while !shipped.contains_key(&target) && target.pop().is_some() {}
                if !target.is_empty() && target != *path {
                    imports.entry(target.join("::")).or_insert(line);
                }
            }
            let before_tests = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
            let lines = before_tests.lines().count();
            modules.insert(path.join("::"), Module { file: (*file).clone(), lines, imports });
        }
        Self(modules)
    }

    /// The circle with the most lines. It is empty if all imports go one way.
    pub(super) fn largest_circle(&self) -> Circle<'_> {
        let reachable: BTreeMap<&str, _> =
            self.0.keys().map(|name| (name.as_str(), self.reachable_from(name))).collect();
        let circles = reachable.iter().map(|(name, targets)| {
            let members: BTreeSet<&str> =
                targets.iter().copied().filter(|other| reachable[other].contains(name)).collect();
            Circle { lines: members.iter().map(|member| self.0[*member].lines).sum(), members }
        });
        circles.max_by_key(|circle| circle.lines).unwrap_or_default()
    }

    fn reachable_from(&self, start: &str) -> BTreeSet<&str> {
        let mut reached = BTreeSet::new();
        let mut pending = vec![start];
        while let Some(name) = pending.pop() {
            for target in self.0[name].imports.keys() {
                if reached.insert(target.as_str()) {
                    pending.push(target);
                }
            }
        }
        reached
    }
}

/// `command/mod.rs` as `["command"]`. The root of the crate has the empty path.
pub(super) fn path_of(file: &str) -> Vec<&str> {
    let name = file.trim_end_matches(".rs").trim_end_matches("/mod");
    if name == "lib" || name == "main" { Vec::new() } else { name.split('/').collect() }
}

/// The files that `module` declares with `#[cfg(test)] mod name;`.
fn test_modules<'t>(module: &[&'t str], text: &'t str) -> Vec<Vec<&'t str>> {
    let lines = text.lines().zip(text.lines().skip(1));
    let names = lines
        .filter(|(line, _)| *line == "#[cfg(test)]")
        .filter_map(|(_, next)| next.split_once("mod ")?.1.strip_suffix(';'));
    names.map(|name| module.iter().copied().chain([name]).collect()).collect()
}

/// The text without comments and `#[cfg(test)]` items. Each line keeps its number.
fn shipped_code(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    // The indentation of the test item that is being skipped.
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

/// Every path in the code of `module`, with its line, resolved from the root of the crate.
/// A path into another crate, or to a local item, comes out as a path inside `module`.
fn paths_in<'t>(module: &[&'t str], code: &'t str) -> Vec<(usize, Vec<&'t str>)> {
    let mut found = Vec::new();
    let (mut rest, mut line, mut counted) = (code, 1, 0);
    while let Some(colons) = rest.find("::") {
        let start = rest[..colons].trim_end_matches(is_in_name).len();
        let offset = code.len() - rest.len() + start;
        line += code[counted..offset].matches('\n').count();
        counted = offset;
        let mut paths = Vec::new();
        rest = read_paths(&rest[start..], &mut Vec::new(), &mut paths);
        for path in paths {
            let mut resolved = module.to_vec();
            for name in path {
                match name {
                    "crate" => resolved.clear(),
                    "super" => resolved.truncate(resolved.len().saturating_sub(1)),
                    "self" => {}
                    _ => resolved.push(name),
                }
            }
            found.push((line, resolved));
        }
    }
    found
}

pub(super) fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Reads a path, or a tree of paths in braces, into `found`. Returns the rest of the text.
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
            // Skips `*` and `as Name`.
            rest = &rest[rest.find([',', '}']).unwrap_or(rest.len())..];
        }
    }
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
pub(super) fn example(files: &[(&str, &str)]) -> Modules {
    let owned = files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned()));
    Modules::read(&owned.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_are_found_with_their_lines() {
        for (text, expected) in [
            ("use crate::low::Thing;\n", "low:1"),
            (
                "\nuse crate::{\n    a::{self, sibling::X as Y},\n    low,\n};\n",
                "a:2 a::sibling:2 low:2",
            ),
            ("fn f() {\n    super::super::low::g();\n}\n", "low:2"),
            ("use super::*;\n", "a:1"),
            ("pub use child::Thing;\n", "a::b::child:1"),
            ("fn f() {\n    Vec::<self::child::Thing>::new();\n}\n", "a::b::child:2"),
            ("// See crate::low.\nuse store::low;\nconst A: &str = crate::VERSION;\n", ""),
            ("#[cfg(test)]\nmod tests {\n    use crate::low::Thing;\n}\n", ""),
            ("fn f() {\n    #[cfg(test)]\n    crate::low::g();\n    h();\n}\n", ""),
            (
                "#[cfg(test)]\n#[derive(Debug)]\nstruct A {\n    b: u8,\n}\nuse crate::low;\n",
                "low:6",
            ),
        ] {
            let others = ["a/mod.rs", "a/sibling.rs", "a/b/child.rs", "low.rs"];
            let mut files = others.map(|file| (file, "")).to_vec();
            files.push(("a/b.rs", text));
            let modules = example(&files);
            let imports = modules.0["a::b"].imports.iter();
            let found: Vec<_> = imports.map(|(name, line)| format!("{name}:{line}")).collect();
            assert_eq!(found.join(" "), expected, "{text}");
        }
    }

    #[test]
    fn the_largest_circle_leaves_out_tests_and_mere_users() {
        let modules = example(&[
            ("lib.rs", "#[cfg(test)]\npub(crate) mod rig;\n"),
            ("rig.rs", "use crate::user;\n"),
            ("user.rs", "use crate::a;\n"),
            ("a.rs", "use crate::b;\n#[cfg(test)]\nmod tests {\n    use crate::user;\n}\n"),
            ("b.rs", "pub use c::C;\n\n"),
            ("b/c.rs", "use crate::{a, rig};\n"),
            ("x.rs", "use crate::y;\n"),
            ("y.rs", "use crate::x;\n"),
        ]);
        let circle = modules.largest_circle();
        assert_eq!((circle.lines, circle.members), (4, BTreeSet::from(["a", "b", "b::c"])));
        assert_eq!(example(&[("a.rs", "use crate::b;\n"), ("b.rs", "")]).largest_circle().lines, 0);
    }
}
