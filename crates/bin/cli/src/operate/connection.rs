//! The client with which a command reaches the config servers, and the advice when no server answers.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent::directory::DirectoryLock;
use anyhow::{Result, bail};
use api::ErrorCode;
use api::client::user::Key;
use api::client::{Client, ClientError, LEADER_WAIT};

use crate::args::At;
use crate::contexts::{Cluster, Context};
use crate::layout::{Found, Layout};
use crate::membership::Membership;
use crate::out::Trouble;
use crate::{authority, layout, unit};

/// How long `status` and `health` wait for a leader: long enough for an election, and short enough for a user who wants
/// to know what is wrong.
pub(super) const DIAGNOSIS_WAIT: Duration = Duration::from_secs(3);
/// A process that was started just before a command takes its directory within this time.
const LAUNCH_WAIT: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(50);

/// A client for the cluster that a command means. The client waits for an election to end.
pub(super) fn connect(at: &At) -> Result<Client> {
    let client = match Cluster::find(at)? {
        Cluster::Directory(dir) => with_secret(&dir)?.searching(),
        Cluster::Remote { context, .. } => context.client()?,
    };
    Ok(client.patient(LEADER_WAIT).telling(report_wait))
}

fn with_secret(dir: &Path) -> Result<Client> {
    match await_membership(dir)? {
        Some(host) => host.client(dir).map_err(|error| {
            let remedy = "it holds no secret: copy it from another host of the cluster";
            Trouble::new(format!("it is not known whom to believe: {error:#}"), remedy).into()
        }),
        None if is_starting(dir) => bail!(Trouble::new(
            format!("the host in {} is starting, and has not joined a cluster yet", dir.display()),
            "ask again, or ask on another host; the log of this host says what it waits for",
        )),
        None => bail!(Trouble::new(
            format!(
                "{} is not a directory of `pollux up`, nor of a host that joined",
                dir.display()
            ),
            "name the directory with --dir, or start one with `pollux up`; from another machine, use `pollux login URL`",
        )),
    }
}

/// The membership in `dir`. Waits while a process is founding or joining a cluster there.
fn await_membership(dir: &Path) -> Result<Option<Membership>> {
    let begun = Instant::now();
    loop {
        let found = Membership::of_people(dir)?;
        let is_whole = |host: &Membership| !host.encrypted || authority::known_file(dir).is_some();
        let wait = || if is_starting(dir) { LEADER_WAIT } else { LAUNCH_WAIT };
        if found.as_ref().is_some_and(is_whole) || begun.elapsed() >= wait() {
            return Ok(found);
        }
        std::thread::sleep(POLL);
    }
}

/// Waits while the first start of `pollux up` has not created its instance yet.
pub(super) fn await_first_instance(at: &At) {
    let Some(dir) = &Cluster::directory(at) else { return };
    let begun = Instant::now();
    let is_pending = || matches!(Layout::find(dir), Ok(Found::Ours(it)) if !it.instance_created);
    while is_pending() && is_starting(dir) && begun.elapsed() < LEADER_WAIT {
        std::thread::sleep(POLL);
    }
}

/// Whether `pollux up`, `pollux host run` or `pollux agent` runs in `dir`.
fn is_starting(dir: &Path) -> bool {
    let locks = [(dir, layout::UP_LOCK), (dir, "host"), (&layout::agent_dir(dir), "agent")];
    locks.iter().any(|(dir, name)| DirectoryLock::has_live_holder(dir, name))
}

/// Tells a user at a terminal at once that no server answers, so that the user can press Ctrl-C. Scripts get no message.
fn report_wait(why: &ClientError, wait: Duration) {
    if io::stderr().is_terminal() {
        // The command continues even if the terminal is gone.
        let _ = writeln!(io::stderr(), "{why}; trying again for {} s", wait.as_secs());
    }
}

/// Adds advice to the error of a request. Other errors stay as they are.
pub(crate) fn with_advice(at: &At, error: anyhow::Error) -> anyhow::Error {
    // Check only the outermost error: `downcast` would also match an error wrapped in a context, and drop that context.
    if !error.chain().next().is_some_and(|outermost| outermost.is::<ClientError>()) {
        return error;
    }
    error.downcast().map_or_else(
        |other| other,
        |error| match Cluster::find(at) {
            Ok(Cluster::Remote { name, context }) => advise_user(name.as_deref(), &context, error),
            Ok(Cluster::Directory(_)) | Err(_) => advise(Some(&at.dir), error),
        },
    )
}

/// `name`: that of the context, unless the context comes from the environment.
fn advise_user(name: Option<&str>, context: &Context, error: ClientError) -> anyhow::Error {
    let url = &context.url;
    let login = name.map(|name| format!("run `pollux login --context {name}`"));
    let (what, remedy) = match &error {
        ClientError::Stranger { why, .. } if why.contains("does not speak TLS") => {
            (format!("{url} has no TLS"), "use http://".to_owned())
        }
        ClientError::Stranger { .. } => (
            format!("the certificate of {url} is not from the expected CA, so nothing was sent"),
            login.map_or(
                "set POLLUX_FINGERPRINT to the fingerprint that `pollux trust status` shows"
                    .to_owned(),
                |login| format!("if the CA was replaced, {login}"),
            ),
        ),
        ClientError::Unreachable { .. } => {
            (error.to_string(), format!("does this machine reach {url}?"))
        }
        ClientError::Refused(refusal) if refusal.code == ErrorCode::Unauthorized => {
            match (&context.key, login) {
                (Some(Key::Session { .. }), Some(login)) => {
                    ("your session has ended".to_owned(), login)
                }
                (None, _) => ("this needs a token".to_owned(), "set POLLUX_TOKEN".to_owned()),
                _ => (
                    "the token is not known, or its time is over".to_owned(),
                    "an administrator makes a token with `pollux user token create`".to_owned(),
                ),
            }
        }
        _ => return advise(None, error),
    };
    Trouble::new(what, remedy).into()
}

fn advise(dir: Option<&Path>, error: ClientError) -> anyhow::Error {
    match error {
        ClientError::Refused(refusal)
            if refusal.message.starts_with("there is nothing at /v1/") =>
        {
            refusal
                .hint("the leading config server runs an older version: finish the upgrade")
                .into()
        }
        ClientError::Refused(refusal) => refusal.into(),
        ClientError::Leaderless { .. } => Trouble::new(
            error.to_string(),
            "nothing was changed; most of them must be alive: see `pollux config list`, and `pollux status` for the ways out",
        )
        .into(),
        ClientError::Unreachable { .. } | ClientError::Stranger { .. } => {
            let remedy = match dir.filter(|dir| matches!(Layout::find(dir), Ok(Found::Ours(_)))) {
                Some(dir) => {
                    let start = unit::start_up(&absolute(dir));
                    format!("is it running? start it with `{start}`, or name another cluster with --dir")
                }
                None => "are they running? start them on their hosts".to_owned(),
            };
            Trouble::new(error.to_string(), remedy).into()
        }
        ClientError::Unknown { .. } => {
            Trouble::new(error.to_string(), "see `pollux status` before you ask again").into()
        }
    }
}

pub(super) fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}
