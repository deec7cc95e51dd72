//! `pollux instance create --from` and `pollux instance cutover`: data that an instance takes over.
//!
//! ```text
//!   redis://...       the instance follows that server until the cutover
//!   dump.rdb, AOF     `pollux server` loads it here, the instance follows that one, and the cutover comes by itself
//! ```
//!
//! So a file may lie on any machine that the hosts of the cluster can reach.

use std::io;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::path::Path;

use anyhow::{Result, bail};
use api::client::{Client, ClientError};
use api::{
    CreateInstance, CutoverOutcome, CutoverRequest, Ending, ImportRequest, InstanceStatus,
    InstanceSummary, OperationKind, Source, SourceState, routes,
};
use base::clock;
use planner::import::progress::{FirstCopy, file_cutover};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::connection::{DIAGNOSIS_WAIT, connect};
use super::loader::{FileServer, gates};
use super::origin::{Origin, open, origin};
use super::recycle_bin::delete;
use super::settings::warn_if_closed;
use super::{sentinel, watch};
use crate::args::{At, Cutover};
use crate::out::{Trouble, say, say_json};

/// Ctrl-C and SIGTERM, also one that came while nothing waited for it.
pub(super) struct Stop {
    interrupted: Signal,
    terminated: Signal,
}

impl Stop {
    pub(super) fn listen() -> io::Result<Stop> {
        let interrupted = signal(SignalKind::interrupt())?;
        Ok(Stop { interrupted, terminated: signal(SignalKind::terminate())? })
    }

    /// The outcome of `work`, which is dropped when the command is stopped.
    pub(super) async fn or<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            done = work => return done,
            _ = self.interrupted.recv() => {}
            _ = self.terminated.recv() => {}
        }
        bail!(Trouble::new("stopped", "see `pollux status` for what is there"))
    }
}

#[derive(Clone, Copy)]
pub(super) struct Options {
    /// The data may be above `maxmemory`, or too large for the hosts.
    pub(super) force: bool,
    /// If the port is taken when the file is loaded, the instance gets the next free port.
    pub(super) any_port: bool,
    /// Keys of an RDB file that the instance cannot hold are left out.
    pub(super) skip_unknown_types: bool,
}

/// Creates the instance and returns when it has the data.
pub(super) async fn create(
    at: &At,
    request: CreateInstance,
    from: &str,
    options: Options,
) -> Result<()> {
    let from = origin(from)
        .map_err(|why| Trouble::usage(format!("--from: {why}"), "see `pollux help migrate`"))?;
    let client = connect(at)?;
    let mut stop = Stop::listen()?;
    match from {
        Origin::Server(_) if options.skip_unknown_types => bail!(Trouble::usage(
            "--skip-unknown-types needs an RDB file here",
            "for a running server, use `pollux migrate start --skip-unknown-types`",
        )),
        Origin::Server(source) => {
            stop.or(follow_server(&client, request, source, options.force)).await
        }
        Origin::File(path) => take_file(&client, request, &path, options, &mut stop).await,
    }
}

async fn follow_server(
    client: &Client,
    request: CreateInstance,
    source: Source,
    force: bool,
) -> Result<()> {
    sentinel::check(&source).await?;
    let bytes = data_bytes(source.clone()).await?;
    let request = ImportRequest { instance: request, source };
    let made = client.import(force, bytes, &request).await?;
    let name = &made.name;
    say(format_args!("instance {name} created; endpoint {}", made.endpoint));
    let Some(state) = until_copied(client, &made, FirstCopy::new(false)).await? else {
        bail!(Trouble::new(
            format!("instance {name} does not follow the source any more"),
            "`pollux events` says why: somebody may have ended it by a cutover",
        ));
    };
    say(format_args!("{name} {state}"));
    if let Some(why) = state.overflow().filter(|_| !force) {
        bail!(Trouble::new(
            why,
            format!(
                "it keeps all keys while it follows. Before the cutover: `pollux instance set {name} maxmemory=SIZE`"
            ),
        ));
    }
    say(format_args!(
        "it refuses writes until you say `pollux instance cutover {name}`, which stops the writers of the source"
    ));
    warn_if_closed(client, name, &made.endpoint).await;
    Ok(())
}

/// The memory that the data takes in the source. 0, with a warning, if this machine cannot find that out.
async fn data_bytes(source: Source) -> Result<u64> {
    let asked = tokio::task::spawn_blocking(move || {
        let info = open(source, sentinel::PATIENCE).ok()?.info().ok()?;
        info.number("used_memory_dataset").into_iter().chain(info.number("used_memory")).min()
    });
    Ok(asked.await?.unwrap_or_else(|| {
        say("warning: the source does not tell its size, so the room on the hosts is not checked");
        0
    }))
}

/// The instance has all data of the file, or there is none.
async fn take_file(
    client: &Client,
    request: CreateInstance,
    path: &Path,
    Options { force, any_port, skip_unknown_types }: Options,
    stop: &mut Stop,
) -> Result<()> {
    let name = request.name.clone();
    // To load the file may take long.
    let status = async { client.status().await.map_err(Into::into) };
    let status = stop.or(status).await?;
    if status.instances.iter().any(|instance| instance.name == name) {
        bail!(Trouble::new(format!("instance {name} exists already"), "choose another name"));
    }
    let sieve = skip_unknown_types.then(|| gates(&status, &request.params));
    let server = stop.or(FileServer::start(path, reachable_ip(client), sieve)).await?;
    server.check_databases(&request)?;
    let bytes = stop.or(data_bytes(server.source())).await?;
    let request = ImportRequest { instance: request, source: server.source() };
    // Not to be stopped: else nobody would know whether there is an instance to be removed.
    let made = client.import_file(&path.to_string_lossy(), force, any_port, bytes, &request).await;
    let done = match made {
        Ok(made) => stop.or(copy(client, &made, force)).await,
        Err(error) => Err(error.into()),
    };
    // Without its source, the instance cannot finish the import while it is being deleted.
    drop(server);
    if done.is_err() {
        take_back(client, &name, &request.source, stop).await;
    }
    done
}

/// Waits until a new instance has the data of a file, and takes writes.
async fn copy(client: &Client, made: &InstanceSummary, force: bool) -> Result<()> {
    let name = &made.name;
    say(format_args!("instance {name} created; endpoint {}", made.endpoint));
    let outcome: CutoverOutcome = match made.operation {
        Some(id) => watch::result_of(client, id, false).await?,
        None => {
            let source = until_copied(client, made, FirstCopy::new(true)).await?;
            let outcome = client.cutover(name, &file_cutover(source.as_ref(), force)?).await;
            outcome?
        }
    };
    say(format_args!("{name} has the data: {} keys", outcome.source.keys));
    tell_flaws(&outcome.source);
    warn_if_closed(client, name, &made.endpoint).await;
    Ok(())
}

/// Deletes the instance if it follows `source`, which ends with this command. One that has taken over keeps its data.
async fn take_back(client: &Client, name: &str, source: &Source, stop: &mut Stop) {
    let is_ours = |instance: &InstanceStatus| {
        let follows = |state: &SourceState| state.host == source.host && state.port == source.port;
        instance.name == name && !instance.deleting && instance.source.as_ref().is_some_and(follows)
    };
    let removed = stop.or(async {
        if client.status().await?.instances.iter().any(is_ours) {
            delete(client, name).await?;
        }
        Ok::<(), anyhow::Error>(())
    });
    if let Err(error) = removed.await {
        say(format_args!(
            "instance {name} may be left without its data ({error:#}). To remove it: `pollux instance delete {name} --yes`"
        ));
    }
}

pub(super) async fn cutover(args: &Cutover) -> Result<()> {
    let client = connect(&args.at)?;
    let request = CutoverRequest {
        writers_stopped: args.writers_stopped,
        source_lost: args.source_lost,
        force: args.force,
        timeout_ms: Some(args.timeout.saturating_mul(1000)),
    };
    let outcome = tokio::select! {
        outcome = client.cutover(&args.name, &request) => match outcome {
            Err(lost @ ClientError::Unknown { .. }) => {
                bail!(Trouble::new(lost.to_string(), how_to_wait(&client, &args.name).await))
            }
            outcome => outcome?,
        },
        _ = tokio::signal::ctrl_c() => {
            bail!(Trouble::new("stopped waiting; it goes on", how_to_wait(&client, &args.name).await))
        }
    };
    if args.at.json {
        say_json(&outcome);
        return Ok(());
    }
    tell_outcome(args, &outcome);
    warn_if_closed(&client, &args.name, &outcome.endpoint).await;
    Ok(())
}

/// Names the operation of a cutover. The request has no answer before its end, so the ID comes from the list.
async fn how_to_wait(client: &Client, name: &str) -> String {
    let filter = [("instance", name)];
    let all =
        tokio::time::timeout(2 * DIAGNOSIS_WAIT, client.call(routes::OPERATIONS, &filter, &()))
            .await;
    let all = all.ok().and_then(Result::ok).unwrap_or_default();
    match all.iter().find(|operation| operation.kind == OperationKind::Cutover) {
        Some(newest) => format!("`pollux operation wait {}` tells what comes of it", newest.id),
        None => format!("`pollux operation list --instance {name}` shows whether it goes on"),
    }
}

fn tell_outcome(args: &Cutover, outcome: &CutoverOutcome) {
    let SourceState { host, port, master, keys, ending, .. } = &outcome.source;
    if args.source_lost {
        say(without_source(&args.name, outcome));
        return tell_flaws(&outcome.source);
    }
    say(format_args!(
        "{} takes writes at {}: {keys} keys, all writes of redis://{host}:{port}; nobody could write for {} ms",
        args.name, outcome.endpoint, outcome.unavailable_ms
    ));
    if let Some(values) =
        outcome.source.values.as_ref().filter(|it| it.differing == 0 && it.compared > 0)
    {
        say(format_args!("{} values were compared, and are equal", values.compared));
    }
    tell_flaws(&outcome.source);
    if *ending == Ending::Fence {
        let own = format!("{host}:{port}");
        let writer = master.as_ref().unwrap_or(&own);
        let (host, port) = writer.rsplit_once(':').unwrap_or((writer.as_str(), "6379"));
        say(format_args!(
            "redis://{writer} refuses writes from now on (NOREPLICAS). Should it take them again: \
             redis-cli -h {host} -p {port} config set min-replicas-to-write 0"
        ));
    }
}

/// What was accepted by a flag, or could not be checked.
fn tell_flaws(source: &SourceState) {
    let incomplete = source.values.as_ref().and_then(|values| values.incomplete.as_ref());
    let incomplete = incomplete.map(|why| format!("not all values were compared: {why}"));
    let stopped = source.stopped.map(|_| format!("the instance {source}"));
    let flaws = [stopped, source.overflow(), source.difference(), incomplete].into_iter().flatten();
    for flaw in flaws.chain(source.values.iter().flat_map(|values| values.definitions.clone())) {
        say(format_args!("warning: {flaw}"));
    }
}

/// What a person must know who has given the source up.
fn without_source(name: &str, outcome: &CutoverOutcome) -> String {
    let SourceState { host, port, keys, source_keys, silent_ms, .. } = &outcome.source;
    let there = source_keys.map(|keys| format!(" and had {keys} keys")).unwrap_or_default();
    let seconds = silent_ms.unwrap_or(0) / 1000;
    format!(
        "{name} takes writes at {}: {keys} keys. redis://{host}:{port} last answered {seconds} s ago{there}; its very last writes may be missing. \
         Keep it from your applications should it come back",
        outcome.endpoint
    )
}

/// Prints the progress until the instance follows its source. `None`: a cutover has ended the import.
async fn until_copied(
    client: &Client,
    made: &InstanceSummary,
    mut copy: FirstCopy,
) -> Result<Option<SourceState>> {
    let judge = async || Ok(copy.judge(&client.instance(&made.name).await?, clock::tick()));
    watch::until(client, made.operation, false, judge).await
}

/// An address of this machine at which the cluster reaches it: the one from which it is reached.
pub(super) fn reachable_ip(client: &Client) -> IpAddr {
    let servers =
        client.servers().into_iter().flat_map(|server| server.to_socket_addrs()).flatten();
    let mut own = servers.filter_map(|server| crate::address::towards(server).ok());
    own.next().unwrap_or(Ipv4Addr::LOCALHOST.into())
}
