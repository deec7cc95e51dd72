//! Sets the source's fence, and pauses the migration when the receiving side may no longer be overwritten.

use api::{MigrationGoal, MigrationWork};

use super::open::NO_MASTER;
use crate::migrate::backlog::Backlog;
use crate::migrate::context::Context;
use crate::migrate::ownership::{FOREIGN_WRITES, Follower};
use crate::migrate::server::{Layout, Server};
use crate::migrate::side::Master;
use crate::migrate::{Halt, aside, fence};

/// Sets the source's fence as ordered. This needs only the master on this host.
pub(super) fn fence(
    context: &mut Context<'_>,
    backlog: &mut Backlog,
    server: &Server,
    layout: &Layout,
) -> Result<(), Halt> {
    let order = &context.work.order;
    // A loss is reported until the order shows that the config servers have stored it.
    let loss =
        context.progress.loss.take_if(|_| order.paused.is_some() || order.complete_keys.is_none());
    let was_paused =
        std::mem::replace(&mut backlog.is_paused, order.paused.is_some()) || loss.is_some();
    if order.complete_keys.is_none() {
        backlog.acquaintance.forget();
        // A process on another host has not seen the pause.
        if was_paused || order.goal == MigrationGoal::Repair && backlog.copied_until.is_none() {
            overwrite_carefully(&context.work, backlog);
        }
    }
    let (mut answering, mut fenced, mut failure) = (layout.clone(), Vec::new(), Ok(()));
    if order.is_cut_over && order.complete_keys.is_some() && pause(context).is_none() {
        answering.masters.retain(|(address, _)| {
            let examined = examine(context, backlog, server, address);
            fenced.extend((examined == Ok(true)).then(|| address.clone()));
            examined.map_err(|why| failure = Err(why)).is_ok()
        });
    }
    let order = &context.work.order;
    let own = order.masters.first().ok_or_else(|| NO_MASTER.to_owned())?;
    let has_new_writers =
        context.progress.loss.as_ref().is_some_and(|it| it.ends_with(FOREIGN_WRITES));
    let wanted = match order.fence {
        // A user has admitted the writers of the only master, so a failover must not stop them again.
        Some(true) if has_new_writers && layout.masters.len() == 1 => Some(false),
        Some(true) if pause(context).is_some() => None,
        wanted => wanted,
    };
    let confirm = || context.confirm(own, &server.signals);
    context.progress.fence_warning = fence::apply(server, &answering, wanted, &fenced, &confirm)?;
    failure?;
    context.progress.fenced_order = order.number;
    context.report(backlog);
    Ok(())
}

/// Returns whether the master is as the migration has left it.
fn examine(
    context: &mut Context<'_>,
    backlog: &mut Backlog,
    server: &Server,
    address: &str,
) -> Result<bool, String> {
    let mut master = Master::new(address.to_owned(), Default::default(), server.connect(address)?);
    master.info = master.connection.info()?;
    let order = &context.work.order;
    match backlog.acquaintance.examine_follower(&mut master, order)? {
        Follower::Ours => return Ok(true),
        Follower::Restarted => overwrite_carefully(&context.work, backlog),
        // The user has asked to overwrite the keys that differ.
        Follower::Foreign(why)
            if order.goal == MigrationGoal::Repair && why.ends_with(FOREIGN_WRITES) =>
        {
            backlog.acquaintance.accept_writes(&mut master)?;
            overwrite_carefully(&context.work, backlog);
        }
        Follower::Foreign(why) => context.progress.loss = Some(why),
    }
    Ok(false)
}

/// Makes the next session compare all keys, and set aside the values that differ.
fn overwrite_carefully(work: &MigrationWork, backlog: &mut Backlog) {
    backlog.context.clear();
    aside::begin(work, backlog);
    backlog.save(&work.file);
}

pub(super) fn pause<'c>(context: &'c Context<'_>) -> Option<&'c String> {
    context.work.order.paused.as_ref().or(context.progress.loss.as_ref())
}

/// Fails if the migration is paused. A comparison may still show the keys that other clients have written.
pub(super) fn check_not_paused(context: &Context<'_>) -> Result<(), Halt> {
    let MigrationWork { order, instance: name, .. } = &context.work;
    let Some(why) = pause(context) else { return Ok(()) };
    if order.goal == MigrationGoal::Verify && why.ends_with(FOREIGN_WRITES) {
        return Ok(());
    }
    let (side, option) =
        if order.is_cut_over { ("source", "") } else { ("instance", " --without-cutover") };
    Err(Halt::Refused(format!(
        "{why}, so the {side} keeps its keys. To leave it so: `pollux migrate finish {name}{option}`. \
         To save them in a file and overwrite them: `pollux migrate verify {name} --repair`"
    )))
}
