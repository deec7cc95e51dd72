//! `pollux server`: one node without a cluster, which can stand in for redis-server: the same command line,
//! configuration file, log and signals.
//!
//! ```text
//!   arguments --command_line--> Config --> background? --> journal --> node::modes::standalone::Alone --> Ready to accept connections
//! ```

mod command_line;
mod journal;
mod owner;
mod service;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::{process, thread};

use anyhow::{Context as _, Result};
use command_line::{CommandLine, Instead};
use journal::Sink;
use node::basics::boot::ListenError;
use node::basics::config::file::{self, Directive, Place, ReadError};
use node::basics::config::{Config, DirectiveError};
use node::basics::stopper::Stopper;
use node::modes::standalone::{Alone, AloneError, Stage};
pub(crate) use owner::OWNER_VARIABLE;
use service::{PidFile, Supervisor};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{error, info, warn};

use crate::out::{self, Trouble};
use crate::secrets::is_about_secret;
use crate::{ownership, ports};

/// Names under which this program behaves as `pollux server`, for scripts that start redis-server.
const NAMES: [&str; 2] = ["redis-server", "valkey-server"];

const PARAMETERS_REMEDY: &str =
    "parameters are those of redis.conf, as --name value; see `pollux server --help`";

const USAGE: &str = "\
Usage: pollux server [CONFIG-FILE] [--NAME VALUE...]... [-]
       pollux server -v | --version

Parameters are those of redis.conf. `-` reads more of them from standard input.

Examples:
  pollux server /etc/redis/redis.conf
  pollux server --port 7000 --dir /var/lib/pollux --maxmemory 1gb
  echo 'maxmemory 128mb' | pollux server -";

/// The twins and their stars. The suites of Redis look for the process id in it.
const GREETING: &str = r"
        Castor *              * Pollux
              / \            / \
             *   \          /   *        Pollux {version}
            /     *--------*     \
           *      |        |      *      Port: {port}
          /       *        *       \     PID: {pid}
         *       /          \       *
                *            *

";

/// Whether the program was started by a name of redis-server's.
pub(crate) fn is_asked_for_by_name(program: &str) -> bool {
    let name = Path::new(program).file_name();
    NAMES.iter().any(|known| name.is_some_and(|name| name == *known))
}

/// Runs until SHUTDOWN, SIGTERM or SIGINT.
pub(crate) fn run(words: &[String]) -> Result<()> {
    match command_line::instead_of_serving(words) {
        Some(Instead::Version) => {
            out::say(format_args!(
                "Pollux server v={} (behaves as Redis {}) bits={}",
                env!("CARGO_PKG_VERSION"),
                base::RedisVersion::DEFAULT,
                usize::BITS
            ));
            return Ok(());
        }
        Some(Instead::Help) => {
            out::say(USAGE);
            return Ok(());
        }
        None => {}
    }
    let config = configure(words)?;
    let dir = Path::new(config.get("dir").filter(|dir| !dir.is_empty()).unwrap_or("."));
    // The working directory is often the home of a user, and no directory of a service.
    let log = dir.join(node::modes::standalone::LOG_DIRECTORY);
    ownership::enter(if dir.is_absolute() && !log.exists() { dir } else { &log })?;
    // A change of the user would cancel the request.
    owner::end_with_owner().context("the end of another process cannot be waited for")?;
    ports::await_release(config.settings().port);
    let sink = sink(&config);
    sink.check().map_err(|error| {
        let path = config.get("logfile").unwrap_or_default();
        Trouble::new(format!("cannot write {path}: {error}"), "name another --logfile")
    })?;
    let supervisor = Supervisor::of(config.get("supervised").unwrap_or_default());
    // A supervisor waits for the process that it started.
    let in_background = config.settings().goes_to_background && !supervisor.is_there();
    if in_background && service::went_on_in_the_background()? {
        return Ok(());
    }
    serve(config, &sink, supervisor, in_background)
}

fn serve(config: Config, sink: &Sink, supervisor: Supervisor, in_background: bool) -> Result<()> {
    let pid_file = config.get("pidfile").unwrap_or_default().to_owned();
    node::basics::logging::configure(config.settings());
    journal::start(sink.clone());
    greet(&config);
    let shown = logo(&config, sink);
    let node = Alone::open(config).map_err(|problem| trouble(&problem))?;
    // As in Redis not before there is somebody to connect to: programs wait for its pid.
    match shown {
        Some(text) => sink.write(&text),
        None => info!("Running mode=standalone."),
    }
    let _pid_file = PidFile::write(&pid_file, in_background);
    stop_on_signals(node.stopper())?;
    let addresses = node.addresses().to_vec();
    let path = node.unix_path().map(Path::to_owned);
    for address in &addresses {
        info!("Listening on {address}");
    }
    info!("Server initialized");
    let stopped = node.run(&mut |stage| match stage {
        Stage::Loading(progress) => {
            let (percent, left) = (progress.percent(), progress.seconds_left());
            info!(
                keys = progress.keys,
                ops = progress.ops,
                seconds_left = left,
                "Loading: {percent} %"
            );
        }
        Stage::Ready(_) => {
            if !addresses.is_empty() {
                info!("Ready to accept connections tcp");
            }
            if path.is_some() {
                info!("Ready to accept connections unix");
            }
            supervisor.tell_ready();
        }
    });
    supervisor.tell_stopping();
    stopped.map_err(|problem| trouble(&problem))?;
    info!("Everything is on disk");
    warn!("Pollux is now ready to exit, bye bye...");
    Ok(())
}

/// What stands at the head of the log of each start.
fn greet(config: &Config) {
    let version = env!("CARGO_PKG_VERSION");
    info!("Pollux is starting");
    info!(
        "Pollux version={version}, behaves as Redis {}, bits={}, pid={}, just started",
        config.settings().redis_version.unwrap_or(base::RedisVersion::DEFAULT),
        usize::BITS,
        process::id()
    );
    let without_effect = config.without_effect();
    if !without_effect.is_empty() {
        warn!(
            "These settings have no effect here, `pollux help settings` says why: {}",
            without_effect.join(", ")
        );
    }
    match config.file() {
        Some(_) => info!("Configuration loaded"),
        None => warn!(
            "Warning: no config file specified, using the default config. In order to specify a config file use \
             pollux server /path/to/redis.conf"
        ),
    }
}

/// What is shown to a person at a terminal, or to who asks for it.
fn logo(config: &Config, sink: &Sink) -> Option<String> {
    let is_seen = matches!(sink, Sink::Stdout) && std::io::stdout().is_terminal();
    let is_wanted = is_seen || config.get("always-show-logo") == Some("yes");
    is_wanted.then(|| {
        let (pid, port) = (process::id().to_string(), config.settings().port.to_string());
        let text = GREETING.replace("{version}", env!("CARGO_PKG_VERSION"));
        text.replace("{pid}", &pid).replace("{port}", &port)
    })
}

/// Where the log goes: `logfile`, which is relative to `dir` as in Redis, or standard output.
fn sink(config: &Config) -> Sink {
    match config.get("logfile") {
        None | Some("") => Sink::Stdout,
        Some(path) => Sink::File(Path::new(config.get("dir").unwrap_or(".")).join(path)),
    }
}

fn trouble(problem: &AloneError) -> Trouble {
    if let AloneError::Listen(ListenError::InUse { address }) = problem {
        warn!("Failed listening on port {} (tcp), aborting.", address.port());
    }
    error!("{problem}");
    Trouble::new(problem.to_string(), problem.remedy())
}

/// The file, if one is named, then standard input, and the arguments, which have the last word.
fn configure(words: &[String]) -> Result<Config> {
    let line = CommandLine::parse(words)?;
    let mut config = Config::default();
    let mut lines: Vec<(Place, Directive)> = Vec::new();
    if let Some(path) = &line.file {
        lines = file::read_lines(path).map_err(|error| unreadable(&error))?;
        config.set_file(path.canonicalize().unwrap_or_else(|_| PathBuf::from(path)));
    }
    lines.extend(line.read_stdin()?);
    let directives = lines.iter().map(|(_, directive)| directive).chain(&line.directives);
    config.load_all(directives.clone()).map_err(|(at, error)| {
        let place = lines.get(at).map(|(place, _)| format!("{place}: ")).unwrap_or_default();
        let directive = directives.clone().nth(at);
        let told = directive.map_or_else(|| error.to_string(), |it| without_secrets(it, &error));
        let misspelt = directive.filter(|_| matches!(error, DirectiveError::Unknown(_)));
        let remedy = match misspelt.and_then(|it| protocol::parameters::similar_name(&it.name)) {
            Some(name) => format!("did you mean {name}? {PARAMETERS_REMEDY}"),
            None => PARAMETERS_REMEDY.to_owned(),
        };
        Trouble::usage(place + &told, remedy)
    })?;
    Ok(config)
}

fn unreadable(error: &ReadError) -> Trouble {
    let remedy = match error {
        ReadError::Io { .. } => "name a readable configuration file before the first --name",
        _ => "mend the file; it has the form of redis.conf",
    };
    Trouble::usage(error.to_string(), remedy)
}

/// Why a directive cannot be obeyed. The error repeats all of it, which is not for one with a password.
fn without_secrets(directive: &Directive, error: &DirectiveError) -> String {
    let name = &directive.name;
    match error {
        _ if !is_about_secret(name) && !name.eq_ignore_ascii_case("user") => error.to_string(),
        DirectiveError::Value { problem, .. } => format!("'{name}': {problem}"),
        DirectiveError::Unknown(_) | DirectiveError::NotAvailable(_) => format!(
            "unknown parameter '{name}' or wrong number of arguments: a value with spaces needs quotes"
        ),
    }
}

/// A second SIGINT ends the process at once.
pub(crate) fn stop_on_signals(stopper: Stopper) -> Result<()> {
    on_signals(move |name, is_interrupt| {
        if is_interrupt && stopper.is_wanted() {
            warn!("You insist... exiting now.");
            process::exit(1);
        }
        warn!("Received {name} scheduling shutdown...");
        if is_interrupt { stopper.interrupt() } else { stopper.stop() }
    })
}

/// Does `act` at each signal that asks for the end; it hears its name, and whether it is SIGINT. A thread of its own waits for
/// them: the executor belongs to the data. SIGHUP is ignored, so that a server outlives the terminal that it was started from.
pub(crate) fn on_signals(mut act: impl FnMut(&'static str, bool) + Send + 'static) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (mut terminate, mut interrupt, mut hang_up) = {
        let _inside = runtime.enter();
        let waiting = |kind| signal(kind);
        (
            waiting(SignalKind::terminate())?,
            waiting(SignalKind::interrupt())?,
            waiting(SignalKind::hangup())?,
        )
    };
    let wait = move || {
        runtime.block_on(async {
            loop {
                let (name, is_interrupt) = next(&mut terminate, &mut interrupt, &mut hang_up).await;
                act(name, is_interrupt);
            }
        });
    };
    thread::Builder::new().name("signals".to_owned()).spawn(wait).context("no thread")?;
    Ok(())
}

/// The next signal that means something: its name, and whether it is SIGINT, whose repetition ends the process.
async fn next(
    terminate: &mut Signal,
    interrupt: &mut Signal,
    hang_up: &mut Signal,
) -> (&'static str, bool) {
    loop {
        tokio::select! {
            _ = terminate.recv() => return ("SIGTERM", false),
            _ = interrupt.recv() => return ("SIGINT", true),
            _ = hang_up.recv() => {}
        }
    }
}
