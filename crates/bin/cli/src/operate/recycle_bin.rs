//! `pollux instance delete`, `undelete`, `erase` and `list --deleted`.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, bail};
use api::client::Client;
use api::{DeletedInstance, EraseRequest, Erased, Undelete};
use base::text::size;

use super::backup::store_name;
use super::connection::connect;
use super::set::tell_when_served;
use super::watch;
use crate::args;
use crate::out::{Trouble, say, say_error, say_json, show, table, trimmed, utc};

/// How long `instance delete` waits until the nodes have ended and the name is free.
const DELETED: Duration = Duration::from_secs(15);
/// After this time `instance delete --now` says why it waits.
const SILENT_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn delete_as_asked(args: &args::Delete) -> Result<()> {
    let name = &args.name;
    if !args.yes {
        let what = match (args.now, args.deleted) {
            (true, _) => format!("remove instance {name} with all its data, for good"),
            (_, true) => format!("remove what is left of the deleted instance {name}, for good"),
            _ => format!("delete instance {name}; its data on disk would be kept for 7 days"),
        };
        bail!(Trouble::usage(format!("this would {what}"), "say --yes if that is meant"));
    }
    let client = connect(&args.at)?;
    match (args.now, args.deleted) {
        (true, _) => remove(&client, name).await,
        (_, true) => remove_deleted(&client, name).await,
        _ => delete(&client, name).await,
    }
}

/// Deletes an instance, and waits for a while until its name can be used again.
pub(super) async fn delete(client: &Client, name: &str) -> Result<()> {
    // Config servers of an older version keep none.
    let newest = async || {
        let deleted = client.deleted().await.unwrap_or_default();
        deleted.into_iter().find(|instance| instance.name == name)
    };
    let before = newest().await.map(|instance| instance.number);
    client.delete_instance(name).await?;
    let kept = newest().await.filter(|instance| Some(instance.number) != before);
    until_gone(client, name, kept.as_ref()).await
}

async fn remove(client: &Client, name: &str) -> Result<()> {
    let mut removal = pin!(client.remove_instance(name));
    let removed = match tokio::time::timeout(SILENT_WAIT, &mut removal).await {
        Ok(removed) => removed?,
        Err(_) => {
            say_error(format_args!(
                "waiting until the config servers confirm that the last writes of {name} are archived"
            ));
            removal.await?
        }
    };
    removed.effects.iter().for_each(|effect| say(format_args!("warning: {effect}")));
    until_gone(client, name, None).await?;
    say(format_args!(
        "its archive and backups stay: `pollux instance erase {name} --yes` removes them"
    ));
    Ok(())
}

async fn remove_deleted(client: &Client, name: &str) -> Result<()> {
    client.remove_deleted(name).await?;
    say(format_args!("the hosts remove what is left of the deleted instance {name}"));
    Ok(())
}

async fn until_gone(client: &Client, name: &str, kept: Option<&DeletedInstance>) -> Result<()> {
    let is_listed = async || Ok(client.status().await?.instances.iter().any(|it| it.name == name));
    if watch::poll(DELETED, is_listed, |is_listed| !is_listed).await? {
        say(format_args!("instance {name} is being deleted; see `pollux status`"));
        return Ok(());
    }
    // The stand-in of a restore has a name that users cannot choose.
    let rename = if api::is_instance_name(name) { "" } else { " --as NAME" };
    match kept {
        None => say(format_args!("instance {name} is deleted")),
        Some(kept) => say(format_args!(
            "instance {name} is deleted; its data is kept until {}: `pollux instance undelete {name}{rename}` brings it back, `pollux instance delete \
             {name} --deleted --yes` gives its disk space back",
            utc(kept.until_ms.0)
        )),
    }
    Ok(())
}

pub(super) async fn undelete(args: &args::Undelete) -> Result<()> {
    let client = connect(&args.at)?;
    let wanted = Undelete { name: args.new_name.clone(), port: args.port };
    let back = client.undelete(&args.name, &wanted).await?;
    if args.at.json {
        say_json(&back);
        return Ok(());
    }
    say(format_args!("instance {} is back; endpoint {}", back.name, back.endpoint));
    tell_when_served(&client, &back.name).await;
    Ok(())
}

pub(super) async fn erase(args: &args::Erase) -> Result<()> {
    let name = &args.name;
    if !args.yes {
        bail!(Trouble::usage(
            format!(
                "this would remove the deleted instance {name} with its archive and its backups, for good"
            ),
            "say --yes if that is meant",
        ));
    }
    let client = connect(&args.at)?;
    let key_file = args.encrypt_key_file.as_deref();
    let store = args.store.as_ref().map(|store| store_name(store, key_file));
    let asked = client.erase(name, &EraseRequest { store }).await;
    let erased: Erased = watch::result(&client, asked, args.at.json).await?;
    show(args.at.json, &erased, erased_text(name, &erased));
    Ok(())
}

fn erased_text(name: &str, Erased { files, bytes, left, stores, .. }: &Erased) -> String {
    let stores = stores.iter().map(|store| if store.is_empty() { "own" } else { store });
    let stores = stores.collect::<Vec<&str>>().join(", ");
    let size = size(*bytes as f64);
    let mut text = format!(
        "the deleted instance {name} is erased: {files} files, {size}\nsearched stores: {stores}\n\
         a store or a key that was used earlier is not searched: name it with --store and --encrypt-key-file"
    );
    for timeline in left {
        text.push_str(&format!(
            "\nwarning: timeline {timeline} of that name stays, because it may be the past of another instance"
        ));
    }
    text
}

pub(super) async fn list(at: &args::At, json: bool) -> Result<()> {
    let deleted = connect(at)?.deleted().await?;
    show(json, &deleted, text(&deleted));
    Ok(())
}

/// Where clients found it. An endpoint that went with the master had no address of its own.
fn place(endpoint: &str) -> String {
    match endpoint.strip_prefix("host:") {
        Some(port) => format!("port {port}"),
        None => endpoint.to_owned(),
    }
}

fn text(deleted: &[DeletedInstance]) -> String {
    if deleted.is_empty() {
        return "no deleted instance can come back".to_owned();
    }
    let mut table = table(&["INSTANCE", "EDITION", "ENDPOINT", "DELETED", "KEPT UNTIL", "WHY"]);
    for instance in deleted {
        table.add_row([
            instance.name.clone(),
            instance.edition.to_string(),
            place(&instance.endpoint),
            utc(instance.deleted_ms.0),
            utc(instance.until_ms.0),
            instance.why.clone(),
        ]);
    }
    format!("{}\nbring one back with `pollux instance undelete NAME`", trimmed(&table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_instances_are_shown_with_their_end() {
        let deleted = serde_json::from_value::<Vec<DeletedInstance>>(serde_json::json!([{
            "name": "shop", "edition": "standard", "endpoint": "host:6379", "deleted_ms": 0,
            "until_ms": 604_800_000, "why": "somebody deleted it"
        }]));
        let text = text(&deleted.unwrap());
        let row = text.lines().nth(1).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            row,
            "shop standard port 6379 1970-01-01T00:00:00.000Z 1970-01-08T00:00:00.000Z somebody deleted it"
        );
    }
}
