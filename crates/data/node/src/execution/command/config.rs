//! CONFIG: the parameters of redis.conf at run time.

use std::collections::BTreeMap;

use acl::User;
use net::TlsError;
use protocol::message::ChangeRequest;
use protocol::parameters;
use tracing::{info, warn};
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, Handler, NodeContext, Stop, TimeoutReply};
use crate::basics::boot::{self, ListenError};
use crate::basics::config::Config;
use crate::execution::admit::LOADING;
use crate::server::instance::{ask_for, asker};
use crate::server::metrics;
use crate::server::node::Node;

pub(crate) const COMMANDS: &[Binding] = &[
    ("config|get", Handler::Node(get)),
    ("config|resetstat", Handler::Node(resetstat)),
    ("config|rewrite", Handler::Node(rewrite)),
    ("config|set", Handler::Node(set)),
];

fn get(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let found = cx.node.env.config.matching(&args.from(2));
    // The node of an instance has its port from the cluster, not from its parameters.
    let port = cx.node.client_port().map(|port| port.to_string());
    let has_shards = cx.node.sharding.is_some();
    let has_no_disk = cx.node.instance.is_some() && !cx.node.env.config.settings().has_disk;
    cx.command.reply.map(found.len());
    for (name, value) in found {
        let value: &str = match &port {
            Some(port) if name.eq_ignore_ascii_case("port") => port,
            _ if has_shards && name.eq_ignore_ascii_case("cluster-enabled") => "yes",
            _ if has_no_disk && name.eq_ignore_ascii_case("appendonly") => "no",
            _ => &value,
        };
        cx.command.reply.bulk(name.as_bytes());
        cx.command.reply.bulk(value.as_bytes());
    }
    Ok(())
}

fn set(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if !args.len().is_multiple_of(2) {
        return Err(ErrorReply::SYNTAX.into());
    }
    let pairs: Vec<(&[u8], &[u8])> =
        (2..args.len()).step_by(2).map(|at| (args.key(at), args.key(at + 1))).collect();
    let is_local = cx.command.session.peer.is_local();
    if let Some((name, _)) = pairs.iter().find(|(name, _)| is_for_loaded(name))
        && cx.node.is_loading_anything()
    {
        let name = String::from_utf8_lossy(name);
        tracing::debug!("CONFIG SET {name} refused while data is loaded");
        return Err(LOADING.into());
    }
    if cx.node.instance.is_some() {
        return set_for_instance(cx, &pairs, is_local);
    }
    let before = cx.node.env.config.clone();
    let changed = cx.node.env.config.set(&pairs, is_local)?;
    let said: Vec<&str> = pairs.iter().filter_map(|(name, _)| str::from_utf8(name).ok()).collect();
    enact(cx, before, &changed, &said)?;
    cx.command.reply.ok();
    Ok(())
}

/// Asks the config servers for the change: it is to hold on all nodes, also on later ones.
fn set_for_instance(
    cx: &mut NodeContext<'_>,
    pairs: &[(&[u8], &[u8])],
    is_local: bool,
) -> CmdResult {
    let mut next = cx.node.env.config.clone();
    let changed = next.set(pairs, is_local)?;
    for name in &changed {
        if let Some(why) = parameters::elsewhere(name) {
            let own = cx.node.instance.as_ref().map_or("NAME", |instance| &instance.instance);
            return failed(name, &why.replace("NAME", own));
        }
    }
    if changed.contains(&"maxclients") {
        provide_clients(next.settings().maxclients)?;
    }
    if let Some((name, _)) = pairs.iter().find(|(name, _)| is_of_tls(name)) {
        boot::check_tls(next.settings()).map_err(|error| tls_unchanged(name, &error))?;
    }
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let is_news = |name: &[u8]| {
        let known = parameters::known_name(&text(name));
        is_of_tls(name) || known.is_some_and(|known| changed.contains(&known))
    };
    let news = pairs.iter().filter(|(name, _)| is_news(name));
    let set: BTreeMap<_, _> = news.map(|(name, value)| (text(name), text(value))).collect();
    if set.is_empty() {
        cx.command.reply.ok();
        return Ok(());
    }
    // The TLS port moves only when the config servers have accepted that port.
    if cx.command.session.runs_transaction && !changed.contains(&"tls-port") {
        cx.node.check_wishes()?;
        let before = std::mem::replace(&mut cx.node.env.config, next);
        enact(cx, before, &changed, &changed)?;
    }
    let by = asker(cx, "CONFIG SET");
    ask_for(cx, ChangeRequest { set, by, ..ChangeRequest::default() }, TimeoutReply::Ok)
}

/// Makes the node go by parameters that have `changed`; after an error it goes by those of `before`. `said`: all that were named,
/// as files may have changed where their names have not.
pub(crate) fn enact(
    cx: &mut NodeContext<'_>,
    before: Config,
    changed: &[&str],
    said: &[&str],
) -> CmdResult {
    if changed.contains(&"dir") {
        cx.node.env.config = before;
        return failed("dir", "the data cannot move while the server runs");
    }
    if changed.contains(&"maxclients")
        && let Err(error) = provide_clients(cx.node.env.config.settings().maxclients)
    {
        cx.node.env.config = before;
        return Err(error);
    }
    // Also when only the files have changed, and not their names.
    let mut acceptor = None;
    if let Some(name) = said.iter().map(|name| name.as_bytes()).find(|name| is_of_tls(name)) {
        acceptor = match boot::check_tls(cx.node.env.config.settings()) {
            Ok(acceptor) => acceptor,
            Err(error) => {
                cx.node.env.config = before;
                return Err(tls_unchanged(name, &error));
            }
        };
    }
    if let Some(name) = changed.iter().find(|name| matches!(**name, "port" | "bind" | "tls-port"))
        && let Err(error) = listen(cx.node, name)
    {
        cx.node.env.config = before;
        return Err(error);
    }
    if changed.iter().any(|name| name.starts_with("oom-score-adj")) {
        let is_replica = cx.command.keys.is_replica();
        if let Err(problem) = cx.node.env.oom.apply(cx.node.env.config.settings(), is_replica) {
            warn!(%problem, "oom_score_adj cannot be set");
            cx.node.env.config = before;
            cx.node.env.oom.follow_role(cx.node.env.config.settings(), is_replica);
            return failed(
                "oom-score-adj",
                "Failed to apply new oom_score_adj configuration, check server logs.",
            );
        }
    }
    if let Some(acceptor) = acceptor {
        cx.node.front.net.set_tls(&acceptor);
    } else if cx.node.env.config.settings().tls_port == 0 {
        cx.node.front.net.withdraw_tls();
    }
    if !changed.is_empty() {
        cx.node.configure(cx.command.keys);
    }
    if changed.contains(&"import-mode") {
        let sessions = cx.node.front.clients.iter_mut().chain([&mut *cx.command.session]);
        sessions.for_each(|session| session.is_import_source = false);
    }
    if changed.contains(&"requirepass") {
        let mut user = User::clone(cx.node.front.acl.default_user());
        user.set_password(cx.node.env.config.settings().requirepass.as_bytes());
        cx.node.front.replace_user(cx.command.session, user);
    }
    Ok(())
}

/// Whether a parameter stays as it is while data is loaded.
fn is_for_loaded(name: &[u8]) -> bool {
    ["dir", "appendonly"].iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Whether the system gives descriptors for so many clients.
fn provide_clients(wanted: u32) -> CmdResult {
    let fit = boot::provide_descriptors(wanted).unwrap_or(0);
    if fit >= wanted {
        return Ok(());
    }
    Err(Stop::Error(ErrorReply::from(format!(
        "ERR CONFIG SET failed (possibly related to argument 'maxclients') - The operating system is \
         not able to handle the specified number of clients, try with {fit}"
    ))))
}

fn failed(name: &str, problem: &str) -> CmdResult {
    Err(Stop::Error(ErrorReply::from(format!(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - {problem}"
    ))))
}

/// Listens where the configuration says from now on.
fn listen(node: &mut Node, name: &str) -> CmdResult {
    // The node of a cluster serves its endpoint, which is not its own to move.
    let Some(mut listeners) = node.front.listeners.take() else {
        return failed(name, "can't set immutable config");
    };
    let changed = listeners.change(&mut node.front.net, node.env.config.settings());
    node.front.listeners = Some(listeners);
    match changed {
        Ok(()) => Ok(()),
        Err(error @ ListenError::InUse { .. }) => {
            warn!(%error, "cannot listen there");
            let name = if name == "bind" { "port" } else { name };
            failed(name, "Unable to listen on this port. Check server logs.")
        }
        Err(error) => {
            warn!(%error, "cannot listen there");
            failed("bind", "Failed to bind to specified addresses.")
        }
    }
}

fn is_of_tls(name: &[u8]) -> bool {
    name.get(..4).is_some_and(|start| start.eq_ignore_ascii_case(b"tls-"))
}

/// The files do not fit together; later connections begin as those before.
fn tls_unchanged(name: &[u8], error: &TlsError) -> Stop {
    let name = String::from_utf8_lossy(name);
    Stop::Error(ErrorReply::from(format!(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - Unable to update TLS configuration: {error}"
    )))
}

fn resetstat(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    metrics::reset_counters(cx);
    cx.command.keys.store().graveyard().reset_freed();
    cx.command.reply.ok();
    Ok(())
}

fn rewrite(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    if cx.node.instance.is_some() {
        // The config servers have everything already.
        cx.command.reply.ok();
        return Ok(());
    }
    rewrite_file(cx, false)
}

/// `is_all`: what has its default is written as well.
pub(super) fn rewrite_file(cx: &mut NodeContext<'_>, is_all: bool) -> CmdResult {
    let Some(path) = cx.node.env.config.file() else {
        return Err(Stop::Error(ErrorReply::new(
            "ERR The server is running without a config file",
        )));
    };
    let users = user_lines(cx.node)?;
    if let Err(error) = cx.node.env.config.rewrite(path, &users, is_all) {
        warn!(path = %path.display(), %error, "configuration file was not rewritten");
        return Err(Stop::Error(format!("ERR Rewriting config file: {error}").into()));
    }
    info!(path = %path.display(), "configuration file rewritten");
    cx.command.reply.ok();
    Ok(())
}

/// The users as lines of the configuration file; none when they live in an aclfile.
fn user_lines(node: &Node) -> Result<Vec<String>, Stop> {
    if !node.env.config.settings().aclfile.is_empty() {
        return Ok(Vec::new());
    }
    node.front.acl.lines().map(String::from_utf8).collect::<Result<_, _>>().map_err(|_| {
        Stop::Error(ErrorReply::new(
            "ERR Rewriting config file: the rules of a user are not UTF-8 text; use an ACL file",
        ))
    })
}
