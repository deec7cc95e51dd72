//! Runs an agent or a config server in this process, or in the program that an upgrade has chosen.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use programs::{Launcher, Programs};

use crate::out::Trouble;
use crate::{args, roles, secrets};

/// `name` tells the services in one directory apart. `serve` runs the service in this process.
pub(crate) fn service(
    dir: &Path,
    name: &str,
    detach: &args::Detach,
    serve: impl FnOnce(Arc<Programs>) -> Result<()>,
) -> Result<()> {
    roles::begin(detach);
    // A config server has several connections for each host, and an agent for each node. A shell allows 1,024 open files by default.
    if let Err(error) = node::basics::boot::provide_descriptors(u32::MAX) {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
    let dir = std::path::absolute(dir).context("the working directory is gone")?;
    let dir = dir.join("programs").join(name);
    let failed = |error| {
        Trouble::new(
            format!("cannot run the program that an upgrade has chosen: {error}"),
            format!("install the version that the cluster runs, and remove {}", dir.display()),
        )
    };
    let launcher = Launcher::new(dir.clone()).context("cannot find the program's own file")?;
    if let Some(programs) = launcher.here().map_err(failed)? {
        serve(programs)?;
        if !launcher.is_switching() {
            return Ok(());
        }
    }
    let arguments = without_token(&secrets::arguments()[1..]);
    std::process::exit(launcher.launch(&arguments, crate::REMOVED.into()).map_err(failed)?)
}

/// The service has joined already, and the token must not appear in the process list.
fn without_token(arguments: &[OsString]) -> Vec<OsString> {
    let (mut words, mut kept) = (arguments.iter(), Vec::new());
    while let Some(word) = words.next() {
        match word.to_string_lossy().strip_prefix("--token") {
            Some("" | "-file") => drop(words.next()),
            Some(_) => {}
            None => kept.push(word.clone()),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgraded_service_gets_no_token() {
        let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
        for token in ["--token T", "--token=T", "--token-file -", "--token-file=F"] {
            let given = words(&format!("agent {token} --dir d"));
            assert_eq!(without_token(&given), words("agent --dir d"));
        }
    }
}
