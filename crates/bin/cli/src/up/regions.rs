//! `pollux up --regions`: several clusters on this machine, whose first instances form one global instance.
//!
//! The first region has the directory itself, so that commands without `--dir` reach it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use api::{CreateGlobal, JoinGlobal, Status};
use tokio::time::Instant;

use super::Site;
use super::progress::{self, Console, SignIn};
use crate::args;
use crate::layout::{INSTANCE, Layout, dir_option};
use crate::operate::watch;
use crate::out::say;
use crate::shape::ShapeArgs;

pub(super) const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Name of the global instance.
const GLOBAL: &str = "default";
/// Between the ports of two regions. The nodes of the cluster edition take the ports after one another.
const PORT_DISTANCE: u16 = 100;

/// The directories and options of the regions after the first. They follow the first region, also after a crash of the first start.
pub(super) fn further(dir: &Path, first: &Layout, args: &args::Up) -> Vec<(PathBuf, args::Up)> {
    let regions = (0..).zip(NAMES).take(first.regions.unwrap_or(1).into()).skip(1);
    let region = |(number, name): (u16, &str)| {
        let shifted = |port: u16| port.wrapping_add(number * PORT_DISTANCE);
        let args = args::Up {
            regions: None,
            region: Some(name.to_owned()),
            port: Some(shifted(first.port)),
            bind: Some(first.bind),
            config_servers: u8::try_from(first.config_servers.len()).ok(),
            config_port: args.config_port.map(shifted),
            sentinel_port: args.sentinel_port.map(shifted),
            region_port: args.region_port.map(shifted),
            encrypt: first.encrypted,
            shape: ShapeArgs {
                edition: Some(first.shape.edition),
                replicas: Some(first.shape.replicas),
                shards: first.shape.shards,
                proxies: first.shape.proxies,
            },
            // The regions share one address, and the first answers for all of them.
            dns: None,
            ..args.clone()
        };
        (dir.join("regions").join(name), args)
    };
    regions.map(region).collect()
}

/// Brings all regions up, links them, and watches. Returns only with an error.
pub(super) async fn serve(
    sites: &mut [Site],
    params: &BTreeMap<String, String>,
    begin: Instant,
) -> Result<()> {
    let mut statuses = Vec::new();
    for (site, name) in sites.iter_mut().zip(NAMES) {
        say(format_args!("region {name}"));
        statuses.push(site.bring_up(params.clone()).await?);
    }
    for at in 0..sites.len() {
        if !sites[at].layout.is_linked {
            let failed = || format!("region {} cannot enter the global instance", NAMES[at]);
            link(&sites[0], &sites[at], NAMES[at]).await.with_context(failed)?;
            sites[at].layout.is_linked = true;
            sites[at].layout.save(&sites[at].dir)?;
        }
    }
    for ((site, status), name) in sites.iter_mut().zip(&statuses).zip(NAMES) {
        site.skip_events().await;
        summary(site, status, name).await;
    }
    let option = dir_option(&sites[0].dir);
    say(format_args!("\n  channels  pollux global status {GLOBAL}{option}"));
    say(format_args!("  stop      {}", crate::unit::stop_and_resume(&sites[0].dir)));
    say(format_args!("started in {:.1} s\n", begin.elapsed().as_secs_f64()));
    let count = u32::try_from(sites.len())?;
    loop {
        for (site, name) in sites.iter_mut().zip(NAMES) {
            let pause = site.print_news(&format!("region {name}: ")).await;
            site.pause(pause / count).await;
        }
    }
}

/// Creates the global instance in the first region, or joins it from another region.
async fn link(first: &Site, site: &Site, name: &str) -> Result<()> {
    // An earlier `up` may have ended before it could note that.
    if site.client.globals().await?.iter().any(|global| global.name == GLOBAL) {
        return Ok(());
    }
    let (instance, region) = (INSTANCE.to_owned(), Some(name.to_owned()));
    let operation = if name == NAMES[0] {
        let request = CreateGlobal { name: GLOBAL.into(), instance, region, ..Default::default() };
        site.client.create_global(&request).await?.operation
    } else {
        let token = first.client.global_token(GLOBAL).await?.token;
        let request = JoinGlobal { token, instance, region, ..Default::default() };
        Some(site.client.join_global(&request).await?.id)
    };
    if let Some(id) = operation {
        say(watch::result_of::<String>(&site.client, id, false).await?);
    }
    Ok(())
}

async fn summary(site: &Site, status: &Status, name: &str) {
    say(format_args!("\nready: region {name}"));
    for instance in &status.instances {
        say(format_args!("  connect   {}", progress::connect(instance)));
    }
    if let Some(Console { url, sign_in }) = site.console().await {
        let path = match sign_in {
            Some(SignIn::Link(path)) => path,
            Some(SignIn::Command(command)) => format!("/, after `{command}`"),
            None => "/".to_owned(),
        };
        say(format_args!("  console   {url}{path}"));
    }
    say(format_args!("  status    pollux status{}", dir_option(&site.dir)));
}
