//! Begins a session: connects to both sides, and decides whether the backlog is still valid.

use std::path::Path;
use std::sync::Arc;

use api::{MigrationMaster, MigrationOrder, MigrationWork, is_login_refused};
use base::clock::unix_ms;
use image::admit::Gates;
use remote::{Connection, Info, Signals};

use super::audit::Audit;
use super::{Session, guard, open_import};
use crate::migrate::Halt;
use crate::migrate::backlog::Backlog;
use crate::migrate::context::Context;
use crate::migrate::copier::Copier;
use crate::migrate::coverage::Reading;
use crate::migrate::feed::{Feed, Start};
use crate::migrate::method::why_no_snapshot;
use crate::migrate::replay::{Origin, Replayer};
use crate::migrate::scan::Scan;
use crate::migrate::server::{Server, has_all_slots};
use crate::migrate::side::{INSTANCE_VERSION, Master, Side, clock_steps, grouping};
use crate::migrate::snapshot::Snapshots;

pub(super) const NO_MASTER: &str = "a shard of the instance has no master";

pub(super) fn open<'s, 'o>(
    context: &'s mut Context<'o>,
    backlog: &'s mut Backlog,
    signals: &Arc<Signals>,
) -> Result<Session<'s, 'o>, Halt> {
    let MigrationWork { cluster, instance: name, order, .. } = context.work.clone();
    let client_name = format!("pollux-migration:{cluster}:{name}:{}-{}", order.ticket, unix_ms().0);
    let mut server = Server::new(&order.server, client_name, Arc::clone(signals))?;
    if context.work.import.is_some() {
        return open_import::open(context, backlog, server);
    }
    let layout = server.layout().map_err(|why| match is_login_refused(&why) {
        true => Halt::Refused(format!(
            "{why}. To name another login: `pollux migrate set {name} --from ADDRESS`"
        )),
        false => Halt::Failed(why),
    })?;
    guard::fence(context, backlog, &server, &layout)?;
    guard::check_not_paused(context)?;
    let is_paused = guard::pause(context).is_some();
    // The instance comes second, because its masters confirm the ticket.
    let old = Side::of_server(&server, &layout, order.fence == Some(true) && !is_paused)?;
    let masters = with_slots(&order);
    let mut instance = instance_side(context, &masters, signals)?;
    if !order.is_cut_over {
        let closed = instance.closed_gates()?;
        // Keys that were left out may fit now.
        if backlog.closed_gates.replace(closed.clone()) != Some(closed) {
            backlog.context.clear();
        }
    }
    let (mut from, mut to) = if order.is_cut_over { (instance, old) } else { (old, instance) };
    if order.complete_keys.is_some() && !is_paused {
        context.progress.loss = backlog.acquaintance.examine_sides(&mut from, &mut to, &order)?;
        guard::check_not_paused(context)?;
    }

    let connect = |index: usize| match order.is_cut_over {
        true => context.connect(masters[index], signals).map(|(connection, _)| connection),
        false => server.connect(&layout.masters[index].0),
    };
    from.has_offsets = !order.options.events || order.is_cut_over;
    let readings = from.masters.iter_mut().filter(|_| !from.has_offsets).map(Reading::take);
    let readings = readings.collect::<Result<_, _>>()?;
    let (feeds, snapshots) = start_feeds(&context.work, backlog, (&mut from, &mut to), &connect)?;
    from.refresh()?;
    backlog.acquaintance.remember(&from, &to);
    backlog.save(&context.work.file);
    let replayed = if backlog.is_current { vec![0; feeds.len()] } else { from.ends()? };
    let origins = from.masters.iter().zip(replayed).map(|(master, replays_after)| Origin {
        slots: master.slots.clone(),
        replays_after,
        witnesses: Default::default(),
    });
    let mut replayer = Replayer::default();
    (replayer.origins, replayer.is_off) = (origins.collect(), is_paused);
    replayer.observe(&from, &to);
    if !order.is_cut_over {
        context.copy_definitions(&mut from, &mut to)?;
    }
    let audit = (!from.has_offsets).then(|| Audit::new(&mut from, readings)).transpose()?;
    let mut copier = Copier::new(from, to, !order.is_cut_over);
    // A process on another host does not know which types were left out, so it spares both.
    copier.gates =
        Gates::of(|name| backlog.closed_gates.as_ref().is_some_and(|it| !it.contains(name)));
    let session = Session::new(context, backlog, (server, layout), copier);
    Ok(Session { feeds, replayer, snapshots, audit, ..session })
}

/// Continues at the backlog's positions if that is possible. Otherwise a snapshot or a scan must bring all keys.
fn start_feeds(
    MigrationWork { order, file, instance, .. }: &MigrationWork,
    backlog: &mut Backlog,
    (from, to): (&mut Side, &mut Side),
    connect: &dyn Fn(usize) -> Result<Connection, String>,
) -> Result<(Vec<Feed>, Option<Snapshots>), String> {
    let (ticket, masters) = (format!("{} ", order.ticket), identity(order, from, to));
    let turn = backlog.turn.take().filter(|it| it.was_cut_over != order.is_cut_over);
    if let Some(turn) = turn.filter(|_| !backlog.context.is_empty()) {
        (backlog.context, backlog.positions) =
            (format!("{ticket}{}", turn.masters), turn.positions);
        (backlog.is_current, backlog.is_inexact) = (true, false);
    }
    // A master forks only once for a process, however often the copy is interrupted.
    let is_first = order.complete_keys.is_none() && !backlog.context.starts_with(&ticket);
    let uses_snapshots = is_first
        && !order.is_cut_over
        && backlog.aside.is_none()
        && why_no_snapshot(from, &order.options).is_none();
    let context = ticket + &masters;
    let wanted = if backlog.context == context { &backlog.positions[..] } else { &[] };
    let (dir, mut feeds) = (file.parent().unwrap_or(Path::new(".")), Vec::new());
    for (index, master) in from.masters.iter_mut().enumerate() {
        let start = match (from.has_offsets, uses_snapshots) {
            (false, _) => Start::Events,
            (true, true) => Start::Snapshot,
            (true, false) => Start::Stream(wanted.get(index)),
        };
        feeds.push(Feed::start(master, || connect(index), start, dir)?);
    }
    let is_resumed = from.has_offsets && feeds.iter().map(|feed| &feed.position).eq(wanted);
    if !is_resumed {
        backlog.context = context;
        backlog.begin_anew(!from.has_offsets);
    }
    if uses_snapshots {
        // Keys that the instance had before are in no snapshot.
        backlog.scan = Scan::new(from, to, &order.options.filter)?.of_copies();
        backlog.needs_scan = false;
    }
    tracing::info!(
        instance,
        is_resumed,
        uses_snapshots,
        order.is_cut_over,
        "the migration copies keys"
    );
    Ok((feeds, uses_snapshots.then(|| Snapshots::new(from.sum(Info::keys)))))
}

pub(super) fn with_slots(order: &MigrationOrder) -> Vec<&MigrationMaster> {
    order.masters.iter().filter(|master| !master.node.slots.is_empty()).collect()
}

fn instance_side(
    context: &Context<'_>,
    masters: &[&MigrationMaster],
    signals: &Arc<Signals>,
) -> Result<Side, String> {
    if !has_all_slots(masters.iter().map(|master| &master.node.slots)) {
        return Err(NO_MASTER.to_owned());
    }
    let connect = |master: &&MigrationMaster| {
        let (connection, _) = context.connect(master, signals)?;
        Ok(Master::new(master.node.node.to_string(), master.node.slots.clone(), connection))
    };
    let mut side = Side::new(masters.iter().map(connect).collect::<Result<_, String>>()?, signals)?;
    side.version = INSTANCE_VERSION;
    Ok(side)
}

/// The part of [`Backlog::context`] after the ticket. It is the same in both directions.
pub(super) fn identity(order: &MigrationOrder, from: &Side, to: &Side) -> String {
    let (old, instance) = if order.is_cut_over { (to, from) } else { (from, to) };
    let shards = order.masters.iter().map(|it| format!("{} {}", it.epoch, it.node.slots));
    let processes = old.masters.iter().chain(&instance.masters);
    let processes = processes.map(|Master { address, info, .. }| {
        let groups = grouping(info).unwrap_or_default();
        format!("{address} {:?} {:?}{groups}", info.field("run_id"), clock_steps(info))
    });
    let own = order.options.skip_unknown_types.to_string();
    Vec::from_iter([own].into_iter().chain(shards).chain(processes)).join(";")
}
