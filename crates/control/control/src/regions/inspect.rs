//! Reads the data of all regions through their gateways: the newest conflicts, and the comparison of keys.

use std::time::Duration;

use api::{ApiError, ErrorCode, GlobalConflict, KeyDifference, RegionComparison};
use futures_util::future::join_all;
use gateway::{Client, Difference};
use planner::global::model::Global;
use protocol::global::{Call, Conflict};
use tokio::time::{sleep, timeout};

const CONFLICTS_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a comparison looks whether it was cancelled.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// The differing keys that a result names, and the bytes shown of each.
const NAMED_COUNT_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 256;

fn failed(region: &str, error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Conflict, format!("region {region}: {error}"))
}

fn gateways_of(global: &Global, site: &str) -> Vec<String> {
    match site == global.site {
        // The advertised addresses may work only from outside.
        true => global.servers.values().cloned().collect(),
        false => {
            global.roster.sites.get(site).map(|it| it.gateways.value.clone()).unwrap_or_default()
        }
    }
}

/// The conflicts of this region, and of the other regions that answer.
pub(crate) async fn conflicts(global: &Global) -> Result<Vec<GlobalConflict>, ApiError> {
    let others = join_all(global.peers().map(|member| conflicts_in(global, &member.site)));
    let (own, others) = tokio::join!(conflicts_in(global, &global.site), others);
    Ok(own?.into_iter().chain(others.into_iter().flatten().flatten()).collect())
}

async fn conflicts_in(global: &Global, site: &str) -> Result<Vec<GlobalConflict>, ApiError> {
    let (roster, seen_in) = (&global.roster, global.roster.name_of(site));
    let asked = timeout(CONFLICTS_TIMEOUT, ask_shards(global, site)).await;
    let asked = asked.map_err(|_| failed(seen_in, "its masters do not answer"))?;
    let named = |conflict: Conflict| {
        // An earlier timeline is no longer in the roster, but a region keeps its number.
        let mut members = roster.members.values().rev();
        let same_number = members.find(|member| member.id.region == conflict.from.region);
        let from = roster.member(conflict.from).or(same_number);
        let region = from.map_or("", |member| roster.name_of(&member.site)).to_owned();
        GlobalConflict { region, seen_in: seen_in.to_owned(), conflict }
    };
    Ok(asked.map_err(|error| failed(seen_in, error))?.into_iter().map(named).collect())
}

async fn ask_shards(global: &Global, site: &str) -> Result<Vec<Conflict>, gateway::Error> {
    let client = Client::connect(&global.access, &gateways_of(global, site)).await?;
    let mut all = Vec::new();
    for shard in client.shards().await? {
        if !shard.slots.is_empty() {
            let some: Vec<Conflict> =
                client.call(shard.shard, &Call::Conflicts, Vec::new()).json().await?;
            all.extend(some);
        }
    }
    Ok(all)
}

/// Compares this region with each of `sites`. `report` publishes the progress, and fails after a cancellation.
pub(crate) async fn verify(
    global: &Global,
    sites: &[String],
    repairs: bool,
    report: impl Fn(u8, &str) -> Result<(), ApiError>,
) -> Result<Vec<RegionComparison>, ApiError> {
    let mut results = Vec::new();
    for site in sites {
        let name = global.roster.name_of(site);
        let percent = u8::try_from(results.len() * 100 / sites.len()).unwrap_or(100);
        let mut work = std::pin::pin!(compare(global, site, repairs));
        let result = loop {
            report(percent, &format!("compares with region {name}"))?;
            tokio::select! {
                result = &mut work => break result,
                () = sleep(REPORT_EVERY) => {}
            }
        };
        results.push(result.map_err(|error| failed(name, error))?);
    }
    Ok(results)
}

async fn compare(
    global: &Global,
    site: &str,
    repairs: bool,
) -> Result<RegionComparison, gateway::Error> {
    let (here, there) = (gateways_of(global, &global.site), gateways_of(global, site));
    let found = gateway::compare(&global.access, &here, &there).await?;
    let repaired_keys = match repairs {
        true => gateway::repair(&global.access, &here, &found.differences).await?,
        false => 0,
    };
    let text = |name: &[u8]| name[..name.len().min(KEY_BYTES_MAX)].escape_ascii().to_string();
    let shown = |Difference { db, key, is_here, is_there }: Difference| KeyDifference {
        db,
        key: text(&key),
        is_here,
        is_there,
    };
    let definitions = found.differing_definitions.iter().map(|(db, name)| match db {
        None => format!("function library {}", text(name)),
        Some(db) => format!("index or alias {} of db {db}", text(name)),
    });
    Ok(RegionComparison {
        region: global.roster.name_of(site).to_owned(),
        keys: found.keys,
        unsettled_keys: found.unsettled_keys,
        differing_keys: found.differing_keys,
        repaired_keys,
        differing_definitions: definitions.take(NAMED_COUNT_MAX).collect(),
        differences: found.differences.into_iter().take(NAMED_COUNT_MAX).map(shown).collect(),
    })
}
