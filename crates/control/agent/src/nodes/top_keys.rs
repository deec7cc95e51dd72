//! What people ask of the keys of a node: the question comes with the orders, the answer goes back beside the reports.

use std::sync::Arc;

use api::{TopKeys, TopKeysAnswer};
use protocol::Verb;

use crate::links::conversation::within_patience;
use crate::links::link::{Link, LinkError};
use crate::nodes::client::Peer;

/// Asks the node, and passes its answer on.
pub(crate) async fn answer(link: &mut Link, peer: &Peer, number: u64) -> Result<(), LinkError> {
    let keys: TopKeys = match within_patience(link.ask(Verb::TopKeys)).await {
        Ok(keys) => keys,
        // One of an earlier version does not know them.
        Err(LinkError::Refused(why)) => {
            tracing::debug!(why, "the node does not tell its top keys");
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let answer = TopKeysAnswer { node: peer.expected.node, number, keys };
    let (client, host) = (Arc::clone(&peer.client), peer.host.clone());
    // The conversation with the node does not wait for the config servers.
    tokio::spawn(async move {
        // Whoever asks is told that this node is silent, and may ask again.
        if let Err(error) = client.tell_top_keys(&host, &answer).await {
            tracing::debug!(%error, "the config servers do not hear of top keys");
        }
    });
    Ok(())
}
