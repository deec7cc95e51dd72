//! The master of an instance during an import: it acts as a replica of the process that copies the source.
//!
//! ```text
//!   agent --POLLUX SOURCE--> Import <--POLLUX CLIENT import FEED, then the source's commands-- pollux transfer
//! ```
//!
//! The *feeder* is that connection. Its commands run as those of a Redis master: without limits and without replies. They go
//! through the log, so every node of the instance gets them.
//!
//! The feeder sends `REPLCONF POSITION ""` before each batch, and the position in the source's stream after the batch. The
//! master keeps that text in its memory, so a later process continues exactly where the data stands.
//!
//! Invariants
//! - The order comes before the role, so no client ever writes to an instance that imports.
//! - After a write has failed, no other write runs.

use base::UnixMs;
use net::Token;
use protocol::message::{IN_SNAPSHOT, Source, SourceState, SourceStop};
use wire::resp::reply::ErrorReply;

use super::follower::Follower;
use crate::clients::blocking::ROLE_CHANGED;
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::context::status::MasterFacts;
use crate::data::keyspace::Keyspace;
use crate::data::redis_stream::translate;
use crate::persistence::parts::Surroundings;
use crate::policies::eviction::data_bytes;
use crate::roles::Replication;

#[derive(Debug)]
pub(crate) struct Import {
    source: Source,
    /// Rises with each change of the order. Numbers follow the clock, so they differ from those of a former process.
    order: u64,
    is_over: bool,
    /// Present while this node is the master.
    intake: Option<Intake>,
}

/// The state of the data that the feeders have sent to this master.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    feeder: Option<Token>,
    /// Empty: the data belongs to no known position.
    position: Vec<u8>,
    owes_position: bool,
    link: Link,
    up_at: UnixMs,
    /// Names the write that has failed.
    failure: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Link {
    #[default]
    Down,
    Loading,
    Up,
}

impl Intake {
    /// Replaces the feeder. The new feeder receives the position at the end of the turn.
    pub(crate) fn attach(&mut self, around: &mut Surroundings<'_>, feeder: Token) {
        self.detach(around);
        (self.feeder, self.owes_position) = (Some(feeder), true);
    }

    fn detach(&mut self, around: &mut Surroundings<'_>) {
        if let Some(feeder) = self.feeder.take() {
            around.front.close(feeder);
        }
        if std::mem::take(&mut self.link) == Link::Loading {
            around.env.is_loading = false;
        }
    }

    /// `REPLCONF POSITION`. The feeder receives each position back, except the empty position.
    pub(crate) fn set_position(&mut self, env: &mut Environment, position: &[u8]) {
        position.clone_into(&mut self.position);
        if !position.is_empty() {
            env.is_loading = self.is_partial();
            self.link = if env.is_loading { Link::Loading } else { Link::Up };
            self.owes_position = true;
        }
    }

    /// Whether the data is only a part of a snapshot.
    pub(super) fn is_partial(&self) -> bool {
        self.position == IN_SNAPSHOT.as_bytes()
    }

    /// Ends the batch of a write that has failed. Without a `failure`, the next feeder begins with a snapshot.
    pub(super) fn interrupt(&mut self, around: &mut Surroundings<'_>, failure: Option<String>) {
        self.detach(around);
        self.failure = self.failure.take().or(failure);
    }

    fn serve(&mut self, around: &mut Surroundings<'_>) {
        // In a switchover, the next master gets the later writes.
        let is_fenced = around.env.holds.fence_until.is_some();
        let feeder = self.feeder.filter(|it| !is_fenced && around.front.clients.get(*it).is_some());
        let Some(feeder) = feeder else { return self.detach(around) };
        if self.link == Link::Up {
            self.up_at = around.env.now;
        }
        if std::mem::take(&mut self.owes_position)
            && let Some(output) = around.front.net.output(feeder)
        {
            translate::command(output.chunk(), &[&self.position]);
            output.release();
            around.front.net.flush();
        }
    }
}

impl Import {
    /// `None`: this node is not the master.
    pub(crate) fn order(&self) -> Option<u64> {
        self.intake.as_ref().map(|_| self.order)
    }

    pub(super) fn feeder(&self) -> Option<Token> {
        self.intake.as_ref()?.feeder
    }

    pub(super) fn failure(&self) -> Option<&str> {
        self.intake.as_ref()?.failure.as_deref()
    }

    pub(super) fn is_down(&self) -> bool {
        self.intake.as_ref().is_some_and(|intake| intake.link != Link::Up)
    }

    /// For INFO and ROLE.
    pub(crate) fn facts(&self, front: &Frontend, now: UnixMs) -> Option<MasterFacts> {
        let intake = self.intake.as_ref()?;
        let seconds_since = |at: UnixMs| now.0.saturating_sub(at.0) / 1000;
        let feeder = intake.feeder.and_then(|feeder| front.clients.get(feeder));
        Some(MasterFacts {
            host: self.source.host.clone(),
            port: self.source.port,
            state: match intake.link {
                Link::Down => "connect",
                Link::Loading => "sync",
                Link::Up => "connected",
            },
            silent_seconds: feeder.map(|session| seconds_since(session.active_at)),
            received: None,
            unread: 0,
            down_seconds: seconds_since(intake.up_at),
        })
    }
}

impl Follower {
    /// `POLLUX SOURCE`: `-`, or a [`Source`] as JSON.
    pub(crate) fn order_import(&mut self, word: &[u8], now: UnixMs) -> Result<(), ErrorReply> {
        if word == b"-" {
            self.import.iter_mut().for_each(|import| import.is_over = true);
            return Ok(());
        }
        let source: Source =
            serde_json::from_slice(word).map_err(|_| ErrorReply::new("ERR invalid source"))?;
        tracing::info!(?source, "the instance imports");
        let (order, intake) = self.import.take().map_or((0, None), |it| (it.order, it.intake));
        let order = now.0.max(order + 1);
        self.import = Some(Box::new(Import { source, order, is_over: false, intake }));
        Ok(())
    }

    /// For `POLLUX STATE`. The agent adds the report of the process.
    pub(crate) fn import_report(
        &self,
        env: &Environment,
        front: &Frontend,
        keys: &Keyspace,
    ) -> Option<SourceState> {
        self.import.as_ref().filter(|it| !it.is_over).map(|import| SourceState {
            order: import.order(),
            link: import.facts(front, env.now).map_or("waiting", |it| it.state).to_owned(),
            keys: keys.store().len() as u64,
            is_replacing: import.intake.as_ref().is_some_and(Intake::is_partial),
            problem: import.failure().map(str::to_owned),
            stopped: import.failure().map(|_| SourceStop::WriteFailed),
            data_bytes: data_bytes(env, front, keys),
            maxmemory: env.limits.maxmemory,
            ..SourceState::waiting(&import.source)
        })
    }

    pub(crate) fn intake(&mut self) -> Option<&mut Intake> {
        self.import.as_mut()?.intake.as_mut()
    }

    /// Called after every turn.
    pub(crate) fn serve_import(&mut self, around: &mut Surroundings<'_>, role: &mut Replication) {
        let Some(import) = &mut self.import else { return };
        let is_master = role.is_master() && role.check_complete().is_ok();
        let is_following = is_master && !import.is_over;
        role.follow_source(is_following);
        if is_master {
            around.keys.set_replica(is_following);
        }
        if is_following {
            let intake = import.intake.get_or_insert_with(|| {
                around.front.unblock_all(ROLE_CHANGED);
                Intake { up_at: around.env.now, ..Intake::default() }
            });
            intake.serve(around);
        } else if let Some(mut intake) = import.intake.take() {
            intake.detach(around);
        }
        if self.import.take_if(|import| import.is_over).is_some() {
            tracing::info!("the import has ended");
        }
    }
}
