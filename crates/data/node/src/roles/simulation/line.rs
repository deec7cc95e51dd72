//! The network of the simulation: what a replica and its master say to each other, byte by byte, as far as the test lets it.

use std::sync::Arc;

use protocol::handshake::{Hello, Peer};
use replication::link::{LinkError, LinkWorker};
use replication::replicas::Replica;
use replication::sender::{ReplicationStream, Sender, Sources};
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::{Response, ResponseLimits, decode, encode_command};

use super::super::*;
use super::host::{Host, address};
use crate::execution::command::internal::greet;
use crate::executor::turn::Executor;

/// A link and, while there is one, its connection.
#[derive(Debug)]
pub(super) struct Line {
    worker: LinkWorker,
    pub(super) connection: Option<Connection>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) master: u32,
    peer: Option<Hello>,
    sending: Option<Sending>,
    /// On the way to the replica.
    pub(super) bytes: Vec<u8>,
    /// The master's end is closed.
    is_closed: bool,
}

/// What the master's threads are in a process.
#[derive(Debug)]
struct Sending {
    sender: Sender<Vec<u8>>,
    stream: Option<ReplicationStream>,
    replica: Arc<Replica>,
    /// A snapshot comes first.
    is_full: bool,
}

impl Line {
    pub(super) fn new(worker: LinkWorker) -> Line {
        Line { worker, connection: None }
    }

    /// The node address that the replica dials.
    pub(super) fn master(&self) -> u32 {
        u32::from(self.worker.address().port())
    }

    /// Connects, and says what comes first.
    pub(super) fn dial(&mut self, master: &mut Host) {
        let mut output = Vec::new();
        self.worker.protocol.begin(&mut output);
        let mut connection = Connection::to(master);
        connection.hear(master, &output);
        self.connection = Some(connection);
    }

    /// Whether the executor has taken enough for more to come.
    pub(super) fn has_room(&self) -> bool {
        self.worker.has_room()
    }

    /// Brings up to `count` bytes to the replica; `false` when the connection is over.
    pub(super) fn deliver(&mut self, master: Option<&mut Host>, count: usize) -> bool {
        let Some(connection) = &mut self.connection else { return false };
        let count = count.min(connection.bytes.len());
        if count == 0 {
            if connection.is_closed {
                self.cut();
            }
            return self.connection.is_some();
        }
        let arrived: Vec<u8> = connection.bytes.drain(..count).collect();
        let mut output = Vec::new();
        let protocol = &mut self.worker.protocol;
        let heard = protocol
            .read_from(&mut arrived.as_slice())
            .and_then(|()| protocol.advance(&mut output));
        if let Err(error) = heard {
            self.end(&error);
            return false;
        }
        if protocol.is_over() {
            self.connection = None;
            return false;
        }
        match master {
            Some(master) if !output.is_empty() => connection.hear(master, &output),
            _ => {}
        }
        true
    }

    /// The connection breaks: what is on the way is lost.
    pub(super) fn cut(&mut self) {
        self.end(&LinkError::Closed);
    }

    fn end(&mut self, error: &LinkError) {
        self.connection = None;
        // A link that is given up has nobody to tell.
        let _ = self.worker.protocol.report_down(error);
    }

    /// Whether the node still wants this link.
    pub(super) fn is_wanted(&self) -> bool {
        self.worker.is_wanted()
    }

    /// Brings an acknowledgement to the master.
    pub(super) fn acknowledge(&self) {
        let sending = self.connection.as_ref().and_then(|connection| connection.sending.as_ref());
        if let Some(Sending { replica, .. }) = sending {
            replica.acknowledge(self.worker.ack());
        }
    }
}

/// What somebody hears who says this to a node, before anything else.
pub(super) fn knock(host: &mut Host, hello: &Hello) -> String {
    let mut output = Vec::new();
    let words = hello.words();
    encode_command(&mut output, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let mut connection = Connection::to(host);
    connection.hear(host, &output);
    String::from_utf8(connection.bytes).unwrap()
}

impl Connection {
    fn to(master: &Host) -> Connection {
        let master = master.number;
        Connection { master, peer: None, sending: None, bytes: Vec::new(), is_closed: false }
    }

    /// The master sends what it has.
    pub(super) fn send(&mut self, master: &mut Host) {
        let Some(Sending { sender, stream, replica, is_full }) = &mut self.sending else {
            return;
        };
        // Its thread would wait for one.
        if std::mem::take(is_full) && master.is_complete() && !master.has_checkpoint() {
            master.make_checkpoint().unwrap();
        }
        master.settle();
        let sent = loop {
            if !replica.is_connected() {
                break Ok(false);
            }
            let there = sender.output.len();
            let sent = match stream {
                None => sender.begin().map(|begun| {
                    *stream = Some(begun);
                    true
                }),
                Some(stream) => sender.step(stream),
            };
            match sent {
                Ok(true) if sender.output.len() > there => {}
                other => break other,
            }
        };
        self.bytes.append(&mut sender.output);
        if !matches!(sent, Ok(true)) {
            replica.close();
            self.sending = None;
            self.is_closed = true;
        }
    }

    /// What `pollux` of `command::internal` does, without a socket that could leave the executor.
    fn hear(&mut self, master: &mut Host, mut input: &[u8]) {
        while let Ok(Some((Response::Array(words), length))) =
            decode(input, &ResponseLimits::default())
        {
            input = &input[length..];
            let words: Vec<&[u8]> = words.iter().filter_map(Response::as_bytes).collect();
            let answered = match words[1] {
                b"HELLO" => self.hear_hello(master, &words[2..]),
                _ => self.hear_sync(master, &words[2..]),
            };
            if let Err(refusal) = answered {
                ReplyWriter::new(&mut self.bytes, Protocol::Resp2).error(&refusal);
                self.is_closed = true;
            }
        }
    }

    fn hear_hello(&mut self, master: &mut Host, words: &[&[u8]]) -> Result<(), ErrorReply> {
        let hello = Hello::parse(words)?;
        let replication = master.replication();
        replication.identity().check(&hello)?;
        greet(replication, &mut ReplyWriter::new(&mut self.bytes, Protocol::Resp2));
        self.peer = Some(hello);
        Ok(())
    }

    fn hear_sync(&mut self, master: &mut Host, words: &[&[u8]]) -> Result<(), ErrorReply> {
        let hello = self.peer.as_ref().expect("HELLO comes first");
        let Peer::Node(node) = hello.from else { panic!("only nodes follow") };
        let request = SyncRequest::parse(words)?;
        let Executor { node: surroundings, keys, .. } = &mut master.executor;
        let replication = surroundings.replication.as_mut().expect("it has a part");
        replication.check_master(hello.epoch)?;
        replication.check_complete()?;
        let (clock, checkpoints) =
            (surroundings.env.clock.shared(), Arc::clone(&surroundings.checkpointer.requests));
        let log = keys.log().expect("its data is complete").log();
        let Role::Master(mastership) = &mut replication.role else { panic!("it is the master") };
        let way = (address(node.0), None);
        let wake = replication.wake.clone();
        let behind = (wake, &mastership.peer_promises());
        let (answer, replica, consumer) =
            mastership.replicas.admit(node, way, &request, &log, behind);
        self.bytes.extend_from_slice(answer.line(&log.history()).as_bytes());
        let queue = mastership.queue();
        let sources = Sources { log, checkpoints, queue, clock, consumer };
        let sender = Sender::new(Arc::clone(&replica), Vec::new(), answer, &request, sources);
        let is_full = matches!(answer, Answer::Full { .. });
        self.sending = Some(Sending { sender, stream: None, replica, is_full });
        Ok(())
    }
}
