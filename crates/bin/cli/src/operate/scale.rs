//! `pollux instance scale`: has an instance get another size, and shows how far that is.

use anyhow::Result;
use api::{ScaleRequest, progress};

use super::connection::connect;
use super::{consequences, watch};
use crate::args;
use crate::out::say;

pub(super) async fn scale(args: &args::Scale) -> Result<()> {
    let client = connect(&args.at)?;
    let args::Scale { ref name, shards, proxies, replicas, dry_run, force, .. } = *args;
    let size = ScaleRequest { shards, proxies, replicas, dry_run, force };
    let trial = ScaleRequest { dry_run: true, ..size };
    let tried = async { client.scale(name, &trial).await.map(|plan| plan.warnings) };
    let agreed = consequences::ask(args.yes || force || dry_run, tried).await?;
    let plan = client.scale(name, &size).await?;
    for step in &plan.steps {
        say(format_args!("{name}: {step}"));
    }
    agreed.warn(&plan.warnings);
    if size.dry_run {
        plan.moves.iter().for_each(|one| say(format_args!("  {one}")));
        let told = if plan.steps.is_empty() { "nothing to do" } else { "nothing was changed" };
        say(format_args!("{name}: {told}"));
        return Ok(());
    }
    let judge = async || Ok(progress::scaling(&size, &client.instance(name).await?));
    watch::change(&client, plan.operation, judge).await
}
