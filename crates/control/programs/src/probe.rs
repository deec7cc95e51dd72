//! Asks a program for its version. This shows that the program runs on this host, and is not older.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use api::ProgramVersion;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(30);
const OUTPUT_BYTES_MAX: u64 = 16 << 10;

/// The version of a program that may replace this program.
pub(crate) async fn version_of(path: &Path) -> io::Result<String> {
    let asked = tokio::time::timeout(TIMEOUT, ask(path)).await;
    let found = asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
        io::Error::other(format!("the program does not answer `version --json`: {error}"))
    })?;
    match why_older(&found, &ProgramVersion::own()) {
        Some(why) => Err(io::Error::other(why)),
        None => Ok(found.version),
    }
}

async fn ask(path: &Path) -> io::Result<ProgramVersion> {
    let mut child = Command::new(path)
        .args(["version", "--json"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (output, errors) = tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
    match (child.wait().await?, errors.lines().next()) {
        (status, _) if status.success() => Ok(serde_json::from_str(&output)?),
        (_, Some(line)) => Err(io::Error::other(line)),
        (status, None) => Err(io::Error::other(status.to_string())),
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    pipe.expect("the output is a pipe").take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// An older program may be unable to read the stored data.
fn why_older(new: &ProgramVersion, own: &ProgramVersion) -> Option<String> {
    let numbers = |version: &str| -> Vec<u64> {
        version.split(['.', '-', '+']).take(3).map_while(|part| part.parse().ok()).collect()
    };
    if numbers(&new.version) < numbers(&own.version) {
        return Some(format!("version {} is older than {}", new.version, own.version));
    }
    let lacks = own.capabilities - new.capabilities;
    (!lacks.is_empty()).then(|| format!("the program is older: it lacks {lacks}"))
}

#[cfg(test)]
mod tests {
    use api::{Capabilities, Capability};

    use super::*;

    #[test]
    fn an_upgrade_refuses_an_older_program() {
        let all = Capabilities::ALL;
        let own = ProgramVersion { version: "0.4.1".to_owned(), capabilities: all };
        for (version, capabilities, is_older) in [
            ("0.4.1", all, false),
            ("0.10.0-rc.1", all, false),
            ("0.4.0", all, true),
            ("nightly", all, true),
            ("0.5.0", all - Capability::Zones, true),
        ] {
            let new = ProgramVersion { version: version.to_owned(), capabilities };
            assert_eq!(why_older(&new, &own).is_some(), is_older, "{version}");
        }
    }
}
