//! The clusters that a user has signed in to, and the rule that says which cluster a command means.
//!
//! ```text
//!   --dir, --context  -->  POLLUX_URL, POLLUX_CONTEXT  -->  POLLUX_DIR, an existing ./pollux-data  -->  the current context
//! ```
//!
//! The first source that names a cluster wins. So a login changes no script that works with a directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::{env, fmt};

use agent::directory::create_private;
use anyhow::{Context as _, Result, anyhow, bail};
use api::client::Client;
use api::client::greeting::CONFIG_PORT;
use api::client::user::{Key, ServerCheck};
use serde::{Deserialize, Serialize};

use crate::args::login::fingerprint;
use crate::args::{At, variable};
use crate::out::Trouble;

/// The way of a command to its cluster.
#[derive(Debug)]
pub(crate) enum Cluster {
    /// With the cluster's secret, which is in this directory.
    Directory(PathBuf),
    /// With the rights of a user or a token. `name` is `None` if the context comes from the environment.
    Remote { name: Option<String>, context: Context },
}

/// The address of the console and the API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Url {
    pub(crate) is_secure: bool,
    /// `host:port`, and the path of a reverse proxy.
    pub(crate) address: String,
}

/// One cluster, and the credential for that cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Context {
    pub(crate) url: Url,
    pub(crate) check: ServerCheck,
    /// The config servers at the time of the login. They are asked when `url` does not answer.
    #[serde(default)]
    pub(crate) servers: Vec<String>,
    /// `None` for a token.
    pub(crate) user: Option<String>,
    pub(crate) key: Option<Key>,
}

/// The file `pollux/contexts.json` in the user's folder for configurations.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Contexts {
    pub(crate) current: Option<String>,
    pub(crate) contexts: BTreeMap<String, Context>,
}

impl Cluster {
    pub(crate) fn find(at: &At) -> Result<Cluster> {
        let name = match (&at.context, variable("POLLUX_URL")) {
            (Some(name), _) => Some(name.clone()),
            _ if at.is_dir_named => return Ok(Cluster::Directory(at.dir.clone())),
            (None, Some(url)) => {
                return Ok(Cluster::Remote { name: None, context: Context::of_environment(&url)? });
            }
            (None, None) => variable("POLLUX_CONTEXT"),
        };
        if name.is_none()
            && (env::var_os("POLLUX_DIR").is_some_and(|it| !it.is_empty()) || at.dir.exists())
        {
            return Ok(Cluster::Directory(at.dir.clone()));
        }
        let contexts = Contexts::load()?;
        let Some(name) = name.or(contexts.current.clone()) else {
            return Ok(Cluster::Directory(at.dir.clone()));
        };
        Ok(Cluster::Remote { context: contexts.get(&name)?.clone(), name: Some(name) })
    }

    /// The directory, if the command uses a directory.
    pub(crate) fn directory(at: &At) -> Option<PathBuf> {
        match Cluster::find(at) {
            Ok(Cluster::Directory(dir)) => Some(dir),
            Ok(Cluster::Remote { .. }) | Err(_) => None,
        }
    }
}

impl Url {
    /// The name or IP address, without brackets.
    pub(crate) fn host(&self) -> &str {
        let place = self.address.split('/').next().unwrap_or_default();
        match place.strip_prefix('[') {
            Some(rest) => rest.split(']').next(),
            None => place.split(':').next(),
        }
        .unwrap_or_default()
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.host() == "localhost"
            || self.host().parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    }
}

impl FromStr for Url {
    type Err = Trouble;

    /// A bare host stands for HTTPS at the port of the config servers. The error does not repeat the text, which may hold a secret.
    fn from_str(text: &str) -> Result<Url, Trouble> {
        let text = text.trim().split(['#', '?']).next().unwrap_or_default().trim_end_matches('/');
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (place, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let port = place.rsplit_once(':').map(|(_, port)| port).filter(|_| !place.ends_with(']'));
        let place = match port {
            None if scheme.is_empty() => format!("{place}:{CONFIG_PORT}"),
            _ => place.to_owned(),
        };
        let is_secure = !scheme.eq_ignore_ascii_case("http");
        let url = Url { is_secure, address: place.to_ascii_lowercase() + path };
        let is_valid = (!is_secure || scheme.is_empty() || scheme.eq_ignore_ascii_case("https"))
            && !url.host().is_empty()
            && port.is_none_or(|port| port.parse::<u16>().is_ok())
            && url.address.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'@');
        is_valid.then_some(url).ok_or_else(|| {
            Trouble::usage(
                "the address of the cluster is not understood",
                "write it like https://db1.example.org:7379",
            )
        })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_secure { "https" } else { "http" }, self.address)
    }
}

impl TryFrom<String> for Url {
    type Error = Trouble;

    fn try_from(text: String) -> Result<Url, Trouble> {
        text.parse()
    }
}

impl From<Url> for String {
    fn from(url: Url) -> String {
        url.to_string()
    }
}

impl Context {
    fn of_environment(url: &str) -> Result<Context> {
        let url: Url = url.parse().context("POLLUX_URL")?;
        let pin = variable("POLLUX_FINGERPRINT").map(|text| fingerprint(&text)).transpose();
        let pin = pin.map_err(|why| anyhow!("POLLUX_FINGERPRINT: {why}"))?;
        let key = variable("POLLUX_TOKEN").map(|token| Key::Token(token.trim().to_owned()));
        Ok(Context { check: check_for(&url, pin)?, url, servers: Vec::new(), user: None, key })
    }

    pub(crate) fn client(&self) -> Result<Client> {
        let others = self.servers.iter().filter(|server| **server != self.url.address);
        let addresses = [&self.url.address].into_iter().chain(others).cloned().collect();
        Client::of_user(addresses, &self.check, self.key.clone())
            .map_err(|why| anyhow!("the CAs of this system cannot be used: {why}"))
    }
}

/// How the server at `url` is checked. `pin`: the fingerprint that the user has given or confirmed.
pub(crate) fn check_for(url: &Url, pin: Option<String>) -> Result<ServerCheck> {
    Ok(match (url.is_secure, pin) {
        (true, Some(pin)) => ServerCheck::Pinned(pin),
        (true, None) => ServerCheck::System,
        (false, None) => ServerCheck::Plain,
        (false, Some(_)) => {
            bail!(Trouble::usage("a fingerprint cannot be checked without TLS", "use https://"))
        }
    })
}

impl Contexts {
    /// `None`: the user has no home.
    fn file() -> Option<PathBuf> {
        let named = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
        Some(named.or_else(|| Some(env::home_dir()?.join(".config")))?.join("pollux/contexts.json"))
    }

    pub(crate) fn load() -> Result<Contexts> {
        let Some(file) = Contexts::file() else { return Ok(Contexts::default()) };
        match base::text_file::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                // The text of the error may quote a token.
                let what = format!("{} is damaged at line {}", file.display(), error.line());
                Trouble::new(what, "remove the file, and run `pollux login` again").into()
            }),
            // A service account may be unable to enter its home.
            Err(_) if !file.exists() => Ok(Contexts::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    /// Only the owner may read the file.
    pub(crate) fn save(&self) -> Result<()> {
        let file = Contexts::file()
            .context("there is no folder for the login: set HOME or XDG_CONFIG_HOME")?;
        let json = serde_json::to_vec_pretty(self).expect("plain data always has a JSON form");
        let written = file
            .parent()
            .map_or(Ok(()), create_private)
            .and_then(|()| base::file::replace(&file, &json));
        written.with_context(|| format!("cannot write {}", file.display()))
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Context, Trouble> {
        self.contexts.get(name).ok_or_else(|| {
            let remedy = "`pollux context list` shows the contexts, and `pollux login URL --context NAME` adds one";
            Trouble::new(format!("there is no context {name:?}"), remedy)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_be_copied_from_a_browser_or_be_a_bare_host() {
        for (text, url, host) in [
            ("db1", "https://db1:7379", "db1"),
            ("DB1.example.org:8000", "https://db1.example.org:8000", "db1.example.org"),
            ("[::1]", "https://[::1]:7379", "::1"),
            ("http://127.0.0.1:7379/#/instances", "http://127.0.0.1:7379", "127.0.0.1"),
            (" HTTPS://example.org/Pollux/\r\n", "https://example.org/Pollux", "example.org"),
        ] {
            let parsed: Url = text.parse().unwrap();
            assert_eq!((parsed.to_string().as_str(), parsed.host()), (url, host));
            assert_eq!(url.parse::<Url>().unwrap(), parsed);
        }
        for text in ["", "https://", "redis://db1:6379", "db1:port", "ann:secret@db1:1", "db 1"] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }
}
