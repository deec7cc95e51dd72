//! A node that belongs to no cluster: `pollux server`.
//!
//! ```text
//!   open:  listen -> lock <dir>/binlog -> recover the log's end -> seed the hash
//!   run:   restore, or import what Redis or a person left (clients get -LOADING) -> serve
//!          -> stop: everything that was executed is fsynced, and `dump.rdb` is as new
//! ```
//!
//! | `<dir>/binlog` | `dump.rdb` | the data is that of |
//! |---|---|---|
//! | empty | any | what Redis left, see `import` |
//! | a log | what this server wrote | the log |
//! | a log | put there by somebody else | `dump.rdb`, and the log is set aside; with `appendonly yes` the log |
//!
//! With `appendonly no` and nothing to `save` all this is read, and nothing is written but by SAVE (`volatile`).
//!
//! Invariants
//! - Nothing is written to a directory before its identity was checked.
//! - A log that a backup takes the place of stays, under another name, and does so only when all of the backup is loaded.
//! - A node whose log cannot be written stays and serves reads: its memory may be the only place where the data is.

mod farewell;
pub mod import;
mod past;
mod seed;
mod volatile;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use base::{ClusterId, Epoch, Incarnation, NodeId, ShardId, UnixMs};
use binlog::{Directory, OpenError, Owner};
use import::Found;
use past::Past;
use store::dict::HashSeed;
use tracing::{info, warn};
use volatile::VolatileDirectory;

use crate::basics::boot::{self, ListenError};
use crate::basics::clock::{self, monotonic_clock};
use crate::basics::config::Config;
use crate::basics::config::file::Directive;
use crate::basics::listeners::Listeners;
use crate::basics::logging;
use crate::basics::stopper::Stopper;
use crate::clients::users::aclfile::{UsersError, load_at_start};
use crate::data::keyspace::Keyspace;
use crate::execution::command::table;
use crate::executor::turn::Executor;
use crate::persistence::export::{Export, free_name};
use crate::persistence::restore::{LOAD_SLICE, REPORT_EVERY};
use crate::persistence::{Restore, RestoreError, RestoreProgress};
use crate::policies::shutdown;
use crate::server::node::Node;

/// Where the log lies in the directory `dir`.
pub const LOG_DIRECTORY: &str = "binlog";
/// Owner of a log that belongs to no cluster; it never matches that of a cluster's node.
const OWNER: Owner = Owner {
    cluster: ClusterId(0),
    shard: ShardId(0),
    node: NodeId(0),
    incarnation: Incarnation(1),
};
/// A lone node is its own master, once and for all.
const EPOCH: Epoch = Epoch(1);

/// Why a lone node does not run, or no longer.
#[derive(Debug, thiserror::Error)]
pub enum AloneError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Users(#[from] UsersError),
    #[error("{why}")]
    Rename { why: &'static str },
    #[error("cannot use {path}: {error}")]
    Directory { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error("{path} of Redis cannot be imported: {why}")]
    Import { path: PathBuf, why: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl AloneError {
    /// What the operator can do about it.
    pub fn remedy(&self) -> &'static str {
        match self {
            AloneError::Listen(ListenError::PathInUse { .. }) => {
                "stop what listens there, or take another path with --unixsocket"
            }
            AloneError::Listen(ListenError::InUse { .. }) => {
                "stop what listens there, or take another port with --port"
            }
            AloneError::Listen(ListenError::Tls(_)) => {
                "see to the files named by tls-cert-file, tls-key-file and tls-ca-cert-file, and to tls-auth-clients"
            }
            AloneError::Listen(ListenError::Group { .. }) => {
                "name a group that this user belongs to"
            }
            AloneError::Listen(_) => "name addresses of this machine with --bind",
            AloneError::Rename { .. } => "see to the `rename-command` lines of the configuration",
            AloneError::Users(_) => {
                "see to the aclfile, or to the `user` lines of the configuration"
            }
            AloneError::Directory { .. } | AloneError::Open(OpenError::Path { .. }) => {
                "check its permissions, or name another directory with --dir"
            }
            AloneError::Open(OpenError::Locked { .. }) => {
                "stop that process, or name another directory with --dir"
            }
            AloneError::Open(OpenError::Identity { .. } | OpenError::Foreign { .. }) => {
                "it holds something else and is left as it is; name another directory with --dir"
            }
            AloneError::Restore(RestoreError::TooFewDatabases { .. }) => {
                "nothing was changed; start with more `databases`"
            }
            AloneError::Open(OpenError::Manifest { .. } | OpenError::Corrupt { .. })
            | AloneError::Restore(_) => {
                "nothing was changed; bring the directory back from a backup, or start with an empty one"
            }
            AloneError::Import { .. } => {
                "nothing was changed; see to the cause, repair a damaged file with redis-check-aof or redis-check-rdb, or move it away"
            }
            AloneError::Open(_) | AloneError::Io(_) => {
                "see to the disk, then start again: everything up to the last good write is there"
            }
        }
    }
}

/// What a node tells about its start.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    /// Told when loading takes long, about once a second.
    Loading(RestoreProgress),
    /// Clients are served.
    Ready(RestoreProgress),
}

/// A node that listens, and owns its directory.
#[derive(Debug)]
pub struct Alone {
    executor: Executor,
    dir: PathBuf,
    /// `None`: there is no log, and none is to be written.
    directory: Option<Directory>,
    stopper: Stopper,
}

impl Alone {
    /// Listens, locks the directory, recovers the end of its log, and seeds the hash of this process.
    pub fn open(mut config: Config) -> Result<Alone, AloneError> {
        let dir = settle_directory(&mut config)?;
        let log = dir.join(LOG_DIRECTORY);
        let has_log = !config.is_volatile() || log.exists();
        if config.is_volatile() {
            config.note_volatile();
        }
        table::rename(config.renames()).map_err(|why| AloneError::Rename { why })?;
        fit_descriptors(&mut config)?;
        let mut executor = Executor::start(config)?;
        let node = &mut executor.node;
        load_at_start(&mut node.front.acl, &node.env.config)?;
        let listeners = Listeners::open(&mut node.front.net, node.env.config.settings())?;
        node.front.listeners = Some(listeners);
        let directory = has_log.then(|| Directory::open(&log, OWNER)).transpose()?;
        if let Some(torn) = directory.as_ref().and_then(Directory::torn) {
            warn!(file = %torn.file.display(), bytes = torn.bytes, why = torn.why, "torn end of the log cut");
        }
        let seed = match &directory {
            Some(_) => seed::of(&log),
            None => boot::random_seed(),
        };
        let seed = seed.map_err(|error| AloneError::Directory { path: log, error })?;
        if !HashSeed::new(seed).install() {
            warn!("another node of this process has seeded the hash");
        }
        let stopper = Stopper::new(executor.wake_handle());
        executor.node.departure.stopper = Some(stopper.clone());
        Ok(Alone { executor, dir, directory, stopper })
    }

    /// Where clients are accepted.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners().addresses()
    }

    /// The socket in the file system, if there is one.
    pub fn unix_path(&self) -> Option<&Path> {
        self.listeners().unix_path()
    }

    fn listeners(&self) -> &Listeners {
        self.executor.node.front.listeners.as_ref().expect("opened with the node")
    }

    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Loads and serves until SHUTDOWN or a [`Stopper`]; then everything executed is on disk.
    pub fn run(mut self, tell: &mut dyn FnMut(Stage)) -> Result<(), AloneError> {
        boot::hurry();
        let Some(loaded) = self.load(tell)? else { return Ok(()) };
        let is_volatile = self.executor.node.env.config.settings().is_volatile;
        let (_removed_at_end, directory) = match self.directory.take().filter(|_| !is_volatile) {
            Some(directory) => (None, directory),
            None => {
                info!("Nothing is written to disk: `appendonly no`, and nothing to `save`");
                let (volatile, directory) = VolatileDirectory::create(&self.dir)?;
                (Some(volatile), directory)
            }
        };
        let settings = self.executor.node.env.config.settings();
        let options = boot::lone_log_options(settings, self.executor.wake_handle());
        let mut appender = directory.start(options)?;
        if appender.epoch() < EPOCH {
            appender.begin_mastership(EPOCH)?;
        }
        self.executor.keys.attach_log(appender);
        let newest_time = self.executor.keys.newest_time();
        let log = self.executor.keys.log().expect("attached above").log();
        let node = &mut self.executor.node;
        node.env.clock.begin_in(log.directory(), newest_time);
        node.checkpointer.facts.last_save_at = node.env.clock.peek();
        logging::set_role('M');
        tell(Stage::Ready(loaded));
        resume_replication(&mut self.executor)?;
        let served = self.serve();
        self.executor.keep_lead();
        let Executor { node, keys, .. } = &self.executor;
        shutdown::log_lagging_replicas(&node.env, &node.front, keys);
        let past = node.follower.replication_past(keys);
        // A log that failed cannot be stopped cleanly either; why it failed is the better answer.
        let Some(appender) = self.executor.keys.detach_log() else { return served };
        served?;
        if is_volatile {
            return Ok(());
        }
        let directory = appender.stop()?;
        if let Some((id, offset, db)) = past {
            let op = directory.position().opid;
            past::keep(directory.path(), &Past { op, id, offset, db })?;
        }
        Ok(())
    }

    /// Serves until the node is told to end, and may.
    fn serve(&mut self) -> Result<(), AloneError> {
        loop {
            serve(&mut self.executor)?;
            if farewell::save(&mut self.executor)? {
                return Ok(());
            }
            let node = &mut self.executor.node;
            node.departure.is_due = false;
            self.stopper.take_back();
            node.departure.cancel(&mut node.env, &mut node.front);
        }
    }

    /// Brings the data back, a slice a turn; `None` when the node was stopped meanwhile.
    fn load(&mut self, tell: &mut dyn FnMut(Stage)) -> Result<Option<RestoreProgress>, AloneError> {
        if let Some(directory) = &self.directory {
            // What is loaded may have times of the system's clock.
            self.executor.node.env.clock.begin_in(directory.path(), UnixMs(0));
        }
        if let Some(found) = self.find_import()? {
            return self.import(&found);
        }
        let Some(directory) = &self.directory else { return Ok(Some(RestoreProgress::default())) };
        let settings = self.executor.node.env.config.settings();
        if let Some(export) =
            Export::of(settings, directory.path()).filter(|_| !settings.is_volatile)
        {
            let path = export.file.clone();
            export.begin().map_err(|error| AloneError::Directory { path, error })?;
        }
        let mut restore = Restore::begin(directory)?;
        restore.accept_foreign_images();
        let executor = &mut self.executor;
        executor.node.env.is_loading = true;
        let mut reported = monotonic_clock();
        let mut delayed_until = reported;
        while !restore.is_done() {
            executor.turn_at_once()?;
            if is_over(executor, &self.stopper) {
                return Ok(None);
            }
            if monotonic_clock() < delayed_until {
                executor.turn()?;
                continue;
            }
            let before = restore.progress();
            restore.step(&mut executor.keys, LOAD_SLICE)?;
            let progress = restore.progress();
            let loaded = (progress.keys + progress.ops).saturating_sub(before.keys + before.ops);
            delayed_until = monotonic_clock().plus(load_delay(&executor.node, loaded));
            executor.node.env.facts.load = progress.facts(executor.node.env.now);
            let now = monotonic_clock();
            if now.since(reported) >= REPORT_EVERY {
                reported = now;
                tell(Stage::Loading(progress));
            }
        }
        executor.node.env.is_loading = false;
        executor.node.env.facts.keys_loaded = executor.keys.store().len() as u64;
        Ok(Some(restore.progress()))
    }

    /// What has the say instead of the log: see the table of the module.
    fn find_import(&self) -> Result<Option<Found>, AloneError> {
        let config = &self.executor.node.env.config;
        let has_data = |directory: &&Directory| {
            directory.position().opid > 0 || !directory.checkpoints().is_empty()
        };
        let Some(directory) = self.directory.as_ref().filter(has_data) else {
            return import::find(config);
        };
        import::tell_what_is_left(config, directory.path());
        let Some(export) = Export::of(config.settings(), directory.path()) else { return Ok(None) };
        let (checkpoints, end) = (directory.checkpoints(), directory.position().opid);
        let unreadable = |error| AloneError::Directory { path: export.file.clone(), error };
        if !export.is_new(checkpoints, end).map_err(unreadable)? {
            return Ok(None);
        }
        let file = export.file.display();
        if config.said_in_vain("appendonly") == Some("yes") {
            warn!(
                %file, log = %directory.path().display(),
                "NOT LOADED: `appendonly yes` says that the log counts. To restore this file, start once with `appendonly no`"
            );
            export.guard().map_err(unreadable)?;
            return Ok(None);
        }
        warn!(%file, "somebody has put this file here since the last start: it takes the place of the log");
        Found::image(export.file).map(Some)
    }

    /// Takes over what was found. `None`: the node was stopped meanwhile.
    fn import(&mut self, found: &Found) -> Result<Option<RestoreProgress>, AloneError> {
        let executor = &mut self.executor;
        executor.node.env.is_loading = true;
        let stopper = &self.stopper;
        let is_over = |executor: &Executor| is_over(executor, stopper);
        let is_volatile = executor.node.env.config.settings().is_volatile;
        let is_complete = match self.directory.take().filter(|_| !is_volatile) {
            None => import::load(executor, found, &is_over)?,
            Some(mut directory) => {
                let kept = directory.path().join(import::KEPT);
                let is_complete = import::load_and_keep(executor, found, &kept, &is_over)?;
                if is_complete {
                    directory = set_aside(directory)?;
                    import::begin_log(&mut directory, &kept)?;
                    let settings = executor.node.env.config.settings();
                    if let Some(export) = Export::of(settings, directory.path()) {
                        export.note(found.is_image)?;
                    }
                    found.tell_way_back();
                }
                self.directory = Some(directory);
                is_complete
            }
        };
        if !is_complete {
            return Ok(None);
        }
        executor.node.env.is_loading = false;
        let keys = executor.keys.store().len() as u64;
        executor.node.env.facts.keys_loaded = keys;
        Ok(Some(RestoreProgress { keys, ..RestoreProgress::default() }))
    }
}

/// Gives a log that is not empty another name, and returns a new one in its place, to which the image moves that was kept for it.
/// A directory that cannot be moved, as a mount point, keeps the files in one of its own instead.
fn set_aside(directory: Directory) -> Result<Directory, AloneError> {
    let path = directory.path().to_owned();
    if directory.position().opid == 0 && directory.checkpoints().is_empty() {
        return Ok(directory);
    }
    let mut aside = free_name(&path);
    let is_moved = fs::rename(&path, &aside).is_ok();
    if !is_moved {
        aside = free_name(&path.join(LOG_DIRECTORY));
        directory.link_to(&aside)?;
        // It belongs to the data of before.
        past::take(&path, 0)?;
    }
    warn!(log = %aside.display(), "the data of before is kept here: remove it when nobody needs it any more");
    if !is_moved {
        return Ok(directory);
    }
    let new = Directory::open(&path, OWNER)?;
    for file in [import::KEPT, seed::FILE] {
        fs::rename(aside.join(file), path.join(file))?;
    }
    // The time of this process goes on, and what was loaded goes by it. There is no file if the clock was never set.
    match fs::copy(aside.join(clock::STATE_FILE), path.join(clock::STATE_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        Ok(_) | Err(_) => Ok(new),
    }
}

/// `key-load-delay` for so many keys.
fn load_delay(node: &Node, keys: u64) -> Duration {
    let delay_us = u64::try_from(node.env.config.settings().process.key_load_delay_us).unwrap_or(0);
    Duration::from_micros(delay_us.saturating_mul(keys))
}

/// Goes on in the replication with Redis where the last stop has left it, as a replica if `replicaof` says so.
fn resume_replication(executor: &mut Executor) -> Result<(), AloneError> {
    let Executor { node, keys, .. } = executor;
    let log = keys.log().expect("attached before");
    let past = past::take(log.log().directory(), log.position().opid)?;
    // There may be fewer databases than at the last start.
    let db = past.as_ref().map_or(0, |past| past.db);
    let db = if db < keys.store().databases() { db } else { 0 };
    if let Some(past) = &past {
        keys.stream_mut().resume(&past.id, past.offset, db);
    }
    if !follow_as_configured(node, keys, db) && past.is_some() {
        keys.stream_mut().lead();
    }
    Ok(())
}

/// `replicaof` of the configuration; `db` is selected in the master's stream. `false`: this node is a master.
fn follow_as_configured(node: &mut Node, keys: &mut Keyspace, db: u16) -> bool {
    let replicaof = node.env.config.settings().replicaof.clone();
    let Some((host, port)) = replicaof.split_once(' ') else { return false };
    let port = port.trim().parse();
    match port {
        Ok(port) => {
            let (parts, mut around) = node.split(keys);
            parts.follower.follow_redis(&mut around, host.to_owned(), port, db);
        }
        Err(_) => warn!(replicaof, "no port to connect to"),
    }
    port.is_ok()
}

/// Turns until the node is told to end.
fn serve(executor: &mut Executor) -> Result<(), AloneError> {
    while !executor.node.departure.is_due {
        executor.turn()?;
        executor.follow_redis()?;
        let node = &mut executor.node;
        node.departure.poll(&mut node.env, &mut node.front, &executor.keys);
        let log = executor.keys.log().expect("a node that serves has a log").log();
        executor.node.env.facts.log_failed = !log.is_sound();
    }
    Ok(())
}

fn is_over(executor: &Executor, stopper: &Stopper) -> bool {
    executor.node.departure.is_due || stopper.is_wanted()
}

/// Makes `dir` absolute, so that CONFIG GET tells where the data is; it must be there already.
fn settle_directory(config: &mut Config) -> Result<PathBuf, AloneError> {
    let named = match config.get("dir") {
        None | Some("") => Path::new("."),
        Some(named) => Path::new(named),
    };
    let failed = |error| AloneError::Directory { path: named.to_owned(), error };
    let dir = named.canonicalize().map_err(failed)?;
    if !dir.is_dir() {
        return Err(failed(io::ErrorKind::NotADirectory.into()));
    }
    put(config, "dir", dir.to_string_lossy().into_owned());
    Ok(dir)
}

/// Lowers `maxclients` to what the system lets this process open.
fn fit_descriptors(config: &mut Config) -> Result<(), AloneError> {
    let wanted = config.settings().maxclients;
    let fit = boot::provide_descriptors(wanted)?;
    if fit < wanted {
        warn!(wanted, fit, "maxclients lowered: raise the limit of open files (ulimit -n)");
        put(config, "maxclients", fit.to_string());
    }
    Ok(())
}

fn put(config: &mut Config, name: &str, value: String) {
    let directive = Directive { name: name.to_owned(), words: vec![value] };
    config.load([&directive]).expect("the value is of the parameter's kind");
}
