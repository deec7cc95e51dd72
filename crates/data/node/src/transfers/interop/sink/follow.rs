//! Follows a Redis master: connects, loads the image, and receives the stream.

use std::path::Path;
use std::time::Duration;

use base::{Position, Tick};
use binlog::OpenError;
use image::FileLoader;
use net::{Address, Driver, Stream, TcpOptions, Token};

use super::{Loading, Phase, Sink};
use crate::basics::boot;
use crate::basics::clock::monotonic_clock;
use crate::data::keyspace::Keyspace;
use crate::data::redis_stream::translate;
use crate::persistence::parts::Surroundings;
use crate::transfers::interop::follower::Follower;
use crate::transfers::interop::link::{Attached, Event, LOADING, Link, Request};

/// Between two acknowledgements.
const ACK_MS: u64 = 1000;
/// How long loading goes on between two turns.
const LOAD_SLICE: Duration = Duration::from_millis(5);

impl Follower {
    /// Advances a failover and the link to the master. Called after every turn. Fails if this process has lost its log.
    pub(crate) fn poll(&mut self, around: &mut Surroundings<'_>) -> Result<(), OpenError> {
        self.poll_failover(around);
        let Some(mut sink) = self.sink.take() else { return Ok(()) };
        let followed = self.follow(around, &mut sink);
        self.sink = Some(sink);
        if std::mem::take(&mut self.is_refused) {
            let why = "Failover target rejected psync request";
            self.abort_failover(around, why);
        }
        followed
    }

    fn follow(&mut self, around: &mut Surroundings<'_>, sink: &mut Sink) -> Result<(), OpenError> {
        let now = monotonic_clock();
        match &mut sink.phase {
            Phase::Idle { until } if now < *until || sink.failure.is_some() => {}
            Phase::Idle { .. } => self.dial(around, sink),
            Phase::Talking { link, .. } => {
                if let Some(event) = link.try_next() {
                    self.take_event(around, sink, event);
                }
            }
            Phase::Loading(_) => sink.load(around, now)?,
            Phase::Connected(master) => {
                let master = *master;
                sink.look_after_master(around, master, now);
            }
        }
        Ok(())
    }

    fn dial(&self, around: &Surroundings<'_>, sink: &mut Sink) {
        let Some(log) = around.keys.log() else { return };
        sink.images += 1;
        // The log removes such files when it is opened.
        let image = log.log().directory().join(format!("redis-{}.tmp", sink.images));
        let address = (sink.host.clone(), sink.port);
        let request = match self.request(around, address) {
            Ok(request) => Request { image: image.clone(), ..request },
            Err(why) => return sink.retry(&why),
        };
        tracing::info!("Connecting to MASTER {}:{}", sink.host, sink.port);
        match Link::start(request, around.front.net.wake_handle()) {
            Ok(link) => sink.phase = Phase::Talking { link, image },
            Err(error) => sink.retry(&error.to_string()),
        }
    }

    fn take_event(&mut self, around: &mut Surroundings<'_>, sink: &mut Sink, event: Event) {
        let phase = std::mem::replace(&mut sink.phase, Phase::Idle { until: monotonic_clock() });
        let Phase::Talking { image, .. } = phase else { unreachable!("only then events come") };
        match event {
            Event::Failed { why } => sink.retry(&why),
            Event::Refused { why } if self.is_handing_over() => {
                tracing::warn!("{why}");
                self.is_refused = true;
            }
            Event::Refused { why } => sink.retry(&why),
            Event::Continue { attached, id } => {
                tracing::info!(
                    offset = around.keys.stream().offset(),
                    "Successful partial resynchronization with master."
                );
                self.complete_failover(&mut around.env.holds);
                if around.keys.stream_mut().continue_as(id.as_deref(), sink.db) {
                    around.front.close_replicas();
                }
                sink.attach(around, attached);
            }
            Event::Image { attached, id, offset } => match FileLoader::open(&image) {
                Ok(mut loader) => {
                    self.complete_failover(&mut around.env.holds);
                    if !around.env.config.settings().sync.loads_diskless {
                        tracing::info!("{LOADING}");
                    }
                    let store = Box::new(around.keys.fresh_store());
                    loader.set_lead(around.keys.times().lead_ms);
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

    /// Called after `bytes` from the master were executed, or queued in a transaction.
    pub(crate) fn relay(&mut self, around: &mut Surroundings<'_>, master: Token, bytes: &[u8]) {
        let Some(session) = around.front.clients.get(master) else { return };
        let Some(sink) = self.sink.as_mut() else { return };
        around.env.counters.repl_bytes_in += bytes.len() as u64;
        if session.transaction.is_some() {
            sink.pending.extend_from_slice(bytes);
            return;
        }
        sink.db = session.db;
        let stream = around.keys.stream_mut();
        stream.pass_on(&sink.pending, session.db);
        stream.pass_on(bytes, session.db);
        sink.pending.clear();
    }
}

impl Sink {
    /// A slice of the image; the swap when it was the last.
    fn load(&mut self, around: &mut Surroundings<'_>, begun: Tick) -> Result<(), OpenError> {
        let Phase::Loading(loading) = &mut self.phase else { return Ok(()) };
        let databases = loading.store.databases();
        if begun.ms_since(loading.newline_at) >= 1000 {
            loading.newline_at = begun;
            say_newline(&mut loading.attached.socket);
        }
        while begun >= loading.delayed_until && monotonic_clock().since(begun) < LOAD_SLICE {
            let keys_before = loading.store.len();
            match loading.loader.step(&mut loading.store) {
                Ok(None) => {
                    let delay_us = around.env.config.settings().process.key_load_delay_us;
                    let delay = Duration::from_micros(u64::try_from(delay_us).unwrap_or(0));
                    let keys = u32::try_from(loading.store.len() - keys_before);
                    loading.delayed_until = begun.plus(delay * keys.unwrap_or(u32::MAX));
                }
                Ok(Some(loaded)) if loaded.stream_db.is_some_and(|db| db >= databases) => {
                    let _ = std::fs::remove_file(&loading.image);
                    self.retry(
                        "the master is in a database that the setting `databases` rules out",
                    );
                    return Ok(());
                }
                Ok(Some(loaded)) => {
                    let idle = Phase::Idle { until: begun };
                    let Phase::Loading(loading) = std::mem::replace(&mut self.phase, idle) else {
                        unreachable!("matched above")
                    };
                    self.db = loaded.stream_db.unwrap_or(0);
                    return self.swap(around, loading);
                }
                Err(error) => {
                    // It is of no use, and the log removes it at the next start otherwise.
                    let _ = std::fs::remove_file(&loading.image);
                    self.retry(&format!("the image cannot be loaded: {error}"));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The image takes the place of the data, in memory and in the log.
    fn swap(&mut self, around: &mut Surroundings<'_>, loading: Loading) -> Result<(), OpenError> {
        let Loading { attached, id, offset, image, store, .. } = loading;
        tracing::info!(
            keys = store.len(),
            offset,
            "MASTER <-> REPLICA sync: Finished with success"
        );
        around.front.close_replicas();
        around.checkpointer.replaced(around.keys);
        around.keys.put_store(*store).abandon();
        start_over(around, &image)?;
        around.keys.stream_mut().begin_relay(&id, offset, self.db);
        self.attach(around, attached);
        Ok(())
    }

    /// The connection becomes a client whose commands are the master's.
    fn attach(&mut self, around: &mut Surroundings<'_>, attached: Attached) {
        let Attached { socket, rest } = attached;
        let keepalive_seconds = around.env.config.settings().tcp_keepalive_seconds;
        let options = TcpOptions {
            keepalive: Duration::from_secs(u64::from(keepalive_seconds)),
            ..TcpOptions::default()
        };
        let peer = socket.socket().peer_addr();
        let adopted = peer.and_then(|peer| Ok((around.front.net.adopt(socket, &options)?, peer)));
        let (token, peer) = match adopted {
            Ok(adopted) => adopted,
            Err(error) => return self.retry(&error.to_string()),
        };
        let peer = Address::from(peer);
        let local = around.front.net.local(token).unwrap_or_else(|| peer.clone());
        let session = around.front.clients.insert(token, peer, local, around.env.now);
        session.become_master();
        session.db = self.db;
        around.front.net.put_input(token, rest, 0);
        around.front.ready.push(token);
        self.phase = Phase::Connected(token);
        self.pending.clear();
        self.owes_ack = true;
    }

    /// Acknowledges, and notices when the master is gone.
    fn look_after_master(&mut self, around: &mut Surroundings<'_>, master: Token, now: Tick) {
        let Some(session) = around.front.clients.get(master) else {
            return self.retry("the connection was closed");
        };
        let silent_ms = around.env.now.0.saturating_sub(session.active_at.0);
        let timeout_ms = u64::from(around.env.config.settings().repl_timeout_seconds) * 1000;
        if silent_ms > timeout_ms {
            around.front.disconnect(around.keys, master);
            return self.retry("MASTER timeout: no data nor PING received...");
        }
        if self.owes_ack || now.ms_since(self.acked_at) >= ACK_MS {
            self.owes_ack = false;
            self.acked_at = now;
            acknowledge(&mut around.front.net, around.keys, master);
        }
    }
}

/// A master waits for a sign of life while an image is loaded. When the connection is broken, that shows later.
fn say_newline(socket: &mut Stream) {
    use std::io::Write as _;
    let _ = socket.write(b"\n");
}

fn acknowledge(net: &mut Driver, keys: &Keyspace, master: Token) {
    if let Some(output) = net.output(master) {
        let offset = keys.stream().offset();
        let offset = itoa::Buffer::new().format(offset).as_bytes().to_vec();
        translate::command(output.chunk(), &[b"REPLCONF", b"ACK", &offset]);
        output.release();
        net.flush();
    }
}

/// The image becomes the only checkpoint of the log, which goes on behind it.
fn start_over(around: &mut Surroundings<'_>, image: &Path) -> Result<(), OpenError> {
    let Some(log) = around.keys.detach_log() else { return Ok(()) };
    let epoch = log.epoch();
    let mut directory = log.stop()?;
    let (end, history) = (directory.position().opid, directory.history().clone());
    let position = Position { epoch, opid: end + 1 };
    directory.start_over(image, position, history, end)?;
    let options =
        boot::lone_log_options(around.env.config.settings(), around.front.net.wake_handle());
    around.keys.attach_log(directory.start(options)?);
    Ok(())
}
