//! Who waits for sockets does not wait for threads that have time.
//!
//! Whoever runs on a core keeps it for the rest of his slice, some milliseconds, however nice he is. A thread that asks for short
//! slices gets the core earlier when it wakes, and no more of it in sum (EEVDF, Linux 6.12; older ones ignore the wish). Clients
//! notice it while an image is written or sent: docs/reference/performance.md has the figures.
//!
//! A unit of systemd may forbid these system calls (`SystemCallFilter=~@resources`, as Debian's for Redis does), and then the
//! process that makes one is killed. So where there is a filter a child process tries them first, once.
//!
//! This module has `unsafe` because nobody offers the system call: it takes a pointer to a struct that lives until it returns; and for
//! the child.

use std::io;
use std::sync::OnceLock;

use libc::{SYS_sched_getattr, SYS_sched_setattr, sched_attr, syscall};

/// Shortest slice that the scheduler grants, ns.
const SLICE_NS: u64 = 100_000;
/// Threads that this one starts have slices as usual. They would lose a negative niceness, too.
const RESET_ON_FORK: u64 = libc::SCHED_FLAG_RESET_ON_FORK as u64;
/// Those that share the cores fairly, in slices.
const POLICIES: [u32; 2] = [libc::SCHED_OTHER as u32, libc::SCHED_BATCH as u32];

/// Asks for short slices for the calling thread, unless somebody has given it a policy that knows none, as `chrt` does. Where it
/// is refused, the thread works as before, and waits a little longer.
pub fn hurry() -> io::Result<()> {
    if !is_allowed() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let mut attributes = attributes()?;
    if !POLICIES.contains(&attributes.sched_policy) {
        return Ok(());
    }
    attributes.sched_flags = if attributes.sched_nice < 0 { 0 } else { RESET_ON_FORK };
    attributes.sched_runtime = SLICE_NS;
    // SAFETY: the call reads `size` bytes of the struct, which outlives it; 0 is the calling thread, and 0 the flags.
    let done = unsafe { syscall(SYS_sched_setattr, 0, &raw const attributes, 0) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives the calling thread this niceness, so that others get the core first. A wish as well.
pub fn stand_back(niceness: i32) {
    if is_allowed() {
        // SAFETY: no pointers; 0 is the calling thread. Without it the thread gets more of the core than it needs, no more.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, niceness) };
    }
}

/// Whether these system calls leave the process alive.
fn is_allowed() -> bool {
    static IS_ALLOWED: OnceLock<bool> = OnceLock::new();
    *IS_ALLOWED.get_or_init(|| {
        leaves_alive(|| {
            // With what holds already.
            if let Ok(own) = attributes() {
                // SAFETY: the struct lives until the call returns; 0 is the calling thread, and 0 the flags.
                unsafe { syscall(SYS_sched_setattr, 0, &raw const own, 0) };
                // SAFETY: no pointers.
                unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, own.sched_nice) };
            }
        })
    })
}

/// Whether the system calls that `calls` makes leave the process alive. It must do nothing else: it may run in a child process,
/// where other threads are missing and their locks stay locked.
pub(crate) fn leaves_alive(calls: fn()) -> bool {
    !is_filtered() || survives_in_a_child(calls)
}

/// Whether there is a filter of system calls, as far as the system tells.
fn is_filtered() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    !status.lines().any(|line| line.strip_prefix("Seccomp:").is_some_and(|mode| mode.trim() == "0"))
}

/// Makes the calls in a child process.
fn survives_in_a_child(calls: fn()) -> bool {
    // SAFETY: the child makes system calls and ends: it takes no lock that another thread may hold, and runs nothing of this process
    // at its end.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            // A death that is expected leaves no core file.
            libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0);
            calls();
            libc::_exit(0);
        }
        let mut status = -1;
        child > 0 && libc::waitpid(child, &raw mut status, 0) == child && status == 0
    }
}

/// How the calling thread is scheduled.
fn attributes() -> io::Result<sched_attr> {
    let size = size_of::<sched_attr>() as u32;
    let mut attributes = sched_attr {
        size,
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the call writes `size` bytes at most into the struct, which outlives it; 0 is the calling thread, and 0 the flags.
    let done = unsafe { syscall(SYS_sched_getattr, 0, &raw mut attributes, size, 0) };
    if done == 0 { Ok(attributes) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn only_the_thread_that_asks_gets_short_slices() {
        let own = || {
            let attributes = attributes().expect("everybody may look");
            // The slice is 0 where the scheduler knows none.
            (attributes.sched_policy, attributes.sched_nice, attributes.sched_runtime)
        };
        thread::spawn(move || {
            let (policy, niceness, slice) = own();
            hurry().expect("everybody may ask");
            let wanted = if slice == 0 { 0 } else { SLICE_NS };
            assert_eq!(own(), (policy, niceness, wanted));
            let child = thread::spawn(own).join().expect("it only looks");
            let inherited = if niceness < 0 { wanted } else { slice };
            assert_eq!(child, (policy, niceness, inherited));
        })
        .join()
        .expect("as asserted");
    }

    #[test]
    fn a_thread_that_was_told_to_come_last_stays_so() {
        thread::spawn(|| {
            let mut last = attributes().expect("everybody may look");
            (last.sched_policy, last.sched_runtime) = (libc::SCHED_IDLE as u32, 0);
            // SAFETY: as above.
            let done = unsafe { syscall(SYS_sched_setattr, 0, &raw const last, 0) };
            assert_eq!(done, 0, "{}", io::Error::last_os_error());
            hurry().expect("nothing is asked for");
            assert_eq!(attributes().expect("as before").sched_policy, libc::SCHED_IDLE as u32);
        })
        .join()
        .expect("as asserted");
    }
}
