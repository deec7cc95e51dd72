//! Links from this node to the other nodes of the instance. They carry the messages published on this node, and
//! requests that go to several nodes at once. `docs/internals/design/cluster.md` describes how messages are routed.
//!
//! ```text
//!   executor --[ Mail ]--> bus thread --link--> node address of each node that is to hear something
//!      ^                       |
//!      '-------- Wake ---------'    all nodes know that clients listen here; a question is answered
//! ```
//!
//! A link carries `POLLUX LISTENS` once a second, `POLLUX PUBLISH`, and the questions for a cut. A node that is silent for 10 s gets
//! a new link, and only the newest link from a node counts. Up to 32 MiB wait for each node.
//!
//! Invariants
//! - The executor never waits here. What a node does not take in time is dropped, and counted.
//! - Whatever is for a node reaches it in the order in which it was said.
//! - A link is made when there is something to say, and closed when there has been nothing for a while.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use base::routes::{NodeRoute, Routes};
use base::{Epoch, NodeId, ShardId};
use net::{Backend, CloseReason, Driver, Event, Output, TcpOptions, Token, Wake};
use protocol::Verb;
use tracing::{debug, warn};
use trust::Name;
use wire::resp::response::{Response, encode_command};

use crate::handshake::Identity;
use crate::link::{DIAL_TIMEOUT, LinkError, lock};
use crate::protocol::{check_greeting, take_answer, write_command};

/// Bytes of messages that may wait for the thread, and for each node. One that comes when there are more is dropped.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// What a message takes besides its channel and its text, about (bytes).
const MESSAGE_BYTES: usize = 128;
/// Between two looks at all links.
const TICK: Duration = Duration::from_millis(100);
/// Between two attempts to reach a node.
const RETRY: Duration = Duration::from_millis(250);
/// Each node with a link is asked for an answer so often.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The link of a node that answers nothing for so long is made again.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// A link that has carried no message for so long is closed, unless clients listen here.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Nodes that have not answered by then are not waited for.
const ANNOUNCEMENT_MAX: Duration = Duration::from_secs(1);

/// Which subscribers of a node are to hear a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Audience {
    Everybody,
    /// Those that came without a proxy.
    Direct,
    /// All others.
    Proxied,
}

impl Audience {
    /// As it is said to a node.
    fn word(self) -> &'static [u8] {
        match self {
            Audience::Everybody => b"ALL",
            Audience::Direct => b"DIRECT",
            Audience::Proxied => b"PROXIED",
        }
    }

    pub fn parse(word: &[u8]) -> Option<Audience> {
        let all = [Audience::Everybody, Audience::Direct, Audience::Proxied];
        all.into_iter().find(|one| one.word() == word)
    }
}

/// A message, and the nodes that are to deliver it.
#[derive(Debug)]
pub struct Message {
    pub to: Vec<(NodeId, Audience)>,
    /// Version of the routes by which these nodes were chosen.
    pub version: u64,
    pub channel: Box<[u8]>,
    pub text: Box<[u8]>,
}

impl Message {
    fn bytes(&self) -> usize {
        self.channel.len() + self.text.len() + MESSAGE_BYTES
    }
}

/// What has become of messages for other nodes. One for three nodes counts three times.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BusCounts {
    pub sent: u64,
    /// The node could not be reached, or was too slow.
    pub dropped: u64,
}

/// What each of these nodes is asked, as words behind `POLLUX`.
pub type Questions = Vec<(NodeId, Vec<Vec<u8>>)>;

/// What has become of the newest questions.
#[derive(Clone, PartialEq, Debug)]
pub enum Answers {
    /// Those of all nodes, in the order in which they came.
    All(Vec<Response>),
    /// A node has refused, or cannot be reached.
    Missing,
}

/// What the executor has said and the thread has not read yet.
#[derive(Debug, Default)]
struct Mail {
    routes: Option<Routes>,
    /// Whether clients listen here, and the number of this announcement.
    listens: Option<(bool, u64)>,
    messages: Vec<Message>,
    /// Of `messages`.
    bytes: usize,
    /// The newest ones, and their number.
    questions: Option<(u64, Questions)>,
    /// The thread was woken for it.
    is_called: bool,
}

#[derive(Debug, Default)]
struct Shared {
    mail: Mutex<Mail>,
    is_stopped: AtomicBool,
    /// Number of the newest announcement of which all nodes know that have answered in time.
    announced: AtomicU64,
    /// To the questions of that number.
    answers: Mutex<Option<(u64, Answers)>>,
    sent: AtomicU64,
    dropped: AtomicU64,
}

/// The executor's handle of the thread. Dropping it ends the thread and its links.
#[derive(Debug)]
pub struct Bus {
    shared: Arc<Shared>,
    wake: Wake,
    /// Number of the newest announcement.
    announcement: u64,
    /// Number of the newest questions.
    question: u64,
}

impl Bus {
    /// A bus that knows no other node yet. `executor` is woken when an announcement has ended, and when questions are answered.
    pub fn start(identity: Identity, executor: Wake) -> io::Result<Bus> {
        let net = Driver::with(Backend::Epoll)?;
        let (wake, shared) = (net.wake_handle(), Arc::new(Shared::default()));
        let worker = Worker {
            shared: Arc::clone(&shared),
            identity,
            executor,
            net,
            nodes: BTreeMap::new(),
            listens: false,
            announcement: None,
            asked: None,
            look_at: Instant::now(),
        };
        thread::Builder::new().name("bus".to_owned()).spawn(move || worker.run())?;
        Ok(Bus { shared, wake, announcement: 0, question: 0 })
    }

    /// Where the other nodes are.
    pub fn set_routes(&self, routes: &Routes) {
        let routes = routes.clone();
        self.write(|mail| mail.routes = Some(routes));
    }

    /// Tells all nodes whether clients listen here that came without a proxy.
    pub fn announce(&mut self, listens: bool) {
        self.announcement += 1;
        let news = (listens, self.announcement);
        self.write(|mail| mail.listens = Some(news));
    }

    /// Whether all nodes know of the newest announcement, except those that do not answer.
    pub fn is_announced(&self) -> bool {
        self.shared.announced.load(Ordering::Acquire) >= self.announcement
    }

    pub fn send(&self, message: Message) {
        self.write(|mail| {
            if mail.bytes > WAITING_BYTES_MAX {
                self.shared.dropped.fetch_add(message.to.len() as u64, Ordering::Relaxed);
                return;
            }
            mail.bytes += message.bytes();
            mail.messages.push(message);
        });
    }

    /// Asks nodes something. Nobody waits any more for what was asked before.
    pub fn ask(&mut self, questions: Questions) {
        self.question += 1;
        let questions = (self.question, questions);
        self.write(|mail| mail.questions = Some(questions));
    }

    /// What has become of the newest questions, once; `None`: they are not answered yet.
    pub fn take_answers(&self) -> Option<Answers> {
        let is_newest = |(number, _): &mut (u64, Answers)| *number == self.question;
        lock(&self.shared.answers).take_if(is_newest).map(|(_, answers)| answers)
    }

    pub fn counts(&self) -> BusCounts {
        BusCounts {
            sent: self.shared.sent.load(Ordering::Relaxed),
            dropped: self.shared.dropped.load(Ordering::Relaxed),
        }
    }

    fn write(&self, write: impl FnOnce(&mut Mail)) {
        let mut mail = lock(&self.shared.mail);
        write(&mut mail);
        let is_called = mem::replace(&mut mail.is_called, true);
        drop(mail);
        if !is_called && let Err(error) = self.wake.wake() {
            warn!(%error, "messages for other nodes wait");
        }
    }
}

impl Drop for Bus {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        // It fails only when the thread is gone.
        let _ = self.wake.wake();
    }
}

/// Another node of the instance.
#[derive(Debug)]
struct Remote {
    shard: ShardId,
    route: NodeRoute,
    link: Option<NodeLink>,
    /// No connection is tried before this.
    retry_at: Instant,
    /// It was not reached since the newest announcement began.
    has_failed: bool,
}

/// What a node has still to answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Due {
    Listens,
    /// One of the questions of that number.
    Question(u64),
}

/// Questions that are not all answered.
#[derive(Debug)]
struct Asked {
    number: u64,
    /// Nodes that have not answered.
    missing: usize,
    answers: Vec<Response>,
}

#[derive(Debug)]
struct NodeLink {
    token: Token,
    /// It has answered HELLO.
    is_greeted: bool,
    /// In the order in which it was said.
    due: VecDeque<Due>,
    /// What it was told and has not confirmed yet: whether clients listen here.
    told: VecDeque<bool>,
    /// The same, confirmed. `None`: it was told something else since.
    knows: Option<bool>,
    told_at: Instant,
    used_at: Instant,
    /// Messages since everything had left.
    unsent: u64,
}

/// What the thread runs.
struct Worker {
    shared: Arc<Shared>,
    identity: Identity,
    executor: Wake,
    net: Driver,
    nodes: BTreeMap<NodeId, Remote>,
    /// Clients listen here.
    listens: bool,
    /// Number of the announcement that nodes are being told, and until when they are waited for.
    announcement: Option<(u64, Instant)>,
    /// The newest questions, as long as somebody has to answer.
    asked: Option<Asked>,
    /// When all links are looked at next.
    look_at: Instant,
}

impl Worker {
    fn run(mut self) {
        let mut events = Vec::new();
        while !self.shared.is_stopped.load(Ordering::Acquire) {
            let patience = if self.is_at_rest() { None } else { Some(TICK) };
            if let Err(error) = self.net.wait(patience, &mut events) {
                warn!(%error, "messages do not reach other nodes");
                thread::sleep(TICK);
            }
            let now = Instant::now();
            for event in events.drain(..) {
                self.handle(event);
            }
            self.read_mail(now);
            if now >= self.look_at {
                self.look_at = now + TICK;
                self.look_after_links(now);
            }
            self.end_announcement(now);
            self.net.flush();
            drop(self.net.take_spent());
        }
    }

    /// Whether there is nothing to do before the executor says something.
    fn is_at_rest(&self) -> bool {
        let has_link = self.nodes.values().any(|remote| remote.link.is_some());
        self.announcement.is_none() && !self.listens && !has_link
    }

    fn read_mail(&mut self, now: Instant) {
        let mail = mem::take(&mut *lock(&self.shared.mail));
        if let Some(routes) = &mail.routes {
            self.follow_routes(routes, now);
        }
        if let Some((listens, number)) = mail.listens {
            (self.listens, self.look_at) = (listens, now);
            self.announcement = Some((number, now + ANNOUNCEMENT_MAX));
            for remote in self.nodes.values_mut() {
                (remote.retry_at, remote.has_failed) = (now, false);
            }
        }
        for message in &mail.messages {
            for (node, audience) in &message.to {
                let is_sent = self.pass_on(message, *node, *audience, now);
                let count = if is_sent { &self.shared.sent } else { &self.shared.dropped };
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
        if let Some((number, questions)) = mail.questions {
            self.ask(number, &questions, now);
        }
    }

    /// Leaves nodes that are gone, or are elsewhere now.
    fn follow_routes(&mut self, routes: &Routes, now: Instant) {
        let own = self.identity.owner.node;
        let mut former = mem::take(&mut self.nodes);
        for shard in &routes.shards {
            let nodes = shard.master.iter().chain(&shard.replicas);
            for route in nodes.filter(|route| route.node != own) {
                let is_same =
                    |remote: &Remote| remote.shard == shard.shard && remote.route == *route;
                let remote = match former.remove(&route.node) {
                    Some(remote) if is_same(&remote) => remote,
                    other => {
                        former.extend(other.map(|remote| (route.node, remote)));
                        let (shard, route) = (shard.shard, route.clone());
                        Remote { shard, route, link: None, retry_at: now, has_failed: false }
                    }
                };
                self.nodes.insert(route.node, remote);
            }
        }
        for link in former.into_values().filter_map(|remote| remote.link) {
            self.shared.dropped.fetch_add(link.unsent, Ordering::Relaxed);
            self.net.close(link.token);
        }
        self.look_at = now;
    }

    // --- links

    /// Begins a connection, and says who this node is and whether clients listen here.
    fn connect(&mut self, node: NodeId, now: Instant) {
        let Some(remote) = self.nodes.get_mut(&node) else { return };
        remote.retry_at = now + RETRY;
        let (address, options) = (remote.route.address, TcpOptions::default());
        let begun = match self.identity.connector() {
            None => self.net.connect(address, &options, DIAL_TIMEOUT),
            Some(tls) => {
                let name = Name::node(self.identity.owner.cluster, node).label();
                self.net.connect_tls(address, &options, DIAL_TIMEOUT, &tls, &name)
            }
        };
        let token = match begun {
            Ok(token) => token,
            Err(error) => {
                remote.has_failed = true;
                return debug!(%node, %error, "no link for messages");
            }
        };
        if let Some(output) = self.net.output(token) {
            write_command(output.chunk(), &self.identity.hello(remote.shard, Epoch(0)).words());
            output.release();
        }
        remote.link = Some(NodeLink {
            token,
            is_greeted: false,
            due: VecDeque::new(),
            told: VecDeque::new(),
            knows: None,
            told_at: now,
            used_at: now,
            unsent: 0,
        });
        self.tell(node, now);
    }

    /// Tells a node whether clients listen here. It answers, which shows that it is there.
    fn tell(&mut self, node: NodeId, now: Instant) {
        let link = self.nodes.get_mut(&node).and_then(|remote| remote.link.as_mut());
        let Some(link) = link else { return };
        if let Some(output) = self.net.output(link.token) {
            let listens: &[u8] = if self.listens { b"1" } else { b"0" };
            Verb::Listens.encode(output.chunk(), &[listens]);
            output.release();
        }
        link.knows = link.knows.filter(|known| *known == self.listens);
        link.due.push_back(Due::Listens);
        link.told.push_back(self.listens);
        link.told_at = now;
        self.net.expect_input(link.token, SILENCE_MAX);
    }

    /// Sends a message to a node. `false`: it cannot be reached, or takes too little.
    fn pass_on(
        &mut self,
        message: &Message,
        node: NodeId,
        audience: Audience,
        now: Instant,
    ) -> bool {
        let Some((link, output)) = self.link_to(node, now) else { return false };
        let version = message.version.to_string();
        let (channel, text) = (&*message.channel, &*message.text);
        Verb::Publish.encode(output.chunk(), &[audience.word(), version.as_bytes(), channel, text]);
        output.release();
        link.unsent += 1;
        true
    }

    /// The link to a node that is to hear something, and where to write; it is made if there is none. `None`: the node cannot be
    /// reached, or takes too little.
    fn link_to(&mut self, node: NodeId, now: Instant) -> Option<(&mut NodeLink, &mut Output)> {
        let remote = self.nodes.get(&node)?;
        if remote.link.is_none() && now >= remote.retry_at {
            self.connect(node, now);
        }
        let link = self.nodes.get_mut(&node)?.link.as_mut()?;
        if self.net.output_pending(link.token) > WAITING_BYTES_MAX {
            return None;
        }
        link.used_at = now;
        let output = self.net.output(link.token)?;
        Some((link, output))
    }

    // --- questions

    fn ask(&mut self, number: u64, questions: &Questions, now: Instant) {
        self.asked = Some(Asked { number, missing: questions.len(), answers: Vec::new() });
        for (node, words) in questions {
            let Some((link, output)) = self.link_to(*node, now) else {
                return self.end_questions(Answers::Missing);
            };
            let words = words.iter().map(Vec::as_slice);
            let words: Vec<&[u8]> = [Verb::COMMAND.as_bytes()].into_iter().chain(words).collect();
            encode_command(output.chunk(), &words);
            output.release();
            link.due.push_back(Due::Question(number));
            let token = link.token;
            self.net.expect_input(token, SILENCE_MAX);
        }
    }

    /// A node has answered one of the questions of that number; `None`: it refuses.
    fn take_answer(&mut self, number: u64, answer: Option<Response>) {
        let Some(asked) = self.asked.as_mut().filter(|asked| asked.number == number) else {
            return;
        };
        let Some(answer) = answer else { return self.end_questions(Answers::Missing) };
        asked.answers.push(answer);
        asked.missing -= 1;
        if asked.missing == 0 {
            let answers = std::mem::take(&mut asked.answers);
            self.end_questions(Answers::All(answers));
        }
    }

    fn end_questions(&mut self, answers: Answers) {
        let Some(Asked { number, .. }) = self.asked.take() else { return };
        *lock(&self.shared.answers) = Some((number, answers));
        if let Err(error) = self.executor.wake() {
            warn!(%error, "answers of other nodes wait");
        }
    }

    /// Makes the links that are missing, asks the nodes for an answer, and closes what nobody needs.
    fn look_after_links(&mut self, now: Instant) {
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        for node in nodes {
            let Some(remote) = self.nodes.get_mut(&node) else { continue };
            let is_due = self.listens && now >= remote.retry_at;
            let Some(link) = &mut remote.link else {
                if is_due {
                    self.connect(node, now);
                }
                continue;
            };
            if self.net.is_flushed(link.token) {
                link.unsent = 0;
            }
            let is_answered = link.told.is_empty();
            let is_told = link.told.back().copied().or(link.knows) == Some(self.listens);
            if !is_told || is_answered && now.duration_since(link.told_at) >= ASK_EVERY {
                self.tell(node, now);
            } else if !self.listens && is_answered && now.duration_since(link.used_at) >= IDLE_MAX {
                self.net.close(link.token);
                remote.link = None;
            }
        }
    }

    fn end_announcement(&mut self, now: Instant) {
        let Some((number, until)) = self.announcement else { return };
        let knows = |link: &NodeLink| link.knows == Some(self.listens);
        let is_done =
            |remote: &Remote| remote.has_failed || remote.link.as_ref().is_some_and(knows);
        // Nobody waits until the others know that clients listen no more.
        if self.listens && now < until && !self.nodes.values().all(is_done) {
            return;
        }
        self.announcement = None;
        self.shared.announced.store(number, Ordering::Release);
        if let Err(error) = self.executor.wake() {
            warn!(%error, "clients that subscribe wait");
        }
    }

    // --- what nodes say

    fn handle(&mut self, event: Event) {
        match event {
            Event::Received { token, .. } => {
                let mut input = self.net.take_input(token);
                let taken = self.take_answers(token, &mut input);
                self.net.put_input(token, input, 0);
                if let Err(error) = taken {
                    self.lose(token, &error);
                }
            }
            Event::Ended { token } => self.lose(token, &LinkError::Closed),
            Event::Closed { token, reason: CloseReason::Failed(error) } => {
                self.lose(token, &LinkError::Io(error));
            }
            Event::Closed { token, reason: CloseReason::Flushed } => {
                self.lose(token, &LinkError::Closed);
            }
            Event::Woken | Event::Accepted { .. } | Event::AcceptFailed { .. } => {}
        }
    }

    fn node_of(&self, token: Token) -> Option<NodeId> {
        let is_it = |link: &NodeLink| link.token == token;
        let mut nodes = self.nodes.iter();
        nodes.find(|(_, remote)| remote.link.as_ref().is_some_and(is_it)).map(|(node, _)| *node)
    }

    fn take_answers(&mut self, token: Token, input: &mut Vec<u8>) -> Result<(), LinkError> {
        let Some(node) = self.node_of(token) else { return Ok(()) };
        let link = self.nodes.get_mut(&node).and_then(|remote| remote.link.as_mut());
        let Some(link) = link else { return Ok(()) };
        let mut answers = Vec::new();
        loop {
            let is_asked = matches!(link.due.front(), Some(Due::Question(_)));
            let answer = match take_answer(input) {
                Ok(Some(answer)) => Some(answer),
                Ok(None) => break,
                Err(LinkError::Refused(_)) if link.is_greeted && is_asked => None,
                Err(error) => return Err(error),
            };
            if !link.is_greeted {
                check_greeting(answer.as_ref().unwrap_or(&Response::Null), node)?;
                link.is_greeted = true;
                continue;
            }
            match link.due.pop_front().ok_or(LinkError::Unexpected("nothing"))? {
                Due::Question(number) => answers.push((number, answer)),
                Due::Listens => {
                    let told = link.told.pop_front().expect("each stands in both queues");
                    // What it was told last decides.
                    if link.told.iter().all(|later| *later == told) {
                        link.knows = Some(told);
                    }
                }
            }
        }
        if !link.due.is_empty() {
            self.net.expect_input(token, SILENCE_MAX);
        }
        answers.into_iter().for_each(|(number, answer)| self.take_answer(number, answer));
        Ok(())
    }

    fn lose(&mut self, token: Token, error: &LinkError) {
        let Some(node) = self.node_of(token) else { return };
        let Some(remote) = self.nodes.get_mut(&node) else { return };
        remote.has_failed = true;
        let link = remote.link.take();
        let unsent = link.as_ref().map_or(0, |link| link.unsent);
        self.shared.dropped.fetch_add(unsent, Ordering::Relaxed);
        self.net.close(token);
        let newest = self.asked.as_ref().map(|asked| Due::Question(asked.number));
        if link.is_some_and(|link| link.due.iter().any(|due| Some(*due) == newest)) {
            self.end_questions(Answers::Missing);
        }
        debug!(%node, %error, unsent, "a link for messages is lost");
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{SocketAddr, TcpListener, TcpStream};

    use base::routes::ShardRoute;
    use base::{ClusterId, Incarnation, SlotSet};
    use binlog::Owner;
    use testkit::wait::{DEADLINE, until};
    use wire::resp::response::{ResponseLimits, decode};

    use super::*;

    const CLUSTER: ClusterId = ClusterId(0xc1);

    /// Node 1 of shard 0, which knows of node 2 of shard 1 at this address.
    fn start(address: SocketAddr) -> Bus {
        let (shard, node, incarnation) = (ShardId(0), NodeId(1), Incarnation(7));
        let owner = Owner { cluster: CLUSTER, shard, node, incarnation };
        let identity = Identity { owner, secret: b"secret".to_vec(), credentials: None };
        let bus = Bus::start(identity, Driver::new().unwrap().wake_handle()).unwrap();
        let (node, host) = (NodeId(2), "host".to_owned());
        let other = NodeRoute { node, incarnation, host, address, client: address };
        let (shard, slots) = (ShardId(1), SlotSet::all());
        let shard = ShardRoute { shard, slots, master: Some(other), replicas: Vec::new() };
        bus.set_routes(&Routes { version: 1, shards: vec![shard], ..Routes::default() });
        bus
    }

    fn message(audience: Audience, text: &[u8]) -> Message {
        let to = vec![(NodeId(2), audience)];
        Message { to, version: 9, channel: b"news".as_slice().into(), text: text.into() }
    }

    /// The words that come, up to the first one that is `last`.
    fn hear(socket: &mut TcpStream, last: &str) -> String {
        let end = format!("\r\n{last}\r\n");
        let (mut heard, mut byte) = (Vec::new(), [0]);
        while !heard.ends_with(end.as_bytes()) {
            socket.read_exact(&mut byte).unwrap();
            heard.push(byte[0]);
        }
        let text = String::from_utf8(heard).unwrap();
        let lines = text.split_terminator("\r\n");
        lines.filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_node_hears_everything_in_order_on_one_link() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut bus = start(listener.local_addr().unwrap());
        bus.send(message(Audience::Everybody, b"first"));
        bus.send(message(Audience::Direct, b"second"));
        let (mut socket, _) = listener.accept().unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let expect = format!(
            "POLLUX HELLO 1 {CLUSTER} shard-1 node-1 7 0 secret POLLUX LISTENS 0 \
             POLLUX PUBLISH ALL 9 news first POLLUX PUBLISH DIRECT 9 news second"
        );
        assert_eq!(hear(&mut socket, "second"), expect);
        bus.announce(true);
        assert_eq!(hear(&mut socket, "1"), "POLLUX LISTENS 1");
        socket.write_all(b"*2\r\n$4\r\nnode\r\n$6\r\nnode-2\r\n+OK\r\n+OK\r\n").unwrap();
        until("the node knows", || bus.is_announced());
        assert_eq!(bus.counts(), BusCounts { sent: 2, dropped: 0 });
        // The node leaves the instance.
        bus.set_routes(&Routes { version: 2, ..Routes::default() });
        until("the link is closed", || !matches!(socket.read(&mut [0; 64]), Ok(1..)));
    }

    #[test]
    fn what_a_silent_node_does_not_take_is_dropped() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let bus = start(silent.local_addr().unwrap());
        let text = vec![b'x'; 1 << 20];
        until("messages are dropped", || {
            bus.send(message(Audience::Direct, &text));
            bus.counts().dropped > 0
        });
    }

    /// Plays node 2 on one link: a question that is a number gets that as its answer, `END` ends the link, others are refused.
    fn play(listener: &TcpListener) {
        let (mut socket, _) = listener.accept().unwrap();
        let (mut input, mut chunk) = (Vec::new(), [0; 1024]);
        loop {
            let decoded = decode(&input, &ResponseLimits::default()).unwrap();
            let Some((Response::Array(words), length)) = decoded else {
                let count = socket.read(&mut chunk).unwrap();
                assert!(count > 0, "the link was closed");
                input.extend_from_slice(&chunk[..count]);
                continue;
            };
            input.drain(..length);
            let answer = match words[1].as_bytes().unwrap() {
                b"HELLO" => "*2\r\n$4\r\nnode\r\n$6\r\nnode-2\r\n".to_owned(),
                b"LISTENS" => "+OK\r\n".to_owned(),
                b"END" => return,
                number if number[0].is_ascii_digit() => {
                    format!(":{}\r\n", String::from_utf8_lossy(number))
                }
                _ => "-ERR no\r\n".to_owned(),
            };
            socket.write_all(answer.as_bytes()).unwrap();
        }
    }

    #[test]
    fn questions_are_answered_by_all_or_not_at_all() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut bus = start(listener.local_addr().unwrap());
        let player = thread::spawn(move || play(&listener));
        let mut ask = |words: &[&str]| {
            for word in words {
                bus.ask(vec![(NodeId(2), vec![word.as_bytes().to_vec()])]);
            }
            let mut answers = None;
            until("answers", || {
                answers = bus.take_answers();
                answers.is_some()
            });
            answers.unwrap()
        };
        let all = |number| Answers::All(vec![Response::Integer(number)]);
        assert_eq!(ask(&["7"]), all(7));
        assert_eq!(ask(&["no"]), Answers::Missing);
        assert_eq!(ask(&["1", "2"]), all(2), "only the newest question counts");
        assert_eq!(ask(&["END"]), Answers::Missing);
        player.join().unwrap();
    }

    #[test]
    fn audiences_have_words() {
        for audience in [Audience::Everybody, Audience::Direct, Audience::Proxied] {
            assert_eq!(Audience::parse(audience.word()), Some(audience));
        }
        assert_eq!(Audience::parse(b""), None);
    }
}
