//! Gives an instance the ACL users of its resource, with passwords from Secrets.
//!
//! The status lists the users that the operator has created, and only these users are ever removed.
//! A name is saved there before its user is created, so a crash leaves no user that the operator has forgotten.

use std::collections::BTreeMap;

use api::client::Client;
use api::{ChangeInstance, ChangeUser, InstanceSettings};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;

use crate::context::{self, Context, Error};
use crate::resources::{InstanceState, PolluxInstance, SecretKey, UserSpec};

/// Returns false if the status must be saved first. A user with a mistake does not hold the other users back.
pub(crate) async fn provide(
    context: &Context,
    pollux: &Client,
    resource: &PolluxInstance,
    state: &mut InstanceState,
) -> Result<bool, Error> {
    let (name, wanted) = (resource.name_any(), &resource.spec.users);
    if wanted.is_empty() && state.users.is_empty() {
        state.users_version.clear();
        return Ok(true);
    }
    let InstanceSettings { version, users: present, .. } = pollux.instance_settings(&name).await?;
    let mut versions = format!("{} {version}", resource.metadata.generation.unwrap_or(0));
    let (mut users, mut mistake) = (Vec::new(), None);
    for (user, spec) in wanted {
        let secret: Secret = context.get(&spec.password_secret.name).await?.unwrap_or_default();
        versions = format!("{versions} {}", secret.resource_version().unwrap_or_default());
        match definition(user, spec, &secret) {
            Ok(change) => users.push(change),
            Err(error) => _ = mistake.get_or_insert(error),
        }
    }
    if record_new(&users, &present, &mut state.users) {
        return Ok(false);
    }
    users.extend(removals(wanted, &present, &state.users));
    if versions != state.users_version && !users.is_empty() {
        let request = ChangeInstance { users, by: context::NAME.to_owned(), ..Default::default() };
        pollux.change_instance(&name, &request).await?;
    }
    // The version from before the change: the next pass then repeats the change, and so misses no change of a client.
    state.users_version = versions;
    state.users.retain(|user| wanted.contains_key(user));
    mistake.map_or(Ok(true), Err)
}

/// Replaces all rules and passwords of the user.
fn definition(name: &str, spec: &UserSpec, secret: &Secret) -> Result<ChangeUser, Error> {
    let invalid = |why: &str| Error::Invalid(format!("user {name}: {why}"));
    if name == "default" {
        return Err(invalid("this user has all rights, and the password in spec.passwordSecret"));
    }
    let changes_password = |rule: &str| {
        rule.starts_with(['>', '<', '#', '!'])
            || ["nopass", "resetpass", "reset"].iter().any(|it| rule.eq_ignore_ascii_case(it))
    };
    if spec.rules.split_whitespace().any(changes_password) {
        return Err(invalid("the password belongs in passwordSecret, not in the rules"));
    }
    let SecretKey { name: secret_name, key } = &spec.password_secret;
    let password = format!(">{}", context::secret_text(secret, secret_name, key)?);
    // After an open parenthesis, the password would be part of a rule, and so of an error message.
    let rules = ["reset", "on", &password].into_iter().chain(spec.rules.split_whitespace());
    Ok(ChangeUser { name: name.to_owned(), rules: Some(rules.map(str::to_owned).collect()) })
}

/// Adds the users that the instance lacks to `created`. Returns whether `created` has changed.
fn record_new(
    users: &[ChangeUser],
    present: &BTreeMap<String, String>,
    created: &mut Vec<String>,
) -> bool {
    let count = created.len();
    for ChangeUser { name, .. } in users {
        if !present.contains_key(name) && !created.contains(name) {
            created.push(name.clone());
        }
    }
    created.len() > count
}

fn removals(
    wanted: &BTreeMap<String, UserSpec>,
    present: &BTreeMap<String, String>,
    created: &[String],
) -> impl Iterator<Item = ChangeUser> {
    let left = created.iter().filter(|it| !wanted.contains_key(*it) && present.contains_key(*it));
    left.map(|name| ChangeUser { name: name.clone(), rules: None })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    fn spec(rules: &str) -> UserSpec {
        let password_secret = SecretKey { name: "s".to_owned(), key: "password".to_owned() };
        UserSpec { rules: rules.to_owned(), password_secret }
    }

    #[test]
    fn a_user_gets_its_rules_and_only_the_password_of_its_secret() {
        let data = [("password".to_owned(), ByteString(b"two words".to_vec()))];
        let full = Secret { data: Some(data.into()), ..Secret::default() };
        for (name, rules, secret, expect) in [
            ("app", "~app:*\n +@read", &full, "reset,on,>two words,~app:*,+@read"),
            ("app", "+get", &Secret::default(), "Secret s is missing"),
            ("app", "+get >other", &full, "belongs in passwordSecret"),
            ("app", "NOPASS", &full, "belongs in passwordSecret"),
            ("default", "+get", &full, "spec.passwordSecret"),
        ] {
            let found = definition(name, &spec(rules), secret)
                .map_or_else(|error| error.to_string(), |it| it.rules.unwrap().join(","));
            assert!(found.contains(expect), "{rules}: {found}");
        }
    }

    #[test]
    fn only_users_that_the_operator_has_created_are_removed() {
        let user = |name: &str| ChangeUser { name: name.to_owned(), rules: Some(Vec::new()) };
        let instance =
            |names: &str| names.split(' ').map(|it| (it.into(), String::new())).collect();
        let (users, mut created) = (["adopted", "kept", "left", "gone"].map(user), Vec::new());
        assert!(record_new(&users, &instance("adopted manual"), &mut created));
        assert!(!record_new(&users, &instance("adopted manual"), &mut created));

        let (wanted, present) =
            ([("kept".to_owned(), spec(""))].into(), instance("adopted manual kept left"));
        let removed = Vec::from_iter(removals(&wanted, &present, &created));
        assert_eq!(removed, [ChangeUser { name: "left".to_owned(), rules: None }]);
    }
}
