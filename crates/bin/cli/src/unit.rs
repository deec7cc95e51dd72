//! Advice on how to start and stop a directory: with `systemctl` if a unit of systemd runs it, else with `pollux`.

use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::layout::{self, shell_word};

/// The directory that `pollux-config.service` names.
const PACKAGED_CONFIG_DIR: &str = "/var/lib/pollux-config";
/// Exists while systemd manages the machine: sd_booted(3).
const SYSTEMD_DIR: &str = "/run/systemd/system";

/// A service of systemd.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unit {
    name: String,
    /// The unit belongs to the manager of a user, and not to that of the system.
    is_of_user: bool,
}

impl Unit {
    /// The unit whose main process this is. A program that merely runs below a unit, such as a job of CI, has none.
    pub(crate) fn own() -> Option<Unit> {
        // systemd.exec(5), since version 248.
        let is_main = env::var("SYSTEMD_EXEC_PID").ok()?.parse() == Ok(std::process::id());
        Unit::of_groups(&fs::read_to_string("/proc/self/cgroup").ok().filter(|_| is_main)?)
    }

    /// `groups` has the form of `/proc/self/cgroup`.
    fn of_groups(groups: &str) -> Option<Unit> {
        groups.lines().find_map(|line| {
            let name = line.rsplit('/').find_map(|part| part.strip_suffix(".service"))?;
            Some(Unit { name: name.to_owned(), is_of_user: line.contains("/user@") })
        })
    }

    pub(crate) fn command(&self, verb: &str) -> String {
        let manager = if self.is_of_user { " --user" } else { "" };
        format!("systemctl{manager} {verb} {}", shell_word(&self.name))
    }
}

/// Records the unit that runs `pollux up` in `dir`, for the advice of other commands. A start by hand keeps the record.
pub(crate) fn record(dir: &Path) {
    if Unit::own().is_some()
        && let Err(error) = fs::read("/proc/self/cgroup").and_then(|it| fs::write(file(dir), it))
    {
        tracing::warn!(%error, "advice of other commands will not name the unit");
    }
}

fn file(dir: &Path) -> PathBuf {
    dir.join("run").join("unit")
}

/// The unit that has last run `pollux up` in `dir`.
pub(crate) fn recorded(dir: &Path) -> Option<Unit> {
    Unit::of_groups(&fs::read_to_string(file(dir)).ok()?)
}

/// The command that starts the directory of `pollux up`.
pub(crate) fn start_up(dir: &Path) -> String {
    match recorded(dir) {
        Some(unit) => unit.command("start"),
        None => format!("pollux up{}", layout::dir_option(dir)),
    }
}

/// The command that starts the directory of a config server that has joined.
pub(crate) fn start_config(dir: &Path) -> String {
    match dir == Path::new(PACKAGED_CONFIG_DIR) && Path::new(SYSTEMD_DIR).exists() {
        true => "systemctl start pollux-config".to_owned(),
        false => format!("pollux config{}", layout::dir_option(dir)),
    }
}

/// How to stop this process, and how to start `dir` again.
pub(crate) fn stop_and_resume(dir: &Path) -> String {
    let stop = Unit::own().map_or("Ctrl-C here".to_owned(), |unit| unit.command("stop"));
    format!("{stop}; `{}` resumes", start_up(dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_the_unit_that_has_run_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::create_dir(dir.join("run")).unwrap();
        let by_hand = format!("pollux up --dir {}", dir.display());
        assert_eq!(start_up(dir), by_hand);
        for (groups, advice) in [
            ("0::/system.slice/pollux.service\n", "systemctl start pollux"),
            ("0::/system.slice/pollux.service/agent\n", "systemctl start pollux"),
            ("2:cpu:/\n1:name=systemd:/system.slice/db@a.service\n", "systemctl start db@a"),
            ("0::/user.slice/user@7.service/app.slice/db.service\n", "systemctl --user start db"),
            ("0::/a; b.service\n", "systemctl start 'a; b'"),
            ("0::/user.slice/session-1.scope\n", &by_hand),
        ] {
            fs::write(file(dir), groups).unwrap();
            assert_eq!(start_up(dir), advice);
        }
    }
}
