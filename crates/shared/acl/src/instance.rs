//! Users of an instance: the config servers keep the rules of each user as text, with hashes in place of passwords.

use std::collections::BTreeMap;

use super::rules::has_spaces;
use super::{Acl, DEFAULT_USER, User};

/// The rules of the user `name` after `added` were added to `current`, in normal form. `None`: there is no such user yet; the
/// default user starts with the password `requirepass`, if that is not empty. The error is a message for the caller.
pub fn changed_rules(
    name: &str,
    current: Option<&str>,
    added: &[String],
    requirepass: &str,
    opens_channels: bool,
) -> Result<String, String> {
    if name.is_empty() || has_spaces(name.as_bytes()) {
        return Err("names of users have no spaces, and are not empty".to_owned());
    }
    let mut acl = Acl { opens_channels, ..Acl::default() };
    if let Some(current) = current {
        let words: Vec<&[u8]> = current.split(' ').map(str::as_bytes).collect();
        let user = User::of_rules(name.as_bytes(), &words, opens_channels);
        acl.insert(user.map_err(|error| error.to_string())?.into());
    } else if name.as_bytes() == DEFAULT_USER {
        acl.insert(User::default_user(requirepass.as_bytes()).into());
    }
    let added: Vec<&[u8]> = added.iter().map(String::as_bytes).collect();
    let user = acl.changed_user(name.as_bytes(), &added).map_err(|error| error.to_string())?;
    let line = String::from_utf8(user.line()).expect("made of text");
    Ok(line[b"user ".len() + name.len() + 1..].to_owned())
}

/// The users of an instance whose rules are `rules`, by name: one of them is the default user, who has the password `requirepass`
/// unless there are rules for that one. Also tells which rules are wrong, and leaves their users out.
pub fn users_of_instance(
    rules: &BTreeMap<String, String>,
    requirepass: &str,
    opens_channels: bool,
) -> (Vec<User>, Vec<String>) {
    let (mut users, mut problems) = (Vec::new(), Vec::new());
    for (name, rules) in rules {
        let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
        match User::of_rules(name.as_bytes(), &words, opens_channels) {
            Ok(user) => users.push(user),
            Err(problem) => {
                problems.push(format!("user '{name}': {problem}"));
                if name.as_bytes() == DEFAULT_USER {
                    // Off, as the other users are gone: else it could do everything without a password.
                    users.push(User::new(DEFAULT_USER, opens_channels));
                }
            }
        }
    }
    if !users.iter().any(|user| user.name() == DEFAULT_USER) {
        users.insert(0, User::default_user(requirepass.as_bytes()));
    }
    (users, problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_always_a_default_user() {
        let check = |rules: &[(&str, &str)], names: &str, is_open: bool, problems: usize| {
            let rules = rules.iter().map(|(name, rules)| ((*name).to_owned(), (*rules).to_owned()));
            let (users, wrong) = users_of_instance(&rules.collect(), "", false);
            let found: Vec<&[u8]> = users.iter().map(User::name).collect();
            assert_eq!(String::from_utf8_lossy(&found.join(&b' ')), names);
            let default = users.iter().find(|user| user.name() == DEFAULT_USER).unwrap();
            assert_eq!((default.is_open(), wrong.len()), (is_open, problems), "{names}");
        };
        check(&[], "default", true, 0);
        check(&[("a", "on nopass"), ("b", "+nope")], "default a", true, 1);
        check(&[("default", "on >x"), ("z", "on")], "default z", false, 0);
        check(&[("default", "+nope")], "default", false, 1);
    }

    fn check(name: &str, current: Option<&str>, added: &str, want: Result<&str, &str>) {
        let added: Vec<String> = added.split(' ').map(str::to_owned).collect();
        let got = changed_rules(name, current, &added, "passwd4", false);
        assert_eq!(got.as_deref().map_err(String::as_str), want, "{name} {added:?}");
    }

    #[test]
    fn rules_are_added_to_those_that_a_user_has() {
        const HASH: &str = "#34344e4d60c2b6d639b7bd22e18f2b0b91bc34bf0ac5f9952744435093cfb4e6";
        let made = format!("on sanitize-payload {HASH} ~a* resetchannels -@all +get");
        check("a", None, "on >passwd4 ~a* +get", Ok(&made));
        let made =
            made.replace("on ", "off ").replace("+get", "+get (~b resetchannels -@all +set)");
        check(
            "a",
            Some(&made.replace("off ", "on ").replace(" (~b resetchannels -@all +set)", "")),
            "off (~b +set)",
            Ok(&made),
        );
        let default = format!("on sanitize-payload {HASH} ~* &* +@all -flushall");
        check("default", None, "-flushall", Ok(&default));
        check("a b", None, "on", Err("names of users have no spaces, and are not empty"));
        check(
            "a",
            None,
            "+nope",
            Err("Error in ACL SETUSER modifier '+nope': Unknown command or category name in ACL"),
        );
    }
}
