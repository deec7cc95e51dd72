//! `pollux`: every role and every verb of the database in one program.

mod address;
mod args;
mod authority;
mod child;
mod config_server;
mod contexts;
mod dns;
mod help;
mod host;
mod init;
mod launch;
mod layout;
mod log;
mod manual;
mod member;
mod membership;
mod moment;
mod named_file;
mod operate;
mod out;
mod own_log;
mod ownership;
mod ports;
mod roles;
mod secrets;
mod server;
mod shape;
mod terminal;
mod unit;
mod up;

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use allocator as _;
use anyhow::Result;
use args::{At, Cli, Command};
use clap::FromArgMatches as _;
use contexts::Cluster;
use tracing_subscriber::fmt::MakeWriter;

/// Exit code when what was asked for did not happen.
const FAILED: u8 = 1;
/// Exit code when what was asked for makes no sense; the same as clap's.
const USAGE: u8 = 2;
/// Exit code of the agent of a host that was removed from its cluster: starting it again is of no use. The units of systemd know it.
const REMOVED: u8 = 3;

fn main() -> ExitCode {
    secrets::leave_process_list();
    if init::is_needed(secrets::arguments()) {
        return init::run(secrets::arguments()).unwrap_or_else(|error| {
            out::say_error(format_args!("pollux: cannot be the first process: {error}"));
            ExitCode::from(FAILED)
        });
    }
    let words = secrets::completed(secrets::arguments());
    match words.map_err(anyhow::Error::from).and_then(|words| do_as_told(&words)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Standard error may be closed; the exit code still tells.
            out::say_error(format_args!("pollux: {}", out::with_causes(&error)));
            ExitCode::from(exit_code(&error))
        }
    }
}

fn exit_code(error: &anyhow::Error) -> u8 {
    let is_usage = error.downcast_ref().is_some_and(|trouble: &out::Trouble| trouble.is_usage);
    match error.downcast_ref::<agent::RunError>() {
        _ if is_usage => USAGE,
        Some(agent::RunError::Removed) => REMOVED,
        Some(_) | None => FAILED,
    }
}

fn do_as_told(arguments: &[OsString]) -> Result<()> {
    let words: Vec<String> =
        arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    match words.as_slice() {
        [program, words @ ..] if server::is_asked_for_by_name(program) => {
            return server::run(words);
        }
        [_, help, name] if help == "help" && !name.starts_with('-') => {
            out::say(help::text(name)?);
            return Ok(());
        }
        _ => {}
    }
    let parsed = help::command().try_get_matches_from(arguments);
    match parsed.and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches))) {
        Ok((cli, matches)) => run(cli.command, &At::of(&matches)),
        Err(error) => secrets::without_secrets(error, arguments).exit(),
    }
}

/// The directory that the command writes into. `pollux server` finds its directory in its configuration.
fn written_directory(command: &Command) -> Option<&Path> {
    Some(match command {
        Command::Up(args) => &args.dir,
        Command::Host(args::HostCommand::Run(args)) => &args.dir,
        Command::Agent(args) if !args.detach.detach => &args.dir,
        Command::Config(args) if !args.detach.detach => match &args.command {
            None => &args.dir,
            Some(args::Servers::Restore(args)) => &args.dir,
            Some(_) => return None,
        },
        Command::Instance(args::Instance::Set(args))
            if args.port.is_some() && Cluster::directory(&args.at).is_some() =>
        {
            &args.at.dir
        }
        Command::Log(args::Log::Prune(args)) => &args.dir,
        _ => return None,
    })
}

fn run(command: Command, at: &At) -> Result<()> {
    if let Some(dir) = written_directory(&command) {
        ownership::enter(dir)?;
    }
    match command {
        Command::Up(args) => {
            log_to_stderr("warn");
            block_on(up::run(args))
        }
        Command::Status(args) => ask(at, operate::status(&args)),
        Command::Logs(args) => ask(at, operate::logs(&args)),
        Command::Connect(args) => ask(at, operate::prompt(&args)),
        Command::Login(args) => block_on(operate::login(args)),
        Command::Logout(args) => block_on(operate::logout(args)),
        Command::Context(command) => operate::context(command),
        Command::Health(args) => ask(at, operate::health(&args)),
        Command::Instance(command) => ask(at, operate::instance(command)),
        Command::Backup(command) => ask(at, operate::backup(command)),
        Command::Restore(args) => ask(at, operate::restore(&args)),
        Command::Feed(command) => ask(at, operate::feed(command)),
        Command::Changes(args) => ask(at, operate::changes(&args)),
        Command::Operation(command) => ask(at, operate::operation(command)),
        Command::Migrate(command) => ask(at, operate::migrate(command)),
        Command::Spec(command) => ask(at, operate::spec(command)),
        Command::Host(args::HostCommand::Run(args)) => {
            log_to_stderr("warn");
            block_on(host::run(args))
        }
        Command::Host(args::HostCommand::Manage(command)) => ask(at, operate::host(command)),
        Command::Zone(command) => ask(at, operate::zone(command)),
        Command::Global(command) => ask(at, operate::global(command)),
        Command::Upgrade(args) => ask(at, operate::upgrade(&args)),
        Command::Drill(command) => ask(at, operate::drill(command)),
        Command::Events(args) => ask(at, operate::events(&args)),
        Command::Top(args) => ask(at, operate::top(args)),
        Command::Alarm(command) => ask(at, operate::alarm(command)),
        Command::Notify(command) => ask(at, operate::notify(command)),
        Command::User(command) => ask(at, operate::user(command)),
        Command::Access(command) => ask(at, operate::access(command)),
        Command::Audit(args) => ask(at, operate::audit(args)),
        Command::Trust(command) => ask(at, operate::trust(command)),
        Command::Log(command) => log::run(command),
        Command::Agent(args) => {
            log_to_stderr("info");
            let serve = |programs| block_on(roles::agent(&args, programs));
            launch::service(&args.dir, "agent", &args.detach, serve)
        }
        Command::Config(args::Config { command: Some(command), .. }) => {
            ask(at, operate::config(command))
        }
        Command::Config(args) => {
            log_to_stderr("info,openraft=error");
            let serve = |programs| block_on(roles::config(&args, programs));
            launch::service(&args.dir, &format!("config-{}", args.id), &args.detach, serve)
        }
        Command::Node(args) => {
            log_to_stderr("info");
            member::run(&args)
        }
        Command::Proxy(args) => {
            log_to_stderr("info");
            roles::proxy(&args)
        }
        Command::Transfer(args) => {
            log_to_stderr("info");
            roles::transfer(&args)
        }
        Command::Hold => roles::hold(),
        Command::Server(args) => server::run(&args.words),
        Command::Version { json } => {
            say_version(json);
            Ok(())
        }
        Command::Completion { shell } => manual::completion(shell),
        Command::Manual { dir } => manual::pages(&dir),
    }
}

fn say_version(json: bool) {
    let (own, redis) = (env!("CARGO_PKG_VERSION"), base::RedisVersion::DEFAULT);
    match json {
        true => out::say_json(&api::ProgramVersion::own()),
        false => out::say(format_args!("pollux {own} (behaves as Redis {redis})")),
    }
}

/// Runs an operator command against its cluster, and adds advice to the error of a failed request.
fn ask(at: &At, command: impl Future<Output = Result<()>>) -> Result<()> {
    block_on(command).map_err(|error| operate::with_advice(at, error))
}

/// The control plane's runtime; data nodes have their own loop.
fn block_on<F: Future<Output = Result<()>>>(future: F) -> Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(future)
}

/// Logs go to standard error, which whoever started us sends to a file. `POLLUX_LOG` changes what is
/// logged, in the form of `RUST_LOG`.
fn log_to_stderr(default: &str) {
    log_to(default, io::stderr);
}

fn log_to(default: &str, writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static) {
    let filter = tracing_subscriber::EnvFilter::builder()
        .with_env_var("POLLUX_LOG")
        .try_from_env()
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(default));
    // A log that cannot be written (a full disk, a terminal that is gone) must not end the process: the library would
    // tell so on standard error, and panic when that fails as well.
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        .with_ansi(false)
        .log_internal_errors(false)
        .init();
}
