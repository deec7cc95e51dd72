//! Sends the parts of a command that needs several requests, and completes its answer when all parts have replies.

use std::mem;

use base::{NodeId, Slot};
use catalog::{Args, CommandSpec};
use net::Token;
use protocol::proxied::Census;
use wire::resp::reply::ErrorReply;

use super::Relay;
use crate::client::ReplyMode;
use crate::client::transaction::{Queued, write_transaction};
use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};
use crate::link::{LinkId, PATIENCE_MS, Purpose, UNBLOCK};
use crate::pending::all_shards;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::pending::pieces::Pieces;
use crate::pending::rounds::Rounds;
use crate::request::{Request, parse_commands, timeout_reply};
use crate::routing::dispatch::{Dispatch, only_reads};
use crate::split::{self, FromEnd, NOT_SERVED, Next, Part};

const INCOMPLETE: ErrorReply = ErrorReply::new(
    "ERR this proxy does not know all shards: only some have carried out the command. Connect again and repeat it",
);

impl Relay {
    /// Splits a command into parts and sends them. The combined reply goes to `to`.
    pub(crate) fn divide(
        &mut self,
        to: Recipient,
        profile: ProfileId,
        options: PartOptions,
        spec: &'static CommandSpec,
        request: &Request<'_>,
    ) {
        let protocol = self.profiles.protocol(profile);
        match split::begin(spec, &request.args, &self.router.map, protocol) {
            Ok((mut split, mut parts)) => {
                split.version = self.env.view.settings.redis_version;
                split.may_lag = self.replicas.may_answer(spec);
                if spec.name == "info" {
                    split.add_page(self.own_info(&request.args));
                }
                let profile = self.profiles.share(profile);
                // POLLUX MAP after a blocking command would end its wait.
                let needs_all = self.router.dispatch.of(spec) == Dispatch::All
                    && options.dedicated_to.is_none();
                let plan = match needs_all && split.needs_each_shard() {
                    true => all_shards::plan(spec, split, &mut parts, &self.env, &self.router),
                    false if split::searches(spec, &request.args) => Plan::Search {
                        split,
                        request: request.bytes.to_vec(),
                        since_ms: options.since_ms,
                        is_over: false,
                    },
                    false => Plan::Split(split),
                };
                self.gather(Answer { to, profile, options, plan }, parts);
            }
            Err(error) if error == NOT_SERVED => {
                let PartOptions { only_reads, dedicated_to, since_ms } = options;
                let due = Due { to, only_reads, ..Due::own(request.bytes.len(), since_ms) };
                self.postpone(profile, dedicated_to, due, request.bytes);
            }
            Err(error) => self.deliver_error(to, 1, &error),
        }
    }

    /// Sends a transaction that needs no coordinator: to one shard, or in pieces.
    /// The shard of the slot `home` runs the commands without keys. If the client watches keys, `link` leads to that shard.
    pub(crate) fn send_transaction(
        &mut self,
        to: Recipient,
        profile: ProfileId,
        queue: &[Queued],
        home: Option<Slot>,
        link: Option<LinkId>,
    ) {
        let only_reads = queue.iter().all(|queued| only_reads(queued.spec));
        let options = PartOptions { only_reads, dedicated_to: None, since_ms: self.env.now_ms };
        let (map, protocol) = (&self.router.map, self.profiles.protocol(profile));
        let home = home.and_then(|slot| map.owner(slot)).unwrap_or_else(|| map.any());
        let (plan, parts) = match Pieces::cut(queue, map, protocol, home, link.is_some()) {
            Some((pieces, parts)) => {
                self.settle_client_of(to);
                (Plan::Pieces(pieces), parts)
            }
            None => {
                let request = write_transaction(queue.iter().map(|queued| &*queued.request));
                (Plan::Last, vec![Part { shard: home, request, replies: queue.len() + 2 }])
            }
        };
        let answer = Answer { to, profile: self.profiles.share(profile), options, plan };
        self.gather_by(answer, parts, link);
    }

    /// Stops the client's input until all requests in flight are answered.
    pub(super) fn settle_client_of(&mut self, to: Recipient) {
        if let Some(client) = self.gathers.client_of(to).and_then(|it| self.clients.get_mut(it)) {
            client.flow.must_settle = true;
        }
    }

    /// Sends these parts, and completes the answer when all parts have replies.
    pub(crate) fn gather(&mut self, answer: Answer, parts: Vec<Part>) {
        self.gather_by(answer, parts, None);
    }

    /// Like [`Relay::gather`]. If there is a `link`, all parts are sent on that link.
    fn gather_by(&mut self, answer: Answer, parts: Vec<Part>, link: Option<LinkId>) {
        let (profile, options) = (answer.profile, answer.options);
        let may_lag = matches!(&answer.plan, Plan::Split(split) if split.may_lag);
        let reader = if may_lag { self.gathers.client_of(answer.to) } else { None };
        let may_call_scripts = matches!(answer.plan, Plan::Last | Plan::Pieces(_));
        let gather = self.gathers.insert(answer, parts.len());
        if parts.is_empty() {
            return self.conclude(gather);
        }
        for (part, Part { shard, request, replies }) in parts.into_iter().enumerate() {
            // A shard may have been removed since the answer began. Any other shard replies with the slot's new owner.
            let shard =
                if shard < self.router.map.shards().len() { shard } else { self.router.map.any() };
            let due = Due {
                to: Recipient::Part { gather, part },
                length: request.len(),
                replies: u32::try_from(replies).expect("fewer than bytes"),
                only_reads: options.only_reads,
                may_call_scripts,
                refusals: 0,
                since_ms: options.since_ms,
            };
            match (link, options.dedicated_to) {
                (Some(link), _) => self.push(link, due, &request),
                (None, Some(client)) => self.send_dedicated(client, profile, shard, due, &request),
                (None, None) => {
                    let shard = self.router.place_of_request(shard, &request);
                    match reader {
                        Some(client) => self.send_read(client, profile, shard, due, &request),
                        None => self.send_to_shard(profile, shard, due, &request),
                    };
                }
            }
        }
    }

    pub(crate) fn send_in_rounds(
        &mut self,
        dedicated_to: Option<Token>,
        profile: ProfileId,
        due: Due,
        mut rounds: Rounds,
    ) {
        let options = PartOptions { only_reads: false, dedicated_to, since_ms: self.env.now_ms };
        let part = rounds.ask();
        let (profile, plan) = (self.profiles.share(profile), Plan::Rounds(rounds));
        self.gather(Answer { to: due.to, profile, options, plan }, vec![part]);
    }

    /// If a command waits for new stream entries, first asks the shard at `place` for the last ID of each stream. Returns
    /// `false` for any other command.
    pub(super) fn resolve_stream_ends(
        &mut self,
        client: Token,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> bool {
        if self.gathers.plans_above(due.to).any(|plan| matches!(plan, Plan::FromEnd(_))) {
            // The last IDs were resolved already. A remaining `+` refers to an existing entry.
            return false;
        }
        let commands = parse_commands(request);
        let [command] = commands.as_slice() else { return false };
        let Some(spec) = command.spec else { return false };
        let protocol = self.profiles.protocol(profile);
        let Some((reading, question)) = FromEnd::begin(spec, &command.args(), place, protocol)
        else {
            return false;
        };
        let options =
            PartOptions { only_reads: true, dedicated_to: Some(client), since_ms: due.since_ms };
        let (profile, plan) = (self.profiles.share(profile), Plan::FromEnd(reading));
        self.gather(Answer { to: due.to, profile, options, plan }, vec![question]);
        true
    }

    /// Stores the replies to one part, and completes the answer after the last part.
    pub(crate) fn take_part(&mut self, gather: usize, part: usize, replies: &[u8]) {
        if self.put_part(gather, part, replies.to_vec()) {
            self.conclude(gather);
        }
    }

    /// Stores the replies to one part. Returns whether that part was the last.
    fn put_part(&mut self, gather: usize, part: usize, replies: Vec<u8>) -> bool {
        let (is_last, satisfied) = self.gathers.put(gather, part, replies);
        if let Some(client) = satisfied {
            // After its peeks, a pop goes on.
            if !self.gathers.has_needless_peeks(gather) {
                self.gathers.end_rounds(client);
            }
            self.end_waits(client);
        }
        is_last
    }

    /// Completes an answer whose parts all have replies. That may complete any number of enclosing answers, so this is a loop.
    fn conclude(&mut self, mut gather: usize) {
        loop {
            let (mut answer, mut replies) = self.gathers.remove(gather);
            if let Plan::Move { .. } = answer.plan {
                return self.continue_move(answer, &replies.concat());
            }
            if let Plan::Search { request, since_ms, is_over: true, .. } = answer.plan {
                return self.search_again(
                    (answer.to, answer.profile),
                    PartOptions { since_ms, ..answer.options },
                    &request,
                );
            }
            let mut more = Vec::new();
            if let Plan::AllShards(command) = &mut answer.plan {
                command.take(mem::take(&mut replies));
                if let Some(request) = command.to_repeat() {
                    self.coordinate(answer.to, answer.profile, request, None, None);
                    return self.profiles.release(answer.profile);
                }
                let Some(parts) = all_shards::missing_parts(command, &self.env, &self.router)
                else {
                    return self.await_routes(answer);
                };
                more = parts;
            }
            let next = if more.is_empty() { answer.plan.next(replies) } else { Next::Ask(more) };
            let reply = match next {
                Next::Ask(parts) => {
                    answer.options.since_ms = self.env.now_ms;
                    return self.gather(answer, parts);
                }
                Next::Reply(reply)
                    if matches!(answer.plan, Plan::Interrupted | Plan::OkOrClose) =>
                {
                    self.end_handover_step(&answer, reply)
                }
                Next::Reply(reply)
                    if let Plan::Search { since_ms, is_over, .. } = &mut answer.plan
                        && split::is_passing_search_error(&reply)
                        && self.env.now_ms - *since_ms < PATIENCE_MS =>
                {
                    *is_over = true;
                    return self.await_routes(answer);
                }
                Next::Reply(reply) => reply,
            };
            self.profiles.release(answer.profile);
            let Recipient::Part { gather: above, part } = answer.to else {
                return self.deliver(answer.to, &reply);
            };
            if !self.put_part(above, part, reply) {
                return;
            }
            gather = above;
        }
    }

    #[cold]
    fn search_again(
        &mut self,
        (to, profile): (Recipient, ProfileId),
        options: PartOptions,
        bytes: &[u8],
    ) {
        let command = parse_commands(bytes).swap_remove(0);
        let spec = command.spec.expect("the command has run before");
        self.divide(to, profile, options, spec, &Request { args: command.args(), bytes });
        self.profiles.release(profile);
    }

    /// Applies [`Plan::Interrupted`] or [`Plan::OkOrClose`] to the client. Returns the bytes that the client gets.
    #[cold]
    fn end_handover_step(&mut self, answer: &Answer, reply: Vec<u8>) -> Vec<u8> {
        let Recipient::Client { token, is_silent, .. } = answer.to else { return reply };
        if matches!(answer.plan, Plan::OkOrClose) && reply.starts_with(b"-") {
            tracing::warn!("client closed: a shard has not kept its messages in a handover");
            self.clients.dismiss(token, self.env.now_ms);
        }
        let Some(client) = self.clients.get_mut(token) else { return reply };
        // WAIT is not blocked in this sense, and can always run again.
        let has_result = client.flow.is_blocked && !split::is_nothing(&reply);
        if !mem::take(&mut client.flow.is_interrupted) || has_result {
            return reply;
        }
        client.deferred = Some(mem::take(&mut client.flow.wait_request.1));
        if is_silent && client.session.reply_mode == ReplyMode::On {
            client.session.reply_mode = ReplyMode::SkipNext;
        }
        Vec::new()
    }

    /// Keeps an answer until the next routes or the next beat.
    fn await_routes(&mut self, answer: Answer) {
        if self.env.now_ms - answer.options.since_ms > PATIENCE_MS {
            self.profiles.release(answer.profile);
            return self.deliver_error(answer.to, 1, &INCOMPLETE);
        }
        self.settle_client_of(answer.to);
        self.gathers.unrouted.push(answer);
    }

    /// Resumes the answers that wait for routes.
    pub(crate) fn resume_unrouted(&mut self) {
        for answer in mem::take(&mut self.gathers.unrouted) {
            self.gather(answer, Vec::new());
        }
    }

    /// Passes the reply that a client waits for through `plan` before the client gets it.
    pub(crate) fn interpose(&mut self, token: Token, plan: Plan) {
        let Some(client) = self.clients.get(token) else { return };
        let (profile, links) = (self.profiles.share(client.profile), client.links.clone());
        let options =
            PartOptions { only_reads: false, dedicated_to: Some(token), since_ms: self.env.now_ms };
        let answer = Answer { to: Recipient::Nobody, profile, options, plan };
        let gather = self.gathers.insert(answer, 1);
        let is_it =
            |to: &Recipient| matches!(to, Recipient::Client { token: to, .. } if *to == token);
        let gathers = self.gathers.recipients_mut();
        let links = self.links.iter_mut().filter(|(id, _)| links.contains(id));
        let dues = links.filter_map(|(_, link)| link.queue.recipient_mut());
        let retries = self.retries.recipients_mut();
        let found = gathers.chain(dues).chain(retries).find(|to| is_it(to));
        match found.map(|to| mem::replace(to, Recipient::Part { gather, part: 0 })) {
            Some(to) => self.gathers.set_recipient(gather, to),
            None => {
                let (unused, _) = self.gathers.remove(gather);
                self.profiles.release(unused.profile);
            }
        }
    }

    /// Makes the shards end the waits of a blocked client at once.
    pub(crate) fn end_waits(&mut self, token: Token) {
        let Some(client) = self.clients.get(token) else { return };
        // Ending the wait on a link without a connection can complete the answer, and begin the next wait. So such links come last.
        let mut links = client.links.clone();
        links.sort_by_key(|id| self.links[*id].connection.is_none());
        links.retain(|id| self.links[*id].queue.count() == 1);
        for id in links {
            let Some(link) = self.links.get(id) else { continue };
            // A second pending request means that UNBLOCK was sent already.
            if matches!(link.purpose, Purpose::Once { .. }) && link.queue.count() == 1 {
                self.end_wait_at(id);
            }
        }
    }

    fn end_wait_at(&mut self, id: LinkId) {
        let link = &mut self.links[id];
        if link.connection.is_some() {
            return self.push(id, Due::own(UNBLOCK.len(), self.env.now_ms), UNBLOCK);
        }
        // The shard has no master at present, so the request was not sent.
        let protocol = self.profiles.protocol(link.profile);
        for (due, request) in link.queue.take_all() {
            self.deliver(due.to, &timeout_reply(&request, protocol));
        }
        self.release_if_done(id);
    }

    /// The proxy's own sections of INFO: `Clients`, and `Reads` with the number of reads that each node has answered.
    fn own_info(&mut self, args: &Args<'_>) -> String {
        let is_wanted = |section: &[u8]| {
            let names: [&[u8]; 4] = [b"all", b"default", b"everything", section];
            let is_it = |name: &[u8]| names.iter().any(|known| name.eq_ignore_ascii_case(known));
            args.len() == 1 || args.iter_from(1).any(is_it)
        };
        let mut page = String::new();
        if is_wanted(b"clients") {
            // The clients of this worker are counted now, and other clients in the walks of their workers.
            self.counts.recount(self.clients.iter().map(|client| client.census()));
            self.env.hub.publish_counts(self.env.number, &self.counts);
            let own = self.env.hub.census();
            let own = Census { paused: self.env.pause.map_or(0, |_| own.paused), ..own };
            let Census { clients, paused, subscribed, tracking, watching, .. } =
                own + self.env.hub.others();
            page += &format!(
                "# Clients\r\nconnected_clients:{clients}\r\nblocked_clients:{paused}\r\n\
                 pubsub_clients:{subscribed}\r\ntracking_clients:{tracking}\r\nwatching_clients:{watching}\r\n"
            );
        }
        if is_wanted(b"reads") && self.replicas.are_read() {
            let is_master = |node: NodeId| {
                let mut masters =
                    self.router.map.shards().iter().filter_map(|route| route.master.as_ref());
                masters.any(|master| master.node == node)
            };
            page += "# Reads\r\n";
            for (node, reads) in self.env.hub.reads() {
                let role = if is_master(node) { "master" } else { "replica" };
                page += &format!("{node}:role={role},reads={reads}\r\n");
            }
        }
        page
    }
}
