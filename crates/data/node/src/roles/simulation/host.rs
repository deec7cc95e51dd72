//! A node of the simulation: a real executor with a real log, turned by the test.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base::{ClusterId, Epoch, Incarnation, NodeId, OpId, Position, ShardId};
use binlog::{Disk, RealDisk, RecordFile, Survey};
use net::{Backend, Driver, TcpOptions, Token};
use replication::link::LinkWorker;
use store::{DATABASES_DEFAULT, Graveyard, Rng};
use wire::resp::request::Span;

use super::super::*;
use crate::basics::config::Config;
use crate::basics::config::file::Directive;
use crate::basics::limits::Limits;
use crate::execution::command::{Args, table};
use crate::executor::turn::Executor;
use crate::server::node::Node;

/// A disk on which nothing waits: what a crash leaves of it is up to the test.
#[derive(Debug)]
struct Memory;

impl Disk for Memory {
    fn create(&self, path: &Path) -> io::Result<File> {
        RealDisk.create(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        RealDisk.write(file, parts, at)
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        RealDisk.cut(file, bytes)
    }

    fn sync(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn reserve(&self, _: &File, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(path)
    }
}

/// Links that a node wants to have.
#[derive(Clone, Debug, Default)]
struct Offers(Arc<Mutex<Vec<LinkWorker>>>);

impl LinkSpawner for Offers {
    fn spawn(&mut self, worker: LinkWorker) -> io::Result<()> {
        self.0.lock().unwrap().push(worker);
        Ok(())
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) number: u32,
    dir: PathBuf,
    pub(super) executor: Executor,
    offers: Offers,
    client: Option<(UnixStream, Token)>,
}

/// The address by which others know a host.
pub(super) fn address(number: u32) -> SocketAddr {
    let port = u16::try_from(number).expect("hosts are few");
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn config(dir: &Path) -> Config {
    let mut config = Config::of_member();
    let dir = dir.to_str().expect("it is made of numbers");
    // Each start looks at all buffers in this directory, so the buffers of other tests must not be there.
    let lines = [("appendfsync", "no"), ("dir", dir), ("log-buffer-dir", dir)];
    let lines = lines
        .map(|(name, value)| Directive { name: name.to_owned(), words: vec![value.to_owned()] });
    config.load(&lines).unwrap();
    config
}

impl Host {
    /// Starts on what is in `dir`; all chance in it comes from `seed`.
    pub(super) fn start(dir: &Path, number: u32, seed: u64) -> Host {
        let owner = binlog::Owner {
            cluster: ClusterId(0xc1),
            shard: ShardId(0),
            node: NodeId(number),
            incarnation: Incarnation(1),
        };
        let directory = Directory::open_on(&dir.join("log"), owner, Arc::new(Memory)).unwrap();
        let mut rng = Rng::new(seed);
        let store = store::Store::new(DATABASES_DEFAULT, Graveyard::immediate(), rng.fork());
        let mut keys = Keyspace::new(store, rng);
        keys.set_replica(true);
        // There are thousands of hosts in a run, and no clients.
        let mut node = Node::new(Driver::with(Backend::Epoll).unwrap(), Limits::default());
        node.env.config = config(dir);
        node.configure(&mut keys);
        let options = TcpOptions::default();
        // Nobody ever comes to the node address: the test is the network.
        let listener = node.front.net.listen_unix(&dir.join("node"), 0, &options).unwrap();
        node.front.net.listen_unix(&dir.join("clients"), 0, &options).unwrap();
        let wake = node.front.net.wake_handle();
        let identity = Identity { owner, secret: b"secret".to_vec(), credentials: None };
        let mut replication =
            Replication::new(identity, directory, NodeListener::Plain(listener), None, wake);
        let offers = Offers::default();
        replication.spawner = Box::new(offers.clone());
        node.replication = Some(Box::new(replication));
        let executor = Executor::new(node, keys);
        Host { number, dir: dir.to_owned(), executor, offers, client: None }
    }

    pub(super) fn replication(&mut self) -> &mut Replication {
        self.executor.node.replication.as_mut().expect("it has a part in its shard")
    }

    pub(super) fn turn(&mut self) {
        // Time goes in leaps here: a writer that has not come around yet would pass for a disk that hangs.
        self.settle();
        self.executor.turn_at_once().unwrap();
        // Images are decoded by threads: how many turns that takes is not for the seed to say.
        while self.is_loading() {
            std::thread::yield_now();
            self.executor.turn_at_once().unwrap();
        }
        // Which turn hands over to the log depends on how many there have been.
        self.executor.keys.commit();
    }

    /// Waits for the writer of the log: how much a reader finds on disk at once is not for the seed to say.
    pub(super) fn settle(&self) {
        let Some(log) = self.executor.keys.log() else { return };
        let end = log.log().position().opid;
        testkit::wait::until("the writer of the log", || log.written() >= end);
    }

    fn is_loading(&self) -> bool {
        let Some(replication) = &self.executor.node.replication else { return false };
        let is_snapshot =
            matches!(&replication.role, Role::Replica(it) if it.snapshot_load.is_some());
        is_snapshot || matches!(replication.data, Data::Loading(_))
    }

    /// Writes a checkpoint, and returns when it is named, or why there is none.
    pub(super) fn make_checkpoint(&mut self) -> Result<Position, String> {
        let checkpoints = Arc::clone(&self.executor.node.checkpointer.requests);
        let rounds = checkpoints.want();
        let made = loop {
            self.turn();
            if let Some(made) = checkpoints.wait(rounds, Duration::from_millis(1)) {
                break made;
            }
        };
        // The executor hears of it, too.
        self.turn();
        made
    }

    pub(super) fn has_checkpoint(&self) -> bool {
        self.executor.keys.log().is_some_and(|log| !log.log().manifest().checkpoints.is_empty())
    }

    /// The link that the node wants to have since it was last asked.
    pub(super) fn take_offer(&self) -> Option<LinkWorker> {
        // An older one was given up before the newer one was wanted.
        self.offers.0.lock().unwrap().drain(..).next_back()
    }

    pub(super) fn obey(&mut self, order: Order) {
        self.hear(order).unwrap();
    }

    /// Obeys, or says why not.
    pub(super) fn hear(&mut self, order: Order) -> Result<(), ErrorReply> {
        let Executor { node, keys, .. } = &mut self.executor;
        let replication = node.replication.as_mut().expect("it has a part in its shard");
        replication.accept(order, keys)
    }

    /// Lets a master serve for longer than any simulation lasts.
    pub(super) fn grant(&mut self, epoch: Epoch) {
        let replication = self.replication();
        let nonce = replication.ask(monotonic_clock());
        replication.grant(nonce, epoch, 600_000_000).unwrap();
    }

    pub(super) fn is_complete(&self) -> bool {
        let replication = self.executor.node.replication.as_ref();
        replication.is_some_and(|replication| matches!(replication.data, Data::Running))
    }

    /// Whether it follows its master, which has answered.
    pub(super) fn is_up(&self) -> bool {
        let replication = self.executor.node.replication.as_ref();
        matches!(replication.map(|it| &it.role), Some(Role::Replica(upstream)) if upstream.is_up)
    }

    /// Ops that it has set aside in its life.
    pub(super) fn discarded(&self) -> u64 {
        self.executor.node.replication.as_ref().map_or(0, |it| it.discards.total)
    }

    /// The first op of its log, or the one behind it when there is none.
    pub(super) fn oldest(&self) -> OpId {
        let oldest = self.executor.keys.log().and_then(|log| log.log().oldest());
        oldest.unwrap_or_else(|| OpId::new(self.position().opid + 1).expect("not zero"))
    }

    /// Where its log ends, in memory or on disk.
    pub(super) fn position(&self) -> Position {
        let replication = self.executor.node.replication.as_ref().expect("it has a part");
        let request = replication.sync_request(&self.executor.keys);
        request.map_or(Position::default(), |request| request.position)
    }

    /// One command of the client, which reads no replies.
    pub(super) fn call(&mut self, words: &[impl AsRef<[u8]>]) {
        let token = self.client();
        let (mut buffer, mut spans) = (Vec::new(), Vec::new());
        for word in words {
            let word = word.as_ref();
            spans.push(Span { start: buffer.len(), length: word.len() });
            buffer.extend_from_slice(word);
        }
        let args = Args::new(&buffer, &spans);
        self.executor.context().perform(token, table::resolve(&args), &args, None);
    }

    fn client(&mut self) -> Token {
        if let Some((_, token)) = &self.client
            && self.executor.node.front.clients.get(*token).is_some()
        {
            return *token;
        }
        let socket = UnixStream::connect(self.dir.join("clients")).unwrap();
        while self.executor.node.front.clients.count() == 0 {
            self.turn();
        }
        let token = self.executor.node.front.clients.iter().next().expect("it was counted").token;
        self.client = Some((socket, token));
        self.call(&["CLIENT", "REPLY", "OFF"]);
        token
    }

    /// Ends as by a power cut: of what was not fsynced, only the first part is still there.
    pub(super) fn crash(self, random: &mut testkit::random::Random) -> PathBuf {
        let Host { executor, dir, .. } = self;
        let durable = executor.keys.log().map(binlog::Appender::durable);
        drop(executor);
        if let Some(durable) = durable {
            cut(&dir.join("log"), durable, random);
        }
        lose_pages(&dir.join("log"), random);
        dir
    }
}

/// Nobody syncs the part of an image before all of it is there: some of what was written never was.
fn lose_pages(log: &Path, random: &mut testkit::random::Random) {
    let mut parts: Vec<PathBuf> =
        std::fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path()).collect();
    parts.retain(|path| path.extension().is_some_and(|extension| extension == "part"));
    parts.sort();
    for path in parts {
        let bytes = std::fs::metadata(&path).unwrap().len();
        if bytes > 0 && random.chance(50) {
            let from = random.next_u64() % bytes;
            let lost = vec![0; usize::try_from((bytes - from).min(100)).unwrap()];
            File::options().write(true).open(&path).unwrap().write_all_at(&lost, from).unwrap();
        }
    }
}

/// Cuts the newest segment somewhere behind the op `durable`.
fn cut(log: &Path, durable: u64, random: &mut testkit::random::Random) {
    let survey = Survey::take(log).unwrap();
    let Some(newest) = survey.segments().last() else { return };
    let Some(from) = offset_behind(newest, durable) else { return };
    let bytes = from + random.next_u64() % (newest.bytes - from + 1);
    File::options().write(true).open(&newest.path).unwrap().set_len(bytes).unwrap();
}

/// Where the first record behind `opid` begins.
fn offset_behind(file: &RecordFile, opid: u64) -> Option<u64> {
    let mut found = None;
    let behind = OpId::new(opid + 1).expect("not zero");
    file.visit(&mut |record, offset| {
        if record.head.opid < behind {
            return ControlFlow::Continue(());
        }
        found = Some(offset);
        ControlFlow::Break(())
    })
    .unwrap();
    found
}
