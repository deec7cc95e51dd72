//! Reads the program for an upgrade from a file: the program itself, a Debian package, or a tarball.

use std::fs::File;
use std::io::{Read, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use api::{PROGRAM_BYTES_MAX, Sha256};

use crate::out::Trouble;

const MEMBER: &str = "*/usr/bin/pollux";

/// `expected`: the SHA-256 of the file. The file is read once, so the checked bytes are the bytes that are used.
pub(super) fn program_in(path: &Path, expected: Option<&Sha256>) -> Result<Vec<u8>> {
    let name = path.display();
    let file = File::open(path).map_err(anyhow::Error::from).and_then(read_bounded);
    let file = file.with_context(|| format!("cannot read {name}"))?;
    if let Some(expected) = expected {
        let found = programs::sha256_of(file.as_slice())?;
        let text = format!("{name} has the SHA-256 {}", found.as_str());
        ensure!(
            found == *expected,
            Trouble::new(text, "nothing was changed; fetch the file again")
        );
    }
    let unpacked = if file.starts_with(b"!<arch>\n") {
        filter("dpkg-deb", &["--fsys-tarfile", "-"], &file)
            .and_then(|tar| filter("tar", &["-xOf", "-", "--wildcards", MEMBER], &tar))
    } else if file.starts_with(&[0x1f, 0x8b]) {
        filter("tar", &["-xzOf", "-", "--wildcards", MEMBER], &file)
    } else {
        Ok(file)
    };
    let program = unpacked.with_context(|| format!("cannot unpack usr/bin/pollux from {name}"))?;
    if !program.starts_with(b"\x7fELF") && !program.starts_with(b"#!") {
        bail!(Trouble::usage(
            format!("{name} is neither a program nor a package"),
            "--to takes the program pollux, its Debian package, or its tarball",
        ));
    }
    Ok(program)
}

fn read_bounded(input: impl Read) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(PROGRAM_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= PROGRAM_BYTES_MAX, "it has more than {PROGRAM_BYTES_MAX} bytes");
    Ok(bytes)
}

/// Passes bytes through a tool. The tool's errors go to the terminal.
fn filter(tool: &str, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
    let child =
        Command::new(tool).args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.with_context(|| format!("cannot run {tool}"))?;
    let (mut to, from) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
    let output = std::thread::scope(|scope| {
        // A tool may stop reading early. Its exit code tells whether that is a failure.
        scope.spawn(move || drop(to.write_all(input)));
        read_bounded(from)
    });
    let (status, output) = (child.wait()?, output?);
    ensure!(status.success(), "{tool} has failed ({status})");
    Ok(output)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn an_upgrade_takes_a_program_or_a_tarball_with_the_right_sha256() {
        let dir = tempfile::tempdir().unwrap();
        let (program, tarball) = (dir.path().join("p-1/usr/bin/pollux"), dir.path().join("p.tgz"));
        fs::create_dir_all(program.parent().unwrap()).unwrap();
        fs::write(&program, b"\x7fELF 1").unwrap();
        let packed = Command::new("tar").args(["-czf", "p.tgz", "p-1"]).current_dir(&dir).status();
        assert!(packed.unwrap().success());
        for path in [&program, &tarball] {
            let right = programs::sha256_of(File::open(path).unwrap()).unwrap();
            assert_eq!(program_in(path, Some(&right)).unwrap(), b"\x7fELF 1");
            let refusal = program_in(path, Some(&Sha256::from([0; 32]))).unwrap_err();
            assert!(refusal.to_string().contains(right.as_str()), "{refusal}");
        }
        fs::write(&program, b"<html>").unwrap();
        assert!(program_in(&program, None).unwrap_err().to_string().contains("neither"));
    }
}
