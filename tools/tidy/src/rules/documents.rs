//! Checks the documents: links lead to existing files and headings, the index lists every page, and word budgets are kept.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::pages::MARK;

/// The maximum number of hand-written words in each folder, counted as by `wc -w`. A new paragraph must replace another.
const BUDGETS: [(&str, usize); 5] = [
    ("docs", 70_000),
    ("docs/start", 1_500),
    ("docs/guides", 24_000),
    ("docs/reference", 6_000),
    ("docs/internals", 35_000),
];
/// The maximum length of a guide. A longer guide covers more than one task.
const GUIDE_WORDS_MAX: usize = 1_200;

const AT_ROOT: [&str; 6] =
    ["README", "ARCHITECTURE", "CONTRIBUTING", "SPECIFICATION", "CHANGELOG", "SECURITY"];

struct Page {
    /// Relative to the root.
    path: PathBuf,
    text: String,
}

impl Page {
    fn hand_written_words(&self) -> usize {
        self.text.split(MARK).next().unwrap_or_default().split_whitespace().count()
    }
}

pub(super) fn check(root: &Path, faults: &mut Vec<String>) -> Result<()> {
    let mut paths = Vec::from(AT_ROOT.map(|name| root.join(format!("{name}.md"))));
    super::collect(&root.join("docs"), "md", &mut paths)?;
    let mut pages = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        pages.push(Page { path: path.strip_prefix(root)?.to_owned(), text });
    }
    for page in &pages {
        check_links(root, page, faults);
        check_paths(root, page, faults);
        check_listed(root, page, faults);
    }
    check_budgets(&pages, faults);
    Ok(())
}

fn check_links(root: &Path, page: &Page, faults: &mut Vec<String>) {
    let (own, name) = (root.join(&page.path), page.path.display());
    let links = page.text.split("](").skip(1).filter_map(|piece| piece.split_once(')'));
    for (link, _) in links.filter(|(link, _)| !link.contains("://") && !link.contains(' ')) {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { own.clone() } else { own.with_file_name(file) };
        let has_anchor = |text: String| anchors(&text).any(|known| known == anchor);
        if !target.exists() {
            faults.push(format!("{name}: link to {file}, which is not there"));
        } else if !anchor.is_empty() && !fs::read_to_string(target).is_ok_and(has_anchor) {
            faults.push(format!("{name}: link to {link}, but that page has no such heading"));
        }
    }
}

/// The anchors of the headings: lower case, hyphens for spaces, and no punctuation.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let outside_of_code = text.split("```").step_by(2).flat_map(str::lines);
    outside_of_code.filter(|line| line.starts_with('#')).map(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.replace(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter), "")
    })
}

/// Checks that the source files which a page mentions in backticks exist. Paths start at the root of the repository.
fn check_paths(root: &Path, page: &Page, faults: &mut Vec<String>) {
    for quoted in page.text.split('`').skip(1).step_by(2) {
        let is_path = quoted.starts_with("crates/") || quoted.starts_with("tools/");
        if is_path && quoted.ends_with(".rs") && !root.join(quoted).is_file() {
            faults.push(format!("{}: names {quoted}, which is not there", page.path.display()));
        }
    }
}

/// The nearest README.md above a page of the manual must link to that page.
fn check_listed(root: &Path, page: &Page, faults: &mut Vec<String>) {
    let path = &page.path;
    if !path.starts_with("docs") || path.ends_with("README.md") || path.ends_with("SUMMARY.md") {
        return;
    }
    let is_listed = path.ancestors().skip(1).find_map(|folder| {
        let index = fs::read_to_string(root.join(folder).join("README.md")).ok()?;
        Some(index.contains(&format!("]({})", path.strip_prefix(folder).ok()?.display())))
    });
    if is_listed != Some(true) {
        faults.push(format!("{}: its README.md does not list it", path.display()));
    }
}

fn check_budgets(pages: &[Page], faults: &mut Vec<String>) {
    let below = |folder| pages.iter().filter(move |page| page.path.starts_with(folder));
    for (folder, budget) in BUDGETS {
        let words: usize = below(folder).map(Page::hand_written_words).sum();
        if words > budget {
            faults.push(format!("{folder}: {words} hand-written words, at most {budget}"));
        }
    }
    for page in below("docs/guides").filter(|page| page.hand_written_words() > GUIDE_WORDS_MAX) {
        let (name, words) = (page.path.display(), page.hand_written_words());
        faults.push(format!("{name}: {words} words, at most {GUIDE_WORDS_MAX}: split it by task"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(path: &str, text: String) -> Page {
        Page { path: path.into(), text }
    }

    #[test]
    fn a_missing_file_heading_or_entry_is_found() {
        let text = "[a](gone.md) [b](install.md#gone) [c](install.md#three-hosts)".to_owned();
        let (page, mut faults) = (page("docs/guides/new.md", text), Vec::new());
        check_links(&crate::root(), &page, &mut faults);
        check_listed(&crate::root(), &page, &mut faults);
        let expected = ["gone.md, which is not there", "#gone, but", "does not list it"];
        assert_eq!(faults.len(), expected.len(), "{faults:?}");
        assert!(faults.iter().zip(expected).all(|(fault, it)| fault.contains(it)), "{faults:?}");
    }

    #[test]
    fn only_hand_written_words_count() {
        let many = "word ".repeat(2_000);
        let mut faults = Vec::new();
        check_budgets(&[page("docs/guides/a.md", format!("{MARK} {many}"))], &mut faults);
        assert_eq!(faults, [""; 0]);
        let long = [page("docs/start/a.md", many.clone()), page("docs/guides/a.md", many)];
        check_budgets(&long, &mut faults);
        assert_eq!(faults.len(), 2, "{faults:?}");
    }
}
