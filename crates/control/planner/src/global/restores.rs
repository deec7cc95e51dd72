//! Restores in a region. A restore of keys is a write, and reaches all regions.
//! A restore in place ends the region's timeline, and the copy of another region then replaces the shared keys.

use api::{ApiError, Destination, ErrorCode, RestoreRequest, Target};
use base::calendar::DateTime;

use super::model::Global;
use crate::backups::model::UNDO_IN_ALL_REGIONS;
use crate::state::State;

/// The global instance whose other regions would replace the restored data.
fn overruling<'a>(desired: &'a State, instance: &str) -> Option<&'a Global> {
    desired.globals.get(instance).filter(|it| !it.is_removed() && !it.is_last_active())
}

/// The warning for each way of restoring in place.
pub fn warning(desired: &State, instance: &str) -> Option<String> {
    let name = &overruling(desired, instance)?.name;
    Some(format!(
        "the restored values of shared keys do not last: {instance} is a region of the global instance {name}, \
         and copies these keys from the other regions again. A restore with --keys '*' takes all regions back"
    ))
}

/// Refuses a restore that cannot have the effect that its user wants.
pub fn check(desired: &State, instance: &str, request: &RestoreRequest) -> Result<(), ApiError> {
    let Some(global @ Global { name, .. }) = desired.globals.get(instance) else { return Ok(()) };
    let takes_no_key = (global.is_read_only() || global.is_removed()) && global.keys.is_empty();
    match &request.into {
        Destination::Keys(keys) if takes_no_key && !keys.dry_run && !request.dry_run => {
            let text = format!("{instance} is a region of {name} that takes no writes");
            Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("restore the keys in a writable region, with --at"))
        }
        Destination::InPlace if !request.force => {
            // The request of an event names ops. That undo keeps the keys that were written since.
            let is_undo = matches!(request.target, Target::Op(_)) || !request.shard_ops.is_empty();
            let keys = if is_undo { UNDO_IN_ALL_REGIONS } else { "--keys '*'" };
            let command = format!("pollux restore {instance} {} {keys}", restored_state(request));
            check_lasts(
                desired,
                instance,
                &format!("`{command}` brings the keys back in all regions"),
            )
        }
        _ => Ok(()),
    }
}

/// Refuses a restore in place of which no key would last. `instead`: what the user can do.
/// The keys outside of `--keys` do last, so such a region gets only the [`warning`].
pub fn check_lasts(desired: &State, instance: &str, instead: &str) -> Result<(), ApiError> {
    let global = overruling(desired, instance).filter(|global| global.keys.is_empty());
    let Some(Global { name, .. }) = global else { return Ok(()) };
    let text = format!(
        "a restore in place does not last here: {instance} would copy the shared keys from the other regions of {name} again"
    );
    Err(ApiError::new(ErrorCode::Conflict, text)
        .hint(format!("{instead}; --force restores in place anyway")))
}

/// The options that name the restored state.
fn restored_state(request: &RestoreRequest) -> String {
    let ops = Vec::from_iter(request.shard_ops.iter().map(|(shard, op)| format!("{shard}:{op}")));
    let mut options = match &request.target {
        Target::Op(op) => format!("--op {op}"),
        Target::At(at) if ops.is_empty() => format!("--at {}", DateTime::of(*at)),
        Target::At(at) => format!("--at {} --shard-ops {}", DateTime::of(*at), ops.join(",")),
        Target::Backup(id) => format!("--backup {id}"),
        Target::Newest => "--at TIME".to_owned(),
    };
    options.extend(request.timeline.map(|timeline| format!(" --timeline {timeline}")));
    options
}
