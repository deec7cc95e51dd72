//! May this command run now? The questions, in the order in which Redis asks them.

use acl::Denial;
use base::Slot;
use catalog::{Args, Category, CommandSpec, Flag, Property};
use wire::resp::reply::{ErrorReply, Protocol};

use crate::clients::client::Session;
use crate::context::environment::Environment;
use crate::context::script;
use crate::context::script::flags::ScriptFlag;
use crate::data::keyspace::Keyspace;
use crate::roles::Replication;
use crate::server::node::Node;
use crate::server::write_gate::{Caller, OUT_OF_MEMORY, READ_ONLY, Write};

/// What is to be done with a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Run,
    /// Kept for EXEC.
    Queue,
    /// Waits, unanswered, until the hold ends.
    Hold,
    /// Waits, unanswered, until a key that it may change has been moved to another server, or until it is decided which shard has
    /// its slot.
    HoldForKey,
    Refuse(ErrorReply),
    /// Is for another node: the client is told where to go.
    Redirect(ErrorReply),
    /// Is refused, and the client is closed when all that it has sent so far is answered.
    Dismiss(ErrorReply),
    /// Is not answered: the client is closed when it has its other replies.
    Leave,
    /// The client's user may not run it.
    Deny(Denial),
}

pub(crate) const LOADING: ErrorReply =
    ErrorReply::new("LOADING Redis is loading the dataset in memory");
pub(crate) const MASTER_DOWN: ErrorReply = ErrorReply::new(
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
);
/// `enable-module-command` is always `no`. A transaction gets this error as soon as it queues such a command.
pub(crate) const NO_MODULES: ErrorReply = ErrorReply::new(
    "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run \
         it from a local connection, otherwise you need to set this option in the configuration file, and \
         then restart the server.",
);
pub(crate) const NOT_IN_TRANSACTION: ErrorReply =
    ErrorReply::new("ERR Command not allowed inside a transaction");

/// The state of the node that decides whether a command may run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdmissionContext<'a> {
    pub(crate) node: &'a Node,
    /// The slot of the command's first key, if that slot is known already.
    pub(crate) slot: Option<Slot>,
}

impl AdmissionContext<'_> {
    #[inline]
    pub(crate) fn admit(
        &self,
        spec: &'static CommandSpec,
        args: &Args<'_>,
        session: &Session,
        keys: &Keyspace,
    ) -> Admission {
        let node = self.node;
        let (replication, sharding) = (node.replication.as_deref(), node.sharding.as_deref());
        // With several shards, clients are told below where the new master is.
        if let Some(replaced) = replication.and_then(Replication::replaced)
            && (sharding.is_none() || session.is_master)
            && let Some(admission) = admit_at_former_master(replaced, spec, session)
        {
            return admission;
        }
        if session.is_master {
            return self.admit_from_master(spec, args, session, keys);
        }
        if spec.is(Property::ChangesModules) {
            return Admission::Refuse(NO_MODULES);
        }
        if !session.is_authenticated && !spec.has(Flag::NoAuth) {
            return Admission::Refuse(ErrorReply::NOT_LOGGED_IN);
        }
        if session.transaction.is_some() && spec.has(Flag::NoMulti) {
            return Admission::Refuse(NOT_IN_TRANSACTION);
        }
        if let Err(denial) = session.check(spec, args) {
            return Admission::Deny(denial);
        }
        if sharding.is_some() && !session.is_proxied {
            node.note_direct_command((spec, args), session, keys.grouping());
        }
        if let Some(sharding) = sharding
            && let Some(elsewhere) = sharding
                .refuse(spec, args, session, keys.grouping(), self.slot)
                .or_else(|| sharding.look_closely(spec, args, session, node.grouping_ahead()?))
        {
            return Admission::Redirect(elsewhere);
        }
        if let (Some(terms), Some(replication)) = (&session.read_terms, replication)
            && let Some(behind) = replication.refuse_read(terms, keys, node.env.tick)
        {
            return Admission::Refuse(behind);
        }
        if node.is_full && self.needs_memory(spec, args, session) {
            return Admission::Refuse(OUT_OF_MEMORY);
        }
        let refusal = match spec.is(Property::Exec) {
            true => self.refuse_queued_writes(session, keys),
            false => self.refuse_write((spec, args), Some(session.db), session, keys),
        };
        if let Some(refusal) = refusal {
            return Admission::Refuse(refusal);
        }
        if let Some(error) = refuse_subscriber(spec, session) {
            return Admission::Refuse(error);
        }
        if node.is_stale() && !self.is_every(spec, args, session, Flag::Stale) {
            return Admission::Refuse(MASTER_DOWN);
        }
        if node.env.is_loading && !spec.has(Flag::Loading)
            || spec.has(Flag::NoAsyncLoading) && node.is_loading_aside()
        {
            return Admission::Refuse(LOADING);
        }
        if let Some(running) = &node.scripts.running
            && !spec.has(Flag::AllowBusy)
        {
            return Admission::Refuse(script::busy(running.kind));
        }
        if Caller::Client.is_held(&node.env.holds, keys.is_throttled)
            && (self.is_held(spec, args, session) && self.meets_hold(spec, args, session, keys)
                || spec.has(Flag::Readonly) && node.lacks_grouping(keys))
        {
            return Admission::Hold;
        }
        if sharding.is_some_and(|it| it.holds(spec, args, session, keys.grouping())) {
            return Admission::HoldForKey;
        }
        if !node.front.migrations.is_empty() && node.front.migrations.concern(spec, args, session) {
            return Admission::HoldForKey;
        }
        if session.transaction.is_some() && !spec.is(Property::NeverQueued) {
            return Admission::Queue;
        }
        Admission::Run
    }

    /// The commands of a master of Redis are never refused.
    #[inline]
    fn admit_from_master(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        keys: &Keyspace,
    ) -> Admission {
        let is_queued = session.transaction.is_some() && !spec.is(Property::NeverQueued);
        // CLIENT PAUSE stops a replica of Redis, too.
        let holds_master = (keys.waits_for_log || self.node.env.holds.pause.is_some())
            && self.node.follower.is_master_link(session.token);
        if holds_master && self.is_held(spec, args, session) {
            Admission::Hold
        } else if is_queued {
            Admission::Queue
        } else {
            Admission::Run
        }
    }

    /// Asks the gate, if the command writes.
    #[inline(always)]
    fn refuse_write(
        &self,
        (spec, args): (&CommandSpec, &Args<'_>),
        db: Option<u16>,
        session: &Session,
        keys: &Keyspace,
    ) -> Option<ErrorReply> {
        if !self.has(spec, args, Flag::Write) {
            return None;
        }
        let caller = if session.is_migrator { Caller::Migrator } else { Caller::Client };
        let adds_data = self.has(spec, args, Flag::Denyoom);
        let write = Write { spec, args, db, adds_data, allows_oom: false };
        write.refusal(caller, self.node, keys, self.node.env.tick)
    }

    /// Asks the gate for each command that EXEC would run.
    #[inline(never)]
    fn refuse_queued_writes(&self, session: &Session, keys: &Keyspace) -> Option<ErrorReply> {
        let transaction = session.transaction.as_ref()?;
        let db = (!transaction.has_select).then_some(session.db);
        transaction
            .queue
            .iter()
            .find_map(|it| self.refuse_write((it.spec, &it.args()), db, session, keys))
    }

    /// A fence, CLIENT PAUSE or a log that is behind holds what may write, and EXEC when it would; queueing goes on. Links
    /// of the cluster are never held: they end the fence. Neither are replicas: who does not acknowledge is closed.
    fn is_held(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session) -> bool {
        if session.is_internal || session.is_replica() {
            return false;
        }
        if self.node.env.holds.hold_all() {
            return true;
        }
        let is_queueing = session.transaction.is_some() && !spec.is(Property::Exec);
        let may_write = |spec: &CommandSpec, args: &Args<'_>| {
            spec.has(Flag::Write)
                || spec.is(Property::MayReplicate) && !self.node.scripts.only_reads(spec.name, args)
        };
        let mut queue = session.transaction.iter().flat_map(|transaction| &transaction.queue);
        let is_exec = spec.is(Property::Exec);
        !is_queueing
            && (may_write(spec, args)
                || is_exec && queue.any(|queued| may_write(queued.spec, &queued.args())))
    }

    /// The debt of the indexes holds only the commands that name a document. All other holds apply to each write.
    #[cold]
    fn meets_hold(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        keys: &Keyspace,
    ) -> bool {
        let mut queue = session.transaction.iter().flat_map(|transaction| &transaction.queue);
        Caller::Client.is_held(&self.node.env.holds, keys.waits_for_log)
            || keys.names_document(session.db, spec, args)
            || queue.any(|queued| keys.names_document(session.db, queued.spec, &queued.args()))
    }

    /// Whether a command has a flag: one that calls a script which declares what it does has the flags of the script.
    #[inline]
    fn has(&self, spec: &CommandSpec, args: &Args<'_>, flag: Flag) -> bool {
        // All commands that call scripts have this flag, so that the others are asked no more.
        if spec.has(Flag::NoMandatoryKeys)
            && let Some(declared) = self.node.scripts.declared(spec.name, args)
        {
            let only_reads = declared.has(ScriptFlag::NoWrites);
            return match flag {
                Flag::Write => !only_reads,
                Flag::Denyoom => !only_reads && !declared.has(ScriptFlag::AllowOom),
                Flag::Stale => declared.has(ScriptFlag::AllowStale),
                other => spec.has(other),
            };
        }
        spec.has(flag)
    }

    /// Whether the command, or for EXEC any command that it would run, has a flag.
    #[inline]
    fn is_any(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session, flag: Flag) -> bool {
        if self.has(spec, args, flag) {
            return true;
        }
        let Some(transaction) = &session.transaction else { return false };
        spec.is(Property::Exec)
            && transaction.queue.iter().any(|queued| self.has(queued.spec, &queued.args(), flag))
    }

    /// Whether the command, and for EXEC every command that it would run, has a flag.
    #[cold]
    fn is_every(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session, flag: Flag) -> bool {
        let is_exec = spec.is(Property::Exec);
        let mut queue = session.transaction.iter().flat_map(|transaction| &transaction.queue);
        self.has(spec, args, flag)
            && (!is_exec || queue.all(|queued| self.has(queued.spec, &queued.args(), flag)))
    }

    /// Whether the command may take more memory; a transaction's queue takes it for every command.
    #[cold]
    fn needs_memory(&self, spec: &CommandSpec, args: &Args<'_>, session: &Session) -> bool {
        let is_queued = session.transaction.is_some() && !spec.is(Property::EndsQueue);
        is_queued || self.is_any(spec, args, session, Flag::Denyoom)
    }
}

/// What a client may still do at a master that was replaced, until it is closed. `None`: what it may do at any replica.
///
/// Writes are refused as by a replica of Redis. A read is not answered, as the answer may be outdated. In both cases the connection
/// ends, as Sentinel ends them (`sentinelSendSlaveOf` in sentinel.c): client libraries connect again, and repeat what was not answered.
#[cold]
fn admit_at_former_master(
    replaced: ErrorReply,
    spec: &CommandSpec,
    session: &Session,
) -> Option<Admission> {
    if session.is_master {
        return Some(Admission::Refuse(replaced));
    }
    if spec.has(Flag::Readonly) {
        let is_queued = session.transaction.is_some() && !spec.is(Property::NeverQueued);
        return (!is_queued).then_some(Admission::Leave);
    }
    let is_of_connection = spec.categories.contains(Category::Connection);
    let is_for_master = spec.has(Flag::Write)
        || spec.is(Property::MayReplicate)
        || spec.is(Property::Exec)
        || spec.has(Flag::Admin) && !is_of_connection;
    is_for_master.then_some(Admission::Dismiss(replaced))
}

/// Why a client that listens to channels may not call the command: in RESP2 it could not tell the reply from a message.
#[inline]
pub(crate) fn refuse_subscriber(spec: &CommandSpec, session: &Session) -> Option<ErrorReply> {
    let is_listening = session.protocol == Protocol::Resp2 && session.is_subscribed();
    is_listening.then(|| catalog::refuse_subscriber(spec)).flatten()
}

/// Replaces the READONLY of a replica by the address of its master, if the client has asked for redirects.
#[cold]
pub(crate) fn to_master(env: &Environment, session: &Session, error: ErrorReply) -> ErrorReply {
    match env.config.settings().replicaof.split_once(' ') {
        Some((host, port)) if session.follows_redirects && error == READ_ONLY => {
            format!("REDIRECT {host}:{port}").into()
        }
        _ => error,
    }
}
