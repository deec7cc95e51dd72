//! Brings the positions of a peer to a master that has started from its disk, and holds writes until then.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use gateway::{Client, Error};
use protocol::global::{Call, GlobalAccess, Positions, SlotPosition, Target};
use tokio::time::sleep;

use crate::channel::listed;
use crate::source::Source;

const RETRY: Duration = Duration::from_millis(200);

/// Runs until it is dropped. A paused channel is asked as well, because no write travels.
pub(crate) async fn check(source: Rc<Source>, target: Target, access: GlobalAccess) {
    let mut head = source.head.subscribe();
    while head.wait_for(|head| head.is_unchecked).await.is_ok() {
        let told = match positions(&source, &target, &access).await {
            Ok(positions) => source.send(&Call::Check { peer: target.member, positions }).await,
            Err(error) => Err(error),
        };
        if let Err(error) = told {
            tracing::debug!(%error, peer = ?target.member, "the positions of a region are unknown");
        }
        sleep(RETRY).await;
    }
}

/// The positions of all shards of the target in the writes of this region.
async fn positions(
    source: &Source,
    target: &Target,
    access: &GlobalAccess,
) -> Result<Vec<SlotPosition>, Error> {
    let client = Client::connect(access, &target.gateways).await?;
    let ask = |shard| client.call(shard, &Call::Positions(source.own), Vec::new()).json();
    let replies: Vec<Positions> = try_join_all(listed(&client).await?.into_iter().map(ask)).await?;
    if replies.is_empty() || replies.iter().any(|reply| reply.positions.is_empty()) {
        return Err(Error::Refused("a shard there does not count this member".to_owned()));
    }
    Ok(replies.into_iter().flat_map(|reply| reply.positions).collect())
}
