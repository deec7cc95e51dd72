//! Hands requests to the coordinators of transactions over shards.
//!
//! A transaction never blocks. So a BLMOVE between two shards alternates between two requests:
//!
//! ```text
//!   the move, as a transaction --null--> a peek, which waits for the source --element--> the move again
//! ```

use std::collections::BTreeSet;

use net::Token;
use protocol::proxied::Peek;
use transactions::message::{self, Id};
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::Relay;
use crate::coordinator::Job;
use crate::link::profile::ProfileId;
use crate::link::queue::Recipient;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::request::{Command, parse_commands, timeout_reply};
use crate::split::{Part, is_nothing};

/// Each step repeats the client's name, so a longer name is cut (bytes).
const NAME_BYTES_MAX: usize = 256;

impl Relay {
    /// Runs a command, or the commands from MULTI to EXEC, as a transaction. `blocked`: the client, if its command may block.
    pub(crate) fn coordinate(
        &mut self,
        to: Recipient,
        profile: ProfileId,
        request: &[u8],
        watch: Option<(Id, BTreeSet<Vec<u8>>)>,
        blocked: Option<Token>,
    ) {
        let mut commands = parse_commands(request);
        let is = |command: &Command, name| command.spec.is_some_and(|spec| spec.name == name);
        let (is_exec, count) = (commands.last().is_some_and(|it| is(it, "exec")), commands.len());
        commands.retain(|it| !["multi", "exec", "client|caching"].iter().any(|name| is(it, name)));
        let plan = match blocked {
            Some(_) => Plan::Move { request: request.to_vec(), is_waiting: false },
            None if count > 1 && matches!(to, Recipient::Part { .. }) => Plan::AfterOk,
            None => Plan::Sequence,
        };
        let key = self.profiles.key(profile);
        let Some(user) = self.env.view.settings.acl.user(&key.user).cloned() else {
            return self.deliver_error(to, 1, &ErrorReply::NOT_LOGGED_IN);
        };
        let (db, protocol, since_ms) = (key.db, self.profiles.protocol(profile), self.env.now_ms);
        let options = PartOptions { only_reads: false, dedicated_to: blocked, since_ms };
        let profile = self.profiles.share(profile);
        let gather = self.gathers.insert(Answer { to, profile, options, plan }, 1);
        let mut shown =
            message::Client { user: user.name().to_vec(), ..message::Client::default() };
        if let Some(client) = self.gathers.client_of(to).and_then(|it| self.clients.get_mut(it)) {
            client.flow.must_settle = true;
            shown.address = client.peer.ip();
            shown.name.extend(client.session.name.iter().take(NAME_BYTES_MAX));
        }
        let job =
            Job { gather, user, client: shown, db, protocol, commands, is_exec, watch, since_ms };
        if let Err(error) = self.coordinators.submit(&self.env, job) {
            let error = format!("ERR The proxy cannot start a transaction: {error}");
            self.deliver_error(Recipient::Part { gather, part: 0 }, 1, &error.into());
        }
    }

    /// Continues a BLMOVE between two shards after `reply`.
    pub(super) fn continue_move(&mut self, mut answer: Answer, reply: &[u8]) {
        let Plan::Move { request, is_waiting } = &mut answer.plan else { return };
        let (to, profile) = (answer.to, answer.profile);
        let client = answer.options.dedicated_to.filter(|token| self.clients.get(*token).is_some());
        let may_wait = client.is_some_and(|token| !self.clients.is_overdue(token, self.env.now_ms));
        if is_nothing(reply) && !*is_waiting && may_wait {
            let command = parse_commands(request).swap_remove(0);
            let (args, mut request) = (command.args(), Vec::new());
            let (source, timeout_ms) = (
                args.key(1),
                command.spec.and_then(|spec| catalog::wait_ms(spec, &args)).unwrap_or(0),
            );
            let peek = Peek { timeout_ms, is_secondary: false }.to_string();
            encode_command(&mut request, &[b"BLPOP", source, peek.as_bytes()]);
            let shard = self.router.map.owner(self.router.map.slot_of(source)).unwrap_or(0);
            (*is_waiting, answer.options.only_reads, answer.options.since_ms) =
                (true, true, self.env.now_ms);
            return self.gather(answer, vec![Part { shard, request, replies: 1 }]);
        }
        if is_nothing(reply) {
            self.deliver(to, &timeout_reply(request, self.profiles.protocol(profile)));
        } else if *is_waiting && client.is_some() && !reply.starts_with(b"-") {
            self.coordinate(to, profile, request, None, client);
        } else {
            self.deliver(to, reply);
        }
        self.profiles.release(profile);
    }
}
