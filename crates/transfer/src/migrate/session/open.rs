//! Begins a session: connects to both sides, and decides whether the backlog is still valid.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use api::{MigrationMaster, MigrationOrder, MigrationWork};
use base::Slot;
use base::clock::unix_ms;
use remote::{Info, Signals};

use super::{Round, Session, evicted};
use crate::migrate::backlog::Backlog;
use crate::migrate::context::Context;
use crate::migrate::copier::Copier;
use crate::migrate::feed::Feeds;
use crate::migrate::server::{Layout, Server, has_all_slots};
use crate::migrate::side::{INSTANCE_VERSION, Master, Side, clock_steps};
use crate::migrate::{Halt, fence, libraries};

const NO_MASTER: &str = "a shard of the instance has no master";

pub(super) fn open<'s, 'o>(
    context: &'s mut Context<'o>,
    backlog: &'s mut Backlog,
    signals: &Arc<Signals>,
) -> Result<Session<'s, 'o>, Halt> {
    let MigrationWork { cluster, instance: name, order, .. } = context.work.clone();
    let client_name = format!("pollux-migration:{cluster}:{name}:{}-{}", order.ticket, unix_ms().0);
    let mut server = Server::new(&order.server, client_name, Arc::clone(signals))?;
    let layout = server.layout()?;
    fence(context, &server, &layout)?;
    check_not_paused(context)?;
    // The instance comes second, because its masters confirm the ticket.
    let old = Side::of_server(&server, &layout, order.fence == Some(true))?;
    let masters = with_slots(&order);
    let instance = instance_side(context, &masters, signals)?;
    let identity = identity(&order, &old, &instance);
    let (mut from, mut to) = if order.is_cut_over { (instance, old) } else { (old, instance) };

    let connect = |index: usize| match order.is_cut_over {
        true => context.connect(masters[index], signals).map(|(connection, _)| connection),
        false => server.connect(&layout.masters[index].0),
    };
    let positions = if backlog.context == identity { &backlog.positions[..] } else { &[] };
    let is_events = order.options.events && !order.is_cut_over;
    let feeds = Feeds::start(&mut from, &connect, positions, (&order.options.filter, is_events))?;
    if !feeds.is_resumed {
        context.progress.loss = loss(&order, &from, &to);
        check_not_paused(context)?;
        *backlog = Backlog {
            context: identity,
            needs_scan: true,
            is_inexact: is_events,
            ..Backlog::default()
        };
    }
    tracing::info!(
        instance = name,
        is_resumed = feeds.is_resumed,
        order.is_cut_over,
        "the migration copies keys"
    );
    if !order.is_cut_over {
        libraries::copy(&mut from, &mut to)?;
    }
    let now = Instant::now();
    Ok(Session {
        context,
        backlog,
        server,
        layout,
        evicted_before: evicted(&to),
        copier: Copier::new(from, to, !order.is_cut_over),
        feeds,
        round: Round { last: None, begun: now, positions: Vec::new() },
        copied_until: now,
        looked_at: now,
        dbs: BTreeSet::new(),
        late_changes: None,
        is_proven: false,
    })
}

/// Sets the old server's fence as ordered. This needs only the master on this host.
pub(super) fn fence(
    context: &mut Context<'_>,
    server: &Server,
    layout: &Layout,
) -> Result<(), Halt> {
    let order = &context.work.order;
    let own = order.masters.first().ok_or_else(|| NO_MASTER.to_owned())?;
    fence::apply(server, layout, order.fence, &|| context.confirm(own, &server.signals))?;
    context.progress.fenced_order = order.number;
    context.report();
    Ok(())
}

/// A loss is reported until the order shows that the config servers have stored it.
fn check_not_paused(context: &mut Context<'_>) -> Result<(), Halt> {
    let MigrationWork { order, instance: name, .. } = &context.work;
    context.progress.loss.take_if(|_| order.paused.is_some() || order.complete_keys.is_none());
    let Some(why) = order.paused.as_ref().or(context.progress.loss.as_ref()) else { return Ok(()) };
    let (side, option) =
        if order.is_cut_over { ("old server", "") } else { ("instance", " --without-cutover") };
    Err(Halt::Refused(format!(
        "{why}, so the {side} keeps its keys. To leave it so: `pollux migrate finish {name}{option}`. \
         To overwrite them: `pollux migrate verify {name} --repair`"
    )))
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

/// See [`Backlog::context`].
fn identity(order: &MigrationOrder, old: &Side, instance: &Side) -> String {
    let shards = order.masters.iter().map(|it| format!("{} {}", it.epoch, it.node.slots));
    let processes = old.masters.iter().chain(&instance.masters);
    let processes = processes.map(|Master { address, info, .. }| {
        format!("{address} {:?} {:?}", info.field("run_id"), clock_steps(info))
    });
    let own = format!("{} {}", order.ticket, order.options.skip_unknown_types);
    Vec::from_iter([own].into_iter().chain(shards).chain(processes)).join(";")
}

/// Finds a master that has come back with less than half of its keys. The receiving side may then have the only copy.
fn loss(order: &MigrationOrder, from: &Side, to: &Side) -> Option<String> {
    let (complete, copies) = (order.complete_keys?, to.sum(Info::keys));
    // Otherwise the receiving side also has keys of its own.
    let is_mirror = order.options.filter.is_all() && !order.options.skip_unknown_types;
    let expected = if is_mirror { copies } else { copies.min(complete) };
    let missing = expected.saturating_sub(from.sum(Info::keys));
    let seconds = unix_ms().0.saturating_sub(order.since.0) / 1000;
    let emptied = from.masters.iter().find(|master| {
        let half =
            expected.saturating_mul(master.slots.len() as u64).div_ceil(2 * Slot::COUNT as u64);
        let is_young = master.info.number("uptime_in_seconds").is_none_or(|up| up <= seconds + 1);
        // A replica may have copied an empty master before its promotion.
        let was_promoted = master.info.number("second_repl_offset").is_some();
        (is_young || was_promoted) && master.info.keys() < half && missing >= half
    })?;
    Some(format!(
        "{} has come back with {} keys, and seems to have lost its data",
        emptied.address,
        emptied.info.keys()
    ))
}
