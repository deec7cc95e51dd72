//! Names what a migration does not carry over. The config servers add the memory bound and the version, which depend on
//! the instance's settings.

use base::RedisVersion;
use remote::Info;

/// The warnings about scripts, libraries and deadlines of fields.
pub(super) fn warnings(masters: &[&Info]) -> Vec<String> {
    let most = |field| masters.iter().filter_map(|info| info.number(field)).max();
    let mut warnings = Vec::new();
    // Old versions do not count their scripts.
    if most("number_of_cached_scripts") != Some(0) {
        warnings.push("cached scripts are not copied: clients must load them again after NOSCRIPT");
    }
    if most("number_of_libraries") > Some(0) {
        warnings.push(
            "libraries of functions are copied until the cutover, and later changes do not go back",
        );
    }
    if !masters.iter().copied().all(has_field_deadlines) {
        warnings.push("the source lacks TTLs of fields (HEXPIRE): a rollback cannot carry them");
    }
    warnings.into_iter().map(str::to_owned).collect()
}

fn has_field_deadlines(info: &Info) -> bool {
    let version = |field| info.field(field).and_then(RedisVersion::parse);
    version("redis_version") >= Some(RedisVersion::new(7, 4))
        || version("valkey_version") >= Some(RedisVersion::new(9, 0))
        || info.field("pollux_version").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_applies_to_the_server_is_named() {
        for (info, expect) in [
            ("redis_version:7.4.1 number_of_cached_scripts:0 number_of_libraries:0", [false; 3]),
            ("redis_version:7.2.4 valkey_version:9.0.0 number_of_cached_scripts:0", [false; 3]),
            ("redis_version:7.0.15 number_of_cached_scripts:2 number_of_libraries:1", [true; 3]),
            ("redis_version:3.2.13", [true, false, true]),
        ] {
            let text = warnings(&[&Info::from(info.replace(' ', "\n"))]).concat();
            assert_eq!(
                ["scripts", "libraries", "fields"].map(|it| text.contains(it)),
                expect,
                "{info}"
            );
        }
    }
}
