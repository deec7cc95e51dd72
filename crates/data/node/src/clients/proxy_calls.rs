//! Calls from this node to proxies. Proxies have no links to each other, so a node relays their questions.
//!
//! ```text
//!   proxy or console --ASK--------> node --call--> joined proxies                      --ANSWER--> node --answers--> asker
//!   publisher        --DELIVERED--> node --call--> subscribers' links with new messages --ANSWER--> node --+OK------> publisher
//! ```
//!
//! Invariants
//! - Every call ends, after [`ANSWER_MS`] at the latest. No call waits for a proxy that has missed a deadline and stayed silent.
//! - A DELIVERED ends after all earlier DELIVERED, so a link needs only one call for the same messages.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::mem;

use base::{ProxyId, Tick};
use net::{Driver, Token};
use protocol::proxied::{ANSWER_MS, Census, ConnectionCounts, Note};
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::clients::parked_links::ParkedLinks;

/// A proxy that has not repeated JOIN for this long (ms) is forgotten.
const MEMBER_MS: u64 = 10_000;
/// The most proxies whose counts are remembered. The oldest proxy is forgotten first.
const COUNTED_PROXIES_MAX: usize = 4096;
/// With this many open calls, a new call ends at once.
const CALLS_MAX: usize = 1 << 16;
/// The most bytes of answers that all open calls hold.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A link with more unsent bytes gets no call and no answers.
const UNSENT_BYTES_MAX: usize = 64 << 20;

/// Who waits for a call. This decides the form of the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Asker {
    Proxy { tag: u64 },
    Console,
    Publisher,
}

#[derive(Debug)]
struct Call {
    from: Token,
    asker: Asker,
    begun: Tick,
    awaited: HashMap<Token, ProxyId>,
    is_complete: bool,
    text: Vec<u8>,
}

#[derive(Debug)]
struct Member {
    token: Token,
    census: Census,
    heard: Tick,
}

/// A request to name the client of a command. The executor sends the note after the command's reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallerQuestion {
    pub(crate) token: Token,
    /// The link's count of commands, which identifies the command.
    pub(crate) command: u64,
    pub(crate) ticket: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ProxyCalls {
    /// The links that have sent NOTES.
    pub(crate) noted: HashSet<Token>,
    /// The links that many clients share, each with the content of its next [`Note::Skipped`].
    pub(crate) shared: HashMap<Token, Vec<u8>>,
    /// The links that have sent CONFIRM.
    pub(crate) confirming: HashMap<Token, ProxyId>,
    /// The confirming links that have got a message since their last call.
    unconfirmed: HashMap<Token, ProxyId>,
    /// How many messages confirming links have got.
    pub(crate) messages: u64,
    pub(crate) parked: ParkedLinks,
    members: BTreeMap<ProxyId, Member>,
    /// The start time and the latest counts of each proxy's process.
    counts: BTreeMap<ProxyId, (u64, ConnectionCounts)>,
    /// Proxies that have missed a deadline, and have not answered since.
    late: BTreeSet<ProxyId>,
    calls: BTreeMap<u64, Call>,
    /// The numbers of the open calls of publishers, oldest first.
    receipts: VecDeque<u64>,
    last_number: u64,
    last_ticket: u64,
    answer_bytes: usize,
    /// Notes and replies that the frontend must send now.
    pub(crate) outbox: Vec<(Token, Vec<u8>)>,
}

impl ProxyCalls {
    /// Tickets follow the wall clock, so an answer that a proxy repeats at the next master matches no ticket there.
    pub(crate) fn new_ticket(&mut self, wall_clock_us: u64) -> u64 {
        self.last_ticket = wall_clock_us.max(self.last_ticket + 1);
        self.last_ticket
    }

    /// The number of proxies that have joined, each with a link that serves no client.
    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Adds or renews a proxy, which gets the census of the others. All members learn of a new member at once.
    pub(crate) fn join(&mut self, proxy: ProxyId, token: Token, census: Census, now: Tick) {
        self.late.remove(&proxy);
        let is_new = self.members.insert(proxy, Member { token, census, heard: now }).is_none();
        for member in self.members.values().filter(|member| is_new || member.token == token) {
            let others = self.members.values().filter(|other| other.token != member.token);
            let others = others.fold(Census::default(), |sum, other| sum + other.census);
            self.outbox.push((member.token, Note::Others(others).encode()));
        }
    }

    /// Notes the counts of a proxy's process. Returns their growth since its last report.
    pub(crate) fn note_counts(
        &mut self,
        proxy: ProxyId,
        started: u64,
        counts: ConnectionCounts,
    ) -> ConnectionCounts {
        let former = self.counts.insert(proxy, (started, counts));
        let (_, former) = former.filter(|(at, _)| *at == started).unwrap_or_default();
        if self.counts.len() > COUNTED_PROXIES_MAX {
            self.counts.pop_first();
        }
        std::array::from_fn(|at| counts[at].saturating_sub(former[at]))
    }

    /// Calls the `target`, or else all members except the asker. The clients of a target that has left may be at any member.
    pub(crate) fn ask(
        &mut self,
        net: &Driver,
        (from, asker): (Token, Asker),
        target: Option<ProxyId>,
        words: Vec<Vec<u8>>,
        now: Tick,
    ) {
        let target = target.filter(|target| self.members.contains_key(target));
        let members = self.members.iter().map(|(proxy, member)| (member.token, *proxy));
        let is_meant = |(token, proxy): &(Token, ProxyId)| {
            *token != from && target.is_none_or(|target| target == *proxy)
        };
        self.begin(net, (from, asker), members.filter(is_meant).collect(), words, now);
    }

    /// Notes that a link has got a published message.
    #[inline]
    pub(crate) fn note_message(&mut self, token: Token) {
        if let Some(proxy) = self.confirming.get(&token) {
            self.unconfirmed.insert(token, *proxy);
            self.messages += 1;
        }
    }

    /// Replies to `from` when proxies have read all messages that confirming links have got so far.
    pub(crate) fn await_receipts(&mut self, net: &Driver, from: Token, now: Tick) {
        let links = mem::take(&mut self.unconfirmed);
        self.begin(net, (from, Asker::Publisher), links, Vec::new(), now);
    }

    /// Gives the link `token` the messages and open calls of a client's parked link. Returns that parked link.
    pub(crate) fn resume(&mut self, client: u64, token: Token, proxy: ProxyId) -> Option<Token> {
        let (former, messages) = self.parked.take(client)?;
        self.parked.remove(token);
        self.outbox.push((token, messages));
        if self.unconfirmed.remove(&former).is_some() {
            self.unconfirmed.insert(token, proxy);
        }
        for (&number, call) in self.calls.iter_mut().filter(|it| it.1.asker == Asker::Publisher) {
            if call.awaited.remove(&former).is_some() || call.awaited.contains_key(&token) {
                call.awaited.insert(token, proxy);
                self.outbox.push((token, Note::Call { number, words: Vec::new() }.encode()));
            }
        }
        Some(former)
    }

    fn begin(
        &mut self,
        net: &Driver,
        (from, asker): (Token, Asker),
        mut awaited: HashMap<Token, ProxyId>,
        words: Vec<Vec<u8>>,
        now: Tick,
    ) {
        self.last_number += 1;
        let (number, count) = (self.last_number, awaited.len());
        let has_room = |token: Token| net.output_pending(token) <= UNSENT_BYTES_MAX;
        let is_admitted = self.calls.len() < CALLS_MAX && has_room(from);
        awaited.retain(|token, _| is_admitted && has_room(*token));
        let note = Note::Call { number, words }.encode();
        let called = awaited.keys().filter(|token| !self.parked.has(**token));
        self.outbox.extend(called.map(|token| (*token, note.clone())));
        awaited.retain(|_, proxy| !self.late.contains(proxy));
        let is_complete = awaited.len() == count;
        let call = Call { from, asker, begun: now, awaited, is_complete, text: Vec::new() };
        if !is_admitted {
            return self.reply(call);
        }
        self.calls.insert(number, call);
        if asker == Asker::Publisher {
            self.receipts.push_back(number);
        }
        self.end_if_answered(number);
    }

    pub(crate) fn answer(&mut self, proxy: ProxyId, token: Token, number: u64, text: &[u8]) {
        self.late.remove(&proxy);
        let Some(call) = self.calls.get_mut(&number) else { return };
        if call.awaited.remove(&token).is_none() {
            return;
        }
        if self.answer_bytes + text.len() <= ANSWER_BYTES_MAX {
            self.answer_bytes += text.len();
            call.text.extend_from_slice(text);
        } else {
            call.is_complete = false;
        }
        self.end_if_answered(number);
    }

    fn end_if_answered(&mut self, number: u64) {
        let is_answered = |call: &Call| call.awaited.is_empty();
        let Some(call) = self.calls.get(&number).filter(|call| is_answered(call)) else { return };
        if call.asker != Asker::Publisher {
            return self.end(number);
        }
        while let Some(oldest) = self.receipts.pop_front_if(|at| is_answered(&self.calls[at])) {
            self.end(oldest);
        }
    }

    fn end(&mut self, number: u64) {
        let call = self.calls.remove(&number).expect("a call ends once");
        self.answer_bytes -= call.text.len();
        self.reply(call);
    }

    fn reply(&mut self, Call { from, asker, is_complete, text, .. }: Call) {
        let mut bytes = Vec::new();
        match asker {
            Asker::Proxy { tag } => bytes = Note::Answers { tag, is_complete, text }.encode(),
            Asker::Console => ReplyWriter::new(&mut bytes, Protocol::Resp2).bulk(&text),
            Asker::Publisher => ReplyWriter::new(&mut bytes, Protocol::Resp2).ok(),
        }
        self.outbox.push((from, bytes));
    }

    /// Forgets a link of a proxy. Calls stop waiting for that link.
    pub(crate) fn forget(&mut self, token: Token) {
        self.noted.remove(&token);
        self.shared.remove(&token);
        self.parked.remove(token);
        self.unconfirmed.remove(&token);
        let count = self.members.len();
        self.members.retain(|_, member| member.token != token);
        if self.confirming.remove(&token).is_none() && self.members.len() == count {
            return;
        }
        let mut affected = Vec::new();
        for (number, call) in &mut self.calls {
            if call.awaited.remove(&token).is_some() {
                call.is_complete = false;
                affected.push(*number);
            }
        }
        affected.into_iter().for_each(|number| self.end_if_answered(number));
    }

    /// Ends overdue calls, and forgets silent members.
    pub(crate) fn expire(&mut self, now: Tick) {
        self.members.retain(|_, member| now.ms_since(member.heard) <= MEMBER_MS);
        while let Some((&number, call)) = self.calls.iter_mut().next()
            && now.ms_since(call.begun) > ANSWER_MS
        {
            call.is_complete = false;
            self.late.extend(call.awaited.drain().map(|(_, proxy)| proxy));
            self.end_if_answered(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn links() -> (Driver, [Token; 3]) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut net = Driver::new().unwrap();
        let tokens = [(); 3].map(|()| {
            let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            net.adopt(socket, &net::TcpOptions::default()).unwrap()
        });
        (net, tokens)
    }

    fn recipients(calls: &mut ProxyCalls) -> Vec<Token> {
        calls.outbox.drain(..).map(|(token, _)| token).collect()
    }

    #[test]
    fn the_next_link_gets_all_parked_messages_or_none() {
        let (net, [publisher, former, next]) = links();
        let mut calls = ProxyCalls::default();
        calls.confirming.insert(former, ProxyId(1));
        calls.parked.park(former, Some(7));
        calls.note_message(former);
        calls.parked.keep(former, |kept| kept.push(b'a'));
        calls.await_receipts(&net, publisher, Tick(0));
        assert_eq!(calls.resume(8, next, ProxyId(2)), None);
        assert_eq!(calls.resume(7, next, ProxyId(2)), Some(former));
        calls.forget(former);
        let call = Note::Call { number: 1, words: Vec::new() }.encode();
        assert_eq!(calls.outbox, [(next, b"a".to_vec()), (next, call)]);

        calls.parked.park(next, Some(7));
        calls.parked.keep(next, |kept| *kept = vec![0; 65 << 20]);
        assert_eq!(calls.resume(7, former, ProxyId(3)), None);
    }

    #[test]
    fn a_connection_counts_once_through_repeated_reports_and_restarts() {
        let mut calls = ProxyCalls::default();
        for (proxy, started, count, growth) in
            [(1, 1, 5, 5), (1, 1, 5, 0), (2, 1, 3, 3), (1, 1, 7, 2), (1, 2, 1, 1)]
        {
            assert_eq!(calls.note_counts(ProxyId(proxy), started, [count; 4]), [growth; 4]);
        }
    }

    #[test]
    fn a_silent_proxy_delays_only_the_first_call() {
        let ((net, tokens), mut calls) = (links(), ProxyCalls::default());
        for (proxy, token) in (0..).zip(tokens) {
            calls.join(ProxyId(proxy), token, Census::default(), Tick(0));
        }
        let ask = |calls: &mut ProxyCalls, tag| {
            calls.ask(&net, (tokens[0], Asker::Proxy { tag }), None, Vec::new(), Tick(0));
            calls.outbox.clear();
            calls.answer(ProxyId(1), tokens[1], tag, b"a");
        };
        let answers = |tag, is_complete, text: &str| {
            [(tokens[0], Note::Answers { tag, is_complete, text: text.into() }.encode())]
        };
        ask(&mut calls, 1);
        assert_eq!(calls.outbox, []);
        calls.expire(Tick(0).plus_ms(ANSWER_MS + 1));
        assert_eq!(calls.outbox, answers(1, false, "a"));
        ask(&mut calls, 2);
        assert_eq!(calls.outbox, answers(2, false, "a"));
        calls.answer(ProxyId(2), tokens[2], 1, b"late");
        ask(&mut calls, 3);
        calls.answer(ProxyId(2), tokens[2], 3, b"b");
        assert_eq!(calls.outbox, answers(3, true, "ab"));
        assert_eq!((calls.calls.len(), calls.answer_bytes), (0, 0));
    }

    #[test]
    fn publishers_share_a_receipt_and_do_not_wait_for_a_closed_link() {
        let ((net, [subscriber, first, second]), mut calls) = (links(), ProxyCalls::default());
        calls.confirming.insert(subscriber, ProxyId(1));
        for is_closed in [false, true] {
            calls.note_message(subscriber);
            calls.await_receipts(&net, first, Tick(0));
            calls.await_receipts(&net, second, Tick(0));
            assert_eq!(recipients(&mut calls), [subscriber]);
            match is_closed {
                false => calls.answer(ProxyId(1), subscriber, 1, b""),
                true => calls.forget(subscriber),
            }
            assert_eq!(recipients(&mut calls), [first, second]);
        }
    }
}
