//! The parameters that `up` is given for the first instance: `--set`, `--requirepass` and `POLLUX_REQUIREPASS`.
//!
//! Only the first start applies them, because a unit file would else undo each `pollux instance set`.
//! A later start compares them with the instance, and names each difference.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::InstanceStatus;
use api::client::Client;
use protocol::parameters::{NO_PERSISTENCE, PERSISTENCE};
use protocol::parameters::{find, is_public, known_name};
use remote::Login;

use crate::args;
use crate::layout::INSTANCE;

const PASSWORD: &str = "requirepass";
/// Stands for `--requirepass`.
const PASSWORD_VARIABLE: &str = "POLLUX_REQUIREPASS";
const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn given(args: &args::Up) -> BTreeMap<String, String> {
    let password = args.requirepass.clone().or_else(|| std::env::var(PASSWORD_VARIABLE).ok());
    let password = password.map(|password| (PASSWORD.to_owned(), password));
    let persistence = args.no_disk.then(|| (PERSISTENCE.to_owned(), NO_PERSISTENCE.to_owned()));
    args.params.iter().cloned().chain(password).chain(persistence).collect()
}

/// A line for each given parameter that the instance does not have, or that cannot be compared.
pub(super) async fn differences(
    given: &BTreeMap<String, String>,
    client: &Client,
    instance: &InstanceStatus,
) -> Vec<String> {
    let stored = client.instance_settings(INSTANCE).await.ok().map(|settings| settings.params);
    let mut lines = Vec::new();
    for (name, value) in given {
        lines.extend(match known_name(name) {
            Some(PASSWORD) => password_difference(is_accepted(value, &instance.endpoint).await),
            _ => difference(name, value, stored.as_ref()),
        });
    }
    lines
}

/// `stored`: the parameters of the instance, unless the config servers did not answer.
fn difference(
    name: &str,
    value: &str,
    stored: Option<&BTreeMap<String, String>>,
) -> Option<String> {
    let Some(row) = known_name(name).and_then(|known| find(known.as_bytes())) else {
        return Some(format!("warning: --set {name} is ignored: there is no such parameter"));
    };
    let known = row.name;
    let remedy = format!("`pollux instance set {INSTANCE} {known}=VALUE` changes it");
    let Some(stored) = stored.filter(|_| is_public(known)) else {
        return Some(format!("--set {known} was for the first start; {remedy}"));
    };
    let held = stored.get(known).map_or(row.instance_default(), String::as_str);
    let normal = |value: &str| row.kind.normalize(&row.kind.portable(value), held);
    (normal(value) != normal(held))
        .then(|| format!("warning: --set {known} is ignored: the instance has {held:?}; {remedy}"))
}

fn password_difference(is_accepted: Option<bool>) -> Option<String> {
    let what = format!("the password (--requirepass, {PASSWORD_VARIABLE})");
    let remedy = format!("`pollux instance set {INSTANCE} --requirepass-file FILE` changes it");
    match is_accepted {
        Some(true) => None,
        Some(false) => Some(format!(
            "warning: {what} is IGNORED: the instance keeps its earlier password, or has none; {remedy}"
        )),
        None => Some(format!("{what} was for the first start; {remedy}")),
    }
}

/// Whether the instance takes the password; `None` if the instance cannot be asked. The REST API never shows a password.
async fn is_accepted(password: &str, endpoint: &str) -> Option<bool> {
    let address: SocketAddr = endpoint.parse().ok()?;
    let login = Login {
        host: address.ip().to_string(),
        port: address.port(),
        tls: None,
        tls_name: None,
        user: String::new(),
        password: String::new(),
        timeout: LOGIN_TIMEOUT,
        source: String::new(),
    };
    let password = password.to_owned();
    let ask = move || {
        let mut connection = login.connect(&Arc::default()).ok()?;
        // An empty password means that clients need none.
        let command = if password.is_empty() { vec!["PING"] } else { vec!["AUTH", &password] };
        let answer = connection.say(&command).ok()?;
        let refusals = ["-WRONGPASS", "-NOAUTH", "-ERR AUTH"];
        let is_refused = refusals.iter().any(|start| answer.starts_with(start));
        (is_refused || answer.starts_with('+')).then_some(!is_refused)
    };
    tokio::task::spawn_blocking(ask).await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_parameter_that_differs_is_named() {
        let stored = BTreeMap::from([("maxmemory".to_owned(), (1_u64 << 30).to_string())]);
        for (name, value, says) in [
            ("maxmemory", "1gb", None),
            ("MAXMEMORY", "1024MB", None),
            ("maxmemory-policy", "noeviction", None),
            ("maxmemory", "2gb", Some("--set maxmemory is ignored")),
            ("maxmemory", "much", Some("--set maxmemory is ignored")),
            ("maxmemory-policy", "allkeys-lru", Some("the instance has \"noeviction\"")),
            ("maxmemroy", "1gb", Some("no such parameter")),
        ] {
            let line = difference(name, value, Some(&stored));
            assert_eq!(line.is_some(), says.is_some(), "{name} {value}: {line:?}");
            assert!(
                line.zip(says).is_none_or(|(line, says)| line.contains(says)),
                "{name} {value}"
            );
        }
        assert!(difference("maxmemory", "1gb", None).unwrap().contains("for the first start"));
    }
}
