//! The newest status of the cluster. Each peer is asked by a loop of its own, so a lost pod delays no other answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::client::ClientError;
use api::client::greeting::seeds;
use api::{ApiError, Status};
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::context::Context;

const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_millis(800);
/// For this long a status is not replaced by an older revision, which comes from a leader that is cut off.
const FRESH: Duration = Duration::from_secs(5);

/// A status with the time of its arrival.
type Newest = Option<(Arc<Status>, Instant)>;

#[derive(Default)]
pub(crate) struct Feed(watch::Sender<Newest>);

impl Feed {
    /// Waits for the next answer of a leader.
    pub(crate) async fn next(&self) -> Arc<Status> {
        let mut newest = self.0.subscribe();
        newest.changed().await.expect("this feed has the sender");
        Arc::clone(&newest.borrow().as_ref().expect("a change brings a status").0)
    }

    pub(crate) async fn run(&self, context: &Context) {
        let follow = |seed: String| async move {
            loop {
                self.ask(context, &seed).await;
                sleep(PAUSE).await;
            }
        };
        tokio::join!(
            join_all(seeds(&context.peers).into_iter().map(follow)),
            self.bypass_dns(context)
        );
    }

    /// Asks at the last known addresses while the names bring no answer.
    async fn bypass_dns(&self, context: &Context) {
        loop {
            let known = context.pollux().map(|pollux| pollux.servers()).unwrap_or_default();
            let addresses =
                known.iter().filter(|it| self.is_overdue() && it.parse::<SocketAddr>().is_ok());
            join_all(addresses.map(|address| self.ask(context, address))).await;
            sleep(PAUSE).await;
        }
    }

    fn is_overdue(&self) -> bool {
        self.0.borrow().as_ref().is_none_or(|(_, at)| at.elapsed() > 2 * PAUSE)
    }

    /// Publishes the answer of the server at `address`, or of its leader.
    async fn ask(&self, context: &Context, address: &str) {
        let Ok(pollux) = context.pollux() else { return };
        let answer = match pollux.status_at(address, TIMEOUT).await {
            // DNS may not know the new address of the leader yet.
            Err(ClientError::Refused(ApiError { leader: Some(leader), .. }))
                if self.is_overdue() =>
            {
                pollux.status_at(&leader, TIMEOUT).await
            }
            answer => answer,
        };
        let Ok(status) = answer else { return };
        let is_outdated =
            self.0.borrow().as_ref().is_some_and(|(known, at)| {
                known.revision > status.revision && at.elapsed() < FRESH
            });
        if !is_outdated {
            self.0.send_replace(Some((Arc::new(status), Instant::now())));
        }
    }
}
