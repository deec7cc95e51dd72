//! The links on which shards watch keys for a client.
//!
//! Invariants
//! - A WATCH that no shard has confirmed has not begun, and is sent again like any other request.
//! - The loss of a link with watched keys counts as a change of these keys.

use std::collections::BTreeMap;

use net::Token;
use protocol::Verb;
use transactions::message;
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::encode_command;

use super::Relay;
use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};
use crate::link::{LinkId, Purpose};
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::pending::retries::Retry;
use crate::settings::CrossSlot;

impl Relay {
    /// Has each shard watch its part of the keys. `words` are the command's name and the keys; `due` is for the whole command.
    pub(crate) fn send_watch(
        &mut self,
        client: Token,
        profile: ProfileId,
        due: Due,
        words: &[&[u8]],
    ) {
        let Some(mut watch) = self.clients.get_mut(client).and_then(|it| it.watch.take()) else {
            return self.deliver(due.to, b"+OK\r\n");
        };
        let (map, mut commands) = (&self.router.map, BTreeMap::<usize, Vec<&[u8]>>::new());
        if watch.links.is_empty() {
            watch.slot = map.slot_of(words[1]);
        }
        for key in &words[1..] {
            match map.owner(map.slot_of(key)).filter(|_| !watch.is_broken) {
                Some(place) => commands.entry(place).or_insert_with(|| vec![words[0]]).push(key),
                None => watch.is_broken = true,
            }
        }
        let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: due.since_ms };
        let (to, plan) = (due.to, Plan::ErrorOrOk);
        let answer = Answer { to, profile: self.profiles.share(profile), options, plan };
        // The last part is empty, so that the answer also completes without any link.
        let gather = self.gathers.insert(answer, commands.len() + 1);
        let is_atomic = self.env.view.settings.cross_slot == CrossSlot::Atomic;
        for (part, (place, words)) in commands.iter().enumerate() {
            let shard = self.router.map.shard(*place).shard;
            let known = watch.links.keys().copied().find(|id| self.links[*id].shard == shard);
            let id = known
                .unwrap_or_else(|| self.open_dedicated(profile, *place, Purpose::Watch { client }));
            let mut request = Vec::new();
            if known.is_none() && is_atomic {
                let naming = message::Request::Watch(watch.id).encode(0);
                Verb::Transaction.encode(&mut request, &[&naming]);
                self.push(id, Due::own(request.len(), self.env.now_ms), &request);
                request.clear();
            }
            *watch.links.entry(id).or_default() += 1;
            // Without atomic transactions, a second shard means that the slot has moved.
            watch.is_broken |= !is_atomic && watch.links.len() > 1;
            encode_command(&mut request, words);
            let to = Recipient::Part { gather, part };
            self.push(id, Due { to, length: request.len(), only_reads: true, ..due }, &request);
        }
        if let Some(client) = self.clients.get_mut(client) {
            client.watch = Some(watch);
        }
        self.take_part(gather, commands.len(), b"");
    }

    /// The shard has refused a WATCH on this link. Closes the link, unless the shard watches other keys on that link.
    pub(super) fn withdraw_watch(&mut self, client: Token, id: LinkId) {
        let Some(watch) = self.clients.get_mut(client).and_then(|it| it.watch.as_mut()) else {
            return;
        };
        match watch.links.get_mut(&id) {
            Some(requests @ 2..) => *requests -= 1,
            _ => {
                watch.links.remove(&id);
                self.remove_link(id);
            }
        }
    }

    /// Closes the link on which a client watches keys. That counts as a change of the keys, if the shard has confirmed a WATCH.
    pub(crate) fn break_watch(&mut self, id: LinkId) {
        let link = &mut self.links[id];
        let (shard, dedicated_to, dues) =
            (Some(link.shard), link.purpose.client(), link.queue.take_all());
        let is_awaited = |due: &Due| matches!(due.to, Recipient::Part { .. });
        let client = dedicated_to.and_then(|token| self.clients.get_mut(token));
        let protocol = client.as_ref().map_or(Protocol::Resp2, |client| client.session.protocol);
        let mut is_unconfirmed = false;
        if let Some(watch) = client.and_then(|client| client.watch.as_mut()) {
            let unanswered = dues.iter().filter(|(due, _)| is_awaited(due)).count();
            is_unconfirmed = watch.links.remove(&id) == Some(unanswered);
            watch.is_broken |= !is_unconfirmed;
        }
        let profile = self.profiles.share(link.profile);
        self.remove_link(id);
        for (due, request) in dues {
            if is_unconfirmed && is_awaited(&due) {
                let profile = self.profiles.share(profile);
                self.retry_later(Retry { profile, shard, dedicated_to, due, request });
                continue;
            }
            // WATCH and SELECT succeed, and EXEC finds that keys have changed.
            let mut text = Vec::new();
            let mut reply = ReplyWriter::new(&mut text, protocol);
            if is_awaited(&due) {
                reply.null_array()
            } else {
                reply.ok()
            }
            self.deliver(due.to, &text);
        }
        self.profiles.release(profile);
    }
}
