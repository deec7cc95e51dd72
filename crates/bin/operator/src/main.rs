//! `pollux-operator`: turns the resources of one namespace into requests of the REST API.
//!
//! ```text
//!   PolluxInstance --instance--.                        .--services, readers--> EndpointSlices
//!   PolluxRestore ---restore---+--> config servers --status
//!   StatefulSet -----hosts-----'                        `--policy----> a NetworkPolicy
//!   Pods ------------rollout---> deletes the pods that block an update
//!   Pods ------------names-----> an EndpointSlice, while Kubernetes lacks addresses of hosts
//! ```
//!
//! The operator names no master, and stores only the status of its resources and the record of `owners`.

mod autoscaling;
mod context;
mod hosts;
mod instance;
mod lease;
mod names;
mod owners;
mod policy;
mod readers;
mod resources;
mod restore;
mod rollout;
mod services;
mod status;
mod tls;
mod users;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use clap::Parser;
use context::Context;
use futures_util::StreamExt as _;
use kube::runtime::{Controller, WatchStreamExt as _, reflector, watcher};
use tokio::signal::unix::{SignalKind, signal};

/// Names the Secret of `--secret-file`, if the operator must create that Secret. An older image would refuse an option.
const CREATE_SECRET_VARIABLE: &str = "POLLUX_CREATE_SECRET";

/// The operator of Pollux for Kubernetes. The Helm chart starts it
#[derive(Debug, Parser)]
#[command(version)]
enum Command {
    /// Follow the resources in the namespace of this pod
    Run {
        /// As for `pollux host run`
        #[arg(long, required = true, value_delimiter = ',', value_name = "HOST,...")]
        peers: Vec<String>,
        /// As for `pollux host run`
        #[arg(long, value_name = "FILE")]
        secret_file: PathBuf,
        /// The StatefulSet whose pods are the hosts
        #[arg(long, value_name = "NAME")]
        stateful_set: String,
    },
    /// Print the definitions of the resources
    Crds {
        /// Write one file for each definition into this directory
        #[arg(long, value_name = "DIR")]
        into: Option<PathBuf>,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (peers, secret_file, stateful_set) = match Command::parse() {
        Command::Run { peers, secret_file, stateful_set } => (peers, secret_file, stateful_set),
        Command::Crds { into } => return Ok(write_definitions(into)?),
    };
    let create_secret = std::env::var(CREATE_SECRET_VARIABLE).ok();
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let context = Arc::new(Context::new(peers, secret_file, create_secret, stateful_set).await?);
    let pod = std::env::var("HOSTNAME").unwrap_or_default();
    let identity = format!("{pod}_{}", base::random::token::<8>()?);
    let feed = status::Feed::default();
    let (store, writer) = reflector::store();
    let instances =
        watcher(context.api(), watcher::Config::default()).default_backoff().reflect(writer);
    tokio::select! {
        () = context.follow_cluster() => {}
        () = instances.for_each(log_failure) => {}
        () = feed.run(&context) => {}
        () = services::follow(&context, &feed, &store) => {}
        () = readers::follow(&context, &feed, &store) => {}
        () = hosts::follow(&context, &feed) => {}
        () = names::follow(&context) => {}
        () = lease::lead(&context, identity, async || change_instances(&context, &feed, &store).await) => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

fn write_definitions(folder: Option<PathBuf>) -> io::Result<()> {
    let files = resources::definitions();
    let Some(folder) = folder else {
        let items = Vec::from_iter(files.into_values());
        let list = serde_json::json!({"apiVersion": "v1", "kind": "List", "items": items});
        return writeln!(io::stdout(), "{list:#}");
    };
    files.iter().try_for_each(|(name, it)| std::fs::write(folder.join(name), format!("{it:#}\n")))
}

/// The work of the leading operator.
async fn change_instances(
    context: &Arc<Context>,
    feed: &status::Feed,
    store: &reflector::Store<resources::PolluxInstance>,
) {
    let instances = Controller::new(context.api(), watcher::Config::default());
    let instances = instances.run(instance::reconcile, context::retry, Arc::clone(context));
    let restores = Controller::new(context.api(), watcher::Config::default());
    let restores = restores.run(restore::reconcile, context::retry, Arc::clone(context));
    tokio::join!(
        instances.for_each(log_failure),
        restores.for_each(log_failure),
        owners::follow(context),
        policy::follow(context, feed, store),
        rollout::follow(context)
    );
}

async fn log_failure<T>(outcome: Result<T, impl Into<anyhow::Error>>) {
    if let Err(error) = outcome {
        tracing::warn!("{:#}", error.into());
    }
}
