//! `pollux restore` and `pollux instance clone`: data as it was, in a new instance, in place, or of some keys.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use anyhow::{Context as _, Result, bail};
use api::client::Client;
use api::{
    CreateInstance, Destination, HOST_BIND, KeysOutcome, KeysRequest, RestoreFile, RestoreRequest,
    Restored, Status, Target, routes,
};
use base::text::size;
use base::{Durability, UnixMs};

use super::backup::store_name;
use super::connection::connect;
use super::loader::{FileServer, gates};
use super::origin::origin;
use super::settings::warn_if_closed;
use super::{import, watch};
use crate::args::{CloneInstance, Recover};
use crate::moment::Moment;
use crate::out::{Trouble, keep_for_json, say, say_json, show};
use crate::shape::{Shape, ShapeArgs};

/// Ports of instances begin here, unless somebody says otherwise.
const PORT_FIRST: u16 = 6379;

pub(crate) async fn restore(args: &Recover) -> Result<()> {
    let client = connect(&args.dir)?;
    if args.undo {
        return undo(&client, args).await;
    }
    if let Some(shard) = args.shard {
        return super::lost::restore(&client, args, shard).await;
    }
    if let Some(from) = &args.from {
        return take_file(&client, args, from).await;
    }
    let target = target(args);
    if !args.json {
        say(format_args!("source: {} {}", args.name, target_text(&target)));
    }
    let mut request = RestoreRequest {
        target,
        store: args.store.as_ref().map(|store| store_name(store, args.encrypt_key_file.as_deref())),
        cluster: args.cluster,
        timeline: args.timeline,
        shard_ops: args.shard_ops.iter().copied().collect(),
        force: args.force,
        into: Destination::InPlace,
        shift_expiry: args.shift_expiry,
        dry_run: args.dry_run,
    };
    if let Some(pattern) = &args.keys {
        request.into = Destination::Keys(KeysRequest {
            pattern: pattern.clone(),
            db: args.db,
            keep_new: args.keep_new,
            shift_ms: 0,
            dry_run: args.dry_run,
        });
        return restore_keys(&client, args, &request).await;
    }
    if !args.in_place {
        let name = new_name(&client, args).await?;
        request.into = Destination::New { name, endpoint: None, port: args.port };
    }
    restore_instance(&client, (&args.name, args.json), &request).await
}

pub(super) async fn clone(args: &CloneInstance) -> Result<()> {
    let name = args.new_name.clone();
    let request = RestoreRequest {
        target: args.at.map_or(Target::Newest, |Moment(at)| Target::At(at)),
        store: None,
        cluster: None,
        timeline: None,
        shard_ops: BTreeMap::new(),
        force: args.force,
        into: Destination::New { name, endpoint: None, port: args.port },
        shift_expiry: false,
        dry_run: args.dry_run,
    };
    if !args.json {
        say(format_args!("source: {} {}", args.name, target_text(&request.target)));
    }
    restore_instance(&connect(&args.dir)?, (&args.name, args.json), &request).await
}

fn target(args: &Recover) -> Target {
    let at = args.at.map(|Moment(at)| Target::At(at));
    let op = args.op.map(Target::Op);
    at.or(op).or(args.backup.clone().map(Target::Backup)).unwrap_or(Target::Newest)
}

/// So that nobody is surprised by another clock.
fn target_text(target: &Target) -> String {
    match target {
        Target::At(at) => format!("as of {}", Moment(*at)),
        Target::Op(op) => format!("as of op {op}"),
        Target::Backup(id) => format!("in backup {id}"),
        Target::Newest => "as it was last".to_owned(),
    }
}

/// What the person has said, else the name of the instance, if that is free.
async fn new_name(client: &Client, args: &Recover) -> Result<String> {
    if let Some(name) = &args.new_name {
        return Ok(name.clone());
    }
    let status = client.status().await?;
    Ok(free_name(&args.name, &status))
}

fn free_name(name: &str, status: &Status) -> String {
    match status.instances.iter().any(|instance| instance.name == name) {
        true => format!("{name}-restored"),
        false => name.to_owned(),
    }
}

/// `name`: of the instance whose data it is.
async fn restore_instance(
    client: &Client,
    (name, json): (&str, bool),
    request: &RestoreRequest,
) -> Result<()> {
    let asked = client.restore(name, request).await;
    let restored: Restored = watch::result(client, asked, json).await?;
    print_restored(client, (name, json), &restored, &request.into).await;
    Ok(())
}

/// `source`: the instance or file that the data comes from.
async fn print_restored(
    client: &Client,
    (source, json): (&str, bool),
    restored: &Restored,
    into: &Destination,
) {
    if json {
        return say_json(restored);
    }
    say(restored_text(source, restored, into));
    if let Some(endpoint) = &restored.endpoint {
        warn_if_closed(client, &restored.instance, endpoint).await;
    }
}

fn restored_text(source: &str, restored: &Restored, into: &Destination) -> String {
    let Restored { instance, endpoint, at_ms, shards, bytes, warnings } = restored;
    let warnings: String = warnings.iter().map(|text| format!("\nwarning: {text}")).collect();
    let data = format!("the data of {source} as of {}", Moment(*at_ms));
    let Some(endpoint) = endpoint else {
        let shards = if *shards == 1 { String::new() } else { format!(" of {shards} shards") };
        let size = size(*bytes as f64);
        return format!(
            "{instance} would get {data}; about {size}{shards} would be read. Nothing was done{warnings}"
        );
    };
    let text = format!("{instance} has {data}; endpoint {endpoint}{warnings}");
    match into {
        Destination::InPlace => format!(
            "{text}\nwhat it had before is kept for a day: `pollux restore {instance} --undo` brings it back"
        ),
        Destination::New { .. } | Destination::Keys(_) => text,
    }
}

async fn undo(client: &Client, args: &Recover) -> Result<()> {
    let asked = match args.force {
        true => client.force_undo_restore(&args.name).await,
        false => client.undo_restore(&args.name).await,
    };
    let restored: Restored = watch::result(client, asked, args.json).await?;
    match args.json {
        true => say_json(&restored),
        false => say(format_args!(
            "{0} has the data again that it had until {1}; `pollux restore {0} --undo` takes that back",
            args.name,
            Moment(restored.at_ms)
        )),
    }
    if !args.json {
        restored.warnings.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    }
    Ok(())
}

async fn restore_keys(client: &Client, args: &Recover, request: &RestoreRequest) -> Result<()> {
    let asked = client.restore(&args.name, request).await;
    let outcome: KeysOutcome = watch::result(client, asked, args.json).await?;
    show(args.json, &outcome, keys_text(&outcome, args.dry_run));
    Ok(())
}

fn keys_text(outcome: &KeysOutcome, is_dry: bool) -> String {
    let KeysOutcome { added, changed, removed, equal, examples, warnings, .. } = outcome;
    let verb = if is_dry { "would be" } else { "were" };
    let mut text = format!(
        "{added} keys {verb} added, {changed} changed, {removed} removed; {equal} are as they were"
    );
    let lists = [
        ("added", &examples.added, added),
        ("changed", &examples.changed, changed),
        ("removed", &examples.removed, removed),
    ];
    for (what, names, count) in lists.into_iter().filter(|(_, names, _)| !names.is_empty()) {
        text.push_str(&format!("\n  {what}: {}", names.join(", ")));
        if *count > names.len() as u64 {
            text.push_str(&format!(" and {} more", count - names.len() as u64));
        }
    }
    for warning in warnings {
        text.push_str(&format!("\nwarning: {warning}"));
    }
    text
}

/// The import of a file, with what is usual for a new instance. For programs the answer is that of any other restore.
async fn take_file(client: &Client, args: &Recover, from: &str) -> Result<()> {
    if from.contains("://") {
        bail!(Trouble::usage(
            "--from takes a file here, not the address of a server",
            "an instance takes over its data with `pollux instance create NAME --port PORT --from`",
        ));
    }
    if args.json {
        keep_for_json();
    }
    if args.in_place {
        return file_in_place(client, args, from).await;
    }
    if args.dry_run {
        bail!(Trouble::usage(
            "--dry-run checks a file only for a restore in place",
            "add --in-place"
        ));
    }
    let status = client.status().await?;
    let Shape { edition, replicas, .. } = ShapeArgs::default().complete()?;
    let request = CreateInstance {
        name: args.new_name.clone().unwrap_or_else(|| free_name(&args.name, &status)),
        edition,
        replicas: Some(replicas),
        shards: None,
        proxies: None,
        port: args.port.unwrap_or_else(|| free_port(&status)),
        bind: HOST_BIND.to_owned(),
        params: BTreeMap::new(),
        durability: Durability::Async,
        share_hosts: true,
        zones: Vec::new(),
        spec: None,
    };
    request.validate()?;
    let name = request.name.clone();
    let options = import::Options {
        force: args.force,
        any_port: args.port.is_none(),
        skip_unknown_types: args.skip_unknown_types,
    };
    import::create(&args.dir, request, from, options).await?;
    if args.json {
        let made = client.instance(&name).await?;
        let (at_ms, bytes) = written(Path::new(from)).with_context(|| from.to_owned())?;
        let (endpoint, shards) = (Some(made.endpoint), made.shards.len());
        say_json(&Restored {
            instance: name,
            endpoint,
            at_ms,
            shards,
            bytes,
            warnings: Vec::new(),
        });
    }
    Ok(())
}

/// Serves the file until the instance has its data.
async fn file_in_place(client: &Client, args: &Recover, file: &str) -> Result<()> {
    let Recover { ref name, force, dry_run, json, skip_unknown_types, .. } = *args;
    origin(file)
        .map_err(|why| Trouble::usage(format!("--from: {why}"), "see `pollux help restore`"))?;
    // Loading the file may take long, so a wrong name is reported first.
    let settings = client.call(routes::INSTANCE_SETTINGS, &[("name", name)], &()).await;
    let params = settings?.params;
    let status = client.status().await?;
    let sieve = skip_unknown_types.then(|| gates(&status, &params));
    let (path, mut stop) = (Path::new(file), import::Stop::listen()?);
    let (at_ms, bytes) = written(path).with_context(|| file.to_owned())?;
    let server = stop.or(FileServer::start(path, import::reachable_ip(client), sieve)).await?;
    let request = RestoreFile {
        source: server.source(),
        file: file.to_owned(),
        at_ms,
        bytes,
        force,
        dry_run,
    };
    let begun = client.call(routes::RESTORE_FILE, &[("name", name)], &request).await;
    let id = begun?.id;
    let mut ended = stop.or(watch::result_of(client, id, json)).await;
    // The restore needs this command. An operation that has ended refuses the cancellation.
    if ended.is_err() && client.cancel_operation(id).await.is_ok() {
        ended = stop.or(watch::result_of(client, id, true)).await;
    }
    let restored: Restored = ended?;
    print_restored(client, (file, json), &restored, &Destination::InPlace).await;
    Ok(())
}

/// When a file was written, or the newest one of a folder; and how large they are.
fn written(path: &Path) -> io::Result<(UnixMs, u64)> {
    let files: Vec<PathBuf> = match path.is_dir() {
        true => fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
        false => vec![path.to_owned()],
    };
    let (mut newest, mut bytes) = (UnixMs(0), 0);
    for file in files {
        let about = fs::metadata(file)?;
        let since = about.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        newest = newest.max(UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX)));
        bytes += about.len();
    }
    Ok((newest, bytes))
}

/// The first port that no instance has. The leader searches on from there; a leader of 0.3.0 takes exactly this port.
fn free_port(status: &Status) -> u16 {
    let endpoints = status.instances.iter().map(|instance| &instance.endpoint);
    let used = endpoints.filter_map(|endpoint| endpoint.rsplit_once(':')?.1.parse::<u16>().ok());
    let used: Vec<u16> = used.collect();
    (PORT_FIRST..=u16::MAX).find(|port| !used.contains(port)).unwrap_or(PORT_FIRST)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_there_keeps_its_name_and_its_port() {
        let instance = |name: &str, port: u16| json!({"name": name, "edition": "single", "endpoint": format!("127.0.0.1:{port}"), "shards": []});
        let status = json!({"instances": [instance("a", 6379), instance("b", 6380)], "hosts": []});
        let status: Status = serde_json::from_value(status).unwrap();
        assert_eq!([free_name("a", &status), free_name("c", &status)], ["a-restored", "c"]);
        assert_eq!(free_port(&status), 6381);
    }

    #[test]
    fn people_hear_what_became_of_their_data() {
        let mut restored = Restored {
            instance: "shop".into(),
            endpoint: Some("10.0.0.1:6379".into()),
            at_ms: UnixMs(0),
            shards: 1,
            bytes: 2048,
            warnings: vec!["no list".into()],
        };
        let text = restored_text("shop", &restored, &Destination::InPlace);
        assert!(text.contains("1970-01-01T00:00:00.000Z") && text.contains("--undo"), "{text}");
        assert!(text.contains("\nwarning: no list"), "{text}");
        restored.endpoint = None;
        let text = restored_text("shop", &restored, &Destination::InPlace);
        assert!(text.contains("about 2 KiB would be read"), "{text}");
        let outcome = json!({"added": 4, "changed": 0, "removed": 2, "equal": 3,
                             "examples": {"added": ["a"], "changed": [], "removed": ["b", "c"]}});
        assert_eq!(
            keys_text(&serde_json::from_value(outcome).unwrap(), true),
            "4 keys would be added, 0 changed, 2 removed; 3 are as they were\n  added: a and 3 more\n  removed: b, c"
        );
    }
}
