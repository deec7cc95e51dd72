//! `pollux migrate`

use anyhow::{Result, bail};
use api::routes::{self, Call};
use api::{
    CANNOT_HOLD, ChangeMigration, CopyOptions, FinishMigration, JobStatus, KeyComparison,
    KeyFilter, KeyList, LACKS_TYPE, MigrationConsequences, MigrationLogin, MigrationPlan,
    MigrationProgress, MigrationStage, MigrationStatus, MigrationSwitched, OldServer, ServerTls,
    SetMigrationLogin, Source, StartMigration, SwitchMigration, VerifyMigration,
};
use base::text::size;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::connection::{absolute, connect};
use super::consequences::{self, Agreed};
use super::origin::{ADDRESS_FORM, Address};
use super::settings::warn_if_closed;
use super::{instance, watch};
use crate::args::NewInstance;
use crate::args::migrate::{Consent, Cutover, Migrate, Set, Start, Switch, Target};
use crate::out::{Trouble, say, say_json};

pub(crate) async fn migrate(command: Migrate) -> Result<()> {
    match command {
        Migrate::Start(args) => start(&args).await,
        Migrate::Status(target) => status(&target).await,
        Migrate::Set(args) => set(args).await,
        Migrate::Verify { target, repair } => verify(&target, repair).await,
        Migrate::Cutover(Cutover {
            switch: args,
            writers_stopped,
            stop_all_writers,
            finish,
            consent,
        }) => {
            let name = &args.target.name;
            let next = match finish {
                true => "the migration has ended".to_owned(),
                false => format!(
                    "writes are copied to the source until `pollux migrate finish {name}`, so that you can roll back.\n\
                     None has been confirmed yet: after some writes, check with `pollux migrate verify {name}`"
                ),
            };
            let request =
                SwitchMigration { writers_stopped, stop_all_writers, finish, ..Default::default() };
            let consent = Consent { yes: consent.yes || args.force, ..consent };
            let check = call(&args.target, routes::CHECK_MIGRATION_CUTOVER, &request);
            let Some(agreed) = agree(&args.target, consent, check).await? else { return Ok(()) };
            switch(&args, routes::MIGRATION_CUTOVER, request, (&next, &agreed)).await
        }
        Migrate::Back(args) => {
            let next = format!("{} follows again, and refuses writes", args.target.name);
            switch(
                &args,
                routes::MIGRATION_BACK,
                SwitchMigration::default(),
                (&next, &Agreed::default()),
            )
            .await
        }
        Migrate::Finish { target, without_cutover, consent } => {
            let request = FinishMigration { without_cutover };
            let check = call(&target, routes::CHECK_MIGRATION_FINISH, &request);
            let Some(agreed) = agree(&target, consent, check).await? else { return Ok(()) };
            let finished = call(&target, routes::FINISH_MIGRATION, &request).await?;
            if target.at.json {
                say_json(&finished)
            } else {
                finished.notes.iter().for_each(say);
                agreed.warn(&finished.warnings);
            }
            Ok(())
        }
    }
}

/// Asks about the consequences that `check` finds. `None`: a dry run has printed them.
async fn agree(
    target: &Target,
    consent: Consent,
    check: impl Future<Output = Result<MigrationConsequences>>,
) -> Result<Option<Agreed>> {
    if !consent.dry_run {
        let warnings = async { check.await.map(|found| found.warnings) };
        return consequences::ask(consent.yes || target.at.json, warnings).await.map(Some);
    }
    let found = check.await?;
    if target.at.json {
        say_json(&found);
    } else {
        Agreed::default().warn(&found.warnings);
        say("nothing was changed");
    }
    Ok(None)
}

async fn set(args: Set) -> Result<()> {
    let Set { target, bytes_per_second, skip_unknown_types, from, sentinel_password } = args;
    if let Some(from) = from {
        let Source { host, port, user, password, .. } =
            address(&from).map_err(wrong_address)?.into_source();
        let login = MigrationLogin {
            address: Some(format!("{host}:{port}")),
            user,
            password,
            sentinel_password,
        };
        call(&target, routes::SET_MIGRATION_LOGIN, &SetMigrationLogin { from: login }).await?;
    }
    let change = ChangeMigration {
        bytes_per_second,
        skip_unknown_types: skip_unknown_types.then_some(true),
    };
    if change != ChangeMigration::default() {
        call(&target, routes::CHANGE_MIGRATION, &change).await?;
    }
    if target.at.json {
        return status(&target).await;
    }
    say(format_args!("changed; `pollux migrate status {}` shows the progress", target.name));
    Ok(())
}

async fn call<B: Serialize + Sync, R: DeserializeOwned>(
    target: &Target,
    route: Call<B, R>,
    body: &B,
) -> Result<R> {
    let Target { name, at, .. } = target;
    connect(at)?.call(route, &[("name", name)], body).await.map_err(Into::into)
}

async fn result<R: DeserializeOwned>(target: &Target, operation: u64) -> Result<R> {
    let ended = watch::operation(&connect(&target.at)?, operation, target.at.json).await?;
    match ended.error {
        Some(error) => bail!(error),
        None => Ok(serde_json::from_value(ended.result.unwrap_or_default())?),
    }
}

fn address(text: &str) -> Result<Address, String> {
    Address::parse(text)?
        .ok_or_else(|| format!("an address is written {ADDRESS_FORM}, or rediss://... for TLS"))
}

fn wrong_address(why: impl std::fmt::Display) -> Trouble {
    Trouble::usage(format!("--from: {why}"), "see `pollux help migrate`")
}

fn old_server(args: &Start) -> Result<OldServer, String> {
    let address = address(&args.from)?;
    let is_tls = address.is_tls;
    if address.names_db {
        return Err("a database is selected with --db, not in the address".to_owned());
    }
    if !is_tls && args.cacert.is_some() {
        return Err("with --cacert, the address begins with rediss://".to_owned());
    }
    let [ca_file, cert_file, key_file] =
        [&args.cacert, &args.cert, &args.cert_key].map(|it| it.as_deref().map(absolute));
    let Source { host, port, user, password, .. } = address.into_source();
    Ok(OldServer {
        addresses: vec![format!("{host}:{port}")],
        sentinels: Vec::new(),
        master_name: args.master_name.clone().unwrap_or_default(),
        user,
        password,
        sentinel_password: args.sentinel_password.clone().unwrap_or_default(),
        tls: is_tls.then_some(ServerTls { ca_file, cert_file, key_file }),
    })
}

async fn start(args: &Start) -> Result<()> {
    let Target { name, at } = &args.target;
    if args.port.is_none() && args.new != NewInstance::default() {
        bail!(Trouble::usage(
            "the options describe a new instance, which needs a port",
            "add --port"
        ));
    }
    let request = StartMigration {
        from: old_server(args).map_err(wrong_address)?,
        options: CopyOptions {
            filter: KeyFilter {
                dbs: args.dbs.clone(),
                keys: args.keys.clone(),
                exclude: args.exclude.clone(),
            },
            events: args.events,
            skip_unknown_types: args.skip_unknown_types,
            bytes_per_second: args.bytes_per_second.unwrap_or(0),
        },
        create: args.port.map(|port| instance::request(name, port, &args.new)).transpose()?,
        replace: args.replace,
        no_settings: args.no_settings,
        force: args.force,
        dry_run: args.dry_run,
    };
    let client = connect(at)?;
    let trial = StartMigration { dry_run: true, ..request.clone() };
    let tried = async { client.start_migration(name, &trial).await.map(|plan| plan.warnings) };
    let agreed =
        consequences::ask(args.yes || args.force || args.dry_run || at.json, tried).await?;
    let plan = client.start_migration(name, &request).await?;
    if at.json {
        say_json(&plan)
    } else {
        print_plan(&plan, &agreed)
    }
    let Some(operation) = plan.operation else { return Ok(()) };
    let progress: MigrationProgress = result(&args.target, operation).await?;
    if !at.json {
        print_keys("left out", &progress.skipped);
        let endpoint = watch::look(&client, name).await?.endpoint;
        say(format_args!(
            "{name} has {} keys at {endpoint}, and follows the source",
            progress.instance_keys
        ));
        say(format_args!(
            "it refuses writes to the copied keys until `pollux migrate cutover {name}`"
        ));
        warn_if_closed(&client, name, &endpoint).await;
    }
    Ok(())
}

fn print_plan(plan: &MigrationPlan, agreed: &Agreed) {
    let feed = if plan.events { "keyspace events" } else { "its replication stream" };
    let bytes = size(plan.data_bytes as f64);
    say(format_args!("{}: {} keys, {bytes}; changes come from {feed}", plan.server, plan.keys));
    if !plan.costs.is_empty() {
        say("cost for the source:");
    }
    plan.costs.iter().for_each(|cost| say(format_args!("  {cost}")));
    for (title, names) in [("settings", &plan.settings), ("users", &plan.users)] {
        if !names.is_empty() {
            say(format_args!("{title} to take over: {}", names.join(", ")));
        }
    }
    agreed.warn(&plan.warnings);
    if plan.operation.is_none() {
        say("the migration can start; nothing was changed");
    }
}

async fn status(target: &Target) -> Result<()> {
    let (name, status) = (&target.name, call(target, routes::MIGRATION, &()).await?);
    if target.at.json {
        say_json(&status);
        return Ok(());
    }
    let MigrationStatus { stage, summary, options, paused, progress, .. } = status;
    say(summary);
    let KeyFilter { dbs, keys, exclude } = options.filter;
    let limit = (options.bytes_per_second > 0)
        .then(|| format!("{} a second", size(options.bytes_per_second as f64)));
    let dbs = dbs.iter().map(u16::to_string).collect();
    for (title, values) in [
        ("databases", dbs),
        ("keys", keys),
        ("excluded", exclude),
        ("limit", Vec::from_iter(limit)),
    ] {
        if !values.is_empty() {
            say(format_args!("{title}: {}", values.join(" ").replace('\n', "\\n")));
        }
    }
    let progress = progress.unwrap_or_default();
    print_keys("left out", &progress.skipped);
    print_keys("not copied", &progress.failed);
    print_set_aside(&progress.comparison);
    progress.fence_warning.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    if progress.evicted > 0 {
        say(format_args!(
            "evicted by the receiving side, which needs a larger maxmemory: {}",
            progress.evicted
        ));
    }
    match stage {
        // The summary has the refusal of the process, which names the ways out.
        _ if paused.is_some() => {}
        MigrationStage::Following if progress.failed.count > 0 => {
            let mut notes = progress.failed.examples.iter().map(|key| &key.note);
            if notes.any(|note| note.starts_with(LACKS_TYPE) || note.starts_with(CANNOT_HOLD)) {
                say(format_args!(
                    "to leave out keys of unknown types: `pollux migrate set {name} --skip-unknown-types`"
                ));
            }
        }
        MigrationStage::Following if progress.problem.is_none() => {
            say(format_args!("next: `pollux migrate cutover {name}`"))
        }
        MigrationStage::CutOver => say(format_args!(
            "next: `pollux migrate finish {name}`, or `pollux migrate back {name}`"
        )),
        _ => {}
    }
    Ok(())
}

async fn verify(target: &Target, repair: bool) -> Result<()> {
    let job = call(target, routes::VERIFY_MIGRATION, &VerifyMigration { repair }).await?;
    let comparison: KeyComparison = result(target, job.id).await?;
    if target.at.json {
        say_json(&comparison)
    } else {
        print_comparison(&comparison, repair)
    }
    let remedy = match (comparison.failed.count, comparison.differing.count) {
        (1.., _) => format!("see `pollux migrate status {}`", target.name),
        (0, 1..) if !repair => {
            format!("`pollux migrate verify {} --repair` copies these keys again", target.name)
        }
        _ => return Ok(()),
    };
    bail!(Trouble::new("the instance and the source differ", remedy))
}

async fn switch(
    args: &Switch,
    route: Call<SwitchMigration, JobStatus>,
    request: SwitchMigration,
    (next, agreed): (&str, &Agreed),
) -> Result<()> {
    let request =
        SwitchMigration { force: args.force, timeout_ms: Some(args.timeout * 1000), ..request };
    let switched: MigrationSwitched =
        result(&args.target, call(&args.target, route, &request).await?.id).await?;
    if args.target.at.json {
        say_json(&switched);
        return Ok(());
    }
    let MigrationSwitched { writes_to, comparison, unavailable_ms, warnings } = switched;
    print_comparison(&comparison, true);
    agreed.warn(&warnings);
    say(format_args!(
        "writes were stopped for {unavailable_ms} ms. Point your applications at {writes_to}"
    ));
    // A forced switch may have paused the copying, and has a warning then.
    if !args.force || warnings.is_empty() {
        say(next);
    }
    Ok(())
}

fn print_comparison(comparison: &KeyComparison, is_repaired: bool) {
    let KeyComparison { equal, changing, differing, failed, .. } = comparison;
    say(format_args!("equal keys: {equal}; written meanwhile, and not compared: {changing}"));
    print_keys(if is_repaired { "different, and repaired" } else { "different" }, differing);
    print_keys("not copied", failed);
    comparison.definitions.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    print_set_aside(comparison);
}

fn print_set_aside(comparison: &KeyComparison) {
    if let Some(file) = &comparison.set_aside {
        say(format_args!(
            "the overwritten values are set aside in {file} on the host of the first shard's master, \
             as commands for `redis-cli --pipe`"
        ));
    }
}

fn print_keys(title: &str, keys: &KeyList) {
    if keys.count > 0 {
        say(format_args!("{title}: {}", keys.count));
    }
    keys.examples.iter().for_each(|key| say(format_args!("  {key}")));
    if keys.count > keys.examples.len() as u64 {
        say("  ...");
    }
}
