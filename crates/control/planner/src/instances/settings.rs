//! Plans a change of the settings of an instance: is it possible, and what becomes of parameters and users? Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::{Capabilities, Capability, ChangeUser, Edition, InstanceSettings};
use protocol::parameters::{
    PARAMETERS, capability_of, check_change, check_value, find, is_public, is_secret, known_name,
    similar_name,
};

use crate::placement::addresses::{TLS_PORT, TLS_REQUIRED, is_tls_required, tls_port};
use crate::state::{Command, Instance, State};

/// Longest name or value, bytes.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Longest description of a change, and of who asked for it, characters: both are kept in its history and in an event.
const SHOWN_CHARS_MAX: usize = 1024;
/// Names and rules of all users of one instance, bytes: about 100,000 users with a password and a few rules each.
const USERS_BYTES_MAX: usize = 16 << 20;
/// The user that every connection starts as.
const DEFAULT_USER: &str = "default";
/// Stands for a secret, or for what may be one.
pub const HIDDEN: &str = "(hidden)";

/// What is wanted of an instance.
#[derive(Clone, Debug, Default)]
pub struct Wanted<'a> {
    pub set: BTreeMap<String, String>,
    pub unset: BTreeSet<String>,
    pub users: Vec<ChangeUser>,
    /// Who asks, for the history.
    pub by: &'a str,
    /// The capabilities that some process lacks. A default that needs one of them is not stored.
    pub lacking: Capabilities,
}

impl Wanted<'_> {
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.unset.is_empty() && self.users.is_empty()
    }
}

/// The parameters of a new instance, with the names of the table; an error for the person who asked.
pub fn first_params(params: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, String> {
    let mut kept = BTreeMap::new();
    for (name, value) in params {
        check_length(name, value)?;
        let known = checked_name(name)?;
        let value = checked_value(known, value, None).map_err(|why| format!("{known}: {why}"))?;
        if kept.insert(known.to_owned(), value).is_some() {
            return Err(format!("{known} is given twice"));
        }
    }
    check_tls(&kept)?;
    Ok(kept)
}

/// Without a TLS port, `tls-required` would promise a protection that the instance lacks.
fn check_tls(params: &BTreeMap<String, String>) -> Result<(), String> {
    if is_tls_required(params) && tls_port(params).is_none() {
        return Err(format!(
            "{TLS_REQUIRED}=yes needs a {TLS_PORT}. Change both parameters together"
        ));
    }
    Ok(())
}

/// The command that makes the instance what is wanted; `None`: it is so already.
pub fn change(instance: &Instance, wanted: &Wanted<'_>) -> Result<Option<Command>, String> {
    let mut plan = Plan {
        name: &instance.name,
        has_proxies: instance.edition == Edition::Cluster,
        lacking: wanted.lacking,
        params: instance.params.clone(),
        users: instance.settings.users.clone(),
        what: Vec::new(),
        is_renewal: false,
    };
    for name in &wanted.unset {
        plan.unset(name)?;
    }
    for (name, value) in &wanted.set {
        if wanted.unset.contains(name) {
            return Err(format!("{name} is to be set and unset"));
        }
        plan.set(name, value)?;
    }
    for user in &wanted.users {
        plan.user(user)?;
    }
    let params = difference(&instance.params, &plan.params);
    if params.contains_key(TLS_PORT) || params.contains_key(TLS_REQUIRED) {
        check_tls(&plan.params)?;
        if !plan.has_proxies && tls_port(&plan.params).is_some_and(|it| Some(it) == instance.port())
        {
            return Err(format!(
                "{TLS_PORT}: this is the port of the endpoint. Choose another port"
            ));
        }
    }
    let users = difference(&instance.settings.users, &plan.users);
    let bytes = |users: &BTreeMap<String, String>| -> usize {
        users.iter().map(|(name, rules)| name.len() + rules.len()).sum()
    };
    if bytes(&plan.users) > USERS_BYTES_MAX {
        let limit = USERS_BYTES_MAX >> 20;
        return Err(format!(
            "names and rules of all users of an instance may take {limit} MiB; remove some first"
        ));
    }
    if params.is_empty() && users.is_empty() && !plan.is_renewal {
        return Ok(None);
    }
    Ok(Some(Command::ChangeSettings {
        name: instance.name.clone(),
        version: instance.settings.version,
        params,
        users,
        what: shortened(&plan.what.join(", ")),
        by: shortened(if wanted.by.is_empty() { "REST" } else { wanted.by }),
    }))
}

/// What everybody may see. The specification is for the caller to add.
/// The parameters include those in which an older instance differs from the defaults without storing them.
pub fn shown(state: &State, instance: &Instance) -> InstanceSettings {
    let in_force = state.params_of_nodes(instance);
    let former = PARAMETERS.iter().filter(|row| !in_force.contains_key(row.name));
    let former = former.filter_map(|row| Some((row.name.to_owned(), row.former?.to_owned())));
    let params = former.chain(instance.params.iter().map(|(name, value)| {
        (name.clone(), if is_public(name) { value.clone() } else { HIDDEN.to_owned() })
    }));
    let users = instance.settings.users.iter().map(|(name, rules)| {
        let words = rules.split(' ').map(|word| if word.starts_with('#') { "#..." } else { word });
        (name.clone(), words.collect::<Vec<_>>().join(" "))
    });
    InstanceSettings {
        version: instance.settings.version,
        params: params.collect(),
        users: users.collect(),
        changes: instance.settings.changes.iter().cloned().collect(),
        spec: None,
    }
}

struct Plan<'a> {
    /// That of the instance.
    name: &'a str,
    has_proxies: bool,
    lacking: Capabilities,
    params: BTreeMap<String, String>,
    users: BTreeMap<String, String>,
    what: Vec<String>,
    /// Files that a parameter names are to be read again.
    is_renewal: bool,
}

impl Plan<'_> {
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        check_length(name, value)?;
        let known = checked_name(name)?;
        let failed = |why| format!("{known}: {why}");
        let former = find(known.as_bytes()).and_then(|row| row.former);
        let before = self.take(known);
        // For a roll-back to a release that does not know the parameter.
        if value.is_empty() && former.is_some() {
            self.what.extend(before.map(|before| format!("{known} is not stored (was {before})")));
            return Ok(());
        }
        let value = checked_value(known, value, before.as_deref()).map_err(failed)?;
        if before.as_ref() != Some(&value) {
            self.check_change(known, Some(&value)).map_err(failed)?;
        }
        if before.as_ref() == Some(&value) && known.starts_with("tls-") {
            self.is_renewal = true;
            self.what.push(format!("{known} is read again"));
        } else if before.as_ref() != Some(&value) {
            let shown = |value: &str| match is_secret(known.as_bytes()) {
                true => HIDDEN.to_owned(),
                false if value.is_empty() => "\"\"".to_owned(),
                false => value.to_owned(),
            };
            let before = before.as_deref().or(former).map_or("the default".to_owned(), shown);
            self.what.push(format!("{known} {} (was {before})", shown(&value)));
        }
        self.follow_password(known, &value)?;
        self.params.insert(known.to_owned(), value);
        Ok(())
    }

    fn unset(&mut self, name: &str) -> Result<(), String> {
        let known = match known_name(name) {
            Some(known) => {
                self.check_change(known, None).map_err(|why| format!("{known}: {why}"))?;
                known
            }
            // What an older version took although no node knows it can be taken out.
            None if self.params.contains_key(name) => name,
            None => return Err(unknown(name)),
        };
        // Without the parameter, the instance would have the value of older releases.
        if let Some(row) = find(known.as_bytes()).filter(|row| row.former.is_some())
            && capability_of(known, row.instance_default()).is_none_or(|it| !self.lacking.has(it))
        {
            return self.set(known, row.instance_default());
        }
        // A restored instance has only the hash of `requirepass`, in the rules of the default user.
        let has_hash = |rules: &String| rules.split(' ').any(|rule| rule.starts_with('#'));
        let is_hashed =
            known == "requirepass" && self.users.get(DEFAULT_USER).is_some_and(has_hash);
        if self.take(known).is_some() || is_hashed {
            self.follow_password(known, "")?;
            self.what.push(format!("{known} has its default"));
        }
        Ok(())
    }

    /// Whether the parameter can get this value, or its default, while the instance serves clients.
    fn check_change(&self, known: &str, value: Option<&str>) -> Result<(), String> {
        match (known, value) {
            ("port", None) => Ok(()),
            ("tls-port", _) | ("port", Some("0")) if self.has_proxies => Ok(()),
            ("tls-port", _) if self.lacking.has(Capability::LiveTls) => {
                Err("a process runs an older version, whose masters cannot change this port. Upgrade all hosts first".to_owned())
            }
            ("port", Some("0")) => Err(format!(
                "to refuse clients without TLS, use: pollux instance set {} {TLS_REQUIRED}=yes",
                self.name
            )),
            _ => check_change(known),
        }
    }

    /// The value so far. Older versions kept names as they were written.
    fn take(&mut self, known: &str) -> Option<String> {
        let is_it = |name: &&String| *name == known || known_name(name) == Some(known);
        let names: Vec<String> = self.params.keys().filter(is_it).cloned().collect();
        names.into_iter().filter_map(|name| self.params.remove(&name)).next_back()
    }

    /// `requirepass` is the password of the default user, also where that one has rules.
    fn follow_password(&mut self, name: &str, password: &str) -> Result<(), String> {
        if name != "requirepass" || !self.users.contains_key(DEFAULT_USER) {
            return Ok(());
        }
        let rules = match password {
            "" => vec!["nopass".to_owned()],
            password => vec!["resetpass".to_owned(), format!(">{password}")],
        };
        self.add_rules(DEFAULT_USER, &rules)
    }

    fn add_rules(&mut self, name: &str, rules: &[String]) -> Result<(), String> {
        let current = self.users.get(name).map(String::as_str);
        let param = |name: &str| self.params.get(name).map_or("", String::as_str);
        let opens_channels = param("acl-pubsub-default").eq_ignore_ascii_case("allchannels");
        let rules = acl::changed_rules(name, current, rules, param("requirepass"), opens_channels)?;
        check_length(name, "")?;
        self.users.insert(name.to_owned(), rules);
        Ok(())
    }

    fn user(&mut self, user: &ChangeUser) -> Result<(), String> {
        let name = &user.name;
        if self.params.contains_key("aclfile") {
            let text = "its users are in an aclfile; take that out first: --unset aclfile";
            return Err(text.to_owned());
        }
        match &user.rules {
            Some(rules) => {
                let is_new = !self.users.contains_key(name) && name != DEFAULT_USER;
                self.add_rules(name, rules)?;
                self.what.push(format!("user {name} {}", if is_new { "added" } else { "changed" }));
            }
            None if name == DEFAULT_USER => {
                return Err("the default user cannot be removed; `off` closes it".to_owned());
            }
            None => {
                self.users.remove(name).ok_or_else(|| format!("there is no user {name:?}"))?;
                self.what.push(format!("user {name} removed"));
            }
        }
        Ok(())
    }
}

fn checked_value(name: &str, value: &str, current: Option<&str>) -> Result<String, String> {
    crate::certificates::instances::check_param(name, value)?;
    check_value(name, value, current)
}

fn checked_name(name: &str) -> Result<&'static str, String> {
    known_name(name).ok_or_else(|| unknown(name))
}

fn unknown(name: &str) -> String {
    let suggestion = similar_name(name).map(|similar| format!("; did you mean {similar}?"));
    format!("there is no parameter {name:?}{}", suggestion.unwrap_or_default())
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn check_length(name: &str, value: &str) -> Result<(), String> {
    if name.len() > TEXT_BYTES_MAX || value.len() > TEXT_BYTES_MAX {
        return Err(format!("at most {TEXT_BYTES_MAX} bytes each"));
    }
    Ok(())
}

fn difference(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> BTreeMap<String, Option<String>> {
    let gone = old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), None));
    let changed = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    gone.chain(changed.map(|(name, value)| (name.clone(), Some(value.clone())))).collect()
}

/// Whether an ACL rule, or a selector, limits a user to some databases. Older releases would drop such a user.
pub fn limits_databases(rule: &str) -> bool {
    let rule = rule.to_ascii_lowercase();
    let mut words = rule.split_whitespace().map(|word| word.trim_matches(['(', ')']));
    words.any(|word| word.starts_with("db=") || word == "resetdbs")
}
