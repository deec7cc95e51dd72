//! What data nodes know of parameters and users, for the config servers: this program is both.

use std::collections::BTreeMap;

use acl::changed_rules;
use cluster::instances::settings::Rules;
use kernel::config::{instance, is_secret, similar_name};

/// Tells which of the parameters an instance keeps without doing anything by them; `None`: none of them.
pub(crate) fn without_effect<'n>(names: impl Iterator<Item = &'n str>) -> Option<String> {
    let names: Vec<&str> = names.filter(|name| instance::is_without_effect(name)).collect();
    let names = (!names.is_empty()).then(|| names.join(", "))?;
    Some(format!("no effect on an instance: {names} (docs/settings.md says why)"))
}

#[derive(Debug)]
pub(crate) struct NodeRules;

impl Rules for NodeRules {
    fn name(&self, name: &str) -> Option<&'static str> {
        instance::known_name(name)
    }

    fn similar_name(&self, name: &str) -> Option<&'static str> {
        similar_name(name)
    }

    fn is_secret(&self, name: &str) -> bool {
        is_secret(name.as_bytes())
    }

    fn value(&self, name: &str, value: &str, current: Option<&str>) -> Result<String, String> {
        instance::check_value(name, value, current)
    }

    fn check_change(&self, name: &str) -> Result<(), String> {
        instance::check_change(name)
    }

    fn user(
        &self,
        params: &BTreeMap<String, String>,
        name: &str,
        current: Option<&str>,
        rules: &[String],
    ) -> Result<String, String> {
        let param = |name: &str| params.get(name).map_or("", String::as_str);
        let opens_channels = param("acl-pubsub-default").eq_ignore_ascii_case("allchannels");
        changed_rules(name, current, rules, param("requirepass"), opens_channels)
    }
}

#[cfg(test)]
mod tests {
    use cluster::backups::SECRET_PARAMS;
    use cluster::instances::settings::first_params;

    use super::*;

    #[test]
    fn the_refusal_of_a_mistyped_parameter_suggests_a_name() {
        let params = BTreeMap::from([("maxmemmory".to_owned(), "1gb".to_owned())]);
        let refusal = first_params(&params, &NodeRules).unwrap_err();
        assert_eq!(refusal, "there is no parameter \"maxmemmory\"; did you mean maxmemory?");
    }

    /// The table of docs/settings.md is made from the table of the nodes.
    #[test]
    fn every_secret_parameter_is_kept_out_of_stores() {
        let rows = include_str!("../../../docs/settings.md").lines();
        let names = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
        let mut secrets: Vec<&str> = names.filter(|name| is_secret(name.as_bytes())).collect();
        secrets.sort_unstable();
        secrets.dedup();
        assert_eq!(secrets, SECRET_PARAMS);
    }
}
