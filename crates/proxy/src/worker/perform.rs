//! One request of a client: may it be asked now, and of whom?

use base::Slot;
use catalog::{Args, CommandSpec, Flag, Group};
use net::Token;
use wire::resp::reply::{ErrorReply, Protocol};

use super::Worker;
use super::again::Errand;
use super::blocking::may_wait;
use super::client::Client;
use super::gather::{Answer, Manner, Plan};
use super::input::Request;
use super::link::LinkId;
use super::profile::ProfileId;
use super::queue::{Due, Recipient};
use super::way::{Keys, Way, asks_once, may_take_long, only_reads};
use crate::shared::Pause;
use crate::split::{self, NOT_SERVED};

/// Requests (bytes) that wait for a shard above which who asks it is not heard.
const QUEUE_BYTES_MAX: usize = 16 << 20;

pub(crate) const CROSS_SLOT: ErrorReply =
    ErrorReply::new("CROSSSLOT Keys in request don't hash to the same slot");
const NO_CLUSTER: ErrorReply = ErrorReply::new(catalog::routing::NO_CLUSTER);

/// Whether the command brings a script, which may be meant for a debugger.
fn is_eval(spec: &CommandSpec) -> bool {
    matches!(spec.name.trim_end_matches("_ro"), "eval" | "evalsha")
}

/// The command that `args` name, if it takes that many arguments.
pub(crate) fn resolve(args: &Args<'_>) -> Result<&'static CommandSpec, ErrorReply> {
    let found = catalog::find(args.key(0)).ok_or_else(|| catalog::unknown_command(args))?;
    let spec = match args.get(1) {
        Some(word) if found.is_container() => catalog::find_subcommand(found, word)
            .ok_or_else(|| catalog::unknown_subcommand(found, args))?,
        _ => found,
    };
    if spec.accepts(args.len()) { Ok(spec) } else { Err(ErrorReply::wrong_arity(spec.name)) }
}

impl Client {
    /// Whether nothing but its class decides about a command.
    #[inline]
    fn is_plain(&self) -> bool {
        self.session.is_authenticated
            && self.transaction.is_none()
            && self.subscriptions.is_none()
            && self.cache.is_none()
            && !self.session.wants_debugger
    }
}

impl Worker {
    #[inline]
    pub(super) fn perform(&mut self, token: Token, request: &Request<'_>) {
        let spec = match resolve(&request.args) {
            Ok(spec) => spec,
            Err(error) => return self.perform_unknown(token, request, &error),
        };
        let Some(client) = self.ends.client_mut(token) else { return };
        client.session.last_command = Some(spec);
        let is_plain = client.is_plain() && self.pause.is_none();
        if spec.group == Group::Scripting && !self.follow_scripts(token, spec, request) {
            return;
        }
        if !is_plain && !self.admit(token, spec, request) {
            return;
        }
        if self.replicas.are_read() && !self.keeps_order(token, spec, request) {
            return;
        }
        if self.map.is_changing() && !self.may_follow(token, spec, request) {
            return;
        }
        let way = self.ways.of(spec);
        if let Way::Key(at) = way {
            let slot = Slot::of(request.args.key(usize::from(at)));
            return self.ask_owner(token, spec, slot, request.bytes);
        }
        self.perform_other(token, spec, way, request);
    }

    fn perform_other(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        way: Way,
        request: &Request<'_>,
    ) {
        let error = match way {
            Way::Here => return self.perform_here(token, spec, request),
            Way::Session => return self.perform_session(token, spec, request),
            Way::NoCluster => NO_CLUSTER,
            Way::Refused(text) => ErrorReply::new(text),
            Way::Any | Way::All
                if may_take_long(spec) && !self.begins_to_wait(token, spec, request) =>
            {
                return;
            }
            Way::Any => return self.ask_any(token, spec, request.bytes),
            Way::All => return self.ask_several(token, spec, request),
            Way::Key(_) | Way::Keys | Way::Split => {
                match (Keys::of(spec, &request.args, &self.map), way) {
                    (Keys::None, _) => return self.ask_any(token, spec, request.bytes),
                    (Keys::OneSlot(slot), _) => {
                        return self.ask_owner(token, spec, slot, request.bytes);
                    }
                    (Keys::OneShard(place), Way::Split) => {
                        let place = self.place_of_request(place, request.bytes);
                        return self.ask_for(token, spec, place, request.bytes);
                    }
                    (Keys::Scattered, Way::Split) => return self.ask_several(token, spec, request),
                    (Keys::OneShard(_) | Keys::Scattered, _) => CROSS_SLOT,
                }
            }
        };
        self.answer(token, |reply| reply.error(&error));
    }

    /// Whether a client that is in a special state may have the command asked now. If not, it was answered, queued or deferred.
    #[cold]
    fn admit(&mut self, token: Token, spec: &'static CommandSpec, request: &Request<'_>) -> bool {
        self.end_caching(token, spec);
        let Some(client) = self.ends.client_mut(token) else { return false };
        let is_listening = client.session.protocol == Protocol::Resp2 && client.is_subscribed();
        let refusal = if !client.session.is_authenticated && !spec.has(Flag::NoAuth) {
            Some(ErrorReply::NOT_LOGGED_IN)
        } else if is_listening {
            catalog::refuse_subscriber(spec)
        } else if client.session.wants_debugger && is_eval(spec) {
            Some(catalog::NOT_DEBUGGED)
        } else {
            None
        };
        if let Some(error) = refusal {
            self.doom(token);
            self.answer(token, |reply| reply.error(&error));
            return false;
        }
        if client.transaction.is_some() && !catalog::is_never_queued(spec.name) {
            self.enqueue(token, spec, request);
            return false;
        }
        let queue = client.transaction.as_ref().map(|transaction| &transaction.queue);
        let is_held = |pause: Pause| match queue {
            Some(queue) if spec.name == "exec" => queue.iter().any(|it| pause.holds(it.spec)),
            _ => pause.holds(spec),
        };
        if self.pause.is_some_and(is_held) {
            client.deferred = Some(request.bytes.to_vec());
            return false;
        }
        true
    }

    /// Words that name no command, or a command with the wrong number of arguments.
    #[cold]
    fn perform_unknown(&mut self, token: Token, request: &Request<'_>, error: &ErrorReply) {
        if catalog::is_http(request.args.key(0)) {
            tracing::warn!("client closed: it has sent a word of HTTP");
            return self.close_client(token);
        }
        if self.perform_for_one(token, request) {
            return;
        }
        self.doom(token);
        self.answer(token, |reply| reply.error(error));
    }

    /// Whether a request may begin that must be the only one of its client until it is answered. If not, it is deferred.
    pub(super) fn begins_alone(&mut self, token: Token, request: &Request<'_>) -> bool {
        let Some(client) = self.ends.client_mut(token) else { return false };
        let is_alone = client.replies.due() == 0;
        if is_alone {
            client.flow.must_settle = true;
        } else {
            client.deferred = Some(request.bytes.to_vec());
        }
        is_alone
    }

    /// Asks the shard that has the slot; or waits until one has it.
    #[inline]
    pub(super) fn ask_owner(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        slot: Slot,
        request: &[u8],
    ) {
        match self.map.owner(slot) {
            Some(place) if self.map.is_changing() => {
                let place = self.place_on(place, spec, Some(slot));
                self.ask_for(token, spec, place, request);
            }
            Some(place) => self.ask_for(token, spec, place, request),
            None => {
                let Some((profile, due)) = self.begin(token, spec, request) else { return };
                self.postpone(profile, None, due, request);
            }
        }
    }

    fn ask_any(&mut self, token: Token, spec: &'static CommandSpec, request: &[u8]) {
        let place = self.map.any();
        if !may_take_long(spec) {
            let place = self.place_on(place, spec, None);
            return self.ask_for(token, spec, place, request);
        }
        if let Some((profile, due)) = self.begin(token, spec, request) {
            self.ask_apart(token, profile, place, due, request);
        }
    }

    /// Asks the shard at `place` for a client.
    #[inline]
    pub(super) fn ask_for(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        place: usize,
        request: &[u8],
    ) {
        let Some((profile, due)) = self.begin(token, spec, request) else { return };
        let link = match self.replicas.answer(spec) {
            true => self.ask_reader(token, profile, place, due, request),
            false => self.ask(profile, place, due, request),
        };
        if self.links[link.0].queue.length() > QUEUE_BYTES_MAX {
            self.await_link(token, link);
        }
    }

    /// Takes a new request of a client.
    #[inline]
    pub(super) fn begin(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        request: &[u8],
    ) -> Option<(ProfileId, Due)> {
        let client = self.ends.client_mut(token)?;
        let due = Due {
            to: client.begin(),
            length: request.len(),
            replies: 1,
            only_reads: only_reads(spec),
            may_call_scripts: spec.group == Group::Scripting,
            refusals: 0,
            asked_ms: self.now_ms,
        };
        Some((client.profile, due))
    }

    /// The client has filled the queue of a shard: it goes on when there is room.
    #[cold]
    fn await_link(&mut self, token: Token, link: LinkId) {
        if let Some(client) = self.ends.client_mut(token) {
            client.flow.waits_for_link = true;
            self.links[link.0].waiting.push(token);
        }
    }

    /// The same for a link that was asked a part of a request.
    pub(super) fn bound_parts(&mut self, part: Recipient, link: LinkId) {
        if self.links[link.0].queue.length() > QUEUE_BYTES_MAX
            && let Some(token) = self.client_behind(part)
        {
            self.await_link(token, link);
        }
    }

    /// Asks several shards for a client.
    pub(super) fn ask_several(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        request: &Request<'_>,
    ) {
        let Some(client) = self.ends.client_mut(token) else { return };
        // Each shard would check its own part only, and some of them would have been carried out.
        if let Err(denial) = acl::check(&client.session.user, spec, &request.args) {
            let error = self.deny(token, spec, &request.args, denial);
            return self.answer(token, |reply| reply.error(&error));
        }
        // What is asked in a second round must not be overtaken by the requests behind it.
        client.flow.must_settle |= !asks_once(spec);
        let (profile, to) = (client.profile, client.begin());
        let manner = Manner {
            only_reads: only_reads(spec),
            apart: (may_take_long(spec) && may_wait(spec, &request.args)).then_some(token),
            asked_ms: self.now_ms,
        };
        self.divide(to, profile, manner, spec, request);
    }

    /// Has the command carried out in parts, and `to` answered.
    pub(super) fn divide(
        &mut self,
        to: Recipient,
        profile: ProfileId,
        manner: Manner,
        spec: &'static CommandSpec,
        request: &Request<'_>,
    ) {
        let protocol = self.profiles.protocol(profile);
        match split::begin(spec, &request.args, &self.map, protocol) {
            Ok((mut course, mut parts)) => {
                course.may_lag = self.replicas.answer(spec);
                if spec.name == "info" {
                    course.add_page(self.own_page(&request.args));
                }
                let profile = self.profiles.share(profile);
                // A question after a command that waits would end the wait.
                let is_whole = self.ways.of(spec) == Way::All && manner.apart.is_none();
                let plan = match is_whole && course.needs_each_shard() {
                    true => self.plan_whole(course, &mut parts),
                    false => Plan::Split(course),
                };
                self.gather(Answer { to, profile, manner, plan }, parts);
            }
            Err(error) if error == NOT_SERVED => {
                let Manner { only_reads, apart, asked_ms } = manner;
                let due = Due { to, only_reads, ..Due::own(request.bytes.len(), asked_ms) };
                self.postpone(profile, apart, due, request.bytes);
            }
            Err(error) => self.deliver_error(to, 1, &error),
        }
    }

    /// Has a request asked when somebody serves its slots.
    pub(super) fn postpone(
        &mut self,
        profile: ProfileId,
        apart: Option<Token>,
        due: Due,
        request: &[u8],
    ) {
        let profile = self.profiles.share(profile);
        self.ask_later(Errand { profile, shard: None, apart, due, request: request.to_vec() });
    }
}
