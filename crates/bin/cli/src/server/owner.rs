//! A server that one command has started for its own work ends with that command, however it ends.

use std::{env, io, process};

use rustix::process::{Signal, getppid, set_parent_process_death_signal};

/// Has the process id of the command.
pub(crate) const OWNER_VARIABLE: &str = "POLLUX_SERVER_OWNER";

/// Has the system kill this process when its owner ends, if it has one.
pub(super) fn end_with_owner() -> io::Result<()> {
    let owner: Option<i32> = env::var(OWNER_VARIABLE).ok().and_then(|pid| pid.parse().ok());
    if owner.is_none() {
        return Ok(());
    }
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let parent = getppid().map(|pid| pid.as_raw_nonzero().get());
    if parent != owner {
        // It has ended before that.
        process::exit(1);
    }
    Ok(())
}
