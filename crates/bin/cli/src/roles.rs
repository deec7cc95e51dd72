//! The roles: processes that `up` and the agent start, each with what it reads from its directory.

use std::io::{self, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process;
use std::sync::Arc;

use agent::Stop;
use anyhow::{Context as _, Result, bail};
use programs::Programs;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::layout::{self, Found, Layout};
use crate::out::Trouble;
use crate::server::on_signals;
use crate::{args, authority, config_server, membership, own_log};

/// `yes`: the control group of the process is there for the cluster alone, and may be divided. A unit of systemd that says so
/// switches the division off when its main process has ended: see packaging/systemd.
const OWN_CGROUP_VARIABLE: &str = "POLLUX_OWN_CGROUP";
/// Exit code of a job whose result nobody waits for any more.
const ABANDONED: i32 = 1;

/// Refuses a kernel on which processes cannot be started and watched.
pub(crate) fn check_kernel() -> Result<(), Trouble> {
    agent::process::check_kernel().map_err(|old| {
        let remedy =
            "upgrade the kernel, or allow that call in the seccomp profile of the container";
        Trouble::new(old.to_string(), remedy)
    })
}

/// `pollux agent`
pub(crate) async fn agent(args: &args::Agent, programs: Arc<Programs>) -> Result<()> {
    check_kernel()?;
    let host = membership::of_agent(args).await?;
    // The command lines of nodes name it, and a later agent knows them by that.
    let dir = std::path::absolute(&args.dir).context("the working directory is gone")?;
    let options = agent::Options {
        dir: layout::agent_dir(&dir),
        nodes_dir: layout::nodes_dir(&dir),
        proxies_dir: layout::proxies_dir(&dir),
        host_dir: dir.clone(),
        host: host.host,
        cluster: host.cluster,
        secret: host.secret,
        config_servers: host.config_servers,
        binary: programs.path(),
        programs: Some(Arc::clone(&programs)),
        listen: host.listen,
        ports: host.ports,
        seeds: host.seeds,
        zone: host.zone,
        region: host.region,
        patience: agent::Patience::default(),
        authorities: host.encrypted.then(|| authority::public_file(&args.dir)),
        owns_cgroup: std::env::var_os(OWN_CGROUP_VARIABLE).is_some_and(|value| value == "yes"),
    };
    let (stop, stopped) = watch::channel(Stop::No);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut drain = signal(SignalKind::user_defined1())?;
    tokio::spawn(async move {
        loop {
            let is_running = *stop.borrow() == Stop::No;
            let wish = tokio::select! {
                _ = terminate.recv() => Stop::Leave,
                _ = interrupt.recv() => Stop::Leave,
                _ = drain.recv() => Stop::Drain,
                () = programs.switching(), if is_running => {
                    stop.send_replace(Stop::Leave);
                    continue;
                }
            };
            tracing::info!(?wish, "signal");
            programs.note_stop();
            stop.send_replace(wish);
        }
    });
    agent::run(options, stopped).await.context("agent")
}

/// `pollux config`
pub(crate) async fn config(args: &args::Config, programs: Arc<Programs>) -> Result<()> {
    let options = match config_server::options(args).await? {
        Some(options) => options,
        None => founder(&args.dir, args.id)?,
    };
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let options = control::Options { programs: Some(Arc::clone(&programs)), ..options };
    let stopped = Arc::clone(&programs);
    // A task also notes a signal that arrives while the server stops for an upgrade.
    let signalled = tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("asked to end");
        stopped.note_stop();
    });
    let stop = async move {
        tokio::select! {
            _ = signalled => {}
            () = programs.switching() => {}
        }
    };
    let id = options.server_id;
    control::run(options, stop).await.with_context(|| format!("config server {id}"))
}

/// One of those that `pollux up` founded the cluster with.
pub(crate) fn founder(dir: &Path, id: u8) -> Result<control::Options> {
    let layout = own_layout(dir)?;
    let servers = layout.config_servers.len();
    let Some(listen) = id.checked_sub(1).and_then(|at| layout.config_servers.get(usize::from(at)))
    else {
        bail!(Trouble::usage(
            format!("{} has {servers} config server(s), and --id says {id}", dir.display()),
            format!("--id takes 1 to {servers}"),
        ));
    };
    Ok(control::Options {
        dir: layout::config_dir(dir, id),
        listen: *listen,
        server_id: id.into(),
        members: control::Members::Founders((1..).zip(layout.config_addresses()).collect()),
        seeds: layout.config_addresses(),
        cluster: layout.cluster,
        secret: layout.secret.clone(),
        authority: layout.encrypted.then(|| authority::first_file(dir)),
        sentinel: control::SentinelOptions {
            addresses: (1..).zip(layout.sentinels.iter().copied()).collect(),
            password: layout.sentinel_password.clone(),
            // One of them is enough, and they share an address.
            dns: layout.dns.as_ref().filter(|_| id == 1).map(|zone| zone.options(layout.listen)),
        },
        region_port: layout.region_ports.get(usize::from(id - 1)).copied(),
        probes: true,
        programs: None,
    })
}

/// `pollux proxy`: runs until its agent, or SIGTERM, ends it.
pub(crate) fn proxy(args: &args::Proxy) -> Result<()> {
    begin_kept(&args.detach);
    let conf = proxy::Conf::read(&args.dir)
        .with_context(|| args.dir.join("proxy.conf").display().to_string())?;
    let proxy = proxy::Proxy::open(&args.dir, conf).context("cannot start the proxy")?;
    let stopper = proxy.stopper();
    on_signals(move |name, _| {
        tracing::info!(name, "asked to end");
        stopper.stop();
    })?;
    announce(&args.dir, "proxy", proxy.address())?;
    proxy.run().context("the proxy has failed")?;
    tracing::info!("stopped");
    Ok(())
}

/// `pollux transfer`: until its agent ends, or says no more.
pub(crate) fn transfer(args: &args::Transfer) -> Result<()> {
    let (input, output) = (BufReader::new(io::stdin()), io::stdout());
    if args.job {
        return transfer::run_job(input, output, || process::exit(ABANDONED)).context("the job");
    }
    own_log::keep_below(agent::process::LOG_BYTES_MAX);
    if args.migration {
        return transfer::run_migration(input, output).context("the migration");
    }
    if args.channels {
        return channel::run(input, output).context("the channels");
    }
    let dir = std::path::absolute(&args.dir).context("the working directory is gone")?;
    let options = transfer::Options {
        own_store: agent::backups_dir(&dir),
        dir: layout::transfer_dir(&dir),
        program: std::env::current_exe().context("cannot find the program's own file")?,
    };
    transfer::run(options, input, output).context("the worker")
}

/// `pollux hold`
pub(crate) fn hold() -> Result<()> {
    let listener = std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned()?;
    agent::hold(listener).context("no agent has taken the connections")
}

/// Leaves word for the agent where a node or proxy hears it, and which process it is.
pub(crate) fn announce(dir: &Path, role: &str, address: SocketAddr) -> Result<()> {
    let told = [("address", address.to_string()), ("pid", std::process::id().to_string())];
    for (name, text) in told {
        let path = dir.join(format!("{role}.{name}"));
        base::file::replace(&path, text.as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// The beginning of a process that an agent keeps.
pub(crate) fn begin_kept(detach: &args::Detach) {
    if detach.detach {
        agent::process::detach();
        // The agent rotates the log, unless it is gone.
        own_log::keep_below(2 * agent::process::LOG_BYTES_MAX);
    }
}

pub(crate) fn begin(detach: &args::Detach) {
    if detach.detach {
        agent::process::detach();
        own_log::keep_below(agent::process::LOG_BYTES_MAX);
    }
}

fn own_layout(dir: &Path) -> Result<Layout> {
    match Layout::find(dir)? {
        Found::Ours(layout) => Ok(*layout),
        Found::Nothing | Found::Foreign { .. } => bail!(Trouble::new(
            format!("{} has no pollux.json", dir.display()),
            "`pollux up` starts this command for its own directory; on another host say --join and --token",
        )),
    }
}
