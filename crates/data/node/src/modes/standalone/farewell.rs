//! `dump.rdb` at the end: with the data of the last moment, as redis-server leaves it.
//!
//! ```text
//!   SHUTDOWN, and there is a `save` line --> writes wait --> image --> dump.rdb --> the end
//! ```
//!
//! SHUTDOWN SAVE does it without a `save` line as well. SHUTDOWN NOSAVE leaves the file as it is: it may be a backup that the next
//! start is to load.
//!
//! The log has everything, so an image that cannot be made does not keep the server from ending. It does, as with redis-server, where
//! the data is nowhere else: there is no log, or somebody has removed it. SHUTDOWN NOSAVE and FORCE end the server all the same.

use binlog::MANIFEST;
use tracing::{error, info, warn};

use super::AloneError;
use crate::executor::turn::Executor;
use crate::persistence::checkpoint::{SaveKind, Saving};
use crate::persistence::export::Export;

/// Whether a node that is to end may do so: its image is written, or not needed.
pub(super) fn save(executor: &mut Executor) -> Result<bool, AloneError> {
    let (settings, ending) = (executor.node.env.config.settings(), executor.node.departure.options);
    let Some(log) = executor.keys.log().map(|log| log.log()) else { return Ok(true) };
    let Some(export) = Export::of(settings, log.directory()) else { return Ok(true) };
    let (is_volatile, directory) = (settings.is_volatile, log.directory().display());
    let is_removed = !is_volatile && !log.directory().join(MANIFEST).exists();
    let is_wanted = ending.saves.unwrap_or(is_removed || !settings.save_points.is_empty());
    // Memory has a part of a script that was ended by SHUTDOWN NOSAVE, and the log has nothing of it.
    let is_possible = !executor.keys.is_abandoned() && (is_removed || log.is_sound());
    if !(is_wanted && is_possible) {
        if is_removed {
            error!("{directory} was removed, and nothing is to be saved: the data is lost");
        }
        return Ok(true);
    }
    if is_removed {
        warn!("{directory} was removed while the server ran: all data is written again");
        // If it cannot be made, nor can the image.
        let _ = log.disk().create_directory(log.directory());
    }
    executor.node.env.holds.is_departing = true;
    // One that is being made has only a part of the data, and its thread stands back for others: redis-server kills the child that
    // makes it, too (`finishShutdown` in server.c).
    executor.node.checkpointer.save_cancelled = true;
    finish(executor)?;
    let newest = |executor: &Executor| {
        let newest = log.manifest().checkpoints.pop()?;
        let is_there = log.directory().join(&newest.file).exists();
        (is_there && newest.position.opid == executor.keys.newest_op()).then_some(newest)
    };
    if !is_removed && newest(executor).is_some_and(|newest| export.has(&newest)) {
        return Ok(true);
    }
    info!("Saving the final RDB snapshot before exiting.");
    executor.node.checkpointer.saving = Saving::Wanted(SaveKind::Snapshot);
    finish(executor)?;
    let file = export.file.display();
    let has_failed = executor.node.checkpointer.facts.last_save_failed;
    let is_kept = if is_volatile { !has_failed } else { !is_removed || newest(executor).is_some() };
    match (is_kept, has_failed) {
        (true, false) => info!("DB saved on disk"),
        (true, true) => error!(%file, "the last changes are not in this file, but in the log"),
        (false, _) if ending.is_forced => {
            error!(%file, "Error trying to save the DB, exiting anyway: its data is lost");
        }
        (false, _) => {
            error!(%file, "Error trying to save the DB, can't exit. SHUTDOWN NOSAVE ends the server without its data.");
        }
    }
    Ok(is_kept || ending.is_forced)
}

/// Turns until no image is being made.
fn finish(executor: &mut Executor) -> Result<(), AloneError> {
    while executor.node.checkpointer.saving != Saving::Idle {
        executor.turn()?;
    }
    Ok(())
}
