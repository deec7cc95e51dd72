//! The master beside which this process runs.

use std::time::Duration;

use api::ChannelSource;
use gateway::{Identity, Master, NodeLink};
use protocol::global::{Call, MemberId, Outlet};
use protocol::handshake::Peer;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use trust::Credentials;

/// The pause between two questions doubles from the first to the second while the log stands still.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(80);
/// The log counts as stalled when `held` stays behind the newest op for this long.
const STALL: Duration = Duration::from_secs(1);

/// How far the log may be sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Head {
    pub(crate) held: u64,
    /// Why the channel may not read further in the log, for users.
    pub(crate) held_by: Option<String>,
    /// [`Outlet::is_unchecked`].
    pub(crate) is_unchecked: bool,
}

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) place: ChannelSource,
    pub(crate) own: MemberId,
    pub(crate) head: watch::Sender<Head>,
    identity: Identity,
    link: NodeLink,
}

impl Source {
    pub(crate) fn new(place: ChannelSource, own: MemberId) -> Result<Source, String> {
        let credentials = place.access.credentials.as_deref().map(Credentials::open).transpose();
        let identity = Identity {
            cluster: place.cluster,
            from: Peer::Agent,
            secret: place.access.secret.clone(),
            credentials: credentials.map_err(|error| error.to_string())?,
        };
        let link = connect(&place, &identity);
        Ok(Source { place, own, head: watch::Sender::default(), identity, link })
    }

    /// Another connection to the master, for calls that take long.
    pub(crate) fn connect(&self) -> NodeLink {
        connect(&self.place, &self.identity)
    }

    pub(crate) async fn outlet(&self, origin: MemberId, position: u64) -> Result<Outlet, String> {
        let outlet = self.link.call(&Call::Outlet { origin, position }, None).json().await;
        outlet.map_err(|error| format!("the master of {} here: {error}", self.place.shard))
    }

    /// A short call whose reply is `OK`.
    pub(crate) async fn send(&self, call: &Call) -> Result<(), gateway::Error> {
        self.link.call(call, None).await.map(drop)
    }

    /// Keeps `head` up to date.
    pub(crate) async fn follow(&self) {
        let (mut pause, mut marked, mut advanced_at) = (POLL_MIN, 0, Instant::now());
        loop {
            let mut head = self.head.borrow().clone();
            pause = (pause * 2).min(POLL_MAX);
            match self.outlet(self.own, marked).await {
                Ok(outlet) => {
                    if outlet.held != head.held {
                        pause = POLL_MIN;
                    }
                    if outlet.held != head.held || outlet.held >= outlet.newest {
                        advanced_at = Instant::now();
                    }
                    let why = || "the newest writes wait for a replica or the disk here".to_owned();
                    let held_by = (advanced_at.elapsed() > STALL).then(why);
                    let Outlet { held, is_unchecked, .. } = outlet;
                    (head, marked) = (Head { held, held_by, is_unchecked }, outlet.marked);
                }
                Err(why) => {
                    head.held_by = Some(why);
                    // The agent may have renewed its certificate.
                    if let Some(Err(error)) =
                        self.identity.credentials.as_ref().map(|it| it.refresh())
                    {
                        tracing::debug!(%error, "the credentials stay as they are");
                    }
                }
            }
            self.head.send_if_modified(|old| std::mem::replace(old, head.clone()) != head);
            sleep(pause).await;
        }
    }
}

fn connect(place: &ChannelSource, identity: &Identity) -> NodeLink {
    let ChannelSource { node, incarnation, shard, .. } = *place;
    let master = Master { node, incarnation, address: place.address.clone() };
    NodeLink::new(identity.clone(), shard, master)
}
