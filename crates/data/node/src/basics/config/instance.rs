//! Parameters of a node of a cluster: they belong to its instance, whose config servers keep them for all nodes.

use std::collections::BTreeMap;

use protocol::parameters::{Change, PARAMETERS, Values, elsewhere};

use super::Config;

impl Config {
    /// This configuration with the parameters of its instance: those that are not named have their defaults, and those that can
    /// be set only at the start stay. What cannot be obeyed is left out and told.
    pub(crate) fn with_instance(&self, params: &BTreeMap<String, String>) -> (Config, Vec<String>) {
        let (mut next, problems) = Values::with(params);
        for ((row, next), held) in PARAMETERS.iter().zip(next.iter_mut()).zip(self.values.iter()) {
            let is_live = matches!(row.change, Change::Always | Change::Protected);
            if !is_live || elsewhere(row.name).is_some() {
                next.clone_from(held);
            }
        }
        let mut config = self.clone();
        config.take(next);
        (config, problems)
    }

    /// Names of parameters that have another value in `other`.
    pub(crate) fn differing(&self, other: &Config) -> Vec<&'static str> {
        let pairs = self.values.iter().zip(other.values.iter()).zip(PARAMETERS);
        pairs.filter(|((a, b), _)| a != b).map(|(_, row)| row.name).collect()
    }

    /// Takes over the named parameters of `other`.
    pub(crate) fn take_from(&mut self, other: &Config, names: &[&str]) {
        let mut next = self.values.clone();
        for (at, _) in PARAMETERS.iter().enumerate().filter(|(_, row)| names.contains(&row.name)) {
            next[at].clone_from(&other.values[at]);
        }
        self.take(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_running_node_takes_all_parameters_of_its_instance() {
        let mut held = Config::of_member();
        held.set(&[(b"maxmemory", b"1gb"), (b"hz", b"50"), (b"port", b"7")], true).unwrap();
        let told =
            params(&[("MaxMemory", "2gb"), ("databases", "4"), ("nope", "1"), ("timeout", "x")]);
        let (next, problems) = held.with_instance(&told);
        assert_eq!(next.get("maxmemory"), Some("2147483648"));
        assert_eq!(next.get("hz"), Some("10"), "the instance does not have it any more");
        assert_eq!((next.get("databases"), next.get("port")), (Some("16"), Some("7")));
        assert_eq!(problems.len(), 2, "{problems:?}");
        assert_eq!(held.differing(&next), ["hz", "maxmemory"]);
        held.take_from(&next, &["hz"]);
        assert_eq!(held.differing(&next), ["maxmemory"]);
    }

    #[test]
    fn an_instance_has_only_the_save_points_that_a_user_has_set() {
        let count = |config: &Config| config.settings().save_points.len();
        let (asked, _) = Config::of_member().with_instance(&params(&[("save", "900 1")]));
        let (unset, _) = asked.with_instance(&params(&[]));
        assert_eq!(
            [&Config::of_member(), &asked, &unset, &Config::default()].map(count),
            [0, 1, 0, 3]
        );
    }
}
