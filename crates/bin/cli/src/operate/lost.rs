//! `pollux restore NAME --shard SHARD`: a lost shard comes back from its archive.

use anyhow::Result;
use api::client::Client;
use api::{RestoreShard, ShardRestored};
use base::ShardId;
use base::text::size;

use super::watch;
use crate::args::Recover;
use crate::moment::Moment;
use crate::out::{say, say_json};

pub(super) async fn restore(client: &Client, args: &Recover, lost: ShardId) -> Result<()> {
    let request = RestoreShard { shard: lost, dry_run: args.dry_run };
    let asked = client.restore_shard(&args.name, args.force, &request).await;
    let restored: ShardRestored = watch::result(client, asked, args.json).await?;
    if args.json {
        say_json(&restored);
        return Ok(());
    }
    let data = format!("the data of {lost} up to its write of {}", Moment(restored.at_ms));
    match restored.shard {
        Some(new) => say(format_args!("{new} serves {data}; any later write is lost")),
        None => say(format_args!(
            "the archive has {data}; about {} would be read. Nothing was done",
            size(restored.bytes as f64)
        )),
    }
    restored.warnings.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    Ok(())
}
