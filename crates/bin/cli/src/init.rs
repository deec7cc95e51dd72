//! The first process of a container: runs the command as its child, passes signals on, and collects orphans.
//!
//! Nodes outlive their agent, and then become children of process 1. The supervisor cannot collect them itself: a wait for any
//! child would also take the exit codes of the agent and the config server.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

use crate::child::Interrupts;

/// Whether this is process 1, and the command starts other processes.
pub(crate) fn is_needed(arguments: &[OsString]) -> bool {
    let word = |at: usize| arguments.get(at).and_then(|word| word.to_str());
    getpid().is_init()
        && matches!((word(1), word(2)), (Some("up"), _) | (Some("host"), Some("run")))
}

/// Returns the exit code of the command.
pub(crate) fn run(arguments: &[OsString]) -> io::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (mut interrupts, mut exits) = (Interrupts::new()?, signal(SignalKind::child())?);
        let mut command = Command::new(std::env::current_exe()?);
        // In the same process group a Ctrl-C would reach the child twice, and the second one kills the nodes.
        let child = Pid::from_child(&command.args(&arguments[1..]).process_group(0).spawn()?);
        loop {
            tokio::select! {
                () = interrupts.next() => kill_process(child, Signal::TERM)?,
                _ = exits.recv() => {}
            }
            while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
                if pid == child {
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    return Ok(code.map_or(ExitCode::FAILURE, ExitCode::from));
                }
            }
        }
    })
}
