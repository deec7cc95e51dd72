//! The user of each session.
//!
//! Invariant: `Session::is_unrestricted` is that of `Session::user`, and `Session::is_authenticated` is true when the
//! session has logged in or the default user is open. Both follow every change of a user, here. A master of Redis
//! has no user, and is both.

use std::sync::Arc;

use acl::{Acl, Context, Denial, Incident, Reason, User};
use catalog::{Args, CommandSpec};
use net::Token;

use crate::clients::client::{ReplyMode, Session, Subscriptions};
use crate::clients::client_list;
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;

impl Session {
    /// Acts with the rights of `user` from now on.
    fn assume(&mut self, user: &Arc<User>) {
        self.user = Arc::clone(user);
        self.is_unrestricted = user.is_unrestricted();
    }

    /// Has proven to be `user`.
    pub(crate) fn log_in(&mut self, user: &Arc<User>) {
        self.assume(user);
        self.has_logged_in = true;
        self.is_authenticated = true;
    }

    /// Starts as every connection does: as the default user, logged in if that one needs no login.
    pub(crate) fn start_as_default(&mut self, acl: &Acl) {
        self.assume(acl.default_user());
        self.has_logged_in = acl.is_open();
        self.is_authenticated = self.has_logged_in;
    }

    /// Speaks for this node's master: no user, no answers, and everything is allowed.
    pub(crate) fn become_master(&mut self) {
        self.is_master = true;
        self.is_unrestricted = true;
        self.has_logged_in = true;
        self.is_authenticated = true;
        self.reply_mode = ReplyMode::Off;
    }

    /// Speaks for a file of Redis, as a master would.
    pub(crate) fn become_file(&mut self) {
        self.become_master();
        self.plays_file = true;
    }

    /// Speaks for the master that this node follows as a replica of Redis.
    pub(crate) fn is_upstream(&self) -> bool {
        self.is_master && !self.plays_file
    }

    /// Where a command of this client comes from, as far as the log of denials tells.
    pub(crate) fn context(&self) -> Context {
        let is_in_transaction = self.transaction.is_some() || self.runs_transaction;
        if is_in_transaction { Context::Multi } else { Context::Toplevel }
    }

    /// `Err` when the client may not run the command. Costs one flag for users without restrictions.
    #[inline]
    pub(crate) fn check(&self, spec: &CommandSpec, args: &Args<'_>) -> Result<(), Denial> {
        if self.is_unrestricted {
            return Ok(());
        }
        let is_db_known = self.transaction.as_ref().is_none_or(|it| !it.has_select);
        acl::check(&self.user, is_db_known.then_some(self.db), spec, args)
    }
}

impl Frontend {
    /// Notes that bytes have come from a client. `false`: the client has no session here.
    #[inline]
    pub(crate) fn note_input(&mut self, env: &Environment, token: Token, bytes: usize) -> bool {
        let Some(session) = self.clients.get_mut(token) else { return false };
        let is_first = session.received_bytes == 0;
        session.received_bytes += bytes as u64;
        session.active_at = env.now;
        if is_first
            && !session.is_internal
            && !session.is_master
            && env.config.settings().logs_in_by_certificate
        {
            self.log_in_by_certificate(env, token);
        }
        true
    }

    /// A client whose certificate names no enabled user stays the default user.
    #[cold]
    fn log_in_by_certificate(&mut self, env: &Environment, token: Token) {
        let Some(name) = self.net.peer_common_name(token) else { return };
        if let Some(user) = self.acl.user(&name).filter(|user| user.is_enabled()) {
            self.clients.get_mut(token).expect("looked up by the caller").log_in(user);
            return self.net.set_known(token);
        }
        let session = self.clients.get(token).expect("looked up by the caller");
        let client = client_list::line(session, self, env.now, false, 0).trim_ascii_end().to_vec();
        let (reason, context) = (Reason::Certificate, Context::Toplevel);
        self.acl.log.add(Incident {
            reason,
            context,
            object: Vec::new(),
            username: name,
            client,
            at: env.now,
        });
    }

    /// Counts and notes that `session` was denied a command.
    #[cold]
    pub(crate) fn note_denial(
        &mut self,
        env: &Environment,
        session: &Session,
        context: Context,
        denial: Denial,
        spec: &CommandSpec,
        args: &Args<'_>,
    ) {
        let incident = Incident {
            reason: Reason::from(denial),
            context,
            object: denial.object(spec, args).to_vec(),
            username: session.user.name().to_vec(),
            client: self.client_info(env, session, args),
            at: env.now,
        };
        self.acl.log.add(incident);
    }

    /// Counts and notes a login that failed.
    pub(crate) fn note_failed_login(
        &mut self,
        env: &Environment,
        session: &Session,
        user: &[u8],
        args: &Args<'_>,
    ) {
        let incident = Incident {
            reason: Reason::Auth,
            context: session.context(),
            object: args.key(0).to_vec(),
            username: user.to_vec(),
            client: self.client_info(env, session, args),
            at: env.now,
        };
        self.acl.log.add(incident);
    }

    fn client_info(&self, env: &Environment, session: &Session, args: &Args<'_>) -> Vec<u8> {
        let mut line = client_list::line(session, self, env.now, false, args.request_bytes());
        line.truncate(line.len() - 1);
        line
    }

    /// Replaces the user with the same name, also in its sessions. Disconnects clients with a subscription that the new
    /// rules forbid. `own` is the session of the running command.
    pub(crate) fn replace_user(&mut self, own: &mut Session, user: User) {
        let user = Arc::new(user);
        let Some(old) = self.acl.insert(Arc::clone(&user)) else { return };
        let narrows = user.narrows_channels(&old);
        let is_over = |session: &Session| {
            narrows && session.is_subscribed() && !may_listen(&user, &session.subscriptions)
        };
        let mut closed = Vec::new();
        for session in self.clients.iter_mut().filter(|it| Arc::ptr_eq(&it.user, &old)) {
            session.assume(&user);
            if is_over(session) {
                closed.push(session.token);
            }
        }
        if Arc::ptr_eq(&own.user, &old) {
            own.assume(&user);
            own.close_after_reply |= is_over(own);
        }
        closed.into_iter().for_each(|token| self.close(token));
        self.renew_logins(own);
    }

    /// Removes a user and disconnects its clients; `false` when there is no such user.
    pub(crate) fn remove_user(&mut self, own: &mut Session, name: &[u8]) -> bool {
        let Some(old) = self.acl.remove(name) else { return false };
        self.expel(own, &old);
        true
    }

    /// Replaces all users by `users`, one of which is the default user. Only clients of the default user stay connected.
    pub(crate) fn replace_all_users(&mut self, own: &mut Session, users: Vec<User>) {
        let names = self.acl.users().map(|user| user.name().to_vec());
        for name in names.collect::<Vec<_>>() {
            self.remove_user(own, &name);
        }
        for user in users {
            self.replace_user(own, user);
        }
    }

    /// Disconnects the clients of a removed user.
    fn expel(&mut self, own: &mut Session, old: &Arc<User>) {
        let default_user = Arc::clone(self.acl.default_user());
        let leave = |session: &mut Session| {
            session.assume(&default_user);
            session.has_logged_in = false;
            session.is_authenticated = false;
        };
        let mut closed = Vec::new();
        for session in self.clients.iter_mut().filter(|it| Arc::ptr_eq(&it.user, old)) {
            leave(session);
            if session.is_at_work() {
                // It first gets the reply to its command, which may be ACL DELUSER of its own user, as in Redis. Commands that it
                // sent after that one were for the removed user.
                (session.has_ended, session.close_after_reply) = (true, true);
            } else {
                closed.push(session.token);
            }
        }
        if Arc::ptr_eq(&own.user, old) {
            leave(own);
            own.close_after_reply = true;
        }
        closed.into_iter().for_each(|token| self.close(token));
    }

    /// Clients that have not logged in are let in while the default user needs no password.
    fn renew_logins(&mut self, own: &mut Session) {
        let is_open = self.acl.is_open();
        let Frontend { clients, net, .. } = self;
        for session in clients.iter_mut().chain([own]).filter(|it| !it.is_internal) {
            session.is_authenticated = session.has_logged_in || is_open;
            if session.is_authenticated {
                net.set_known(session.token);
            }
        }
    }
}

/// Whether a user may listen to everything that a client listens to.
fn may_listen(user: &User, subscriptions: &Subscriptions) -> bool {
    let Subscriptions { channels, patterns, shard_channels } = subscriptions;
    let mut names = channels.iter().chain(shard_channels.iter());
    names.all(|name| user.allows_channel(name, false))
        && patterns.iter().all(|name| user.allows_channel(name, true))
}
