//! Asks the nodes what an instance is used for, before a change: see [`planner::instances::consequences`].

use std::time::{Duration, Instant};

use api::ApiError;
use base::patterns;
use planner::instances::consequences::{Workload, counted};

use crate::client::InstanceClient;
use crate::keys::{Walk, used_databases};
use crate::link::CLIENT_NAME;
use crate::reply::text;
use crate::report::{all_clients, of_all_nodes};

/// How long the search for Bloom filters may take. A user waits for the answer meanwhile.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);
/// The part of a key's name that a warning shows.
const NAME_CHARS_MAX: usize = 128;
const FILTER_TYPE: &str = "MBbloom--";

/// Adds the calls that the nodes have counted, and the clients.
pub async fn add_activity(
    client: &InstanceClient,
    workload: &mut Workload,
) -> Result<(), ApiError> {
    let received = of_all_nodes(client, &[b"INFO", b"commandstats"]).await?;
    received.iter().for_each(|(_, info)| workload.add_calls(&text(info)));
    // The connection of this check has sent that command.
    workload.calls.remove("client|no-touch");
    let silent = client.nodes()?.into_iter().filter(|node| received.iter().all(|it| it.0 != *node));
    let silent =
        silent.map(|node| format!("{node} does not answer, so its clients were not checked"));
    workload.unchecked.extend(silent);
    let clients = all_clients(client).await?;
    workload.clients = clients.iter().filter(|it| it.name != CLIENT_NAME).count() as u64;
    Ok(())
}

/// Adds the Bloom filters that the patterns select. No pattern selects all keys.
pub async fn add_filters(
    client: &InstanceClient,
    shared: &[String],
    workload: &mut Workload,
) -> Result<(), ApiError> {
    let (began, mut scanned) = (Instant::now(), 0);
    for db in used_databases(client).await? {
        let mut walk = Walk::new(db, b"", FILTER_TYPE, 0);
        while let Some(found) = walk.step(client, usize::MAX).await? {
            for key in found.keys {
                if shared.is_empty() || shared.iter().any(|it| patterns::selects(it, &key)) {
                    workload.filters.add(|| printable(&key));
                }
            }
            if began.elapsed() > SEARCH_TIME_MAX {
                let keys = counted(scanned + walk.scanned, "key");
                workload
                    .unchecked
                    .push(format!("only about {keys} were searched for Bloom filters"));
                return Ok(());
            }
        }
        scanned += walk.scanned;
    }
    Ok(())
}

fn printable(key: &[u8]) -> String {
    String::from_utf8_lossy(key).escape_debug().take(NAME_CHARS_MAX).collect()
}
