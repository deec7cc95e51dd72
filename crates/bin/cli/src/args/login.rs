//! `pollux login`, `pollux logout`, `pollux context` and `pollux connect`

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use trust::PIN_DIGITS;

use super::at::At;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  pollux login https://db1.example.org:7379 --user alice\n  \
                  pollux login db1.example.org --browser\n  \
                  pollux login db1.example.org --token-file deploy.token --context prod\n\n\
                  Programs need no login: set POLLUX_URL, POLLUX_TOKEN and POLLUX_FINGERPRINT.")]
pub(crate) struct Login {
    /// Address of the console, or a link of `pollux user link` [default: that of the context]
    pub(crate) url: Option<String>,
    /// Name under which the cluster is remembered [default: the host in URL]
    #[arg(long, value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Your name in the cluster [default: the name of the last login, or a question]
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Your password. Better: --password-file FILE, POLLUX_PASSWORD, or the question at a terminal
    #[arg(long, value_name = "PASSWORD")]
    pub(crate) password: Option<String>,
    /// Sign in with a token. Better: --token-file FILE
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["user", "password"])]
    pub(crate) token: Option<String>,
    /// Sign in at the console, for example with OpenID Connect. The browser may be on another machine
    #[arg(long, conflicts_with_all = ["user", "password", "token"])]
    pub(crate) browser: bool,
    /// Fingerprint of the cluster's CA, as `pollux trust status` shows it [default: a question]
    #[arg(long, value_name = "HEX", value_parser = fingerprint)]
    pub(crate) fingerprint: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  pollux logout --context prod")]
pub(crate) struct Logout {
    /// The context to leave [default: the current context]
    #[arg(long, value_name = "NAME")]
    pub(crate) context: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// List the clusters of earlier logins
    #[command(after_help = "Example:\n  pollux context list --json")]
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Make a context the current context
    #[command(after_help = "Example:\n  pollux context use prod")]
    Use {
        /// Name of the context
        name: String,
    },
}

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux connect shop\n  pollux connect shop --user alice --cacert ca.pem\n  \
                  pollux connect shop -- --scan --pattern 'cart:*'\n\n\
                  Runs redis-cli or valkey-cli. Unless REDISCLI_AUTH is set, that program asks for a password if it needs one."
)]
pub(crate) struct Connect {
    /// Name of the instance
    pub(crate) name: String,
    /// ACL user of the instance [default: the default user]
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// CA that has signed the certificate of the instance [default: the cluster's CA, or for your own certificate the CAs of the system]
    #[arg(long, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// Use the plain port, although the instance has a TLS port
    #[arg(long, conflicts_with = "cacert")]
    pub(crate) no_tls: bool,
    #[command(flatten)]
    pub(crate) at: At,
    /// Further options of redis-cli, or a command
    #[arg(last = true, value_name = "WORD")]
    pub(crate) words: Vec<OsString>,
}

/// The pin in a fingerprint, which may be written as OpenSSL or a browser writes it.
pub(crate) fn fingerprint(text: &str) -> Result<String, String> {
    let digits = text.replace([':', ' '], "").trim().to_ascii_lowercase();
    let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let pin = digits.get(..PIN_DIGITS).filter(|_| is_hex).map(str::to_owned);
    pin.ok_or_else(|| format!("a fingerprint has at least {PIN_DIGITS} hexadecimal digits"))
}
