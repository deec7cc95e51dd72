//! An instance that takes over the data of a running server: its master follows that server, as a replica of Redis does.
//!
//! ```text
//!   POLLUX SOURCE --> Adoption --master and complete--> Sink: image -> Unpacking -> effects --.
//!                        |                                    stream -> master client --------+--> log --> replicas
//!                        `--> Probe: how far the server is, who takes its writes, and that they end
//! ```
//!
//! What comes goes through the log like all other writes, so that every node of the instance has it. How far the stream has come is
//! known to this process only: after a failover the next master begins with an image.
//!
//! Invariants
//! - The order comes before that of the role: no client ever writes to an instance that follows.
//! - The server's last write is here when its offset of a moment at which it took no more writes was reached, and is complete
//!   when every node of the in-sync set has the op.

use binlog::OpenError;
use protocol::message::{Ending, Source, SourceState, SourceStop};
use wire::resp::reply::ErrorReply;

use super::probe::{Findings, Probe};
use crate::clock::monotonic_clock;
use crate::environment::Environment;
use crate::eviction::data_bytes;
use crate::frontend::Frontend;
use crate::interop::follower::Follower;
use crate::keyspace::Keyspace;
use crate::replicate::Replication;
use crate::surroundings::Surroundings;

/// What is known of the server, and how far the instance is.
#[derive(Debug)]
pub(crate) struct Adoption {
    order: Source,
    probe: Option<Probe>,
    /// The newest op when the server's last write had come.
    last_op: Option<u64>,
    /// The server had other keys than there are here, at the same offset.
    differing_keys: Option<i64>,
}

impl Adoption {
    fn new(order: Source) -> Adoption {
        Adoption { order, probe: None, last_op: None, differing_keys: None }
    }

    fn findings(&self) -> Findings {
        self.probe.as_ref().map(Probe::findings).unwrap_or_default()
    }

    pub(super) fn login(&self) -> (String, String) {
        (self.order.user.clone(), self.order.password.clone())
    }
}

impl Follower {
    /// `POLLUX SOURCE`: `-`, or a [`Source`] as JSON.
    pub(crate) fn order_adoption(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        if word == b"-" {
            if let Some(adoption) = self.adoption.take() {
                tracing::info!(source = ?adoption.order, "the instance follows no more");
            }
            return Ok(());
        }
        let order: Source =
            serde_json::from_slice(word).map_err(|_| ErrorReply::new("ERR invalid source"))?;
        match &mut self.adoption {
            Some(adoption) if adoption.is_of(&order) => {
                if adoption.order.ending != order.ending {
                    tracing::info!(source = ?order, "order to end, or not to end");
                    adoption.last_op = None;
                }
                adoption.order = order;
            }
            adoption => {
                tracing::info!(source = ?order, "the instance follows");
                *adoption = Some(Box::new(Adoption::new(order)));
            }
        }
        Ok(())
    }

    /// What `POLLUX STATE` tells.
    pub(crate) fn adoption_report(
        &self,
        env: &Environment,
        front: &Frontend,
        keys: &Keyspace,
        replication: &Replication,
    ) -> Option<SourceState> {
        let adoption = self.adoption.as_deref()?;
        let facts = self.sink.as_ref().map(|sink| sink.facts(front, env.now));
        let link = facts.as_ref().map_or("waiting", |facts| facts.state);
        let is_up = link == "connected";
        let findings = adoption.findings();
        let state = findings.state(keys.stream().id()).filter(|_| is_up);
        Some(SourceState {
            host: adoption.order.host.clone(),
            port: adoption.order.port,
            master: findings.master.as_ref().map(|(host, port)| format!("{host}:{port}")),
            ending: adoption.order.ending,
            link: link.to_owned(),
            percent: self.sink.as_ref().map_or(0, |sink| sink.percent()),
            lag_bytes: state.map(|(offset, _)| offset.saturating_sub(keys.stream().offset())),
            keys: keys.store().len() as u64,
            source_keys: findings.keys,
            differing_keys: adoption.differing_keys.filter(|_| is_up),
            is_complete: is_up && adoption.last_op.is_some_and(|op| replication.is_held_by_set(op)),
            is_unfenced: findings.is_unfenced && adoption.order.ending == Ending::No,
            is_replacing: env.is_loading
                && self.sink.as_ref().is_some_and(|sink| sink.is_replacing()),
            silent_ms: findings.heard_at.map(|at| monotonic_clock().ms_since(at)),
            problem: self.sink.as_ref().and_then(|sink| sink.problem()).or(findings.problem),
            stopped: self.sink.as_ref().and_then(|sink| sink.stopped()).map(|(reason, _)| reason),
            values: findings.values,
            data_bytes: data_bytes(env, front, keys),
            maxmemory: env.limits.maxmemory,
        })
    }

    /// Follows the adopted server while this node is the master of the instance. Called after every turn.
    pub(crate) fn adopt(
        &mut self,
        around: &mut Surroundings<'_>,
        role: Option<&mut Replication>,
    ) -> Result<(), OpenError> {
        let is_leading = role.as_deref().is_some_and(|replication| {
            replication.is_master() && replication.check_complete().is_ok()
        });
        let is_following = is_leading && self.adoption.is_some();
        if let Some(replication) = role {
            replication.follow_source(is_following);
        }
        if !is_following {
            self.end_adoption(around, is_leading);
            return Ok(());
        }
        if around.env.holds.fence_until.is_some() {
            // A switchover is running. The next master will receive the later writes; if it fails, this node fetches them.
            self.leave_master(around.front);
            return Ok(());
        }
        let mut adoption = self.adoption.take().expect("looked at above");
        if self.sink.is_none() {
            let Source { host, port, .. } = adoption.order.clone();
            self.follow_redis(around, host, port, 0);
            if let Some(sink) = &mut self.sink {
                sink.log_in_as(adoption.login());
            }
        }
        if adoption.probe.is_none() {
            let Source { host, port, .. } = adoption.order.clone();
            let request = self.request(around, (host, port), Some(adoption.login()));
            let probe = request.and_then(|request| {
                Probe::start(request.login, around.front.net.wake_handle())
                    .map_err(|error| error.to_string())
            });
            match probe {
                Ok(probe) => adoption.probe = Some(probe),
                Err(error) => tracing::warn!(error, "the source cannot be asked"),
            }
        }
        if let Some(why) = adoption.findings().partial {
            self.stop_following(around, SourceStop::PartOfCluster, &why);
        }
        let is_up = self.sink.as_ref().is_some_and(|sink| sink.is_up());
        adoption.look(is_up, around.keys.stream().offset(), around.keys);
        self.adoption = Some(adoption);
        self.poll(around)
    }

    /// Ends the import: the instance has its data and accepts writes, or this node is no longer its master.
    fn end_adoption(&mut self, around: &mut Surroundings<'_>, is_leading: bool) {
        if let Some(adoption) = &mut self.adoption {
            (adoption.probe, adoption.last_op) = (None, None);
        }
        let Some(sink) = &self.sink else { return };
        if sink.is_replacing() {
            around.env.is_loading = false;
        }
        if is_leading {
            self.lead_alone(around);
        } else {
            // Later ops do not belong to the source's history, so its stream cannot be continued.
            self.ask_for_image(around);
            self.sink = None;
        }
    }
}

impl Adoption {
    fn is_of(&self, order: &Source) -> bool {
        let Source { host, port, user, password, .. } = &self.order;
        (host, port, user, password) == (&order.host, &order.port, &order.user, &order.password)
    }

    /// Looks at what the server said, while its stream is here up to `offset`.
    fn look(&mut self, is_up: bool, offset: u64, keys: &Keyspace) {
        if let Some(probe) = &self.probe {
            probe.order(self.order.ending);
            probe.judge(keys);
        }
        let findings = self.findings();
        let is_silent = is_up && self.order.ending != Ending::No && findings.is_silent;
        if !is_silent {
            // A server that was started again takes writes until it is fenced again.
            self.last_op = None;
        }
        let state = findings.state(keys.stream().id()).filter(|_| is_up);
        let Some((reached, source_keys)) = state else { return };
        if reached == offset {
            let here = i64::try_from(keys.store().len()).unwrap_or(i64::MAX);
            self.differing_keys =
                Some(here.saturating_sub(i64::try_from(source_keys).unwrap_or(i64::MAX)));
        }
        if is_silent && self.last_op.is_none() && reached <= offset {
            tracing::info!(offset, "the last write of the source is here");
            self.last_op = Some(keys.newest_op());
        }
    }
}
