//! What people ask of the backups of an instance, checked before it is ordered.

use api::{BackupPolicy, ChangeBackupPolicy, NEVER, SHARED, StoreName};

use super::schedule::Schedule;

const HOUR: u64 = 3_600;
/// Ten years.
const SECONDS_MAX: u64 = 3_650 * 24 * HOUR;
/// An instance with less could not keep one backup.
const SPACE_MIN: u64 = 1 << 20;
const STORE_BYTES_MAX: usize = 1_024;
/// Kinds of object stores, as their addresses begin.
const SCHEMES: [&str; 3] = ["s3://", "gs://", "az://"];

/// The policy with what is named changed. The error says what is wrong, for the person who asks.
pub fn changed(before: &BackupPolicy, change: &ChangeBackupPolicy) -> Result<BackupPolicy, String> {
    let mut policy = before.clone();
    if change.store.is_some() || change.encrypt_key_file.is_some() {
        policy.store = changed_store(&before.store, change);
        check_store(&policy.store)?;
    }
    if let Some(schedule) = change.schedule.as_deref().map(super::schedule::stored_form) {
        if schedule != NEVER {
            schedule.parse::<Schedule>().map_err(|why| format!("schedule: {why}"))?;
        }
        policy.schedule = schedule;
    }
    if let Some(seconds) = change.keep_seconds {
        if !(HOUR..=SECONDS_MAX).contains(&seconds) {
            return Err("backups are kept for an hour at least, and for ten years at most".into());
        }
        policy.keep_seconds = seconds;
    }
    if let Some(seconds) = change.window_seconds {
        if seconds != 0 && !(HOUR..=SECONDS_MAX).contains(&seconds) {
            return Err(
                "the recovery window is an hour at least and ten years at most; 0: there is none"
                    .into(),
            );
        }
        policy.window_seconds = seconds;
    }
    if let Some(bytes) = change.space_max {
        if bytes != 0 && bytes < SPACE_MIN {
            return Err("the space for backups is 1mb at least; 0: what the store has".into());
        }
        policy.space_max = bytes;
    }
    Ok(policy)
}

/// The key stays when only the place changes, and the place when only the key changes.
fn changed_store(before: &str, change: &ChangeBackupPolicy) -> String {
    let mut name = StoreName::parse(before);
    if let Some(store) = &change.store {
        let new = StoreName::parse(store.trim());
        name = if new.key_file.is_some() { new } else { StoreName { place: new.place, ..name } };
    }
    if let Some(file) = &change.encrypt_key_file {
        (name.key_file, name.key_id) = (Some(file.trim()).filter(|file| !file.is_empty()), None);
    }
    name.to_string()
}

/// Whether a store can be named so. Credentials in the name would be seen by everybody who looks at the policy.
pub fn check_store(store: &str) -> Result<(), String> {
    if store.len() > STORE_BYTES_MAX || store.chars().any(char::is_control) {
        return Err(format!(
            "the name of a store has {STORE_BYTES_MAX} bytes at most, on one line"
        ));
    }
    let StoreName { place: store, key_file, .. } = StoreName::parse(store);
    if key_file.is_some_and(|file| !file.starts_with('/') || file.contains("://")) {
        return Err("the key file is named by its whole path on the hosts, from / on".into());
    }
    let path = store.strip_prefix(SHARED).unwrap_or(store);
    if store.is_empty() || path.starts_with('/') {
        return Ok(());
    }
    let Some(place) = SCHEMES.iter().find_map(|scheme| store.strip_prefix(scheme)) else {
        return Err(format!(
            "{store:?} is no store: give a whole path, {SHARED}PATH where all hosts see the same directory, s3://BUCKET/PREFIX, gs://... or \
             az://..."
        ));
    };
    if place.contains(['@', '?']) {
        return Err(
            "a store is named without credentials: each host has these in its environment or in a file, see `pollux help stores`"
                .into(),
        );
    }
    match place.split('/').next() {
        Some("") | None => Err(format!("{store:?} names no bucket")),
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_named_changes() {
        let before = BackupPolicy::default();
        assert_eq!(changed(&before, &ChangeBackupPolicy::default()), Ok(before.clone()));
        let change = ChangeBackupPolicy {
            schedule: Some("off".into()),
            keep_seconds: Some(HOUR),
            ..ChangeBackupPolicy::default()
        };
        let after = changed(&before, &change).expect("a good change");
        let expect = BackupPolicy { schedule: "off".into(), keep_seconds: HOUR, ..before.clone() };
        assert_eq!(after, expect);
        for (change, why) in [
            (ChangeBackupPolicy { schedule: Some("daily".into()), ..Default::default() }, "fields"),
            (ChangeBackupPolicy { keep_seconds: Some(1), ..Default::default() }, "an hour"),
            (ChangeBackupPolicy { window_seconds: Some(1), ..Default::default() }, "an hour"),
            (ChangeBackupPolicy { space_max: Some(1), ..Default::default() }, "1mb"),
            (ChangeBackupPolicy { store: Some("backups".into()), ..Default::default() }, "path"),
        ] {
            let error = changed(&before, &change).expect_err(why);
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn place_and_key_of_a_store_change_one_by_one() {
        let encrypted = "/a?encrypt-key-file=/k&key-id=01";
        for (before, store, key_file, expect) in [
            ("", Some(" /a "), None, Ok("/a")),
            ("", None, Some("/k"), Ok("?encrypt-key-file=/k")),
            (encrypted, Some("s3://b"), None, Ok("s3://b?encrypt-key-file=/k&key-id=01")),
            (encrypted, None, Some("/new"), Ok("/a?encrypt-key-file=/new")),
            (encrypted, None, Some(""), Ok("/a")),
            ("/b", Some(encrypted), None, Ok(encrypted)),
            ("/a", None, Some("key"), Err(())),
        ] {
            let before = BackupPolicy { store: before.into(), ..BackupPolicy::default() };
            let (store, encrypt_key_file) = (store.map(Into::into), key_file.map(Into::into));
            let change = ChangeBackupPolicy { store, encrypt_key_file, ..Default::default() };
            let after = changed(&before, &change).map(|policy| policy.store);
            assert_eq!(after.as_deref().map_err(drop), expect, "{change:?}");
        }
    }

    #[test]
    fn stores_have_names_without_secrets() {
        for (store, why) in [
            ("", ""),
            ("/mnt/backups", ""),
            ("shared:/mnt/nfs", ""),
            ("s3://bucket", ""),
            ("s3://bucket/some/prefix", ""),
            ("gs://bucket", ""),
            ("az://container/prefix", ""),
            ("backups", "whole path"),
            ("shared:backups", "whole path"),
            ("file:///mnt", "no store"),
            ("s3://", "no bucket"),
            ("s3:///prefix", "no bucket"),
            ("s3://key:secret@bucket", "without credentials"),
            ("az://container?sig=secret", "without credentials"),
            ("/mnt/a\nb", "one line"),
        ] {
            let found = check_store(store).err().unwrap_or_default();
            assert_eq!(found.is_empty(), why.is_empty(), "{store}: {found}");
            assert!(found.contains(why), "{store}: {found}");
        }
    }
}
