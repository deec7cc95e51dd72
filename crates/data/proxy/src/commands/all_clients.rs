//! The commands that concern other clients: CLIENT LIST, KILL, UNBLOCK, PAUSE and UNPAUSE, SCRIPT KILL and FUNCTION KILL.
//!
//! ```text
//!   the caller's worker --+--> the workers of this proxy -----------------------+--> one reply
//!                         '--> peers thread --> a node --> the other proxies ---'
//! ```

use std::sync::Arc;

use catalog::client_filter::ClientFilter;
use catalog::{Args, CommandSpec};
use net::Token;
use wire::resp::reply::ErrorReply;

use super::{blocking, pause};
use crate::hub::{Hub, Message, Pause, PeerMessage, ReplyTo};
use crate::link::profile::ProfileId;
use crate::link::queue::Recipient;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::relay::Relay;
use crate::request::Request;
use crate::request::clients_reply::{ClientsReply, count_line};

#[derive(Debug)]
pub(crate) enum ClientCommand {
    Filter(Arc<ClientFilter>),
    Unblock {
        id: u64,
        with_error: bool,
    },
    /// `None`: CLIENT UNPAUSE.
    Pause(Option<Pause>),
    KillScripts {
        is_function: bool,
    },
}

impl ClientCommand {
    /// `caller`: the id of the client that has sent the command.
    pub(crate) fn parse(
        hub: &Hub,
        spec: &CommandSpec,
        args: &Args<'_>,
        caller: u64,
    ) -> Result<ClientCommand, ErrorReply> {
        Ok(match spec.name {
            "client|list" | "client|kill" => {
                let is_user = |name: &[u8]| hub.view().settings.acl.user(name).is_some();
                ClientCommand::Filter(Arc::new(ClientFilter::parse(args, caller, is_user)?))
            }
            "client|unblock" => {
                let (id, with_error) = blocking::parse_unblock(args)?;
                ClientCommand::Unblock { id: u64::try_from(id).unwrap_or(0), with_error }
            }
            "client|pause" => ClientCommand::Pause(Some(pause::parse(args, hub.now_ms())?)),
            "client|unpause" => ClientCommand::Pause(None),
            "script|kill" => ClientCommand::KillScripts { is_function: false },
            "function|kill" => ClientCommand::KillScripts { is_function: true },
            _ => return Err(ErrorReply::SYNTAX),
        })
    }

    /// How many results the command has at this proxy.
    pub(crate) fn parts(&self, hub: &Hub) -> usize {
        if matches!(self, ClientCommand::Filter(_)) { hub.workers() } else { 1 }
    }

    /// Begins one of the [`ClientCommand::parts`]. The result always comes as a message.
    pub(crate) fn begin(&self, hub: &Hub, part: usize, to: ReplyTo) {
        match *self {
            ClientCommand::Filter(ref filter) => {
                hub.post(part, Message::Filter { to, filter: Arc::clone(filter) });
            }
            ClientCommand::Unblock { id, with_error } => match hub.find_client(id) {
                Some((worker, client)) => {
                    hub.post(worker, Message::Unblock { to, client, with_error })
                }
                None => hub.reply(to, Vec::new()),
            },
            ClientCommand::KillScripts { is_function } => {
                hub.reply(to, count_line(hub.busy_scripts.kill(is_function)));
            }
            ClientCommand::Pause(pause) => {
                pause::apply(hub, pause);
                hub.reply(to, Vec::new());
            }
        }
    }
}

pub(super) fn perform(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (hub, caller) = (Arc::clone(&relay.env.hub), client.id);
    let command = match ClientCommand::parse(&hub, spec, &request.args, caller) {
        Ok(command) => command,
        Err(error) => return relay.answer(token, |reply| reply.error(&error)),
    };
    let (reply, target) = match &command {
        ClientCommand::Filter(filter) if filter.kills => {
            (ClientsReply::Killed { is_old_form: request.args.len() == 3 }, None)
        }
        ClientCommand::Filter(_) => (ClientsReply::Listed(client.session.protocol), None),
        ClientCommand::Unblock { id, .. } => (ClientsReply::Unblocked, hub.other_proxy_of(*id)),
        ClientCommand::Pause(_) => (ClientsReply::Paused, None),
        ClientCommand::KillScripts { .. } => (ClientsReply::ScriptsKilled, None),
    };
    let asks_others =
        target.is_some() || reply != ClientsReply::Unblocked && hub.others().proxies > 0;
    let (to, profile, own) = (client.begin(), client.profile, command.parts(&hub));
    let asks_shards = reply == ClientsReply::ScriptsKilled;
    let parts = own + usize::from(asks_others) + usize::from(asks_shards);
    let reply_to = open(relay, to, profile, Plan::ClientsReply(reply), parts);
    if asks_shards && let ReplyTo::Part { gather, part, .. } = reply_to(parts - 1) {
        let options = PartOptions {
            only_reads: false,
            dedicated_to: Some(token),
            since_ms: relay.env.now_ms,
        };
        relay.divide(Recipient::Part { gather, part }, profile, options, spec, request);
    }
    (0..own).for_each(|part| command.begin(&hub, part, reply_to(part)));
    if asks_others {
        let (to, request) = (reply_to(own), request.bytes.to_vec());
        hub.post_to_peers(PeerMessage::Command { to, target, caller, request });
    }
}

/// Defers a request until another proxy has said whether the client with this id exists.
pub(super) fn find_before(relay: &mut Relay, token: Token, id: u64, request: &Request<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (to, profile) = (client.inquire(request.bytes), client.profile);
    let to = open(relay, to, profile, Plan::Sequence, 1)(0);
    relay.env.hub.post_to_peers(PeerMessage::Find { to, client: id });
}

/// Opens a gather whose parts come as messages. Returns the address of each part.
fn open(
    relay: &mut Relay,
    to: Recipient,
    profile: ProfileId,
    plan: Plan,
    parts: usize,
) -> impl Fn(usize) -> ReplyTo + use<> {
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let answer = Answer { to, profile: relay.profiles.share(profile), options, plan };
    let (worker, gather) = (relay.env.number, relay.gathers.insert(answer, parts));
    move |part| ReplyTo::Part { worker, gather, part }
}
