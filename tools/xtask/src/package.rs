//! Packages of the program: for Debian, and a tarball for everything else.
//!
//! ```text
//!   pollux (binary) --manual, completion--> pages and completions --.
//!   packaging/ (units, settings, scripts, Containerfile) -----------+--> pollux_VERSION_ARCH.deb
//!   docs/, LICENSE, NOTICE -----------------------------------------'--> pollux-VERSION-ARCH-linux.tar.gz
//! ```

mod manual;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::servers::{binary, build_in, build_operator, scratch};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const MAINTAINER: &str = "The Pollux authors <pollux@localhost>";

/// Files of the repository: where they come from, where a system has them, and their mode.
const FILES: &[(&str, &str, u32)] = &[
    ("packaging/systemd/pollux.service", "usr/lib/systemd/system/pollux.service", 0o644),
    (
        "packaging/systemd/pollux-agent.service",
        "usr/lib/systemd/system/pollux-agent.service",
        0o644,
    ),
    (
        "packaging/systemd/pollux-config.service",
        "usr/lib/systemd/system/pollux-config.service",
        0o644,
    ),
    ("packaging/default", "etc/default/pollux", 0o640),
    ("packaging/monitoring/grafana.json", "usr/share/pollux/monitoring/grafana.json", 0o644),
    ("packaging/monitoring/alerts.yml", "usr/share/pollux/monitoring/alerts.yml", 0o644),
    ("LICENSE", "usr/share/doc/pollux/copyright", 0o644),
    ("NOTICE", "usr/share/doc/pollux/NOTICE", 0o644),
];

/// Completions: the shell, and the file that it looks for.
const COMPLETIONS: &[(&str, &str)] = &[
    ("bash", "usr/share/bash-completion/completions/pollux"),
    ("zsh", "usr/share/zsh/vendor-completions/_pollux"),
    ("fish", "usr/share/fish/vendor_completions.d/pollux.fish"),
];

/// How much time goes into making the packages small.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effort {
    Shipped,
    #[cfg(test)]
    Least,
}

/// Make a Debian package and a tarball
///
/// Needs dpkg-deb, tar and gzip.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The program. The tarball also gets a pollux-operator beside it [default: built in the profile dist]
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Where the packages go [default: target/package]
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let (program, out) = (options.binary.clone(), options.out.clone());
    let program = match program {
        Some(named) => binary(root, Some(named))?,
        None => build_in(root, "dist")?,
    };
    let out = std::path::absolute(out.unwrap_or_else(|| root.join("target/package")))?;
    fs::create_dir_all(&out).with_context(|| format!("cannot create {}", out.display()))?;
    let scratch = scratch()?;
    let tree = scratch.path().join("tree");
    lay_out(root, &program, &tree)?;
    let operator = match options.binary {
        Some(_) => program.with_file_name("pollux-operator"),
        None => build_operator(root)?,
    };
    // Only the image needs the operator.
    let in_tree = tree.join("usr/bin/pollux-operator");
    match operator.exists() {
        true => put(&operator, &in_tree, 0o755)?,
        false => {
            eprintln!("{} is missing, so the image cannot serve the Helm chart", operator.display())
        }
    }
    println!("{}", tarball(root, &tree, &out, Effort::Shipped)?.display());
    base::file::remove(&in_tree)?;
    println!("{}", debian(root, &tree, &out, Effort::Shipped)?.display());
    Ok(())
}

/// Puts everything into `tree` as a system has it.
fn lay_out(root: &Path, program: &Path, tree: &Path) -> Result<()> {
    put(program, &tree.join("usr/bin/pollux"), 0o755)?;
    for (from, to, mode) in FILES {
        put(&root.join(from), &tree.join(to), *mode)?;
    }
    for (name, bytes) in manual::files(root)? {
        write(&tree.join("usr/share/doc/pollux").join(name), &bytes, 0o644)?;
    }
    let pages = tree.join("usr/share/man/man1");
    say(Command::new(program).arg("manual").arg(&pages))?;
    for page in fs::read_dir(&pages)? {
        say(Command::new("gzip").arg("-9n").arg(page?.path()))?;
    }
    for (shell, to) in COMPLETIONS {
        let script = say(Command::new(program).args(["completion", shell]))?;
        write(&tree.join(to), &script, 0o644)?;
    }
    Ok(())
}

/// The tree, the steps to install it, the Containerfile and the Helm chart.
fn tarball(root: &Path, tree: &Path, out: &Path, effort: Effort) -> Result<PathBuf> {
    let name = format!("pollux-{VERSION}-{}-linux", std::env::consts::ARCH);
    let path = out.join(format!("{name}.tar.gz"));
    let level = if effort == Effort::Shipped { "gzip -9n" } else { "gzip -1n" };
    let extras = scratch()?;
    put(&root.join("packaging/INSTALL.md"), &extras.path().join("INSTALL.md"), 0o644)?;
    let recipe = fs::read_to_string(root.join("packaging/Containerfile"))?;
    let compiling = recipe.split("\n\n").find(|stage| stage.starts_with("FROM ${RUST}"));
    let compiling = compiling.context("the Containerfile has no stage that compiles")?;
    let recipe = recipe.replace(compiling, "FROM scratch AS programs\nCOPY usr/ /out/");
    write(&extras.path().join("Containerfile"), recipe.as_bytes(), 0o644)?;
    say(Command::new("tar")
        .args(["--create", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
        .args(["--use-compress-program", level])
        .arg(format!("--transform=s,^[.]/*,{name}/,"))
        .arg("--file")
        .arg(&path)
        .arg("-C")
        .arg(tree)
        .arg(".")
        .arg("-C")
        .arg(root.join("packaging"))
        .arg("./helm")
        .arg("-C")
        .arg(extras.path())
        .args(["./Containerfile", "./INSTALL.md"]))?;
    Ok(path)
}

fn debian(root: &Path, tree: &Path, out: &Path, effort: Effort) -> Result<PathBuf> {
    let architecture = String::from_utf8(say(Command::new("dpkg").arg("--print-architecture"))?)?;
    let architecture = architecture.trim();
    let kilobytes = String::from_utf8(say(Command::new("du").arg("-sk").arg(tree))?)?;
    let kilobytes = kilobytes.split_whitespace().next().unwrap_or("0").to_owned();
    let glibc = newest_glibc(&fs::read(tree.join("usr/bin/pollux"))?);
    let control = format!(
        "Package: pollux\n\
         Version: {VERSION}\n\
         Architecture: {architecture}\n\
         Maintainer: {MAINTAINER}\n\
         Installed-Size: {kilobytes}\n\
         Depends: libc6 (>= {glibc}), libgcc-s1, adduser\n\
         Recommends: ca-certificates\n\
         Suggests: nftables\n\
         Section: database\n\
         Priority: optional\n\
         Description: highly available, Redis-compatible in-memory database\n \
         One program: servers, config servers, agents and the commands for them.\n"
    );
    let meta = tree.join("DEBIAN");
    write(&meta.join("control"), control.as_bytes(), 0o644)?;
    write(&meta.join("conffiles"), b"/etc/default/pollux\n", 0o644)?;
    for script in ["postinst", "prerm", "postrm"] {
        put(&root.join("packaging/debian").join(script), &meta.join(script), 0o755)?;
    }
    let path = out.join(format!("pollux_{VERSION}_{architecture}.deb"));
    let compression = if effort == Effort::Shipped { "-Zxz" } else { "-Znone" };
    say(Command::new("dpkg-deb")
        .args(["--root-owner-group", compression, "--build"])
        .arg(tree)
        .arg(&path))?;
    fs::remove_dir_all(meta)?;
    Ok(path)
}

/// The newest version of glibc that a program needs a symbol of.
fn newest_glibc(program: &[u8]) -> String {
    const MARK: &[u8] = b"GLIBC_2.";
    let minors = program.windows(MARK.len() + 2).filter(|window| window.starts_with(MARK));
    let minors = minors.filter_map(|window| {
        let digits = window[MARK.len()..].iter().take_while(|byte| byte.is_ascii_digit());
        digits.map(|digit| u32::from(digit - b'0')).reduce(|number, digit| 10 * number + digit)
    });
    format!("2.{}", minors.max().unwrap_or(0))
}

fn put(from: &Path, to: &Path, mode: u32) -> Result<()> {
    let bytes = fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
    write(to, &bytes, mode)
}

fn write(to: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    if let Some(parent) = to.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(to, bytes).with_context(|| format!("cannot write {}", to.display()))?;
    Ok(fs::set_permissions(to, fs::Permissions::from_mode(mode))?)
}

/// What a command prints; an error if it fails.
fn say(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use testkit::client::{Client, Response};

    use super::*;
    use crate::servers::start_pollux_anywhere;

    /// The program that `./test` has built.
    fn program(root: &Path) -> PathBuf {
        let target = std::env::var_os("CARGO_TARGET_DIR");
        let target = target.map_or_else(|| root.join("target"), PathBuf::from);
        let named = std::env::var_os("POLLUX_BIN").map(PathBuf::from);
        named.unwrap_or_else(|| target.join("debug/pollux"))
    }

    /// dpkg with a root directory of its own: nothing of this machine changes.
    fn dpkg(system: &Path, words: &[&str]) {
        let is_root = rustix::process::getuid().is_root();
        let mut command = Command::new(if is_root { "dpkg" } else { "unshare" });
        if !is_root {
            command.args(["--map-root-user", "dpkg"]);
        }
        let named = |option: &str, path: PathBuf| format!("--{option}={}", path.display());
        command.arg(named("root", system.to_owned())).arg(named("log", system.join("dpkg.log")));
        // Its scripts run here, and see by DPKG_ROOT that they must leave this machine alone.
        command.args(["--force-script-chrootless", "--force-depends"]);
        say(command.args(words)).unwrap();
    }

    #[test]
    fn the_package_is_installed_serves_and_is_removed() {
        let root = crate::root();
        let scratch = scratch().unwrap();
        let (tree, system) = (scratch.path().join("tree"), scratch.path().join("system"));
        lay_out(&root, &program(&root), &tree).unwrap();
        let package = debian(&root, &tree, scratch.path(), Effort::Least).unwrap();

        for folder in ["updates", "info"] {
            fs::create_dir_all(system.join("var/lib/dpkg").join(folder)).unwrap();
        }
        fs::write(system.join("var/lib/dpkg/status"), "").unwrap();
        dpkg(&system, &["--install", package.to_str().unwrap()]);
        let installed = system.join("usr/bin/pollux");
        for (_, file, _) in FILES {
            assert!(system.join(file).exists(), "{file}");
        }
        let pages = system.join("usr/share/doc/pollux");
        assert!(pages.join("guides/backup.md").exists());
        for name in manual::files(&root).unwrap().keys().filter(|name| manual::is_page(name)) {
            let page = pages.join(name);
            for link in manual::links(&fs::read_to_string(&page).unwrap()) {
                assert!(page.with_file_name(link).exists(), "{}: {link}", name.display());
            }
        }
        assert!(system.join("usr/share/man/man1/pollux-up.1.gz").exists());
        for (shell, file) in COMPLETIONS {
            let script = fs::read_to_string(system.join(file)).unwrap();
            assert!(script.contains("failover"), "{shell}");
        }

        let server = start_pollux_anywhere(&installed, scratch.path()).unwrap();
        let mut client = Client::connect(&format!("127.0.0.1:{}", server.port)).unwrap();
        assert_eq!(client.call(&[b"PING"]).unwrap(), Response::Simple("PONG".to_owned()));
        drop(server);

        dpkg(&system, &["--purge", "pollux"]);
        assert!(!installed.exists() && !system.join("etc/default/pollux").exists());
    }

    #[test]
    fn the_tarball_has_everything_below_one_directory() {
        let scratch = scratch().unwrap();
        let tree = scratch.path().join("tree");
        write(&tree.join("usr/bin/pollux"), b"program", 0o755).unwrap();
        let path = tarball(&crate::root(), &tree, scratch.path(), Effort::Least).unwrap();
        let names = say(Command::new("tar").arg("-tzf").arg(&path)).unwrap();
        let names = String::from_utf8(names).unwrap();
        let top = format!("pollux-{VERSION}-");
        assert!(names.lines().all(|name| name.starts_with(&top)), "{names}");
        assert!(names.contains("/usr/bin/pollux\n") && names.contains("/INSTALL.md\n"), "{names}");
        let recipe = say(Command::new("tar")
            .arg("-xzOf")
            .arg(path)
            .args(["--wildcards", "*/Containerfile"]));
        assert!(!String::from_utf8(recipe.unwrap()).unwrap().contains("cargo build"));
    }

    #[test]
    fn the_newest_glibc_is_found() {
        assert_eq!(newest_glibc(b"\0GLIBC_2.4\0GLIBC_2.34\0GLIBC_2.17\0x"), "2.34");
        assert_eq!(newest_glibc(b"static"), "2.0");
    }
}
