//! `pollux global`: creates, joins, shows and changes global instances.

mod text;

use anyhow::{Context as _, Result, bail};
use api::client::{Client, ClientError};
use api::{
    ChangeGlobal, CreateGlobal, GlobalInvite, HealthConditions, JobStatus, JoinGlobal, LeaveGlobal,
    PromoteRegion, RegionComparison, VerifyGlobal,
};
use serde::Serialize;
use serde_json::json;
pub(super) use text::summary;

use super::connection::connect;
use super::consequences::{self, Agreed};
use super::watch;
use crate::args::global::{
    Channels, Common, Create, GlobalCommand, Health, Join, Leave, Promote, Remove, Set, Verify,
};
use crate::out::{Trouble, keep_for_json, say, show};
use crate::terminal;

pub(crate) async fn global(command: GlobalCommand) -> Result<()> {
    let pause = |paused| ChangeGlobal { paused: Some(paused), ..ChangeGlobal::default() };
    match command {
        GlobalCommand::Create(args) => create(args).await,
        GlobalCommand::Token(args) => {
            let cluster = Cluster::of(&args.common)?;
            let invite = cluster.client.global_token(&args.name).await?;
            cluster.print(&invite, |invite| invite.token.clone());
            Ok(())
        }
        GlobalCommand::Join(args) => join(args).await,
        GlobalCommand::List(args) => {
            let cluster = Cluster::of(&args)?;
            cluster.print(&cluster.client.globals().await?, |all| text::list(all));
            Ok(())
        }
        GlobalCommand::Status(args) => {
            let cluster = Cluster::of(&args.common)?;
            cluster.print(&cluster.client.global(&args.name).await?, text::status);
            Ok(())
        }
        GlobalCommand::Pause(args) => change(args, pause(true)).await,
        GlobalCommand::Resume(args) => change(args, pause(false)).await,
        GlobalCommand::Set(Set { channels, bytes_per_second, mut advertise }) => {
            let is_given = !advertise.is_empty();
            advertise.retain(|address| address != "own");
            let advertise = is_given.then_some(advertise);
            change(channels, ChangeGlobal { bytes_per_second, advertise, ..Default::default() })
                .await
        }
        GlobalCommand::Leave(args) => leave(&args).await,
        GlobalCommand::Remove(args) => remove(&args).await,
        GlobalCommand::Promote(args) => promote(&args).await,
        GlobalCommand::Conflicts(args) => {
            let cluster = Cluster::of(&args.global.common)?;
            let conflicts = cluster.client.global_conflicts(&args.global.name, args.limit).await;
            cluster.print(&conflicts?, |all| text::conflicts(all));
            Ok(())
        }
        GlobalCommand::Verify(args) => verify(args).await,
        GlobalCommand::Health(args) => health(&args).await,
    }
}

/// The cluster that a command talks to, and how the command prints.
struct Cluster<'a> {
    client: Client,
    args: &'a Common,
}

impl<'a> Cluster<'a> {
    fn of(args: &'a Common) -> Result<Cluster<'a>> {
        if args.at.json {
            keep_for_json();
        }
        Ok(Cluster { client: connect(&args.at)?, args })
    }

    fn print<T: Serialize>(&self, value: &T, text: impl FnOnce(&T) -> String) {
        show(self.args.at.json, value, text(value));
    }

    fn print_dry_run(&self, warnings: &[String]) {
        Agreed::default().warn(warnings);
        let text = "the change is possible; nothing was changed";
        self.print(&json!({"warnings": warnings}), |_| text.to_owned());
    }

    /// Waits for an operation whose result is a text, and prints the text.
    async fn finish(&self, asked: Result<JobStatus, ClientError>) -> Result<()> {
        let job = asked?;
        let id = job.id;
        let result: String = watch::result(&self.client, Ok(job), false).await?;
        self.print(&json!({"operation": id, "result": result}), |_| result.clone());
        Ok(())
    }
}

async fn create(args: Create) -> Result<()> {
    let Create { global, part, keys, dry_run, yes } = args;
    let cluster = Cluster::of(&global.common)?;
    let request = CreateGlobal {
        name: global.name.clone(),
        instance: part.instance,
        region: part.region,
        keys,
        advertise: part.advertise,
        dry_run: false,
    };
    let trial = CreateGlobal { dry_run: true, ..request.clone() };
    let tried = async { anyhow::Ok(cluster.client.create_global(&trial).await?.warnings) };
    if dry_run {
        return tried.await.map(|warnings| cluster.print_dry_run(&warnings));
    }
    let agreed = consequences::ask(yes, tried).await?;
    let invite = cluster.client.create_global(&request).await?;
    if let Some(id) = invite.operation {
        say(watch::result_of::<String>(&cluster.client, id, false).await?);
    }
    agreed.warn(&invite.warnings);
    cluster.print(&invite, |GlobalInvite { token, .. }| {
        format!(
            "The token opens all shared data: keep it like a password. In each other region, run\n  \
             pollux global join {token} --instance NAME"
        )
    });
    Ok(())
}

async fn join(args: Join) -> Result<()> {
    let cluster = Cluster::of(&args.common)?;
    let request = JoinGlobal {
        token: args.word.or(args.token).context("the token is missing")?.to_string(),
        instance: args.part.instance,
        region: args.part.region,
        read_only: args.read_only,
        accept_data_loss: args.accept_data_loss || args.yes && args.read_only,
        old_keys: args.old_keys,
        force: args.force,
        advertise: args.part.advertise,
        bytes_per_second: args.bytes_per_second.unwrap_or(0),
        dry_run: false,
    };
    let tried = async {
        let asked =
            cluster.client.join_global(&JoinGlobal { dry_run: true, ..request.clone() }).await;
        watch::result::<Vec<String>>(&cluster.client, asked, true).await
    };
    if args.dry_run {
        return tried.await.map(|warnings| cluster.print_dry_run(&warnings));
    }
    consequences::ask(args.yes || args.force, tried).await?;
    cluster.finish(cluster.client.join_global(&request).await).await
}

async fn change(channels: Channels, change: ChangeGlobal) -> Result<()> {
    let cluster = Cluster::of(&channels.global.common)?;
    let change = ChangeGlobal { region: channels.region, ..change };
    cluster.finish(cluster.client.change_global(&channels.global.name, &change).await).await
}

/// Fails unless the user has passed `--yes` or agrees at the terminal.
fn confirm(is_given: bool, warning: &str) -> Result<()> {
    if !is_given && !terminal::is_confirmed(warning)? {
        bail!(Trouble::new("nothing was changed", "--yes goes on"));
    }
    Ok(())
}

async fn leave(args: &Leave) -> Result<()> {
    let (cluster, name) = (Cluster::of(&args.global.common)?, &args.global.name);
    let warning = "The other regions will not get the writes of this region that they still lack.";
    confirm(!args.force || args.yes, warning)?;
    let request = LeaveGlobal { force: args.force };
    cluster.finish(cluster.client.leave_global(name, &request).await).await
}

async fn remove(args: &Remove) -> Result<()> {
    let Remove { global, region, yes } = args;
    let cluster = Cluster::of(&global.common)?;
    let status = cluster.client.global(&global.name).await?;
    // The config server refuses an unknown region, and says which ones exist.
    if status.region_named(region).is_some() && *region != status.region {
        let warning = format!(
            "Region {region} is removed for good. Its writes that have reached no other region are lost."
        );
        confirm(*yes, &warning)?;
    }
    cluster.finish(cluster.client.remove_region(&global.name, region).await).await
}

async fn promote(args: &Promote) -> Result<()> {
    let cluster = Cluster::of(&args.global.common)?;
    let ask = async |dry_run| {
        let request = PromoteRegion { dry_run, keep_writable: args.keep_writable };
        cluster.client.promote_region(&args.global.name, &request).await
    };
    let mut plan = ask(true).await?;
    say(text::promotion(&plan));
    let is_heard = plan.missing.iter().all(|missing| missing.is_heard);
    // If a writable region does not answer, the user is asked below, and not here as well.
    let warnings = std::future::ready(anyhow::Ok(plan.warnings.clone()));
    consequences::ask(args.yes || args.dry_run || !is_heard, warnings).await?.warn(&plan.warnings);
    let mut result = "nothing was changed".to_owned();
    if !args.dry_run {
        let warning =
            "Clients of this region will not see the missing writes until that region returns.";
        confirm(args.yes || is_heard, warning)?;
        plan = ask(false).await?;
        let id = plan.operation.context("the config server has started no operation")?;
        result = watch::result_of(&cluster.client, id, false).await?;
    }
    cluster.print(&plan, |_| result);
    Ok(())
}

async fn verify(args: Verify) -> Result<()> {
    let Verify { channels: Channels { global, region }, repair } = args;
    let cluster = Cluster::of(&global.common)?;
    let asked = cluster.client.verify_global(&global.name, &VerifyGlobal { region, repair }).await;
    let found: Vec<RegionComparison> =
        watch::result(&cluster.client, asked, global.common.at.json).await?;
    cluster.print(&found, |found| text::comparisons(found));
    if found.iter().any(|one| one.differing_keys > one.repaired_keys) {
        let name = &global.name;
        bail!(Trouble::new(
            "the regions differ",
            format!(
                "run `pollux global verify {name} --repair` in the region whose values are right"
            ),
        ));
    }
    Ok(())
}

async fn health(args: &Health) -> Result<()> {
    let cluster = Cluster::of(&args.global.common)?;
    let status = cluster.client.global(&args.global.name).await?;
    let conditions = HealthConditions { lag_ms_max: args.lag_ms_max, writable: args.writable };
    let health = status.health(&status.region, conditions);
    if health.is_healthy || args.global.common.at.json {
        cluster.print(&health, |health| {
            let mode = if health.is_writable { "writable" } else { "read-only" };
            format!("region {} is healthy: {mode}, lag {} ms", health.region, health.lag_ms)
        });
    }
    if !health.is_healthy {
        bail!(health.problems.join("; "));
    }
    Ok(())
}
