//! `pollux backup`: the policy of an instance, and what is done with backups.

use std::path::Path;

use anyhow::{Result, bail};
use api::client::Client;
use api::{
    Backup, BackupFile, BackupPolicy, ChangeBackupPolicy, Check, CheckOutcome, ExportBackup,
    FindBackups, NEVER, RecoveryStatus, StoreName,
};
use base::text::size;
use serde::Serialize;

use super::connection::{absolute, connect};
use super::watch;
use crate::args;
use crate::args::backup::{One, Policy};
use crate::contexts::Cluster;
use crate::membership::Membership;
use crate::moment::span;
use crate::out::{Trouble, align_right, or_dash, say, say_json, show, table, trimmed, utc};

/// The name of the store that each host has in its own directory, where a name is needed.
const OWN_STORE: &str = "own";
/// An archive that lags no more than this is as good as at the present.
const LAG_MS_MAX: u64 = 15_000;

pub(crate) async fn backup(command: args::Backup) -> Result<()> {
    match command {
        args::Backup::Policy(args) => policy(&args).await,
        args::Backup::Create { name, at } => {
            let client = connect(&at)?;
            let asked = client.create_backup(&name).await;
            let made: Backup = watch::result(&client, asked, at.json).await?;
            show(at.json, &made, text_of_one(&made));
            Ok(())
        }
        args::Backup::List { name, at, store, encrypt_key_file } => {
            let store = store.map(|store| store_name(&store, encrypt_key_file.as_deref()));
            let mut found = list(&connect(&at)?, name.as_deref(), store, at.json).await?;
            found.retain(|backup| name.as_ref().is_none_or(|name| backup.instance == *name));
            show(at.json, &found, text_of_all(&found));
            Ok(())
        }
        args::Backup::Show(One { id, at }) => {
            let found = connect(&at)?.backup_with_id(&id).await?;
            show(at.json, &found, text_of_one(&found));
            Ok(())
        }
        args::Backup::Verify(args) => verify(&args).await,
        args::Backup::Export { backup: One { id, at }, file, shard } => {
            let client = connect(&at)?;
            let own = Cluster::directory(&at).map(|dir| Membership::of_people(&dir)).transpose()?;
            let host = own.flatten().map(|membership| membership.host);
            let file = absolute(&file).display().to_string();
            let wanted = ExportBackup { file, shard, host: host.clone() };
            let asked = client.export_backup(&id, &wanted).await;
            let made: BackupFile = watch::result(&client, asked, at.json).await?;
            if at.json {
                say_json(&made);
                return Ok(());
            }
            let BackupFile { host: there, exported } = &made;
            let place = match host {
                Some(here) if here == *there => String::new(),
                _ => format!(" on host {there}"),
            };
            say(format_args!("{}{place}: {} keys", exported.file, exported.keys));
            if let count @ 1.. = exported.expiring_hashes {
                say(format_args!(
                    "warning: {count} hashes have TTLs of fields, which only Pollux reads from this file. \
                     In Redis and Valkey these fields never expire"
                ));
            }
            Ok(())
        }
        args::Backup::Delete(One { id, at }) => {
            let client = connect(&at)?;
            let asked = client.delete_backup(&id).await;
            watch::result::<()>(&client, asked, at.json).await?;
            match at.json {
                true => say_json(&serde_json::json!({ "deleted": id })),
                false => say(format_args!("backup {id} is deleted")),
            }
            Ok(())
        }
    }
}

async fn list(
    client: &Client,
    name: Option<&str>,
    store: Option<String>,
    is_quiet: bool,
) -> Result<Vec<Backup>> {
    match store {
        Some(store) => {
            let asked = client.find_backups(&FindBackups { store }).await;
            watch::result(client, asked, is_quiet).await
        }
        None => client.backups(name).await.map_err(Into::into),
    }
}

/// What the config servers call the store that a person names.
pub(super) fn store_name(store: &str, key_file: Option<&Path>) -> String {
    let place = if store.trim() == OWN_STORE { "" } else { store.trim() };
    let key_file = key_file.map(key_path);
    StoreName { place, key_file: key_file.as_deref().filter(|file| !file.is_empty()), key_id: None }
        .to_string()
}

/// The whole path of a key file; empty for `off`.
fn key_path(file: &Path) -> String {
    if file == Path::new("off") { String::new() } else { absolute(file).display().to_string() }
}

/// A policy, and what it has brought.
#[derive(Debug, Serialize)]
struct Shown {
    #[serde(flatten)]
    policy: BackupPolicy,
    recovery: Option<RecoveryStatus>,
}

async fn policy(args: &Policy) -> Result<()> {
    let (client, name) = (connect(&args.at)?, &args.name);
    let change = ChangeBackupPolicy {
        store: args.store.as_ref().map(|store| store_name(store, None)),
        encrypt_key_file: args.encrypt_key_file.as_deref().map(key_path),
        force: args.force,
        schedule: args.schedule.clone(),
        keep_seconds: args.keep,
        window_seconds: args.recovery_window,
        space_max: args.space_max,
    };
    let policy = match change == ChangeBackupPolicy::default() {
        true => client.backup_policy(name).await,
        false => client.change_backup_policy(name, &change).await,
    };
    let policy = policy?;
    let recovery = client.instance(name).await?.recovery;
    let shown = Shown { policy, recovery };
    show(args.at.json, &shown, policy_text(&shown));
    Ok(())
}

fn policy_text(Shown { policy, recovery }: &Shown) -> String {
    let StoreName { place, key_file, .. } = StoreName::parse(&policy.store);
    let store = match place {
        "" => "own: `backups` in the directory of each host",
        store => store,
    };
    let schedule = match policy.schedule.as_str() {
        NEVER => "off: only when somebody asks".to_owned(),
        schedule => format!("{schedule} (UTC)"),
    };
    let window = match policy.window_seconds {
        0 => "off: only backups can be restored".to_owned(),
        seconds => span(seconds),
    };
    let space = match policy.space_max {
        0 => "no limit".to_owned(),
        bytes => size(bytes as f64),
    };
    let mut lines = vec![
        format!("store            {store}"),
        format!("schedule         {schedule}"),
        format!("kept for         {}", span(policy.keep_seconds)),
        format!("recovery window  {window}"),
        format!("space            {space}"),
    ];
    lines.extend(key_file.map(|file| format!("encrypted with   {file}")));
    if let Some(recovery) = recovery {
        lines.push(String::new());
        lines.push(recovery_text(recovery));
        lines.extend(recovery.warnings.iter().map(|warning| format!("warning: {warning}")));
    }
    lines.join("\n")
}

/// How far back every second can be restored, and the newest backup that was proved to be good.
pub(super) fn recovery_text(recovery: &RecoveryStatus) -> String {
    let RecoveryStatus { from_ms, to_ms, gaps, lag_ms, newest_verified, .. } = recovery;
    let mut text = match (from_ms, to_ms) {
        (Some(from), Some(to)) if *lag_ms > LAG_MS_MAX => {
            format!("any second from {} to {} can be restored", utc(from.0), utc(to.0))
        }
        (Some(from), _) => format!("any second since {} can be restored", utc(from.0)),
        (None, _) if newest_verified.is_some() => "backups can be restored".to_owned(),
        (None, _) => "the archive begins now: nothing in it can be restored yet".to_owned(),
    };
    for (from, to) in gaps {
        text.push_str(&format!(", except from {} to {}", utc(from.0), utc(to.0)));
    }
    if let Some(at) = newest_verified {
        text.push_str(&format!("; newest verified backup: {}", utc(at.0)));
    }
    text
}

async fn verify(One { id, at }: &One) -> Result<()> {
    let client = connect(at)?;
    let asked = client.verify_backup(id).await;
    let check: Check = watch::result(&client, asked, at.json).await?;
    let why = check.why.as_ref().map_or(String::new(), |why| format!(": {why}"));
    if at.json {
        say_json(&check);
    }
    match check.outcome {
        CheckOutcome::Damaged => bail!(Trouble::new(
            format!("backup {id} is damaged{why}"),
            format!("delete it with `pollux backup delete {id}`, and make another one"),
        )),
        _ if at.json => {}
        CheckOutcome::Verified => {
            say(format_args!("backup {id} was restored, and has the data of its moment"));
        }
        CheckOutcome::Read => {
            say(format_args!("every file of backup {id} is sound; it was not restored{why}"));
        }
    }
    Ok(())
}

/// What is known of the worth of a backup.
fn worth(backup: &Backup) -> &'static str {
    match backup.check.as_ref().map(|check| check.outcome) {
        _ if !backup.is_complete => "incomplete",
        None => "not tested yet",
        Some(CheckOutcome::Verified) => "verified",
        Some(CheckOutcome::Read) => "read",
        Some(CheckOutcome::Damaged) => "damaged",
    }
}

fn text_of_all(backups: &[Backup]) -> String {
    if backups.is_empty() {
        return "there are no backups; make one with `pollux backup create NAME`, or look into a store with `pollux backup list --store own`"
            .to_owned();
    }
    let mut titles = vec!["BACKUP", "INSTANCE", "TIME", "SIZE", "KEYS", "STATE", "HOST"];
    titles.extend(backups.iter().find_map(|backup| backup.cluster).map(|_| "CLUSTER"));
    let mut table = table(&titles);
    align_right(&mut table, &[3, 4]);
    for backup in backups {
        let cells = [
            backup.id.clone(),
            backup.instance.clone(),
            utc(backup.at_ms.0),
            size(backup.bytes as f64),
            or_dash(backup.known_keys().map(|keys| keys.to_string())),
            worth(backup).to_owned(),
            or_dash(backup.host.clone()),
        ];
        table.add_row(
            cells
                .into_iter()
                .chain(backup.cluster.map(|id| id.to_string()))
                .collect::<Vec<String>>(),
        );
    }
    trimmed(&table)
}

fn text_of_one(backup: &Backup) -> String {
    let shards: Vec<String> = backup.shards.iter().map(ToString::to_string).collect();
    let keys = backup.known_keys().map_or(String::new(), |keys| format!(", {keys} keys"));
    let mut lines = vec![
        format!("backup {} of {}: {}", backup.id, backup.instance, worth(backup)),
        format!("time    {}", utc(backup.at_ms.0)),
        format!("size    {}{keys}", size(backup.bytes as f64)),
        format!("shards  {}", shards.join(", ")),
        format!("store   {}", backup.store),
    ];
    lines.extend(backup.host.as_ref().map(|host| format!("host    {host}")));
    let why = backup.check.as_ref().and_then(|check| check.why.as_ref());
    lines.extend(why.map(|why| format!("test    {why}")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use base::UnixMs;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_tells_which_backups_are_good() {
        let backup = |id: &str, check: serde_json::Value, is_complete: bool| {
            json!({"id": id, "instance": "shop", "timeline": "shard-0", "shards": ["shard-0"], "at_ms": 0,
                   "is_complete": is_complete, "position": "1-7", "bytes": 2048, "keys": 3, "store": "/backups",
                   "host": "a", "check": check})
        };
        let check = |outcome: &str| json!({"at_ms": 0, "outcome": outcome, "why": "a reason"});
        let all = json!([
            backup("new", json!(null), true),
            backup("good", check("verified"), true),
            backup("bad", check("damaged"), true),
            backup("half", check("verified"), false),
        ]);
        let all: Vec<Backup> = serde_json::from_value(all).unwrap();
        let text = text_of_all(&all);
        let rows = text.lines().skip(1);
        let rows: Vec<String> =
            rows.map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let row =
            |id: &str, rest: &str| format!("{id} shop 1970-01-01T00:00:00.000Z 2 KiB {rest} a");
        let expect = [
            row("new", "- not tested yet"),
            row("good", "3 verified"),
            row("bad", "- damaged"),
            row("half", "3 incomplete"),
        ];
        assert_eq!(rows, expect);
        assert!(text_of_one(&all[2]).ends_with("test    a reason"));
    }

    #[test]
    fn people_see_how_far_back_they_can_go() {
        let time = |ms| Some(UnixMs(ms));
        let mut recovery = RecoveryStatus {
            from_ms: time(0),
            to_ms: time(86_400_000),
            newest_verified: time(3_600_000),
            ..RecoveryStatus::default()
        };
        assert_eq!(
            recovery_text(&recovery),
            "any second since 1970-01-01T00:00:00.000Z can be restored; newest verified backup: 1970-01-01T01:00:00.000Z"
        );
        (recovery.lag_ms, recovery.newest_verified) = (LAG_MS_MAX + 1, None);
        recovery.gaps.push((UnixMs(60_000), UnixMs(120_000)));
        assert_eq!(
            recovery_text(&recovery),
            "any second from 1970-01-01T00:00:00.000Z to 1970-01-02T00:00:00.000Z can be restored, except from \
             1970-01-01T00:01:00.000Z to 1970-01-01T00:02:00.000Z"
        );
        let none = RecoveryStatus::default();
        assert_eq!(
            recovery_text(&none),
            "the archive begins now: nothing in it can be restored yet"
        );
        let newest_verified = time(0);
        assert_eq!(
            recovery_text(&RecoveryStatus { newest_verified, ..none }),
            "backups can be restored; newest verified backup: 1970-01-01T00:00:00.000Z"
        );
    }
}
