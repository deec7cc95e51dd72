//! Begins the session of an import: continues at the position of the instance, or asks for a snapshot.

use std::path::Path;
use std::time::Instant;

use api::{MigrationGoal, SourceStop};
use base::SlotSet;
use remote::{ClusterNode, Info};
use wire::resp::response::Response;

use super::{Session, import};
use crate::migrate::Halt;
use crate::migrate::backlog::{Backlog, Position};
use crate::migrate::context::Context;
use crate::migrate::copier::Copier;
use crate::migrate::feed::{Feed, Start};
use crate::migrate::mirror::Mirror;
use crate::migrate::server::{Layout, Server, at};
use crate::migrate::side::{INSTANCE_VERSION, Master, Side};
use crate::migrate::snapshot::Snapshots;
use crate::migrate::source::Link;
use crate::migrate::value::Rigor;

pub(super) fn open<'s, 'o>(
    context: &'s mut Context<'o>,
    backlog: &'s mut Backlog,
    mut server: Server,
) -> Result<Session<'s, 'o>, Halt> {
    let from = source_side(context, &server);
    if server.signals.was_heard() {
        context.source.heard_at = Some(Instant::now());
    }
    check_not_emptied(context, backlog)?;
    let mut from = from?;
    import::lift_fence(context, &mut server);
    let (own, signals) = (context.work.order.masters[0].clone(), &server.signals);
    let (connection, greeting) = context.connect_with(&own, "FEED", signals)?;
    let (mut mirror, stored) = Mirror::new(connection, &greeting);
    let connection = context.connect(&own, signals)?.0;
    let mut master = Master::new(own.node.node.to_string(), SlotSet::all(), connection);
    master.may_follow = true;
    let mut to = Side::new(vec![master], signals)?;
    to.version = INSTANCE_VERSION;

    let source = &mut from.masters[0];
    let stored = stored.and_then(|position| in_present_history(&position, &source.info));
    let (here, there) = (to.sum(Info::keys), source.info.keys());
    if stored.is_none() && there < here.div_ceil(2) {
        backlog.emptied = Some(format!(
            "it has begun again with {there} keys, and the instance keeps its {here}"
        ));
        check_not_emptied(context, backlog)?;
    }
    let wanted = stored.filter(|position| position.is_kept_by(&source.info));
    let start = match &wanted {
        Some(position) => Start::Stream(Some(position)),
        None => check_may_replace(context).map(|()| Start::Snapshot)?,
    };
    let (address, dir) = (source.address.clone(), context.work.file.parent());
    let connect = || server.connect(&address);
    let mut feed = Feed::start(source, connect, start, dir.unwrap_or(Path::new(".")))?;
    context.source.link = match &wanted {
        None => Link::Snapshot,
        Some(position) if *position == feed.position => {
            mirror.begin_stream(&mut feed.position).map(|()| Link::Stream)?
        }
        Some(_) => return Err(format!("the backlog of {address} is too short").into()),
    };
    tracing::info!(context.work.instance, is_resumed = wanted.is_some(), "the import copies keys");
    *backlog = Backlog::default();
    let mut copier = Copier::new(from, to, false);
    copier.rigor = Rigor::Values;
    let mut session = Session::new(context, backlog, (server, Layout::default()), copier);
    (session.feeds, session.mirror) = (vec![feed], Some(mirror));
    session.snapshots = wanted.is_none().then(|| Snapshots::new(there));
    Ok(session)
}

/// The server that the user has named. Unlike a migration, an import reads from a replica, and spares its master.
fn source_side(context: &mut Context<'_>, server: &Server) -> Result<Side, Halt> {
    let (address, notes) = (&server.spec.addresses[0], &mut context.source);
    let connection = server.connect(address).map_err(|why| match &notes.master {
        Some(master) if server.connect(master).is_ok() => format!(
            "{why}; its master redis://{master} answers: create the instance again from there"
        ),
        _ => why,
    })?;
    let mut master = Master::new(address.clone(), SlotSet::all(), connection);
    master.may_follow = true;
    let mut side = Side::as_guest(vec![master], &server.signals)?;
    let Master { connection, info, .. } = &mut side.masters[0];
    if info.number("loading") == Some(1) || info.field("master_link_status") == Some("down") {
        return Err(format!("{address} is loading its data, or has lost its master").into());
    }
    if info.is_cluster() {
        let nodes = connection.ask(&["CLUSTER", "NODES"]).map_err(at(address))?;
        if !has_all_keys(&nodes.concat()) || notes.stopped.is_some() {
            notes.stopped = Some(SourceStop::PartOfCluster);
            let why = "it is a node of a Redis Cluster, and has only a part of the keys";
            return Err(Halt::Refused(why.to_owned()));
        }
        connection.call(&["READONLY"])?;
    }
    // Without the right for this command, deadlines are read as from an older server.
    if let Response::Error(_) = connection.call(&["PEXPIRETIME", import::PROBE_KEY])? {
        side.version = side.version.min(6);
    }
    side.has_offsets = true;
    Ok(side)
}

/// Whether, by CLUSTER NODES, only the node or its master has slots.
fn has_all_keys(nodes: &str) -> bool {
    let nodes = ClusterNode::parse_all(nodes);
    let owners = Vec::from_iter(nodes.iter().filter(|it| !it.slots.is_empty()).map(|it| it.id));
    nodes.iter().any(|it| it.has_flag("myself") && (owners == [it.id] || owners == [it.master]))
}

/// A failover gives the history a new ID, and keeps its offsets. `None`: the source has another history.
fn in_present_history(position: &Position, info: &Info) -> Option<Position> {
    let history = Position::end_of(info).ok()?.history;
    let is_before_failover = info.field("master_replid2") == Some(&position.history)
        && info.number("second_repl_offset") > Some(position.offset);
    (is_before_failover || history == position.history).then_some(Position { history, ..*position })
}

/// The instance may have the only copy of the keys.
fn check_not_emptied(context: &mut Context<'_>, backlog: &Backlog) -> Result<(), Halt> {
    let Some(why) = &backlog.emptied else { return Ok(()) };
    context.source.stopped = Some(SourceStop::SourceEmptied);
    Err(Halt::Refused(why.clone()))
}

fn check_may_replace(context: &Context<'_>) -> Result<(), String> {
    // The config servers may be about to admit the writers, on the word of a former session.
    if context.work.order.goal == MigrationGoal::Drain {
        return Err("the copy was interrupted during the cutover, and must begin again".to_owned());
    }
    match &context.progress.problem {
        Some(problem) if !context.source.may_ask_for_snapshot() => Err(problem.text.clone()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_single_shard_of_a_redis_cluster_has_all_keys() {
        let all = "a :1@2 master - 0 0 1 connected 0-16383\n";
        let most = all.replace("0-", "1-");
        for (nodes, expect) in [
            (all.replace("master", "myself,master"), true),
            (format!("{all}b :3@4 myself,slave a 0 0 1 connected\n"), true),
            (format!("{all}b :3@4 myself,master - 0 0 2 connected\n"), false),
            (format!("{most}b :3@4 myself,master - 0 0 2 connected 0\n"), false),
            ("a :1@2 myself,master - 0 0 0 connected\n".to_owned(), false),
            (String::new(), false),
        ] {
            assert_eq!(has_all_keys(&nodes), expect, "{nodes}");
        }
    }

    #[test]
    fn a_position_outlasts_a_failover_that_kept_its_writes() {
        let info =
            "master_replid:new master_replid2:old master_repl_offset:90 second_repl_offset:51";
        let info = Info::from(info.replace(' ', "\n"));
        for (history, offset, expect) in
            [("new", 70, true), ("old", 50, true), ("old", 51, false), ("other", 50, false)]
        {
            let position = Position { history: history.to_owned(), offset, db: None };
            let found = in_present_history(&position, &info).map(|it| (it.history, it.offset));
            assert_eq!(found, expect.then(|| ("new".to_owned(), offset)), "{history} {offset}");
        }
    }
}
