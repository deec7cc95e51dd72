//! Applications that write without pause through one client object of a library, while masters come and go.
//!
//! Each is what people write: on an error it says so and tries again with the same object; nothing is made anew. A
//! program writes one line for each attempt, `+` or `-` and the error.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use redis::sentinel::{SentinelClient, SentinelServerType};

use crate::needs::{needs, python};
use crate::site::Site;
use crate::wait::{DEADLINE, eventually, within};

/// Pause between two writes of one application.
const PAUSE: Duration = Duration::from_millis(2);
/// So many good writes in a row show that an application is back.
const STEADY_COUNT: u64 = 25;

/// What one application has experienced since it was last asked.
#[derive(Clone, Debug)]
struct Experience {
    good_at: Option<Instant>,
    /// Longest time without a good write.
    gap: Duration,
    in_a_row: u64,
    errors: u64,
    last_error: String,
}

impl Experience {
    fn note(&mut self, attempt: Result<(), String>) {
        let now = Instant::now();
        match attempt {
            Ok(()) => {
                self.gap = self.gap.max(self.good_at.map_or(Duration::ZERO, |good| now - good));
                self.good_at = Some(now);
                self.in_a_row += 1;
            }
            Err(error) => {
                self.in_a_row = 0;
                self.errors += 1;
                self.last_error = error;
            }
        }
    }
}

/// One application.
#[derive(Debug)]
pub struct Follower {
    pub name: &'static str,
    experience: Arc<Mutex<Experience>>,
    stop: Arc<AtomicBool>,
    child: Option<Child>,
    thread: Option<JoinHandle<()>>,
}

/// What a change of master was for one application.
#[derive(Clone, Debug)]
pub struct Outage {
    /// Longest time without a good write.
    pub gap: Duration,
    /// Errors that the application saw.
    pub errors: u64,
    pub last_error: String,
}

impl Follower {
    fn thread(
        name: &'static str,
        mut attempt: impl FnMut() -> Result<(), String> + Send + 'static,
    ) -> Follower {
        let experience = Follower::blank();
        let (told, stop) = (Arc::clone(&experience), Arc::new(AtomicBool::new(false)));
        let ends = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                let result = attempt();
                lock(&told).note(result);
                std::thread::sleep(PAUSE);
            }
        });
        Follower { name, experience, stop, child: None, thread: Some(thread) }
    }

    fn program(name: &'static str, command: &mut Command) -> Follower {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let experience = Follower::blank();
        let told = Arc::clone(&experience);
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let thread = std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                lock(&told).note(match line.strip_prefix('-') {
                    Some(error) => Err(error.to_owned()),
                    None => Ok(()),
                });
            }
        });
        let stop = Arc::new(AtomicBool::new(false));
        Follower { name, experience, stop, child: Some(child), thread: Some(thread) }
    }

    fn blank() -> Arc<Mutex<Experience>> {
        let (gap, last_error) = (Duration::ZERO, String::new());
        let experience = Experience { good_at: None, gap, in_a_row: 0, errors: 0, last_error };
        Arc::new(Mutex::new(experience))
    }

    /// From here on counts what happens.
    pub fn begin(&self) {
        let mut experience = lock(&self.experience);
        experience.gap = Duration::ZERO;
        experience.errors = 0;
        experience.in_a_row = 0;
    }

    /// Only good writes from here on show that the application is back.
    pub fn begin_steady(&self) {
        lock(&self.experience).in_a_row = 0;
    }

    /// Waits until the application writes steadily; what it went through since [`Follower::begin`].
    pub fn recovered(&self) -> Outage {
        let recovered = within(DEADLINE, PAUSE, "steady writes", || {
            let Experience { gap, errors, last_error, in_a_row, .. } =
                lock(&self.experience).clone();
            (in_a_row >= STEADY_COUNT).then_some(Outage { gap, errors, last_error })
        });
        recovered.unwrap_or_else(|error| {
            panic!("{} is stuck: {error}: {:?}", self.name, lock(&self.experience))
        })
    }
}

fn lock(experience: &Mutex<Experience>) -> MutexGuard<'_, Experience> {
    experience.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(child) = &mut self.child {
            // One that is gone already is what is wanted.
            let _ = child.kill();
            let _ = child.wait();
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Programs that are not of Rust, where they are installed.
#[derive(Clone, Debug, Default)]
pub struct Programs {
    /// A Python with redis-py.
    pub python: Option<PathBuf>,
    /// A directory with `node_modules/ioredis`.
    pub node: Option<PathBuf>,
}

impl Programs {
    /// As `./test` arranges it.
    pub fn from_environment() -> Programs {
        let node = std::env::var_os("POLLUX_TEST_NODE").map(PathBuf::from);
        let node = needs("ioredis", node.ok_or("POLLUX_TEST_NODE is not set"));
        Programs { python: python(), node }
    }
}

/// One application for each library, in plain and in Sentinel mode, all at work when this returns.
pub fn followers(site: &Site, programs: &Programs) -> Vec<Follower> {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/clients");
    let (port, sentinel) = (site.port().to_string(), site.sentinel());
    let (_, sentinel_port) = sentinel.rsplit_once(':').expect("ip:port");
    let mut all = vec![rust_plain(site), rust_sentinel(&sentinel)];
    let modes = [("plain", port.as_str()), ("sentinel", sentinel_port)];
    if let Some(python) = &programs.python {
        for (name, (mode, port)) in ["redis-py plain", "redis-py sentinel"].into_iter().zip(modes) {
            let script = sources.join("follow.py");
            all.push(Follower::program(name, Command::new(python).arg(script).args([mode, port])));
        }
    }
    if let Some(folder) = &programs.node {
        // Modules are looked for beside the script.
        let script = folder.join("follow.mjs");
        std::fs::copy(sources.join("follow.mjs"), &script).expect("a copy of the script");
        for (name, (mode, port)) in ["ioredis plain", "ioredis sentinel"].into_iter().zip(modes) {
            all.push(Follower::program(name, Command::new("node").arg(&script).args([mode, port])));
        }
    }
    all.iter().for_each(|follower| drop(follower.recovered()));
    all
}

fn write(connection: &mut Option<redis::Connection>) -> Result<(), String> {
    let open = connection.as_mut().expect("just made");
    let written: redis::RedisResult<i64> = redis::cmd("INCR").arg("rust").query(open);
    written.map(drop).map_err(|error| {
        // What the documentation of the library asks for: a connection is not for ever, its client is.
        *connection = None;
        error.to_string()
    })
}

fn rust_plain(site: &Site) -> Follower {
    let client = redis::Client::open(format!("redis://{}/", site.endpoint())).expect("a URL");
    let mut connection = None;
    Follower::thread("rust plain", move || {
        if connection.is_none() {
            connection = Some(client.get_connection().map_err(|error| error.to_string())?);
        }
        write(&mut connection)
    })
}

fn rust_sentinel(sentinel: &str) -> Follower {
    let name = "default".to_owned();
    let urls = vec![format!("redis://{sentinel}/")];
    let mut client = eventually("a Sentinel", || {
        SentinelClient::build(urls.clone(), name.clone(), None, SentinelServerType::Master).ok()
    });
    let mut connection = None;
    Follower::thread("rust sentinel", move || {
        if connection.is_none() {
            connection = Some(client.get_connection().map_err(|error| error.to_string())?);
        }
        write(&mut connection)
    })
}
