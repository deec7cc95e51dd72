//! Parses the `--from` of an import or a migration, which is a server or a file, and connects to a server.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::{Ending, Source};
use remote::{Connection, Login};

pub(super) const ADDRESS_FORM: &str = "redis://[user:password@]host:port";
/// The longest wait for a server to say that it has no password.
const PROBE_MAX: Duration = Duration::from_secs(2);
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
    match Address::parse(text)? {
        Some(Address { is_tls: true, .. }) => Err(
            "a server behind TLS cannot be followed: use `pollux migrate start`, or name its plain port".into(),
        ),
        Some(address) => Ok(Origin::Server(address.into_source())),
        None => file(Path::new(text)),
    }
}

/// Connects to a source from this machine, and logs in.
pub(super) fn open(source: Source, timeout: Duration) -> Result<Connection, String> {
    login(source, timeout).open(&Arc::default())
}

fn login(Source { host, port, user, password, .. }: Source, timeout: Duration) -> Login {
    Login { host, port, user, password, timeout, ..Login::default() }
}

/// An address as `redis-cli -u` and client libraries take it: `redis://[[user:]password@]host[:port][/db][?options]`.
#[derive(Debug)]
pub(super) struct Address {
    source: Source,
    pub(super) is_tls: bool,
    /// The address selects another database than 0.
    pub(super) names_db: bool,
    /// The login has no colon, and was taken as the password.
    is_login_bare: bool,
}

impl Address {
    /// `None`: the text has no scheme of Redis. No error repeats a part of the text, which may be a password.
    pub(super) fn parse(text: &str) -> Result<Option<Address>, String> {
        Address::with_password(text, std::env::var(PASSWORD_VARIABLE).unwrap_or_default())
    }

    /// `other_password` counts if the text has no password.
    fn with_password(text: &str, other_password: String) -> Result<Option<Address>, String> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Ok(None),
        };
        let (rest, options) = split_options(rest);
        let option =
            |name: &str| options.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        // A password may hold an @: the last one ends it.
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let rest = rest.split('#').next().unwrap_or_default();
        let (server, db) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = host_and_port(server)?;
        let other_password = option("password").map_or(Ok(other_password), decoded)?;
        // A single word is the password, as for redis-cli. Beside another password, that word is the user.
        let is_login_bare = !login.is_empty() && !login.contains(':') && other_password.is_empty();
        let (user, password) =
            login.split_once(':').unwrap_or(if is_login_bare { ("", login) } else { (login, "") });
        let user = decoded(option("username").filter(|_| user.is_empty()).unwrap_or(user))?;
        let password = if password.is_empty() { other_password } else { decoded(password)? };
        let is_on = |name| option(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let dbs = [db.trim_end_matches('/'), option("db").unwrap_or_default()];
        Ok(Some(Address {
            source: Source { host, port, user, password, ending: Ending::No },
            is_tls: is_tls || is_on("ssl") || is_on("tls"),
            names_db: dbs.iter().any(|db| !["", "0"].contains(db)),
            is_login_bare,
        }))
    }

    /// Drops a login without a colon if the server has no password: `redis://default@host` then names a user.
    /// Drops a user that equals the password if the server lacks that user. Where this machine cannot ask, the hosts do.
    pub(super) fn into_source(mut self) -> Source {
        let Source { user, password, .. } = &self.source;
        let is_password = || {
            let login = login(self.source.clone(), PROBE_MAX);
            let connection = login.connect(&Arc::default());
            connection.is_ok_and(|mut it| login.log_in_by_word(&mut it, "") != Ok(true))
        };
        if !self.is_tls && !user.is_empty() && user == password && is_password() {
            self.source.user.clear();
            self.is_login_bare = true;
        }
        let has_none = |why: String| {
            why.contains("without any password") || why.contains("no password is set")
        };
        let is_user = || match self.is_tls {
            true => self.source.password == "default",
            false => open(self.source.clone(), PROBE_MAX).is_err_and(has_none),
        };
        if self.is_login_bare && is_user() {
            self.source.password.clear();
        }
        self.source
    }
}

/// Splits at the question mark. A password in the login may hold a `?`, and a password or a name in the options an `@`.
fn split_options(text: &str) -> (&str, &str) {
    let mut splits = text.match_indices('?').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let found = splits.find(|(_, options)| {
        options
            .split_once('@')
            .is_none_or(|(it, _)| it.contains("password=") || it.contains("name="))
    });
    found.unwrap_or((text, ""))
}

fn host_and_port(text: &str) -> Result<(String, u16), String> {
    if text.contains([',', ';', '=', '&', ' ']) {
        return Err(format!(
            "it names one server, and options follow a question mark: {ADDRESS_FORM}"
        ));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            let port: Option<u16> = port.parse().ok().filter(|port| *port > 0);
            (host, port.ok_or("its port is a number from 1 to 65535, such as 6379")?)
        }
        _ => (text, PORT_DEFAULT),
    };
    match host.trim_start_matches('[').trim_end_matches(']') {
        "" => Err(format!("it names no host: {ADDRESS_FORM}")),
        host => Ok((host.to_owned(), port)),
    }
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
                format!("there is no file of that name, and an address is written {ADDRESS_FORM}")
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

    fn parse(text: &str, other_password: &str) -> Address {
        Address::with_password(text, other_password.to_owned()).unwrap().unwrap()
    }

    #[test]
    fn a_single_word_is_the_user_only_beside_another_password() {
        for (other, expect) in [("", ["", "me"]), ("me", ["me", "me"]), ("s", ["me", "s"])] {
            let Source { user, password, .. } = parse("redis://me@old", other).source;
            assert_eq!([user, password], expect);
        }
    }

    #[test]
    fn options_may_select_a_database_or_tls() {
        for (end, expect) in
            [("/0?a=1", [false; 2]), ("/2", [true, false]), ("?db=2&ssl=True", [true; 2])]
        {
            let address = parse(&format!("redis://old{end}"), "");
            assert_eq!([address.names_db, address.is_tls], expect, "{end}");
        }
    }

    #[test]
    fn the_address_of_a_server_is_read() {
        let check = |text: &str, expect: (&str, u16, &str, &str)| {
            let Source { host, port, user, password, .. } = parse(text, "").source;
            assert_eq!((host.as_str(), port, user.as_str(), password.as_str()), expect, "{text}");
        };
        check("redis://old", ("old", 6379, "", ""));
        check("redis://10.0.0.1:7000/0", ("10.0.0.1", 7000, "", ""));
        check("redis://:p%40ss:w@rd@old:1", ("old", 1, "", "p@ss:w@rd"));
        check("redis://me:secret@[::1]:7000", ("::1", 7000, "me", "secret"));
        check("redis://secret@[::1]", ("::1", 6379, "", "secret"));
        check(" VALKEY://a/b?c#d=@old:1/0?family=0\n", ("old", 1, "", "a/b?c#d="));
        check("redis://old:1?username=me&password=p@ss", ("old", 1, "me", "p@ss"));
        for wrong in [
            "redis://",
            "redis://:x@",
            "redis://a:0",
            "redis://a:b",
            "redis://a,password=s",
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
