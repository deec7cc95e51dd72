//! The executor's part in following a master of Redis: dials, loads the image, and listens to the stream.

use std::path::Path;
use std::time::Duration;

use base::{Position, Tick};
use binlog::OpenError;
use image::FileLoader;
use net::{Address, Stream, TcpOptions, Token};
use protocol::message::SourceStop;
use store::Store;
use wire::effect::Effect;

use super::{Loading, Phase, Replacing, Sink};
use crate::boot;
use crate::clock::monotonic_clock;
use crate::interop::link::{Attached, Event, LOADING, Link, Request};
use crate::interop::translate;
use crate::interop::unpack::{Batch, Item, Unpacked, Unpacking};
use crate::keyspace::Keyspace;
use crate::node::Node;
use crate::turn::Executor;

/// Between two acknowledgements.
const ACK_MS: u64 = 1000;
/// How long loading goes on between two turns.
const LOAD_SLICE: Duration = Duration::from_millis(5);

impl Executor {
    /// The share of a turn that belongs to a master of Redis. An error means that the log is lost to this process.
    pub(crate) fn follow_redis(&mut self) -> Result<(), OpenError> {
        self.look_after_failover();
        let Some(mut sink) = self.node.sink.take() else { return Ok(()) };
        let followed = self.follow(&mut sink);
        self.node.sink = Some(sink);
        if std::mem::take(&mut self.node.is_refused) {
            let why = "Failover target rejected psync request";
            self.node.abort_failover(&mut self.keys, why);
        }
        followed
    }

    fn follow(&mut self, sink: &mut Sink) -> Result<(), OpenError> {
        let now = monotonic_clock();
        match &mut sink.phase {
            Phase::Idle { until } if now < *until || sink.stopped.is_some() => {}
            Phase::Idle { .. } => self.dial(sink),
            Phase::Talking { link, .. } => {
                if let Some(event) = link.try_next() {
                    self.take_event(sink, event);
                }
            }
            Phase::Loading(_) => self.load(sink, now)?,
            Phase::Replacing(_) => self.replace(sink, now),
            Phase::Connected(master) => {
                let master = *master;
                self.look_after_master(sink, master, now);
            }
        }
        Ok(())
    }

    fn dial(&mut self, sink: &mut Sink) {
        let Some(log) = self.keys.log() else { return };
        sink.images += 1;
        // The log removes such files when it is opened.
        let image = log.log().directory().join(format!("redis-{}.tmp", sink.images));
        let address = (sink.host.clone(), sink.port);
        let request = match self.node.request(&self.keys, address, sink.login.clone()) {
            Ok(request) => Request { image: image.clone(), ..request },
            Err(why) => return sink.retry(&why),
        };
        tracing::info!("Connecting to MASTER {}:{}", sink.host, sink.port);
        match Link::start(request, self.wake_handle()) {
            Ok(link) => sink.phase = Phase::Talking { link, image },
            Err(error) => sink.retry(&error.to_string()),
        }
    }

    fn take_event(&mut self, sink: &mut Sink, event: Event) {
        let phase = std::mem::replace(&mut sink.phase, Phase::Idle { until: monotonic_clock() });
        let Phase::Talking { image, .. } = phase else { unreachable!("only then events come") };
        match event {
            Event::Failed { why } => sink.retry(&why),
            Event::Refused { why } if self.node.is_handing_over() => {
                tracing::warn!("{why}");
                self.node.is_refused = true;
            }
            Event::Refused { why } => sink.retry(&why),
            Event::Continue { attached, id } => {
                tracing::info!(
                    offset = self.keys.stream().offset(),
                    "Successful partial resynchronization with master."
                );
                self.node.complete_failover();
                if self.keys.stream_mut().continue_as(id.as_deref(), sink.db) {
                    self.node.close_replicas();
                }
                self.attach(sink, attached);
            }
            Event::Image { attached, id, offset } if sink.login.is_some() => {
                let (databases, thresholds) =
                    (self.keys.databases(), self.keys.store().thresholds());
                let lead_ms = self.keys.times().lead_ms;
                let newline_at = monotonic_clock();
                sink.phase = match Unpacking::start(&image, databases, thresholds, lead_ms) {
                    Ok(unpacking) => {
                        let batch = Batch::default();
                        Phase::Replacing(Replacing {
                            attached,
                            id,
                            offset,
                            image,
                            unpacking,
                            batch,
                            newline_at,
                        })
                    }
                    Err(error) => return sink.retry(&error.to_string()),
                };
            }
            Event::Image { attached, id, offset } => match FileLoader::open(&image) {
                Ok(mut loader) => {
                    self.node.complete_failover();
                    if !self.node.config.settings().sync.loads_diskless {
                        tracing::info!("{LOADING}");
                    }
                    let store = Box::new(self.keys.fresh_store());
                    loader.set_lead(self.keys.times().lead_ms);
                    let loader = Box::new(loader);
                    let newline_at = monotonic_clock();
                    sink.phase = Phase::Loading(Loading {
                        attached,
                        id,
                        offset,
                        image,
                        loader,
                        store,
                        newline_at,
                        delayed_until: newline_at,
                    });
                }
                Err(error) => sink.retry(&error.to_string()),
            },
        }
    }

    /// A slice of the image; the swap when it was the last.
    fn load(&mut self, sink: &mut Sink, begun: Tick) -> Result<(), OpenError> {
        let Phase::Loading(loading) = &mut sink.phase else { return Ok(()) };
        let databases = loading.store.databases();
        if begun.ms_since(loading.newline_at) >= 1000 {
            loading.newline_at = begun;
            say_newline(&mut loading.attached.socket);
        }
        while begun >= loading.delayed_until && monotonic_clock().since(begun) < LOAD_SLICE {
            let keys_before = loading.store.len();
            match loading.loader.step(&mut loading.store) {
                Ok(None) => {
                    let delay_us = self.node.config.settings().process.key_load_delay_us;
                    let delay = Duration::from_micros(u64::try_from(delay_us).unwrap_or(0));
                    let keys = u32::try_from(loading.store.len() - keys_before);
                    loading.delayed_until = begun.plus(delay * keys.unwrap_or(u32::MAX));
                }
                Ok(Some(loaded)) if loaded.stream_db.is_some_and(|db| db >= databases) => {
                    let _ = std::fs::remove_file(&loading.image);
                    sink.retry(
                        "the master is in a database that the setting `databases` rules out",
                    );
                    return Ok(());
                }
                Ok(Some(loaded)) => {
                    let idle = Phase::Idle { until: begun };
                    let Phase::Loading(loading) = std::mem::replace(&mut sink.phase, idle) else {
                        unreachable!("matched above")
                    };
                    sink.db = loaded.stream_db.unwrap_or(0);
                    return self.swap(sink, loading);
                }
                Err(error) => {
                    // It is of no use, and the log removes it at the next start otherwise.
                    let _ = std::fs::remove_file(&loading.image);
                    sink.retry(&format!("the image cannot be loaded: {error}"));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// A slice of the image, key by key: what it replaces goes first, when the image is known to be sound. Clients hear -LOADING
    /// meanwhile. A source that has another history and has lost more than half of the keys replaces nothing: the instance may have the
    /// only copy.
    fn replace(&mut self, sink: &mut Sink, begun: Tick) {
        let Phase::Replacing(replacing) = &mut sink.phase else { return };
        if begun.ms_since(replacing.newline_at) >= 1000 {
            replacing.newline_at = begun;
            say_newline(&mut replacing.attached.socket);
        }
        let keys = &mut self.keys;
        while !keys.is_log_behind() && monotonic_clock().since(begun) < LOAD_SLICE {
            if let Some(unpacked) = replacing.batch.next() {
                put(keys, &unpacked);
                continue;
            }
            keys.commit_if_large();
            match replacing.unpacking.next() {
                None => break,
                Some(Item::Sound { keys: there }) => {
                    let here = keys.store().len() as u64;
                    if replacing.id != keys.stream().id() && there < here.div_ceil(2) {
                        let why = format!(
                            "it has begun again with {there} keys, and the instance keeps its {here}"
                        );
                        return sink.stop(SourceStop::SourceEmptied, &why);
                    }
                    self.node.is_loading = true;
                    for effect in [Effect::FlushAll, Effect::FunctionFlush] {
                        keys.apply(effect);
                    }
                }
                Some(Item::Effects(batch)) => replacing.batch = batch,
                Some(Item::End { stream_db }) => return self.complete(sink, stream_db),
                Some(Item::Failed(why)) => {
                    let _ = std::fs::remove_file(&replacing.image);
                    self.node.is_loading = false;
                    return sink.retry(&format!("the image cannot be loaded: {why}"));
                }
            }
        }
    }

    /// The image is in the log. The stream follows.
    fn complete(&mut self, sink: &mut Sink, stream_db: u16) {
        let idle = Phase::Idle { until: monotonic_clock() };
        let Phase::Replacing(replacing) = std::mem::replace(&mut sink.phase, idle) else { return };
        let Replacing { attached, id, offset, image, .. } = replacing;
        let _ = std::fs::remove_file(image);
        self.node.is_loading = false;
        let keys = self.keys.store().len();
        tracing::info!(keys, offset, "MASTER <-> REPLICA sync: Finished with success");
        self.node.close_replicas();
        sink.db = stream_db;
        self.keys.stream_mut().begin_relay(&id, offset, stream_db);
        self.attach(sink, attached);
    }

    /// The image takes the place of the data, in memory and in the log.
    fn swap(&mut self, sink: &mut Sink, loading: Loading) -> Result<(), OpenError> {
        let Loading { attached, id, offset, image, store, .. } = loading;
        tracing::info!(
            keys = store.len(),
            offset,
            "MASTER <-> REPLICA sync: Finished with success"
        );
        self.node.close_replicas();
        self.checkpointer.replaced(&mut self.keys);
        self.keys.replace_store(*store);
        start_over(&mut self.node, &mut self.keys, &image)?;
        self.keys.stream_mut().begin_relay(&id, offset, sink.db);
        self.attach(sink, attached);
        Ok(())
    }

    /// The connection becomes a client whose commands are the master's.
    fn attach(&mut self, sink: &mut Sink, attached: Attached) {
        let Attached { socket, rest } = attached;
        let node = &mut self.node;
        let keepalive_seconds = node.config.settings().tcp_keepalive_seconds;
        let options = TcpOptions {
            keepalive: Duration::from_secs(u64::from(keepalive_seconds)),
            ..TcpOptions::default()
        };
        let peer = socket.socket().peer_addr();
        let adopted = peer.and_then(|peer| Ok((node.net.adopt(socket, &options)?, peer)));
        let (token, peer) = match adopted {
            Ok(adopted) => adopted,
            Err(error) => return sink.retry(&error.to_string()),
        };
        let peer = Address::from(peer);
        let local = node.net.local(token).unwrap_or_else(|| peer.clone());
        let session = node.clients.insert(token, peer, local, node.now);
        session.become_master();
        session.db = sink.db;
        node.net.put_input(token, rest, 0);
        self.hear(token);
        sink.phase = Phase::Connected(token);
        sink.problem = None;
        sink.pending.clear();
        sink.owes_ack = true;
    }

    /// Acknowledges, and notices when the master is gone.
    fn look_after_master(&mut self, sink: &mut Sink, master: Token, now: Tick) {
        let Some(session) = self.node.clients.get(master) else {
            return sink.retry("the connection was closed");
        };
        let silent_ms = self.node.now.0.saturating_sub(session.active_at.0);
        let timeout_ms = u64::from(self.node.config.settings().repl_timeout_seconds) * 1000;
        if silent_ms > timeout_ms {
            self.node.net.close(master);
            self.stage(|stage| stage.forget(master));
            return sink.retry("MASTER timeout: no data nor PING received...");
        }
        if sink.owes_ack || now.ms_since(sink.acked_at) >= ACK_MS {
            sink.owes_ack = false;
            sink.acked_at = now;
            acknowledge(&mut self.node, &self.keys, master);
        }
    }

    /// `bytes` of the master were executed, or queued by its transaction.
    pub(crate) fn relay(&mut self, master: Token, bytes: &[u8]) {
        let Some(session) = self.node.clients.get(master) else { return };
        let Some(sink) = self.node.sink.as_mut() else { return };
        self.node.counters.repl_bytes_in += bytes.len() as u64;
        if session.transaction.is_some() {
            sink.pending.extend_from_slice(bytes);
            return;
        }
        sink.db = session.db;
        let stream = self.keys.stream_mut();
        stream.pass_on(&sink.pending, session.db);
        stream.pass_on(bytes, session.db);
        sink.pending.clear();
    }
}

/// An effect of an image. A file of another program may name a key twice: the later one counts.
fn put(keys: &mut Keyspace, unpacked: &Unpacked<'_>) {
    let Unpacked { db, effect, new_key } = unpacked;
    keys.select(*db);
    if let Some(key) = new_key.filter(|key| keys.store().db(*db).get(key).is_some()) {
        keys.apply_unheard(&Effect::Delete { key });
    }
    keys.apply_unheard(effect);
}

/// A master waits for a sign of life while an image is loaded. When the connection is broken, that shows later.
fn say_newline(socket: &mut Stream) {
    use std::io::Write as _;
    let _ = socket.write(b"\n");
}

fn acknowledge(node: &mut Node, keys: &Keyspace, master: Token) {
    if let Some(output) = node.net.output(master) {
        let offset = keys.stream().offset();
        let offset = itoa::Buffer::new().format(offset).as_bytes().to_vec();
        translate::command(output.chunk(), &[b"REPLCONF", b"ACK", &offset]);
        output.release();
        node.net.flush();
    }
}

/// The image becomes the only checkpoint of the log, which goes on behind it.
fn start_over(node: &mut Node, keys: &mut Keyspace, image: &Path) -> Result<(), OpenError> {
    let Some(log) = keys.detach_log() else { return Ok(()) };
    let epoch = log.epoch();
    let mut directory = log.stop()?;
    let (end, history) = (directory.position().opid, directory.history().clone());
    let position = Position { epoch, opid: end + 1 };
    directory.start_over(image, position, history, end)?;
    let options = boot::lone_log_options(node.config.settings(), node.net.wake_handle());
    keys.attach_log(directory.start(options)?);
    Ok(())
}

impl Keyspace {
    /// The data is replaced as a whole: everything that clients watch has changed, and what they wait for may be there.
    fn replace_store(&mut self, fresh: Store) {
        self.put_store(fresh).abandon();
    }
}
