//! The identity of this machine: made once, never given again, and named in every message to the config servers. The name of a host may be
//! given to another machine.

use std::fs;
use std::io;
use std::path::Path;

use crate::basics::directory::create_private;

const FILE: &str = "machine";

/// That of the machine whose agent, or config server, has the directory `dir`.
pub fn machine_id(dir: &Path) -> io::Result<String> {
    let file = dir.join(FILE);
    match fs::read_to_string(&file) {
        Ok(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let id = base::random::token::<16>()?;
    create_private(dir)?;
    base::file::replace(&file, id.as_bytes())?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_made_once() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let id = machine_id(&one.path().join("agent")).unwrap();
        assert_eq!(id.len(), 32);
        assert_eq!(machine_id(&one.path().join("agent")).unwrap(), id);
        assert_ne!(machine_id(other.path()).unwrap(), id);
    }
}
