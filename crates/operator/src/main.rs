//! `pollux-operator`: turns the resources of one namespace into requests of the REST API.
//!
//! ```text
//!   PolluxInstance --instance--.                        .--services--> EndpointSlices
//!   PolluxRestore ---restore---+--> config servers --status
//!   StatefulSet -----hosts-----'
//!   Pods ------------names-----> an EndpointSlice, while Kubernetes lacks addresses of hosts
//! ```
//!
//! The operator names no master, and stores nothing outside of the status of its resources.

mod context;
mod hosts;
mod instance;
mod lease;
mod names;
mod resources;
mod restore;
mod services;
mod status;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use clap::Parser;
use context::Context;
use futures_util::StreamExt as _;
use kube::runtime::{Controller, WatchStreamExt as _, reflector, watcher};
use tokio::signal::unix::{SignalKind, signal};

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
    Crds,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Command::Run { peers, secret_file, stateful_set } = Command::parse() else {
        return Ok(io::stdout().write_all(resources::definitions().as_bytes())?);
    };
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let context = Arc::new(Context::new(peers, secret_file, stateful_set).await?);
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
        () = services::follow(&context, &feed, store) => {}
        () = hosts::follow(&context, &feed) => {}
        () = names::follow(&context) => {}
        () = lease::lead(&context, identity, async || change_instances(&context).await) => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// The work of the leading operator.
async fn change_instances(context: &Arc<Context>) {
    let instances = Controller::new(context.api(), watcher::Config::default());
    let instances = instances.run(instance::reconcile, context::retry, Arc::clone(context));
    let restores = Controller::new(context.api(), watcher::Config::default());
    let restores = restores.run(restore::reconcile, context::retry, Arc::clone(context));
    tokio::join!(instances.for_each(log_failure), restores.for_each(log_failure));
}

async fn log_failure<T>(outcome: Result<T, impl Into<anyhow::Error>>) {
    if let Err(error) = outcome {
        tracing::warn!("{:#}", error.into());
    }
}
