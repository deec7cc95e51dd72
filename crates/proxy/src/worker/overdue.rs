//! Clients that have waited as long as they wanted to. The node ends a wait, as a rule. But it counts from the beginning when a command
//! comes to it that was sent again, or late: then the proxy ends the wait.
//!
//! ```text
//!   BLPOP a 5 --> node --2 s--> MOVED
//!       5 s later at most         `--> BLPOP a 5 --> other node --3 s--> POLLUX UNBLOCK --> nothing
//! ```

use catalog::{Args, CommandSpec, wait_ms};
use net::Token;
use wire::resp::reply::{Protocol, ReplyWriter};

use super::Worker;
use super::commands;
use super::input::Request;
use super::link::{Link, Purpose};

/// What a command replies that has waited in vain, where no node can be asked.
pub(super) fn in_vain(request: &[u8], protocol: Protocol) -> Vec<u8> {
    let spec = commands::parse(request).first().and_then(|first| first.spec);
    let mut text = Vec::new();
    let mut reply = ReplyWriter::new(&mut text, protocol);
    match spec.map_or("", |spec| spec.name) {
        // Nobody has confirmed anything.
        "wait" => reply.integer(0),
        "waitaof" => {
            reply.array(2);
            reply.integer(0);
            reply.integer(0);
        }
        _ => reply.null_array(),
    }
    text
}

impl Worker {
    /// As [`Worker::begins_alone`], for a command that may wait: notes until when.
    pub(super) fn begins_to_wait(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        request: &Request<'_>,
    ) -> bool {
        let begins = self.begins_alone(token, request);
        if begins {
            self.note_wait(token, spec, &request.args);
        }
        begins
    }

    fn note_wait(&mut self, token: Token, spec: &CommandSpec, args: &Args<'_>) {
        let until_ms = wait_ms(spec, args).map(|ms| self.now_ms.saturating_add(ms));
        if let Some(client) = self.ends.client_mut(token) {
            (client.flow.waits_since_ms, client.flow.waits_until_ms) = (self.now_ms, until_ms);
        }
    }

    /// Whether a client has waited as long as it wanted to.
    pub(super) fn is_overdue(&self, token: Token) -> bool {
        self.ends.client(token).is_some_and(|client| {
            let is_past = |until_ms: u64| until_ms <= self.now_ms;
            client.is_waiting() && client.flow.waits_until_ms.is_some_and(is_past)
        })
    }

    /// Ends the waits that no node has ended in time.
    pub(super) fn end_overdue_waits(&mut self) {
        let waiting = |(_, link): (usize, &Link)| match link.purpose {
            Purpose::Once { client } => Some(client).filter(|client| self.is_overdue(*client)),
            _ => None,
        };
        let overdue: Vec<Token> = self.links.iter().filter_map(waiting).collect();
        for token in overdue {
            self.unblock(token, false);
        }
    }
}
