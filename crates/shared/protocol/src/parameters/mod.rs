//! The parameters of redis.conf. Nodes, proxies, config servers and the command line all read this one table.
//!
//! ```text
//!   text from a user --Kind::normalize--> stored form --Values--> typed settings of a node or proxy
//!                    --check_value------> the text that the config servers store for an instance
//! ```

mod instance;
mod kind;
mod other_versions;
mod table;
mod values;

use std::collections::HashMap;
use std::sync::LazyLock;

pub use instance::{check_change, check_value, elsewhere};
pub use kind::{Kind, OutputLimit};
pub use other_versions::is_of_another_version;
pub use table::{Change, PARAMETERS, Parameter};
pub use values::Values;

/// The parameters that let an instance store what 0.4.0 cannot read. Unless they are stored, they follow their capabilities.
pub const MODULE_SWITCHES: [&str; 3] = ["enable-bloom", "enable-json", "enable-search"];
/// The parameter that says whether the nodes of an instance write their data to disk, and its value if they do not.
pub const PERSISTENCE: &str = "persistence";
pub const NO_PERSISTENCE: &str = "none";
/// The parameter that sets the version in INFO and HELLO.
pub const REDIS_VERSION: &str = "redis-version";
/// The parameter that says which commands wait for the earlier commands of their connection.
pub const PROXY_ORDER: &str = "proxy-order";
/// The parameter that says how a proxy runs a transaction with keys in several slots.
pub const CROSS_SLOT_TRANSACTIONS: &str = "cross-slot-transactions";
/// The parameter with the [`base::KeyGroups`] that an instance should have.
pub const KEEP_TOGETHER: &str = "keep-together";
/// The parameter with the [`Feeds`](crate::feeds::Feeds) of an instance.
pub const FEEDS: &str = "feeds";
/// The parameter that lets the config servers form key groups.
pub const KEEP_TOGETHER_AUTO: &str = "keep-together-auto";
/// The parameter in which the config servers store those groups.
pub const KEEP_TOGETHER_FOUND: &str = "keep-together-found";

/// The row of a parameter in [`PARAMETERS`], by name or alias, in any case.
pub fn index_of(name: &[u8]) -> Option<usize> {
    static INDEXES: LazyLock<HashMap<Vec<u8>, usize>> = LazyLock::new(|| {
        let rows = PARAMETERS.iter().enumerate();
        let names = rows.flat_map(|(index, row)| {
            row.alias.into_iter().chain([row.name]).map(move |name| (name, index))
        });
        names.map(|(name, index)| (name.to_ascii_lowercase().into_bytes(), index)).collect()
    });
    INDEXES.get(name).or_else(|| INDEXES.get(&name.to_ascii_lowercase())).copied()
}

/// The row of a parameter, by name or alias, in any case.
pub fn find(name: &[u8]) -> Option<&'static Parameter> {
    index_of(name).map(|index| &PARAMETERS[index])
}

/// The name that a parameter has in the table. Accepts aliases, and any case.
pub fn known_name(name: &str) -> Option<&'static str> {
    find(name.as_bytes()).map(|row| row.name)
}

/// The capability that a process needs to know the parameter with this value.
pub fn capability_of(name: &str, value: &str) -> Option<crate::Capability> {
    let row = find(name.as_bytes())?;
    let is_newer_value = match row.name {
        "io-threads" => value.eq_ignore_ascii_case("auto"),
        CROSS_SLOT_TRANSACTIONS if value.eq_ignore_ascii_case("atomic") => {
            return Some(crate::Capability::Transactions);
        }
        "maxmemory-clients" if value.eq_ignore_ascii_case("auto") => {
            return Some(crate::Capability::ClientBound);
        }
        KEEP_TOGETHER | KEEP_TOGETHER_FOUND if value.contains('{') => {
            return Some(crate::Capability::TagPatterns);
        }
        "maxmemory-policy" if value.to_ascii_lowercase().ends_with("-lrfu") => {
            return Some(crate::Capability::Lrfu);
        }
        "maxmemory-policy" => value.to_ascii_lowercase().ends_with("-lrm"),
        PROXY_ORDER if value.eq_ignore_ascii_case("data-first") => {
            return Some(crate::Capability::DataFirstOrder);
        }
        "notify-keyspace-events" => value.contains(['a', 'c', 'o', 'I', 'S', 'T', 'V']),
        _ => false,
    };
    row.needs.or(is_newer_value.then_some(crate::Capability::RedisVersion))
}

/// Whether this is a parameter whose value is a secret.
pub fn is_secret(name: &[u8]) -> bool {
    find(name).is_some_and(|row| row.is_secret)
}

/// Whether the value may be shown. False for an unknown name, which may be the mistyped name of a secret.
pub fn is_public(name: &str) -> bool {
    find(name.as_bytes()).is_some_and(|row| !row.is_secret)
}

/// Whether this is a parameter that is accepted and changes nothing.
pub fn is_without_effect(name: &str) -> bool {
    find(name.as_bytes()).is_some_and(Parameter::is_without_effect)
}

/// The parameter that a mistyped name most likely means. `None`: the name is known, or no parameter is close to it.
pub fn similar_name(name: &str) -> Option<&'static str> {
    /// Longer than any parameter; bounds the time of the comparisons.
    const NAME_BYTES_MAX: usize = 64;
    if name.len() > NAME_BYTES_MAX || index_of(name.as_bytes()).is_some() {
        return None;
    }
    let name = name.trim().trim_start_matches('-').to_ascii_lowercase().replace('_', "-");
    let names = PARAMETERS.iter().flat_map(|row| std::iter::once(row.name).chain(row.alias));
    let (edits, closest) = names.map(|known| (strsim::osa_distance(&name, known), known)).min()?;
    (edits <= name.len().div_ceil(4)).then_some(closest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_its_defaults_are_values() {
        assert!(PARAMETERS.is_sorted_by(|a, b| a.name < b.name));
        for row in PARAMETERS {
            assert_eq!(row.kind.normalize(row.default, row.default).as_deref(), Ok(row.default));
            let former = row.former.unwrap_or(row.default);
            assert_eq!(row.kind.normalize(former, former).as_deref(), Ok(former));
            assert_eq!(index_of(row.name.as_bytes()).map(|i| PARAMETERS[i].name), Some(row.name));
        }
    }

    #[test]
    fn a_mistyped_parameter_has_a_suggestion() {
        for (typed, expect) in [
            ("maxmemmory", Some("maxmemory")),
            ("max-memory", Some("maxmemory")),
            ("MAXMEMORY_POLICY", Some("maxmemory-policy")),
            ("--timeout", Some("timeout")),
            ("prot", Some("port")),
            ("maxmemory", None),
            ("nonsense", None),
            ("", None),
        ] {
            assert_eq!(similar_name(typed), expect, "{typed}");
        }
    }

    #[test]
    fn descriptions_are_plain_text() {
        let description = |name: &str| find(name.as_bytes()).unwrap().description();
        assert_eq!(description("appenddirname").chars().next(), Some('W'));
        assert!(description("activedefrag").contains("pages (defragmentation). For"));
        for row in PARAMETERS {
            assert!(!row.description().contains(".md"), "{}", row.name);
        }
    }
}
