//! Mistakes that the checks must find: each is made in a copy of the tree, and the check that is named beside it has to fail there.
//!
//! ```text
//!   crates/ --copy--> target/mistakes      right  becomes  (if base::mistake(7) { wrong } else { right })
//!                       | one build for each check
//!                       v
//!                     the check, with MISTAKE=7 --> must fail;     without --> must not
//! ```
//!
//! A mistake is an expression that must stand in its file exactly once, and what it becomes; a test looks that it does, so that the
//! table does not fall behind the code.

mod table;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use table::{Check, MISTAKES, Mistake};

/// What the copy has in addition, in the crate that all others use.
const SWITCH: &str = r#"
/// Whether the mistake of this number is to be made.
pub fn mistake(number: usize) -> bool {
    static MADE: std::sync::LazyLock<Option<usize>> =
        std::sync::LazyLock::new(|| std::env::var("MISTAKE").ok()?.parse().ok());
    *MADE == Some(number)
}
"#;

/// Some mistakes make a check go on for ever.
const SECONDS_MAX: &str = "600";

/// How a check has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Content,
    Failed,
    /// It was ended after [`SECONDS_MAX`].
    Hung,
}

/// Put known mistakes into a copy of the code: a check must find each
///
/// The copy is target/mistakes. Fails if a mistake is not found, or if a check fails without any mistake. Each check is built once,
/// which takes minutes for replication and images, and seconds for the others.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only mistakes whose description contains this word
    #[arg(long)]
    only: Option<String>,
    /// Only the mistakes of one check: decisions, mastership, replication, cuts, images, fences, moves, crash-states, regions,
    /// transactions, cache or feeds
    #[arg(long)]
    check: Option<String>,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let Options { only, check } = options;
    let is_wanted = |mistake: &Mistake| {
        only.as_ref().is_none_or(|word| mistake.what.contains(word))
            && check.as_ref().is_none_or(|name| mistake.check.name() == name)
    };
    let all = || MISTAKES.iter().enumerate().filter(|(_, mistake)| is_wanted(mistake));
    let checks: BTreeSet<Check> = all().map(|(_, mistake)| mistake.check).collect();
    ensure!(!checks.is_empty(), "no mistake is described so");
    let tree = root.join("target/mistakes");
    copy_tree(root, &tree)?;
    println!("found   seconds  by            mistake");
    let mut missed = 0;
    for check in checks {
        let binary = check.build(root, &tree)?;
        let outcome = check.run(&tree, &binary, None)?;
        ensure!(outcome == Outcome::Content, "{} fails without a mistake", check.name());
        for (number, mistake) in all().filter(|(_, mistake)| mistake.check == check) {
            let begun = Instant::now();
            let found = match check.run(&tree, &binary, Some(number))? {
                Outcome::Content => "NO",
                Outcome::Failed => "yes",
                Outcome::Hung => "hangs",
            };
            missed += usize::from(found == "NO");
            let seconds = begun.elapsed().as_secs();
            println!("{found:<6}  {seconds:>7}  {:<12}  {}", check.name(), mistake.what);
        }
    }
    ensure!(missed == 0, "{missed} mistakes were not found");
    Ok(())
}

impl Mistake {
    /// The text with a switch for this one, which has that number.
    fn provide(&self, number: usize, text: &str) -> Result<String> {
        let Mistake { file, right, wrong, .. } = self;
        let count = text.matches(right).count();
        ensure!(count == 1, "{file} has {count} places of {right:?}, not one");
        let switch = format!("(if base::mistake({number}) {{ {wrong} }} else {{ {right} }})");
        Ok(text.replace(right, &switch))
    }
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::Decisions => "decisions",
            Check::Mastership => "mastership",
            Check::Replication => "replication",
            Check::Cuts => "cuts",
            Check::Images => "images",
            Check::Fences => "fences",
            Check::Moves => "moves",
            Check::CrashStates => "crash-states",
            Check::Regions => "regions",
            Check::Transactions => "transactions",
            Check::Cache => "cache",
            Check::Feeds => "feeds",
        }
    }

    /// The crate whose tests it is, and which: arguments of the test binary.
    fn tests(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Check::Decisions => ("planner", &["--skip", "simulation"]),
            Check::Mastership => ("planner", &["simulation"]),
            Check::Replication => ("node", &["roles::simulation::"]),
            Check::Cuts => ("node", &["cuts::tests::no_effect_is_without_its_cause"]),
            Check::Images => ("node", &["synchronization::a_damaged_image"]),
            Check::Fences | Check::Moves => ("node", &["moves::"]),
            Check::CrashStates => ("binlog", &["crash::whatever_a_crash_leaves"]),
            Check::Regions => ("merge", &["simulation::regions_converge_through_all_faults"]),
            Check::Transactions => ("transactions", &[]),
            Check::Cache => ("cache", &[]),
            Check::Feeds => ("node", &["feed"]),
        }
    }

    /// How much it looks at: several times what an ordinary run of the tests does.
    fn extent(self) -> Option<(&'static str, &'static str)> {
        match self {
            Check::Decisions
            | Check::Cuts
            | Check::Images
            | Check::Fences
            | Check::Moves
            | Check::Feeds => None,
            Check::Mastership => Some(("SEEDS", "600")),
            Check::Replication => Some(("CUTS_SEEDS", "1000")),
            Check::CrashStates => Some(("CRASH_STATES", "10000")),
            Check::Regions | Check::Transactions | Check::Cache => Some(("SEEDS", "5000")),
        }
    }

    /// The test binary of the copy. What comes from others is built in the same place, and once, for the tree itself.
    fn build(self, root: &Path, tree: &Path) -> Result<PathBuf> {
        let mut cargo = Command::new("cargo");
        cargo.args(["test", "--no-run", "--message-format=json", "--package", self.tests().0]);
        match self {
            Check::Replication | Check::Cuts | Check::Fences => cargo.arg("--lib"),
            _ => cargo.args(["--test", "it"]),
        };
        cargo.current_dir(tree).env("CARGO_TARGET_DIR", root.join("target"));
        let built = cargo.output()?;
        let messages = String::from_utf8_lossy(&built.stdout);
        let messages = messages
            .lines()
            .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        let mut binary = None;
        let mut errors = String::new();
        for message in messages {
            if let Some(path) = message["executable"].as_str() {
                binary = Some(PathBuf::from(path));
            } else if message["message"]["level"] == "error" {
                errors += message["message"]["rendered"].as_str().unwrap_or_default();
            }
        }
        if errors.is_empty() {
            errors = String::from_utf8_lossy(&built.stderr).into_owned();
        }
        ensure!(built.status.success(), "the tree with switches does not build:\n{errors}");
        binary.context("cargo names no test binary")
    }

    /// Runs it, with the mistake of that number.
    fn run(self, tree: &Path, binary: &Path, mistake: Option<usize>) -> Result<Outcome> {
        let (name, tests) = self.tests();
        let mut command = Command::new("timeout");
        command.arg(SECONDS_MAX).arg(binary).args(tests).envs(self.extent());
        command.current_dir(tree.join(tidy::crate_folder(name)?)).env("RUST_BACKTRACE", "0");
        command.envs(mistake.map(|number| ("MISTAKE", number.to_string())));
        let ended = command.stdout(Stdio::null()).stderr(Stdio::null()).status()?;
        match ended.code() {
            Some(0) => Ok(Outcome::Content),
            Some(101) => Ok(Outcome::Failed),
            Some(124) => Ok(Outcome::Hung),
            _ => bail!("{} ended with {ended}", self.name()),
        }
    }
}

/// Copies all crates as a workspace of their own, with a switch for each mistake.
fn copy_tree(root: &Path, tree: &Path) -> Result<()> {
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let is_about_members = |line: &&str| !line.starts_with("default-members");
    let manifest: Vec<&str> = manifest.lines().filter(is_about_members).collect();
    let manifest = manifest.join("\n").replace(r#", "tools/*"]"#, "]");
    // Of crates with the same version cargo would take those of the tree itself for these, and the other way round.
    let version = env!("CARGO_PKG_VERSION");
    ensure!(manifest.contains(version), "the workspace has no version {version}");
    let manifest = manifest.replacen(version, &format!("{version}+mistakes"), 1);
    put(&tree.join("Cargo.toml"), manifest.as_bytes())?;
    put(&tree.join("Cargo.lock"), &fs::read(root.join("Cargo.lock"))?)?;
    copy_folder(&root.join("crates"), Path::new(""), &tree.join("crates"))?;
    // Tests link the first three, run the targets of the fuzzer, and include a file of the last folder.
    let folders =
        ["tools/testkit", "tools/tidy", "tools/workspace-hack", "tools/fuzz/src", "tests/released"];
    folders.iter().try_for_each(|folder| copy_folder(root, Path::new(folder), tree))
}

/// Files that are the same stay untouched, and with them what was built; what is no longer there goes from the copy as well.
fn copy_folder(from: &Path, folder: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.join(folder))?;
    for entry in fs::read_dir(to.join(folder))? {
        let path = entry?.path();
        if !from.join(path.strip_prefix(to)?).exists() {
            if path.is_dir() { fs::remove_dir_all(&path)? } else { fs::remove_file(&path)? }
        }
    }
    for entry in fs::read_dir(from.join(folder))? {
        let entry = entry?;
        let path = folder.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(from, &path, to)?;
        } else {
            put(&to.join(&path), &with_switches(&path, fs::read(entry.path())?)?)?;
        }
    }
    Ok(())
}

/// The file `path` (below `crates/`) of the copy.
fn with_switches(path: &Path, bytes: Vec<u8>) -> Result<Vec<u8>> {
    let mut mistakes = MISTAKES
        .iter()
        .enumerate()
        .filter(|(_, mistake)| Path::new(mistake.file) == path)
        .peekable();
    let is_base = path == Path::new("shared/base/src/lib.rs");
    if mistakes.peek().is_none() && !is_base {
        return Ok(bytes);
    }
    let text = String::from_utf8(bytes)?;
    let text = mistakes.try_fold(text, |text, (number, mistake)| mistake.provide(number, &text))?;
    // In the crate itself it has another name.
    let text = if path.starts_with("shared/base") {
        text.replace("base::mistake", "crate::mistake")
    } else {
        text
    };
    Ok((if is_base { text + SWITCH } else { text }).into_bytes())
}

fn put(path: &Path, bytes: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, bytes).with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_can_still_be_made() {
        for mistake in MISTAKES {
            let path = crate::root().join("crates").join(mistake.file);
            with_switches(Path::new(mistake.file), fs::read(path).unwrap()).unwrap();
        }
    }
}
