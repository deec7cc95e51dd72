//! `pollux instance show` and `pollux instance user`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;

use anyhow::Result;
use api::client::Client;
use api::{ChangeInstance, ChangeUser, Edition, InstanceSettings, InstanceStatus, size_text};
use planner::access::has_password;
use planner::placement::addresses;
use protocol::parameters::is_without_effect;

use super::access;
use super::connection::connect;
use crate::args::{self, At};
use crate::membership::host_name;
use crate::out::{say, say_json, table, trimmed, utc};

/// Changes that are shown to a person; JSON has all that are kept.
const CHANGES_SHOWN: usize = 20;

pub(super) async fn show(name: &str, at: &At, json: bool) -> Result<()> {
    let client = connect(at)?;
    let instance = client.instance(name).await?;
    let settings = client.instance_settings(name).await?;
    if json {
        let mut shown = serde_json::to_value(&instance)?;
        shown["settings"] = serde_json::to_value(&settings)?;
        say_json(&shown);
        return Ok(());
    }
    say(text(&instance, &settings));
    Ok(())
}

/// Warns of an instance that refuses clients of other hosts, because it has neither a password nor a list of networks; and of one that
/// nobody protects.
pub(crate) async fn warn_if_closed(client: &Client, name: &str, endpoint: &str) {
    // Config servers of an older version cannot tell.
    let Ok(settings) = client.instance_settings(name).await else { return };
    let access = client.access(name).await.unwrap_or_default();
    let has_list = !access.networks.is_empty() || !access.groups.is_empty();
    if is_closed(endpoint, &settings) && !has_list {
        say(format_args!(
            "warning: {name} has no password, so clients on other hosts are refused (DENIED, protected mode). Give it one:\n  \
             pollux instance set {name} --requirepass-file FILE\n\
             or name the networks that may connect without one: pollux access allow {name} 127.0.0.0/8 NETWORK\n\
             or, where no stranger can reach the port: pollux instance set {name} protected-mode=no"
        ));
    }
    if addresses::needs_proxies_for_tls(&settings.params)
        && client.instance(name).await.is_ok_and(|status| status.edition != Edition::Cluster)
    {
        say(format_args!(
            "warning: port=0 has no effect without proxies, so {endpoint} still takes clients without TLS. \
             For TLS alone: pollux instance set {name} tls-required=yes"
        ));
    }
    access::tell_warnings(&access);
}

/// Whether protected mode keeps clients of other hosts out, who could reach the endpoint.
fn is_closed(endpoint: &str, settings: &InstanceSettings) -> bool {
    let is_local = endpoint.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let has_password = has_password(&settings.params, &settings.users);
    let is_protected = settings.params.get("protected-mode").is_none_or(|value| value != "no");
    !is_local && !has_password && is_protected
}

pub(super) fn labels_text(instance: &InstanceStatus) -> String {
    Vec::from_iter(instance.labels.iter().map(|(name, value)| format!("{name}={value}"))).join(", ")
}

fn text(instance: &InstanceStatus, settings: &InstanceSettings) -> String {
    let InstanceStatus { name, edition, endpoint, durability, .. } = instance;
    let mut text =
        format!("instance {name}: {edition} edition, endpoint {endpoint}, durability {durability}");
    if *edition == Edition::Cluster {
        let (shards, proxies) = (instance.shards.len(), instance.proxies.len());
        write!(text, ", {}", size_text(shards, proxies)).expect("a String takes any text");
    }
    let labels = (!instance.labels.is_empty()).then(|| format!("labels {}", labels_text(instance)));
    for line in super::endpoint::details(instance).chain(labels) {
        write!(text, "\n{line}").expect("a String takes any text");
    }
    if !instance.standby_zone.is_empty() {
        let InstanceStatus { prefer_zone: home, standby_zone: standby, .. } = instance;
        write!(text, "\nhome zone {home}, standby zone {standby}")
            .expect("a String takes any text");
    }
    if let Some(spec) = &settings.spec {
        let limits = spec.limits();
        write!(text, "\nspecification {}: {limits}", spec.name).expect("a String takes any text");
    }
    let mut section = |title: &str, entries: &BTreeMap<String, String>| {
        let mut table = table(&[title, ""]);
        for (name, value) in entries {
            table.add_row([name.as_str(), if value.is_empty() { "\"\"" } else { value }]);
        }
        write!(text, "\n\n{}", trimmed(&table)).expect("a String takes any text");
    };
    if settings.params.is_empty() {
        section("PARAMETERS  all have their defaults", &BTreeMap::new());
    } else {
        let shown = |(name, value): (&String, &String)| {
            let note = if is_without_effect(name) { "  (no effect)" } else { "" };
            (name.clone(), format!("{value}{note}"))
        };
        let params: BTreeMap<String, String> = settings.params.iter().map(shown).collect();
        section("PARAMETER", &params);
    }
    if !settings.users.is_empty() {
        section("USER", &settings.users);
    }
    if !settings.changes.is_empty() {
        let mut table = table(&["CHANGED AT", "WHAT", "BY"]);
        for change in settings.changes.iter().rev().take(CHANGES_SHOWN) {
            table.add_row([utc(change.at_ms.0), change.what.clone(), change.by.clone()]);
        }
        write!(text, "\n\n{}", trimmed(&table)).expect("a String takes any text");
    }
    text
}

/// Who changes settings by this program, for their history; empty where none are changed.
pub(super) fn by(set: &BTreeMap<String, String>, unset: &[String]) -> String {
    if set.is_empty() && unset.is_empty() {
        return String::new();
    }
    who()
}

pub(super) fn who() -> String {
    format!("`pollux instance` on {}", host_name().unwrap_or_else(|_| "a host".to_owned()))
}

pub(super) async fn user(command: args::User) -> Result<()> {
    match command {
        args::User::Set { name, user, at, rules } => {
            let (rules, at) = without_options(rules, at);
            change(&name, ChangeUser { name: user.clone(), rules: Some(rules) }, &at).await?;
            say(format_args!("{name}: user {user} saved"));
        }
        args::User::Delete { name, user, at } => {
            change(&name, ChangeUser { name: user.clone(), rules: None }, &at).await?;
            say(format_args!("{name}: user {user} removed"));
        }
        args::User::List { name, at } => {
            let settings = connect(&at)?.instance_settings(&name).await?;
            if at.json {
                say_json(&users_json(&settings));
                return Ok(());
            }
            if !settings.users.contains_key("default") {
                let password = match settings.params.contains_key("requirepass") {
                    true => "its password is `requirepass`",
                    false => "it needs no password",
                };
                say(format_args!("user default may do everything; {password}"));
            }
            for (user, rules) in &settings.users {
                say(format_args!("user {user} {rules}"));
            }
        }
    }
    Ok(())
}

/// Each user with its rules, by name. The default user is listed also while it has no rules of its own.
fn users_json(settings: &InstanceSettings) -> Vec<serde_json::Value> {
    let password = if has_password(&settings.params, &settings.users) { "#..." } else { "nopass" };
    let mut users = settings.users.clone();
    users.entry("default".to_owned()).or_insert_with(|| format!("on {password} ~* &* +@all"));
    users.iter().map(|(name, rules)| serde_json::json!({"name": name, "rules": rules})).collect()
}

async fn change(instance: &str, user: ChangeUser, at: &At) -> Result<()> {
    let request = ChangeInstance { users: vec![user], by: who(), ..ChangeInstance::default() };
    let changed = connect(at)?.change_instance(instance, &request).await?;
    changed.effects.iter().for_each(|effect| say(format_args!("warning: {effect}")));
    Ok(())
}

/// Rules may begin with a hyphen, so `--dir DIR` after them is taken for two more rules. No rule begins with two hyphens.
fn without_options(mut rules: Vec<String>, mut at: At) -> (Vec<String>, At) {
    let mut take = |option: &str| {
        let place =
            rules.iter().position(|rule| rule == option).filter(|it| it + 1 < rules.len())?;
        rules.drain(place..place + 2).next_back()
    };
    if let Some(dir) = take("--dir") {
        (at.dir, at.is_dir_named) = (dir.into(), true);
    }
    at.context = take("--context").or(at.context);
    (rules, at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_users_always_has_the_default_user() {
        let mut settings = InstanceSettings::default();
        settings.users.insert("alice".into(), "on #... +get".into());
        let user = |name: &str, rules: &str| serde_json::json!({"name": name, "rules": rules});
        let expect = [user("alice", "on #... +get"), user("default", "on nopass ~* &* +@all")];
        assert_eq!(users_json(&settings), expect);
        settings.params.insert("requirepass".into(), "(hidden)".into());
        assert_eq!(users_json(&settings)[1], user("default", "on #... ~* &* +@all"));
        settings.users.insert("default".into(), "off".into());
        assert_eq!(users_json(&settings)[1], user("default", "off"));
    }

    #[test]
    fn an_instance_without_a_password_is_closed_to_other_hosts() {
        const REMOTE: &str = "10.0.0.1:6400";
        let check =
            |endpoint: &str, params: &[(&str, &str)], default: Option<&str>, expect: bool| {
                let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
                let settings = InstanceSettings {
                    params: params.iter().map(own).collect(),
                    users: default.iter().map(|rules| own(&("default", *rules))).collect(),
                    ..InstanceSettings::default()
                };
                assert_eq!(is_closed(endpoint, &settings), expect, "{endpoint} {settings:?}");
            };
        check(REMOTE, &[], None, true);
        check("0.0.0.0:6400", &[("maxmemory", "1gb")], None, true);
        check("127.0.0.1:6400", &[], None, false);
        check("[::1]:6400", &[], None, false);
        check(REMOTE, &[("requirepass", "***")], None, false);
        check(REMOTE, &[("protected-mode", "no")], None, false);
        check(REMOTE, &[], Some("on nopass ~* +@all"), true);
        check(REMOTE, &[], Some("off ~* +@all"), false);
    }
}
