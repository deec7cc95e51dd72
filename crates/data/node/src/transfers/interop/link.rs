//! The link to a master of Redis up to the point where its stream begins: a thread that connects, introduces
//! itself, asks to continue, and receives the image if it must.
//!
//! ```text
//!   connect -> [TLS] -> PING -> [AUTH] -> REPLCONF [listening-port,] capa -> PSYNC id offset
//!     +CONTINUE [id]                                  -> Event::Continue: socket, bytes behind the answer
//!     +FULLRESYNC id offset, $length | $EOF:<mark>    -> image to a file, fsynced -> Event::Image: the same, and the file
//! ```
//!
//! Invariants
//! - The thread waits no longer than `timeout` for a byte; dropping the [`Link`] ends it at its next read.
//! - What is not handed over is removed: the file of an image that did not come to its end.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::thread;

use crossbeam_channel::{Receiver, Sender, unbounded};
use net::{Stream, Wake};
use remote::psync::{self, Answer, Framing};
use remote::{Connection, Login, Signals};

/// Said when an image begins to be the data.
pub(super) const LOADING: &str = "MASTER <-> REPLICA sync: Loading DB in memory";

/// Whom to ask for what.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) login: Login,
    /// Where our own clients are served, for the master's INFO.
    pub(super) listening_port: u16,
    pub(super) announced_ip: String,
    /// History and the number of its bytes that we have.
    pub(super) id: String,
    pub(super) offset: u64,
    /// Where the image goes.
    pub(super) image: PathBuf,
    /// We step down for this very node: it is to become the master (FAILOVER).
    pub(super) is_failover: bool,
    /// The image counts as being loaded while it comes.
    pub(super) is_diskless: bool,
}

/// A connection at the beginning of the stream.
#[derive(Debug)]
pub(super) struct Attached {
    pub(super) socket: Stream,
    /// Bytes of the stream that have come already.
    pub(super) rest: Vec<u8>,
}

#[derive(Debug)]
pub(super) enum Event {
    /// The stream goes on where we stand; its history may have a new name.
    Continue {
        attached: Attached,
        id: Option<String>,
    },
    /// Everything up to `offset` is in the image.
    Image {
        attached: Attached,
        id: String,
        offset: u64,
    },
    Failed {
        why: String,
    },
    /// The master does not want to be one.
    Refused {
        why: String,
    },
}

/// How far the thread has come, in the words of ROLE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Connecting,
    Handshake,
    Sync,
}

#[derive(Debug, Default)]
struct Progress {
    stage: AtomicU8,
    received: AtomicU64,
    /// 0 while unknown.
    total: AtomicU64,
    signals: Arc<Signals>,
}

/// The executor's end.
#[derive(Debug)]
pub(super) struct Link {
    events: Receiver<Event>,
    progress: Arc<Progress>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.progress.signals.cancel();
    }
}

impl Link {
    pub(super) fn start(request: Request, wake: Wake) -> io::Result<Link> {
        let (send, events) = unbounded();
        let progress = Arc::new(Progress::default());
        let talk = Talk { request, progress: Arc::clone(&progress), events: send, wake };
        thread::Builder::new().name("redis-master".to_owned()).spawn(move || talk.run())?;
        Ok(Link { events, progress })
    }

    pub(super) fn try_next(&self) -> Option<Event> {
        self.events.try_recv().ok()
    }

    pub(super) fn stage(&self) -> Stage {
        match self.progress.stage.load(Ordering::Relaxed) {
            0 => Stage::Connecting,
            1 => Stage::Handshake,
            _ => Stage::Sync,
        }
    }

    /// Bytes of the image that are here, and bytes in all (0: unknown).
    pub(super) fn received(&self) -> (u64, u64) {
        let load = |number: &AtomicU64| number.load(Ordering::Relaxed);
        (load(&self.progress.received), load(&self.progress.total))
    }
}

/// The thread's side.
struct Talk {
    request: Request,
    progress: Arc<Progress>,
    events: Sender<Event>,
    wake: Wake,
}

impl Talk {
    fn run(self) {
        let event = self.talk().unwrap_or_else(|why| {
            // Nobody wants a part of an image; that it is not there is fine as well.
            let _ = std::fs::remove_file(&self.request.image);
            Event::Failed { why }
        });
        // Both fail only when the executor is gone, or does not want this link any more.
        if self.events.send(event).is_err() {
            let _ = std::fs::remove_file(&self.request.image);
        }
        let _ = self.wake.wake();
    }

    fn enter(&self, stage: u8) {
        self.progress.stage.store(stage, Ordering::Relaxed);
    }

    fn talk(&self) -> Result<Event, String> {
        let mut input = self.request.login.connect(&self.progress.signals)?;
        input.timeout_text = "Timeout connecting to the MASTER...";
        self.enter(1);
        self.request.login.log_in(&mut input, "Unable to AUTH to MASTER")?;
        self.introduce(&mut input)?;
        let next = (self.request.offset + 1).to_string();
        let mut words = vec!["PSYNC", &self.request.id, &next];
        if self.request.is_failover {
            words.push("FAILOVER");
        }
        let answer = input.say(&words)?;
        let is_passing =
            ["-NOMASTERLINK", "-LOADING"].iter().any(|start| answer.starts_with(start));
        if answer.starts_with('-') && !is_passing {
            let hint = match answer.starts_with("-ERR unknown command") {
                true => ": it holds no data to be followed, as a Sentinel or a proxy",
                false => "",
            };
            let why = format!("the master answered PSYNC by '{answer}'{hint}");
            return Ok(Event::Refused { why });
        }
        match Answer::of(&answer) {
            Some(Answer::Continue { id }) => Ok(Event::Continue { attached: input.into(), id }),
            Some(Answer::Full { id, offset }) => {
                tracing::info!("Full resync from master: {id}:{offset}");
                self.enter(2);
                input.timeout_text = "Timeout receiving bulk data from MASTER...";
                self.receive(&mut input)?;
                Ok(Event::Image { attached: input.into(), id, offset })
            }
            None => Err(format!("the master answered PSYNC by '{answer:.100}'")),
        }
    }

    fn introduce(&self, input: &mut Connection) -> Result<(), String> {
        let Request { listening_port, announced_ip, .. } = &self.request;
        // Masters that do not know a word go on without it.
        input.say(&["REPLCONF", "listening-port", &listening_port.to_string()])?;
        if !announced_ip.is_empty() {
            input.say(&["REPLCONF", "ip-address", announced_ip])?;
        }
        psync::announce(input)
    }

    /// The image, into its file.
    fn receive(&self, input: &mut Connection) -> Result<(), String> {
        let framing = Framing::read(input)?;
        if self.request.is_diskless {
            tracing::info!("{LOADING}");
        }
        let failed = |error: io::Error| format!("the image cannot be written: {error}");
        let mut file = create(&self.request.image).map_err(failed)?;
        if let Framing::Length(length) = framing {
            self.progress.total.store(length, Ordering::Relaxed);
        }
        framing.receive(input, &mut |bytes| {
            self.progress.received.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            file.write_all(bytes).map_err(failed)
        })?;
        file.sync_all().map_err(failed)
    }
}

impl From<Connection> for Attached {
    fn from(connection: Connection) -> Attached {
        let (socket, rest) = connection.into_parts();
        Attached { socket, rest }
    }
}

fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}
