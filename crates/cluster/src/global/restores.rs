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
    let refuse =
        |text: String, hint: String| Err(ApiError::new(ErrorCode::Conflict, text).hint(hint));
    let takes_no_key = (global.is_read_only() || global.is_removed()) && global.keys.is_empty();
    match (&request.into, state_before_event(request)) {
        (Destination::Keys(keys), _) if takes_no_key && !keys.dry_run && !request.dry_run => {
            refuse(
                format!("{instance} is a region of {name} that takes no writes"),
                "restore the keys in a writable region, with --at".to_owned(),
            )
        }
        (Destination::InPlace, Some(state))
            if !request.force
                && global.keys.is_empty()
                && overruling(desired, instance).is_some() =>
        {
            refuse(
                format!(
                    "a restore in place undoes nothing here: {instance} would copy the present data from the other regions of {name} again"
                ),
                format!(
                    "`pollux restore {instance} {state} {UNDO_IN_ALL_REGIONS}` brings the keys back in all regions; --force restores in place anyway"
                ),
            )
        }
        _ => Ok(()),
    }
}

/// The options that name the restored state, if the request names ops, as the event of a removal does.
fn state_before_event(request: &RestoreRequest) -> Option<String> {
    let ops = Vec::from_iter(request.shard_ops.iter().map(|(shard, op)| format!("{shard}:{op}")));
    let mut options = match &request.target {
        Target::Op(op) => format!("--op {op}"),
        Target::At(at) if !ops.is_empty() => {
            format!("--at {} --shard-ops {}", DateTime::of(*at), ops.join(","))
        }
        Target::At(_) | Target::Backup(_) | Target::Newest => return None,
    };
    options.extend(request.timeline.map(|timeline| format!(" --timeline {timeline}")));
    Some(options)
}
