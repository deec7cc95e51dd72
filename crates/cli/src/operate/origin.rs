//! Parses the source of `pollux instance create --from`, which is a server or a file, and connects to a server.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::{Ending, Source};
use remote::{Connection, Login};

const PORT_DEFAULT: u16 = 6379;
const PASSWORD_VARIABLE: &str = "POLLUX_SOURCE_PASSWORD";

/// Where the data of a new instance comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Server(Source),
    /// A `dump.rdb`, an `appendonlydir`, or an AOF of one file.
    File(PathBuf),
}

/// `redis://[user:password@]host:port`, or a path.
pub(crate) fn origin(text: &str) -> Result<Origin, String> {
    if text.starts_with("rediss://") {
        return Err(
            "a server behind TLS cannot be followed: use `pollux migrate start`, or name its plain port".into(),
        );
    }
    match text.strip_prefix("redis://") {
        Some(rest) => server(rest).map(Origin::Server),
        None => file(Path::new(text)),
    }
}

/// Connects to a source from this machine, and logs in.
pub(super) fn open(source: Source, timeout: Duration) -> Result<Connection, String> {
    let Source { host, port, user, password, .. } = source;
    Login { host, port, user, password, timeout, ..Login::default() }.open(&Arc::default())
}

/// The password of an address, or else the password in the environment.
pub(super) fn password_or_variable(password: String) -> String {
    if password.is_empty() {
        std::env::var(PASSWORD_VARIABLE).unwrap_or_default()
    } else {
        password
    }
}

/// `[user:password@]host:port`
pub(super) fn server(rest: &str) -> Result<Source, String> {
    let rest = rest.split('/').next().unwrap_or_default();
    // A password may hold an @: the last one ends it.
    let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            let port: Option<u16> = port.parse().ok().filter(|port| *port > 0);
            // A password with a slash would end up here, so it is not repeated.
            let wrong = "its port is a number from 1 to 65535, such as 6379; a / in user or password is written %2F";
            (host, port.ok_or(wrong)?)
        }
        _ => (address, PORT_DEFAULT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    if host.is_empty() {
        return Err("it names no host: redis://[user:password@]host:port".into());
    }
    let (user, password) = (decoded(user)?, decoded(password)?);
    Ok(Source { host, port, user, password, ending: Ending::No })
}

/// A file or directory that can be looked at.
fn file(path: &Path) -> Result<Origin, String> {
    let name = path.display();
    match path.metadata() {
        Ok(found) if found.is_file() || found.is_dir() => Ok(Origin::File(path.to_owned())),
        Ok(_) => Err(format!("{name} is neither a file nor a directory: write the data to a file")),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("{name} cannot be read: {error}"))
        }
        Err(_) => Err(match path.read_link() {
            Ok(target) => format!("{name} is a link to {}, which is not there", target.display()),
            // The name may be an address with a password, and a mistake in its first letters.
            Err(_) => {
                "there is no file of that name, and an address is written redis://[user:password@]host:port"
                    .to_owned()
            }
        }),
    }
}

/// The text without its `%XX`.
fn decoded(text: &str) -> Result<String, String> {
    let wrong = || "a % in user or password is written %25".to_owned();
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2).ok_or_else(wrong)?;
        bytes.push(u8::from_str_radix(digits, 16).map_err(|_| wrong())?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_server_is_read() {
        let check = |text: &str, expect: (&str, u16, &str, &str)| {
            let Ok(Origin::Server(Source { host, port, user, password, .. })) = origin(text) else {
                panic!("{text}: {:?}", origin(text))
            };
            assert_eq!((host.as_str(), port, user.as_str(), password.as_str()), expect, "{text}");
        };
        check("redis://old", ("old", 6379, "", ""));
        check("redis://10.0.0.1:7000/0", ("10.0.0.1", 7000, "", ""));
        check("redis://:p%40ss:w@rd@old:1", ("old", 1, "", "p@ss:w@rd"));
        check("redis://me:secret@[::1]:7000", ("::1", 7000, "me", "secret"));
        check("redis://me@[::1]", ("::1", 6379, "me", ""));
        for wrong in [
            "redis://",
            "redis://:x@",
            "redis://a:0",
            "redis://a:b",
            "redis://:%zz@a",
            "rediss://a",
            "/none",
        ] {
            assert!(origin(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_path_that_cannot_be_imported_is_explained() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("gone", &link).unwrap();
        let refusal = |path: &Path| origin(path.to_str().unwrap()).unwrap_err();
        assert!(refusal(&link).contains("is a link to gone, which is not there"));
        assert!(refusal(Path::new("/dev/null")).contains("neither a file nor a directory"));
        assert!(refusal(&dir.path().join("none")).contains("there is no file"));
        assert_eq!(origin(dir.path().to_str().unwrap()), Ok(Origin::File(dir.path().into())));
    }
}
