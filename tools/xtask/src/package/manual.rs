//! The manual in the packages: all of `docs/`, and below `source/` the other files that its pages link to.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// The contents of the files, by their paths in the manual.
pub(super) fn files(root: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let root = root.canonicalize()?;
    let docs = root.join("docs");
    let place = |path: &Path| match path.strip_prefix(&docs) {
        Ok(name) => Ok(name.to_owned()),
        Err(_) => path.strip_prefix(&root).map(|name| Path::new("source").join(name)),
    };
    let (mut files, mut pending) = (BTreeMap::new(), vec![docs.clone()]);
    while let Some(path) = pending.pop() {
        let name = place(&path)?;
        if files.contains_key(&name) {
            continue;
        }
        if path.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        } else if is_page(&path) {
            let original = fs::read_to_string(&path)?;
            let mut text = original.clone();
            for link in links(&original) {
                let target = path.with_file_name(link).canonicalize();
                let target = target.with_context(|| format!("{}: {link}", path.display()))?;
                if target.starts_with(&docs) != path.starts_with(&docs) {
                    let up = "../".repeat(name.components().count() - 1);
                    let moved = format!("]({up}{}", place(&target)?.display());
                    text = text.replace(&format!("]({link}"), &moved);
                }
                pending.push(target);
            }
            files.insert(name, text.into_bytes());
        } else {
            files.insert(name, fs::read(&path)?);
        }
    }
    Ok(files)
}

pub(super) fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// The files that a page links to.
pub(super) fn links(text: &str) -> BTreeSet<&str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    targets.filter(|target| !target.is_empty() && !target.contains(':')).collect()
}
