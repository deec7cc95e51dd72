//! Who may connect to a node of an instance: what the config servers want, and what follows for clients.
//!
//! ```text
//!   agent --POLLUX ACCESS <JSON>--> rules --(a thread, while there are clients who would wait)--> net::Admission --> listeners
//! ```
//!
//! Invariants
//! - Rules that a new process is told hold before it takes a client.
//! - Clients that are not allowed any more are closed at once. Links of the cluster never are: they do not come by the listeners for
//!   clients.

use std::hash::Hash;
use std::sync::Arc;
use std::thread;

use base::access::AccessRules;
use crossbeam_channel::{Receiver, bounded};
use net::{Address, Admission, Token};
use tracing::{info, warn};
use wire::resp::reply::{ErrorReply, refusal_line};

use crate::basics::clock::monotonic_clock;
use crate::clients::client::Session;
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;

/// Rules of this length are read at once: that takes less than a millisecond.
const AT_ONCE_BYTES: usize = 32 << 10;

pub(crate) const TLS_ONLY: ErrorReply = ErrorReply::new(
    "DENIED This instance takes only TLS connections. Connect to the tls-port of its endpoint",
);

/// The rules that hold, and those that are being made ready.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// `None`: the node belongs to no instance, and takes everybody.
    admission: Option<Arc<Admission>>,
    coming: Option<Receiver<Result<Admission, String>>>,
}

impl Access {
    /// Version of the rules that hold; 0: none were ever set.
    pub(crate) fn version(&self) -> u64 {
        self.admission.as_ref().map_or(0, |admission| admission.version())
    }

    /// Whether somebody has named the network of this client: it needs no password to be no stranger.
    pub(crate) fn names(&self, peer: &Address) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.names(peer))
    }

    /// Whether too many wrong passwords came from this address.
    pub(crate) fn is_refused(&self, peer: &Address) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.is_refused(peer))
    }

    /// Counts a login that failed. Returns whether there were too many.
    pub(crate) fn note_failure(&self, peer: &Address, credentials: impl Hash) -> bool {
        let admission = self.admission.as_ref();
        admission.is_some_and(|admission| admission.note_failure(peer, credentials))
    }
}

fn read(json: &[u8], former: Option<&Admission>) -> Result<Admission, String> {
    let rules: AccessRules = serde_json::from_slice(json).map_err(|error| error.to_string())?;
    Ok(match former {
        Some(former) => former.renewed(&rules),
        None => Admission::new(&rules, refusal_line),
    })
}

/// Whether it is a client of this node, and no link of the cluster or to another server.
pub(crate) fn is_client(session: &Session) -> bool {
    let is_link = session.is_internal || session.is_proxied || session.is_master;
    !is_link && session.introduced.is_none()
}

impl Frontend {
    pub(crate) fn is_plain_tcp(&self, token: Token, peer: &Address) -> bool {
        !self.net.is_encrypted(token) && !matches!(peer, Address::Unix(_))
    }

    /// The node belongs to an instance: the default rules hold until it is told others.
    pub(crate) fn guard(&mut self) {
        self.adopt_access(Admission::new(&AccessRules::default(), refusal_line));
    }

    /// Goes by these rules from now on. A long list takes effect a moment later if there are clients.
    pub(crate) fn hear_access(&mut self, json: &[u8]) -> Result<(), ErrorReply> {
        let has_clients =
            self.clients.iter().any(|session| is_client(session) || session.is_proxied);
        self.access.coming = None;
        if json.len() <= AT_ONCE_BYTES || !has_clients {
            let admission = read(json, self.access.admission.as_deref())
                .map_err(|why| ErrorReply::from(format!("ERR invalid access rules: {why}")))?;
            self.adopt_access(admission);
            return Ok(());
        }
        let (sender, coming) = bounded(1);
        let (json, former) = (json.to_vec(), self.access.admission.clone());
        let wake = self.net.wake_handle();
        let work = move || {
            // Nobody waits for rules that others have replaced meanwhile.
            let is_wanted = sender.send(read(&json, former.as_deref())).is_ok();
            if is_wanted && let Err(error) = wake.wake() {
                warn!(%error, "the executor could not be woken");
            }
        };
        let started = thread::Builder::new().name("access".to_owned()).spawn(work);
        started
            .map_err(|error| ErrorReply::from(format!("ERR no thread for the rules: {error}")))?;
        self.access.coming = Some(coming);
        Ok(())
    }

    /// Takes over rules that have become ready.
    pub(crate) fn tend_access(&mut self) {
        let Some(ready) = self.access.coming.as_ref().and_then(|coming| coming.try_recv().ok())
        else {
            return;
        };
        self.access.coming = None;
        match ready {
            Ok(admission) => self.adopt_access(admission),
            Err(why) => warn!(why, "invalid access rules: those before still hold"),
        }
    }

    fn adopt_access(&mut self, admission: Admission) {
        let admission = Arc::new(admission);
        self.net.set_admission(Some(Arc::clone(&admission)));
        let closed =
            self.close_where(|session| is_client(session) && !admission.allows(&session.peer));
        if admission.version() > 0 {
            info!(version = admission.version(), closed, "new access rules");
        }
        self.access.admission = Some(admission);
    }

    /// Counts connections that the rules have refused, and tells of them in the log, rarely.
    pub(crate) fn note_refused(&mut self, env: &mut Environment) {
        let refused = self.net.take_refused();
        env.counters.denied_connections += refused.count;
        let now = monotonic_clock();
        match refused.newest {
            Some((peer, why)) => {
                self.refused.note_many(
                    refused.count,
                    peer,
                    ErrorReply::refused(why).text().into(),
                    now,
                );
            }
            None => {
                self.refused.tell(now);
            }
        }
    }
}
