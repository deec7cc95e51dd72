//! `proxy.conf`: who the proxy is, as its agent has written it. One `name value` a line, as in redis.conf.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use base::{ClusterId, ProxyId};
use trust::Credentials;
use wire::resp::request::split_line;

const FILE: &str = "proxy.conf";

/// A proxy.conf that does not say who the proxy is.
#[derive(Debug, thiserror::Error)]
pub enum ConfError {
    #[error("it cannot be read: {0}")]
    Read(io::Error),
    #[error("line {0}: it is not of the form `name value`")]
    Line(usize),
    #[error("'{0}' is missing")]
    Missing(&'static str),
    #[error("'{0}' has no such value")]
    Value(&'static str),
    #[error("'pollux-identity': {0}")]
    Identity(#[from] trust::IdentityError),
}

/// What proxy.conf says.
#[derive(Clone, Debug)]
pub struct Conf {
    pub cluster: ClusterId,
    pub proxy: ProxyId,
    /// Shared by all processes of the cluster.
    pub secret: Vec<u8>,
    /// Name of this host: its nodes are reached by their sockets in the file system.
    pub host: String,
    /// Directory of the nodes of this host.
    pub nodes: PathBuf,
    /// Links to nodes of other hosts are encrypted; `None`: they are plain.
    pub credentials: Option<Arc<Credentials>>,
}

impl Conf {
    /// Reads the file in the directory of a proxy.
    pub fn read(dir: &Path) -> Result<Conf, ConfError> {
        let path = dir.join(FILE);
        let text = fs::read(&path).map_err(ConfError::Read)?;
        Conf::parse(&text)
    }

    fn parse(text: &[u8]) -> Result<Conf, ConfError> {
        let lines = lines(text)?;
        let credentials = match value::<PathBuf>(&lines, "pollux-identity") {
            Ok(file) => Some(Credentials::open(&file)?),
            Err(ConfError::Missing(_)) => None,
            Err(error) => return Err(error),
        };
        Ok(Conf {
            cluster: value(&lines, "pollux-cluster")?,
            proxy: value(&lines, "pollux-proxy")?,
            secret: value::<String>(&lines, "pollux-secret")?.into_bytes(),
            host: value(&lines, "pollux-host")?,
            nodes: value(&lines, "pollux-nodes")?,
            credentials,
        })
    }
}

/// Names and values, in order. Empty lines and comments say nothing.
fn lines(text: &[u8]) -> Result<Vec<(String, String)>, ConfError> {
    let mut found = Vec::new();
    for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let wrong = || ConfError::Line(index + 1);
        let (mut line, mut spans) = (line.trim_ascii().to_vec(), Vec::new());
        if line.is_empty() || line[0] == b'#' {
            continue;
        }
        split_line(&mut line, &mut spans).ok_or_else(wrong)?;
        let word = |at: usize| String::from_utf8(spans[at].of(&line).to_vec()).ok();
        let pair = (spans.len() == 2).then(|| word(0).zip(word(1))).flatten();
        found.push(pair.ok_or_else(wrong)?);
    }
    Ok(found)
}

fn value<T: FromStr>(lines: &[(String, String)], name: &'static str) -> Result<T, ConfError> {
    let line = lines.iter().find(|(known, _)| known == name).ok_or(ConfError::Missing(name))?;
    line.1.parse().map_err(|_| ConfError::Value(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Written by the agent.\n\npollux-cluster 000000000000000000000000000000ab\n\
        pollux-proxy proxy-2\npollux-secret \"s \\\"x\"\npollux-host one\npollux-nodes /data/nodes\n";

    #[test]
    fn a_conf_says_who_the_proxy_is() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE), TEXT).unwrap();
        let conf = Conf::read(dir.path()).unwrap();
        assert_eq!((conf.cluster, conf.proxy), (ClusterId(0xab), ProxyId(2)));
        assert_eq!((conf.secret.as_slice(), conf.host.as_str()), (b"s \"x".as_slice(), "one"));
        assert_eq!(conf.nodes, Path::new("/data/nodes"));
        assert!(conf.credentials.is_none());
    }

    #[test]
    fn what_is_missing_or_wrong_is_named() {
        let check = |from: &str, to: &str, expect: &str| {
            let refused = Conf::parse(TEXT.replace(from, to).as_bytes()).unwrap_err();
            assert_eq!(refused.to_string(), expect);
        };
        check("pollux-host one\n", "", "'pollux-host' is missing");
        check("proxy-2", "2", "'pollux-proxy' has no such value");
        check(
            "pollux-host one",
            "pollux-host one two",
            "line 6: it is not of the form `name value`",
        );
        check("host one", "host \"one", "line 6: it is not of the form `name value`");
    }
}
