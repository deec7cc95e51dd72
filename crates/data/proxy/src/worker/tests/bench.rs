//! A worker, shards that the test speaks for, and clients: all on one thread, over loopback sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::access::AccessRules;
use base::routes::Routes;
use base::{ClusterId, ProxyId};
use net::Driver;
use transactions::message::{Numbered, Request, decode};
use wire::resp::request::{Progress, RequestLimits, RequestParser};
use wire::resp::response::encode_command;

use crate::conf::Conf;
use crate::hub::{Hub, View};
use crate::map::tests::routes;
use crate::prober::Prober;
use crate::settings::Settings;
use crate::worker::Worker;

/// No test that passes waits this long.
const DEADLINE: Duration = Duration::from_secs(30);

const BEHIND: &str = "-BEHIND this replica does not have yet what the client has seen\r\n";

/// What a shard answers to the words of a request; `None`: nothing yet.
type Answers = Box<dyn FnMut(&str) -> Option<String>>;

/// One connection of a proxy to a shard.
struct Link {
    stream: TcpStream,
    input: Vec<u8>,
    has_ended: bool,
    /// What its requests need (POLLUX READ).
    needed: u64,
    /// Its last request has no answer yet.
    is_waiting: bool,
}

pub(super) struct Shard {
    listener: TcpListener,
    links: Vec<Link>,
    pub(super) answers: Answers,
    /// Requests of clients, words with spaces between.
    pub(super) heard: Vec<String>,
    /// Those that say who the proxy is, and for whom it speaks.
    pub(super) greetings: Vec<String>,
    /// Connections that the proxy has closed.
    pub(super) left: usize,
    /// Its newest op, in epoch 1.
    pub(super) position: u64,
    /// Its reply to POLLUX MAP and POLLUX PROBE.
    pub(super) map: &'static str,
    /// It takes connections, and reads nothing.
    pub(super) is_frozen: bool,
    /// It refuses POLLUX POSITION, as a master without a lease does.
    pub(super) has_no_lease: bool,
}

impl Shard {
    fn new() -> Shard {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Shard {
            listener,
            links: Vec::new(),
            answers: Box::new(|_| Some("+OK\r\n".to_owned())),
            heard: Vec::new(),
            greetings: Vec::new(),
            left: 0,
            position: 0,
            map: "$-1\r\n",
            is_frozen: false,
            has_no_lease: false,
        }
    }

    fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    /// Reads what has come, and answers it.
    fn serve(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            stream.set_nonblocking(true).unwrap();
            self.links.push(Link {
                stream,
                input: Vec::new(),
                has_ended: false,
                needed: 0,
                is_waiting: false,
            });
        }
        for link in self.links.iter_mut().filter(|_| !self.is_frozen) {
            link.has_ended |= receive(&mut link.stream, &mut link.input);
            while let Some(words) = next_request(&mut link.input) {
                let reply = if words == "POLLUX POSITION" && self.has_no_lease {
                    Some("-CLUSTERDOWN this node answers for nobody at present\r\n".to_owned())
                } else if words == "POLLUX POSITION" {
                    // It cannot follow an answer that has not come.
                    (!link.is_waiting).then(|| format!("+1-{}\r\n", self.position))
                } else if words.starts_with("POLLUX MAP ") || words.starts_with("POLLUX PROBE ") {
                    (!link.is_waiting).then(|| self.map.to_owned())
                } else if words.starts_with("POLLUX NOTES")
                    || words == "POLLUX GROUPING"
                    || words.starts_with("POLLUX COUNTS ")
                {
                    // The reply of an older node, which must not end the link.
                    Some("-ERR a proxy says POLLUX SERVE and what goes with it\r\n".to_owned())
                } else if words.starts_with("POLLUX SCRIPT ") || words == "POLLUX REWIND" {
                    (self.answers)(&words)
                } else if let Some(lesson) = words.strip_prefix("POLLUX LEARN ") {
                    let (without_age, _) = lesson.rsplit_once(' ').unwrap();
                    self.heard.push(format!("LEARN {without_age}"));
                    Some("+OK\r\n".to_owned())
                } else if let Some(terms) = words.strip_prefix("POLLUX READ ") {
                    let opid = terms.split(['-', ' ']).nth(1).unwrap();
                    link.needed = opid.parse().unwrap();
                    self.greetings.push(words);
                    Some(format!("+1-{}\r\n", self.position))
                } else if words.starts_with("POLLUX HELLO ") {
                    self.greetings.push(words);
                    Some("*2\r\n$5\r\nepoch\r\n$1\r\n1\r\n".to_owned())
                } else if words.starts_with("POLLUX ") {
                    self.greetings.push(words);
                    // What follows a command that waits ends the wait.
                    let nothing = if link.is_waiting { "*-1\r\n" } else { "" };
                    Some(format!("{nothing}+OK\r\n"))
                } else {
                    let is_behind = link.needed > self.position;
                    let reply =
                        if is_behind { Some(BEHIND.to_owned()) } else { (self.answers)(&words) };
                    self.heard.push(words);
                    reply
                };
                link.is_waiting = reply.is_none();
                // The proxy may have gone by now.
                let _ = link.stream.write_all(reply.unwrap_or_default().as_bytes());
            }
        }
        let before = self.links.len();
        self.links.retain(|link| !link.has_ended);
        self.left += before - self.links.len();
    }

    /// Says something on every connection.
    pub(super) fn say(&mut self, text: &str) {
        for link in &mut self.links {
            link.stream.write_all(text.as_bytes()).unwrap();
        }
    }

    /// Breaks every connection.
    pub(super) fn hang_up(&mut self) {
        self.links.clear();
    }
}

/// Appends what has come; whether nothing more will.
fn receive(stream: &mut TcpStream, input: &mut Vec<u8>) -> bool {
    let mut chunk = [0; 4096];
    loop {
        match stream.read(&mut chunk) {
            Ok(0) => return true,
            Ok(count) => input.extend_from_slice(&chunk[..count]),
            Err(error) => return error.kind() != ErrorKind::WouldBlock,
        }
    }
}

/// A step of a transaction becomes `STEP <version of the routes> <number of commands>`.
fn next_request(input: &mut Vec<u8>) -> Option<String> {
    let mut parser = RequestParser::new();
    let Ok(Progress::Request { consumed }) = parser.parse(input, &RequestLimits::default()) else {
        return None;
    };
    let request: Vec<u8> = input.drain(..consumed).collect();
    let words: Vec<&[u8]> = parser.args().iter().map(|arg| arg.of(&request)).collect();
    if let [b"POLLUX", b"TRANSACTION", message] = words[..] {
        return Some(match decode::<Numbered<_>>(message).unwrap().message {
            Request::Step(step) => {
                format!("STEP {} {}", step.header.routes, step.work.commands.len())
            }
            _ => "END".to_owned(),
        });
    }
    Some(String::from_utf8(words.join(&b' ')).unwrap())
}

pub(super) struct Client {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Client {
    /// Sends commands, one a line.
    pub(super) fn send(&mut self, lines: &[&str]) {
        self.stream.write_all(&Client::encode(lines)).unwrap();
    }

    fn encode(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            encode_command(&mut bytes, &words);
        }
        bytes
    }
}

fn connect(worker: &Worker) -> Client {
    let [listener, _] = worker.endpoint.listeners();
    let listener = listener.unwrap();
    let stream = TcpStream::connect(worker.relay.net.local_address(listener).unwrap()).unwrap();
    stream.set_nonblocking(true).unwrap();
    Client { stream, input: Vec::new() }
}

fn settings(params: &[(&str, &str)], threads: usize) -> Arc<Settings> {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let mut order = crate::settings::plain_order(params.iter().map(own).collect());
    order.settings = 1;
    order.params.insert("proxy-threads".to_owned(), threads.to_string());
    let (settings, problems) = Settings::of(&order);
    assert!(problems.is_empty(), "{problems:?}");
    Arc::new(settings)
}

/// Everything together.
pub(super) struct Bench {
    pub(super) worker: Worker,
    /// More threads of the same proxy.
    pub(super) others: Vec<Worker>,
    pub(super) hub: Arc<Hub>,
    pub(super) shards: Vec<Shard>,
    pub(super) routes: Routes,
    /// It acts only in [`Bench::pass_seconds_until`].
    prober: Prober,
}

impl Bench {
    /// Three shards: the slots of a, b and c are in shards 2, 0 and 1. Their replicas are 5, 3 and 4.
    pub(super) fn new(params: &[(&str, &str)]) -> Bench {
        Bench::with_threads(params, 1)
    }

    /// The same with so many threads.
    pub(super) fn with_threads(params: &[(&str, &str)], threads: usize) -> Bench {
        let shards: Vec<Shard> = (0..6).map(|_| Shard::new()).collect();
        let mut routes = routes(3);
        for (number, route) in routes.shards.iter_mut().enumerate() {
            route.master.as_mut().unwrap().address = shards[number].address();
            route.replicas[0].address = shards[number + 3].address();
        }
        let hub = Arc::new(Hub::new(View {
            routes: Arc::new(routes.clone()),
            settings: settings(params, threads),
            ..View::without_orders()
        }));
        let conf = Conf {
            cluster: ClusterId(1),
            proxy: ProxyId(1),
            secret: b"secret".to_vec(),
            host: "here".to_owned(),
            nodes: "nodes".into(),
            credentials: None,
        };
        let conf = Arc::new(conf);
        let add_worker = |_| {
            let net = Driver::new().unwrap();
            let number = hub.add_worker(net.wake_handle());
            let mut worker = Worker::new(net, number, Arc::clone(&conf), Arc::clone(&hub));
            worker.turn().unwrap();
            worker
        };
        let mut workers: Vec<Worker> = (0..threads).map(add_worker).collect();
        let others = workers.split_off(1);
        let worker = workers.remove(0);
        let prober = Prober::new(conf, Arc::clone(&hub)).unwrap();
        Bench { worker, others, hub, shards, routes, prober }
    }

    pub(super) fn connect(&self) -> Client {
        connect(&self.worker)
    }

    /// A client of the second thread.
    pub(super) fn connect_to_other(&self) -> Client {
        connect(&self.others[0])
    }

    /// Gives everybody a turn.
    pub(super) fn turn(&mut self) {
        self.shards.iter_mut().for_each(Shard::serve);
        if !self.others.is_empty() {
            // No thread waits while another one has something to do.
            self.hub.change(|_| {});
        }
        self.worker.turn().unwrap();
        self.others.iter_mut().for_each(|worker| worker.turn().unwrap());
        self.shards.iter_mut().for_each(Shard::serve);
    }

    /// The address that the worker reports to the agent.
    pub(super) fn listens(&self) -> Option<SocketAddr> {
        self.worker.endpoint.address(&self.worker.relay.net, &self.worker.relay.env)
    }

    /// Puts the clock of the worker forward.
    pub(super) fn skip(&self, ms: u64) {
        self.hub.skipped_ms.fetch_add(ms, Ordering::Relaxed);
    }

    pub(super) fn until(&mut self, what: &str, mut is_so: impl FnMut(&mut Bench) -> bool) {
        let begun = Instant::now();
        while !is_so(self) {
            assert!(begun.elapsed() < DEADLINE, "not seen: {what}");
            self.turn();
        }
    }

    /// As [`Bench::until`]; each turn takes a second, and the prober takes part.
    pub(super) fn pass_seconds_until(&mut self, what: &str, is_so: impl Fn(&Bench) -> bool) {
        self.until(what, |bench| {
            is_so(bench) || {
                bench.skip(1000);
                bench.prober.turn().unwrap();
                false
            }
        });
    }

    /// Waits until the proxy has closed the connection, without another word.
    pub(super) fn expect_end(&mut self, client: &mut Client) {
        self.until("the end", |_| receive(&mut client.stream, &mut client.input));
        assert_eq!(String::from_utf8_lossy(&client.input), "");
    }

    /// As [`Client::send`], for more than the sockets hold.
    pub(super) fn send_all(&mut self, client: &mut Client, lines: &[&str]) {
        let (bytes, mut sent) = (Client::encode(lines), 0);
        self.until("everything is sent", |_| {
            match client.stream.write(&bytes[sent..]) {
                Ok(count) => sent += count,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            sent == bytes.len()
        });
    }

    /// Waits until the client has heard exactly this.
    pub(super) fn expect(&mut self, client: &mut Client, text: &str) {
        self.until(text, |_| {
            receive(&mut client.stream, &mut client.input);
            let heard = String::from_utf8_lossy(&client.input);
            assert!(text.starts_with(&*heard), "{heard:?} instead of {text:?}");
            heard == text
        });
        client.input.clear();
    }

    /// What the client hears until it `is_whole`.
    pub(super) fn read(&mut self, client: &mut Client, is_whole: impl Fn(&str) -> bool) -> String {
        self.until("a whole reply", |_| {
            receive(&mut client.stream, &mut client.input);
            is_whole(&String::from_utf8_lossy(&client.input))
        });
        String::from_utf8(std::mem::take(&mut client.input)).unwrap()
    }

    pub(super) fn answers(
        &mut self,
        shard: usize,
        answers: impl FnMut(&str) -> Option<String> + 'static,
    ) {
        self.shards[shard].answers = Box::new(answers);
    }

    pub(super) fn heard(&self, shard: usize) -> Vec<String> {
        self.shards[shard].heard.clone()
    }

    /// Tells the workers new settings.
    pub(super) fn change_settings(&mut self, params: &[(&str, &str)], threads: usize) {
        let settings = settings(params, threads);
        self.hub.change(|view| view.settings = settings);
    }

    /// Tells the workers new access rules.
    pub(super) fn change_access(&mut self, rules: &AccessRules) {
        let access = Arc::new(self.hub.view().access.renewed(rules));
        self.hub.change(|view| view.access = access);
    }

    /// Tells the workers new routes.
    pub(super) fn change_routes(&mut self, change: impl FnOnce(&mut Routes)) {
        self.routes.version += 1;
        change(&mut self.routes);
        let routes = Arc::new(self.routes.clone());
        self.hub.change(|view| view.routes = routes);
    }
}
