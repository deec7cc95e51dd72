//! Sends notes to proxies.
//!
//! Many clients share a link, and naming the client of each request would slow all requests down. So the node asks afterwards, and
//! only about a command that the slow log, MONITOR or the list of removals has recorded.

use net::Token;
use protocol::proxied::Note;

use crate::basics::clock::wall_clock_micros;
use crate::clients::frontend::{Frontend, Request};
use crate::clients::proxy_calls::CallerQuestion;

impl Frontend {
    /// Returns the ticket with which a proxy will name the client of the running command. `None`: no proxy will.
    #[cold]
    pub(crate) fn ask_caller(&mut self, token: Token, command: u64) -> Option<u64> {
        if !self.proxies.noted.contains(&token) {
            return None;
        }
        if let Some(Request::AskCaller(open)) = self.requests.last()
            && (open.token, open.command) == (token, command)
        {
            return Some(open.ticket);
        }
        let ticket = self.proxies.new_ticket(wall_clock_micros());
        self.requests.push(Request::AskCaller(CallerQuestion { token, command, ticket }));
        Some(ticket)
    }

    pub(crate) fn send_caller_question(&mut self, question: CallerQuestion) {
        let CallerQuestion { token, command, ticket } = question;
        // After another command on the link, the proxy would name the wrong client.
        if self.clients.get(token).is_some_and(|session| session.commands == command) {
            self.proxies.outbox.push((token, Note::Caller(ticket).encode()));
            self.send_to_proxies();
        } else {
            self.monitor_lines.name(ticket, None);
        }
    }

    /// Empties the outbox of [`crate::clients::proxy_calls::ProxyCalls`].
    pub(crate) fn send_to_proxies(&mut self) {
        for (token, bytes) in std::mem::take(&mut self.proxies.outbox) {
            if let Some(output) = self.net.output(token) {
                output.buffer().extend_from_slice(&bytes);
                self.touch(token);
            }
        }
    }
}
