//! The parameters and users that an instance takes over from the source. The instance's own settings stay.

use api::{ChangeUser, OldServer, Survey};
use base::RedisVersion;
use protocol::parameters::{
    Kind, PARAMETERS, REDIS_VERSION, Values, check_change, check_value, index_of, is_secret,
    known_name,
};

use crate::instances::settings::Wanted;
use crate::state::{Instance, State};

const DEFAULT_USER: &str = "default";
/// A warning shows this much of a value or of a user's name.
const VALUE_CHARS_MAX: usize = 100;

/// Notes in `survey` which settings are taken over, and which cannot be.
pub fn settings<'a>(
    instance: &Instance,
    server: &OldServer,
    survey: &mut Survey,
    by: &'a str,
) -> Wanted<'a> {
    let mut wanted = Wanted { by, ..Wanted::default() };
    for (name, value) in &survey.params {
        let Some(row) = index_of(name.as_bytes()).map(|index| &PARAMETERS[index]) else { continue };
        // A new instance stores some defaults, which no user has chosen.
        let is_unset = |own: &String| {
            row.former.is_some_and(|it| it != value) && own == row.instance_default()
        };
        let is_open =
            instance.params.get(row.name).is_none_or(is_unset) && check_change(row.name).is_ok();
        match check_value(row.name, value, None) {
            // The feeds of another Pollux describe the log of that server.
            _ if row.name == protocol::parameters::FEEDS => {}
            _ if !is_open || value == row.default || row.is_without_effect() => {}
            Ok(value) => _ = wanted.set.insert(row.name.to_owned(), value),
            Err(why) => survey.plan.warnings.push(format!("{name} is not taken over: {why}")),
        }
    }
    let is_own = |name: &str| {
        instance.settings.users.contains_key(name)
            || name == DEFAULT_USER && instance.params.contains_key("requirepass")
    };
    for (name, rules) in survey
        .users
        .iter()
        .filter(|(name, rules)| !is_own(name) && !is_factory_default(name, rules))
    {
        let rules = portable(rules);
        match acl::changed_rules(name, None, &rules, "", false) {
            Ok(_) => wanted.users.push(ChangeUser { name: name.clone(), rules: Some(rules) }),
            Err(why) => survey.obstacles.push(format!("user {name} cannot be taken over: {why}")),
        }
    }
    if survey.users.is_empty() && !server.password.is_empty() {
        if !["", DEFAULT_USER, &server.password].contains(&server.user.as_str()) {
            survey
                .plan
                .warnings
                .push("the server refuses ACL LIST: its users are not taken over".to_owned());
        } else if !is_own(DEFAULT_USER) {
            wanted.set.insert("requirepass".to_owned(), server.password.clone());
        }
    }
    survey.plan.settings.extend(wanted.set.keys().cloned());
    survey.plan.users = wanted.users.iter().map(|user| user.name.clone()).collect();
    wanted
}

/// Returns warnings about everything that the source has and that the instance still lacks after [`settings`].
pub fn omissions(
    state: &State,
    instance: &Instance,
    (server, survey): (&OldServer, &Survey),
) -> Vec<String> {
    let (name, params, mut warnings) =
        (&instance.name, state.params_of_nodes(instance), Vec::new());
    let bound = params.get("maxmemory").and_then(|it| base::size::parse(it)).unwrap_or(0);
    if survey.maxmemory > 0 && bound == 0 {
        let share =
            survey.maxmemory.div_ceil(instance.shards.len().max(1) as u64).div_ceil(1 << 20);
        warnings.push(format!(
            "the source's maxmemory is not taken over: {name} evicts nothing, and can grow until its host is full. \
             For the same bound: `pollux instance set {name} maxmemory={share}mb`"
        ));
    }
    let own = params.get(REDIS_VERSION).and_then(|it| RedisVersion::parse(it));
    let own = own.unwrap_or(RedisVersion::BASELINE).release();
    if let Some(nearest) = nearest_version(&survey.version).filter(|nearest| *nearest != own) {
        warnings.push(format!(
            "{name} answers as Redis {own}, and the source as {}: some replies differ. \
             For the old replies: `pollux instance set {name} --redis-version {nearest}`",
            survey.version
        ));
    }
    let (values, _) = Values::with(&params);
    let is_off = |name: &str| known_name(name).is_some_and(|name| !values.is_on(name));
    warnings
        .extend(survey.gated.iter().filter(|(name, _)| is_off(name)).map(|(_, text)| text.clone()));
    warnings.extend(safeguards(instance, &values, (server, survey)));
    warnings
}

/// Lists the settings, users and disabled commands that the instance does not share with the source.
fn safeguards(
    instance: &Instance,
    values: &Values,
    (server, survey): (&OldServer, &Survey),
) -> Vec<String> {
    let (name, users, mut warnings) = (&instance.name, &instance.settings.users, Vec::new());
    let has_password = !values.text("requirepass").is_empty() || users.contains_key(DEFAULT_USER);
    let is_kept = |name: &str, value: &str| {
        let Some(row) = index_of(name.as_bytes()).map(|index| &PARAMETERS[index]) else {
            return false;
        };
        let own = values.text(row.name);
        match name {
            "requirepass" => has_password,
            "tls-port" => own != "0",
            _ => {
                !row.is_secret && row.kind.normalize(own, row.default).is_ok_and(|own| own == value)
            }
        }
    };
    let mut dropped = survey.changed_params.clone();
    dropped.retain(|name, value| !is_kept(name, value));
    if dropped.get("appendfsync").is_some_and(|value| value == "always") {
        warnings.push(format!(
            "the source has appendfsync always, and {name} replies before a write is on its disk. \
             For the same safeguard: `pollux instance set {name} appendfsync=always`"
        ));
    }
    if (server.tls.is_some() || dropped.contains_key("tls-port")) && !is_kept("tls-port", "") {
        warnings.push(format!(
            "clients of the source use TLS, and {name} has no TLS port. `pollux help secure` says how to add TLS"
        ));
    }
    if !survey.disabled_commands.is_empty() {
        warnings.push(format!(
            "the source has renamed or disabled these commands, and {name} has them under their usual names: {}. \
             To take one away: `pollux instance user set {name} default -{}`",
            survey.disabled_commands.join(", "),
            survey.disabled_commands[0].to_ascii_lowercase()
        ));
    }
    let lacking = survey.users.iter().filter(|(user, rules)| {
        let is_kept = users.contains_key(*user) || *user == DEFAULT_USER && has_password;
        !is_kept && !is_factory_default(user, rules)
    });
    let lacking = Vec::from_iter(lacking.map(|(user, _)| format!("{user:.VALUE_CHARS_MAX$}")));
    let dropped =
        Vec::from_iter(dropped.iter().map(|(name, value)| match is_secret(name.as_bytes()) {
            true => name.clone(),
            false => format!("{name} \"{value:.VALUE_CHARS_MAX$}\""),
        }));
    for (what, names) in [("users", lacking), ("settings", dropped)] {
        if !names.is_empty() {
            warnings.push(format!(
                "{what} of the source that are not taken over: {}",
                names.join(", ")
            ));
        }
    }
    warnings
}

/// The newest value of `redis-version` that is not newer than `version`.
fn nearest_version(version: &str) -> Option<String> {
    let version = RedisVersion::parse(version)?;
    let Kind::Choice(offered) = PARAMETERS[index_of(REDIS_VERSION.as_bytes())?].kind else {
        return None;
    };
    let offered = offered.iter().filter_map(|it| RedisVersion::parse(it));
    offered.filter(|it| *it <= version).max().map(RedisVersion::release)
}

fn is_factory_default(name: &str, rules: &str) -> bool {
    let rules =
        rules.split(' ').filter(|rule| !["sanitize-payload", "&*", "alldbs"].contains(rule));
    name == DEFAULT_USER && rules.eq(["on", "nopass", "~*", "+@all"])
}

/// Rules that allow the same in Pollux. A rule about a command that Pollux lacks has no effect, and is left out.
fn portable(rules: &str) -> Vec<String> {
    let is_void = |rule: &str| {
        let is_about_command = rule.starts_with(['+', '-']) && !rule.ends_with(')');
        rule == "alldbs"
            || is_about_command
                && acl::changed_rules("any", None, &[rule.to_owned()], "", false).is_err()
    };
    // Redis 6.0 has no rules for channels.
    let has_channels =
        rules.split(' ').any(|rule| rule.starts_with('&') || rule == "resetchannels");
    let first = ["reset"].into_iter().chain((!has_channels).then_some("allchannels"));
    first.chain(rules.split(' ').filter(|rule| !is_void(rule))).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_of_other_versions_allow_no_more_than_before() {
        for (rules, expect) in [
            ("on ~a* -@all +get", "reset allchannels on ~a* -@all +get"),
            (
                "on resetchannels alldbs +@all -ts.add -@timeseries -@json -keys",
                "reset on resetchannels +@all -@json -keys",
            ),
            ("on &* db=1 (~b* +get)", "reset on &* db=1 (~b* +get)"),
        ] {
            assert_eq!(portable(rules).join(" "), expect);
        }
    }
}
